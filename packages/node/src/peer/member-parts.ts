import { isAdmitted } from '@instar/core'
import { classAtVersion, invariant } from '@instar/formats'
import type { CallHealthMonitor, ProgramGate } from '@instar/driver'
import {
  MemberCallProxy,
  type MemberListWatcher,
  type MemberProtocolHandler,
  type ProxiedEndpointKind
} from '@instar/gateway'
import { sampleClocks } from '../clock.js'
import type { PeerFoundation } from './foundation.js'

/** For each kind of endpoint, a function that creates the protocol handlers when they are first needed. */
export type MemberProtocolHandlerFactories = Record<ProxiedEndpointKind, () => Promise<MemberProtocolHandler>>

/**
 * Creates the proxy that carries calls between the programs of different members. The proxy is needed before the peer's listeners exist, so
 * the listeners add their protocol handlers later by calling `connectMembers`.
 */
export function createProxyForMemberCalls(
  foundation: PeerFoundation,
  watch: MemberListWatcher,
  health: CallHealthMonitor
) {
  const { config, directory, overlay, engine, events, log } = foundation
  let protocols: MemberProtocolHandlerFactories | undefined
  const created = new Map<ProxiedEndpointKind, Promise<MemberProtocolHandler>>()
  const memberCalls = new MemberCallProxy({
    overlay,
    health,
    log,
    network: config.network,
    paths: directory.paths,
    state: () => engine.state,
    routes: () => engine.routes(),
    members: () => watch.listMembers(),
    classOf(peer) {
      if (peer === overlay.peerId) return engine.state.lineage?.className
      const entry = engine.state.roster.get(peer)
      if (entry?.admission.by !== 'certificate') return undefined
      return isAdmitted(engine.state, entry, sampleClocks()) ? entry.admission.class : undefined
    },
    protocolOf(kind) {
      invariant(protocols !== undefined, 'the listeners are connected before the peer starts')
      const protocol = created.get(kind) ?? protocols[kind]()
      created.set(kind, protocol)
      return protocol
    },
    onChange: () => events.emit('statusChanged')
  })
  return { memberCalls, connectMembers: (given: MemberProtocolHandlerFactories) => void (protocols = given) }
}

/**
 * Creates the gate that admits TCP connections from other members.
 *
 * For a replicated program, the gate admits connections whenever the program's port is open, even if the program is not ready. A cluster
 * member needs the other members in order to become ready, and to hand over its work while it stops. This is safe, because a replicated
 * program never rolls back to older files.
 */
export function createMemberConnectionGate(
  { engine }: PeerFoundation,
  gate: Pick<ProgramGate, 'enter' | 'opened'>,
  portOf: (endpoint: string | undefined) => number | undefined
): Pick<ProgramGate, 'enter' | 'opened'> {
  const ignore = (): void => undefined
  return {
    opened: signal => gate.opened(signal),
    enter(revision, onCut, entry) {
      const { log, lineage, running } = engine.state
      if (lineage === undefined || classAtVersion(log, lineage, running).upgrade.program?.replicated !== true)
        return gate.enter(revision, onCut, entry)
      const port = portOf(entry?.endpoint)
      return port === undefined ? undefined : { port, streaming: ignore, answered: ignore, release: ignore }
    }
  }
}

import { type CoreEvent, isAdmitted, type JournalEntry } from '@instar/core'
import { type Json, omitUndefined } from '@instar/formats'
import type { DriverModule } from '@instar/driver'
import type { SandboxAvailability } from '@instar/sandbox'
import { Overlay, RejectionCounter, syncProtocol, type OnlineSigner } from '@instar/network'
import type { DataDirectory, AuditEntry } from '@instar/network/store'
import type { Logger } from 'pino'
import { Engine } from '../engine/engine.js'
import type { FaultInjector } from '../engine/faults.js'
import type { GenesisSeed } from '../storage/genesis-seed.js'
import { ServiceConfigFile } from '../operator/settings/config-file.js'
import type { Journal } from '../storage/journal.js'
import { PrivateRoutesFile } from '../storage/private-routes-file.js'
import { monoMs, sampleClocks, wallMs } from '../clock.js'
import { toCoreConfig } from './core-config.js'
import type { PeerConfiguration, PeerOptions } from '../operator/settings/options.js'
import { PeerEvents } from '../engine/peer-events.js'
import { withStablePort } from './stable-port.js'

export interface PeerComponentsInit extends SandboxAvailability {
  /** The known folders with signing keys. */
  readonly keys: readonly string[]
  readonly options: PeerOptions
  readonly config: PeerConfiguration
  /** The driver for programs. Undefined if the peer neither allows nor holds a program. */
  readonly programDriver: DriverModule | undefined
  readonly seed: GenesisSeed | undefined
  readonly directory: DataDirectory
  readonly journal: Journal
  readonly log: Logger
  readonly faults: FaultInjector | undefined
  readonly signer: OnlineSigner | undefined
  readonly signal: AbortSignal
}

/** The components of a peer that all other components depend on, such as the engine, the overlay network and the event bus. */
export type PeerFoundation = Readonly<Awaited<ReturnType<typeof createPeerFoundation>>>

export async function createPeerFoundation(init: PeerComponentsInit) {
  const { config, seed, directory, journal, log, faults } = init
  const { identity, store, audit } = directory
  const serviceConfig = await ServiceConfigFile.open(directory.paths.serviceConfig)
  const privateRoutes = new PrivateRoutesFile(directory.paths.privateRoutes, log, monoMs)
  await (config.replay ? privateRoutes.load() : privateRoutes.discard())
  const events = new PeerEvents()
  const refusals = new RejectionCounter({
    log,
    onRefused(kind, reason, peer, detail) {
      // Write only invalid input to the audit log. Input that merely exceeds a rate limit appears only in the metrics.
      const isWrong = (kind === 'gossip' && reason !== 'Busy') || (kind === 'sync' && reason === 'Lied')
      if (isWrong) audit.logRejection(peer, reason, detail)
    }
  })
  const overlay = await Overlay.open({
    refusals,
    identity,
    network: config.network,
    listen: config.selfUpdate ? await withStablePort(config.listen, directory.paths) : config.listen,
    announce: config.announce,
    relay: config.relay,
    upnp: config.upnp,
    mdns: config.mdns,
    bootstrap: config.bootstrap,
    peerProtocol: syncProtocol,
    isAdmitted(peer) {
      const entry = engine.state.roster.get(peer)
      return entry !== undefined && isAdmitted(engine.state, entry, sampleClocks())
    },
    store,
    log
  })
  const engine: Engine = new Engine({
    config: toCoreConfig(overlay.peerId, config, seed !== undefined),
    journal,
    perform: effect => events.emit('effect', effect),
    onEntries: entries => {
      const kept = toAuditEntries(entries)
      // Only log an error, because the journal also records these entries. If the cause is a full disk, the next write reports that.
      if (kept.length > 0) audit.append(...kept).catch((thrown: unknown) => log.warn({ err: thrown }, 'not audited'))
    },
    onChange: () => events.emit('stateChanged'),
    wallMs,
    monoMs,
    log,
    ...omitUndefined({ faults })
  })
  for (const event of ['moved', 'unreachable'] as const) overlay.on(event, () => events.emit('statusChanged'))
  return {
    ...init,
    serviceConfig,
    privateRoutes,
    events,
    refusals,
    overlay,
    engine,
    input: (fact: CoreEvent) => engine.input(fact)
  }
}

/** Selects the journal entries that also go to the audit log: changes of the operator's policy. */
function toAuditEntries(entries: readonly JournalEntry[]): readonly AuditEntry[] {
  return entries.flatMap((entry): AuditEntry[] =>
    entry.type === 'policy' ? [{ event: 'policyChanged', set: entry.set as unknown as Json }] : []
  )
}

// Lets a program call the endpoints of members (§9). A call takes this path:
//
//   program ─▶ address on loopback ─▶ tunnel with a label ─▶ listener of the receiving peer ─▶ its program or translator
//              addresses.ts           outgoing.ts            incoming.ts
//
// This file keeps the addresses and the members file (the placeholder `{members}`) up to date with the list of members and the running
// release.

import { mkdir, rename, writeFile } from 'node:fs/promises'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import {
  classAtVersion,
  isSameClass,
  listCalledPrograms,
  messageOf,
  shortenPeerId,
  type CalledProgram
} from '@instar/formats'
import { translateDiskErrors, type DataPaths } from '@instar/disk'
import {
  type CallHealthMonitor,
  hasPrivateNetwork,
  type MemberListProvider,
  membersFileName,
  type ProgramMember
} from '@instar/driver'
import { resetSocket } from '@instar/driver/sockets'
import type { Overlay } from '@instar/network'
import { createTransportPair, Libp2pTransport, tunnelProtocol, type FrameTransport } from '@instar/rpc'
import pLimit from 'p-limit'
import type { Logger } from 'pino'
import type { ListenAddress } from '../http/listen-address.js'
import type { AdmittedMember } from '../member-watch.js'
import { type MemberEndpoint, MemberLoopbackListeners } from './addresses.js'
import { IncomingMemberConnections, type IncomingMemberConnectionsInit } from './incoming.js'
import { encodeConnectionLabel, type ProxiedEndpointKind } from './connection-label.js'
import { OutgoingMemberConnections, type MemberDestination } from './outgoing.js'

export interface MemberCallProxyInit extends Omit<IncomingMemberConnectionsInit, 'self'> {
  readonly network: string
  readonly paths: Pick<DataPaths, 'members' | 'memberAddresses'>
  readonly overlay: Pick<Overlay, 'peerId' | 'openStream' | 'handle' | 'privacy'>
  /** Returns the admitted members. Call `membersChanged` when the result changes. */
  readonly members: () => readonly AdmittedMember[]
  readonly health: Pick<CallHealthMonitor, 'recordOutgoingCalls'>
  /** Runs when the error in `MemberCallProxy.problem` has changed. */
  readonly onChange: () => void
  readonly log: Pick<Logger, 'warn'>
}

/** A member, together with the description of its program, which the local program calls. */
type CalledMember = AdmittedMember & { readonly called: CalledProgram }

const retryMs = 5000
/** A member needs only one tunnel. The limit is higher, because a member may open a new tunnel before this peer has detected a broken one. */
const tunnelsPerConnectionMax = 4

/** Proxies the incoming and outgoing calls between the programs of members. */
export class MemberCallProxy implements MemberListProvider {
  readonly folder: string
  /** The current error, if any, that prevents the peer from opening a member's loopback address or from writing the members file. */
  problem: string | undefined
  readonly #init: MemberCallProxyInit
  readonly #addresses: MemberLoopbackListeners
  readonly #incoming: IncomingMemberConnections
  readonly #outgoing: OutgoingMemberConnections
  readonly #serialize = pLimit(1)
  /** The version that this peer has started last. The program of that version makes the outgoing calls. */
  #version: number | undefined
  #calledMembers = new Map<string, CalledMember>()
  #list: readonly ProgramMember[] = []
  #writtenText: string | undefined
  #retry: NodeJS.Timeout | undefined

  constructor(init: MemberCallProxyInit) {
    const { paths, overlay, network, log, protocolOf } = init
    this.#init = init
    this.folder = paths.members
    this.#incoming = new IncomingMemberConnections({ ...init, self: overlay.peerId })
    this.#outgoing = new OutgoingMemberConnections({ dial: peer => this.#dial(peer), protocolOf })
    this.#addresses = new MemberLoopbackListeners({
      path: paths.memberAddresses,
      network,
      self: overlay.peerId,
      log,
      onConnection: (to, socket) => this.#connect(to, socket)
    })
  }

  /** Registers the handler for incoming tunnels. Call it before the overlay starts. */
  start(): Promise<void> {
    const { overlay, classOf } = this.#init
    return overlay.handle(
      tunnelProtocol,
      (stream, peer) => {
        if (classOf(peer) === undefined) stream.abort(new Error('not a member'))
        else this.#incoming.add(peer, new Libp2pTransport(stream))
      },
      { maxInboundStreams: tunnelsPerConnectionMax }
    )
  }

  /** Rejects new calls from members. The local program can still make outgoing calls while it stops. */
  drain(): Promise<void> {
    return this.#incoming.drain()
  }

  /** Closes all addresses and tunnels. Call it when the program has exited. */
  async stop(): Promise<void> {
    await this.#serialize(() => {
      this.#version = undefined
      clearTimeout(this.#retry)
      return this.#addresses.stop()
    })
    await Promise.all([this.#incoming.stop(), this.#outgoing.stop()])
  }

  /** Returns the loopback addresses at which the peer now listens for calls to members. */
  addresses(): readonly ListenAddress[] {
    return this.#addresses.listAddresses()
  }

  follow(version: number): Promise<void> {
    return this.#serialize(() => {
      this.#version = version
      return this.#update()
    })
  }

  membersChanged(): void {
    if (this.#serialize.pendingCount > 0) return
    this.#serialize(() => this.#update()).catch((thrown: unknown) => {
      this.#setProblem(messageOf(thrown))
      clearTimeout(this.#retry)
      this.#retry = setTimeout(() => this.membersChanged(), retryMs).unref()
    })
  }

  list(): readonly ProgramMember[] {
    return this.#list
  }

  listAlone(version: number, addressOf: (endpoint: string) => string): readonly ProgramMember[] {
    const own = this.#listCalledMembers(version).filter(each => each.member.id === this.#init.overlay.peerId)
    return own.map(each => this.#toProgramMember(each, ({ endpoint }) => addressOf(endpoint)))
  }

  async #update(): Promise<void> {
    if (this.#version === undefined) return
    const called = this.#listCalledMembers(this.#version)
    this.#calledMembers = new Map(called.map(each => [each.member.id, each]))
    this.#outgoing.retainPeers(new Set(this.#calledMembers.keys()))
    const wanted = called.flatMap(({ member, called: { endpoints } }) =>
      endpoints.map(({ name }) => ({ peer: member.id, endpoint: name }))
    )
    try {
      await this.#addresses.reconcile(wanted, this.#countFilesPerAddress(this.#version))
    } finally {
      const entries = called.map(each => this.#toProgramMember(each, to => this.#addresses.findAddress(to)))
      // Leave out members with a missing address, so that a program can rely on each entry being complete.
      this.#list = entries.filter(each => !Object.values(each.endpoints).includes(''))
      if (this.#listCalledPrograms(this.#version).length > 0) await this.#writeMembersFile()
    }
    this.#setProblem(undefined)
  }

  /**
   * Returns how many open files each address costs. For a program with a private network, the peer opens each address a second time inside
   * that network.
   */
  #countFilesPerAddress(version: number): number {
    const { log, lineage } = this.#init.state()
    const program = lineage && version <= log.length ? classAtVersion(log, lineage, version).upgrade.program : undefined
    return program !== undefined && hasPrivateNetwork(program) ? 2 : 1
  }

  #listCalledPrograms(version: number): CalledProgram[] {
    const { log, lineage } = this.#init.state()
    if (lineage === undefined || version > log.length) return []
    const { upgrade, codeVersion } = classAtVersion(log, lineage, version)
    return listCalledPrograms(log, upgrade, codeVersion)
  }

  /** Returns the members that the local program can call at the given version, sorted by id. */
  #listCalledMembers(version: number): CalledMember[] {
    const programs = this.#listCalledPrograms(version)
    if (programs.length === 0) return []
    const { log, lineage, config } = this.#init.state()
    // Always list this peer. A new member's program can start before its certificate arrives, and must still find itself.
    const self = { id: config.peer, labels: config.labels, groups: [], isReachable: true }
    // Programs send member names to each other, so all members must use the same name for this peer. A private network hides the name that
    // the operator has chosen, so there the name is derived from the peer's id.
    const name = this.#init.overlay.privacy.isPrivate() ? undefined : config.name
    const others = this.#init.members().filter(each => each.member.id !== self.id)
    return [{ className: lineage?.className ?? '', name, member: self }, ...others]
      .flatMap(found => {
        const called = programs.find(each => isSameClass(log, each.className, found.className))
        return called === undefined ? [] : { ...found, called }
      })
      .sort((a, b) => (a.member.id < b.member.id ? -1 : 1))
  }

  #toProgramMember(
    { member: { id, labels }, name = shortenPeerId(id).replace(/\W/g, ''), called }: CalledMember,
    addressOf: (to: MemberEndpoint) => string | undefined
  ): ProgramMember {
    const pairs = called.endpoints.map(
      ({ name: endpoint }) => [endpoint, addressOf({ peer: id, endpoint }) ?? ''] as const
    )
    const isSelf = id === this.#init.overlay.peerId
    return { id, name, class: called.className, labels, isSelf, endpoints: Object.fromEntries(pairs) }
  }

  /** Replaces the members file atomically. It needs no fsync, because the peer writes it again before each start of a program. */
  async #writeMembersFile(): Promise<void> {
    const text = `${JSON.stringify(this.#list, undefined, 2)}\n`
    if (text === this.#writtenText) return
    const path = join(this.folder, membersFileName)
    await translateDiskErrors(path, async () => {
      await mkdir(this.folder, { recursive: true })
      await writeFile(`${path}.new`, text)
      await rename(`${path}.new`, path)
    })
    this.#writtenText = text
  }

  #setProblem(problem: string | undefined): void {
    if (problem === this.problem) return
    this.problem = problem
    this.#init.onChange()
  }

  /**
   * Forwards a connection of the local program to a member. The connection keeps the contract and the version of the program that opened
   * it, even after a switch.
   */
  #connect({ peer, endpoint }: MemberEndpoint, socket: Socket): void {
    const [version, to] = [this.#version, this.#calledMembers.get(peer)]
    const kind = to?.called.endpoints.find(each => each.name === endpoint)?.kind
    if (to === undefined || kind === undefined || version === undefined) return resetSocket(socket)
    const { className, contractId } = to.called
    const onOutcome: MemberDestination['onOutcome'] = (code, method) => {
      const { plan } = this.#init.state().host
      if (plan?.object.version !== version) return
      const lastError = code === 'ok' ? undefined : { receiver: peer, method, code }
      this.#init.health.recordOutgoingCalls(plan.plan, { version, calls: 1, errors: lastError ? 1 : 0, lastError })
    }
    const label = encodeConnectionLabel({ endpoint, className, contractId })
    const { isReachable } = to.member
    this.#outgoing.connect(socket, { peer, kind: kind as ProxiedEndpointKind, label, isReachable, onOutcome })
  }

  async #dial(peer: string): Promise<FrameTransport> {
    const { overlay } = this.#init
    if (peer !== overlay.peerId) return new Libp2pTransport(await overlay.openStream(peer, tunnelProtocol))
    const [calling, receiving] = createTransportPair()
    this.#incoming.add(peer, receiving)
    return calling
  }
}

import { mayInstallVersion, type PeerState, type RoutingTable } from '@instar/core'
import {
  CallError,
  classAtVersion,
  type ClassNameAndVersion,
  type Endpoint,
  endpointsOf,
  isDirectEndpoint,
  isFailurePhase,
  isSameClass,
  listEndpointsOpenToClass,
  listVersionsWithContract
} from '@instar/formats'
import { Tunnel, type FrameTransport, type TunnelSocket, type TunnelSocketHandler } from '@instar/rpc'
import type { MemberConnectionServer, MemberProtocolHandler } from '../member-connection.js'
import { parseConnectionLabel, type ConnectionLabel, type ProxiedEndpointKind } from './connection-label.js'

export interface IncomingMemberConnectionsInit {
  readonly self: string
  readonly state: () => Readonly<PeerState>
  readonly routes: () => RoutingTable
  /** Returns the class in a member's certificate, or undefined if the peer is not admitted. */
  readonly classOf: (peer: string) => string | undefined
  readonly protocolOf: (kind: ProxiedEndpointKind) => Promise<MemberProtocolHandler>
}

/** How often the peer checks for open connections whose caller is no longer authorized. */
const checkEveryMs = 1000
const retryAfterMs = 250

/** Accepts the connections of other members' programs, and gives each to the server of its endpoint. */
export class IncomingMemberConnections {
  readonly #init: IncomingMemberConnectionsInit
  readonly #tunnels = new Map<Tunnel, { readonly peer: string; readonly sockets: Map<TunnelSocket, ConnectionLabel> }>()
  readonly #servers = new Map<string, Promise<MemberConnectionServer>>()
  #checkTimer: NodeJS.Timeout | undefined
  #isStopping = false

  constructor(init: IncomingMemberConnectionsInit) {
    this.#init = init
  }

  /** Accepts connections over a tunnel that this peer or another member has opened. */
  add(peer: string, transport: FrameTransport): void {
    const sockets = new Map<TunnelSocket, ConnectionLabel>()
    const tunnel = new Tunnel({ transport, onOpen: bytes => this.#authorizeConnection(peer, bytes, sockets) })
    this.#tunnels.set(tunnel, { peer, sockets })
    void tunnel.closed.then(() => this.#tunnels.delete(tunnel))
    this.#checkTimer ??= setInterval(() => this.#closeUnauthorized(), checkEveryMs).unref()
  }

  /** Rejects new connections and requests. Those in flight continue until `stop`. */
  async drain(): Promise<void> {
    this.#isStopping = true
    await Promise.allSettled(Array.from(this.#servers.values(), async server => (await server).stop()))
  }

  async stop(): Promise<void> {
    clearInterval(this.#checkTimer)
    await Promise.all(Array.from(this.#tunnels.keys(), each => each.close()))
  }

  async #authorizeConnection(
    peer: string,
    bytes: Uint8Array,
    sockets: Map<TunnelSocket, ConnectionLabel>
  ): Promise<TunnelSocketHandler> {
    const label = parseConnectionLabel(bytes)
    if (label === undefined) throw new CallError('InvalidInput', { message: 'it cannot read the label of the call' })
    if (this.#isStopping) throw new CallError('Unreachable', { message: 'it is stopping' })
    const endpoint = this.#findOpenEndpoint(peer, label)
    if (endpoint instanceof CallError) throw endpoint
    const { name, kind } = endpoint
    const key = `${kind} ${name}`
    const starting =
      this.#servers.get(key) ?? this.#init.protocolOf(kind as ProxiedEndpointKind).then(each => each.serve(name))
    this.#servers.set(key, starting)
    const server = await starting
    return socket => {
      sockets.set(socket, label)
      socket.once('close', () => sockets.delete(socket))
      server.acceptMember({ peer, isSelf: peer === this.#init.self, socket, version: () => this.#selectVersion(label) })
    }
  }

  /**
   * Returns the running program's endpoint if the caller's class may call it, or else an error. The call is also allowed if only a newer
   * release permits it, provided that this peer serves that release and may install it. Otherwise the first member to install such a
   * release could not call any other member.
   */
  #findOpenEndpoint(peer: string, { endpoint: name }: ConnectionLabel): Endpoint | CallError {
    const state = this.#init.state()
    const { log, lineage, running } = state
    const callerClass = this.#init.classOf(peer)
    if (lineage === undefined || callerClass === undefined)
      return new CallError('NotYet', { message: 'it does not know its class or that of the caller yet', retryAfterMs })
    const newer = this.#init
      .routes()
      .entries.filter(
        each => each.version > running && each.state === 'served' && mayInstallVersion(state, each.version)
      )
    const isOpen = [running, ...newer.map(each => each.version)].some(version =>
      listEndpointsOpenToClass(log, classAtVersion(log, lineage, version).upgrade, callerClass).some(
        each => each.name === name
      )
    )
    if (!isOpen) {
      const message = `its release ${running} does not open the endpoint ${name} to the class ${callerClass}`
      return new CallError('NotAdmitted', { message })
    }
    const found = endpointsOf(classAtVersion(log, lineage, running).upgrade.program ?? {}).find(
      each => each.name === name
    )
    return found !== undefined && !isDirectEndpoint(found)
      ? found
      : new CallError('NotYet', { message: `it has no endpoint ${name} before its upgrade`, retryAfterMs })
  }

  /**
   * Selects a served version with the caller's contract, by the same rule as for calls between classes (R2). If this peer will serve the
   * contract soon, it throws `Upgrading`, so that the call waits.
   */
  #selectVersion({ className, contractId }: ConnectionLabel): number {
    const { log, lineage, versions: progress } = this.#init.state()
    const { entries } = this.#init.routes()
    const versions = listVersionsWithContract(log, className, contractId)
    if (versions.length > 0 && !isSameClass(log, className, lineage?.className ?? ''))
      throw new CallError('UnknownClass', { message: `This peer does not run ${className}.` })
    const stateOf = ({ version }: ClassNameAndVersion) => entries.find(each => each.version === version)?.state
    const served = versions.find(each => stateOf(each) === 'served')
    if (served !== undefined) return served.version
    const isComing = (each: ClassNameAndVersion): boolean =>
      stateOf(each) === 'notYet' && !isFailurePhase(progress.get(each.version)?.phase ?? 'known')
    // No version with this contract is served or will be served soon. Return the first one anyway, so that the router rejects the call with
    // the exact reason.
    if (versions[0] !== undefined && !versions.some(isComing)) return versions[0].version
    throw new CallError('Upgrading', { message: 'This peer does not serve the called contract yet.', retryAfterMs })
  }

  #closeUnauthorized(): void {
    for (const [tunnel, { peer, sockets }] of this.#tunnels) {
      if (this.#init.classOf(peer) === undefined) tunnel.abort('the caller is not a member')
      for (const [socket, label] of sockets)
        if (this.#findOpenEndpoint(peer, label) instanceof CallError) socket.destroy()
    }
  }
}

import { Server, type Socket } from 'node:net'
import { CallError, messageOf, shortenPeerId } from '@instar/formats'
import { joinSockets, resetSocket } from '@instar/driver/sockets'
import { Tunnel, TunnelSocket, type FrameTransport } from '@instar/rpc'
import { limitConnections } from '../http/connection-limiter.js'
import type { MemberProtocolHandler } from '../member-connection.js'
import type { ProxiedEndpointKind } from './connection-label.js'

export interface OutgoingMemberConnectionsInit {
  /** Opens a stream to a member, which may be this peer. */
  readonly dial: (peer: string) => Promise<FrameTransport>
  readonly protocolOf: (kind: ProxiedEndpointKind) => Promise<MemberProtocolHandler>
}

/** The target of a connection that the local program has opened to a member. */
export interface MemberDestination {
  readonly peer: string
  readonly kind: ProxiedEndpointKind
  readonly label: Uint8Array
  /** False if the member is known to be silent. */
  readonly isReachable: boolean
  readonly onOutcome: TunnelSocket['onOutcome']
}

/**
 * A connection is rejected if the target member has sent nothing for this long. The timeout is shorter for a member that is known to be
 * silent. The dial continues after the timeout, so a later connection can succeed.
 */
const connectTimeoutMs = { live: 3000, silent: 500 }
/** After a failed dial, connections are rejected for this time, so that a busy program cannot flood the network with dials. */
const redialDelayMs = 250
const connectionsMax = 8192

interface MemberLink {
  /** Resolves with the tunnel, or with the error message if the dial has failed. */
  readonly dialled: Promise<Tunnel | string>
  tunnel?: Tunnel
}

/** Forwards the connections of this peer's program to members as raw bytes. Only the receiving peer parses the protocol. */
export class OutgoingMemberConnections {
  readonly #init: OutgoingMemberConnectionsInit
  readonly #links = new Map<string, MemberLink>()
  readonly #sockets = new Set<Socket>()
  /** This server never listens. It only collects the connections of all addresses, so that one connection limit applies to them. */
  readonly #limitServer = new Server()
  readonly #connectionLimiter = limitConnections(this.#limitServer, connectionsMax, resetSocket)
  #isStopped = false

  constructor(init: OutgoingMemberConnectionsInit) {
    this.#init = init
  }

  /** Connects a paused socket to a member, or sends it an error response. */
  connect(socket: Socket, to: MemberDestination): void {
    this.#sockets.add(socket)
    this.#limitServer.emit('connection', socket)
    const link = this.#ensureLink(to.peer)
    const waitMs = to.isReachable ? connectTimeoutMs.live : connectTimeoutMs.silent
    let withdraw: (() => void) | undefined
    let isSettled = false
    const settle = (response: TunnelSocket | CallError | undefined): void => {
      if (isSettled) return
      isSettled = true
      clearTimeout(timer)
      withdraw?.()
      if (response instanceof TunnelSocket) this.#join(socket, response, to)
      else if (response !== undefined) void this.#reject(socket, response, to)
    }
    const timer = setTimeout(() => {
      // Keep waiting while the tunnel receives data. On a slow link, the response may be queued behind the data of other connections.
      if (performance.now() - (link.tunnel?.heardAtMs ?? -Infinity) < waitMs) timer.refresh()
      else settle(new CallError('Unreachable', { message: `it has not answered within ${waitMs} ms` }))
    }, waitMs)
    socket.on('error', () => socket.destroy())
    socket.on('close', () => {
      this.#sockets.delete(socket)
      settle(undefined)
    })
    void link.dialled.then(tunnel => {
      if (typeof tunnel === 'string') settle(new CallError('Unreachable', { message: tunnel }))
      else if (!isSettled) withdraw = tunnel.open(to.label, settle)
    })
  }

  /** Aborts the tunnels to all peers that are not in `peers`. */
  retainPeers(peers: ReadonlySet<string>): void {
    for (const [peer, { tunnel }] of this.#links) if (!peers.has(peer)) tunnel?.abort('it is not a member any more')
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all([...this.#links.values()].flatMap(({ tunnel }) => tunnel?.close() ?? []))
    for (const socket of this.#sockets) resetSocket(socket)
  }

  #ensureLink(peer: string): MemberLink {
    const known = this.#links.get(peer)
    if (known !== undefined && known.tunnel?.isOpen !== false) return known
    const forget = (): void => {
      if (this.#links.get(peer) === link) this.#links.delete(peer)
    }
    const link: MemberLink = {
      dialled: this.#init.dial(peer).then(
        transport => {
          const tunnel = (link.tunnel = new Tunnel({ transport }))
          if (this.#isStopped) tunnel.abort('this peer stops')
          void tunnel.closed.then(forget)
          return tunnel
        },
        (thrown: unknown) => {
          setTimeout(forget, redialDelayMs).unref()
          return messageOf(thrown)
        }
      )
    }
    this.#links.set(peer, link)
    return link
  }

  #join(local: Socket, remote: TunnelSocket, { onOutcome }: MemberDestination): void {
    remote.onOutcome = onOutcome
    joinSockets(local, remote)
    local.on('data', () => this.#connectionLimiter.use(local))
  }

  async #reject(socket: Socket, { code, message }: CallError, { peer, kind }: MemberDestination): Promise<void> {
    const error = new CallError(code === 'NotAdmitted' ? code : 'Unreachable', {
      message: `The call has not reached the member ${shortenPeerId(peer)}: ${message.replace(/\.$/, '')}.`,
      ...(code !== 'NotAdmitted' && { retryAfterMs: 1000, http: { status: 503, headers: [] } })
    })
    await this.#init.protocolOf(kind).then(
      protocol => socket.destroyed || protocol.refuse(socket, error),
      () => resetSocket(socket)
    )
  }
}

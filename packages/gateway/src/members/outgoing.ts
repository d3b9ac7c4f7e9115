import { Server, type Socket } from 'node:net'
import { CallError, messageOf, shortPeer } from '@instar/core'
import { joinSockets, resetSocket } from '@instar/program/sockets'
import { Tunnel, TunnelSocket, type FrameTransport } from '@instar/rpc'
import { boundConnections } from '../http/bound-connections.js'
import type { MemberProtocol } from '../member-connection.js'
import type { ProxiedKind } from './label.js'

export interface OutgoingInit {
  /** Opens a stream to a member, which may be this peer. */
  readonly dial: (peer: string) => Promise<FrameTransport>
  readonly protocolOf: (kind: ProxiedKind) => Promise<MemberProtocol>
}

/** The target of a connection that the local program has opened to a member. */
export interface Destination {
  readonly peer: string
  readonly kind: ProxiedKind
  readonly label: Uint8Array
  /** False if the network knows that the member is silent. */
  readonly isReachable: boolean
  readonly onOutcome: TunnelSocket['onOutcome']
}

/** A connection is rejected if its member has sent nothing for this long. The dial continues, so a later connection can succeed. */
const answerMs = { live: 3000, silent: 500 }
/** After a failed dial, connections are rejected for this time, so that a busy program cannot flood the network with dials. */
const redialMs = 250
const connectionsMax = 8192

interface Link {
  /** Resolves with the tunnel, or with the error message if the dial has failed. */
  readonly dialled: Promise<Tunnel | string>
  tunnel?: Tunnel
}

/** Forwards the connections of this peer's program to members as raw bytes. Only the receiving peer parses the protocol. */
export class OutgoingConnections {
  readonly #init: OutgoingInit
  readonly #links = new Map<string, Link>()
  readonly #sockets = new Set<Socket>()
  /** This server never listens. It only collects the connections of all addresses, so that one connection limit applies to them. */
  readonly #all = new Server()
  readonly #bound = boundConnections(this.#all, connectionsMax, resetSocket)
  #isStopped = false

  constructor(init: OutgoingInit) {
    this.#init = init
  }

  /** Connects a paused socket to a member, or sends it an error response. */
  connect(socket: Socket, to: Destination): void {
    this.#sockets.add(socket)
    this.#all.emit('connection', socket)
    const link = this.#linkTo(to.peer)
    const waitMs = to.isReachable ? answerMs.live : answerMs.silent
    let withdraw: (() => void) | undefined
    let isSettled = false
    const settle = (answer: TunnelSocket | CallError | undefined): void => {
      if (isSettled) return
      isSettled = true
      clearTimeout(timer)
      withdraw?.()
      if (answer instanceof TunnelSocket) this.#join(socket, answer, to)
      else if (answer !== undefined) void this.#refuse(socket, answer, to)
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
  keep(peers: ReadonlySet<string>): void {
    for (const [peer, { tunnel }] of this.#links) if (!peers.has(peer)) tunnel?.abort('it is not a member any more')
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all([...this.#links.values()].flatMap(({ tunnel }) => tunnel?.close() ?? []))
    for (const socket of this.#sockets) resetSocket(socket)
  }

  #linkTo(peer: string): Link {
    const known = this.#links.get(peer)
    if (known !== undefined && known.tunnel?.isOpen !== false) return known
    const forget = (): void => {
      if (this.#links.get(peer) === link) this.#links.delete(peer)
    }
    const link: Link = {
      dialled: this.#init.dial(peer).then(
        transport => {
          const tunnel = (link.tunnel = new Tunnel({ transport }))
          if (this.#isStopped) tunnel.abort('this peer stops')
          void tunnel.closed.then(forget)
          return tunnel
        },
        (thrown: unknown) => {
          setTimeout(forget, redialMs).unref()
          return messageOf(thrown)
        }
      )
    }
    this.#links.set(peer, link)
    return link
  }

  #join(local: Socket, remote: TunnelSocket, { onOutcome }: Destination): void {
    remote.onOutcome = onOutcome
    joinSockets(local, remote)
    local.on('data', () => this.#bound.use(local))
  }

  async #refuse(socket: Socket, { code, message }: CallError, { peer, kind }: Destination): Promise<void> {
    const error = new CallError(code === 'NotAdmitted' ? code : 'Unreachable', {
      message: `The call has not reached the member ${shortPeer(peer)}: ${message.replace(/\.$/, '')}.`,
      ...(code !== 'NotAdmitted' && { retryAfterMs: 1000, http: { status: 503, headers: [] } })
    })
    await this.#init.protocolOf(kind).then(
      protocol => socket.destroyed || protocol.refuse(socket, error),
      () => resetSocket(socket)
    )
  }
}

// A tunnel multiplexes the connections of one program to one other member over one libp2p stream. A stream for each connection would cost a
// protocol negotiation, and a peer accepts only a few streams. Each connection has its own flow control, so a slow reader does not delay
// the other connections.
//
// Only the peer that has opened the tunnel opens connections in it. That peer sends no data before the other end has accepted the
// connection. So a caller whose connection is refused knows that its request has not run.

import { CallError, isCallErrorCode, messageOf } from '@instar/formats'
import { decodeCallError, encodeCallError } from '../call/call-error-codec.js'
import { SendQueue } from '../channel/send-queue.js'
import { FrameDecoder, type RpcFrame } from '../frame/frame.js'
import type { FrameTransport } from '../transport/frame-transport.js'
import { tunnelFrameKind, tunnelPayloadBytesMax, TunnelSocket } from './tunnel-socket.js'

/** A function that receives the socket of an accepted tunnel connection. */
export type TunnelSocketHandler = (socket: TunnelSocket) => void

export interface TunnelInit {
  readonly transport: FrameTransport
  /**
   * Decides whether to accept a connection, given its label (the header that names the target). To refuse the connection, the function
   * rejects with a CallError. Absent at the end that opens connections.
   */
  readonly onOpen?: (label: Uint8Array) => Promise<TunnelSocketHandler>
}

/** The maximum number of connections in one tunnel. */
const connectionsMax = 1024
/** Backpressure: connections stop writing while the tunnel has this many unsent bytes. */
const highWaterMarkBytes = 256 * 1024
/** The tunnel is aborted above this many unsent bytes. That happens only if the other end keeps sending requests without reading the responses. */
const unsentBytesMax = 8 * 1024 * 1024
const tickMs = 5000
/** After this idle time, a tunnel sends a ping, or closes if it has no connection. libp2p would close a stream that is idle for two minutes. */
const idleMs = 45_000

/** Multiplexes the connections that one peer opens to another peer over a single stream. */
export class Tunnel {
  readonly #ended = Promise.withResolvers<undefined>()
  /** Resolves when the tunnel has ended for any reason. */
  readonly closed = this.#ended.promise
  /** The time at which bytes last arrived, on the clock of `performance.now`. */
  heardAtMs = -Infinity
  readonly #init: TunnelInit
  readonly #queue: SendQueue
  readonly #sockets = new Map<number, TunnelSocket>()
  /** The connections that this end has requested, and that the other end has not yet accepted or refused. */
  readonly #pendingOutbound = new Map<number, (response: TunnelSocket | CallError) => void>()
  /** The connections that the other end has requested, and that this end has not yet accepted or refused. */
  readonly #pendingInbound = new Set<number>()
  readonly #blockedSockets = new Set<TunnelSocket>()
  readonly #timer: NodeJS.Timeout
  #lastId = 0
  #sentAtMs = performance.now()
  #sentFrames = 0
  #isOpen = true

  constructor(init: TunnelInit) {
    const { transport } = init
    this.#init = init
    this.#queue = new SendQueue({
      transport,
      sendBytes: 2 * tunnelPayloadBytesMax,
      now: () => performance.now(),
      isBusy: () => true,
      onFlushed: () => this.#flushBlockedSockets()
    })
    const decoder = new FrameDecoder(tunnelPayloadBytesMax, frame => {
      if (this.#isOpen && !this.#handleFrame(frame))
        this.abort(`the other end sent a wrong frame of kind ${frame.kind}`)
    })
    this.#timer = setInterval(() => this.#tick(), tickMs).unref()
    transport.listen({
      data: chunk => {
        this.heardAtMs = performance.now()
        const fault = decoder.push(chunk)
        if (fault !== undefined) this.abort(fault.detail)
        else if (this.#queue.bytes > unsentBytesMax) this.abort('the other end does not read')
      },
      drain: () => this.#queue.drained(),
      end: error => this.abort(error === undefined ? 'the other end has closed the connection' : messageOf(error))
    })
  }

  get isOpen(): boolean {
    return this.#isOpen
  }

  /**
   * Requests a connection from the other end. The callback runs once with the socket or an error, before any data of the connection
   * arrives.
   * @returns a function that cancels the request, after which the callback does not run
   */
  open(label: Uint8Array, onResponse: (response: TunnelSocket | CallError) => void): () => void {
    // A connection id has 32 bits. A tunnel that has used all ids is closed, and the next connection opens a new tunnel.
    if (this.#lastId === 2 ** 32 - 1) this.abort('it has used all numbers')
    const id = ++this.#lastId
    if (this.#isOpen) {
      this.#pendingOutbound.set(id, onResponse)
      this.#queue.pushFrame(tunnelFrameKind.open, id, label)
    } else onResponse(new CallError('Unreachable', { message: 'the connection has just ended' }))
    return () => {
      if (this.#pendingOutbound.delete(id)) this.#queue.pushFrame(tunnelFrameKind.close, id)
    }
  }

  /** Closes the tunnel after its queued bytes are sent, or after one second at most. */
  async close(): Promise<void> {
    const late = setTimeout(() => this.abort('this peer stops'), 1000)
    await this.#queue.idle()
    // Ignore a failure, which only means that the other end has closed first.
    await Promise.race([this.closed, this.#init.transport.close().catch(() => undefined)])
    clearTimeout(late)
    this.abort('this peer stops')
  }

  /** Ends the tunnel and all its connections at once. */
  abort(reason: string): void {
    if (!this.#isOpen) return
    this.#isOpen = false
    clearInterval(this.#timer)
    const error = new CallError('Unreachable', { message: reason })
    for (const socket of this.#sockets.values()) socket.destroy(error)
    for (const onResponse of this.#pendingOutbound.values()) onResponse(error)
    this.#pendingOutbound.clear()
    this.#pendingInbound.clear()
    this.#queue.clear()
    this.#init.transport.abort(error)
    this.#ended.resolve(undefined)
  }

  /** Handles a received frame. Returns false if the frame violates the protocol. */
  #handleFrame({ kind, id, payload }: RpcFrame): boolean {
    if (kind === tunnelFrameKind.open) return this.#handleOpen(id, payload)
    const socket = this.#sockets.get(id)
    if (socket !== undefined)
      return kind === tunnelFrameKind.outcome ? handleOutcome(socket, payload) : socket.receive(kind, payload)
    const onResponse = this.#pendingOutbound.get(id)
    if (kind === tunnelFrameKind.close) this.#pendingInbound.delete(id)
    // Ignore the frame. This end has closed the connection, and the other end has not noticed yet.
    if (onResponse === undefined) return true
    if (kind !== tunnelFrameKind.accept && kind !== tunnelFrameKind.close) return false
    this.#pendingOutbound.delete(id)
    onResponse(kind === tunnelFrameKind.accept ? this.#addSocket(id) : decodeCallError(payload))
    return true
  }

  #handleOpen(id: number, label: Uint8Array): boolean {
    const { onOpen } = this.#init
    if (onOpen === undefined || id <= this.#lastId) return false
    this.#lastId = id
    const refuse = (thrown: unknown): void => {
      const error = thrown instanceof CallError ? thrown : new CallError('Unreachable', { message: messageOf(thrown) })
      if (this.#pendingInbound.delete(id)) this.#queue.pushFrame(tunnelFrameKind.close, id, encodeCallError(error))
    }
    const accept = (acceptor: TunnelSocketHandler): void => {
      if (!this.#pendingInbound.delete(id)) return
      this.#queue.pushFrame(tunnelFrameKind.accept, id)
      acceptor(this.#addSocket(id))
    }
    this.#pendingInbound.add(id)
    if (this.#sockets.size + this.#pendingInbound.size <= connectionsMax) onOpen(label).then(accept, refuse)
    else refuse(new CallError('Busy', { message: `the caller has ${connectionsMax} open connections to it` }))
    return true
  }

  #addSocket(id: number): TunnelSocket {
    const socket: TunnelSocket = new TunnelSocket({
      send: (kind, payload) => {
        if (this.#isOpen) this.#queue.pushFrame(kind, id, payload)
      },
      canSend: () => {
        if (this.#queue.bytes >= highWaterMarkBytes) this.#blockedSockets.add(socket)
        return this.#queue.bytes < highWaterMarkBytes
      },
      unregister: () => {
        this.#sockets.delete(id)
        this.#blockedSockets.delete(socket)
      }
    })
    this.#sockets.set(id, socket)
    return socket
  }

  /** Lets the waiting connections write, in the order in which they began to wait. */
  #flushBlockedSockets(): void {
    for (const socket of this.#blockedSockets) {
      if (this.#queue.bytes >= highWaterMarkBytes) return
      this.#blockedSockets.delete(socket)
      socket.flush()
    }
  }

  #tick(): void {
    const nowMs = performance.now()
    for (const socket of this.#sockets.values()) socket.tick(nowMs)
    if (this.#queue.frames !== this.#sentFrames) [this.#sentFrames, this.#sentAtMs] = [this.#queue.frames, nowMs]
    if (this.#init.onOpen !== undefined || nowMs - this.#sentAtMs < idleMs) return
    if (this.#sockets.size + this.#pendingOutbound.size === 0) this.abort('it is not needed')
    else this.#queue.pushFrame(tunnelFrameKind.ping, 0)
  }
}

function handleOutcome(socket: TunnelSocket, payload: Uint8Array): boolean {
  const [, code = '', method = ''] = /^(\w+) ([\w./-]{0,200})/.exec(Buffer.from(payload).toString('latin1')) ?? []
  // Ignore an unknown code, which a peer with a later release of Instar may send.
  if (code === 'ok' || isCallErrorCode(code)) socket.onOutcome?.(code, method)
  return true
}

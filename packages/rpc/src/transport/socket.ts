import type { Socket } from 'node:net'
import { offerBufferOwnership } from '../frame/free-buffers.js'
import { maybeRunBufferGc } from './buffer-gc.js'
import type { FrameTransport, TransportEvents } from './frame-transport.js'

/** Uses a connected TCP or unix socket as a transport. */
export class SocketTransport implements FrameTransport {
  readonly #socket: Socket
  #events: TransportEvents | undefined
  #failure: Error | undefined
  #ended = false

  constructor(socket: Socket) {
    this.#socket = socket
  }

  listen(listener: TransportEvents): void {
    this.#events = listener
    this.#socket.on('error', error => {
      this.#failure = error
    })
    this.#socket.on('drain', () => this.#events?.drain())
    this.#socket.on('end', () => this.#end())
    this.#socket.on('close', () => this.#end())
    this.#socket.on('data', (chunk: Uint8Array) => {
      maybeRunBufferGc(chunk.byteLength)
      offerBufferOwnership(chunk)
      this.#events?.data(chunk)
    })
    if (this.#socket.destroyed) queueMicrotask(() => this.#end())
  }

  send(pieces: readonly Uint8Array[]): boolean {
    if (this.#socket.destroyed) return false
    if (pieces.length > 1) this.#socket.cork()
    let room = true
    for (const piece of pieces) {
      maybeRunBufferGc(piece.byteLength)
      room = this.#socket.write(piece)
    }
    // `cork` and `uncork` combine all pieces into one system call.
    if (pieces.length > 1) this.#socket.uncork()
    return room
  }

  pause(): void {
    this.#socket.pause()
  }

  resume(): void {
    this.#socket.resume()
  }

  close(): Promise<void> {
    if (this.#socket.destroyed) return Promise.resolve()
    return new Promise(resolve => {
      this.#socket.once('close', () => resolve())
      this.#socket.end(() => {
        // Close both directions, because a channel cannot use a half-open socket.
        this.#socket.destroySoon()
      })
    })
  }

  abort(error: Error): void {
    this.#failure = error
    this.#socket.destroy()
    queueMicrotask(() => this.#end())
  }

  #end(): void {
    if (this.#ended) return
    this.#ended = true
    this.#events?.end(this.#failure)
  }
}

import { request, type Agent, type ClientRequest } from 'node:http'
import { connect, type Socket } from 'node:net'
import { InFlightMap } from '@instar/formats'
import { isEndedByReset } from '@instar/driver/sockets'

const host = '127.0.0.1'
/**
 * How long an idle connection stays open. It is shorter than the keep-alive timeouts of servers, so that a POST is not sent just as the
 * program closes the connection.
 */
const idleTimeoutMs = 750
/** All connections read into this shared buffer. Otherwise Node would allocate 64 KiB for each read. */
const readBuffer = Buffer.allocUnsafeSlow(1024 * 1024)
const smallReadBuffer = readBuffer.subarray(0, 64 * 1024)
/**
 * With more open connections than this, the pool uses the small read buffer. Large reads save CPU time, but each slow caller keeps the data
 * of two reads in memory.
 */
const largeReadersMax = 32

/**
 * A pool of keep-alive connections to one port of a program. Node's HTTP client writes and parses the messages, and uses this class as its
 * agent. Node's own `Agent` is slower: it supports many hosts and queues, and copies its options several times for each request.
 */
export class ProgramConnectionPool {
  /** Makes Node's client offer a connection for reuse after a complete response. */
  readonly keepAlive = true
  /** The program listens on this port of 127.0.0.1. */
  readonly port: number
  /** The idle connections, with the most recently used one last. */
  readonly #idle: Socket[] = []
  readonly #open = new InFlightMap<Socket, true>()

  constructor(port: number) {
    this.port = port
  }

  /** Starts a request. `headers` alternates names and values. A WebSocket gets an ordinary socket, which the caller can pipe. */
  request(method: string, path: string, headers: readonly string[], isWebSocket: boolean): ClientRequest {
    return isWebSocket
      ? request({ agent: false, host, port: this.port, method, path, headers })
      : request({ agent: this as unknown as Agent, method, path, headers })
  }

  /** Gives a request its connection. Node's client calls this method. */
  addRequest(outgoing: ClientRequest): void {
    let socket = this.#idle.pop()
    while (socket?.writable === false) socket = this.#idle.pop()
    outgoing.onSocket(socket ?? this.#connect())
  }

  /** Closes all connections, including those with a request in flight. */
  close(): void {
    for (const [socket] of this.#open) socket.destroy()
  }

  #connect(): Socket {
    const onRead = (bytes: number): boolean => {
      // Node's parser listens for `data` only during a request. If there is no listener, the program has sent unsolicited bytes, so close
      // the connection.
      if (!socket.emit('data', readBuffer.subarray(0, bytes))) socket.destroy()
      return true
    }
    const buffer = (): Buffer => (this.#open.size > largeReadersMax ? smallReadBuffer : readBuffer)
    const socket = connect({ host, port: this.port, noDelay: true, onread: { buffer, callback: onRead } })
    const closeIfIdle = (): void => {
      const at = this.#idle.indexOf(socket)
      if (at >= 0) this.#idle.splice(at, 1)[0]?.destroy()
    }
    const timer = setTimeout(closeIfIdle, idleTimeoutMs).unref()
    // If an `end` event was really caused by a TCP reset, turn it into an error. This listener runs before the listener of Node's HTTP
    // client, which would treat a body without a length as complete.
    socket.on('end', () => isEndedByReset(socket) && socket.emit('error', new Error('read ECONNRESET')))
    socket.on('free', () => {
      this.#idle.push(socket)
      timer.refresh()
    })
    socket.on('error', closeIfIdle).on('close', () => {
      clearTimeout(timer)
      closeIfIdle()
      this.#open.delete(socket)
    })
    this.#open.set(socket, true)
    return socket
  }
}

/**
 * Copies a response chunk if it lies in the shared read buffer, which the next read overwrites. Node's parser already makes such a copy,
 * but does not guarantee it.
 */
export function copyChunkIfInSharedBuffer(chunk: Buffer): Buffer {
  return chunk.buffer === readBuffer.buffer ? Buffer.from(chunk) : chunk
}

/**
 * Frees the memory of a sent chunk immediately, unless the chunk shares its `ArrayBuffer`. Otherwise a download piles up buffers, and
 * causes many full garbage collections.
 */
export function freeSentChunk({ buffer, byteLength }: Buffer): void {
  if (buffer instanceof ArrayBuffer && buffer.byteLength === byteLength) buffer.transfer(0)
}

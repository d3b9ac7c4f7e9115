import { request, type Agent, type ClientRequest } from 'node:http'
import { connect, type Socket } from 'node:net'
import { InFlightMap } from '@instar/core'
import { isEndedByReset } from '@instar/program/sockets'

const host = '127.0.0.1'
/** Shorter than the timeouts of servers, so that a POST is not sent on a connection just as the program closes it. */
const idleMs = 750
/** All connections read into this buffer. Node would allocate 64 KiB for each read. */
const readBuffer = Buffer.allocUnsafeSlow(1024 * 1024)
const smallReadBuffer = readBuffer.subarray(0, 64 * 1024)
/** Large reads save processor time, but each slow caller holds two reads in memory. With more connections than this, reads are small. */
const largeReadersMax = 32

/**
 * The keep-alive connections to one port of a program. Node's HTTP client writes and parses the messages, and uses this class as its agent.
 * Node's own `Agent` supports many hosts and queues, and copies its options several times for each request.
 */
export class ProgramConnections {
  /** Makes Node's client offer a connection for reuse after a complete response. */
  readonly keepAlive = true
  /** The program listens on this port of 127.0.0.1. */
  readonly port: number
  /** The connection that was used last comes last. */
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

  /** Closes the connections, also those with a running request. */
  close(): void {
    for (const [socket] of this.#open) socket.destroy()
  }

  #connect(): Socket {
    const onRead = (bytes: number): boolean => {
      // Node's parser listens during a request. Without a listener, the program has sent bytes that answer no request.
      if (!socket.emit('data', readBuffer.subarray(0, bytes))) socket.destroy()
      return true
    }
    const buffer = (): Buffer => (this.#open.size > largeReadersMax ? smallReadBuffer : readBuffer)
    const socket = connect({ host, port: this.port, noDelay: true, onread: { buffer, callback: onRead } })
    const closeIfIdle = (): void => {
      const at = this.#idle.indexOf(socket)
      if (at >= 0) this.#idle.splice(at, 1)[0]?.destroy()
    }
    const timer = setTimeout(closeIfIdle, idleMs).unref()
    // This listener comes before that of Node's client, which would take a body without a length for complete.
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

/** Returns a part of a response body that the next read cannot overwrite. Node's parser makes such a copy, but does not promise it. */
export function toOwned(part: Buffer): Buffer {
  return part.buffer === readBuffer.buffer ? Buffer.from(part) : part
}

/** Frees a sent part at once, unless it shares its memory. Otherwise a download piles up buffers, and causes many full garbage collections. */
export function free({ buffer, byteLength }: Buffer): void {
  if (buffer instanceof ArrayBuffer && buffer.byteLength === byteLength) buffer.transfer(0)
}

import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { InstarError, messageOf } from '@instar/formats'
import type { FastifyInstance } from 'fastify'
import { createControlSecret, removeControlSecret, writeControlSecret } from './control-access.js'
import { createControlApp, type ControlAppInit } from './control-app.js'
import { prepareControlSocket, removeControlSocket } from './control-socket.js'
import type { ControlEventStream } from './event-stream.js'
import { guardControlRequests } from './guard-requests.js'

/** When the server stops, it waits this long for unfinished responses. */
const drainTimeoutMs = 1000

export interface ControlServerInit extends ControlAppInit {
  /** The data directory of the peer. The caller must have locked it. */
  readonly dataDirectory: string
}

/**
 * Serves the control API over HTTP, on a unix socket that only the peer's user can open.
 *
 * Each request must contain a secret, which the peer regenerates at each start and stores in its data directory. Only programs that can
 * read that directory can control the peer. If the operator restricts the file access of host processes, the service's code cannot read the
 * secret.
 */
export class ControlServer {
  readonly #init: ControlServerInit
  readonly #streams = new Set<ControlEventStream>()
  readonly #untilEnded = new Set<ServerResponse>()
  readonly #app
  readonly #connections = new Set<Socket>()
  readonly #authorization = createControlSecret()
  #path: string | undefined
  #ready: Promise<void> | undefined

  constructor(init: ControlServerInit) {
    this.#init = init
    this.#app = createControlApp(init, { streams: this.#streams, untilEnded: this.#untilEnded })
    this.#app.server.on('connection', (socket: Socket) => {
      this.#connections.add(socket)
      socket.once('close', () => this.#connections.delete(socket))
    })
    guardControlRequests(this.#app, this.#authorization)
    this.#app.addHook('onRequest', async () => this.#ready)
  }

  get path(): string | undefined {
    return this.#path
  }

  /**
   * Starts the server, and resolves when it accepts requests. Each request waits for the promise `ready`, and fails if that promise
   * rejects.
   * @throws InstarError `SocketInUse`, `DiskFull`
   */
  async start(ready?: Promise<void>): Promise<void> {
    this.#ready = ready
    this.#path = await prepareControlSocket(this.#init.dataDirectory)
    await writeControlSecret(this.#init.dataDirectory, this.#authorization)
    await this.#app.ready()
    await listen(this.#app, this.#path)
  }

  /**
   * Ends event streams, waits up to a second for unfinished responses, and removes the socket and the secret. Clients waiting for the peer
   * to exit stay connected until `release` is called or the process exits.
   */
  async stop(): Promise<void> {
    for (const stream of this.#streams) stream.end()
    // Clients that wait for the peer to exit stay connected. Call `unref` on their sockets, so that the sockets do not keep the process alive.
    const waiting = new Set([...this.#untilEnded].map(({ socket }) => socket?.unref()))
    if (this.#app.server.listening) {
      this.#app.server.close()
      this.#app.server.closeIdleConnections()
      await drainConnections([...this.#connections].filter(socket => !waiting.has(socket)))
    }
    // Do not wait for `close`, because some connections stay open until the process ends.
    void this.#app.close()
    await removeControlSocket(this.#init.dataDirectory)
    await removeControlSecret(this.#init.dataDirectory)
  }

  /**
   * Some clients keep a request open in order to wait until the peer's process exits. This method ends those requests. Call it if the
   * process keeps running after the peer has stopped.
   */
  release(): void {
    for (const response of this.#untilEnded) response.end()
  }
}

/** Waits until the connections have ended. Closes those that are still open after a second. */
async function drainConnections(connections: readonly Socket[]): Promise<void> {
  const cut = setTimeout(() => {
    for (const socket of connections) socket.destroy()
  }, drainTimeoutMs)
  await Promise.all(connections.map(socket => new Promise(resolve => socket.once('close', resolve))))
  clearTimeout(cut)
}

/** Opens the socket without Fastify's help, so that other users cannot access the socket even briefly. */
async function listen(app: FastifyInstance, path: string): Promise<void> {
  const listening = once(app.server, 'listening')
  const before = process.umask(0o177)
  try {
    app.server.listen(path)
  } finally {
    process.umask(before)
  }
  try {
    await listening
  } catch (cause) {
    throw new InstarError('SocketInUse', `The control socket ${path} cannot be opened: ${messageOf(cause)}.`, { cause })
  }
}

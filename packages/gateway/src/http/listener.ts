import { createServer, ServerResponse, type IncomingMessage, type Server } from 'node:http'
import type { Socket } from 'node:net'
import { CallError, errorCodeOf, InFlightMap, messageOf, type Token, toCallerName } from '@instar/formats'
import { classifyOutgoingCallError } from '@instar/simulator-runtime/peer'
import type { MemberConnection } from '../member-connection.js'
import { limitConnections, type ServerConnectionLimiter } from './connection-limiter.js'
import { parseListenAddress, startListening } from './listen-address.js'
import { assertNotCrossSite, authenticateHttpRequest, findAllowedOrigin } from './access.js'
import type { AdmittedRequest, AdmittedRequestInit } from './admitted-request.js'
import type { DispatcherInit } from './delivery.js'
import { HttpDispatcher } from './dispatcher.js'
import { toReconnectResponse } from './subscription-stream.js'
import { SubscriptionStreamManager } from './subscription-streams.js'
import { AdmittedHttpExchange } from './exchange.js'
import { HttpRejection, toProblemResponse, type BufferedResponse } from './problem.js'
import { CallerQuota } from '../access/quota.js'
import { abortResponse, isPreflight, sendResponse } from './reply.js'
import { parseRequestHead, type RequestHead } from './request-head.js'
import type { CallerAuthenticator } from '../access/access.js'

export interface HttpListenerInit extends DispatcherInit {
  readonly access: CallerAuthenticator
  /** Serves the connections that begin with the HTTP/2 preface. The listener checks for that preface only while `isExpected` returns true. */
  readonly http2?: {
    readonly isExpected: () => boolean
    readonly serve: (socket: Socket, admission: RequestAdmitter, init: DispatcherInit) => Http2Connection
  }
}

/** Applies a listener's authorization and limits to the requests of one connection. */
export interface RequestAdmitter {
  /** Returns a promise if the request has a token that cannot be checked yet; see {@link CallerAuthenticator.catchUp}. */
  maybeWait(head: RequestHead): Promise<void> | undefined
  /** Checks the credentials of a request. @throws HttpRejection, CallError NotYet */
  authorize(head: RequestHead): AdmittedRequestInit
  /** Counts a request as open. Call `leave` when the request ends, even if this method throws. @throws CallError Busy */
  enter(request: AdmittedRequest): void
  leave(request: AdmittedRequest): void
  /** Converts a thrown value to the error that the caller gets. Logs unexpected errors, which are bugs of the peer. */
  toCallerError(thrown: unknown): CallError | HttpRejection
}

/** An HTTP/2 connection, which multiplexes many requests. */
export interface Http2Connection {
  /** Ends the requests whose token is no longer valid. */
  checkTokens(access: Pick<CallerAuthenticator, 'findTokenByKey'>): void
  /** Drains the connection: accepts no new requests, and closes when the open ones have ended. */
  close(): void
}

const checkTokensEveryMs = 1000

interface Connection {
  /** The request that is being handled. */
  exchange: AdmittedHttpExchange | undefined
  /** The number of pipelined requests that are queued behind the current one. */
  pipelined: number
  /** Present if the connection comes from the program of a member. */
  member?: MemberConnection
  http2?: Http2Connection
}

/** The HTTP server for callers of the service. It limits connections and checks tokens. The `HttpDispatcher` handles the requests. */
export class HttpListener {
  readonly #init: HttpListenerInit
  readonly #server: Server
  readonly #dispatcher: HttpDispatcher
  readonly #streams: SubscriptionStreamManager
  readonly #connections = new InFlightMap<Socket, Connection>()
  readonly #connectionLimiter: ServerConnectionLimiter
  readonly #unauthorizedLimiter: ServerConnectionLimiter
  readonly #requestQuota: CallerQuota
  readonly #memoryQuota: CallerQuota
  #unrevokedTokens: ReadonlyMap<string, Token>
  #tokenCheckTimer: NodeJS.Timeout | undefined
  #isStopped = false

  constructor(init: HttpListenerInit) {
    const { limits } = init
    this.#init = init
    this.#dispatcher = new HttpDispatcher(init)
    this.#streams = new SubscriptionStreamManager(init)
    this.#requestQuota = new CallerQuota('open requests', limits.requestsMax)
    this.#memoryQuota = new CallerQuota('bodies in memory', limits.memoryBytesMax)
    const server = (this.#server = createServer({
      headersTimeout: limits.headersMs,
      connectionsCheckingInterval: Math.ceil(limits.headersMs / 4),
      keepAliveTimeout: limits.stallMs,
      // Set no request timeout: an upload may take any time as long as it makes progress.
      requestTimeout: 0,
      // Allow only the WebSocket protocol upgrade. Others, such as h2c, could tunnel further requests that bypass the token's scope.
      shouldUpgradeCallback: ({ method, headers }) => method === 'GET' && headers.upgrade?.toLowerCase() === 'websocket'
    }))
    // Node's HTTP/1.1 server starts to read as soon as it receives a connection. So detach the server's connection handler, and call that
    // handler only for connections that are not HTTP/2.
    const [serveHttp1] = server.listeners('connection') as [(socket: Socket) => void]
    server
      .off('connection', serveHttp1)
      .on('connection', socket => this.#detectProtocol(socket, () => serveHttp1.call(server, socket)))
    this.#connectionLimiter = limitConnections(server, limits.connectionsMax, socket => this.#abortConnection(socket))
    this.#unauthorizedLimiter = limitConnections(server, limits.unknownConnectionsMax)
    server.on('connection', socket => {
      this.#connections.set(socket, { exchange: undefined, pipelined: 0 })
      socket.once('close', () => this.#connections.delete(socket))
    })
    server.setTimeout(limits.stallMs, socket => this.#onIdleTimeout(socket))
    server.on('request', (request, response) => this.#onRequest(request, response))
    server.on('upgrade', (request, _, first) => this.#onWebSocket(request, first))
    this.#unrevokedTokens = init.access.unrevokedTokens()
  }

  /**
   * Starts listening, and returns the URL of the listener.
   * @param setting the option that sets the address, for error messages
   * @throws InstarError PortInUse, BadConfig
   */
  async start(setting?: string): Promise<string> {
    const at = parseListenAddress(this.#init.settings.address, 'http')
    const url = await startListening(this.#server, at, 'http', this.#init.endpoint, setting)
    this.#server.on('error', error => this.#init.log.warn(`an HTTP connection was not accepted: ${error.message}`))
    this.#tokenCheckTimer = setInterval(() => this.#checkTokens(), checkTokensEveryMs).unref()
    return url
  }

  /** Serves a connection from the program of a member. A listener for members needs no `start`. */
  acceptMember(member: MemberConnection): void {
    // The cast is safe: a tunnel socket has all members of `Socket` that Node's server and this class use.
    const socket = member.socket as unknown as Socket
    if (this.#server.listenerCount('clientError') === 0) this.#server.on('clientError', this.#onMemberError)
    this.#server.emit('connection', socket)
    this.#connections.set(socket, { exchange: undefined, pipelined: 0, member })
  }

  /** Responds to a malformed request with 400, and records it in the calling member's error rate. Node's default handler would not record it. */
  readonly #onMemberError = (error: Error, socket: Socket): void => {
    const { member, exchange } = this.#connections.get(socket) ?? {}
    const code = errorCodeOf(error)
    const isMalformed = code.startsWith('HPE_') && code !== 'HPE_INVALID_EOF_STATE'
    if (!isMalformed || exchange !== undefined || !socket.writable) return void socket.destroy()
    member?.socket.reportOutcome('InvalidInput', 'HTTP')
    socket.end('HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n', () => socket.destroy())
  }

  /** Drains open requests for a short time, and then closes all connections. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.#streams.stop()
    // Node's `server.close` covers only connections that the server has accepted itself, so the connections of members are closed here.
    const ofMembers = [...this.#connections].filter(([, { member }]) => member !== undefined)
    const closed = ofMembers.map(([socket]) => new Promise(resolve => socket.once('close', resolve)))
    for (const [socket, { exchange, http2 }] of ofMembers) if ((exchange ?? http2) === undefined) socket.destroySoon()
    for (const [, { http2 }] of this.#connections) http2?.close()
    const timer = setTimeout(() => {
      for (const [socket] of this.#connections) this.#abortConnection(socket)
    }, this.#init.limits.stopMs)
    await Promise.all([new Promise(resolve => this.#server.close(resolve)), ...closed])
    clearTimeout(timer)
    clearInterval(this.#tokenCheckTimer)
    this.#dispatcher.stop()
  }

  #detectProtocol(socket: Socket, serveHttp1: () => void): void {
    const { http2, limits } = this.#init
    if (http2?.isExpected() !== true) return serveHttp1()
    awaitPreface(socket, limits.headersMs, isHttp2 => {
      const connection = this.#connections.get(socket)
      if (connection === undefined || this.#isStopped) return void socket.destroy()
      if (!isHttp2) {
        serveHttp1()
        return void socket.resume()
      }
      // A gRPC client keeps an idle connection open for hours. So rely on TCP keepalive to detect a client that has vanished.
      socket.setKeepAlive(true, limits.stallMs)
      connection.http2 = http2.serve(socket, this.#createAdmitter(socket, connection), this.#init)
    })
  }

  #createAdmitter(socket: Socket, { member }: Connection): RequestAdmitter {
    return {
      maybeWait: head => this.#maybeWait(head),
      authorize: head => this.#authorize(socket, head, member),
      enter: request => this.#enter(socket, request),
      leave: request => this.#leave(request),
      toCallerError: thrown => this.#toCallerError(thrown)
    }
  }

  #onRequest({ socket }: IncomingMessage, response: ServerResponse): void {
    const connection = this.#connections.get(socket)
    if (connection === undefined) return
    if (response.socket !== null) return void this.#handleRequest(connection, response, false)
    // Start a pipelined request only after Node has assigned the socket to it. Before that, the request would not be notified if the
    // connection closed.
    if (++connection.pipelined > this.#init.limits.pipelinedMax) socket.destroy()
    response.once('socket', () => {
      connection.pipelined--
      queueMicrotask(() => void this.#handleRequest(connection, response, false))
    })
  }

  /** For a WebSocket, Node provides only the socket. Create a response object, so that all other code can treat the request as usual. */
  #onWebSocket(request: IncomingMessage, first: Buffer): void {
    const { socket } = request
    const connection = this.#connections.get(socket)
    const response = new ServerResponse(request)
    socket.on('error', () => socket.destroy())
    try {
      response.assignSocket(socket)
    } catch {
      // `assignSocket` has failed, because the response to an earlier request still uses the connection.
      socket.destroy()
    }
    if (connection === undefined || socket.destroyed) return
    response.shouldKeepAlive = false
    response.on('finish', () => socket.destroySoon())
    socket.on('drain', () => response.emit('drain')).on('timeout', () => this.#onIdleTimeout(socket))
    socket.on('end', () => {
      // Do not destroy an established WebSocket here, because its last bytes must still reach the program.
      if (response.statusCode !== 101) socket.destroy()
    })
    socket.unshift(first)
    void this.#handleRequest(connection, response, true)
  }

  async #handleRequest(connection: Connection, response: ServerResponse, isWebSocket: boolean): Promise<void> {
    const admitted = this.#admit(response, isWebSocket, connection.member)
    const exchange = admitted instanceof Promise ? await admitted : admitted
    if (exchange === undefined) return
    const { request } = exchange
    connection.exchange = exchange
    let isStream = false
    try {
      this.#enter(request.socket, exchange)
      isStream = this.#streams.isRequested(request) && (await this.#streams.maybeStart(exchange))
      // Subscriptions have their own limits, so that they cannot starve commands.
      if (isStream) this.#leave(exchange)
      else await this.#dispatcher.dispatch(exchange)
    } catch (thrown) {
      exchange.reportOutcome(thrown instanceof HttpRejection ? 'InvalidInput' : classifyOutgoingCallError(thrown))
      exchange.reply(this.#toErrorResponse(request, thrown))
    }
    // Read and discard the rest of the body, because many clients do not read the response until they have sent the whole request.
    if (exchange.body === undefined) request.resume()
    const release = (): void => {
      if (isStream) exchange.releaseMemory()
      else this.#leave(exchange)
      if (connection.exchange === exchange) connection.exchange = undefined
      if (this.#isStopped) request.socket.destroySoon()
    }
    if (exchange.aborted) release()
    else response.on('close', release)
  }

  /**
   * Returns the `AdmittedHttpExchange` of an authorized request. For a CORS preflight or a rejected request, it sends the response itself, and returns
   * undefined.
   */
  #admit(
    response: ServerResponse,
    isWebSocket: boolean,
    member: MemberConnection | undefined
  ): AdmittedHttpExchange | undefined | Promise<AdmittedHttpExchange | undefined> {
    const { settings } = this.#init
    const { req: request } = response
    try {
      if (isPreflight(request) && findAllowedOrigin(request.headers, settings) !== undefined) {
        sendResponse(response, settings, { status: 204, headers: [], body: new Uint8Array() })
        return undefined
      }
      const head = parseRequestHead(request)
      return (
        this.#maybeWait(head)?.then(() =>
          request.socket.destroyed ? undefined : this.#admit(response, isWebSocket, member)
        ) ?? new AdmittedHttpExchange(this.#authorize(request.socket, head, member), response, isWebSocket)
      )
    } catch (thrown) {
      response.shouldKeepAlive = false
      sendResponse(response, settings, this.#toErrorResponse(request, thrown))
      return undefined
    }
  }

  #maybeWait({ secret }: RequestHead): Promise<void> | undefined {
    return secret === undefined ? undefined : this.#init.access.catchUp
  }

  #authorize(socket: Socket, head: RequestHead, member: MemberConnection | undefined): AdmittedRequestInit {
    const { settings, access } = this.#init
    const { remoteAddress } = socket
    // A member needs no token. But a browser on the member's machine can reach the same loopback address that the member's program calls.
    // So reject cross-site requests, to prevent CSRF.
    if (member !== undefined)
      assertNotCrossSite(head.headers, settings, ' The addresses of members are only for programs.')
    const token = member === undefined ? authenticateHttpRequest(head, remoteAddress, settings, access) : undefined
    this.#unauthorizedLimiter.delete(socket)
    return { head, token, settings, memory: this.#memoryQuota, member, remoteAddress }
  }

  #enter(socket: Socket, { account }: AdmittedRequest): void {
    this.#connectionLimiter.use(socket, account)
    this.#requestQuota.add(account, 1)
    const rejection = this.#requestQuota.errorIfExceeded(account) ?? this.#memoryQuota.errorIfExceeded(account)
    if (rejection !== undefined) throw rejection
  }

  #leave(request: AdmittedRequest): void {
    request.releaseMemory()
    this.#requestQuota.add(request.account, -1)
  }

  #toErrorResponse(request: IncomingMessage, thrown: unknown): BufferedResponse {
    // The client over fetch reads errors, and reconnects by itself.
    const isEventSource = this.#streams.isRequested(request) && request.headers['instar-method'] === undefined
    const reconnection = isEventSource ? toReconnectResponse(request.method, thrown) : undefined
    return reconnection ?? toProblemResponse(this.#toCallerError(thrown))
  }

  #toCallerError(thrown: unknown): CallError | HttpRejection {
    if (thrown instanceof CallError || thrown instanceof HttpRejection) return thrown
    this.#init.log.warn({ err: thrown }, `an HTTP request has failed: ${messageOf(thrown)}`)
    const message = 'The peer could not handle the request. Its log has the reason.'
    return new CallError('OutOfContract', { message, executed: 'unknown' })
  }

  #abortConnection(socket: Socket): void {
    const response = this.#connections.get(socket)?.exchange?.response
    if (response !== undefined) abortResponse(response)
    socket.destroy()
  }

  /** Closes an inactive connection, unless the caller is waiting for the service's response. */
  #onIdleTimeout(socket: Socket): void {
    const request = this.#connections.get(socket)?.exchange?.request
    const isWaiting = request !== undefined && (request.complete || request.readableFlowing !== true)
    // Close an idle connection cleanly. Otherwise a calling member would forward a connection reset to its program.
    if (request === undefined && socket.writableLength === 0) socket.destroySoon()
    else if (!isWaiting || socket.writableLength > 0) this.#abortConnection(socket)
    // TCP keepalive detects a caller that vanishes while a stream is quiet.
    else socket.setKeepAlive(true, this.#init.limits.stallMs).setTimeout(this.#init.limits.stallMs)
  }

  /** Ends the open requests and streams whose token is no longer valid, and deletes the stored responses of revoked tokens. */
  #checkTokens(): void {
    const { access, keys, log } = this.#init
    for (const [socket, { exchange, http2 }] of this.#connections) {
      http2?.checkTokens(access)
      // Skip subscriptions: each checks its own token, and ends with an error that gives the reason.
      if (exchange?.token === undefined || this.#streams.has(exchange)) continue
      if (access.findTokenByKey(exchange.token.key) instanceof CallError) this.#abortConnection(socket)
    }
    const before = this.#unrevokedTokens
    this.#unrevokedTokens = access.unrevokedTokens()
    for (const name of before.keys())
      if (!this.#unrevokedTokens.has(name))
        keys
          ?.deleteCallerKeys(toCallerName({ kind: 'http', token: name }))
          .catch((thrown: unknown) =>
            log.warn(`the stored responses of token ${name} were not deleted: ${messageOf(thrown)}`)
          )
  }
}

/**
 * Peeks at the first bytes of a connection to detect the HTTP/2 preface, and leaves the socket paused. Three bytes are enough, because no
 * HTTP/1.1 method begins with `PRI`.
 */
function awaitPreface(socket: Socket, timeoutMs: number, onKnown: (isHttp2: boolean) => void): void {
  const giveUp = (): void => void socket.destroy()
  const timer = setTimeout(giveUp, timeoutMs)
  let first = Buffer.alloc(0)
  const onData = (chunk: Buffer): void => {
    first = Buffer.concat([first, chunk])
    if (first.byteLength < 3) return
    clearTimeout(timer)
    socket.pause().off('data', onData).off('end', giveUp).unshift(first)
    onKnown(first.toString('latin1', 0, 3) === 'PRI')
  }
  socket
    .on('data', onData)
    .on('end', giveUp)
    .on('error', giveUp)
    .once('close', () => clearTimeout(timer))
}

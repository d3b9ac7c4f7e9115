import { CallError } from '@instar/formats'
import type { ProgramLease } from '@instar/driver'
import {
  contractMethodName,
  openSessionMethodName,
  parseSessionName,
  type MethodSchemas
} from '@instar/simulator-runtime/codec'
import { assertTokenAllowsClass, safeVerbs, tokenAllowsMethod } from '../access/scope.js'
import { ContractRoutes } from '../access/contract-routes.js'
import { maybeServeAsset } from './assets.js'
import { waitForNextIoBatch } from './batch.js'
import { getServedContractId } from './contract-version.js'
import {
  createProgramNotRunningError,
  deliverWithRetries,
  resolveRequestTarget,
  trackPipedRequest,
  type DispatcherInit
} from './delivery.js'
import type { AdmittedHttpExchange } from './exchange.js'
import {
  awaitHttpResponse,
  callHost,
  chooseFittingTarget,
  extractMethodArguments,
  mayFitExtension,
  rethrowAsNotExecuted
} from './host-calls.js'
import { IdempotencyHandler, type IdempotentSendOptions } from './idempotency.js'
import { classifyHttpStatus } from './member-requests.js'
import { buildServiceOpenApi, openApiPath } from './openapi.js'
import { HttpPipe } from './pipe.js'
import type { BufferedResponse } from './problem.js'
import { ProgramConnectionPool } from './program-connection-pool.js'
import { chooseServedVersion, createCallHeader, createNoRouteError, type RequestTarget } from './route-request.js'

const idempotentVerbs = new Set([...safeVerbs, 'PUT', 'DELETE'])
/** The safe verbs whose requests have a body. */
const queryVerbs = new Set(['PROPFIND', 'REPORT', 'QUERY'])
const sampledBodyBytesMax = 16 * 1024

/**
 * Dispatches authorized HTTP requests. A request for the running version of a program is piped to that program. Any other request becomes a
 * method call in the host process.
 *
 * While the program is being replaced, requests wait. They are then routed again, because their version may now be served by a simulation
 * object.
 */
export class HttpDispatcher {
  readonly #init: DispatcherInit
  readonly #idempotency: IdempotencyHandler | undefined
  #connections: ProgramConnectionPool | undefined

  constructor(init: DispatcherInit) {
    this.#init = init
    this.#idempotency = init.keys && new IdempotencyHandler(init.keys, init.limits, init.log)
  }

  /** Routes a request, and sends its response. @throws CallError, HttpRejection */
  async dispatch(exchange: AdmittedHttpExchange): Promise<void> {
    const { verb, path, headers } = exchange.head
    if (path === openApiPath && safeVerbs.has(verb) && this.#init.endpoint === undefined)
      return this.#serveOpenApi(exchange)
    const key = safeVerbs.has(verb) ? undefined : headers['idempotency-key']?.toString()
    if (key !== undefined && this.#idempotency !== undefined && !this.#leavesKeyToProgram(exchange))
      return this.#idempotency.handle(exchange, key, {
        openSession: () => this.#openSession(exchange),
        send: keyed => this.#send(exchange, keyed)
      })
    // Buffer a small body before forwarding it. The request can then be resent, and a slow caller cannot delay an upgrade. Do not buffer a
    // chunked POST, which may be a two-way stream.
    if (
      exchange.body === undefined &&
      (exchange.contentLength !== undefined || idempotentVerbs.has(verb) || queryVerbs.has(verb))
    )
      await exchange.read(this.#init.limits.repeatableBytesMax)
    await waitForNextIoBatch()
    await this.#send(exchange, undefined)
  }

  stop(): void {
    this.#connections?.close()
  }

  /**
   * Whether the peer leaves the Idempotency-Key header of a public request to the program, which may give the header its own meaning. For
   * public callers, the peer handles the header itself only on routes that a contract declares.
   */
  #leavesKeyToProgram({ isPublic, head: { verb, path } }: AdmittedHttpExchange): boolean {
    const { isProgram, served } = this.#init
    if (!isPublic || !isProgram()) return false
    const { facades } = served()
    return facades.length > 0 && facades.every(facade => ContractRoutes.of(facade).find(verb, path) === undefined)
  }

  #send(
    exchange: AdmittedHttpExchange,
    keyed: IdempotentSendOptions | undefined
  ): Promise<BufferedResponse | undefined> {
    return deliverWithRetries(this.#init, exchange, {
      attempt: mayHaveRun =>
        this.#maybeServeAsset(exchange) ?? this.#attempt(exchange, keyed && { ...keyed, isRepeat: mayHaveRun }),
      isRepeatable: () => idempotentVerbs.has(exchange.head.verb) || keyed?.session !== undefined,
      isRepeat: keyed?.isRepeat
    })
  }

  #maybeServeAsset(exchange: AdmittedHttpExchange): Promise<undefined> | undefined {
    const { verb } = exchange.head
    const assets = verb === 'GET' || verb === 'HEAD' ? this.#init.assets?.() : undefined
    return assets && maybeServeAsset(exchange, assets, this.#init.served())
  }

  #attempt(
    exchange: AdmittedHttpExchange,
    keyed: IdempotentSendOptions | undefined
  ): Promise<BufferedResponse | undefined> | 'wait' {
    const target = resolveRequestTarget(this.#init, exchange, 'http')
    // If a request belongs to a session, always send it to the host process. Only the host knows whether the request has already run.
    if (keyed?.session !== undefined) return this.#callHost(exchange, target, keyed)
    let pipe: HttpPipe | undefined
    const isRead = exchange.head.verb === 'GET' || exchange.head.verb === 'HEAD'
    const lease = this.#init.programGate.enter(target.revision, () => pipe?.cut(), {
      isRead,
      isOwn: exchange.member?.isSelf,
      stillMs: () => pipe?.measureStallMs() ?? Infinity,
      endpoint: this.#init.endpoint
    })
    if (lease === 'wait') return lease
    if (lease === undefined) return this.#callHost(exchange, target, keyed)
    try {
      pipe = this.#pipe(exchange, target, lease, keyed)
      return pipe.done.finally(() => lease.release())
    } catch (thrown) {
      lease.release()
      throw thrown
    }
  }

  #pipe(
    exchange: AdmittedHttpExchange,
    target: RequestTarget,
    lease: ProgramLease,
    keyed: IdempotentSendOptions | undefined
  ): HttpPipe {
    // Treat a WebSocket like a command, because its messages can change the state.
    const isRead = safeVerbs.has(exchange.head.verb) && !exchange.isWebSocket
    const { route, onStream, onAbandoned, onStatus } = trackPipedRequest(this.#init, exchange, target, lease, isRead)
    if (this.#connections?.port !== lease.port) this.#connections = new ProgramConnectionPool(lease.port)
    return new HttpPipe({
      exchange,
      connections: this.#connections,
      version: target.version,
      keeping: keyed && this.#init.limits,
      onStream,
      onAbandoned,
      onStatus: status => {
        onStatus(status, classifyHttpStatus(status ?? 500, target))
        this.#maybeSample(exchange, target, route, status)
      }
    })
  }

  /**
   * Records a successful read for a later replay. Redirects are left out, because a GET that redirects often has side effects, as a login
   * link does.
   */
  #maybeSample(exchange: AdmittedHttpExchange, { method, revision }: RequestTarget, route: string, status = 0): void {
    const { sample, endpoint } = this.#init
    const { verb } = exchange.head
    const body = verb === 'GET' ? undefined : exchange.body
    const isRead =
      verb === 'GET'
        ? exchange.contentLength === 0 && (method?.kind ?? 'query') === 'query'
        : queryVerbs.has(verb) && body !== undefined && body.byteLength <= sampledBodyBytesMax
    if (isRead && !exchange.isOwnCheck && ((status >= 200 && status < 300) || status === 304))
      sample?.add(exchange, { route, revision, endpoint, body })
  }

  async #callHost(
    exchange: AdmittedHttpExchange,
    routed: RequestTarget,
    keyed: IdempotentSendOptions | undefined
  ): Promise<BufferedResponse> {
    const { rpc, limits, isProgram } = this.#init
    const { method } = routed
    const message = this.#init.whyNoEndpoint?.()
    if (message !== undefined)
      throw new CallError('UnknownMethod', { message: `The request has no target, because ${message}.` })
    if (method === undefined)
      throw isProgram() ? createProgramNotRunningError() : createNoRouteError(exchange.head, routed)
    if (exchange.isWebSocket)
      throw new CallError('Disallowed', { message: 'Only the running version of a program can open a WebSocket.' })
    const args = extractMethodArguments(exchange.head, method, await exchange.readAll(limits.jsonBytesMax))
    const target = mayFitExtension(exchange, routed)
      ? await chooseFittingTarget(this.#init, exchange, routed, args)
      : routed
    const { version } = target
    const plain = createCallHeader(target, method.name, limits.callMs)
    const header =
      keyed?.session === undefined
        ? plain
        : { ...plain, session: keyed.session, isRepeat: keyed.isRepeat, seq: 1, doneBelow: 1 }
    const contractId = exchange.head.contract && getServedContractId(this.#init.served(), version)
    const call = callHost(rpc.router, exchange, header, args, keyed?.isBound)
    const response = await awaitHttpResponse(call, method, version, contractId)
    // The peer itself responds with status 422 if a translator throws `Failed`. So that status does not count as an error of the caller.
    exchange.reportOutcome(response.status === 422 ? 'ok' : classifyHttpStatus(response.status, target), method.name)
    if (isProgram()) this.#maybeSample(exchange, target, method.name, response.status)
    exchange.reply(response)
    return response
  }

  /**
   * Opens a session, in which the host stores each command's result atomically with the command's effects, so that retries are deduplicated
   * (§12). Returns undefined if the service is a program, because a program cannot store results that way.
   */
  async #openSession(exchange: AdmittedHttpExchange): Promise<string | undefined> {
    const { rpc, limits, isProgram } = this.#init
    if (isProgram()) return undefined
    const header = createCallHeader(
      resolveRequestTarget(this.#init, exchange, 'http'),
      openSessionMethodName,
      limits.callMs
    )
    const { value } = await callHost(rpc.router, exchange, header, []).catch(rethrowAsNotExecuted)
    return parseSessionName(value)
  }

  async #serveOpenApi(exchange: AdmittedHttpExchange): Promise<void> {
    const { served, settings, rpc, limits } = this.#init
    const { head, token } = exchange
    const at = chooseServedVersion(served(), exchange.member?.version() ?? head.version ?? settings.version)
    if (token !== undefined) assertTokenAllowsClass(token, at.className)
    const { value } = await callHost(rpc.router, exchange, createCallHeader(at, contractMethodName, limits.callMs), [])
    const methods = at.contract.methods.filter(
      ({ name, kind }) => token === undefined || tokenAllowsMethod(token, name, kind === 'query')
    )
    const document = buildServiceOpenApi(at, methods, (value as { schemas: Record<string, MethodSchemas> }).schemas)
    exchange.reply({
      status: 200,
      headers: ['content-type', 'application/json', 'instar-version', `${at.version}`],
      body: Buffer.from(`${JSON.stringify(document, undefined, 2)}\n`)
    })
  }
}

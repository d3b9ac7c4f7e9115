import { CallError } from '@instar/core'
import type { ProgramLease } from '@instar/program'
import {
  contractMethod,
  openSessionMethod,
  parseSessionName,
  type MethodSchemas
} from '@instar/simulator-runtime/codec'
import { allows, assertClass, safeVerbs } from '../access/scope.js'
import { ContractRoutes } from '../access/contract-routes.js'
import { maybeServeAsset } from './assets.js'
import { nextBatch } from './batch.js'
import { servedContractId } from './contract-version.js'
import { countPiped, deliver, notRunning, targetOf, type DispatcherInit } from './delivery.js'
import type { Exchange } from './exchange.js'
import { answerOf, argumentsOf, callHost } from './host-calls.js'
import { Idempotency, type Keyed } from './idempotency.js'
import { outcomeOfStatus } from './member-requests.js'
import { toOpenApi, openApiPath } from './openapi.js'
import { Pipe } from './pipe.js'
import type { Answer } from './problem.js'
import { ProgramConnections } from './program-connections.js'
import { callHeader, chooseVersion, noRoute, type Target } from './route-request.js'

const repeatableVerbs = new Set([...safeVerbs, 'PUT', 'DELETE'])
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
export class Dispatcher {
  readonly #init: DispatcherInit
  readonly #idempotency: Idempotency | undefined
  #connections: ProgramConnections | undefined

  constructor(init: DispatcherInit) {
    this.#init = init
    this.#idempotency = init.keys && new Idempotency(init.keys, init.limits, init.log)
  }

  /** Routes a request, and sends its response. @throws CallError, Refusal */
  async answer(exchange: Exchange): Promise<void> {
    const { verb, path, headers } = exchange.head
    if (path === openApiPath && safeVerbs.has(verb) && this.#init.endpoint === undefined)
      return this.#describe(exchange)
    const key = safeVerbs.has(verb) ? undefined : headers['idempotency-key']?.toString()
    if (key !== undefined && this.#idempotency !== undefined && !this.#leavesKeyToProgram(exchange))
      return this.#idempotency.answer(exchange, key, {
        openSession: () => this.#openSession(exchange),
        send: keyed => this.#send(exchange, keyed)
      })
    // Buffer a small body before forwarding it. The request can then be resent, and a slow caller cannot delay an upgrade. Do not buffer a
    // chunked POST, which may be a two-way stream.
    if (
      exchange.body === undefined &&
      (exchange.announcedBytes !== undefined || repeatableVerbs.has(verb) || queryVerbs.has(verb))
    )
      await exchange.read(this.#init.limits.repeatableBytesMax)
    await nextBatch()
    await this.#send(exchange, undefined)
  }

  stop(): void {
    this.#connections?.close()
  }

  /**
   * Whether the peer ignores the Idempotency-Key of a public request, because the program may have its own meaning for it. For public
   * callers, the peer handles the header only on routes that a contract declares.
   */
  #leavesKeyToProgram({ isPublic, head: { verb, path } }: Exchange): boolean {
    const { isProgram, served } = this.#init
    if (!isPublic || !isProgram()) return false
    const { facades } = served()
    return facades.length > 0 && facades.every(facade => ContractRoutes.of(facade).find(verb, path) === undefined)
  }

  #send(exchange: Exchange, keyed: Keyed | undefined): Promise<Answer | undefined> {
    return deliver(this.#init, exchange, {
      attempt: mayHaveRun =>
        this.#maybeServeAsset(exchange) ?? this.#attempt(exchange, keyed && { ...keyed, isRepeat: mayHaveRun }),
      isRepeatable: () => repeatableVerbs.has(exchange.head.verb) || keyed?.session !== undefined,
      isRepeat: keyed?.isRepeat
    })
  }

  #maybeServeAsset(exchange: Exchange): Promise<undefined> | undefined {
    const { verb } = exchange.head
    const assets = verb === 'GET' || verb === 'HEAD' ? this.#init.assets?.() : undefined
    return assets && maybeServeAsset(exchange, assets, this.#init.served())
  }

  #attempt(exchange: Exchange, keyed: Keyed | undefined): Promise<Answer | undefined> | 'wait' {
    const target = targetOf(this.#init, exchange, 'http')
    // If a request has a session, always send it to the host process. Only the host knows whether it has already run.
    if (keyed?.session !== undefined) return this.#callHost(exchange, target, keyed)
    let pipe: Pipe | undefined
    const isRead = exchange.head.verb === 'GET' || exchange.head.verb === 'HEAD'
    const lease = this.#init.programGate.enter(target.revision, () => pipe?.cut(), {
      isRead,
      isOwn: exchange.member?.isSelf,
      stillMs: () => pipe?.stillMs() ?? Infinity,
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

  #pipe(exchange: Exchange, target: Target, lease: ProgramLease, keyed: Keyed | undefined): Pipe {
    // Treat a WebSocket like a command, because its messages can change the state.
    const isRead = safeVerbs.has(exchange.head.verb) && !exchange.isWebSocket
    const { route, onStream, onAbandoned, onStatus } = countPiped(this.#init, exchange, target, lease, isRead)
    if (this.#connections?.port !== lease.port) this.#connections = new ProgramConnections(lease.port)
    return new Pipe({
      exchange,
      connections: this.#connections,
      version: target.version,
      keeping: keyed && this.#init.limits,
      onStream,
      onAbandoned,
      onStatus: status => {
        onStatus(status, outcomeOfStatus(status ?? 500, target))
        this.#maybeSample(exchange, target, route, status)
      }
    })
  }

  /** Records a successful read for the replay. Redirects are left out, because a GET that redirects often has side effects, such as a login link. */
  #maybeSample(exchange: Exchange, { method, revision }: Target, route: string, status = 0): void {
    const { sample, endpoint } = this.#init
    const { verb } = exchange.head
    const body = verb === 'GET' ? undefined : exchange.body
    const isRead =
      verb === 'GET'
        ? exchange.announcedBytes === 0 && (method?.kind ?? 'query') === 'query'
        : queryVerbs.has(verb) && body !== undefined && body.byteLength <= sampledBodyBytesMax
    if (isRead && !exchange.isOwnCheck && ((status >= 200 && status < 300) || status === 304))
      sample?.add(exchange, { route, revision, endpoint, body })
  }

  async #callHost(exchange: Exchange, target: Target, keyed: Keyed | undefined): Promise<Answer> {
    const { rpc, limits, isProgram } = this.#init
    const { method, version } = target
    const message = this.#init.whyNoEndpoint?.()
    if (message !== undefined)
      throw new CallError('UnknownMethod', { message: `The request has no target, because ${message}.` })
    if (method === undefined) throw isProgram() ? notRunning() : noRoute(exchange.head, target)
    if (exchange.isWebSocket)
      throw new CallError('Disallowed', { message: 'Only the running version of a program can open a WebSocket.' })
    const args = argumentsOf(exchange.head, method, await exchange.readAll(limits.jsonBytesMax))
    const plain = callHeader(target, method.name, limits.callMs)
    const header = keyed?.session === undefined ? plain : { ...plain, ...keyed, seq: 1, doneBelow: 1 }
    const contractId = exchange.head.contract && servedContractId(this.#init.served(), version)
    const answer = await answerOf(callHost(rpc.router, exchange, header, args), method, version, contractId)
    // Status 422 is the peer's own response to a translator's `Failed` error, so it does not count as an error of the caller.
    exchange.report(answer.status === 422 ? 'ok' : outcomeOfStatus(answer.status, target), method.name)
    if (isProgram()) this.#maybeSample(exchange, target, method.name, answer.status)
    exchange.reply(answer)
    return answer
  }

  /**
   * Opens a session, in which the host stores each command's result atomically with its effects (§12). Returns undefined if the service is
   * a program, because a program cannot do that.
   */
  async #openSession(exchange: Exchange): Promise<string | undefined> {
    const { rpc, limits, isProgram } = this.#init
    if (isProgram()) return undefined
    const header = callHeader(targetOf(this.#init, exchange, 'http'), openSessionMethod, limits.callMs)
    const { value } = await callHost(rpc.router, exchange, header, []).catch((thrown: unknown) => {
      throw thrown instanceof CallError ? new CallError(thrown.code, { ...thrown.detail, executed: 'no' }) : thrown
    })
    return parseSessionName(value)
  }

  async #describe(exchange: Exchange): Promise<void> {
    const { served, settings, rpc, limits } = this.#init
    const { head, token } = exchange
    const at = chooseVersion(served(), exchange.member?.version() ?? head.version ?? settings.version)
    if (token !== undefined) assertClass(token, at.className)
    const { value } = await callHost(rpc.router, exchange, callHeader(at, contractMethod, limits.callMs), [])
    const methods = at.contract.methods.filter(
      ({ name, kind }) => token === undefined || allows(token, name, kind === 'query')
    )
    const document = toOpenApi(at, methods, (value as { schemas: Record<string, MethodSchemas> }).schemas)
    exchange.reply({
      status: 200,
      headers: ['content-type', 'application/json', 'instar-version', `${at.version}`],
      body: Buffer.from(`${JSON.stringify(document, undefined, 2)}\n`)
    })
  }
}

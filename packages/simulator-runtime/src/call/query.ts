import { type CallError, InFlightMap } from '@instar/formats'
import type { HostCallRequest } from '../host-types.js'
import { createVersionNotServedError, validateRequestArguments } from './dispatch.js'
import type { Facade, FacadeMethod } from '../code/facade.js'
import {
  authorErrorToCallError,
  createBusyError,
  createDeadlineExceededError,
  createDisallowedError,
  createUpgradingError,
  formatFacadeName
} from '../code/call-errors.js'
import type { SerialCommandQueue } from '../state/command-queue.js'
import type { HostComponents, RequestEnvironment, RequestExecutionInit } from './request-environment.js'
import { QueryStateAccess } from '../state/request-access.js'
import { encodeMethodResult, validateMethodResult } from '../code/validate.js'
import { CallScope } from './scope.js'
import { findContractVersionToStopServing, type SimulationFailure } from '../code/served-version-registry.js'
import { WriteLayer } from '../state/write-layer.js'

/** Runs all queries of a host, up to a concurrency limit. Each query ends at its deadline, or when its caller stops waiting. */
export class HostQueryRunner {
  readonly #requests: RequestEnvironment
  readonly #lane: SerialCommandQueue
  readonly #inFlight = new InFlightMap<number, QueryExecution>()
  begun = 0

  constructor(requests: RequestEnvironment, lane: SerialCommandQueue) {
    this.#requests = requests
    this.#lane = lane
  }

  get running(): number {
    return this.#inFlight.size
  }

  /** Runs a query, and resolves with its encoded result. @throws CallError synchronously if the query cannot begin */
  run(serving: HostComponents, facade: Facade, method: FacadeMethod, request: HostCallRequest): Promise<Uint8Array> {
    const { limits, deadlines } = this.#requests
    if (method.disallowed !== undefined) throw createDisallowedError(facade, method.name, method.disallowed)
    if (this.#inFlight.size >= limits.queriesMax) throw createBusyError(`${limits.queriesMax} queries are under way`)
    const args = validateRequestArguments(facade, method, request)
    const remainingMs = this.#requests.remainingMs(request)
    if (request.signal.aborted) throw createAbandonedError()
    const id = this.begun++
    const query = new QueryExecution({
      serving,
      facade,
      method,
      args,
      scope: this.#requests.createScopeOptions(request, remainingMs),
      onFailures: failures => this.#lane.push({ start: () => withdrawFailedSimulations(serving, failures) })
    })
    // A synchronous query has ended already, so it needs no deadline and cannot be cancelled.
    if (query.hasEnded) return query.answer
    this.#inFlight.set(id, query)
    const abandon = (): void => void query.abort(createAbandonedError())
    const deadline = deadlines.add(remainingMs, () => {
      query.abort(
        createDeadlineExceededError(`${formatFacadeName(facade)} did not answer ${method.name} in time`, 'no')
      )
    })
    request.signal.addEventListener('abort', abandon)
    const forget = (): void => {
      this.#inFlight.delete(id)
      deadline.cancel()
      request.signal.removeEventListener('abort', abandon)
    }
    query.answer.then(forget, forget)
    return query.answer
  }

  /** Warns queries that the host is about to stop. Only queries that are waiting for another peer are affected. */
  notifyStop(why: string): void {
    for (const [, each] of this.#inFlight) each.notifyStop(why)
  }

  abortAll(error: CallError): number {
    return [...this.#inFlight].filter(([, each]) => each.abort(error)).length
  }

  async settled(): Promise<void> {
    await Promise.allSettled([...this.#inFlight].map(([, each]) => each.answer))
  }
}

function createAbandonedError(): CallError {
  return createDeadlineExceededError('the caller stopped waiting', 'no')
}

interface QueryExecutionInit extends RequestExecutionInit {
  /** Called if a simulation object that intercepts calls to the object has failed during this query. */
  readonly onFailures: (failures: readonly SimulationFailure[]) => void
}

/** The execution of one query. It reads the state as it was when the query began, so it can run at the same time as commands. */
export class QueryExecution {
  readonly #init: QueryExecutionInit
  readonly #access: QueryStateAccess
  #scope: CallScope
  #hasEnded = false
  readonly #settle = Promise.withResolvers<Uint8Array>()

  constructor(init: QueryExecutionInit) {
    this.#init = init
    this.#access = new QueryStateAccess(init.serving.store, init.scope.request.reads, error => void this.abort(error))
    this.#scope = this.#newScope()
    void this.#run(init.facade, [])
  }

  get answer(): Promise<Uint8Array> {
    return this.#settle.promise
  }

  /** True once the query has its result or error. If its method is synchronous, this is true as soon as the query is created. */
  get hasEnded(): boolean {
    return this.#hasEnded
  }

  /** Ends the query with an error. Returns false if the query has already ended. */
  abort(error: CallError): boolean {
    if (this.#hasEnded) return false
    this.#end()
    this.#settle.reject(error)
    return true
  }

  notifyStop(why: string): void {
    this.#scope.externalCalls.notifyStop(why)
  }

  async #run(facade: Facade, failures: readonly SimulationFailure[]): Promise<void> {
    const { args, method: requested } = this.#init
    const method = facade.methods.get(requested.name) ?? requested
    try {
      const valid = args()
      const result = this.#scope.execute(facade, method, valid instanceof Promise ? await valid : valid)
      const value = isThenable(result) ? await result : result
      const answer = validateMethodResult(facade, method, value)
      const bytes = encodeMethodResult(facade, method, answer instanceof Promise ? await answer : answer)
      if (this.#hasEnded || this.#scope.failures.length > 0) {
        await this.#rerunWithoutFailed(facade, failures)
        return
      }
      this.#resolve(this.#scope.redirected?.toResult() ?? this.#scope.attachResponseHead(bytes))
    } catch (error) {
      if (this.#scope.failures.length > 0) {
        await this.#rerunWithoutFailed(facade, failures)
        return
      }
      if (this.#scope.redirected !== undefined) {
        this.#resolve(this.#scope.redirected.toResult())
        return
      }
      const answer = authorErrorToCallError(error, facade, method.name)
      this.abort(this.#scope.isAborted ? createUpgradingError(`${answer.detail.message}; this host stops`) : answer)
    }
  }

  #resolve(result: Uint8Array): void {
    if (this.#hasEnded) return
    this.#settle.resolve(result)
    this.#end()
  }

  /** Reports that the simulation object which intercepts calls to the object has failed. Then runs the query again without that interceptor (§7). */
  async #rerunWithoutFailed(facade: Facade, before: readonly SimulationFailure[]): Promise<void> {
    if (this.#hasEnded) return
    const { simulations } = this.#init.serving
    const failures = [...before, ...this.#scope.failures]
    this.#init.onFailures(this.#scope.failures)
    const { chain } = simulations.computeRemaining(failures)
    const next = chain.facades.get(facade.revision)
    if (next === undefined) {
      this.abort(createVersionNotServedError(chain, facade))
      return
    }
    this.#scope.end('the request runs again', { keepAccess: true })
    this.#scope = this.#newScope()
    await this.#run(next, failures)
  }

  #newScope(): CallScope {
    return new CallScope(this.#init.scope, { kind: 'query', access: this.#access })
  }

  #end(): void {
    this.#hasEnded = true
    this.#scope.end('the request has been answered')
    this.#access.release()
  }
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as Partial<PromiseLike<unknown>> | null | undefined)?.then === 'function'
}

/**
 * Takes simulation objects out of service after they failed in a query. Queue this work with the commands, because it needs a write and
 * queries cannot write.
 */
async function withdrawFailedSimulations(
  { store, simulations }: HostComponents,
  failures: readonly SimulationFailure[]
): Promise<void> {
  const newFailures = failures.filter(
    each => !simulations.chain.withdrawn.has(findContractVersionToStopServing(each.facade))
  )
  const staying = newFailures.filter(each => simulations.staysInService(each))
  const rest = newFailures.filter(each => !staying.includes(each))
  simulations.reportFailures(staying)
  if (rest.length === 0) return
  const layer = new WriteLayer()
  simulations.adopt(simulations.computeRemaining(rest), layer)
  // Ignore a failed write, because the host then stops writing its state anyway. The only consequence is that the host uses the failed
  // simulation object again after a restart.
  if (await store.tryCommit(layer)) simulations.reportFailures(rest)
}

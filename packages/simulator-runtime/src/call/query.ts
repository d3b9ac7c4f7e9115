import { type CallError, InFlightMap } from '@instar/core'
import type { CallRequest } from '../host-types.js'
import { argumentsOf, withdrawn } from './dispatch.js'
import { nameOf, type Facade, type FacadeMethod } from '../code/facade.js'
import { busy, deadlineExceeded, disallowed, toCallError, upgrading } from '../code/failures.js'
import type { Lane } from '../state/lane.js'
import type { Requests, Serving, RequestInit } from './requests.js'
import { QueryAccess } from '../state/request-access.js'
import { encodeAnswer, validAnswer } from '../code/validate.js'
import { Scope } from './scope.js'
import { type SimulationFailure, revisionOf } from '../code/simulations.js'
import { Layer } from '../state/layer.js'

/** Runs all queries of a host, up to a concurrency limit. Each query ends at its deadline, or when its caller stops waiting. */
export class Queries {
  readonly #requests: Requests
  readonly #lane: Lane
  readonly #underWay = new InFlightMap<number, Query>()
  begun = 0

  constructor(requests: Requests, lane: Lane) {
    this.#requests = requests
    this.#lane = lane
  }

  get running(): number {
    return this.#underWay.size
  }

  /** Runs a query, and resolves with its encoded result. @throws CallError synchronously if the query cannot begin */
  run(serving: Serving, facade: Facade, method: FacadeMethod, request: CallRequest): Promise<Uint8Array> {
    const { limits, deadlines } = this.#requests
    if (method.disallowed !== undefined) throw disallowed(facade, method.name, method.disallowed)
    if (this.#underWay.size >= limits.queriesMax) throw busy(`${limits.queriesMax} queries are under way`)
    const args = argumentsOf(facade, method, request)
    const remainingMs = this.#requests.remainingMs(request)
    if (request.signal.aborted) throw abandoned()
    const id = this.begun++
    const query = new Query({
      serving,
      facade,
      method,
      args,
      scope: this.#requests.scope(request, remainingMs),
      onFailures: failures => this.#lane.push({ start: () => withdrawFailed(serving, failures) })
    })
    // A synchronous query has ended already, so it needs no deadline and cannot be cancelled.
    if (query.isOver) return query.answer
    this.#underWay.set(id, query)
    const abandon = (): void => void query.cut(abandoned())
    const deadline = deadlines.add(remainingMs, () => {
      query.cut(deadlineExceeded(`${nameOf(facade)} did not answer ${method.name} in time`, 'no'))
    })
    request.signal.addEventListener('abort', abandon)
    const forget = (): void => {
      this.#underWay.delete(id)
      deadline.cancel()
      request.signal.removeEventListener('abort', abandon)
    }
    query.answer.then(forget, forget)
    return query.answer
  }

  /** Warns queries that the host is about to stop. Only queries that are waiting for another peer are affected. */
  notifyStop(why: string): void {
    for (const [, each] of this.#underWay) each.notifyStop(why)
  }

  cut(error: CallError): number {
    return [...this.#underWay].filter(([, each]) => each.cut(error)).length
  }

  async settled(): Promise<void> {
    await Promise.allSettled([...this.#underWay].map(([, each]) => each.answer))
  }
}

function abandoned(): CallError {
  return deadlineExceeded('the caller stopped waiting', 'no')
}

interface QueryInit extends RequestInit {
  /** Called if an interceptor has failed in this query. */
  readonly onFailures: (failures: readonly SimulationFailure[]) => void
}

/** The execution of one query. It reads the state as it was when the query began, so it can run at the same time as commands. */
export class Query {
  readonly #init: QueryInit
  readonly #access: QueryAccess
  #scope: Scope
  #over = false
  readonly #settle = Promise.withResolvers<Uint8Array>()

  constructor(init: QueryInit) {
    this.#init = init
    this.#access = new QueryAccess(init.serving.store, init.scope.request.reads)
    this.#scope = this.#newScope()
    void this.#run(init.facade, [])
  }

  get answer(): Promise<Uint8Array> {
    return this.#settle.promise
  }

  /** True once the query has its result or error. If its method is synchronous, this is true as soon as the query is created. */
  get isOver(): boolean {
    return this.#over
  }

  /** Ends the query with an error. Returns false if the query has already ended. */
  cut(error: CallError): boolean {
    if (this.#over) return false
    this.#end()
    this.#settle.reject(error)
    return true
  }

  notifyStop(why: string): void {
    this.#scope.externalCalls.notifyStop(why)
  }

  async #run(facade: Facade, failures: readonly SimulationFailure[]): Promise<void> {
    const { args, method: asked } = this.#init
    const method = facade.methods.get(asked.name) ?? asked
    try {
      const valid = args()
      const result = this.#scope.execute(facade, method, valid instanceof Promise ? await valid : valid)
      const value = isThenable(result) ? await result : result
      const answer = validAnswer(facade, method, value)
      const bytes = encodeAnswer(facade, method, answer instanceof Promise ? await answer : answer)
      if (this.#over || this.#scope.failures.length > 0) {
        await this.#withoutFailed(facade, failures)
        return
      }
      this.#settle.resolve(this.#scope.withHead(bytes))
      this.#end()
    } catch (error) {
      if (this.#scope.failures.length > 0) {
        await this.#withoutFailed(facade, failures)
        return
      }
      const answer = toCallError(error, facade, method.name)
      this.cut(this.#scope.isAborted ? upgrading(`${answer.detail.message}; this host stops`) : answer)
    }
  }

  /** Reports the failed interceptor, and runs the query again without it (§7). */
  async #withoutFailed(facade: Facade, before: readonly SimulationFailure[]): Promise<void> {
    if (this.#over) return
    const { simulations } = this.#init.serving
    const failures = [...before, ...this.#scope.failures]
    this.#init.onFailures(this.#scope.failures)
    const { chain } = simulations.without(failures)
    const next = chain.facades.get(facade.revision)
    if (next === undefined) {
      this.cut(withdrawn(chain, facade))
      return
    }
    this.#scope.end('the request runs again', { keepAccess: true })
    this.#scope = this.#newScope()
    await this.#run(next, failures)
  }

  #newScope(): Scope {
    return new Scope(this.#init.scope, { kind: 'query', access: this.#access })
  }

  #end(): void {
    this.#over = true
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
async function withdrawFailed({ store, simulations }: Serving, failures: readonly SimulationFailure[]): Promise<void> {
  const news = failures.filter(each => !simulations.chain.withdrawn.has(revisionOf(each.facade)))
  const staying = news.filter(each => simulations.staysInService(each))
  const rest = news.filter(each => !staying.includes(each))
  simulations.report(staying)
  if (rest.length === 0) return
  const layer = new Layer()
  simulations.adopt(simulations.without(rest), layer)
  // Ignore a failed write: the host then stops writing its state anyway. After a restart, it uses the simulation object again.
  if (await store.tryCommit(layer)) simulations.report(rest)
}

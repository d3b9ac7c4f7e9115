import { QueryAccess } from '../state/request-access.js'
import type { CallError } from '@instar/core'
import { withdrawn } from './dispatch.js'
import type { Facade } from './facade.js'
import { encodeAnswer, validAnswer } from './encode-answer.js'
import { toCallError, upgrading } from './failures.js'
import type { RequestInit } from './requests.js'
import { Scope } from './scope.js'
import type { SimulationFailure } from './simulation-failure.js'

export interface QueryInit extends RequestInit {
  /** Called if an interceptor has failed in this query. */
  readonly onFailures: (failures: readonly SimulationFailure[]) => void
}

/** One query. It reads the state as it was when the query began, so it can run at the same time as commands. */
export class Query {
  readonly #init: QueryInit
  readonly #access: QueryAccess
  #scope: Scope
  #over = false
  readonly #settle = Promise.withResolvers<Uint8Array>()

  constructor(init: QueryInit) {
    this.#init = init
    this.#access = new QueryAccess(init.serving.store)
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
      this.#end()
      this.#settle.resolve(bytes)
    } catch (error) {
      if (this.#scope.failures.length > 0) {
        await this.#withoutFailed(facade, failures)
        return
      }
      const answer = toCallError(error, facade, method.name)
      this.cut(this.#scope.isAborted ? upgrading(`${answer.detail.message}; this host stops`) : answer)
    }
  }

  /** Takes the failed interceptor out of service, and runs the query again without it (§7). */
  async #withoutFailed(facade: Facade, before: readonly SimulationFailure[]): Promise<void> {
    if (this.#over) return
    const { simulations } = this.#init.serving
    const failures = [...before, ...this.#scope.failures]
    this.#init.onFailures(this.#scope.failures)
    if (failures.some(each => simulations.endsTrial(each))) {
      this.cut(upgrading(`${failures[0]?.cause ?? ''}; the call has not taken effect`))
      return
    }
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

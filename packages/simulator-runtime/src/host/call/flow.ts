import { CallError, isRetryable } from '@instar/core'
import { FlowAccess } from '../state/flow-access.js'
import { Layer } from '../state/layer.js'
import { withoutInterceptor } from './dispatch.js'
import { encodeAnswer, validAnswer } from './encode-answer.js'
import { toCallError, upgrading } from './failures.js'
import type { FlowSteps } from './external-calls.js'
import type { RequestInit } from './requests.js'
import { Scope } from './scope.js'
import type { Outcome } from './session-records.js'
import type { Turn } from './sessions.js'

export interface FlowInit extends RequestInit {
  readonly turn: Turn | undefined
  readonly steps: Omit<FlowSteps, 'begin'>
}

/**
 * One flow, which is a method with several steps. Each step is a separate request. Between steps, the flow can wait for other peers without
 * blocking other calls (§9).
 *
 * A flow in a session is never rerun, because its steps are not atomic as a whole. The host syncs a "begun" record to the disk before the
 * first step that may have an effect, because effects at other peers outlast a power loss here. If a retry finds this record but no
 * result, the retry fails with an unknown outcome (§12).
 */
export class Flow {
  readonly #settle = Promise.withResolvers<Uint8Array>()
  readonly answer = this.#settle.promise
  readonly #init: FlowInit
  readonly #scope: Scope
  #begun: Promise<void> | undefined
  #over = false

  constructor(init: FlowInit) {
    this.#init = init
    this.answer.catch(() => undefined)
    init.turn?.answeredBy(this.answer)
    const steps = { ...init.steps, begin: () => (this.#begun ??= this.#begin()) }
    this.#scope = new Scope(init.scope, { kind: 'flow', access: new FlowAccess(), steps })
    void this.#run()
  }

  /** Ends the flow with an error. The effects of its finished steps remain. Returns false if the flow has already ended. */
  cut(error: (executed: 'no' | 'unknown') => CallError): boolean {
    if (this.#over) return false
    this.#end()
    this.#init.turn?.drop()
    this.#settle.reject(error(this.#executed))
    return true
  }

  notifyStop(why: string): void {
    this.#scope.externalCalls.notifyStop(why)
  }

  get #executed(): 'no' | 'unknown' {
    return this.#begun === undefined ? 'no' : 'unknown'
  }

  async #run(): Promise<void> {
    const { args, facade, method } = this.#init
    try {
      const valid = args()
      const value = await this.#scope.execute(facade, method, valid instanceof Promise ? await valid : valid)
      this.#answer(encodeAnswer(facade, method, await validAnswer(facade, method, value)))
    } catch (thrown) {
      const error = toCallError(thrown, withoutInterceptor(facade), method.name)
      if (this.#scope.isAborted && !this.#over) {
        this.cut(executed => upgrading(`${error.detail.message}; this host stops`, executed))
      } else if (isRetryable(error.code) && this.#begun === undefined) {
        this.cut(() => error)
      } else {
        this.#answer(this.#begun === undefined ? error : inTheMiddle(error))
      }
    }
  }

  #answer(outcome: Outcome): void {
    if (this.#over) return
    this.#end()
    const { turn, serving } = this.#init
    const settle = (): void => {
      if (outcome instanceof CallError) this.#settle.reject(outcome)
      else this.#settle.resolve(outcome)
    }
    if (turn === undefined) {
      settle()
      return
    }
    const layer = new Layer()
    turn.keep(outcome, layer)
    serving.store.commit(
      layer,
      () => {
        turn.committed()
        settle()
      },
      () => {
        turn.drop()
        this.#settle.reject(
          upgrading('the state could not be written, so the outcome of the flow is unknown', 'unknown')
        )
      }
    )
  }

  async #begin(): Promise<void> {
    const { turn, serving } = this.#init
    if (turn === undefined) return
    const layer = new Layer()
    turn.begin(layer)
    if (!(await serving.store.tryCommitDurably(layer)))
      throw upgrading('the state cannot be written, so the flow cannot begin')
  }

  #end(): void {
    this.#over = true
    this.#scope.end('the request has been answered')
  }
}

/**
 * Adjusts the error of a flow that failed after some steps had run. Makes the error non-retryable, because a retry would repeat those
 * steps, and sets `executed` to `unknown`.
 */
function inTheMiddle({ code, detail }: CallError): CallError {
  if (!isRetryable(code)) return new CallError(code, { ...detail, executed: 'unknown' })
  const reason = `a step failed with ${code} after other steps had run: ${detail.message}`
  return new CallError('Failed', { message: reason, reason, executed: 'unknown' })
}

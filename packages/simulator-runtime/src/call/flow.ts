import { CallError, isRetryable, isTimerCaller } from '@instar/core'
import { decodeValue, encodeValue } from '../codec/codec.js'
import type { CallRequest, EncodedAnswer } from '../host-types.js'
import { timerLimits, type Timer } from '../timers/timer.js'
import { LateCalls, OpenCalls } from './open-calls.js'
import type { Commands } from './commands.js'
import { argumentsOf, currentFacade, withdrawn, withoutInterceptor } from './dispatch.js'
import { nameOf, type Facade, type FacadeMethod } from '../code/facade.js'
import { busy, deadlineExceeded, disallowed, upgrading, toCallError } from '../code/failures.js'
import { deduplicateRequest, type Requests, type Serving, type RequestInit } from './requests.js'
import type { Queries } from './query.js'
import type { FlowSteps } from './external-calls.js'
import { StagedHeaders } from './headers.js'
import { FlowAccess } from '../state/request-access.js'
import { Layer } from '../state/layer.js'
import { encodeAnswer, validAnswer } from '../code/validate.js'
import { Scope } from './scope.js'
import type { Outcome } from '../sessions/session-records.js'
import type { Permit } from '../sessions/sessions.js'

/** The runners for the commands and queries that are a flow's steps. */
interface StepRunners {
  readonly commands: Commands
  readonly queries: Queries
  /** Called with the error of each failed step, because the flow may never await that step. */
  readonly onError: (error: unknown, facade: Facade, method: FacadeMethod) => void
}

/** Runs all flows of a host. A flow is a method with several steps. Each step runs as a separate request, like a call from a client. */
export class Flows {
  readonly #requests: Requests
  readonly #own: StepRunners
  readonly #underWay = new Set<Flow>()
  readonly #lateCalls: LateCalls

  constructor(requests: Requests, own: StepRunners) {
    this.#requests = requests
    this.#own = own
    this.#lateCalls = new LateCalls(requests.limits.lateCallBytesMax)
  }

  get running(): number {
    return this.#underWay.size
  }

  /** Runs a flow, and resolves with its encoded result. @throws CallError */
  async run(serving: Serving, facade: Facade, method: FacadeMethod, request: CallRequest): Promise<Uint8Array> {
    const { limits, deadlines } = this.#requests
    const remainingMs = this.#requests.remainingMs(request)
    if (method.disallowed !== undefined) throw disallowed(facade, method.name, method.disallowed)
    const args = argumentsOf(facade, method, request)
    const permit = deduplicateRequest(serving.sessions, deadlines, method, request, remainingMs)
    if (permit instanceof Promise) return permit
    if (this.#underWay.size >= limits.flowsMax || serving.store.broken) {
      permit?.drop()
      throw serving.store.broken
        ? upgrading('the state cannot be written; flows wait for a new host')
        : busy(`${limits.flowsMax} flows are under way`)
    }
    const calls = new OpenCalls()
    const scope = scopeOfFlow(this.#requests.scope(request, remainingMs), calls)
    const steps = this.#steps(serving, request, scope, calls)
    const flow = new Flow({ serving, facade, method, args, permit, scope, steps, lateCalls: this.#lateCalls })
    this.#underWay.add(flow)
    const abandon = (): void => {
      // Abort the flow only if it has no session. A flow with a session keeps running, because the caller can still fetch its result by retrying.
      if (permit === undefined) flow.cut(executed => deadlineExceeded('the caller stopped waiting', executed))
    }
    const deadline = deadlines.add(remainingMs, () => {
      flow.cut(executed => deadlineExceeded(`${nameOf(facade)} did not answer ${method.name} in time`, executed))
    })
    request.signal.addEventListener('abort', abandon)
    if (request.signal.aborted) abandon()
    try {
      return await flow.answer
    } finally {
      this.#underWay.delete(flow)
      deadline.cancel()
      request.signal.removeEventListener('abort', abandon)
    }
  }

  /** Runs the flow of a due timer. The timer stays due unless the flow returns, so the flow runs at least once. @throws CallError */
  async runTimer(
    serving: Serving,
    facade: Facade,
    method: FacadeMethod,
    request: CallRequest,
    timer: Timer
  ): Promise<Uint8Array> {
    const answer = await this.run(serving, facade, method, request).catch(async (error: unknown) => {
      if (error instanceof CallError && error.code === 'Failed') await serving.timers.flowEnded(timer, 'failed')
      throw error
    })
    await serving.timers.flowEnded(timer, 'returned')
    return answer
  }

  /**
   * Aborts the flows that timers have started, so that they do not delay a switch. They can run for minutes, and the peer restarts them
   * afterwards.
   */
  cutTimers(): void {
    // Report the outcome as `unknown`, so that the peer does not resend the same call to the next host. The timer's retry then goes to the
    // version that is running by then.
    for (const each of this.#underWay) if (each.isTimer) each.cut(() => upgrading('the peer switches', 'unknown'))
  }

  notifyStop(why: string): void {
    this.cutTimers()
    for (const each of this.#underWay) each.notifyStop(why)
  }

  cut(error: (executed: 'no' | 'unknown') => CallError): number {
    this.#lateCalls.cancelAll()
    return [...this.#underWay].filter(each => each.cut(error)).length
  }

  async settled(): Promise<void> {
    await Promise.allSettled([...this.#underWay].map(each => each.answer))
  }

  #steps(
    serving: Serving,
    flow: CallRequest,
    { remainingMs, members }: RequestInit['scope'],
    calls: OpenCalls
  ): Omit<FlowSteps, 'begin'> {
    const { commands, queries, onError } = this.#own
    const { version, caller, hops = 0, trail = '', traceparent } = flow
    // Do not pass the caller's headers to the steps of a program. A program gets them only with a call that a translator forwards.
    const http = serving.simulations.code.object.isProgram ? undefined : flow.http
    const headers = new StagedHeaders()
    return {
      calls,
      headers,
      self: facade => {
        const { chain } = serving.simulations
        const found = chain.facades.get(facade.revision)
        if (found === undefined) throw withdrawn(chain, facade)
        return found
      },
      run: async (given, method, args) => {
        const facade = currentFacade(serving.simulations.chain, given) ?? given
        const step = {
          revision: facade.revision,
          version,
          method: method.name,
          args: encodeValue(args),
          seq: 0,
          doneBelow: 0,
          remainingMs: remainingMs(),
          caller,
          hops,
          trail,
          traceparent,
          http,
          members,
          signal: calls.signal
        }
        const kind = method.kind === 'query' ? queries : commands
        try {
          const answer: EncodedAnswer = await kind.run(serving, facade, facade.methods.get(method.name) ?? method, step)
          if (answer.head !== undefined) headers.adopt(answer.head)
          return decodeValue(answer)
        } catch (error) {
          onError(error, facade, method)
          throw error
        }
      }
    }
  }
}

function scopeOfFlow(scope: RequestInit['scope'], calls: OpenCalls): RequestInit['scope'] {
  // A timer's flow has a long deadline, so limit each outgoing call. Otherwise one unreachable peer could use up all the time.
  const callMsMax = isTimerCaller(scope.caller) ? timerLimits.callMsMax : Infinity
  return {
    ...scope,
    remainingMs: () => Math.min(scope.remainingMs(), callMsMax),
    outgoing: call => calls.add(scope.outgoing(call), call.args.byteLength)
  }
}

interface FlowInit extends RequestInit {
  readonly lateCalls: LateCalls
  readonly permit: Permit | undefined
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
class Flow {
  readonly #settle = Promise.withResolvers<Uint8Array>()
  readonly answer = this.#settle.promise
  readonly #init: FlowInit
  readonly #scope: Scope
  #begun: Promise<void> | undefined
  #over = false

  constructor(init: FlowInit) {
    this.#init = init
    this.answer.catch(() => undefined)
    init.permit?.answeredBy(this.answer)
    const steps = { ...init.steps, begin: () => (this.#begun ??= this.#begin()) }
    this.#scope = new Scope(init.scope, { kind: 'flow', access: new FlowAccess(), steps })
    void this.#run()
  }

  get isTimer(): boolean {
    return isTimerCaller(this.#scope.caller)
  }

  /** Ends the flow and its open calls. The effects of its finished steps remain. Returns false if the flow has already ended. */
  cut(error: (executed: 'no' | 'unknown') => CallError): boolean {
    if (this.#over) return false
    this.#end()
    this.#init.steps.calls.cancel('the flow was cut off')
    this.#init.permit?.drop()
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
      this.#answer(this.#scope.withHead(encodeAnswer(facade, method, await validAnswer(facade, method, value))))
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
    const { permit, serving, steps, lateCalls } = this.#init
    lateCalls.adopt(steps.calls)
    const settle = (): void => {
      if (outcome instanceof CallError) this.#settle.reject(outcome)
      else this.#settle.resolve(outcome)
    }
    if (permit === undefined) {
      settle()
      return
    }
    const layer = new Layer()
    permit.keep(outcome, layer)
    serving.store.commit(
      layer,
      () => {
        permit.committed()
        settle()
      },
      () => {
        permit.drop()
        this.#settle.reject(
          upgrading('the state could not be written, so the outcome of the flow is unknown', 'unknown')
        )
      }
    )
  }

  async #begin(): Promise<void> {
    const { permit, serving } = this.#init
    if (permit === undefined) return
    const layer = new Layer()
    permit.begin(layer)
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

import { CallError, isRetryable, isTimerCaller } from '@instar/formats'
import { decodeValue, encodeValue } from '../codec/codec.js'
import type { EncodedCallResult, HostCallRequest } from '../host-types.js'
import { timerLimits, type StoredTimer } from '../timers/timer.js'
import { PendingCallsOfEndedFlows, PendingFlowCalls } from './pending-flow-calls.js'
import type { CommandRunner } from './command-runner.js'
import {
  bypassInterceptor,
  createVersionNotServedError,
  findCurrentFacade,
  validateRequestArguments
} from './dispatch.js'
import type { Facade, FacadeMethod } from '../code/facade.js'
import {
  authorErrorToCallError,
  createBusyError,
  createDeadlineExceededError,
  createDisallowedError,
  createUpgradingError,
  formatFacadeName
} from '../code/call-errors.js'
import {
  deduplicateRequest,
  type HostComponents,
  type RequestEnvironment,
  type RequestExecutionInit
} from './request-environment.js'
import type { HostQueryRunner } from './query.js'
import type { FlowStepContext } from './external-calls.js'
import { StagedResponseHeaders } from './headers.js'
import { Redirect } from './redirect.js'
import { DeniedStateAccess } from '../state/request-access.js'
import { WriteLayer } from '../state/write-layer.js'
import { encodeMethodResult, validateMethodResult } from '../code/validate.js'
import { CallScope } from './scope.js'
import type { SessionRequestOutcome } from '../sessions/session-records.js'
import type { SessionRequestPermit } from '../sessions/sessions.js'

/** The runners for the commands and queries that are a flow's steps. */
interface StepRunners {
  readonly commands: CommandRunner
  readonly queries: HostQueryRunner
  /** Called with the error of each failed step, because the flow may never await that step. */
  readonly onError: (error: unknown, facade: Facade, method: FacadeMethod) => void
}

/** Runs all flows of a host. Each step of a flow runs as a separate request, like a call from a client. */
export class FlowRunner {
  readonly #requests: RequestEnvironment
  readonly #runners: StepRunners
  readonly #inFlight = new Set<FlowExecution>()
  readonly #lateCalls: PendingCallsOfEndedFlows

  constructor(requests: RequestEnvironment, own: StepRunners) {
    this.#requests = requests
    this.#runners = own
    this.#lateCalls = new PendingCallsOfEndedFlows(requests.limits.lateCallBytesMax)
  }

  get running(): number {
    return this.#inFlight.size
  }

  /** Runs a flow, and resolves with its encoded result. @throws CallError */
  async run(
    serving: HostComponents,
    facade: Facade,
    method: FacadeMethod,
    request: HostCallRequest
  ): Promise<Uint8Array> {
    const { limits, deadlines } = this.#requests
    const remainingMs = this.#requests.remainingMs(request)
    if (method.disallowed !== undefined) throw createDisallowedError(facade, method.name, method.disallowed)
    const args = validateRequestArguments(facade, method, request)
    const permit = deduplicateRequest(serving.sessions, deadlines, method, request, remainingMs)
    if (permit instanceof Promise) return permit
    if (this.#inFlight.size >= limits.flowsMax || serving.store.broken) {
      permit?.drop()
      throw serving.store.broken
        ? createUpgradingError('the state cannot be written; flows wait for a new host')
        : createBusyError(`${limits.flowsMax} flows are under way`)
    }
    const calls = new PendingFlowCalls()
    const scope = createFlowScope(this.#requests.createScopeOptions(request, remainingMs), calls)
    const steps = this.#createSteps(serving, request, scope, calls, redirect => flow.endWithRedirect(redirect))
    const flow: FlowExecution = new FlowExecution({
      serving,
      facade,
      method,
      args,
      permit,
      scope,
      steps,
      lateCalls: this.#lateCalls
    })
    this.#inFlight.add(flow)
    const abandon = (): void => {
      // Abort the flow only if it has no session. A flow with a session keeps running, because the caller can still fetch its result by retrying.
      if (permit === undefined)
        flow.abort(executed => createDeadlineExceededError('the caller stopped waiting', executed))
    }
    const deadline = deadlines.add(remainingMs, () => {
      flow.abort(executed =>
        createDeadlineExceededError(`${formatFacadeName(facade)} did not answer ${method.name} in time`, executed)
      )
    })
    request.signal.addEventListener('abort', abandon)
    if (request.signal.aborted) abandon()
    try {
      return await flow.answer
    } finally {
      this.#inFlight.delete(flow)
      deadline.cancel()
      request.signal.removeEventListener('abort', abandon)
    }
  }

  /** Runs the flow of a due timer. The timer stays due until the flow has returned successfully, so the flow runs at least once. @throws CallError */
  async runTimer(
    serving: HostComponents,
    facade: Facade,
    method: FacadeMethod,
    request: HostCallRequest,
    timer: StoredTimer
  ): Promise<Uint8Array> {
    const answer = await this.run(serving, facade, method, request).catch(async (error: unknown) => {
      if (error instanceof CallError && error.code === 'Failed') await serving.timers.recordFlowEnd(timer, 'failed')
      throw error
    })
    await serving.timers.recordFlowEnd(timer, 'returned')
    return answer
  }

  /**
   * Aborts the flows that timers have started. These flows can run for minutes, and would delay the switch to another version. The peer
   * restarts them after the switch.
   */
  abortTimerFlows(): void {
    // Report the outcome as `unknown`, so that the peer does not resend this call to the next host process. Instead, the timer is retried
    // later, and calls whichever version is running then.
    for (const each of this.#inFlight)
      if (each.isTimer) each.abort(() => createUpgradingError('the peer switches', 'unknown'))
  }

  notifyStop(why: string): void {
    this.abortTimerFlows()
    for (const each of this.#inFlight) each.notifyStop(why)
  }

  abortAll(error: (executed: 'no' | 'unknown') => CallError): number {
    this.#lateCalls.cancelAll()
    return [...this.#inFlight].filter(each => each.abort(error)).length
  }

  async settled(): Promise<void> {
    await Promise.allSettled([...this.#inFlight].map(each => each.answer))
  }

  #createSteps(
    serving: HostComponents,
    flow: HostCallRequest,
    { remainingMs, members }: RequestExecutionInit['scope'],
    calls: PendingFlowCalls,
    onRedirect: (redirect: Redirect) => void
  ): Omit<FlowStepContext, 'begin'> {
    const { commands, queries, onError } = this.#runners
    const { version, caller, hops = 0, trail = '', traceparent } = flow
    // If the object is a program, do not pass the caller's headers to the flow's steps. A program may receive the caller's headers only in
    // calls that its simulation object forwards.
    const http = serving.simulations.code.object.isProgram ? undefined : flow.http
    const headers = new StagedResponseHeaders()
    return {
      calls,
      headers,
      self: facade => {
        const { chain } = serving.simulations
        const found = chain.facades.get(facade.revision)
        if (found === undefined) throw createVersionNotServedError(chain, facade)
        return found
      },
      run: async (given, method, args) => {
        const facade = findCurrentFacade(serving.simulations.chain, given) ?? given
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
          const answer: EncodedCallResult = await kind.run(
            serving,
            facade,
            facade.methods.get(method.name) ?? method,
            step
          )
          if (answer.head !== undefined) headers.adopt(answer.head)
          if (answer.head?.endsMethod !== true) return decodeValue(answer)
          const redirect = new Redirect(headers.toFinalHead())
          onRedirect(redirect)
          throw redirect
        } catch (error) {
          onError(error, facade, method)
          throw error
        }
      }
    }
  }
}

function createFlowScope(scope: RequestExecutionInit['scope'], calls: PendingFlowCalls): RequestExecutionInit['scope'] {
  // A timer's flow has a long deadline, so limit each outgoing call. Otherwise one unreachable peer could use up all the time.
  const callMsMax = isTimerCaller(scope.caller) ? timerLimits.callMsMax : Infinity
  return {
    ...scope,
    remainingMs: () => Math.min(scope.remainingMs(), callMsMax),
    outgoing: call => calls.add(scope.outgoing(call), call.args.byteLength)
  }
}

interface FlowExecutionInit extends RequestExecutionInit {
  readonly lateCalls: PendingCallsOfEndedFlows
  readonly permit: SessionRequestPermit | undefined
  readonly steps: Omit<FlowStepContext, 'begin'>
}

/**
 * One flow, which is a method with several steps. Each step is a separate request. Between steps, the flow can wait for other peers without
 * blocking other calls (§9).
 *
 * A flow in a session is never rerun, because its steps are not atomic as a whole. Before the first step that may have an effect, the host
 * writes a "begun" record. The record is synced to disk, because a power loss at this peer does not undo the flow's effects at other peers.
 * If a retry finds this record but no result, the retry fails with an unknown outcome (§12).
 */
class FlowExecution {
  readonly #settle = Promise.withResolvers<Uint8Array>()
  readonly answer = this.#settle.promise
  readonly #init: FlowExecutionInit
  readonly #scope: CallScope
  #begun: Promise<void> | undefined
  #hasEnded = false

  constructor(init: FlowExecutionInit) {
    this.#init = init
    this.answer.catch(() => undefined)
    init.permit?.setPendingResponse(this.answer)
    const steps = { ...init.steps, begin: () => (this.#begun ??= this.#begin()) }
    this.#scope = new CallScope(init.scope, { kind: 'flow', access: new DeniedStateAccess(), steps })
    void this.#run()
  }

  get isTimer(): boolean {
    return isTimerCaller(this.#scope.caller)
  }

  /** Ends the flow and its open calls. The effects of its finished steps remain. Returns false if the flow has already ended. */
  abort(error: (executed: 'no' | 'unknown') => CallError): boolean {
    if (this.#hasEnded) return false
    this.#end()
    this.#init.steps.calls.cancel('the flow was cut off')
    this.#init.permit?.drop()
    this.#settle.reject(error(this.#executed))
    return true
  }

  notifyStop(why: string): void {
    this.#scope.externalCalls.notifyStop(why)
  }

  /** Ends the flow because one of its steps has redirected. No further step can begin. */
  endWithRedirect(redirect: Redirect): void {
    this.#scope.endWithRedirect(redirect)
  }

  get #executed(): 'no' | 'unknown' {
    return this.#begun === undefined ? 'no' : 'unknown'
  }

  async #run(): Promise<void> {
    const { args, facade, method } = this.#init
    try {
      const valid = args()
      const value = await this.#scope.execute(facade, method, valid instanceof Promise ? await valid : valid)
      const result = encodeMethodResult(facade, method, await validateMethodResult(facade, method, value))
      this.#respond(this.#scope.redirected?.toResult() ?? this.#scope.attachResponseHead(result))
    } catch (thrown) {
      if (this.#scope.redirected !== undefined) {
        this.#respond(this.#scope.redirected.toResult())
        return
      }
      const error = authorErrorToCallError(thrown, bypassInterceptor(facade), method.name)
      if (this.#scope.isAborted && !this.#hasEnded) {
        this.abort(executed => createUpgradingError(`${error.detail.message}; this host stops`, executed))
      } else if (isRetryable(error.code) && this.#begun === undefined) {
        this.abort(() => error)
      } else {
        this.#respond(this.#begun === undefined ? error : toPartialFailure(error))
      }
    }
  }

  #respond(outcome: SessionRequestOutcome): void {
    if (this.#hasEnded) return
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
    const layer = new WriteLayer()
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
          createUpgradingError('the state could not be written, so the outcome of the flow is unknown', 'unknown')
        )
      }
    )
  }

  async #begin(): Promise<void> {
    const { permit, serving } = this.#init
    if (permit === undefined) return
    const layer = new WriteLayer()
    permit.begin(layer)
    if (!(await serving.store.tryCommitDurably(layer)))
      throw createUpgradingError('the state cannot be written, so the flow cannot begin')
  }

  #end(): void {
    this.#hasEnded = true
    this.#scope.end('the request has been answered')
  }
}

/**
 * Adjusts the error of a flow that failed after some steps had run. Makes the error non-retryable, because a retry would repeat those
 * steps, and sets `executed` to `unknown`.
 */
function toPartialFailure({ code, detail }: CallError): CallError {
  if (!isRetryable(code)) return new CallError(code, { ...detail, executed: 'unknown' })
  const reason = `a step failed with ${code} after other steps had run: ${detail.message}`
  return new CallError('Failed', { message: reason, reason, executed: 'unknown' })
}

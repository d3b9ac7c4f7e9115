import { hash } from 'node:crypto'
import { addRetryHintIfImplementationError, CallError, isHttpCaller, toCallError } from '@instar/formats'
import type { HostCallHeader, ServedHostPlan } from '@instar/driver'
import { fromResultEnvelope, toRequestEnvelope } from '@instar/host'
import type { Cancellation } from '@instar/rpc'
import { contractMethodName, decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import type { WatchedQueryResult } from '@instar/simulator-runtime/peer'
import { validateWatchScope } from '../../access/scope.js'
import { routeCall, type RouterInit, type RoutingDecision } from '../router.js'
import { SubscriptionHealthFilter } from './health-filter.js'
import type { FinishedQueryRun, Subscriber } from './subscriber.js'
import type { WatchRequest } from './subscription.js'

export interface QueryRunnerInit extends Pick<RouterInit, 'routes' | 'host' | 'record'> {
  /** Returns the host plan that the service runs now. If the service is stopped, returns its last plan. */
  readonly plan?: () => ServedHostPlan['plan'] | undefined
  /** The machine's boot id. It changes whenever the machine may have lost writes that were not synced. */
  readonly bootId?: string
}

const rerunTimeoutMs = 30_000
const notYetRetryAfterMs = 200
const neverAborted = new AbortController().signal

/**
 * Runs watched queries in the host. In statistics, a subscription's first run counts as an ordinary call. If the subscriber has
 * reconnected, or retries after a failure, even the first run counts as a rerun.
 */
export class QueryRunner {
  readonly #init: QueryRunnerInit
  readonly #bootMark: string
  readonly #health = new SubscriptionHealthFilter()

  constructor(init: QueryRunnerInit) {
    this.#init = init
    this.#bootMark = hash('sha256', init.bootId ?? '', 'base64url').slice(0, 8)
  }

  route({ header }: WatchRequest): RoutingDecision {
    return routeCall(header, this.#init.routes(), notYetRetryAfterMs)
  }

  /** Returns an error if the caller may not call the query now. */
  checkAccess(request: WatchRequest): CallError | undefined {
    const token = request.authorize()
    return token === undefined || token instanceof CallError ? token : validateWatchScope(token, request.header)
  }

  noteSwitch(): void {
    this.#health.noteSwitch()
  }

  /** Resolves when the host has responded to a trivial call, even with an error. */
  async pingHost(): Promise<void> {
    const header = {
      version: 1,
      revision: 1,
      className: '',
      method: contractMethodName,
      caller: '',
      seq: 0,
      doneBelow: 0
    }
    await Promise.allSettled([
      this.#init.host.call({ ...header, remainingMs: rerunTimeoutMs }, encodeValue([]), neverAborted)
    ])
  }

  /**
   * Runs a query once, and returns its result or its error. Never rejects. If a rerun fails with an error that a rollback or an upgrade may
   * resolve, `retryAfterMs` is set on that error.
   */
  async run(number: number, subscriber: Subscriber, signal: Cancellation): Promise<FinishedQueryRun | CallError> {
    const { request } = subscriber
    this.#health.maybeResumeFailure(subscriber)
    const isRerun = subscriber.hasResult || request.lastEventId !== undefined
    const isCall = !isRerun && subscriber.failure === undefined
    const before = this.route(request)
    const outcome =
      'refusal' in before
        ? before.refusal
        : await this.#call({ number, revision: before.revision, isRerun, isCall }, subscriber, signal).catch(
            (thrown: unknown) => {
              // Route the request again. The call may have waited for a switch, and that switch may have retired the called version.
              const after = this.route(request)
              if ('refusal' in after) return after.refusal
              const error = toCallError(thrown, 'the host failed: ')
              return (before.isProvisional ?? after.isProvisional) && isRerun
                ? addRetryHintIfImplementationError(error)
                : error
            }
          )
    if (isCall)
      this.#init.record.add(request.caller, request.header, outcome instanceof CallError ? outcome.code : 'ok')
    if (!(outcome instanceof CallError)) return outcome
    this.#health.recordFailure(subscriber, outcome, isCall)
    // Do not tell the caller about writes to data that it may not read.
    const { hasReadNewData: _, ...detail } = outcome.detail
    return new CallError(outcome.code, detail)
  }

  async #call(
    { number, revision, isRerun, isCall }: { number: number; revision: number; isRerun: boolean; isCall: boolean },
    subscriber: Subscriber,
    signal: Cancellation
  ): Promise<FinishedQueryRun> {
    const { host, plan } = this.#init
    const { caller, headers = [], args } = subscriber.request
    const { version, className, method, remainingMs } = subscriber.request.header
    if (plan?.()?.object.program !== undefined)
      throw new CallError('Disallowed', { message: `${className} is a program, and only a class can be watched` })
    const header: HostCallHeader = {
      version,
      className,
      method,
      revision,
      caller,
      seq: 0,
      doneBelow: 0,
      watchId: number,
      remainingMs: isRerun ? rerunTimeoutMs : remainingMs,
      takeJudged: isCall ? undefined : this.#health.createJudge(subscriber, revision)
    }
    const response = isHttpCaller(caller)
      ? fromResultEnvelope(await host.call(header, toRequestEnvelope('GET', headers, args), signal))[2]
      : await host.call(header, args, signal)
    const { history, ...run } = toWatchedRun(response)
    // A power cut can revert a state that is not synced to disk. So for such a state, the history id changes with each boot.
    // Subscribers treat a new history id as a reset.
    const id = plan?.()?.durability === 'disk' ? history : history + this.#bootMark
    return { ...run, number, id, digest: id + hash('sha256', run.bytes, 'base64') }
  }
}

/** Validates the host's response. It cannot be trusted, because the author's code runs in the host. */
function toWatchedRun(response: Uint8Array): WatchedQueryResult {
  const { bytes, history, headers, inputs } = decodeValue(response) as WatchedQueryResult
  const areTexts = (list: unknown): boolean => Array.isArray(list) && list.every(each => typeof each === 'string')
  if (bytes instanceof Uint8Array && [headers, inputs, [history]].every(areTexts) && /^[\w-]{1,32}$/.test(history))
    return { bytes, history, headers, inputs }
  throw new TypeError('its response to a watched query is malformed')
}

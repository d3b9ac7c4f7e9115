import {
  acceptableMedianLatencyMs,
  findMonitoredVersion,
  isServerErrorStatus,
  resolveTrialHealthPolicy,
  type CallStats,
  type CoreEvent,
  type FailedOutgoingCall,
  type PeerState,
  type ResponseStats
} from '@instar/core'
import {
  classAtVersion,
  isIntroducingOrAwaitingUpgrade,
  toTopicLabel,
  type CallErrorCode,
  type FailedCall
} from '@instar/formats'
import { isBuiltInMethod } from '@instar/simulator-runtime/codec'
import type { HostCallHeader } from './driver.js'
import { CallLatencyHistogram } from './latency-histogram.js'
import { RouteFailureTracker } from './route-failure-tracker.js'

export interface CallHealthMonitorInit {
  readonly state: () => Readonly<PeerState>
  readonly input: (fact: CoreEvent) => void
  readonly isDiskAtFault: () => boolean
  /** Returns monotonic milliseconds. */
  readonly now: () => number
}

/** How a call has failed. `status` is the HTTP status of a program. */
export interface CallFailure {
  readonly code: CallErrorCode
  readonly status?: number | undefined
}

/** An incoming call. If it has no `route`, its method name is used as the route. */
interface RoutedCall extends FailedCall, Pick<HostCallHeader, 'takeJudged'> {
  readonly route?: string
}

/** Counts of the outgoing calls that one version's code has completed since the last report. */
export interface OutgoingCallCounts extends CallStats {
  readonly version: number
  readonly lastError: FailedOutgoingCall | undefined
}

interface MeasuredVersion {
  readonly version: number
  readonly round: number
  readonly isJudged: boolean
}

/** The call statistics of one version: for the calls that it serves, and for the calls that it makes. */
interface CallWindows {
  readonly incoming: CallStatsWindow
  readonly outgoing: CallStatsWindow<FailedOutgoingCall>
}

type Baseline = Readonly<Record<keyof CallWindows, CallStats> & { answers: ResponseStats }>

const reportEveryMs = 1000
/** The delay before an error is reported, so that a burst of errors causes only one report. */
const errorDelayMs = 100
/**
 * A call that misses its deadline counts as an error only if it has run at least this long. If the caller chose a shorter deadline, missing
 * it is not the service's fault.
 */
const hangThresholdMs = 5000

/**
 * Counts the service's incoming and outgoing calls. Reports the numbers to the core while the core evaluates a version's health, such as
 * during a trial.
 */
export class CallHealthMonitor {
  readonly #init: CallHealthMonitorInit
  /** Counts the calls to the running version and to older versions. */
  #running: CallWindows
  /** Counts the calls to each newer version, which a simulation object serves until the upgrade. */
  readonly #simulated = new Map<number, CallWindows>()
  readonly #routes = new RouteFailureTracker()
  /** The version of the running code. Undefined before the first call of `changed`. */
  #measured: MeasuredVersion | undefined
  #baseline: Baseline | undefined
  #revision = 0
  #countFromMs = 0
  #hasChanged = false
  #hasExemptedFailure = false
  #reportTimer: NodeJS.Timeout | undefined
  readonly #timer: NodeJS.Timeout

  constructor(init: CallHealthMonitorInit) {
    this.#init = init
    this.#running = createWindows(init.now())
    this.#timer = setInterval(() => {
      for (const { incoming, outgoing } of [this.#running, ...this.#simulated.values()]) {
        incoming.rotate(init.now())
        outgoing.rotate(init.now())
      }
      if (this.#hasChanged) this.#report()
    }, reportEveryMs).unref()
  }

  /**
   * Returns the statistics window in which to record a call, or undefined if the call is not recorded. Use this method when the call
   * begins, so that the response is attributed to the version that handled the call.
   */
  selectWindow({
    revision,
    method,
    isProbe
  }: Pick<HostCallHeader, 'revision' | 'method' | 'isProbe'>): CallStatsWindow | undefined {
    if (isProbe === true || isBuiltInMethod(method)) return undefined
    return (revision > this.#revision ? this.#simulated.get(revision) : this.#runningWindowsAfterWarmUp())?.incoming
  }

  /**
   * Records the response to a call. In the error rate, an error that the contract declares is treated as a success. A call with invalid
   * input is left out of the error rate.
   */
  recordResponse(
    window: CallStatsWindow | undefined,
    call: RoutedCall,
    elapsedMs: number,
    failure?: CallFailure
  ): void {
    if (window === undefined || !shouldCountOutcome(call, elapsedMs, failure)) return
    const { route = call.method } = call
    const routes = window === this.#running.incoming ? this.#routes : undefined
    if (failure === undefined || (failure.status ?? 400) < 400)
      routes?.recordSuccess(route, call.revision, failure !== undefined)
    if (failure === undefined) {
      window.count(1)
      window.countResponse(elapsedMs, true)
    } else if (!isFaultOfCode(failure, elapsedMs)) {
      // A redirect from a program is also reported with the error code `Failed`, so the HTTP status decides whether the call was accepted.
      const { code, status = 400 } = failure
      if (code === 'Failed') window.count(1)
      if (code === 'Failed' || code === 'InvalidInput') window.countResponse(elapsedMs, status < 400)
      // Only a declared route has a contract, and it is named after its method.
      if (route === call.method && isRefusedAsInvalid(failure)) routes?.recordRefusal(route, call.revision)
      if (code === 'DeadlineExceeded') this.recordAbandonedCall(window, elapsedMs)
    } else if (!this.exemptIfDiskFault()) {
      const { caller, method, revision } = call
      window.count(1, 1, { caller, method, revision })
      window.countResponse(elapsedMs, false)
      routes?.recordFailure(route)
      this.#reportSoon(errorDelayMs)
    }
    this.#hasChanged = true
  }

  /**
   * Returns a function that records a new TCP connection as one call. A connection is never recorded as an error, because the peer does not
   * know the protocol and so cannot interpret a rejection.
   */
  trackConnection(): (elapsedMs: number, isAnswered: boolean) => void {
    const window = this.#runningWindowsAfterWarmUp()?.incoming
    return (elapsedMs, isAnswered) => {
      window?.count(1)
      window?.countResponse(elapsedMs, isAnswered)
      this.#hasChanged = true
    }
  }

  /**
   * Records the broadcasts that the program of `version` has received on a topic. Any stranger can send them. So a refusal is never an error,
   * which could fail the version, and it stays out of the share of rejections, which a flood would spoil for a long time.
   */
  recordMessages(version: number, topic: string, accepted: number, refused: number): void {
    const window = version === this.#measured?.version ? this.#runningWindowsAfterWarmUp()?.incoming : undefined
    if (window === undefined) return
    window.count(accepted)
    this.#routes.recordMessages(toTopicLabel(topic), accepted, refused)
    this.#hasChanged = true
  }

  /** Records the latency of a slow call whose caller gave up. Otherwise a version that is too slow for all callers would look idle. */
  recordAbandonedCall(window: CallStatsWindow | undefined, elapsedMs: number): void {
    if (elapsedMs <= acceptableMedianLatencyMs) return
    window?.countLatency(elapsedMs)
    this.#hasChanged = true
  }

  /** Records the outgoing calls that a host process has made. `plan` is the number of the host's plan, which identifies that process. */
  recordOutgoingCalls(plan: number, { version, calls, errors, lastError }: OutgoingCallCounts): void {
    const { host, running } = this.#init.state()
    // Ignore reports from all host processes except the current one. Otherwise, during a switch, the calls of one host process would be
    // attributed to the version of the other.
    if (host.plan?.plan !== plan) return
    const windows = version > running ? this.#simulated.get(version) : this.#runningWindowsAfterWarmUp()
    if (windows === undefined || (errors > 0 && this.exemptIfDiskFault())) return
    windows.outgoing.count(calls, errors, lastError)
    this.#hasChanged = true
    if (errors > 0) this.#reportSoon(errorDelayMs)
  }

  /**
   * Returns whether a full or missing disk explains a failure that has just happened. If so, the caller must not count the failure against
   * the version. This method then also reports the disk fault to the core, and the core extends any trial that is in progress.
   */
  exemptIfDiskFault(): boolean {
    if (!this.#init.isDiskAtFault()) return false
    this.#hasExemptedFailure = true
    this.#reportSoon(errorDelayMs)
    return true
  }

  onStateChanged(): void {
    const { lineage, log, running, versions } = this.#init.state()
    if (lineage === undefined) return
    for (const { version, phase } of versions.values()) {
      if (!isIntroducingOrAwaitingUpgrade(phase)) this.#simulated.delete(version)
      else if (!this.#simulated.has(version)) this.#simulated.set(version, createWindows(this.#init.now()))
    }
    const { codeVersion, revision } = classAtVersion(log, lineage, running)
    const judged = findMonitoredVersion(this.#init.state())
    const next = { version: codeVersion, round: judged?.round ?? 0, isJudged: judged !== undefined }
    const measured = this.#measured
    if (measured?.version === next.version && measured.round === next.round && measured.isJudged === next.isJudged)
      return
    this.#revision = revision
    if (measured?.version === next.version && !next.isJudged) {
      this.#measured = next
      this.#routes.acceptFailingRoutes()
    } else {
      this.#startMeasuring(next)
      this.#routes.beginPeriod(next.isJudged, judged?.failingRoute)
    }
  }

  /** Reports the recent calls of the running version. The core uses them to evaluate an update of Instar. */
  reportRunning(): void {
    const { incoming, outgoing } = this.#running
    const calls = { ...buildWindowReport(incoming, undefined), outgoing: buildWindowReport(outgoing, undefined) }
    this.#init.input({ fact: 'calls', ...calls, answers: incoming.responseStats() })
  }

  stop(): void {
    clearInterval(this.#timer)
    clearTimeout(this.#reportTimer)
  }

  #runningWindowsAfterWarmUp(): CallWindows | undefined {
    return this.#countFromMs > 0 && this.#init.now() < this.#countFromMs ? undefined : this.#running
  }

  #report(): void {
    clearTimeout(this.#reportTimer)
    this.#reportTimer = undefined
    if (this.#hasExemptedFailure) this.#init.input({ fact: 'machineFault' })
    this.#hasChanged = this.#hasExemptedFailure = false
    const send = (version: number, round: number, { incoming, outgoing }: CallWindows, before?: Baseline): void => {
      this.#init.input({
        fact: 'health',
        version,
        round,
        answered: incoming.answered,
        answers: incoming.responseStats(),
        answersBefore: before?.answers,
        failingRoutes: this.#routes.failing,
        refusingRoutes: this.#routes.refusing,
        ...buildWindowReport(incoming, before?.incoming),
        outgoing: buildWindowReport(outgoing, before?.outgoing)
      })
    }
    for (const [version, windows] of this.#simulated)
      if ((windows.incoming.lastError ?? windows.outgoing.lastError) !== undefined)
        send(version, 0, windows, toBaseline(this.#running))
    if (this.#measured?.isJudged === true)
      send(this.#measured.version, this.#measured.round, this.#running, this.#baseline)
  }

  #reportSoon(ms: number): void {
    this.#reportTimer ??= setTimeout(() => this.#report(), ms).unref()
  }

  /** Starts counting calls for another version or trial attempt. After an upgrade, the old version's counts are kept for comparison. */
  #startMeasuring(next: MeasuredVersion): void {
    const isSuccessor = this.#measured !== undefined && next.version > this.#measured.version
    if (next.isJudged && isSuccessor) this.#baseline = toBaseline(this.#running)
    else if (this.#measured?.version !== next.version) this.#baseline = undefined
    this.#measured = next
    this.#running = createWindows(this.#init.now())
    const { waitMs } = resolveTrialHealthPolicy(this.#init.state(), next.version)
    this.#countFromMs = next.isJudged && waitMs > 0 ? this.#init.now() + waitMs : 0
    if (next.isJudged) this.#reportSoon(0)
  }
}

function createWindows(nowMs: number): CallWindows {
  return { incoming: new CallStatsWindow(nowMs), outgoing: new CallStatsWindow(nowMs) }
}

function toBaseline({ incoming, outgoing }: CallWindows): Baseline {
  return { incoming: incoming.figures(), outgoing: outgoing.figures(), answers: incoming.responseStats() }
}

function buildWindowReport<Call>(window: CallStatsWindow<Call>, before: CallStats | undefined) {
  return { figures: window.figures(), before, lastError: window.lastError }
}

function isFaultOfCode({ code, status = 0 }: CallFailure, elapsedMs: number): boolean {
  if (code === 'DeadlineExceeded') return elapsedMs >= hangThresholdMs
  return code === 'OutOfContract' || code === 'OutgoingCallInCommand' || isServerErrorStatus(status)
}

function isRefusedAsInvalid({ code, status }: CallFailure): boolean {
  return code === 'InvalidInput' || status === 400 || status === 422
}

const windowSpanMs = 10 * 60_000
const windowCallsMin = 1000

function createCounts() {
  return { calls: 0, errors: 0, answers: 0, accepted: 0, times: new CallLatencyHistogram() }
}

/** Counts recent calls of one version. The window covers the last ten minutes or the last thousand calls, whichever is longer. */
export class CallStatsWindow<Call = FailedCall> {
  /** The last call that failed. */
  lastError: Call | undefined
  /** The number of all successful calls, including those that are no longer recent. */
  answered = 0
  // The window consists of two buckets. The older bucket is dropped as a whole, so no per-call data is stored.
  #current = createCounts()
  #previous = createCounts()
  #sinceMs: number

  constructor(nowMs: number) {
    this.#sinceMs = nowMs
  }

  /** Adds calls, of which `errors` have failed. */
  count(calls: number, errors = 0, lastError?: Call): void {
    this.#current.calls += calls
    this.#current.errors += errors
    this.answered += calls - errors
    this.lastError = lastError ?? this.lastError
  }

  /**
   * Records a response's latency, and whether the service accepted the call. Bad values of these statistics can make a trial inconclusive.
   */
  countResponse(elapsedMs: number, isAccepted: boolean): void {
    this.#current.answers++
    if (isAccepted) this.#current.accepted++
    this.countLatency(elapsedMs)
  }

  countLatency(elapsedMs: number): void {
    this.#current.times.add(elapsedMs)
  }

  responseStats(): ResponseStats {
    const [older, newer] = [this.#previous, this.#current]
    return {
      count: older.answers + newer.answers,
      accepted: older.accepted + newer.accepted,
      ...older.times.computeCombinedMedian(newer.times)
    }
  }

  figures(): CallStats {
    return { calls: this.#previous.calls + this.#current.calls, errors: this.#previous.errors + this.#current.errors }
  }

  /** Discards the counts of calls that have left the window. Call it every few seconds. */
  rotate(nowMs: number): void {
    if (nowMs - this.#sinceMs < windowSpanMs || this.#current.calls < windowCallsMin) return
    this.#previous = this.#current
    this.#current = createCounts()
    this.#sinceMs = nowMs
  }
}

/**
 * Returns whether a call's outcome counts towards the version's health. An ordinary call always counts. A query that is rerun for a
 * subscription counts only up to a quota, and only if it succeeds or fails through a fault of the code.
 */
function shouldCountOutcome(call: RoutedCall, elapsedMs: number, failure: CallFailure | undefined): boolean {
  if (call.takeJudged === undefined) return true
  return failure === undefined
    ? call.takeJudged('success')
    : isFaultOfCode(failure, elapsedMs) && call.takeJudged('error')
}

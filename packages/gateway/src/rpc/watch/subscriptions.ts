// Manages the subscriptions of a peer. They live in the peer process, and not in the host, so they survive each upgrade, rollback and crash
// of the service.
//
// Subscribers that can share a result form a *group*, and all new subscribers of one query begin in one group. The query runs once per
// group, with the request of the group's first subscriber. The run shows which inputs the query reads: which headers, and whether it reads
// the caller's identity. Before the result is delivered, subscribers whose inputs differ move to other groups. A group's query runs again
// when the host reports that its result is stale.

import { CallError, computeBackoffMs, isRetryable, omitUndefined } from '@instar/formats'
import { CallerQuota } from '../../access/quota.js'
import { QueryRunner, type QueryRunnerInit } from './query-runner.js'
import { QueryRunQueue } from './run-queue.js'
import { Subscriber, type FinishedQueryRun, type SubscriberInit } from './subscriber.js'
import type { Subscribe } from './subscription.js'

export interface SubscriptionManagerInit extends QueryRunnerInit {
  /** Tells the host to stop tracking the state keys that the given query runs have read. The host then no longer reports their results as stale. */
  readonly forgetRuns?: (numbers: readonly number[]) => void
  readonly watchLimits?: Partial<typeof defaultWatchLimits>
  /** Returns monotonic milliseconds. */
  readonly now: () => number
}

const defaultWatchLimits = {
  /** The maximum number of open subscriptions. One caller can use at most half. Further ones get `Busy`. */
  subscriptionsMax: 10_000,
  /** The total size of all subscribers' arguments and newest results. One caller can use at most half. */
  memoryBytesMax: 512 * 1024 * 1024
}

const tickMs = 1000
/**
 * The number of time-dependent queries that each tick reruns, if there are that many. A tick reruns more if that is needed to rerun every
 * such query within `timedTicksMax` ticks.
 */
const timedRerunsMin = 50
const timedTicksMax = 30
const backoff = { retryMinMs: 100, retryMaxMs: 2000 }
/** After this many retries, the subscribers get the error, so that their clients can show it. */
const retriesMax = 20

interface SubscriberGroup {
  readonly key: string
  readonly method: string
  readonly account: string
  readonly members: Set<Subscriber>
  /** The sequence number of the group's newest query run. Undefined once the result of that run is stale. */
  current?: number | undefined
  delivered?: Pick<FinishedQueryRun, 'number' | 'digest'>
  running?: AbortController | undefined
  failures: number
  retry?: NodeJS.Timeout
}

/** Reruns watched queries, and passes changed results to their subscribers. */
export class SubscriptionManager {
  readonly #init: SubscriptionManagerInit
  readonly #runner: QueryRunner
  readonly #queue: QueryRunQueue<SubscriberGroup>
  readonly #shared: SubscriberInit
  readonly #groups = new Map<string, SubscriberGroup>()
  readonly #bySubscriber = new Map<Subscriber, SubscriberGroup>()
  /** For each query, the group that collects new subscribers until the group's first run begins. */
  readonly #newcomers = new Map<string, SubscriberGroup>()
  readonly #byRun = new Map<number, SubscriberGroup>()
  /** The subscriber groups whose query reads the current time. The group with the oldest result comes first. */
  readonly #timed = new Set<SubscriberGroup>()
  readonly #releasedRuns: number[] = []
  #runCount = 0
  #timer: NodeJS.Timeout | undefined

  constructor(init: SubscriptionManagerInit) {
    const limits = { ...defaultWatchLimits, ...init.watchLimits }
    this.#init = init
    this.#runner = new QueryRunner(init)
    this.#queue = new QueryRunQueue({
      run: group => this.#run(group),
      pingHost: () => this.#runner.pingHost(),
      now: init.now
    })
    this.#shared = {
      count: new CallerQuota('subscriptions', limits.subscriptionsMax),
      memory: new CallerQuota('results of subscriptions in memory', limits.memoryBytesMax),
      checkAccess: request => this.#runner.checkAccess(request),
      onEnd: subscriber => this.#leave(subscriber)
    }
  }

  readonly subscribe: Subscribe = (request, onReady) => {
    const subscriber = new Subscriber(request, onReady, this.#runCount + 1, this.#shared)
    const rejection = subscriber.reserve()
    queueMicrotask(() => {
      if (rejection !== undefined) subscriber.fail(rejection)
      if (subscriber.isEnded) return
      this.#timer ??= setInterval(() => this.#tick(), tickMs).unref()
      const group = this.#join(subscriber, this.#newcomers.get(subscriber.query)?.key ?? `new ${subscriber.ownKey}`)
      this.#newcomers.set(subscriber.query, group)
      this.#queue.add(group)
    })
    return subscriber
  }

  /** Returns the number of open subscriptions, and the number of query runs since the peer started. */
  counts(): { readonly open: number; readonly runs: number } {
    return { open: this.#bySubscriber.size, runs: this.#runCount }
  }

  /** Reruns the queries whose results the host has reported as stale. The argument lists the numbers of those runs. After a switch, it is `all`. */
  invalidate(numbers: readonly number[] | 'all'): void {
    if (numbers === 'all') {
      this.#runner.noteSwitch()
      for (const group of this.#groups.values()) this.#rerunAfterSwitch(group)
      return
    }
    for (const number of numbers) {
      const group = this.#byRun.get(number)
      // Delete the run without notifying the host. The host stopped tracking the run when it reported it as stale.
      this.#byRun.delete(number)
      if (group === undefined) continue
      markOutdated(group)
      this.#rerun(group)
    }
  }

  /** Ends all subscriptions with a retryable error, so that clients reconnect. */
  stop(): void {
    const error = new CallError('Upgrading', { message: 'the peer is stopping', retryAfterMs: 1000 })
    for (const subscriber of this.#bySubscriber.keys()) subscriber.fail(error)
  }

  #rerunAfterSwitch(group: SubscriberGroup): void {
    // A run that has waited for the switch may have failed once already. A query that has failed more often did not work before the switch.
    if (group.failures > 1) markOutdated(group)
    for (const member of group.members) {
      if (member.resultAge === 'current') member.resultAge = 'beforeSwitch'
      if (member.failure !== undefined) member.failure.isCounted = false
    }
    group.failures = 0
    this.#rerun(group)
  }

  #rerun(group: SubscriberGroup): void {
    this.#expire(group)
    // Do not queue a subscriber group whose query is running. When that run ends, its result is found to be stale, and the query runs again.
    if (group.running === undefined && group.members.size > 0) this.#queue.add(group)
  }

  async #run(group: SubscriberGroup): Promise<void> {
    const [first] = group.members
    if (first === undefined) return
    const number = ++this.#runCount
    this.#closeToNewcomers(group, first)
    this.#setCurrent(group, number)
    group.running = new AbortController()
    const outcome = await this.#runner.run(number, first, group.running.signal)
    group.running = undefined
    const isStale = group.current !== number
    if (outcome instanceof CallError) this.#handleError(group, first, outcome)
    else if (first.toSharingKey(outcome) === group.key) this.#deliver(group, outcome, isStale)
    else this.#splitGroup(group, first, outcome, isStale)
    if (!this.#byRun.has(number)) this.#releaseRun(number)
  }

  #deliver(group: SubscriberGroup, run: FinishedQueryRun, isStale: boolean): void {
    group.failures = 0
    group.delivered = { number: run.number, digest: run.digest }
    if (isStale) this.#rerun(group)
    else if (run.inputs.includes('time')) this.#timed.add(group)
    for (const member of group.members) member.offer(run)
    if (isStale) markOutdated(group)
  }

  /**
   * Regroups the subscribers by the inputs that this run has read, such as headers. The run used the request of `first`, so only
   * subscribers with the same inputs as `first` receive its result.
   */
  #splitGroup(old: SubscriberGroup, first: Subscriber, run: FinishedQueryRun, isStale: boolean): void {
    const key = first.toSharingKey(run)
    const isNew = !this.#groups.has(key)
    this.#byRun.delete(run.number)
    const moved = [...old.members].map(member => ({ member, group: this.#join(member, member.toSharingKey(run)) }))
    const alike = this.#groups.get(key)
    for (const { group } of moved) if (group !== alike) this.#rerun(group)
    if (alike === undefined) return
    if (isNew) {
      this.#setCurrent(alike, run.number)
      return this.#deliver(alike, run, isStale)
    }
    // A subscriber group does not cache its result. So if the subscribers that have just joined this group may have missed a newer result,
    // the query must run again.
    const { number, digest } = alike.delivered ?? run
    if (isStale || (number > run.number && digest !== run.digest)) this.#rerun(alike)
    for (const { member, group } of moved) if (group === alike) member.offer(run)
    if (isStale) markOutdated(alike)
  }

  /**
   * Handles a failed run, which used the request of the subscriber `first`. An error does not show which inputs the query has read. So the
   * error may not apply to the other subscribers, and it may even quote the request of `first`.
   */
  #handleError(group: SubscriberGroup, first: Subscriber, error: CallError): void {
    this.#expire(group)
    if (first.hasResult && isTransient(error) && group.failures < retriesMax) {
      // Move this subscriber to the end of the group, so that the retry uses the next subscriber's request.
      if (group.members.delete(first)) group.members.add(first)
      group.retry = setTimeout(() => this.#rerun(group), computeBackoffMs(backoff, ++group.failures)).unref()
      return
    }
    first.fail(error)
    const routing = this.#runner.route(first.request)
    if ('refusal' in routing) for (const member of group.members) member.fail(routing.refusal)
    else if (error.code === 'OutOfContract' && error.detail.executed === 'unknown')
      this.#endAfterCrash(group.method, error)
    else this.#rerun(group)
  }

  /**
   * After a query method has crashed the host, ends all subscriptions that wait for a run of that method. Each of those runs could crash
   * the host again.
   */
  #endAfterCrash(method: string, { code, detail }: CallError): void {
    const message = `${method} has crashed the service: the peer's operator finds the cause with instar why`
    const error = new CallError(code, { message, ...omitUndefined({ retryAfterMs: detail.retryAfterMs }) })
    for (const [subscriber, group] of this.#bySubscriber)
      if (group.method === method && group.current === undefined) subscriber.fail(error)
  }

  /** Polls for changes that no write triggers: lost access, changed routes and the passing of time. */
  #tick(): void {
    for (const subscriber of this.#bySubscriber.keys()) {
      const rejection = this.#runner.checkAccess(subscriber.request)
      if (rejection !== undefined) subscriber.fail(rejection)
    }
    for (const group of this.#groups.values()) {
      const [first] = group.members
      if (first?.hasResult !== true) continue
      const { request } = first
      if ('revision' in this.#runner.route(request)) this.#init.record.addUse(request.caller, request.header.version)
      else if (group.failures === 0) this.#rerun(group)
    }
    const due = Math.max(timedRerunsMin, Math.ceil(this.#timed.size / timedTicksMax))
    for (const group of [...this.#timed].slice(0, due)) this.#rerun(group)
    if (this.#groups.size > 0) return
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  #join(subscriber: Subscriber, key: string): SubscriberGroup {
    this.#leave(subscriber)
    const { account, header } = subscriber.request
    const group = this.#groups.get(key) ?? { key, method: header.method, account, members: new Set(), failures: 0 }
    group.members.add(subscriber)
    this.#groups.set(key, group)
    this.#bySubscriber.set(subscriber, group)
    return group
  }

  #leave(subscriber: Subscriber): void {
    const group = this.#bySubscriber.get(subscriber)
    this.#bySubscriber.delete(subscriber)
    group?.members.delete(subscriber)
    if (group?.members.size !== 0) return
    this.#groups.delete(group.key)
    this.#closeToNewcomers(group, subscriber)
    this.#queue.delete(group)
    this.#expire(group)
    group.running?.abort()
  }

  #closeToNewcomers(group: SubscriberGroup, { query }: Subscriber): void {
    if (this.#newcomers.get(query) === group) this.#newcomers.delete(query)
  }

  #setCurrent(group: SubscriberGroup, number: number): void {
    group.current = number
    this.#byRun.set(number, group)
  }

  /**
   * Marks the group's result as no longer current. Also cancels everything that could trigger a rerun: the retry timer, the periodic rerun
   * of time-dependent queries, and the host's tracking of the keys that were read.
   */
  #expire(group: SubscriberGroup): void {
    const { current, retry } = group
    group.current = undefined
    clearTimeout(retry)
    this.#timed.delete(group)
    if (current !== undefined && this.#byRun.delete(current)) this.#releaseRun(current)
  }

  #releaseRun(number: number): void {
    if (this.#releasedRuns.push(number) === 1) setImmediate(() => this.#init.forgetRuns?.(this.#releasedRuns.splice(0)))
  }
}

function markOutdated({ members }: SubscriberGroup): void {
  for (const member of members) member.resultAge = 'outdated'
}

/**
 * Whether a subscription retries after an error, instead of passing it to the client. `UnknownVersion` is transient, because a host can
 * drop a version before the routing table is updated.
 */
function isTransient({ code, detail }: CallError): boolean {
  if (code === 'MethodBanned' || code === 'Failed') return false
  // Do not retry `NotYet` here, but pass it to the client, because a version that was rolled back may never be served again. Clients retry
  // by themselves, and can meanwhile show that their result is stale.
  if (code === 'NotYet') return false
  return (
    isRetryable(code) || code === 'DeadlineExceeded' || code === 'UnknownVersion' || detail.retryAfterMs !== undefined
  )
}

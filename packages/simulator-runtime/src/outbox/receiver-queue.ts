import { CallError, isRetryable, messageOf, omitUndefined } from '@instar/formats'
import { callWithCodec, commitStatusMethodName, openSession, outboxSessionArguments } from '../codec/index.js'
import { classifyOutgoingCallError } from '../code/call-errors.js'
import type { CompletedOutgoingCall, HostRuntimeInit, HostRuntimeLimits, OutgoingCall } from '../host-types.js'
import type { DeadLetterCause } from './dead-letter.js'
import { OutboxRemovalRequests } from './pending-removals.js'
import { type OutboxCall, unassignedSessionFields } from './outbox-call.js'
import { classifySendError, shouldPostponeCallExpiry } from './send-verdict.js'
import { hasQueuedCallExpired, type OutboxEntry } from './queued-call.js'

/** The final outcome of a queued call: it was delivered, or it became a dead letter for this reason. */
export type DeliveryOutcome = 'delivered' | DeadLetterCause

export interface PerReceiverSendQueueInit extends Pick<HostRuntimeInit, 'outgoing' | 'now' | 'log' | 'onCallEnded'> {
  readonly limits: HostRuntimeLimits
  /** When this process opened the outbox, in milliseconds since 1970. */
  readonly startedAt: number
  /** Aborts when the outbox stops. */
  readonly signal: AbortSignal
  /** Writes a call to the database, and syncs the database to the disk. */
  readonly store: (waiting: OutboxEntry) => Promise<void>
  readonly remove: (waiting: OutboxEntry, outcome: DeliveryOutcome) => Promise<void>
  /** Waits before the next attempt. The delay grows with `attempts`, and respects the retry time in `error`. The signal `cut` ends the wait early. */
  readonly pause: (
    call: Pick<OutboxEntry, 'attempts' | 'wasDisallowed'>,
    error?: unknown,
    cut?: AbortSignal
  ) => Promise<void>
  /**
   * Whether at least half of the outbox's total capacity, or of its capacity per receiver, is used.
   * @param calls the number of calls to count against the capacity per receiver
   */
  readonly isHalfFull: (calls: number) => boolean
  /**
   * Whether the outbox is so full that commands fail with `Busy`, or soon will. Checks both the total limits and the limit per receiver.
   * @param calls the number of calls that are queued for this receiver
   */
  readonly isAlmostFull: (calls: number) => boolean
  /** Whether this peer has abandoned a version, so that the version's code is no longer loaded. This happens after a rollback, for example. */
  readonly isUndone: (version: number) => boolean
  /** Called with 1 when this receiver's queue stops being empty, and with -1 when it becomes empty again. */
  readonly onBusy: (change: 1 | -1) => void
}

/** A receiver can delay the expiry of a call by at most 30 days. Otherwise a dishonest receiver could occupy space in the outbox forever. */
const expiryDelayMsMax = 30 * 86_400_000

const reasonCharactersMax = 300

/**
 * Sends the queued calls to one receiver, one at a time and in commit order (§9).
 *
 * A call gets its session sequence number just before its first attempt, and keeps the number for retries. So the receiver runs the call
 * only once, even after crashes (§12). The number is assigned as late as possible, because after a restart the sender must assume that any
 * call with a number may have run. The number is synced to the disk before the call is sent. That sync also makes two earlier writes
 * durable: the command that queued the call, and the removal of the previous call.
 *
 * Each process opens a new session, because a power loss can erase the latest sequence numbers. In an old session, a new call could reuse a
 * number and receive another call's response.
 *
 * If a call fails in a version that is not yet committed at the receiver, the call is parked (held back) until the receiver commits or
 * rolls back. Later calls overtake the parked call, because the receiver's trial needs traffic to evaluate that version (decision 9).
 */
export class PerReceiverSendQueue {
  readonly #init: PerReceiverSendQueueInit
  readonly #removals = new OutboxRemovalRequests()
  #queue: OutboxEntry[] = []
  #parked: OutboxEntry[] = []
  /**
   * The number of calls that have been delivered since the oldest parked call failed. Parked calls wait for the end of the receiver's
   * trial, while later calls overtake them.
   */
  #deliveredSinceParking = 0
  #session: { readonly name: string; nextSeq: number } | undefined
  #isSending = false
  #isPollDue = false
  /** The call whose sequence number was last synced to the disk. A numbered call may be sent only after that sync. */
  #synced: OutboxEntry | undefined
  /**
   * The time at which the receiver last rejected a call for a temporary reason (see `shouldPostponeCallExpiry`). The countdown to a
   * call's expiry restarts at this time.
   */
  #heldAt = 0

  constructor(init: PerReceiverSendQueueInit) {
    this.#init = init
  }

  /** The number of calls that wait for this receiver. */
  get size(): number {
    return this.#queue.length + this.#parked.length
  }

  /** The call that is being sent, or is sent next. */
  get first(): OutboxEntry | undefined {
    return this.#queue[0]
  }

  /**
   * The call that the peer's status reports as stalled. This is the first queued call, if that call has been rejected with `Disallowed` or
   * has failed several times. Otherwise it is the first call that waits for the end of the receiver's trial.
   */
  get stalled(): OutboxEntry | undefined {
    const { outboxAttemptsMin } = this.#init.limits
    const { first } = this
    const isStalled = first?.lastError !== undefined && (first.wasDisallowed ?? first.attempts >= outboxAttemptsMin)
    return isStalled ? first : this.#parked[0]
  }

  /** All calls that wait for this receiver. */
  get calls(): readonly OutboxEntry[] {
    return [...this.#parked, ...this.#queue]
  }

  get isIdle(): boolean {
    return this.size === 0 && !this.#isSending
  }

  add(waiting: OutboxEntry): void {
    if (this.size === 0) this.#init.onBusy(1)
    this.#queue.push(waiting)
  }

  /** Starts the loop that sends queued calls, unless it is already running. The loop sends a call only after the command that queued it is stored. */
  startSending(): void {
    if (!this.#isSending) void this.#sendAll()
  }

  /**
   * Removes calls from the queue, after waiting for a running attempt to end. Resolves with the calls that were still queued.
   * @throws InstarError Stopped
   */
  clear(calls: ReadonlySet<OutboxEntry>): Promise<readonly OutboxEntry[]> {
    const removed = this.#removals.request(calls)
    this.startSending()
    return removed
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true
    while (!this.#init.signal.aborted) {
      this.#removals.perform(calls => this.#clearNow(calls))
      // Some calls may be parked, which means that they wait for the end of the receiver's trial. Before each new call, check whether that
      // trial has ended, because the parked calls must then be sent first.
      const [parked] = this.#parked
      if (parked !== undefined && (this.#queue[0]?.send.session ?? '') === '' && !(await this.#checkParked(parked)))
        continue
      if (this.#removals.signal.aborted) continue
      const [next] = this.#queue
      if (next?.committed !== true || this.#stopped) break
      await this.#advance(next)
    }
    this.#isSending = false
    this.#removals.cancel()
    void this.#pollLater()
  }

  async #clearNow(calls: ReadonlySet<OutboxEntry>): Promise<readonly OutboxEntry[]> {
    const removed = this.calls.filter(each => calls.has(each))
    this.#queue = this.#queue.filter(each => !calls.has(each))
    this.#parked = this.#parked.filter(each => !calls.has(each))
    if (this.#parked.length === 0) this.#deliveredSinceParking = 0
    if (removed.length > 0 && this.size === 0) this.#init.onBusy(-1)
    for (const each of removed) this.#warn(each, undefined, 'the operator has removed a call to another peer')
    await Promise.all(removed.map(each => this.#init.remove(each, 'removed')))
    return removed
  }

  get #stopped(): boolean {
    return this.#init.signal.aborted
  }

  /** Performs the next step for the first call in the queue: stores its sequence number durably, or makes one attempt to send it. */
  async #advance(next: OutboxEntry): Promise<void> {
    const session = this.#session
    if (next.send.session === '' && session !== undefined) {
      next.send = { ...next.send, session: session.name, seq: session.nextSeq++ }
      return this.#storeDurably(next)
    }
    if (next.send.session !== '' && this.#synced !== next) return this.#storeDurably(next)
    const isTooOld = this.#isTooOld(next)
    if (isTooOld) this.#warn(next, undefined, 'a call to another peer was given up: it has waited too long')
    const outcome = isTooOld ? 'expired' : await this.#attempt(next)
    if (outcome === undefined) return
    if (outcome === 'delivered' && this.#parked.length > 0) this.#deliveredSinceParking++
    this.#queue.shift()
    this.#synced = undefined
    if (this.size === 0) this.#init.onBusy(-1)
    await this.#init.remove(next, outcome)
  }

  /** Tries once to send a call, and pauses after a failure. Returns `undefined` if the call needs another attempt. */
  async #attempt(waiting: OutboxEntry): Promise<DeliveryOutcome | undefined> {
    const { session, seq, method, args } = waiting.send
    waiting.attempts++
    try {
      if (session === '') {
        const name = await openSession(
          (method, args) => this.#sendCall(waiting.send, { method, args, kind: 'query' }),
          outboxSessionArguments
        )
        this.#session = { name, nextSeq: 1 }
        // The receiver is reachable again, so reset the count of failed attempts. Attempts that forced a new sequence number still count.
        waiting.attempts = waiting.renumbered
        return undefined
      }
      const request = { session, seq, doneBelow: seq, isRepeat: waiting.maybeRan }
      waiting.isUnderWay = true
      await this.#sendCall(waiting.send, { method, args, kind: 'command', request })
      this.#reportOutcome(waiting, 'ok')
      // If the outbox has stopped, it cannot record the response. The next host process then repeats the call, and the receiver returns the
      // response that it has stored.
      return this.#stopped ? undefined : 'delivered'
    } catch (error) {
      return this.#stopped ? undefined : this.#handleFailure(waiting, error)
    }
  }

  async #handleFailure(waiting: OutboxEntry, error: unknown): Promise<DeliveryOutcome | undefined> {
    const isNumbered = waiting.send.session !== ''
    waiting.isUnderWay = false
    if (isNumbered) this.#reportOutcome(waiting, classifyOutgoingCallError(error))
    if (error instanceof CallError) recordError(waiting, error)
    // Set `maybeRan` before `classifySendError` reads it. The flag matters even for the first attempt: the receiver reruns a call if the
    // receiver's host process exits, so one attempt can include an earlier run.
    if (isNumbered && (!(error instanceof CallError) || error.detail.executed === 'unknown')) waiting.maybeRan = true
    if (waiting.maybeRan || (error instanceof CallError && error.code === 'DeadlineExceeded')) waiting.wasTried = true
    const { isUndone, isAlmostFull, now, limits } = this.#init
    const isInTheWay =
      isUndone(waiting.send.version) &&
      (isAlmostFull(this.size) || this.#queue.some(({ send }) => !isUndone(send.version)))
    if (shouldPostponeCallExpiry(error, { wasTried: waiting.wasTried === true, isInTheWay })) this.#heldAt = now()
    let verdict = classifySendError(error, waiting.maybeRan)
    // Give up on a call that has blocked the outbox for too long, if this peer has abandoned the version that queued it and the receiver
    // does not serve that version. The version's roll-out may have been halted, so the call might never be delivered. The call becomes a
    // dead letter, which the operator can still retry.
    const isUnserved = waiting.lastError === 'NotYet' || waiting.lastError === 'Disallowed'
    if (isInTheWay && isUnserved && now() - waiting.send.at > limits.outboxUndoneMsMax) verdict = 'refused'
    if (verdict === 'retryOnce' && waiting.hasFailed) verdict = 'lost'
    if (verdict === 'park' && !this.#mayPark) verdict = 'refused'
    switch (verdict) {
      case 'delivered':
        return verdict
      case 'refused':
        this.#warn(waiting, error, `a call to another peer was refused: ${messageOf(error)}`)
        return recordRejection(waiting, error)
      case 'lost':
        this.#warn(waiting, error, 'it is unknown whether a call to another peer has run; it is not sent again')
        return 'unknownOutcome'
      case 'park':
        if (!isNumbered) break
        this.#warn(waiting, error, `a call waits until its receiver has committed or rolled back: ${messageOf(error)}`)
        this.#parked.push(waiting)
        this.#queue.shift()
        await this.#clearSequenceNumber(waiting)
        return undefined
      case 'renumber':
        if (!isNumbered) break
        waiting.renumbered++
        // Open a new session for the next attempt, because the receiver may have lost the current one. But keep the session after a
        // `Disallowed` or `NotYet` error. Such a call can be retried for days, and would otherwise open a new session at each attempt.
        if (!isUnserved) this.#session = undefined
        await this.#clearSequenceNumber(waiting)
        break
      case 'retryOnce':
        waiting.hasFailed = true
        break
      case 'retry':
    }
    await this.#init.pause(waiting, error, this.#removals.signal)
    return undefined
  }

  /**
   * Whether another failed call may be parked until the receiver's trial ends. Returns false only if most calls succeed and parked calls
   * already fill half of the outbox. When most calls succeed, the failures probably come from an old bug, not from the version on trial.
   * Without this limit, such calls could fill the outbox during a long roll-out, and every command that queues a call would fail with
   * `Busy`.
   */
  get #mayPark(): boolean {
    return this.#deliveredSinceParking <= this.#parked.length || !this.#init.isHalfFull(this.#parked.length)
  }

  /**
   * Parked calls have failed in a version that was on trial at the receiver. This method asks whether the receiver has committed the code
   * that now serves these calls. If so, it moves the parked calls back to the front of the queue.
   *
   * The calls also move back if the query fails permanently, or if the first parked call has expired. This lets them become dead letters,
   * which only calls in the queue can.
   * @returns false if the query has failed with a temporary error. In that case, the method first waits for a retry delay.
   */
  async #checkParked(first: OutboxEntry): Promise<boolean> {
    try {
      const ask = (args: Uint8Array) =>
        this.#sendCall(first.send, { method: commitStatusMethodName, args, kind: 'query' })
      if ((await callWithCodec(commitStatusMethodName, [], ask)) !== true) {
        this.#heldAt = this.#init.now()
        // Count the call as having had the minimum number of attempts, because a call can expire only after that many. The call is not
        // retried while it waits for the receiver's trial to end, so it might otherwise never expire.
        first.attempts = Math.max(first.attempts, this.#init.limits.outboxAttemptsMin)
        if (!this.#isTooOld(first)) return true
      }
    } catch (error) {
      const isTemporary = !(error instanceof CallError) || isRetryable(error.code) || error.code === 'DeadlineExceeded'
      if (isTemporary && !this.#isTooOld(first)) {
        await this.#init.pause({ attempts: ++first.attempts }, error, this.#removals.signal)
        return false
      }
    }
    // Pause, to avoid a tight loop if the receiver keeps reporting that its trial has ended, but then fails the same call again.
    await this.#init.pause({ attempts: 1 })
    this.#queue = [...this.#parked, ...this.#queue]
    this.#parked = []
    this.#deliveredSinceParking = 0
    return true
  }

  /**
   * While the queue is empty, schedules another check of whether the receiver's trial has ended, so that the parked calls can be sent
   * again. The wait runs outside `#sendAll`, so that it does not delay new calls.
   */
  async #pollLater(): Promise<void> {
    const [first] = this.#parked
    if (first === undefined || this.#isPollDue || this.#stopped) return
    this.#isPollDue = true
    await this.#init.pause({ attempts: ++first.attempts })
    this.#isPollDue = false
    this.startSending()
  }

  #sendCall(
    { peer, className, version, contractId, hops, trail, traceparent }: OutboxCall,
    call: Pick<OutgoingCall, 'method' | 'args' | 'kind' | 'request'>
  ): Promise<Uint8Array> {
    const { outgoing, limits, signal } = this.#init
    const to = { peer, className, version, ...omitUndefined({ contractId, traceparent }) }
    return outgoing({ ...to, hops, trail, ...call, remainingMs: limits.outboxAttemptMs, signal })
  }

  /** Reports a call's outcome for the health statistics of the version that queued it. Each call is reported once, even if it is retried (§15). */
  #reportOutcome(waiting: OutboxEntry, outcome: CompletedOutgoingCall['outcome'] | undefined): void {
    if (outcome === undefined || waiting.countsForHealth !== true) return
    waiting.countsForHealth = false
    const { version, peer, method } = waiting.send
    this.#init.onCallEnded?.({ version, peer, method, outcome })
  }

  /** Clears the session and sequence number of a call that has certainly not run. */
  #clearSequenceNumber(waiting: OutboxEntry): Promise<void> {
    waiting.send = { ...waiting.send, ...unassignedSessionFields }
    waiting.maybeRan = false
    return this.#storeDurably(waiting)
  }

  /** Stores a call durably. Its sequence number must be on disk before the call is sent, because a power loss could otherwise make it run twice. */
  #storeDurably(waiting: OutboxEntry): Promise<void> {
    this.#synced = waiting
    return this.#init.store(waiting)
  }

  #isTooOld({ attempts, send }: OutboxEntry): boolean {
    const { now, startedAt, limits } = this.#init
    const since = Math.min(Math.max(send.at, this.#heldAt), send.at + expiryDelayMsMax)
    return hasQueuedCallExpired({ attempts, ageMs: now() - since, uptimeMs: now() - startedAt }, limits)
  }

  #warn({ send, attempts }: OutboxEntry, error: unknown, message: string): void {
    const { peer, className, version, method } = send
    const code = error instanceof CallError ? error.code : undefined
    this.#init.log.warn({ peer, class: className, version, method, attempts, code }, message)
  }
}

function recordError(waiting: OutboxEntry, { code, detail }: CallError): void {
  const isFromAuthor = code === 'Disallowed' || code === 'Failed'
  waiting.lastError = code
  waiting.reason = ((isFromAuthor ? detail.reason : undefined) ?? detail.message).slice(0, reasonCharactersMax)
  if (code === 'Disallowed') waiting.wasDisallowed = true
}

/** Records whether a rejected call may have run, and returns the cause for its dead letter. */
function recordRejection(waiting: OutboxEntry, error: unknown): DeadLetterCause {
  if (!(error instanceof CallError)) return 'error'
  const { isStored, executed, http } = error.detail
  // A program reports an exception as `Failed` with an HTTP status of 500 or more. It may have changed its data before the exception.
  const isException = (http?.status ?? 0) >= 500
  // An error that the receiver has stored in the session is the final outcome of all attempts. So trust its `executed` field, and discard
  // what earlier attempts suggested about whether the call has run (§12).
  if (isStored === true) waiting.maybeRan = executed === 'unknown'
  waiting.maybeRan ||= isException
  return error.code === 'Failed' && !isException ? 'declined' : 'error'
}

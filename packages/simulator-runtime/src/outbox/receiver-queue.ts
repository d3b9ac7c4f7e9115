import { CallError, isRetryable, messageOf, omitUndefined } from '@instar/core'
import { callWithCodec, commitCheckMethodName, openSession, outboxSessionArguments } from '../codec/index.js'
import { classifyOutgoingCallError } from '../code/call-errors.js'
import type { CompletedOutgoingCall, HostRuntimeInit, HostRuntimeLimits, OutgoingCall } from '../host-types.js'
import type { DeadLetterCause } from './dead-letter.js'
import { OutboxRemovalRequests } from './pending-removals.js'
import { noSequenceNumber, type OutboxCall } from './outbox-call.js'
import { classifySendError, shouldRejectionDelayExpiry } from './send-verdict.js'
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
  /** Whether the outbox is at least half full, either in total or for a receiver with this many queued calls. */
  readonly isHalfFull: (calls: number) => boolean
  /**
   * Whether the outbox is so full that commands fail with `Busy`, or soon will. This checks both the total limits and the limit for a
   * receiver with this many queued calls.
   */
  readonly isAlmostFull: (calls: number) => boolean
  /** Whether this peer has rolled back or unloaded the code of a version. */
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
  /** How many later calls have been delivered since the oldest parked call failed. A parked call is held back until the receiver's trial ends. */
  #deliveredSinceParking = 0
  #session: { readonly name: string; nextSeq: number } | undefined
  #isSending = false
  #isPollDue = false
  /** The call whose sequence number was last synced to the disk. A numbered call may be sent only after that sync. */
  #synced: OutboxEntry | undefined
  /**
   * When the receiver last rejected a call for a temporary reason (see `shouldRejectionDelayExpiry`). The time until a call expires restarts at
   * this moment.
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
   * The call that the status reports as stalled. It is the first queued call, if that call was disallowed or has failed several times.
   * Otherwise it is the first parked call (one that waits for the end of the receiver's trial).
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
      // Before each new call, check whether the receiver's trial has ended. If it has, the calls that were parked (held back) during the
      // trial must be sent first.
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
        // The receiver is reachable again, so reset the count of failed attempts. Keep counting only the attempts after which the call
        // needed a new sequence number.
        waiting.attempts = waiting.renumbered
        return undefined
      }
      const request = { session, seq, doneBelow: seq, isRepeat: waiting.maybeRan }
      waiting.isUnderWay = true
      await this.#sendCall(waiting.send, { method, args, kind: 'command', request })
      this.#reportOutcome(waiting, 'ok')
      // If the outbox has stopped, the response cannot be recorded. The next host repeats the call and gets the stored response.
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
    // Set `maybeRan` before the error is classified. Even a failed first attempt may have run, because the receiver itself reruns a call if
    // its host process exits.
    if (isNumbered && (!(error instanceof CallError) || error.detail.executed === 'unknown')) waiting.maybeRan = true
    if (waiting.maybeRan || (error instanceof CallError && error.code === 'DeadlineExceeded')) waiting.wasTried = true
    const { isUndone, isAlmostFull, now, limits } = this.#init
    const isInTheWay =
      isUndone(waiting.send.version) &&
      (isAlmostFull(this.size) || this.#queue.some(({ send }) => !isUndone(send.version)))
    if (shouldRejectionDelayExpiry(error, { wasTried: waiting.wasTried === true, isInTheWay })) this.#heldAt = now()
    let verdict = classifySendError(error, waiting.maybeRan)
    // This peer has rolled back or unloaded the version that queued the call. If that version's roll-out was halted, the receiver will
    // never serve it, so stop trying to deliver the call. The call becomes a dead letter, which the operator can retry if the receiver does
    // get the version.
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
        // Open a new session, because the receiver may have lost the current one. Keep the session after a `Disallowed` error, however:
        // such a call can be retried for days, and must not open a session for each attempt.
        if (waiting.lastError !== 'Disallowed') this.#session = undefined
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
   * Whether another failed call may be parked, which means held back until the receiver's trial ends. If most calls succeed, the failures
   * probably come from an old bug, and not from the version on trial. Such failed calls may then fill only half of the outbox. Otherwise
   * they could fill all of it during a long roll-out, and every command that queues a call would fail with `Busy`.
   */
  get #mayPark(): boolean {
    return this.#deliveredSinceParking <= this.#parked.length || !this.#init.isHalfFull(this.#parked.length)
  }

  /**
   * Asks the receiver whether it has committed the version in which the parked (held-back) calls have failed. If so, moves these calls back
   * to the front of the queue. They also move back if the query fails permanently or the first parked call has expired, because a call can
   * become a dead letter only from the queue.
   * @returns false if the query has failed with a temporary error. In that case, the method first waits for a retry delay.
   */
  async #checkParked(first: OutboxEntry): Promise<boolean> {
    try {
      const ask = (args: Uint8Array) =>
        this.#sendCall(first.send, { method: commitCheckMethodName, args, kind: 'query' })
      if ((await callWithCodec(commitCheckMethodName, [], ask)) !== true) {
        this.#heldAt = this.#init.now()
        // Raise the attempt count to the minimum that expiry requires. A parked call is not retried, so it might otherwise never reach that
        // minimum, and never expire.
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
    // Pause, to avoid a tight loop if a receiver keeps parking and releasing the same call.
    await this.#init.pause({ attempts: 1 })
    this.#queue = [...this.#parked, ...this.#queue]
    this.#parked = []
    this.#deliveredSinceParking = 0
    return true
  }

  /**
   * While the queue is empty, schedules another check of whether the parked (held-back) calls can be sent again. The wait runs outside
   * `#sendAll`, so that it does not delay new calls.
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
    waiting.send = { ...waiting.send, ...noSequenceNumber }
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
  // If the receiver has stored this error in the session, the error is the final outcome of all attempts. So the error alone decides
  // whether the call may have run, whatever earlier attempts suggested (§12).
  if (isStored === true) waiting.maybeRan = executed === 'unknown'
  waiting.maybeRan ||= isException
  return error.code === 'Failed' && !isException ? 'declined' : 'error'
}

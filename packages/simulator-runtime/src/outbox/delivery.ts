import { CallError, defined, isRetryable, messageOf } from '@instar/core'
import { callWithValues, committedMethod, openSession, outboxArguments } from '../codec/index.js'
import { countedOutcome } from '../code/failures.js'
import type { EndedCall, HostRuntimeInit, HostRuntimeLimits, OutgoingCall } from '../host-types.js'
import type { DeadLetterCause } from './dead-letter.js'
import { Removals } from './removals.js'
import { unnumbered, type Send } from './send.js'
import { isHeldByReceiver, verdictOf } from './verdict-of.js'
import { hasExpired, type Waiting } from './queued-call.js'

/** How a call leaves the outbox. */
export type Ending = 'delivered' | DeadLetterCause

export interface DeliveryInit extends Pick<HostRuntimeInit, 'outgoing' | 'now' | 'log' | 'onCallEnded'> {
  readonly limits: HostRuntimeLimits
  /** When this process opened the outbox, in milliseconds since 1970. */
  readonly startedAt: number
  /** Aborts when the outbox stops. */
  readonly signal: AbortSignal
  /** Writes a call to the database, and syncs the database to the disk. */
  readonly store: (waiting: Waiting) => Promise<void>
  readonly remove: (waiting: Waiting, ending: Ending) => Promise<void>
  /** Waits before the next attempt. The pause grows with `attempts`, and respects the retry time in `error`. `cut` ends it early. */
  readonly pause: (
    call: Pick<Waiting, 'attempts' | 'wasDisallowed'>,
    error?: unknown,
    cut?: AbortSignal
  ) => Promise<void>
  /** Whether the outbox, or its room for a receiver with this many calls, is at least half full. */
  readonly isHalfFull: (calls: number) => boolean
  /** Like `isHalfFull`, but true only if commands get `Busy` now or soon. */
  readonly isAlmostFull: (calls: number) => boolean
  /** Whether this peer has rolled back or unloaded the code of a version. */
  readonly isUndone: (version: number) => boolean
  /** Runs when the number of queued calls leaves zero (1), or returns to zero (-1). */
  readonly onBusy: (change: 1 | -1) => void
}

/** A receiver can put off the expiry of a call by 30 days at most. Otherwise a dishonest one could take room in the outbox forever. */
const heldMsMax = 30 * 86_400_000

const reasonCharactersMax = 300

/**
 * Sends the queued calls to one receiver, one at a time and in commit order (§9).
 *
 * A call gets its session sequence number just before its first attempt, and keeps the number for retries. So the receiver runs the call
 * only once, even after crashes (§12). A call gets its number no earlier, because a restarted sender must assume that a numbered call may
 * have run. The number is synced to the disk before the call is sent. The sync also makes the call's command durable, and the removal of
 * the previous call.
 *
 * Each process opens a new session, because a power loss can erase the latest sequence numbers. In an old session, a new call could reuse a
 * number and receive another call's answer.
 *
 * If a call fails in code that the receiver has not committed, the call is parked until the receiver has committed or rolled back. Later
 * calls go ahead, because the receiver's trial needs them to judge its code (decision 9).
 */
export class Delivery {
  readonly #init: DeliveryInit
  readonly #removals = new Removals()
  #queue: Waiting[] = []
  #parked: Waiting[] = []
  /** How many calls have been delivered since the oldest parked call has failed. */
  #passed = 0
  #session: { readonly name: string; nextSeq: number } | undefined
  #isSending = false
  #isPollDue = false
  /** The call that was first in the queue when the outbox last synced its writes to the disk. */
  #synced: Waiting | undefined
  /** When the receiver last held calls back (see `isHeldByReceiver`). A call's age counts from then. */
  #heldAt = 0

  constructor(init: DeliveryInit) {
    this.#init = init
  }

  /** The number of calls that wait for this receiver. */
  get size(): number {
    return this.#queue.length + this.#parked.length
  }

  /** The call that is being sent, or is sent next. */
  get first(): Waiting | undefined {
    return this.#queue[0]
  }

  /** The call that holds up the queue, or else the first parked call. A call counts once it is disallowed or has failed several times. */
  get stalled(): Waiting | undefined {
    const { outboxAttemptsMin } = this.#init.limits
    const { first } = this
    const isStalled = first?.lastError !== undefined && (first.wasDisallowed ?? first.attempts >= outboxAttemptsMin)
    return isStalled ? first : this.#parked[0]
  }

  /** All calls that wait for this receiver. */
  get calls(): readonly Waiting[] {
    return [...this.#parked, ...this.#queue]
  }

  get isIdle(): boolean {
    return this.size === 0 && !this.#isSending
  }

  add(waiting: Waiting): void {
    if (this.size === 0) this.#init.onBusy(1)
    this.#queue.push(waiting)
  }

  /** Starts to send the committed calls, unless that is already under way. */
  pump(): void {
    if (!this.#isSending) void this.#sendAll()
  }

  /** Removes calls as soon as no attempt is under way. Resolves with those that were still queued. @throws InstarError Stopped */
  clear(calls: ReadonlySet<Waiting>): Promise<readonly Waiting[]> {
    const removed = this.#removals.request(calls)
    this.pump()
    return removed
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true
    while (!this.#init.signal.aborted) {
      this.#removals.perform(calls => this.#clearNow(calls))
      // Ask before each new call, so that parked calls come first again after a rollback.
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

  async #clearNow(calls: ReadonlySet<Waiting>): Promise<readonly Waiting[]> {
    const removed = this.calls.filter(each => calls.has(each))
    this.#queue = this.#queue.filter(each => !calls.has(each))
    this.#parked = this.#parked.filter(each => !calls.has(each))
    if (this.#parked.length === 0) this.#passed = 0
    if (removed.length > 0 && this.size === 0) this.#init.onBusy(-1)
    for (const each of removed) this.#warn(each, undefined, 'the operator has removed a call to another peer')
    await Promise.all(removed.map(each => this.#init.remove(each, 'removed')))
    return removed
  }

  get #stopped(): boolean {
    return this.#init.signal.aborted
  }

  /** Takes one step with the first call in the queue: syncs it, or makes one attempt. */
  async #advance(next: Waiting): Promise<void> {
    const session = this.#session
    if (next.send.session === '' && session !== undefined) {
      next.send = { ...next.send, session: session.name, seq: session.nextSeq++ }
      return this.#sync(next)
    }
    if (next.send.session !== '' && this.#synced !== next) return this.#sync(next)
    const isTooOld = this.#isTooOld(next)
    if (isTooOld) this.#warn(next, undefined, 'a call to another peer was given up: it has waited too long')
    const ending = isTooOld ? 'expired' : await this.#attempt(next)
    if (ending === undefined) return
    if (ending === 'delivered' && this.#parked.length > 0) this.#passed++
    this.#queue.shift()
    this.#synced = undefined
    if (this.size === 0) this.#init.onBusy(-1)
    await this.#init.remove(next, ending)
  }

  /** Tries once to send a call, and pauses after a failure. Returns `undefined` if the call needs another attempt. */
  async #attempt(waiting: Waiting): Promise<Ending | undefined> {
    const { session, seq, method, args } = waiting.send
    waiting.attempts++
    try {
      if (session === '') {
        const name = await openSession(
          (method, args) => this.#outgoing(waiting.send, { method, args, kind: 'query' }),
          outboxArguments
        )
        this.#session = { name, nextSeq: 1 }
        // The receiver is reachable again, so forget the failed attempts, except those after which the call needed a new number.
        waiting.attempts = waiting.renumbered
        return undefined
      }
      const request = { session, seq, doneBelow: seq, isRepeat: waiting.maybeRan }
      waiting.isUnderWay = true
      await this.#outgoing(waiting.send, { method, args, kind: 'command', request })
      this.#count(waiting, 'ok')
      // If the outbox has stopped, the answer cannot be recorded. The next host repeats the call and gets the stored answer.
      return this.#stopped ? undefined : 'delivered'
    } catch (error) {
      return this.#stopped ? undefined : this.#failed(waiting, error)
    }
  }

  async #failed(waiting: Waiting, error: unknown): Promise<Ending | undefined> {
    const isNumbered = waiting.send.session !== ''
    waiting.isUnderWay = false
    if (isNumbered) this.#count(waiting, countedOutcome(error))
    if (error instanceof CallError) noteError(waiting, error)
    // Note this before the verdict. The receiver repeats a call when its host exits, so even a first attempt may have run before its error.
    if (isNumbered && (!(error instanceof CallError) || error.detail.executed === 'unknown')) waiting.maybeRan = true
    if (waiting.maybeRan || (error instanceof CallError && error.code === 'DeadlineExceeded')) waiting.wasTried = true
    const { isUndone, isAlmostFull, now, limits } = this.#init
    const isInTheWay =
      isUndone(waiting.send.version) &&
      (isAlmostFull(this.size) || this.#queue.some(({ send }) => !isUndone(send.version)))
    if (isHeldByReceiver(error, { wasTried: waiting.wasTried === true, isInTheWay })) this.#heldAt = now()
    let verdict = verdictOf(error, waiting.maybeRan)
    // After a halt, the receiver never gets the undone version. The dead-letter queue keeps the call in case it does.
    const isUnserved = waiting.lastError === 'NotYet' || waiting.lastError === 'Disallowed'
    if (isInTheWay && isUnserved && now() - waiting.send.at > limits.outboxUndoneMsMax) verdict = 'refused'
    if (verdict === 'retryOnce' && waiting.hasFailed) verdict = 'lost'
    if (verdict === 'park' && !this.#mayPark) verdict = 'refused'
    switch (verdict) {
      case 'delivered':
        return verdict
      case 'refused':
        this.#warn(waiting, error, `a call to another peer was refused: ${messageOf(error)}`)
        return noteRefusal(waiting, error)
      case 'lost':
        this.#warn(waiting, error, 'it is unknown whether a call to another peer has run; it is not sent again')
        return 'unknownOutcome'
      case 'park':
        if (!isNumbered) break
        this.#warn(waiting, error, `a call waits until its receiver has committed or rolled back: ${messageOf(error)}`)
        this.#parked.push(waiting)
        this.#queue.shift()
        await this.#dropNumber(waiting)
        return undefined
      case 'renumber':
        if (!isNumbered) break
        waiting.renumbered++
        // The receiver may have lost the session. A disallowed call can wait for days, and must not open a session for each attempt.
        if (waiting.lastError !== 'Disallowed') this.#session = undefined
        await this.#dropNumber(waiting)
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
   * Whether there is room to park another call. If most calls succeed, the failures probably come from an old bug. They must not fill the
   * outbox during a long roll-out, because all commands that queue a call would then get `Busy`.
   */
  get #mayPark(): boolean {
    return this.#passed <= this.#parked.length || !this.#init.isHalfFull(this.#parked.length)
  }

  /**
   * Asks the receiver whether its code is committed. If so, puts the parked calls back at the front of the queue. Does the same if the
   * receiver refuses the question for good, or if the first call has expired, because calls end only in the queue.
   *
   * @returns false, after a pause, if the receiver gave no answer
   */
  async #checkParked(first: Waiting): Promise<boolean> {
    try {
      const ask = (args: Uint8Array) => this.#outgoing(first.send, { method: committedMethod, args, kind: 'query' })
      if ((await callWithValues(committedMethod, [], ask)) !== true) {
        this.#heldAt = this.#init.now()
        // The call may have had only one attempt, and a call needs several to expire.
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
    this.#passed = 0
    return true
  }

  /** Looks after parked calls while the queue is empty. The pause runs beside `#sendAll`, so that it does not delay new calls. */
  async #pollLater(): Promise<void> {
    const [first] = this.#parked
    if (first === undefined || this.#isPollDue || this.#stopped) return
    this.#isPollDue = true
    await this.#init.pause({ attempts: ++first.attempts })
    this.#isPollDue = false
    this.pump()
  }

  #outgoing(
    { peer, className, version, contractId, hops, trail, traceparent }: Send,
    call: Pick<OutgoingCall, 'method' | 'args' | 'kind' | 'request'>
  ): Promise<Uint8Array> {
    const { outgoing, limits, signal } = this.#init
    const to = { peer, className, version, ...defined({ contractId, traceparent }) }
    return outgoing({ ...to, hops, trail, ...call, remainingMs: limits.outboxAttemptMs, signal })
  }

  /** Counts a call for the health of its version. The call counts once, even if it is sent again (§15). */
  #count(waiting: Waiting, outcome: EndedCall['outcome'] | undefined): void {
    if (outcome === undefined || waiting.countsForHealth !== true) return
    waiting.countsForHealth = false
    const { version, peer, method } = waiting.send
    this.#init.onCallEnded?.({ version, peer, method, outcome })
  }

  /** Removes the number of a call that has certainly not run. */
  #dropNumber(waiting: Waiting): Promise<void> {
    waiting.send = { ...waiting.send, ...unnumbered }
    waiting.maybeRan = false
    return this.#sync(waiting)
  }

  /** Stores a call durably. Its number must be on disk before the call is sent, because a power loss could otherwise make it run twice. */
  #sync(waiting: Waiting): Promise<void> {
    this.#synced = waiting
    return this.#init.store(waiting)
  }

  #isTooOld({ attempts, send }: Waiting): boolean {
    const { now, startedAt, limits } = this.#init
    const since = Math.min(Math.max(send.at, this.#heldAt), send.at + heldMsMax)
    return hasExpired({ attempts, ageMs: now() - since, uptimeMs: now() - startedAt }, limits)
  }

  #warn({ send, attempts }: Waiting, error: unknown, message: string): void {
    const { peer, className, version, method } = send
    const code = error instanceof CallError ? error.code : undefined
    this.#init.log.warn({ peer, class: className, version, method, attempts, code }, message)
  }
}

function noteError(waiting: Waiting, { code, detail }: CallError): void {
  const isFromAuthor = code === 'Disallowed' || code === 'Failed'
  waiting.lastError = code
  waiting.reason = ((isFromAuthor ? detail.reason : undefined) ?? detail.message).slice(0, reasonCharactersMax)
  if (code === 'Disallowed') waiting.wasDisallowed = true
}

/** Notes whether a refused call may have run, and returns the cause of its dead letter. */
function noteRefusal(waiting: Waiting, error: unknown): DeadLetterCause {
  if (!(error instanceof CallError)) return 'error'
  const { isStored, executed, http } = error.detail
  // A program reports an exception as `Failed` with a status from 500, and may have changed its data before.
  const isException = (http?.status ?? 0) >= 500
  // A stored error covers all attempts (§12).
  if (isStored === true) waiting.maybeRan = executed === 'unknown'
  waiting.maybeRan ||= isException
  return error.code === 'Failed' && !isException ? 'declined' : 'error'
}

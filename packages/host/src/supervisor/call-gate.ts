import { CallError, omitUndefined, toCallError } from '@instar/formats'
import type { Cancellation, Channel } from '@instar/rpc'
import type { CallHealthMonitor, HostCallHeader } from '@instar/driver'
import { type CallExpiryReason, CallQueue, type CallQueueLimits, type PendingCall } from './call-queue.js'

export type HostChannel = Pick<Channel, 'request'>

export interface CallGateInit {
  readonly limits: CallQueueLimits
  readonly now: () => number
  /** Refused callers are asked to retry after this time. */
  readonly retryAfterMs: number
  readonly onSucceeded?: (header: HostCallHeader, body: Uint8Array) => void
  readonly onFailed?: (header: HostCallHeader, error: CallError, elapsedMs: number) => void
  /** Counts the results and errors of each version. The peer uses these counts to evaluate a version's health (§15). */
  readonly health?: Pick<CallHealthMonitor, 'selectWindow' | 'recordResponse'> | undefined
}

const sendsMax = 2

/** The in-flight calls of a host process that has exited. They wait here until the cause of the exit is known. */
interface UnsettledCalls {
  readonly interrupted: Array<{ readonly call: PendingCall; readonly error: CallError }>
  /** Calls that timed out since the host last responded. The host may still be running them. */
  readonly overrun: HostCallHeader[]
  /** Why the host ended. Undefined until that is known. */
  ending: { readonly didCrashHost: (call: HostCallHeader) => boolean; readonly words: string } | undefined
}

const overrunMax = 64

/**
 * Passes calls from the peer's router to its host process. The gate has three main states:
 *
 * - *open*: calls go to one host.
 * - *holding*: calls wait in a queue while the peer replaces its host.
 * - *down*: calls are refused with a retry delay.
 *
 * Every call gets a result, or an error that says whether the call may have run.
 *
 * If a host exits, or hands a call back without running it, the gate resends the call to the next host. A call is resent only once, because
 * it might crash every host. A call that may already have run is resent only if it belongs to a session, because sessions detect duplicates
 * (§12).
 */
export class CallGate {
  readonly #init: CallGateInit
  readonly #queue: CallQueue
  #state: CallGate['state'] = 'down'
  #host: HostChannel | undefined
  #order = 0
  #running = 0
  readonly #count = { total: 0, cut: 0, resent: 0, heldTotal: 0, refused: 0 }
  readonly #unsettledCalls = new WeakMap<HostChannel, UnsettledCalls>()

  constructor(init: CallGateInit) {
    this.#init = init
    this.#queue = new CallQueue(init.limits, init.now, (call, why) => this.#rejectExpired(call, why))
  }

  get state(): 'open' | 'holding' | 'down' | 'closed' {
    return this.#state
  }

  call(header: HostCallHeader, body: Uint8Array, signal: Cancellation): Promise<Uint8Array> {
    this.#count.total++
    return new Promise((resolve, reject) =>
      this.#accept({
        order: ++this.#order,
        header,
        body,
        signal,
        arrivedAt: this.#init.now(),
        sends: 0,
        executed: 'no',
        resolve,
        reject
      })
    )
  }

  hold(): void {
    if (this.#state !== 'closed') this.#state = 'holding'
  }

  /** Sends the queued calls to `host` in arrival order, followed by all new calls. */
  open(host: HostChannel): void {
    if (this.#state === 'closed') return
    this.#state = 'open'
    this.#host = host
    for (const call of this.#queue.clear()) this.#send(call, host)
  }

  /** Refuses new calls, because no host is running or starting. Calls in the queue stay there until they expire. */
  markDown(): void {
    if (this.#state === 'closed') return
    this.#state = 'down'
    this.#host = undefined
  }

  /**
   * Decides the outcome of the calls that were running when `host` exited. Calls that caused the exit fail. Other calls are resent if
   * resending is safe.
   */
  handleHostExit(host: HostChannel, didCrashHost: (call: HostCallHeader) => boolean, words: string): void {
    const unsettled = this.#unsettledOf(host)
    unsettled.ending = { didCrashHost, words }
    for (const { call, error } of unsettled.interrupted.splice(0)) this.#settle(call, host, error, unsettled.ending)
  }

  /**
   * Returns the calls that may have been running when `host` exited, one per caller and method. A call that has timed out may still have
   * been running, so it is included if the host has not responded to any call since that timeout.
   */
  listInFlightCalls(host: HostChannel): readonly HostCallHeader[] {
    const { interrupted, overrun } = this.#unsettledOf(host)
    const each = new Map<string, HostCallHeader>()
    for (const header of [...interrupted.map(({ call }) => call.header), ...overrun])
      each.set(`${header.revision} ${header.method} ${header.caller}`, header)
    return [...each.values()]
  }

  /** Refuses all calls from now on. The gate cannot be opened again. */
  close(): void {
    this.markDown()
    this.#state = 'closed'
    for (const call of this.#queue.clear()) call.reject(this.#createUpgradingError(call, 'the peer is stopping'))
  }

  counters() {
    const { calls: held, bytes: heldBytes } = this.#queue
    return { ...this.#count, running: this.#running, held, heldBytes }
  }

  #unsettledOf(host: HostChannel): UnsettledCalls {
    let unsettled = this.#unsettledCalls.get(host)
    if (unsettled === undefined) {
      unsettled = { interrupted: [], overrun: [], ending: undefined }
      this.#unsettledCalls.set(host, unsettled)
    }
    return unsettled
  }

  #createUpgradingError(call: PendingCall, message: string): CallError {
    return new CallError('Upgrading', { message, executed: call.executed, retryAfterMs: this.#init.retryAfterMs })
  }

  #rejectExpired(call: PendingCall, why: CallExpiryReason): void {
    const { executed, header } = call
    if (why === 'age')
      call.reject(
        this.#createUpgradingError(
          call,
          `${header.className}.${header.method} was held for ${this.#init.limits.ageMaxMs} ms`
        )
      )
    else
      call.reject(
        new CallError('DeadlineExceeded', {
          message: `${header.className}.${header.method} was held while its ${why === 'deadline' ? 'deadline passed' : 'caller disconnected'}`,
          executed
        })
      )
  }

  #holdOrRefuse(call: PendingCall): void {
    if (call.signal.aborted) {
      this.#rejectExpired(call, 'cancelled')
    } else if (this.#queue.hold(call)) {
      this.#count.heldTotal++
    } else {
      this.#count.refused++
      call.reject(
        this.#createUpgradingError(call, 'the peer is switching versions, and its queue of waiting calls is full')
      )
    }
  }

  #accept(call: PendingCall): void {
    if (this.#state === 'open' && this.#host !== undefined) {
      this.#send(call, this.#host)
    } else if (this.#state === 'holding') {
      this.#holdOrRefuse(call)
    } else {
      this.#count.refused++
      call.reject(this.#createUpgradingError(call, 'no host process is serving calls at this peer'))
    }
  }

  #send(call: PendingCall, to: HostChannel): void {
    const { now, health } = this.#init
    const delayMs = now() - call.arrivedAt
    const remainingMs = call.header.remainingMs - delayMs
    if (remainingMs < 1) {
      this.#rejectExpired(call, 'deadline')
      return
    }
    this.#running++
    const sentAt = call.arrivedAt + delayMs
    const unsettled = this.#unsettledOf(to)
    if (call.sends++ > 0) this.#count.resent++
    // Copy the header only if it must change. Most calls are sent immediately and unchanged.
    const isRepeat = call.executed === 'unknown'
    const header =
      delayMs < 1 && !isRepeat
        ? call.header
        : { ...call.header, remainingMs, ...omitUndefined({ isRepeat: isRepeat || undefined }) }
    const window = health?.selectWindow(header)
    to.request(header, call.body, { signal: call.signal }).then(
      result => {
        this.#running--
        if (unsettled.overrun.length > 0) unsettled.overrun.length = 0
        health?.recordResponse(window, header, now() - sentAt)
        call.resolve(result)
        this.#init.onSucceeded?.(header, call.body)
      },
      (thrown: unknown) => {
        this.#running--
        const error = toCallError(thrown)
        const elapsedMs = now() - sentAt
        const { isStored, http } = error.detail
        // `isStored` marks an error that the host returned from its stored results, because the call was a duplicate. The original call was
        // already counted, so do not count the error again.
        if (isStored !== true)
          health?.recordResponse(window, header, elapsedMs, { code: error.code, status: http?.status })
        this.#handleFailure(call, to, error, elapsedMs)
      }
    )
  }

  #handleFailure(call: PendingCall, from: HostChannel, error: CallError, elapsedMs: number): void {
    if (error.code === 'Unreachable') {
      // The host's socket has closed, so the host's exit event will follow. Stop sending calls to this host now.
      if (this.#state === 'open' && this.#host === from) this.markDown()
      const { interrupted, ending } = this.#unsettledOf(from)
      if (ending === undefined) interrupted.push({ call, error })
      else this.#settle(call, from, error, ending)
      return
    }
    this.#init.onFailed?.(call.header, error, elapsedMs)
    if (error.code === 'Upgrading') {
      this.#resendOrFail(call, from, error)
      return
    }
    if (error.code === 'DeadlineExceeded') {
      const { overrun } = this.#unsettledOf(from)
      if (overrun.length < overrunMax) overrun.push(call.header)
    }
    call.reject(this.#withExecutionStatus(call, error))
  }

  #settle(call: PendingCall, from: HostChannel, error: CallError, ending: NonNullable<UnsettledCalls['ending']>): void {
    if (!ending.didCrashHost(call.header)) {
      this.#resendOrFail(call, from, error)
      return
    }
    const { className, method } = call.header
    const message = `${className}.${method} crashed its host process: ${ending.words}`
    call.reject(new CallError('OutOfContract', { message, executed: 'unknown' }))
  }

  /** Resends or fails a call that got no response, because its host process either handed it back unexecuted or exited. */
  #resendOrFail(call: PendingCall, from: HostChannel, error: CallError): void {
    const hostEnded = error.code === 'Unreachable'
    if (error.detail.executed === 'unknown') {
      call.executed = 'unknown'
      this.#count.cut++
    }
    const changing = this.#state === 'holding' || (this.#state === 'open' && this.#host !== from)
    const untouched = error.detail.executed === 'no' && call.executed === 'no'
    const repeatable = untouched || call.header.session !== undefined
    if (call.sends < sendsMax && repeatable && (changing || (hostEnded && this.#state === 'down'))) {
      if (this.#state === 'open' && this.#host !== undefined) this.#send(call, this.#host)
      else this.#holdOrRefuse(call)
    } else {
      call.reject(
        hostEnded
          ? this.#createUpgradingError(call, 'the host ended while the call was running')
          : this.#withRetryTime(this.#withExecutionStatus(call, error))
      )
    }
  }

  /** If an earlier host may have run the call, the final error must not say that the call was not executed. */
  #withExecutionStatus(call: PendingCall, error: CallError): CallError {
    if (call.executed === 'no' || error.detail.executed !== 'no' || error.detail.isStored === true) return error
    return new CallError(error.code, { ...error.detail, executed: 'unknown' })
  }

  #withRetryTime(error: CallError): CallError {
    if (error.detail.retryAfterMs !== undefined) return error
    return new CallError(error.code, { ...error.detail, retryAfterMs: this.#init.retryAfterMs })
  }
}

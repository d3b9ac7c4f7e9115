import type { CallError } from '@instar/formats'
import type { Cancellation } from '@instar/rpc'
import type { HostCallHeader } from '@instar/driver'

/**
 * Limits for calls that wait while the peer replaces its host process. A call that exceeds a limit fails with `Upgrading` and a retry
 * delay.
 */
export type CallQueueLimits = Readonly<Record<keyof typeof defaultCallQueueLimits, number>>

/** The default limits are high enough for any normal host switch, and low enough to protect the peer from overload. */
export const defaultCallQueueLimits = Object.freeze({
  /** The maximum number of waiting calls. */
  callsMax: 10_000,
  /** The maximum total size of the bodies of all waiting calls, in bytes. */
  bytesMax: 64 * 1024 * 1024,
  /** How long a call may wait. */
  ageMaxMs: 30_000
})

/** A call that has no response yet. The peer tries each call on at most two host processes. */
export interface PendingCall {
  /** The position in the order of arrival. Waiting calls are sent in this order. */
  readonly order: number
  readonly header: HostCallHeader
  readonly body: Uint8Array
  readonly signal: Cancellation
  readonly arrivedAt: number
  sends: number
  /** Whether the call has run. It is `unknown` if a host exited without responding to the call. */
  executed: 'no' | 'unknown'
  readonly resolve: (result: Uint8Array) => void
  readonly reject: (error: CallError) => void
}

export type CallExpiryReason = 'age' | 'deadline' | 'cancelled'

/** The calls that wait for a host, oldest first. */
export class CallQueue {
  readonly #limits: CallQueueLimits
  readonly #now: () => number
  readonly #onExpired: (call: PendingCall, why: CallExpiryReason) => void
  readonly #held: PendingCall[] = []
  readonly #release = new Map<PendingCall, () => void>()
  #bytes = 0

  /**
   * @param onExpired - runs when a call leaves the queue without being sent: it waited too long, its deadline passed, or its caller cancelled
   * it
   */
  constructor(
    limits: CallQueueLimits,
    now: () => number,
    onExpired: (call: PendingCall, why: CallExpiryReason) => void
  ) {
    this.#limits = limits
    this.#now = now
    this.#onExpired = onExpired
  }

  /** Adds a call. @returns false if the queue would exceed a limit */
  hold(call: PendingCall): boolean {
    if (this.#held.length >= this.#limits.callsMax || this.#bytes + call.body.byteLength > this.#limits.bytesMax)
      return false
    // Insert in arrival order, because a call that a host handed back may be older than the queued calls.
    let at = this.#held.length
    while (at > 0 && (this.#held[at - 1] as PendingCall).order > call.order) at--
    this.#held.splice(at, 0, call)
    this.#bytes += call.body.byteLength
    this.#scheduleExpiry(call)
    return true
  }

  get calls(): number {
    return this.#held.length
  }

  get bytes(): number {
    return this.#bytes
  }

  clear(): readonly PendingCall[] {
    const all = this.#held.splice(0)
    all.forEach(this.#releaseCall)
    return all
  }

  readonly #releaseCall = (call: PendingCall): void => {
    this.#bytes -= call.body.byteLength
    this.#release.get(call)?.()
    this.#release.delete(call)
  }

  #scheduleExpiry(call: PendingCall): void {
    const untilDeadlineMs = call.arrivedAt + call.header.remainingMs - this.#now()
    const expire = (why: CallExpiryReason) => (): void => {
      const at = this.#held.indexOf(call)
      if (at >= 0) this.#held.splice(at, 1)
      this.#releaseCall(call)
      this.#onExpired(call, why)
    }
    const timer =
      untilDeadlineMs <= this.#limits.ageMaxMs
        ? setTimeout(expire('deadline'), Math.max(0, untilDeadlineMs))
        : setTimeout(expire('age'), this.#limits.ageMaxMs)
    const cancelled = expire('cancelled')
    call.signal.addEventListener('abort', cancelled, { once: true })
    this.#release.set(call, () => {
      clearTimeout(timer)
      call.signal.removeEventListener('abort', cancelled)
    })
  }
}

import { type CallError, setAndEvictOldest } from '@instar/formats'
import type { CallHeader } from '@instar/rpc'
import { isBuiltInMethod } from '@instar/simulator-runtime/codec'

/** A call that the object of a member retries until this peer upgrades. Later calls of that member wait behind it. */
export interface WaitingCall {
  readonly peer: string
  /** Undefined if the member could not even open its session. */
  readonly method: string | undefined
  readonly version: number
  readonly reason: string
  readonly waitedMs: number
}

interface Rejection extends Omit<WaitingCall, 'waitedMs'> {
  readonly session: string
  readonly firstMs: number
  readonly lastMs: number
}

const rejectionsMax = 64
/** After one rejection, the sender may still succeed with another contract. */
const waitedMsMin = 1000
/** The outbox retries at least every 30 seconds. */
const silenceMsMax = 75_000

/** Tells the receiver's operator about calls that wait in the outboxes of other members (§9). */
export class WaitingCallLog {
  readonly #monoMs: () => number
  /** The last rejection for each member and method. */
  readonly #rejections = new Map<string, Rejection>()

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs
  }

  /** Records the outcome of a member's call. Another outcome ends the waits of the same session, and of the same method and version. */
  add(peer: string, { hops = 0, session = '', method, version }: CallHeader, error?: CallError): void {
    if (hops === 0 || (error === undefined && this.#rejections.size === 0)) return
    const key = `${peer} ${method}`
    if (error?.detail.retryAfterMs === undefined || (error.code !== 'NotYet' && error.code !== 'Disallowed')) {
      for (const [id, each] of this.#rejections)
        if (each.peer === peer && (each.session === session || (id === key && each.version === version)))
          this.#rejections.delete(id)
      return
    }
    const lastMs = this.#monoMs()
    const last = this.#rejections.get(key)
    const firstMs = last !== undefined && lastMs - last.lastMs < silenceMsMax ? last.firstMs : lastMs
    const call = { peer, version, method: isBuiltInMethod(method) ? undefined : method }
    const reason = error.detail.reason ?? error.detail.message
    setAndEvictOldest(this.#rejections, key, { ...call, session, reason, firstMs, lastMs }, rejectionsMax)
  }

  /** Lists the calls that are still being retried, longest wait first. */
  list(): WaitingCall[] {
    const nowMs = this.#monoMs()
    return [...this.#rejections.values()]
      .filter(({ firstMs, lastMs }) => lastMs - firstMs >= waitedMsMin && nowMs - lastMs < silenceMsMax)
      .map(({ firstMs, lastMs, session: _, ...call }) => ({ ...call, waitedMs: lastMs - firstMs }))
      .sort((a, b) => b.waitedMs - a.waitedMs)
  }
}

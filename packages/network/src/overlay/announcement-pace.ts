export interface AnnouncementRates {
  /** How many urgent changes can be announced in a minute (§13: 12). A commit is urgent, for example. */
  readonly urgentPerMinute: number
  /** The minimum interval between announcements of non-urgent changes (§13: 10 s). Changes within one interval are combined. */
  readonly coalesceMs: number
}

export const defaultRates: AnnouncementRates = { urgentPerMinute: 12, coalesceMs: 10_000 }

/** Limits how often a peer sends announcements. The caller supplies the current time. */
export class AnnouncementRateLimiter {
  readonly #rates: AnnouncementRates
  #tokens: number
  #filledAtMs: number
  #sentAtMs = -Infinity

  constructor(rates: AnnouncementRates, nowMs: number) {
    this.#rates = rates
    this.#tokens = rates.urgentPerMinute
    this.#filledAtMs = nowMs
  }

  /** Returns how long a change has to wait. 0 if it can be announced now. */
  waitMs(urgent: boolean, nowMs: number): number {
    this.#refill(nowMs)
    if (!urgent) return Math.max(0, this.#sentAtMs + this.#rates.coalesceMs - nowMs)
    return this.#tokens >= 1 ? 0 : Math.ceil((1 - this.#tokens) * this.#msPerToken())
  }

  recordSent(urgent: boolean, nowMs: number): void {
    this.#refill(nowMs)
    if (urgent) this.#tokens = Math.max(0, this.#tokens - 1)
    this.#sentAtMs = nowMs
  }

  #refill(nowMs: number): void {
    const earned = Math.max(0, nowMs - this.#filledAtMs) / this.#msPerToken()
    this.#tokens = Math.min(this.#rates.urgentPerMinute, this.#tokens + earned)
    this.#filledAtMs = nowMs
  }

  #msPerToken(): number {
    return 60_000 / this.#rates.urgentPerMinute
  }
}

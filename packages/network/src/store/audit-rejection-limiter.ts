import { setAndEvictOldest, TokenBucket } from '@instar/formats'
import type { AuditEntry } from './audit-line.js'

/**
 * Logging of rejected documents is rate-limited to a burst of 16 lines, then one line every 5 minutes. A constant attack adds only about 40
 * MB a year.
 */
const burstLinesMax = 16
const refillMs = 5 * 60_000
/** Within this interval, identical rejections (same sender, same reason) are logged only once. */
const duplicateWindowMs = 3_600_000
const keysMax = 256
const codesMax = 16

/**
 * Rate-limits the audit log's entries about rejected documents: the first few get a line each, and the rest are only counted. The limit
 * stops an attacker from filling the disk or burying other entries with millions of invalid documents.
 */
export class AuditRejectionLimiter {
  readonly #now: () => number
  readonly #loggedAtMs = new Map<string, number>()
  readonly #lines: TokenBucket
  #suppressedCount = 0
  readonly #codes = new Map<string, number>()

  constructor(now: () => number) {
    this.#now = now
    this.#lines = new TokenBucket(1000 / refillMs, burstLinesMax, now())
  }

  /**
   * Returns the log entry for a rejected document. If the rate limit has suppressed earlier rejections, an entry with their count comes
   * first. Returns no entries if the rate limit suppresses this rejection.
   */
  record(from: string, code: string, detail: string): readonly AuditEntry[] {
    const nowMs = this.#now()
    const key = `${from} ${code}`
    const shownAtMs = this.#loggedAtMs.get(key)
    if ((shownAtMs !== undefined && Math.abs(nowMs - shownAtMs) < duplicateWindowMs) || !this.#lines.take(1, nowMs)) {
      this.#countSuppressed(code)
      return []
    }
    setAndEvictOldest(this.#loggedAtMs, key, nowMs, keysMax)
    return [...this.takeSuppressedSummary(), { event: 'refused', from, code, detail }]
  }

  /** Returns an entry with the number of rejections suppressed since the last report, and resets that count. Empty if none was suppressed. */
  takeSuppressedSummary(): readonly AuditEntry[] {
    if (this.#suppressedCount === 0) return []
    const entry: AuditEntry = {
      event: 'refusedMore',
      count: this.#suppressedCount,
      codes: Object.fromEntries(this.#codes)
    }
    this.#suppressedCount = 0
    this.#codes.clear()
    return [entry]
  }

  #countSuppressed(code: string): void {
    this.#suppressedCount++
    if (this.#codes.has(code) || this.#codes.size < codesMax) this.#codes.set(code, (this.#codes.get(code) ?? 0) + 1)
  }
}

import type { CallErrorCode } from '@instar/core'

interface VersionCounts {
  readonly calls: number
  readonly disallowed: number
  /**
   * The number of calls that failed because of a fault in the service. Excludes caller mistakes, errors declared in the contract, and
   * retryable errors.
   */
  readonly errors: number
}

const errors: ReadonlySet<CallErrorCode> = new Set([
  'OutOfContract',
  'OutgoingCallInCommand',
  'SessionLost',
  'AnswerTooOld',
  'DeadlineExceeded'
])

/** Counts the calls to each version and their results since the peer started. */
export class CallCounters {
  readonly #versions = new Map<number, { calls: number; disallowed: number; errors: number }>()
  readonly #codes: Partial<Record<CallErrorCode, number>> = {}

  answered(version: number): void {
    this.#of(version).calls++
  }

  /** @param version undefined if this peer does not know the called version */
  failed(version: number | undefined, code: CallErrorCode): void {
    this.#codes[code] = (this.#codes[code] ?? 0) + 1
    if (version === undefined) return
    const counts = this.#of(version)
    counts.calls++
    if (code === 'Disallowed') counts.disallowed++
    else if (errors.has(code)) counts.errors++
  }

  perVersion(): Readonly<Record<string, VersionCounts>> {
    return Object.fromEntries([...this.#versions].map(([version, counts]) => [version, { ...counts }]))
  }

  perCode(): Readonly<Partial<Record<CallErrorCode, number>>> {
    return { ...this.#codes }
  }

  #of(version: number): { calls: number; disallowed: number; errors: number } {
    const known = this.#versions.get(version)
    if (known !== undefined) return known
    const counts = { calls: 0, disallowed: 0, errors: 0 }
    this.#versions.set(version, counts)
    return counts
  }
}

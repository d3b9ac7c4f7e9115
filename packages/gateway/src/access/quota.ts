import { CallError } from '@instar/formats'

/** Limits a resource that callers share. One caller can use at most half of it, so that it cannot lock out the others. */
export class CallerQuota {
  readonly #resourceName: string
  readonly #max: number
  readonly #used = new Map<string, number>()
  #total = 0

  /** @param what - a plural noun that names the resource in error messages */
  constructor(what: string, max: number) {
    this.#resourceName = what
    this.#max = max
  }

  /** Returns an error if the caller uses more than half of the resource, or if all callers together exceed the limit. */
  errorIfExceeded(caller: string): CallError | undefined {
    if (this.#total <= this.#max && (this.#used.get(caller) ?? 0) <= this.#max / 2) return undefined
    const message = `This peer has too many ${this.#resourceName}. Send fewer requests at once.`
    return new CallError('Busy', { message, retryAfterMs: 1000 })
  }

  /** Adds `amount` to the caller's usage. A negative amount releases the resource. */
  add(caller: string, amount: number): void {
    this.#total += amount
    const used = (this.#used.get(caller) ?? 0) + amount
    if (used === 0) this.#used.delete(caller)
    else this.#used.set(caller, used)
  }
}

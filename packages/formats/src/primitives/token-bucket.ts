/**
 * A rate limiter that allows `perSecond` tokens per second, and bursts of up to `atOnce`. The caller supplies the current time. If the
 * clock goes back, no tokens are added.
 */
export class TokenBucket {
  readonly #perSecond: number
  readonly #capacity: number
  #tokens: number
  #filledAtMs: number

  constructor(perSecond: number, atOnce: number, nowMs: number) {
    this.#perSecond = perSecond
    this.#capacity = atOnce
    this.#tokens = atOnce
    this.#filledAtMs = nowMs
  }

  /** Takes the tokens, or returns false if there are too few. */
  take(count: number, nowMs: number): boolean {
    this.#refill(nowMs)
    if (this.#tokens < count) return false
    this.#tokens -= count
    return true
  }

  /** Takes the tokens even if the balance goes negative. @returns the milliseconds until the deficit is refilled */
  spend(count: number, nowMs: number): number {
    this.#refill(nowMs)
    this.#tokens -= count
    return this.#tokens >= 0 ? 0 : Math.ceil((-this.#tokens / this.#perSecond) * 1000)
  }

  /** Whether the bucket has refilled to its capacity, so that it behaves like a new bucket. */
  isFull(nowMs: number): boolean {
    this.#refill(nowMs)
    return this.#tokens >= this.#capacity
  }

  #refill(nowMs: number): void {
    const earned = (Math.max(0, nowMs - this.#filledAtMs) / 1000) * this.#perSecond
    this.#tokens = Math.min(this.#capacity, this.#tokens + earned)
    this.#filledAtMs = nowMs
  }
}

export interface TokenBucketsInit {
  readonly perSecond: number
  readonly atOnce: number
  readonly now: () => number
  readonly keysMax?: number
}

/**
 * One token bucket per key. When there are too many keys, full buckets are dropped first, because a full bucket is identical to a new one.
 * If there are still too many keys, the oldest bucket is dropped.
 */
export class TokenBuckets {
  readonly #init: TokenBucketsInit
  readonly #buckets = new Map<string, TokenBucket>()

  constructor(init: TokenBucketsInit) {
    this.#init = init
  }

  /** Takes tokens from the key's bucket, or returns false if it has too few. */
  take(key: string, count = 1): boolean {
    return this.#getOrCreateBucket(key).take(count, this.#init.now())
  }

  /** Takes tokens from the key's bucket even if the bucket's balance goes negative. @returns the milliseconds until the deficit is refilled */
  spend(key: string, count: number): number {
    return this.#getOrCreateBucket(key).spend(count, this.#init.now())
  }

  #getOrCreateBucket(key: string): TokenBucket {
    const known = this.#buckets.get(key)
    if (known !== undefined) return known
    const { perSecond, atOnce, now, keysMax = 1000 } = this.#init
    if (this.#buckets.size >= keysMax) this.#evictBuckets(now())
    const bucket = new TokenBucket(perSecond, atOnce, now())
    this.#buckets.set(key, bucket)
    return bucket
  }

  #evictBuckets(nowMs: number): void {
    for (const [key, bucket] of this.#buckets) if (bucket.isFull(nowMs)) this.#buckets.delete(key)
    const first = this.#buckets.keys().next().value
    if (this.#buckets.size >= (this.#init.keysMax ?? 1000) && first !== undefined) this.#buckets.delete(first)
  }
}

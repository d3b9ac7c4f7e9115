/** Creates a token-bucket rate limiter. The returned function consumes one token, or returns false if the bucket is empty. */
export function createRate(init: {
  readonly perSecond: number
  /** Capacity of the bucket: the largest burst. */
  readonly atOnce: number
  /** Returns the current time in milliseconds, from a monotonic clock. */
  readonly now: () => number
}): () => boolean {
  const { perSecond, atOnce, now } = init
  let tokens = atOnce
  let countedAt = now()
  return () => {
    const time = now()
    tokens = Math.min(atOnce, tokens + ((time - countedAt) / 1000) * perSecond)
    countedAt = time
    if (tokens < 1) return false
    tokens--
    return true
  }
}

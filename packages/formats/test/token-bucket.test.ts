import { expect, test } from 'vitest'
import { TokenBucket, TokenBuckets } from '../src/primitives/token-bucket.js'

test('allows a burst, and a fixed rate after it', () => {
  const bucket = new TokenBucket(2, 5, 0)
  const taken = (nowMs: number) => Array.from({ length: 20 }, () => bucket.take(1, nowMs)).filter(Boolean).length
  expect([taken(0), taken(1000), taken(60_000)]).toEqual([5, 2, 5])
})

test('returns how long to wait after more tokens were spent than available', () => {
  const bucket = new TokenBucket(100, 50, 0)
  expect(bucket.spend(50, 0)).toBe(0)
  expect(bucket.spend(25, 0)).toBe(250)
  expect(bucket.spend(0, 250)).toBe(0)
})

test('gains no tokens when the clock is set back', () => {
  const bucket = new TokenBucket(1, 1, 10_000)
  expect(bucket.take(1, 10_000)).toBe(true)
  expect(bucket.take(1, 0)).toBe(false)
})

test('keeps one bucket for each key, and drops full ones first when there are too many', () => {
  let nowMs = 0
  const buckets = new TokenBuckets({ perSecond: 1, atOnce: 2, now: () => nowMs, keysMax: 3 })
  expect(['a', 'a', 'a', 'b'].map(key => buckets.take(key))).toEqual([true, true, false, true])
  // After a second, bucket `b` is full again and is dropped. Bucket `a` is still refilling.
  nowMs = 1000
  buckets.take('c')
  buckets.take('d')
  expect(buckets.take('a', 2)).toBe(false)
  buckets.take('e')
  buckets.take('f')
  // No bucket is full, so the oldest bucket is dropped.
  expect(buckets.take('a', 2)).toBe(true)
})

// Two neighbours compare their rosters by stamps, which are short identifiers of announcements. They take up to three steps, and stop as
// soon as they agree: one hash of all stamps, one hash for each bucket of stamps, and the stamps of the buckets that differ.

import { hash } from 'node:crypto'
import { crc32 } from 'node:zlib'

/** Identifies an announcement by its peer, epoch and sequence number, and says whether that peer is up. */
export type Stamp = readonly [peer: string, epoch: number, seq: number, isLive: boolean]

export const bucketsMax = 1024
const stampsPerBucket = 8

/** Returns the number of buckets for a roster of this size. */
export function bucketCountFor(stampCount: number): number {
  return Math.min(bucketsMax, Math.floor(stampCount / stampsPerBucket) + 1)
}

export function bucketOf(peer: string, bucketCount: number): number {
  return crc32(peer) % bucketCount
}

/** Returns a hash for each bucket. The order of the stamps does not matter. */
export function digestOf(stamps: readonly Stamp[], bucketCount: number): string[] {
  if (bucketCount === 1) return [hashStamps(stamps)]
  const buckets = Map.groupBy(stamps, stamp => bucketOf(stamp[0], bucketCount))
  return Array.from({ length: bucketCount }, (_, index) => hashStamps(buckets.get(index) ?? []))
}

/** Returns one hash for a set of stamps, such as a bucket. Their order does not matter. */
export function hashStamps(stamps: readonly Stamp[]): string {
  const lines = stamps.map(stamp => `${stamp[0]} ${stamp[1]} ${stamp[2]} ${stamp[3]}`).sort()
  return hash('sha256', lines.join('\n'), 'base64url').slice(0, 12)
}

/** The two roster digests that a hello message can carry: one hash in total, or one for each bucket. Each is computed on demand, and only once. */
export class Digests {
  readonly #stamps: readonly Stamp[]
  #whole: string[] | undefined
  #byBucket: string[] | undefined

  constructor(stamps: readonly Stamp[]) {
    this.#stamps = stamps
  }

  whole(): string[] {
    return (this.#whole ??= digestOf(this.#stamps, 1))
  }

  byBucket(): string[] {
    return (this.#byBucket ??= digestOf(this.#stamps, bucketCountFor(this.#stamps.length)))
  }
}

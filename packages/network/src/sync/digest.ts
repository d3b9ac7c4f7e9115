// Two neighbours compare their rosters by roster stamps. The comparison has up to three steps, and stops as soon as the rosters match.
// First they compare one hash of all stamps, then one hash for each bucket of stamps, and finally the stamps in the buckets that differ.

import { hash } from 'node:crypto'
import { crc32 } from 'node:zlib'

/** Identifies an announcement by its peer, epoch and sequence number, and says whether that peer is up. */
export type RosterStamp = readonly [peer: string, epoch: number, seq: number, isLive: boolean]

export const rosterBucketsMax = 1024
const stampsPerBucket = 8

/** Returns the number of buckets for a roster of this size. */
export function computeRosterBucketCount(stampCount: number): number {
  return Math.min(rosterBucketsMax, Math.floor(stampCount / stampsPerBucket) + 1)
}

export function computeRosterBucketIndex(peer: string, bucketCount: number): number {
  return crc32(peer) % bucketCount
}

/** Splits the roster stamps into buckets, and returns one hash for each bucket. The order of the stamps does not matter. */
export function computeRosterDigest(stamps: readonly RosterStamp[], bucketCount: number): string[] {
  if (bucketCount === 1) return [hashRosterStamps(stamps)]
  const buckets = Map.groupBy(stamps, stamp => computeRosterBucketIndex(stamp[0], bucketCount))
  return Array.from({ length: bucketCount }, (_, index) => hashRosterStamps(buckets.get(index) ?? []))
}

/** Returns one hash for a set of roster stamps, such as those of one bucket. The order of the stamps does not matter. */
export function hashRosterStamps(stamps: readonly RosterStamp[]): string {
  const lines = stamps.map(stamp => `${stamp[0]} ${stamp[1]} ${stamp[2]} ${stamp[3]}`).sort()
  return hash('sha256', lines.join('\n'), 'base64url').slice(0, 12)
}

/** The two roster digests that a hello message can carry: one hash in total, or one for each bucket. Each is computed on demand, and only once. */
export class RosterDigests {
  readonly #stamps: readonly RosterStamp[]
  #whole: string[] | undefined
  #byBucket: string[] | undefined

  constructor(stamps: readonly RosterStamp[]) {
    this.#stamps = stamps
  }

  whole(): string[] {
    return (this.#whole ??= computeRosterDigest(this.#stamps, 1))
  }

  byBucket(): string[] {
    return (this.#byBucket ??= computeRosterDigest(this.#stamps, computeRosterBucketCount(this.#stamps.length)))
  }
}

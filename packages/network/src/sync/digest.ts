// Two neighbours compare their rosters in three steps, and stop as soon as they agree: one hash of all stamps, one hash for each bucket of
// stamps, and the stamps of the buckets that differ.

import { createHash } from 'node:crypto'
import { crc32 } from 'node:zlib'

/** Identifies an announcement by its peer, epoch and sequence number, and says whether that peer is up. */
export type Stamp = readonly [peer: string, epoch: number, seq: number, isLive: boolean]

export const bucketsMax = 1024
const stampsPerBucket = 8

/** Returns into how many buckets a roster of this size is divided. */
export function bucketCountFor(stampCount: number): number {
  return Math.min(bucketsMax, Math.floor(stampCount / stampsPerBucket) + 1)
}

export function bucketOf(peer: string, bucketCount: number): number {
  return crc32(peer) % bucketCount
}

/** Returns a hash for each bucket. The order of the stamps does not matter. */
export function digestOf(stamps: readonly Stamp[], bucketCount: number): string[] {
  const buckets = Map.groupBy(stamps, ([peer]) => bucketOf(peer, bucketCount))
  return Array.from({ length: bucketCount }, (_, index) => {
    const lines = (buckets.get(index) ?? []).map(stamp => stamp.join(' ')).sort()
    return createHash('sha256').update(lines.join('\n')).digest('base64url').slice(0, 12)
  })
}

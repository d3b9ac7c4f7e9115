// The limits of a command's writes. A write beyond them throws `Failed`, because callers decide most sizes, and a caller must not be able to
// make a version look unhealthy. Transforms, sweeps and rollbacks have no limits, so a larger entry that is already stored never stops them.

import type { defaultHostLimits } from '../default-limits.js'
import { Failed } from '../definition/call-refusal.js'

/** The limits of one entry, and of all writes of one command. */
export type WriteLimits = Pick<
  typeof defaultHostLimits,
  | 'stateKeyBytesMax'
  | 'stateValueBytesMax'
  | 'indexRowsMax'
  | 'indexRowBytesMax'
  | 'commandWritesMax'
  | 'commandWriteBytesMax'
>

/** @param place names the collection, or `ctx.state`. @throws Failed if the key or the value is too large */
export function assertEntryWithinLimits(limits: WriteLimits, place: string, keyBytes: number, value: Buffer): void {
  if (keyBytes > limits.stateKeyBytesMax)
    throw new Failed(
      `a key of ${place} has ${keyBytes} bytes, but at most ${limits.stateKeyBytesMax} are allowed: use a shorter key, such as a hash`
    )
  if (value.byteLength > limits.stateValueBytesMax)
    throw new Failed(
      `a value of ${place} has ${value.byteLength} bytes, but at most ${limits.stateValueBytesMax} are allowed: split it into several entries`
    )
}

/** @throws Failed if the index rows of one entry are too many or too large */
export function assertRowsWithinLimits(limits: WriteLimits, collection: string, rows: number, bytes: number): void {
  if (rows > limits.indexRowsMax)
    throw new Failed(
      `an entry of ${collection} has ${rows} index rows, but at most ${limits.indexRowsMax} are allowed: split its list into several entries`
    )
  if (bytes > limits.indexRowBytesMax)
    throw new Failed(
      `the index rows of an entry of ${collection} have ${bytes} bytes, but at most ${limits.indexRowBytesMax} are allowed: index shorter fields`
    )
}

export function createTooManyWritesError({ commandWritesMax, commandWriteBytesMax }: WriteLimits): Failed {
  return new Failed(
    `a command may write at most ${commandWritesMax} entries and index rows, with ${commandWriteBytesMax} bytes in total: split the work into several commands, for example with clear({ limit })`
  )
}

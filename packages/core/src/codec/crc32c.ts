/**
 * The Castagnoli polynomial in reversed bit order. Like CRC-32, it detects every burst of errors up to 32 bits long. In short records, it
 * detects more double errors than CRC-32.
 */
const polynomial = 0x82f63b78

/** The number of bytes processed per step. Each byte position has its own lookup table. */
const stride = 8
const tableSize = 256

/** All tables in one array. Table n contains the effect of a byte that is followed by n more bytes. */
const tables = new Int32Array(stride * tableSize)
for (let byte = 0; byte < tableSize; byte++) {
  let remainder = byte
  for (let following = 0; following < stride; following++) {
    for (let bit = 0; bit < 8; bit++) remainder = remainder & 1 ? (remainder >>> 1) ^ polynomial : remainder >>> 1
    tables[following * tableSize + byte] = remainder
  }
}

/**
 * Returns the CRC-32C checksum of all parts together, as an unsigned 32-bit number. It detects accidental damage, but not deliberate
 * changes.
 */
export function crc32c(...parts: readonly Uint8Array[]): number {
  let remainder = -1
  for (const part of parts) remainder = advance(remainder, part)
  return ~remainder >>> 0
}

// The loop processes several bytes per step, which is six times as fast as one byte per step. Speed matters because a whole state is
// checksummed before it is opened. All indexes below are in range.
/* oxlint-disable typescript/no-non-null-assertion */
function advance(remainder: number, bytes: Uint8Array): number {
  const t = tables
  let at = 0
  for (const end = bytes.length - (bytes.length % stride); at < end; at += stride) {
    const first = remainder ^ (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24))
    remainder =
      t[0x700 | (first & 0xff)]! ^
      t[0x600 | ((first >>> 8) & 0xff)]! ^
      t[0x500 | ((first >>> 16) & 0xff)]! ^
      t[0x400 | (first >>> 24)]! ^
      t[0x300 | bytes[at + 4]!]! ^
      t[0x200 | bytes[at + 5]!]! ^
      t[0x100 | bytes[at + 6]!]! ^
      t[bytes[at + 7]!]!
  }
  for (; at < bytes.length; at++) remainder = (remainder >>> 8) ^ t[(remainder ^ bytes[at]!) & 0xff]!
  return remainder
}

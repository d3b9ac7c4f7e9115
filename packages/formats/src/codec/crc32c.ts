import castagnoli from 'crc-32/crc32c.js'

/**
 * Returns the CRC-32C checksum of all parts together, as an unsigned 32-bit number. It detects accidental damage, but not deliberate
 * changes.
 */
export function crc32c(...parts: readonly Uint8Array[]): number {
  return parts.reduce((sum, part) => castagnoli.buf(part, sum), 0) >>> 0
}

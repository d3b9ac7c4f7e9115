import { sha256 as digest } from '@noble/hashes/sha2.js'
import { concat, fromString, toString } from 'uint8arrays'

/** Returns the SHA-256 hash of all parts together, as 64 hexadecimal digits. Strings are encoded as UTF-8. */
export function sha256Hex(...parts: ReadonlyArray<Uint8Array | string>): string {
  return toHex(digest(concat(parts.map(part => (typeof part === 'string' ? fromString(part, 'utf8') : part)))))
}

/** Returns the bytes as lower-case hexadecimal digits. */
export function toHex(bytes: Uint8Array): string {
  return toString(bytes, 'base16')
}

/**
 * Converts hexadecimal digits to bytes.
 * @throws if the text is not hexadecimal
 */
export function fromHex(hex: string): Uint8Array {
  return fromString(hex, 'base16')
}

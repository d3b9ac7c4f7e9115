import { isUtf8 } from 'node:buffer'

/**
 * Reads and writes one text field of call headers. It caches the last text and its encoding, because consecutive calls usually have the
 * same class, method, caller and session.
 */
export class TextField {
  readonly #encoding: 'utf8' | 'hex'
  readonly #assertValid: (text: string) => void
  #read: Converted | undefined
  #written: Converted | undefined

  /** @param assertValid validates a text before it is written, and throws if the text is invalid */
  constructor(encoding: 'utf8' | 'hex', assertValid: (text: string) => void) {
    this.#encoding = encoding
    this.#assertValid = assertValid
  }

  /** Reads `length` bytes as text. Returns undefined for invalid UTF-8. The caller must do the bounds check. */
  read(source: Uint8Array, at: number, length: number): string | undefined {
    if (this.#read?.bytes.length !== length || !startsWith(source, at, this.#read.bytes)) {
      const bytes = Buffer.from(source.subarray(at, at + length))
      // Reject invalid UTF-8. Each invalid byte would decode to a three-byte replacement character, which could make the text too long to
      // forward.
      if (this.#encoding === 'utf8' && !isUtf8(bytes)) return undefined
      this.#read = { text: bytes.toString(this.#encoding), bytes }
    }
    return this.#read.text
  }

  /** Writes the text and returns the number of bytes written. */
  write(target: Uint8Array, at: number, text: string): number {
    if (this.#written?.text !== text) {
      this.#assertValid(text)
      this.#written = { text, bytes: Buffer.from(text, this.#encoding) }
    }
    const { bytes } = this.#written
    for (let i = 0; i < bytes.length; i++) target[at + i] = bytes[i] as number
    return bytes.length
  }
}

interface Converted {
  readonly text: string
  readonly bytes: Uint8Array
}

function startsWith(source: Uint8Array, at: number, bytes: Uint8Array): boolean {
  for (let i = 0; i < bytes.length; i++) if (source[at + i] !== bytes[i]) return false
  return true
}

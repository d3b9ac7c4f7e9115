import { createCipheriv, hash, type Cipheriv } from 'node:crypto'
import type { ObjectContext } from '../definition/context.js'

/** The size of a seed. */
export const seedBytes = 32
/** The limit of one draw is that of the Web Crypto API. */
const drawBytesMax = 65_536
/** Each call of the cipher is expensive, so the stream computes at least this many bytes at once. */
const blockBytes = 256

/** A cryptographic stream of random values: the key stream of AES-256 in counter mode. The values reveal nothing about the seed. */
export class RandomStream implements Pick<ObjectContext, 'random' | 'randomBytes' | 'randomUUID'> {
  readonly #cipher: Cipheriv
  #unread: Buffer = Buffer.alloc(0)
  #offset = 0

  /** @param offset the number of bytes to skip */
  constructor(seed: Uint8Array, offset = 0) {
    // Each request has its own key, so the counter can begin at zero.
    this.#cipher = createCipheriv('aes-256-ctr', seed, Buffer.alloc(16))
    this.#take(offset)
  }

  /** The number of bytes that were drawn or skipped. */
  get offset(): number {
    return this.#offset
  }

  random(): number {
    const bytes = this.#take(8)
    return ((bytes.readUInt32BE(0) >>> 11) * 2 ** 32 + bytes.readUInt32BE(4)) / 2 ** 53
  }

  randomBytes(size: number): Buffer {
    if (!Number.isInteger(size) || size < 0 || size > drawBytesMax)
      throw new RangeError(`ctx.randomBytes got the size ${size}: pass a whole number from 0 to ${drawBytesMax}`)
    // The result needs its own memory, or its `buffer` would expose other draws.
    const bytes = Buffer.alloc(size)
    bytes.set(this.#take(size))
    return bytes
  }

  randomUUID(): string {
    const bytes = this.#take(16)
    // These bits are the version and the variant (RFC 9562).
    bytes[6] = (bytes.readUInt8(6) & 0x0f) | 0x40
    bytes[8] = (bytes.readUInt8(8) & 0x3f) | 0x80
    return bytes.toString('hex').replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  }

  #take(size: number): Buffer {
    if (this.#unread.length < size)
      this.#unread = Buffer.concat([this.#unread, this.#cipher.update(Buffer.alloc(Math.max(size, blockBytes)))])
    const taken = this.#unread.subarray(0, size)
    this.#unread = this.#unread.subarray(size)
    this.#offset += size
    return taken
  }
}

/** Turns a number into a seed, so that a test can repeat its random values. Such a seed is not secret. */
export function toTestSeed(number: number): Uint8Array {
  return hash('sha256', String(number), 'buffer')
}

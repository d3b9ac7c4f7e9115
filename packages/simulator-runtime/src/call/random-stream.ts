import { hash, randomBytes } from 'node:crypto'
import type { ObjectContext } from '../definition/context.js'

const seedBytes = 32
/** The most random bytes that one call can request. The Web Crypto API has the same limit. */
const drawBytesMax = 65_536
const blockBytes = 64
/**
 * The input for hashing one block: the seed and a counter. It is allocated outside Node's shared buffer pool. Otherwise other buffers from
 * that pool could expose the seed.
 */
const hashInput = Buffer.alloc(seedBytes + 4)

/**
 * A cryptographic stream of random values, which reveal nothing about the seed. Each block is the SHA-512 hash of the seed and a counter
 * (MGF1, RFC 8017). Creating a cipher instead would take much longer than a short request.
 */
export class RandomStream implements Pick<ObjectContext, 'random' | 'randomBytes' | 'randomUUID'> {
  readonly #seed: Uint8Array
  #offset: number
  #block: Buffer | undefined

  /** @param offset the number of bytes to skip */
  constructor(seed: Uint8Array, offset = 0) {
    this.#seed = seed
    this.#offset = offset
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
    return this.#take(size)
  }

  randomUUID(): string {
    const bytes = this.#take(16)
    // Set the version and variant bits of the UUID (RFC 9562).
    bytes[6] = (bytes.readUInt8(6) & 0x0f) | 0x40
    bytes[8] = (bytes.readUInt8(8) & 0x3f) | 0x80
    return bytes.toString('hex').replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  }

  #take(size: number): Buffer {
    // Allocate separate memory for the result. Otherwise its `buffer` property would expose other random bytes.
    const bytes = Buffer.alloc(size)
    for (let i = 0; i < size; i++, this.#offset++) {
      const index = this.#offset % blockBytes
      if (this.#block === undefined || index === 0) this.#block = this.#computeBlock()
      bytes[i] = this.#block.readUInt8(index)
    }
    return bytes
  }

  #computeBlock(): Buffer {
    hashInput.set(this.#seed)
    hashInput.writeUInt32BE(Math.floor(this.#offset / blockBytes), seedBytes)
    return hash('sha512', hashInput, 'buffer')
  }
}

/** A pool of seeds that are not used yet. Each call of the system's random generator is expensive, so one call creates many seeds. */
let unusedSeeds: Buffer = Buffer.alloc(0)

/** Returns a new secret seed of 256 bits. */
export function createSecretSeed(): Uint8Array {
  if (unusedSeeds.length === 0) unusedSeeds = randomBytes(128 * seedBytes)
  const seed = unusedSeeds.subarray(0, seedBytes)
  unusedSeeds = unusedSeeds.subarray(seedBytes)
  return seed
}

/** Turns a number into a seed, so that a test can reproduce its random values. Such a seed is not secret. */
export function toTestSeed(number: number): Uint8Array {
  return hash('sha256', String(number), 'buffer')
}

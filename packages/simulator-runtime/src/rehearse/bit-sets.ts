// Sets that let the count judge every entry of a large state in little memory.

import { hashText } from '@instar/formats'

/** A set of small whole numbers, with one bit for each. */
export class BitSet {
  #bytes: Uint8Array

  constructor(size = 1024) {
    this.#bytes = new Uint8Array(Math.ceil(size / 8))
  }

  add(number: number): void {
    const at = Math.floor(number / 8)
    if (at >= this.#bytes.length) {
      const grown = new Uint8Array(2 * at)
      grown.set(this.#bytes)
      this.#bytes = grown
    }
    this.#bytes[at] = (this.#bytes[at] ?? 0) | (1 << (number % 8))
  }

  has(number: number): boolean {
    return ((this.#bytes[Math.floor(number / 8)] ?? 0) & (1 << (number % 8))) !== 0
  }
}

const filterLimits = { bitsMin: 2 ** 20, bitsMax: 2 ** 29, bitsPerByte: 128, hashes: 4 }

/** A Bloom filter of texts, in several kinds. It never misses a text that it has, and rarely claims one that it lacks. */
export class TextFilter<Kind extends string> {
  readonly #size: number
  readonly #bits: BitSet

  /** @param bytes the size of the data from which the texts come */
  constructor(bytes: number) {
    const { bitsMin, bitsMax, bitsPerByte } = filterLimits
    this.#size = Math.min(bitsMax, Math.max(bitsMin, bitsPerByte * bytes))
    this.#bits = new BitSet(this.#size)
  }

  add(kind: Kind, text: string): void {
    for (const bit of this.#locate(kind, text)) this.#bits.add(bit)
  }

  has(kind: Kind, text: string): boolean {
    return this.#locate(kind, text).every(bit => this.#bits.has(bit))
  }

  #locate(kind: Kind, text: string): number[] {
    const [first, step] = [hashText(`${kind} ${text}`), hashText(`${text} ${kind}`)]
    const bits: number[] = []
    for (let i = 0; i < filterLimits.hashes; i++) bits.push((first + i * step) % this.#size)
    return bits
  }
}

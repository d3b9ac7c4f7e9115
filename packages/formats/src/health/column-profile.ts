// Numbers cannot show where data has gone. So the count also takes a *profile* of each column, which identifies its values by their
// hashes. Without a profile, the count recognises no move, and gives no hint.

/** A summary of the filled cells of a column. Hashes are integers below `hashRange`, and only those of one database system are comparable. */
export interface ColumnProfile extends ColumnHead {
  /** The sum of the hashes of all cells, modulo `hashRange`. If values move between two columns, one sum falls by as much as the other rises. */
  readonly checksum: number
  /** Each hash below `sampledBelow` that occurs in the column, with its number of cells. So two columns sample the same values. */
  readonly sample: ReadonlyArray<readonly [hash: number, cells: number]>
  readonly sampledBelow: number
}

/** The part of a profile that describes only the first `profileLimits.cells` filled cells. */
export interface ColumnHead {
  readonly cells: number
  /** The number of different values. */
  readonly distinct: number
  /** The number of cells with the most frequent value. */
  readonly commonest: number
  /** The number of cells that match `plainPattern`. */
  readonly plain: number
  /**
   * The most frequent matches of `prefixPattern` among the texts, each with its number of cells. These are stored values, so they must not
   * leave the peer (R23).
   */
  readonly prefixes: ReadonlyArray<readonly [prefix: string, cells: number]>
}

/** The number of possible hashes. */
export const hashRange = 2 ** 32

/** The limits that keep a profile small. */
export const profileLimits = {
  cells: 10_000,
  prefixes: 20
}

/** Matches counters, flags and other short values, which are equal in unrelated tables. JavaScript, PostgreSQL and MariaDB read it alike. */
export const plainPattern = '^(.{1,3}|[0-9]{1,9}|true|false)$'

/** Matches the first word of a text with the separators around it, such as `_transient_`. JavaScript, PostgreSQL and MariaDB read it alike. */
export const prefixPattern = '^[_.:/-]{0,4}[A-Za-z0-9]{1,40}[_.:/-]?'

/** Whether a text from an untrusted count is a whole match of `prefixPattern`. Such a text is safe in a terminal and in a quoted argument. */
export function isPrefix(text: string): boolean {
  return new RegExp(`${prefixPattern}$`).test(text)
}

/** Returns how many hashes to sample in each of this many columns, so that all samples together stay small. */
export function chooseSampleSize(columns: number): number {
  return Math.max(8, Math.min(256, Math.floor(500_000 / columns)))
}

/** Returns a hash below `hashRange`. It is FNV-1a with the final mix of MurmurHash3, so that similar texts get unrelated hashes. */
export function hashText(text: string): number {
  let hash = 0x811c9dc5
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193)
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35)
  return (hash ^ (hash >>> 16)) >>> 0
}

const [plainValue, firstWord] = [new RegExp(plainPattern), new RegExp(prefixPattern)]

/** Counts and profiles one column from a stream of its filled cells. Its memory use does not grow with the column. */
export class ColumnProfiler {
  readonly #sampleSize: number
  readonly #head = new Map<number, number>()
  readonly #prefixes = new Map<string, number>()
  readonly #sample = new Map<number, number>()
  #sampledBelow = hashRange
  #filled = 0
  #plain = 0
  #checksum = 0
  #varies = false

  constructor(sampleSize = chooseSampleSize(1)) {
    this.#sampleSize = sampleSize
  }

  /** Adds a filled cell. Equal values must have equal texts. */
  add(text: string): void {
    const hash = hashText(text)
    this.#varies ||= this.#filled > 0 && !this.#head.has(hash)
    this.#checksum = (this.#checksum + hash) % hashRange
    if (++this.#filled <= profileLimits.cells) {
      increment(this.#head, hash)
      if (plainValue.test(text)) this.#plain++
      const prefix = firstWord.exec(text)?.[0]
      if (prefix !== undefined) increment(this.#prefixes, prefix)
    }
    if (hash < this.#sampledBelow) increment(this.#sample, hash)
    while (this.#sample.size > this.#sampleSize) {
      this.#sampledBelow = Math.floor(this.#sampledBelow * 0.75)
      for (const each of this.#sample.keys()) if (each >= this.#sampledBelow) this.#sample.delete(each)
    }
  }

  /** Returns the fields of a `ColumnInventory`, except for the name. */
  finish(): { filled: number; varies: boolean; profile?: ColumnProfile } {
    if (this.#filled === 0) return { filled: 0, varies: false }
    const repeated = [...this.#prefixes].filter(([, cells]) => cells > 1).sort((a, b) => b[1] - a[1])
    const profile = {
      cells: Math.min(this.#filled, profileLimits.cells),
      distinct: this.#head.size,
      commonest: Math.max(...this.#head.values()),
      plain: this.#plain,
      prefixes: repeated.slice(0, profileLimits.prefixes),
      checksum: this.#checksum,
      sample: [...this.#sample],
      sampledBelow: this.#sampledBelow
    }
    return { filled: this.#filled, varies: this.#varies, profile }
  }
}

function increment<Key>(counts: Map<Key, number>, key: Key): void {
  counts.set(key, (counts.get(key) ?? 0) + 1)
}

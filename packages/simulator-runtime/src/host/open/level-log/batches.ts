/** One batch in LevelDB's log. Its operations are numbered consecutively, starting at `sequence`. */
export interface LoggedBatch {
  readonly sequence: number
  readonly operations: readonly LoggedOperation[]
}

type LoggedOperation =
  | { readonly type: 'put'; readonly key: Buffer; readonly value: Buffer }
  | { readonly type: 'del'; readonly key: Buffer }

const headerBytes = 12

/** @throws RangeError if the bytes are not a batch */
export function parseBatch(record: Buffer): LoggedBatch {
  const sequence = Number(record.readBigUInt64LE(0))
  const count = record.readUInt32LE(8)
  const reader = new ByteReader(record, headerBytes)
  const operations = Array.from({ length: count }, (): LoggedOperation => {
    const isPut = reader.byte() === 1
    const key = reader.bytes()
    return isPut ? { type: 'put', key, value: reader.bytes() } : { type: 'del', key }
  })
  return { sequence, operations }
}

/** Reads LevelDB's encodings: bytes, varints and length-prefixed strings. */
export class ByteReader {
  readonly #record: Buffer
  #at: number

  constructor(record: Buffer, from: number) {
    this.#record = record
    this.#at = from
  }

  get ended(): boolean {
    return this.#at >= this.#record.length
  }

  byte(): number {
    return this.#record.readUInt8(this.#at++)
  }

  number(): number {
    let value = 0
    for (let factor = 1; ; factor *= 128) {
      const next = this.byte()
      value += (next & 127) * factor
      if (next < 128) {
        // LevelDB always writes the shortest varint, so a trailing zero byte means corruption.
        if (next === 0 && factor > 1) throw new RangeError('a number that is longer than necessary')
        return value
      }
    }
  }

  take(length: number): Buffer {
    if (this.#at + length > this.#record.length) throw new RangeError('a string that is longer than its record')
    const found = this.#record.subarray(this.#at, this.#at + length)
    this.#at += length
    return found
  }

  bytes(): Buffer {
    return this.take(this.number())
  }
}

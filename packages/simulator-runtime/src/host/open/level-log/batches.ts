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
  const reader = readerOf(record, headerBytes)
  const operations = Array.from({ length: count }, (): LoggedOperation => {
    const isPut = reader.byte() === 1
    const key = reader.bytes()
    return isPut ? { type: 'put', key, value: reader.bytes() } : { type: 'del', key }
  })
  return { sequence, operations }
}

/** Reads LevelDB's encodings: bytes, varints and length-prefixed strings. */
export function readerOf(record: Buffer, from: number) {
  let at = from
  const byte = (): number => record.readUInt8(at++)
  const number = (): number => {
    let value = 0
    for (let factor = 1; ; factor *= 128) {
      const next = byte()
      value += (next & 127) * factor
      if (next < 128) {
        // LevelDB always writes the shortest varint, so a trailing zero byte means corruption.
        if (next === 0 && factor > 1) throw new RangeError('a number that is longer than necessary')
        return value
      }
    }
  }
  const take = (length: number): Buffer => {
    if (at + length > record.length) throw new RangeError('a string that is longer than its record')
    const found = record.subarray(at, at + length)
    at += length
    return found
  }
  return {
    byte,
    number,
    take,
    bytes: (): Buffer => take(number()),
    get ended(): boolean {
      return at >= record.length
    }
  }
}

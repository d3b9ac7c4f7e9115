import { InFlightMap, invariant } from '@instar/core'
import { toBytes, type ByteKey, type Layer } from '../state/layer.js'
import type { Database } from '../state/merged-entries.js'

/** A database entry with the records of several requests. Its value is a sequence of `u48 seq | u32 length | record`. */
interface Group {
  readonly key: ByteKey
  /** The number of records that are still needed. */
  needed: number
}

const groupSuffix = '+'
const memberHeadBytes = 10
/** A group larger than this gets no more records. Groups must stay small, because a single needed record keeps its whole group on disk. */
const groupBytesMax = 16 * 1024
const nameAt = 2
const nameEnd = 34

/**
 * Decides in which database entries the records of one session are stored. The records of commands that are written in the same batch
 * share one entry, because LevelDB's cost depends mostly on the number of entries.
 */
export class RecordGroups {
  readonly #session: string
  /** The group that holds each request's record. A request that is not listed has a database entry of its own. */
  readonly #groups = new InFlightMap<number, Group>()
  #newest: Group | undefined
  /** The buffer behind the value of the newest group, with room for more records. */
  #room: Buffer | undefined

  constructor(session: string) {
    this.#session = session
  }

  /** Registers a record that was found in the database. Call it in the order of the keys. */
  found(seq: number, key: ByteKey): void {
    if (key.endsWith(groupSuffix)) this.#join(seq, this.#newest?.key === key ? this.#newest : { key, needed: 0 })
  }

  keyOf(seq: number): ByteKey {
    return this.#groups.get(seq)?.key ?? `s!${this.#session}!${seq.toString(16).padStart(14, '0')}`
  }

  read(db: Database, seq: number): Buffer | undefined {
    const key = this.keyOf(seq)
    const value = db.getSync(toBytes(key))
    return value && recordsIn(key, value).find(([each]) => each === seq)?.[1]
  }

  /**
   * Adds a request's record to `layer`. The request must have no earlier record.
   *
   * @param nextBatch the writes that wait for the next batch. The caller must commit `layer` before any other code runs.
   */
  append(seq: number, record: Buffer, layer: Layer, nextBatch: Layer): void {
    const newest = this.#newest
    const waiting = (newest && nextBatch.get(newest.key)) ?? undefined
    const continues = newest !== undefined && waiting !== undefined && waiting.byteLength < groupBytesMax
    const group = continues ? newest : { key: this.keyOf(seq) + groupSuffix, needed: 0 }
    const start = continues ? waiting.byteLength : 0
    const end = start + memberHeadBytes + record.byteLength
    if (!continues || this.#room === undefined || this.#room.byteLength < end) {
      this.#room = Buffer.allocUnsafe(start + end)
      if (continues) this.#room.set(waiting)
    }
    writeMember(this.#room, start, seq, record)
    layer.entries.set(group.key, this.#room.subarray(0, end))
    this.#join(seq, group)
  }

  /** Deletes a record. A group is deleted once all of its records have been deleted. */
  delete(seq: number, layer: Layer): void {
    const group = this.#groups.get(seq)
    if (group === undefined || --group.needed === 0) layer.entries.set(this.keyOf(seq), null)
    this.#groups.delete(seq)
  }

  /** Frees the buffer, which is needed only while the session has running requests. */
  shrink(): void {
    this.#room = undefined
  }

  #join(seq: number, group: Group): void {
    group.needed++
    this.#groups.set(seq, group)
    this.#newest = group
  }
}

type NumberedRecord = readonly [seq: number, record: Buffer]

export function sessionOf(key: ByteKey): string {
  return key.slice(nameAt, nameEnd)
}

/**
 * Returns the records of a database entry. @throws if the entry is truncated. Ignoring the missing records would let their requests run
 * again.
 */
export function recordsIn(key: ByteKey, value: Buffer): readonly NumberedRecord[] {
  if (!key.endsWith(groupSuffix)) return [[Number.parseInt(key.slice(nameEnd + 1), 16), value]]
  const records: NumberedRecord[] = []
  let at = 0
  while (at + memberHeadBytes <= value.byteLength) {
    const end = at + memberHeadBytes + value.readUInt32BE(at + 6)
    records.push([value.readUIntBE(at, 6), value.subarray(at + memberHeadBytes, end)])
    at = end
  }
  invariant(at > 0 && at === value.byteLength, 'a group of stored answers is complete')
  return records
}

/** The reverse of {@link recordsIn}. */
export function toEntryValue(key: ByteKey, records: readonly NumberedRecord[]): Buffer {
  const toMember = ([seq, record]: NumberedRecord): Buffer =>
    key.endsWith(groupSuffix)
      ? writeMember(Buffer.allocUnsafe(memberHeadBytes + record.byteLength), 0, seq, record)
      : record
  return Buffer.concat(records.map(toMember))
}

function writeMember(target: Buffer, at: number, seq: number, record: Buffer): Buffer {
  target.writeUIntBE(seq, at, 6)
  target.writeUInt32BE(record.byteLength, at + 6)
  target.set(record, at + memberHeadBytes)
  return target
}

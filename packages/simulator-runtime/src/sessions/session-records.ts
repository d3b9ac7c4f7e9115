import { CallError, defined, isCallErrorCode, type CallErrorDetail, InFlightMap, invariant } from '@instar/core'
import type { Database } from '@instar/disk/level'
import { encodeValue, decodeFields } from '../codec/codec.js'
import type { EncodedAnswer, ResponseHead } from '../host-types.js'
import { Layer, type ByteKey, toBytes } from '../state/layer.js'
import { storedEntries, partsOf } from '../state/merged-entries.js'

export type Outcome = EncodedAnswer | CallError

export interface RecordHead {
  /** When this record was written, the caller had received the responses to all requests below this sequence number. */
  readonly doneBelow: number
  /** A counter that increases whenever any session is used. After a restart, it shows which session was used most recently. */
  readonly use: number
}

/** The status that a session record stores for a request: that it has begun, or its outcome. */
export type Content =
  | readonly [kind: 'opened' | 'begun' | 'undone']
  | readonly [kind: 'answer', answer: Uint8Array, head?: ResponseHead]
  /** The response was too large to store. Instar 0.2.0 wrote its hash into the second field, which no release reads. */
  | readonly [kind: 'digest', unused: string, bytes: number]
  | readonly [kind: 'error', code: string, detail: Record<string, unknown>]

/** The stored record of one request. Format: `u48 doneBelow | u48 use | MessagePack [version, method, ...content]`. */
interface SessionRecord extends RecordHead {
  /** The object's version when the request ran. After a rollback, it identifies the requests whose effects were lost (§8). */
  readonly version: number
  readonly method: string
  readonly content: Content
}

/** The key range of all session records. Upgrades replace only object states, which lie outside this range, so sessions survive upgrades. */
const recordSpace = { lower: 's!', lowerInside: true, upper: 's"', upperInside: false }
const headBytes = 12
/** The maximum length of a stored error text. It matches the limit that `encodeFailure` in the rpc package applies when sending errors. */
const textCharactersMax = 1000

export function encodeRecord({ doneBelow, use, version, method, content }: SessionRecord): Buffer {
  const body = encodeValue([version, method, ...content])
  const record = Buffer.allocUnsafe(headBytes + body.byteLength)
  record.writeUIntBE(doneBelow, 0, 6)
  record.writeUIntBE(use, 6, 6)
  record.set(body, headBytes)
  return record
}

/**
 * Converts a request's outcome to the content of its session record.
 * @param responseBytesMax if the response is longer, only its length is stored
 */
export function contentOf(outcome: Outcome, answerBytesMax: number): Content {
  if (outcome instanceof CallError) return ['error', outcome.code, plainDetail(outcome.detail)]
  if (outcome.byteLength > answerBytesMax) return ['digest', '', outcome.byteLength]
  return outcome.head === undefined ? ['answer', outcome] : ['answer', outcome, outcome.head]
}

/**
 * Returns the stored outcome of a request that the caller has retried. If the record cannot be read, returns an error, because the request
 * must not run again.
 */
export function outcomeIn(record: Buffer | undefined, method: string): Outcome {
  const [, ranMethod, kind, first, second] = bodyOf(record)
  if (kind === undefined) return tooOld('its record cannot be read')
  if (ranMethod !== method) {
    return new CallError('InvalidInput', { message: `this number was used for ${String(ranMethod)} before` })
  }
  if (kind === 'answer' && first instanceof Uint8Array)
    return second === undefined ? first : Object.assign(first, { head: second as ResponseHead })
  if (kind === 'error' && typeof first === 'string' && isCallErrorCode(first)) {
    return new CallError(first, { ...(second as CallErrorDetail), isStored: true })
  }
  if (kind === 'begun') return tooOld('it was interrupted')
  if (kind === 'undone') return tooOld('its effects were lost when this peer rolled back to an earlier state')
  return tooOld(`its answer of ${String(second)} bytes was too large to keep`, answerTooLarge)
}

export async function eachRecord(
  db: Database,
  onRecord: (session: string, seq: number, head: RecordHead, key: ByteKey) => void
): Promise<void> {
  await eachEntry(db, (key, value) => {
    for (const [seq, record] of recordsIn(key, value)) onRecord(sessionOf(key), seq, headOf(record), key)
  })
}

async function eachEntry(db: Database, onEntry: (key: ByteKey, value: Buffer) => void): Promise<void> {
  for await (const part of partsOf(storedEntries(db, recordSpace, { reverse: false, limit: -1 }), 1000))
    for (const [key, value] of part) onEntry(key, value)
}

/**
 * Returns the writes that mark stored responses as undone, for the requests whose effects a rollback loses. A retry of such a request gets
 * an error. Rerunning the request is not safe, because it would repeat its calls to other peers.
 * @param version the version that the peer rolls back to. Responses from later versions are marked.
 */
export async function undoneAnswers(db: Database, version: number): Promise<Layer> {
  const layer = new Layer()
  const marked = (record: Buffer): Buffer => {
    const [ranAt, method, kind] = bodyOf(record)
    if ((kind !== 'answer' && kind !== 'digest') || !(Number(ranAt) > version)) return record
    return encodeRecord({ ...headOf(record), version: Number(ranAt), method: String(method), content: ['undone'] })
  }
  await eachEntry(db, (key, value) => {
    const records = recordsIn(key, value).map(([seq, record]) => [seq, marked(record)] as const)
    const next = toEntryValue(key, records)
    if (!next.equals(value)) layer.entries.set(key, next)
  })
  return layer
}

/** The `reason` of an `AnswerTooOld` error whose response was too large to store. Only this reason proves that the request has taken effect. */
export const answerTooLarge = 'answerTooLarge'

export function tooOld(why: string, reason?: string): CallError {
  const message = `the request ran before: ${why}`
  return new CallError('AnswerTooOld', { message, executed: 'unknown', ...defined({ reason }) })
}

function headOf(record: Buffer): RecordHead {
  if (record.byteLength < headBytes) return { doneBelow: 1, use: 0 }
  return { doneBelow: record.readUIntBE(0, 6), use: record.readUIntBE(6, 6) }
}

function bodyOf(record: Buffer | undefined): readonly unknown[] {
  return record === undefined ? [] : decodeFields(record.subarray(headBytes))
}

function plainDetail(detail: CallErrorDetail): Record<string, unknown> {
  const known = Object.entries(detail).filter(([, value]) => value !== undefined)
  return Object.fromEntries(
    known.map(([name, value]) => [name, typeof value === 'string' ? value.slice(0, textCharactersMax) : value])
  )
}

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
  /** The buffer that backs the value of the newest group. It has spare capacity for more records. */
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

function sessionOf(key: ByteKey): string {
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

/** Encodes session records as the value of one database entry. It is the inverse of {@link recordsIn}. */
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

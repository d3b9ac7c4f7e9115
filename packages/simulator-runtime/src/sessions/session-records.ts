import {
  CallError,
  type CallErrorDetail,
  InFlightMap,
  invariant,
  isCallErrorCode,
  omitUndefined
} from '@instar/formats'
import type { StateDatabase } from '../state/database.js'
import { decodeRecordFields, encodeValue } from '../codec/codec.js'
import { otherHeadersReason } from '../codec/value-call.js'
import type { EncodedCallResult, HeaderBinding, HeadersDigest, HttpResponseHead } from '../host-types.js'
import { type ByteKey, byteKeyToBuffer, WriteLayer } from '../state/write-layer.js'
import { iterateEntryChunks, iterateStoredEntries } from '../state/merged-entries.js'

export type SessionRequestOutcome = EncodedCallResult | CallError

export interface SessionRecordHeader {
  /** When this record was written, the caller had received the responses to all requests below this sequence number. */
  readonly doneBelow: number
  /** A counter that increases whenever any session is used. After a restart, it shows which session was used most recently. */
  readonly use: number
}

/** What a session record stores about a request: either the fact that the request has begun, or the request's outcome. */
export type SessionRecordContent =
  | readonly [kind: 'opened' | 'begun' | 'undone']
  | readonly [kind: 'answer', answer: Uint8Array, head?: HttpResponseHead]
  /** The response was too large to store. The second field is unused: Instar 0.2.0 wrote the response's hash there, but no release reads it. */
  | readonly [kind: 'digest', unused: string, bytes: number]
  | readonly [kind: 'error', code: string, detail: Record<string, unknown>]

/** The stored record of one request. Format: `u48 doneBelow | u48 use | MessagePack [version, method, ...content, readHeaders?]`. */
interface SessionRecord extends SessionRecordHeader {
  /** The object's version when the request ran. A rollback to an earlier version uses it to find the requests whose effects are lost (§8). */
  readonly version: number
  readonly method: string
  readonly content: SessionRecordContent
  /** The request headers to which the outcome belongs. They follow the content, which is then padded to three fields. */
  readonly readHeaders?: HeadersDigest | undefined
}

/** The key range of all session records. Upgrades replace only object states, which lie outside this range, so sessions survive upgrades. */
const sessionKeyRange = { lower: 's!', lowerInside: true, upper: 's"', upperInside: false }
const headBytes = 12
/** The maximum length of a stored error text. It matches the limit that `encodeCallError` in the rpc package applies when sending errors. */
const textCharactersMax = 1000

export function encodeSessionRecord({ doneBelow, use, version, method, content, readHeaders }: SessionRecord): Buffer {
  const fields: unknown[] = [version, method, ...content]
  const body = encodeValue(readHeaders === undefined ? fields : [...[...fields, undefined].slice(0, 5), readHeaders])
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
export function toSessionRecordContent(outcome: SessionRequestOutcome, responseBytesMax: number): SessionRecordContent {
  if (outcome instanceof CallError) return ['error', outcome.code, toStoredErrorDetail(outcome.detail)]
  if (outcome.byteLength > responseBytesMax) return ['digest', '', outcome.byteLength]
  return outcome.head === undefined ? ['answer', outcome] : ['answer', outcome, outcome.head]
}

/**
 * Returns the stored outcome of a request that the caller has retried. If the record cannot be read, returns an error, because the request
 * must not run again.
 */
export function extractStoredOutcome(
  record: Buffer | undefined,
  method: string,
  binding?: HeaderBinding
): SessionRequestOutcome {
  const [, ranMethod, kind, first, second, readHeaders] = decodeBody(record)
  if (kind === undefined) return createAnswerTooOldError('its record cannot be read')
  if (ranMethod !== method) {
    return new CallError('InvalidInput', { message: `this number was used for ${String(ranMethod)} before` })
  }
  // Another user has sent the same Idempotency-Key, and must not get the first user's outcome.
  if (readHeaders !== undefined && binding?.matches(readHeaders as HeadersDigest) === false) {
    const message = 'the request ran before with other headers'
    return new CallError('InvalidInput', { message, reason: otherHeadersReason, executed: 'unknown', isStored: true })
  }
  if (kind === 'answer' && first instanceof Uint8Array)
    return second === undefined ? first : Object.assign(first, { head: second as HttpResponseHead })
  if (kind === 'error' && typeof first === 'string' && isCallErrorCode(first)) {
    return new CallError(first, { ...(second as CallErrorDetail), isStored: true })
  }
  if (kind === 'begun') return createAnswerTooOldError('it was interrupted')
  if (kind === 'undone')
    return createAnswerTooOldError('its effects were lost when this peer rolled back to an earlier state')
  return createAnswerTooOldError(`its answer of ${String(second)} bytes was too large to keep`, responseTooLargeReason)
}

export async function forEachSessionRecord(
  db: StateDatabase,
  onRecord: (session: string, seq: number, head: SessionRecordHeader, key: ByteKey) => void
): Promise<void> {
  await forEachSessionEntry(db, (key, value) => {
    for (const [seq, record] of unpackSessionRecords(key, value))
      onRecord(sessionOf(key), seq, decodeHeader(record), key)
  })
}

async function forEachSessionEntry(db: StateDatabase, onEntry: (key: ByteKey, value: Buffer) => void): Promise<void> {
  for await (const part of iterateEntryChunks(
    iterateStoredEntries(db, sessionKeyRange, { reverse: false, limit: -1 }),
    1000
  ))
    for (const [key, value] of part) onEntry(key, value)
}

/**
 * Finds the requests whose effects a rollback loses, and returns the writes that mark their stored responses as undone. A retry of such a
 * request gets an error. Rerunning the request is not safe, because it would repeat its calls to other peers.
 * @param version the version that the peer rolls back to. Responses from later versions are marked.
 */
export async function markResponsesAsRolledBack(db: StateDatabase, version: number): Promise<WriteLayer> {
  const layer = new WriteLayer()
  const marked = (record: Buffer): Buffer => {
    const [ranAt, method, kind] = decodeBody(record)
    if ((kind !== 'answer' && kind !== 'digest') || !(Number(ranAt) > version)) return record
    return encodeSessionRecord({
      ...decodeHeader(record),
      version: Number(ranAt),
      method: String(method),
      content: ['undone']
    })
  }
  await forEachSessionEntry(db, (key, value) => {
    const records = unpackSessionRecords(key, value).map(([seq, record]) => [seq, marked(record)] as const)
    const next = packSessionRecords(key, records)
    if (!next.equals(value)) layer.entries.set(key, next)
  })
  return layer
}

/**
 * The `reason` that an `AnswerTooOld` error has if the original response was too large to store. Unlike the error's other reasons, this one
 * proves that the request has taken effect.
 */
export const responseTooLargeReason = 'answerTooLarge'

export function createAnswerTooOldError(why: string, reason?: string): CallError {
  const message = `the request ran before: ${why}`
  return new CallError('AnswerTooOld', { message, executed: 'unknown', ...omitUndefined({ reason }) })
}

function decodeHeader(record: Buffer): SessionRecordHeader {
  if (record.byteLength < headBytes) return { doneBelow: 1, use: 0 }
  return { doneBelow: record.readUIntBE(0, 6), use: record.readUIntBE(6, 6) }
}

function decodeBody(record: Buffer | undefined): readonly unknown[] {
  return record === undefined ? [] : decodeRecordFields(record.subarray(headBytes))
}

function toStoredErrorDetail(detail: CallErrorDetail): Record<string, unknown> {
  const known = Object.entries(detail).filter(([, value]) => value !== undefined)
  return Object.fromEntries(
    known.map(([name, value]) => [name, typeof value === 'string' ? value.slice(0, textCharactersMax) : value])
  )
}

/** A database entry with the records of several requests. Its value is a sequence of `u48 seq | u32 length | record`. */
interface RecordGroup {
  readonly key: ByteKey
  /** The number of records in this group that have not been deleted yet. */
  needed: number
}

const groupSuffix = '+'
const memberHeadBytes = 10
/**
 * Once a group is larger than this, no more records are added to it. Groups must stay small, because a group cannot be deleted while any of
 * its records is still needed.
 */
const groupBytesMax = 16 * 1024
const sessionNameStart = 2
const sessionNameEnd = 34

/**
 * Decides in which database entries the records of one session are stored. The records of commands that are written in the same batch
 * share one entry, because LevelDB's cost depends mostly on the number of entries.
 */
export class SessionRecordGrouper {
  readonly #session: string
  /**
   * Maps a request's sequence number to the group (a shared database entry) that holds its record. A request that is not listed has a
   * database entry of its own.
   */
  readonly #groups = new InFlightMap<number, RecordGroup>()
  #newest: RecordGroup | undefined
  /** The buffer that backs the value of the newest group. It has spare capacity for more records. */
  #buffer: Buffer | undefined

  constructor(session: string) {
    this.#session = session
  }

  /** Registers a record that was found in the database. Call it in the order of the keys. */
  register(seq: number, key: ByteKey): void {
    if (key.endsWith(groupSuffix)) this.#join(seq, this.#newest?.key === key ? this.#newest : { key, needed: 0 })
  }

  keyOf(seq: number): ByteKey {
    return this.#groups.get(seq)?.key ?? `s!${this.#session}!${seq.toString(16).padStart(14, '0')}`
  }

  read(db: StateDatabase, seq: number): Buffer | undefined {
    const key = this.keyOf(seq)
    const value = db.getSync(byteKeyToBuffer(key))
    return value && unpackSessionRecords(key, value).find(([each]) => each === seq)?.[1]
  }

  /**
   * Adds a request's record to `layer`. The request must have no earlier record.
   *
   * @param nextBatch the writes of earlier commands that are waiting to be stored. The record may be appended to a database entry among
   *   these writes. So the caller must commit `layer` before any other code runs.
   */
  append(seq: number, record: Buffer, layer: WriteLayer, nextBatch: WriteLayer): void {
    const newest = this.#newest
    const waiting = (newest && nextBatch.get(newest.key)) ?? undefined
    const continues = newest !== undefined && waiting !== undefined && waiting.byteLength < groupBytesMax
    const group = continues ? newest : { key: this.keyOf(seq) + groupSuffix, needed: 0 }
    const start = continues ? waiting.byteLength : 0
    const end = start + memberHeadBytes + record.byteLength
    if (!continues || this.#buffer === undefined || this.#buffer.byteLength < end) {
      this.#buffer = Buffer.allocUnsafe(start + end)
      if (continues) this.#buffer.set(waiting)
    }
    writeMember(this.#buffer, start, seq, record)
    layer.entries.set(group.key, this.#buffer.subarray(0, end))
    this.#join(seq, group)
  }

  /** Deletes a record. A group is deleted once all of its records have been deleted. */
  delete(seq: number, layer: WriteLayer): void {
    const group = this.#groups.get(seq)
    if (group === undefined || --group.needed === 0) layer.entries.set(this.keyOf(seq), null)
    this.#groups.delete(seq)
  }

  /** Frees the buffer, which is needed only while the session has running requests. */
  releaseBuffer(): void {
    this.#buffer = undefined
  }

  #join(seq: number, group: RecordGroup): void {
    group.needed++
    this.#groups.set(seq, group)
    this.#newest = group
  }
}

type NumberedRecord = readonly [seq: number, record: Buffer]

function sessionOf(key: ByteKey): string {
  return key.slice(sessionNameStart, sessionNameEnd)
}

/**
 * Returns the records of a database entry. @throws if the entry is truncated. Ignoring the missing records would let their requests run
 * again.
 */
export function unpackSessionRecords(key: ByteKey, value: Buffer): readonly NumberedRecord[] {
  if (!key.endsWith(groupSuffix)) return [[Number.parseInt(key.slice(sessionNameEnd + 1), 16), value]]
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

/** Encodes session records as the value of one database entry. It is the inverse of {@link unpackSessionRecords}. */
export function packSessionRecords(key: ByteKey, records: readonly NumberedRecord[]): Buffer {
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

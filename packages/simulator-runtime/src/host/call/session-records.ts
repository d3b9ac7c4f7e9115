import { hash } from 'node:crypto'
import { CallError, defined, isCallErrorCode, type CallErrorDetail } from '@instar/core'
import { decodeValue, encodeValue } from '../../codec/codec.js'
import { Layer, type ByteKey } from '../state/layer.js'
import { storedEntries, type Database } from '../state/merged-entries.js'
import { recordsIn, sessionOf, toEntryValue } from './record-groups.js'

export type Outcome = Uint8Array | CallError

export interface RecordHead {
  /** When this record was written, the caller had received the answers to all requests below this sequence number. */
  readonly doneBelow: number
  /** A counter that increases whenever any session is used. After a restart, it shows which session was used most recently. */
  readonly use: number
}

/** The status that a session record stores for a request: that it has begun, or its outcome. */
export type Content =
  | readonly [kind: 'opened' | 'begun' | 'undone']
  | readonly [kind: 'answer', answer: Uint8Array]
  | readonly [kind: 'digest', sha256: string, bytes: number]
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

/** @param answerBytesMax if the answer is longer, only its hash is stored */
export function contentOf(outcome: Outcome, answerBytesMax: number): Content {
  if (outcome instanceof CallError) return ['error', outcome.code, plainDetail(outcome.detail)]
  return outcome.byteLength <= answerBytesMax
    ? ['answer', outcome]
    : ['digest', hash('sha256', outcome), outcome.byteLength]
}

/**
 * Returns the stored outcome of a request that the caller has repeated. If the record cannot be read, returns an error, because the request
 * must not run again.
 */
export function outcomeIn(record: Buffer | undefined, method: string): Outcome {
  const [, ranMethod, kind, first, second] = bodyOf(record)
  if (kind === undefined) return tooOld('its record cannot be read')
  if (ranMethod !== method) {
    return new CallError('InvalidInput', { message: `this number was used for ${String(ranMethod)} before` })
  }
  if (kind === 'answer' && first instanceof Uint8Array) return first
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
  const stored = storedEntries(db, recordSpace, { reverse: false, limit: -1 })
  try {
    for (let part = await stored.next(1000); part.length > 0; part = await stored.next(1000)) {
      for (const [key, value] of part) onEntry(key, value)
    }
  } finally {
    await stored.close()
  }
}

/**
 * Marks the stored answers of requests whose effects are lost in a rollback. A retry of such a request gets an error. Rerunning the request
 * is not safe, because it would repeat its calls to other peers.
 *
 * @param version the version that the peer rolls back to. Answers from later versions are marked.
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

/** The `reason` of the only `AnswerTooOld` error that proves that the request has taken effect. */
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
  try {
    const body = record === undefined ? undefined : decodeValue(record.subarray(headBytes))
    return Array.isArray(body) ? body : []
  } catch {
    // Return an empty list, which the caller treats as an unreadable record.
    return []
  }
}

function plainDetail(detail: CallErrorDetail): Record<string, unknown> {
  const known = Object.entries(detail).filter(([, value]) => value !== undefined)
  return Object.fromEntries(
    known.map(([name, value]) => [name, typeof value === 'string' ? value.slice(0, textCharactersMax) : value])
  )
}

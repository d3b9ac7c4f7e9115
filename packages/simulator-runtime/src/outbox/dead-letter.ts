import { omitUndefined } from '@instar/formats'
import { decodeRecordFields, encodeValue } from '../codec/codec.js'
import type { StateDatabase } from '../state/database.js'
import { iterateEntryChunks, iterateStoredEntries } from '../state/merged-entries.js'
import { byteKeyToBuffer, type ByteKey, type WriteLayer } from '../state/write-layer.js'
import { toPrefixKeyRange } from '../state/view.js'
import { computeQueuedCallId, toQueuedCall, type OutboxEntry, type QueuedCall } from './queued-call.js'
import {
  decodeOutboxCall,
  encodeOutboxCall,
  toOutboxPosition,
  type OutboxCallConverter,
  type StoredOutboxCall
} from './outbox-call.js'

/** The reasons why the outbox stops trying to deliver a call. docs/operating/service.md explains each. */
const deadLetterCauses = ['error', 'expired', 'unknownOutcome', 'unreadable', 'declined', 'removed'] as const

/** Why the outbox has stopped trying to deliver a call. */
export type DeadLetterCause = (typeof deadLetterCauses)[number]

/** A call that the outbox no longer tries to deliver. The arguments are left out, because they may be private. */
export interface DeadLetter extends Omit<QueuedCall, 'attempts'> {
  readonly cause: DeadLetterCause
  /** The message of the last error, truncated. */
  readonly reason?: string
}

/** The stored metadata of a dead letter. The call itself is stored in a second record, so that a starting host need not load the arguments. */
export interface StoredDeadLetter {
  readonly letter: DeadLetter
  /** The position that the call had in the outbox. */
  readonly order: number
  /** The size of the stored call, in bytes. */
  readonly bytes: number
}

/** The key range of the dead letters' metadata. It lies outside the object states that upgrades replace, so dead letters survive upgrades. */
export const deadLetterKeyRange = toPrefixKeyRange('l!about!')

/** Returns the database keys of a dead letter's two records: its metadata (`about`) and the call itself. */
export function toDeadLetterKeys(id: string): { readonly about: ByteKey; readonly call: ByteKey } {
  return { about: `l!about!${id}`, call: `l!call!${id}` }
}

/** Whether the receiver's class has declined the call, or the operator has removed it. Such a dead letter is not reported as a problem. */
export function wasCallDeclinedOrRemoved({ cause }: DeadLetter): boolean {
  return cause === 'declined' || cause === 'removed'
}

/** Builds the dead-letter metadata for a queued call. */
export function toStoredDeadLetter(waiting: OutboxEntry, cause: DeadLetterCause): StoredDeadLetter {
  const { attempts: _attempts, ...call } = toQueuedCall(waiting)
  const mayHaveRun = call.mayHaveRun || cause === 'unknownOutcome'
  const letter = { ...call, cause, mayHaveRun, ...omitUndefined({ reason: waiting.reason }) }
  return { letter, order: toOutboxPosition(waiting.key), bytes: waiting.bytes }
}

/** Builds the dead letter's metadata for an outbox record that this release of Instar cannot decode. */
export function createDeadLetterForUnreadableCall(key: ByteKey, bytes: number, nowMs: number): StoredDeadLetter {
  const call = {
    id: computeQueuedCallId({ key, send: { at: nowMs } }),
    peer: '',
    className: '',
    version: 0,
    method: ''
  }
  return {
    letter: { ...call, queuedMs: nowMs, mayHaveRun: true, cause: 'unreadable' },
    order: toOutboxPosition(key),
    bytes
  }
}

/**
 * Adds a dead letter's metadata and its call to a batch.
 * @param call the encoded call, as it was stored in the outbox
 */
export function putDeadLetter(layer: WriteLayer, stored: StoredDeadLetter, call: Buffer): void {
  const keys = toDeadLetterKeys(stored.letter.id)
  layer.entries.set(keys.about, encodeDeadLetter(stored))
  layer.entries.set(keys.call, call)
}

/** Adds a dead letter with a converted call to a batch. Returns its new metadata. */
export function replaceDeadLetterCall(
  layer: WriteLayer,
  stored: StoredDeadLetter,
  send: StoredOutboxCall
): StoredDeadLetter {
  const { className, version, method } = send
  const call = encodeOutboxCall(send)
  const replaced = { ...stored, letter: { ...stored.letter, className, version, method }, bytes: call.byteLength }
  putDeadLetter(layer, replaced, call)
  return replaced
}

/** Adds the writes that convert the dead letters of a database that no outbox has open. */
export async function convertDeadLetters(
  db: StateDatabase,
  convert: OutboxCallConverter,
  layer: WriteLayer
): Promise<void> {
  for await (const part of iterateEntryChunks(iterateStoredEntries(db, deadLetterKeyRange)))
    for (const stored of part.flatMap(([, value]) => decodeDeadLetter(value) ?? [])) {
      const record = db.getSync(byteKeyToBuffer(toDeadLetterKeys(stored.letter.id).call))
      const send = record && decodeOutboxCall(record)
      const converted = send && (await convert(send))
      if (converted !== undefined) replaceDeadLetterCall(layer, stored, converted)
    }
}

const format = 1

/** Encodes the metadata of a dead letter for the database. */
export function encodeDeadLetter({ letter, order, bytes }: StoredDeadLetter): Buffer {
  return Buffer.from(encodeValue([format, order, bytes, letter]))
}

/** Decodes the metadata of a dead letter. Returns `undefined` if this release of Instar cannot read the record. */
export function decodeDeadLetter(record: Uint8Array): StoredDeadLetter | undefined {
  const [found, order, bytes, letter] = decodeRecordFields(record)
  const fields = (letter ?? {}) as Record<keyof DeadLetter, unknown>
  const { id, peer, className, method, version, queuedMs, lastError = '', reason = '' } = fields
  const isValid =
    [id, peer, className, method, lastError, reason].every(each => typeof each === 'string') &&
    [order, bytes, version, queuedMs].every(each => typeof each === 'number') &&
    typeof fields.mayHaveRun === 'boolean' &&
    deadLetterCauses.some(each => each === fields.cause)
  return found === format && isValid ? ({ letter, order, bytes } as StoredDeadLetter) : undefined
}

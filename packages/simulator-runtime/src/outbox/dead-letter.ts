import { defined } from '@instar/core'
import { decodeFields, encodeValue } from '../codec/codec.js'
import type { ByteKey, Layer } from '../state/layer.js'
import { prefixRange } from '../state/view.js'
import { idOf, toQueuedCall, type QueuedCall, type Waiting } from './queued-call.js'
import { orderOf } from './send.js'

/** The reasons why the outbox stops trying to deliver a call. docs/operating/service.md explains each. */
const deadLetterCauses = ['error', 'expired', 'unknownOutcome', 'unreadable', 'declined', 'removed'] as const

/** Why the outbox has stopped trying to deliver a call. */
export type DeadLetterCause = (typeof deadLetterCauses)[number]

/** A call that the outbox has given up. The arguments are left out, because they may be private. */
export interface DeadLetter extends Omit<QueuedCall, 'attempts'> {
  readonly cause: DeadLetterCause
  /** The message of the last error, truncated. */
  readonly reason?: string
}

/** The stored metadata of a dead letter. The call itself is stored in a second record, so that a starting host need not load the arguments. */
export interface StoredLetter {
  readonly letter: DeadLetter
  /** The position that the call had in the outbox. */
  readonly order: number
  /** The size of the stored call, in bytes. */
  readonly bytes: number
}

/** The key range of the dead letters' metadata. It lies outside the object states that upgrades replace, so dead letters survive upgrades. */
export const letterSpace = prefixRange('l!about!')

/** Returns the database keys of a dead letter's two records: its metadata (`about`) and the call itself. */
export function letterKeys(id: string): { readonly about: ByteKey; readonly call: ByteKey } {
  return { about: `l!about!${id}`, call: `l!call!${id}` }
}

/** Whether the receiver's class has declined the call, or the operator has removed it. Such a dead letter is not reported as a problem. */
export function isDeliberate({ cause }: DeadLetter): boolean {
  return cause === 'declined' || cause === 'removed'
}

/** Builds the dead letter's metadata for a queued call that the outbox gives up. */
export function toStoredLetter(waiting: Waiting, cause: DeadLetterCause): StoredLetter {
  const { attempts: _attempts, ...call } = toQueuedCall(waiting)
  const mayHaveRun = call.mayHaveRun || cause === 'unknownOutcome'
  const letter = { ...call, cause, mayHaveRun, ...defined({ reason: waiting.reason }) }
  return { letter, order: orderOf(waiting.key), bytes: waiting.bytes }
}

/** Builds the dead letter's metadata for an outbox record that this release of Instar cannot decode. */
export function toUnreadableLetter(key: ByteKey, bytes: number, nowMs: number): StoredLetter {
  const call = { id: idOf({ key, send: { at: nowMs } }), peer: '', className: '', version: 0, method: '' }
  return { letter: { ...call, queuedMs: nowMs, mayHaveRun: true, cause: 'unreadable' }, order: orderOf(key), bytes }
}

/**
 * Adds a dead letter's metadata and its call to a batch.
 * @param call the encoded call, as it was stored in the outbox
 */
export function putLetter(layer: Layer, stored: StoredLetter, call: Buffer): void {
  const keys = letterKeys(stored.letter.id)
  layer.entries.set(keys.about, encodeLetter(stored))
  layer.entries.set(keys.call, call)
}

const format = 1

/** Encodes the metadata of a dead letter for the database. */
export function encodeLetter({ letter, order, bytes }: StoredLetter): Buffer {
  return Buffer.from(encodeValue([format, order, bytes, letter]))
}

/** Decodes the metadata of a dead letter. Returns `undefined` if this release of Instar cannot read the record. */
export function decodeLetter(record: Uint8Array): StoredLetter | undefined {
  const [found, order, bytes, letter] = decodeFields(record)
  const fields = (letter ?? {}) as Record<keyof DeadLetter, unknown>
  const { id, peer, className, method, version, queuedMs, lastError = '', reason = '' } = fields
  const isWhole =
    [id, peer, className, method, lastError, reason].every(each => typeof each === 'string') &&
    [order, bytes, version, queuedMs].every(each => typeof each === 'number') &&
    typeof fields.mayHaveRun === 'boolean' &&
    deadLetterCauses.some(each => each === fields.cause)
  return found === format && isWhole ? ({ letter, order, bytes } as StoredLetter) : undefined
}

import { defined } from '@instar/core'
import { decodeFields, encodeValue } from '../codec/codec.js'
import type { ByteKey, Layer } from '../state/layer.js'
import { prefixRange } from '../state/view.js'
import { idOf, toQueuedCall, type QueuedCall, type Waiting } from './queued-call.js'
import { orderOf } from './send.js'

/** The reasons for which the outbox gives a call up. docs/operating/service.md explains each. */
const deadLetterCauses = ['error', 'expired', 'unknownOutcome', 'unreadable', 'declined', 'removed'] as const

/** Why the outbox has given a call up. */
export type DeadLetterCause = (typeof deadLetterCauses)[number]

/** A call that the outbox has given up. The arguments are left out, because they may be private. */
export interface DeadLetter extends Omit<QueuedCall, 'attempts'> {
  readonly cause: DeadLetterCause
  /** The start of the last error's text. */
  readonly reason?: string
}

/** The record that describes a dead letter. Its call has a second record, so that a starting host reads no arguments. */
export interface StoredLetter {
  readonly letter: DeadLetter
  /** The position that the call had in the outbox. */
  readonly order: number
  /** The size of the call's record. */
  readonly bytes: number
}

/** The key range of the descriptions. Like the outbox, it lies outside the states that upgrades replace. */
export const letterSpace = prefixRange('l!about!')

/** Returns the keys of a dead letter's two records. */
export function letterKeys(id: string): { readonly about: ByteKey; readonly call: ByteKey } {
  return { about: `l!about!${id}`, call: `l!call!${id}` }
}

/** Whether the receiver's class or the operator has ended the call on purpose. Such a dead letter is not a problem. */
export function isDeliberate({ cause }: DeadLetter): boolean {
  return cause === 'declined' || cause === 'removed'
}

/** Describes a call that the outbox gives up. */
export function toStoredLetter(waiting: Waiting, cause: DeadLetterCause): StoredLetter {
  const { attempts: _attempts, ...call } = toQueuedCall(waiting)
  const mayHaveRun = call.mayHaveRun || cause === 'unknownOutcome'
  const letter = { ...call, cause, mayHaveRun, ...defined({ reason: waiting.reason }) }
  return { letter, order: orderOf(waiting.key), bytes: waiting.bytes }
}

/** Describes a record of the outbox that this release cannot read. */
export function toUnreadableLetter(key: ByteKey, bytes: number, nowMs: number): StoredLetter {
  const call = { id: idOf({ key, send: { at: nowMs } }), peer: '', className: '', version: 0, method: '' }
  return { letter: { ...call, queuedMs: nowMs, mayHaveRun: true, cause: 'unreadable' }, order: orderOf(key), bytes }
}

/** Adds both records of a dead letter to a batch. @param call the record that the call had in the outbox */
export function putLetter(layer: Layer, stored: StoredLetter, call: Buffer): void {
  const keys = letterKeys(stored.letter.id)
  layer.entries.set(keys.about, encodeLetter(stored))
  layer.entries.set(keys.call, call)
}

const format = 1

/** Encodes the description of a dead letter. */
export function encodeLetter({ letter, order, bytes }: StoredLetter): Buffer {
  return Buffer.from(encodeValue([format, order, bytes, letter]))
}

/** Returns `undefined` for a record that this release cannot read. */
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

// Subscriptions travel as ordinary calls of three built-in methods. The subscriber gives each subscription of a channel a number.

import { isUtf8 } from 'node:buffer'
import { accept, CallError, reject, type Verdict } from '@instar/formats'
import { decodeCallError, encodeCallError } from '../call/call-error-codec.js'

/** Opens a subscription. The body is a {@link SubscribeBody}, and the reply contains the first update. */
export const watchMethod = '$watch'
/** Waits for updates of any subscriptions of the channel. The body is empty. */
export const pullMethod = '$pull'
/** Ends subscriptions. The body lists their numbers, and the reply is empty. */
export const unwatchMethod = '$unwatch'

/**
 * The body of a `$watch` call, which opens a subscription. The layout is `u32 subscription number | u8 length of method | method | u8 length
 * of id | last event id | arguments`.
 */
export interface SubscribeBody {
  readonly number: number
  readonly method: string
  readonly lastEventId: string | undefined
  readonly args: Uint8Array
}

/** One result of a watched query, with its value still encoded. */
export interface EncodedWatchEvent {
  readonly id: string
  readonly bytes: Uint8Array
  readonly isReset: boolean
}

/**
 * A result of a subscription, or the error that ends it. The layout is `u32 subscription number | u8 kind | u8 length of id | u32 length of
 * bytes | id | bytes`.
 */
export interface SubscriptionUpdate {
  readonly number: number
  readonly outcome: EncodedWatchEvent | CallError
}

/** The maximum number of updates in one reply, and of subscription numbers in one `$unwatch`. */
export const subscriptionsPerMessageMax = 1024

const kinds = { result: 0, reset: 1, failure: 2 }
const updateHeadBytes = 10
const idPattern = /^[\w.~-]{0,64}$/

/** Encodes the body of `$watch`. @throws CallError InvalidInput */
export function encodeSubscribeBody({ number, method, lastEventId = '', args }: SubscribeBody): Uint8Array {
  const name = Buffer.from(method)
  if (name.length > 255)
    throw new CallError('InvalidInput', { message: 'the name of a query can have at most 255 bytes' })
  if (!idPattern.test(lastEventId))
    throw new CallError('InvalidInput', {
      message: `the lastEventId of ${method} is not valid: pass the id of an earlier event`
    })
  const texts = [name, Buffer.from(lastEventId)].flatMap(text => [Uint8Array.of(text.length), text])
  return Buffer.concat([encodeSubscriptionNumbers([number]), ...texts, args])
}

/** Decodes the body of `$watch`. Never throws. */
export function decodeSubscribeBody(body: Uint8Array): Verdict<SubscribeBody> {
  const source = toBuffer(body)
  const methodEnd = 5 + (source[4] ?? 0)
  const idEnd = methodEnd + 1 + (source[methodEnd] ?? 0)
  if (idEnd > source.length) return malformed('is cut short')
  const [name, id] = [source.subarray(5, methodEnd), source.toString('latin1', methodEnd + 1, idEnd)]
  if (!isUtf8(name) || !idPattern.test(id)) return malformed('has an invalid method or id')
  const args = Buffer.from(source.subarray(idEnd))
  return accept({
    number: source.readUInt32BE(0),
    method: name.toString(),
    lastEventId: id === '' ? undefined : id,
    args
  })
}

/** Encodes one update. A reply is a sequence of them. */
export function encodeSubscriptionUpdate({ number, outcome }: SubscriptionUpdate): Uint8Array {
  const [kind, id, bytes] =
    outcome instanceof CallError
      ? [kinds.failure, '', encodeCallError(outcome)]
      : [outcome.isReset ? kinds.reset : kinds.result, outcome.id, outcome.bytes]
  const target = Buffer.allocUnsafe(updateHeadBytes + id.length + bytes.length)
  target.writeUInt32BE(number, 0)
  target.writeUInt8(kind, 4)
  target.writeUInt8(id.length, 5)
  target.writeUInt32BE(bytes.length, 6)
  target.write(id, updateHeadBytes, 'latin1')
  target.set(bytes, updateHeadBytes + id.length)
  return target
}

/** Decodes a reply with at least one update. It copies each value, so that no value keeps the whole reply in memory. Never throws. */
export function decodeSubscriptionUpdates(reply: Uint8Array): Verdict<readonly SubscriptionUpdate[]> {
  const source = toBuffer(reply)
  const updates: SubscriptionUpdate[] = []
  let at = 0
  do {
    if (updates.length === subscriptionsPerMessageMax) return malformed('has too many updates')
    if (at + updateHeadBytes > source.length) return malformed('is cut short')
    const kind = source.readUInt8(at + 4)
    const idEnd = at + updateHeadBytes + source.readUInt8(at + 5)
    const end = idEnd + source.readUInt32BE(at + 6)
    if (end > source.length) return malformed('is cut short')
    const id = source.toString('latin1', at + updateHeadBytes, idEnd)
    if (kind > kinds.failure || !idPattern.test(id)) return malformed('has an invalid kind or id')
    const bytes = Buffer.from(source.subarray(idEnd, end))
    const outcome = kind === kinds.failure ? decodeCallError(bytes) : { id, bytes, isReset: kind === kinds.reset }
    updates.push({ number: source.readUInt32BE(at), outcome })
    at = end
  } while (at < source.length)
  return accept(updates)
}

/** Encodes the body of `$unwatch`, with a `u32` for each subscription. */
export function encodeSubscriptionNumbers(numbers: readonly number[]): Uint8Array {
  const target = Buffer.alloc(4 * numbers.length)
  numbers.forEach((number, index) => target.writeUInt32BE(number, 4 * index))
  return target
}

/** Decodes the body of `$unwatch`. Never throws. */
export function decodeSubscriptionNumbers(body: Uint8Array): Verdict<readonly number[]> {
  if (body.length % 4 !== 0 || body.length > 4 * subscriptionsPerMessageMax) return malformed('has an invalid length')
  const source = toBuffer(body)
  return accept(Array.from({ length: body.length / 4 }, (_, index) => source.readUInt32BE(4 * index)))
}

function toBuffer({ buffer, byteOffset, byteLength }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, byteLength)
}

function malformed(problem: string): Verdict<never> {
  return reject('BadWatchMessage', `a message about subscriptions ${problem}`)
}

import { createHash } from 'node:crypto'
import { parseTraceparent } from '@instar/formats'
import { decodeRecordFields, encodeValue } from '../codec/codec.js'
import { decodeEarlierCalls, encodeEarlierCalls, type EarlierCall } from '../codec/earlier-calls.js'
import type { ByteKey, WriteLayer } from '../state/write-layer.js'
import type { CommandStateAccess } from '../state/request-access.js'
import type { OutgoingCall } from '../host-types.js'

/** A call that a command has queued for another peer. The call is sent once the command is committed (§9). */
export interface OutboxCall extends Pick<
  OutgoingCall,
  'peer' | 'className' | 'method' | 'args' | 'trail' | 'traceparent'
> {
  /** The version of the code that made the call, or the version to whose contract it was converted. */
  readonly version: number
  /**
   * The number of peers that the call has passed through. The receiver recognises a call from another object by the presence of this field.
   * The inherited field `trail` names the command that made the call.
   */
  readonly hops: number
  /** The id of the called contract. The call is routed to a version of the receiver that has this contract (R2). */
  readonly contractId: string | undefined
}

/** A stored call, with the session and sequence number that all its attempts use (§12). */
export interface StoredOutboxCall extends OutboxCall {
  /** The session at the receiver. Empty until just before the first attempt. A call without a session has not run. */
  readonly session: string
  /** The number of the call in the session, or 0 if the call has no session. */
  readonly seq: number
  /** When the call was committed, in milliseconds since 1970. */
  readonly at: number
  /**
   * The {@link hashOutboxCall hashes} of the outgoing calls that must be skipped when this call runs again, because an earlier run has
   * already sent them. Present only if the object has queued this call for itself, and a rollback has undone its earlier run.
   */
  readonly sent?: readonly string[] | undefined
  /**
   * True if the call may have run under an earlier sequence number. This can happen if an operator has retried it, or if it comes from a
   * restored backup.
   */
  readonly mayHaveRun?: boolean
  /** The forms that the call had before its conversions. */
  readonly earlier?: readonly EarlierCall[]
}

/** Returns a call in another contract, or `undefined` to leave it as it is. */
export type OutboxCallConverter = (send: StoredOutboxCall) => Promise<StoredOutboxCall | undefined>

/**
 * False if a call that has a sequence number would get another method. The call may have run, and the receiver would not recognise it as a
 * retry (§12).
 */
export function mayReplaceQueuedCall(send: StoredOutboxCall, converted: StoredOutboxCall): boolean {
  return send.session === '' || converted.method === send.method
}

/** The placeholder values of a call that has no session and no sequence number. Such a call has certainly not run. */
export const unassignedSessionFields = { session: '', seq: 0 } as const

/** The key range of the outbox. Upgrades replace only object states, which lie outside this range, so queued calls survive upgrades. */
export const outboxKeyRange = { lower: 'o!', lowerInside: true, upper: 'o"', upperInside: false }

const format = 1

/** Returns the database key for a position in the outbox. The keys sort calls in the order of their commits. */
export function toOutboxKey(order: number): ByteKey {
  return `o!${order.toString(16).padStart(14, '0')}`
}

export function toOutboxPosition(key: ByteKey): number {
  return Number.parseInt(key.slice(2), 16)
}

/** Returns a hash that is equal for two calls with the same receiver, method and arguments. */
export function hashOutboxCall({ peer, method, args }: OutboxCall): string {
  return createHash('sha256').update(`${peer} ${method} `).update(args).digest('base64')
}

/**
 * Omits the calls that the same command has already sent in an earlier run. If a rollback restores a copy of the state, the command runs
 * again, but its earlier calls to other peers cannot be undone.
 * @param sent the hashes of the calls that were already sent
 */
export function omitAlreadySentCalls(
  queued: readonly OutboxCall[],
  sent: readonly string[] = []
): readonly OutboxCall[] {
  const left = [...sent]
  return queued.filter(send => {
    const index = left.length === 0 ? -1 : left.indexOf(hashOutboxCall(send))
    if (index >= 0) left.splice(index, 1)
    return index < 0
  })
}

export function encodeOutboxCall(send: StoredOutboxCall): Buffer {
  const { session, seq, at, peer, className, version, method, args, hops, trail, contractId, sent } = send
  const record = [format, session, seq, at, peer, className, version, method, args, hops, trail, contractId, sent]
  // New fields go at the end of the record, where an older Instar ignores them.
  if (send.earlier?.[0] !== undefined)
    return Buffer.from(encodeValue([...record, send.mayHaveRun, send.traceparent, encodeEarlierCalls(send.earlier)]))
  if (send.traceparent !== undefined) return Buffer.from(encodeValue([...record, send.mayHaveRun, send.traceparent]))
  return Buffer.from(encodeValue(send.mayHaveRun === true ? [...record, true] : record))
}

/** Decodes a stored outbox call. Returns `undefined` if this release of Instar cannot read the record. */
export function decodeOutboxCall(bytes: Uint8Array): StoredOutboxCall | undefined {
  const record = decodeRecordFields(bytes)
  if (record[0] !== format) return undefined
  const [, session, seq, at, peer, className, version, method, args, hops, trail, contractId, sent, mayHaveRun] = record
  const isValid =
    [session, peer, className, method, trail, contractId ?? ''].every(each => typeof each === 'string') &&
    [seq, at, version, hops].every(each => typeof each === 'number') &&
    args instanceof Uint8Array &&
    (sent === undefined || (Array.isArray(sent) && sent.every(each => typeof each === 'string')))
  if (!isValid) return undefined
  const send = {
    session,
    seq,
    at,
    peer,
    className,
    version,
    method,
    args,
    hops,
    trail,
    contractId,
    sent,
    ...(Array.isArray(record[15]) && { earlier: decodeEarlierCalls(record[15]) })
  } as StoredOutboxCall
  const traceparent = parseTraceparent(record[14])
  return { ...send, ...(mayHaveRun === true && { mayHaveRun }), ...(traceparent !== undefined && { traceparent }) }
}

const placeholderValue = Buffer.alloc(0)

/**
 * Returns the key prefix for the outgoing calls that one version's code queues during a command. Until the command ends, each such call has
 * a placeholder entry with this prefix among the command's writes.
 */
export function toStagedCallPrefix(prefix: ByteKey): ByteKey {
  return `o+${prefix}`
}

/**
 * The calls that a running command has queued for other peers. Each call is stored as one of the command's writes. So undoing part of the
 * command also cancels the calls queued by that part (R12).
 */
export class StagedOutboxCalls {
  readonly #sends = new Map<ByteKey, OutboxCall>()
  #bytes = 0

  get bytes(): number {
    return this.#bytes
  }

  /**
   * Counts the calls that the running command has queued, in total and to one peer. The counts include calls that were cancelled when a
   * part of the command was undone.
   */
  count(peer: string): { readonly calls: number; readonly toPeer: number } {
    let toPeer = 0
    for (const send of this.#sends.values()) if (send.peer === peer) toPeer++
    return { calls: this.#sends.size, toPeer }
  }

  stage(access: CommandStateAccess, facadePrefix: ByteKey, send: OutboxCall): void {
    const key = `${toStagedCallPrefix(facadePrefix)}${this.#sends.size}`
    access.write(key, placeholderValue)
    this.#sends.set(key, send)
    this.#bytes += send.args.byteLength
  }

  /**
   * Returns the calls that the command has queued and not undone, in order. Each call has a placeholder entry in the command's writes,
   * which this method removes.
   */
  take(layer: WriteLayer): readonly OutboxCall[] {
    const remaining: OutboxCall[] = []
    for (const [key, send] of this.#sends) if (layer.entries.delete(key)) remaining.push(send)
    return remaining
  }
}

import { type StateMeta, useAndClose } from '@instar/core'
import { toKeySpacePrefix, toUndoKeySpace } from '../state/key-spaces.js'
import type { ByteKey, WriteLayer } from '../state/write-layer.js'
import { iterateStoredEntries } from '../state/merged-entries.js'
import type { StateStore } from '../state/store.js'
import { toPrefixKeyRange } from '../state/view.js'
import {
  encodeOutboxCall,
  hashOutboxCall,
  noSequenceNumber,
  omitAlreadySentCalls,
  outboxKeyRange,
  toOutboxPosition,
  type OutboxCall
} from './outbox-call.js'
import { toDeadLetterKeys } from './dead-letter.js'
import { computeQueuedCallId, type OutboxEntry } from './queued-call.js'

export interface SelfCallUndoLogInit {
  /** The id of this peer. */
  readonly peer?: string | undefined
  readonly store: StateStore
  readonly meta: () => StateMeta
}

/** The marker for a key that a rollback must delete. It is stored in the undo range, which holds the values that a rollback restores. */
const deleteMark = Buffer.alloc(0)

/**
 * An undo log for self-calls, the calls that an object has queued for itself. If a rollback restores a copy of the state, the queued
 * self-calls must match that copy again. So the rollback deletes the self-calls that were queued during the trial, and restores older
 * self-calls that ran during the trial. Each method adds its log entries to the given batch, in the undo range (see `toUndoKeySpace`).
 */
export class SelfCallUndoLog {
  readonly #init: SelfCallUndoLogInit

  constructor(init: SelfCallUndoLogInit) {
    this.#init = init
  }

  recordQueued(waiting: OutboxEntry, layer: WriteLayer): void {
    const undoKey = this.#undoKeyOf(waiting)
    if (undoKey !== undefined) layer.entries.set(undoKey, deleteMark)
  }

  /**
   * Records that a self-call has run, so that a rollback restores it. Returns the calls in `queued`, except those already sent by a run
   * that was rolled back.
   */
  recordRun(waiting: OutboxEntry, queued: readonly OutboxCall[], layer: WriteLayer): readonly OutboxCall[] {
    const { sent: before = [] } = waiting.send
    const sends = omitAlreadySentCalls(queued, before)
    const undoKey = this.#undoKeyOf(waiting)
    if (undoKey === undefined || this.#init.store.read(undoKey)?.length === 0) return sends
    const sent = [...before, ...sends.filter(({ peer }) => peer !== this.#init.peer).map(hashOutboxCall)]
    // The restored call needs a new sequence number, because its session still has a record of the run that was rolled back.
    layer.entries.set(undoKey, encodeOutboxCall({ ...waiting.send, ...noSequenceNumber, sent }))
    return sends
  }

  /** Makes a rollback delete this call's dead letter, if that rollback would delete or restore the call itself. Call this method before `removed`. */
  recordGivenUp(waiting: OutboxEntry, layer: WriteLayer): void {
    const undoKey = this.#undoKeyOf(waiting)
    if (undoKey === undefined || this.#init.store.read(undoKey) === undefined) return
    for (const key of Object.values(toDeadLetterKeys(computeQueuedCallId(waiting))))
      layer.entries.set(`${this.#undoPrefix()}${key}`, deleteMark)
  }

  /**
   * Records that the dead letter `id` was queued again. If a rollback is set to delete that dead letter, this makes the rollback delete the
   * requeued call too.
   */
  recordRetried(waiting: OutboxEntry, id: string, layer: WriteLayer): void {
    const prefix = this.#undoPrefix()
    if (prefix !== undefined && this.#init.store.read(prefix + toDeadLetterKeys(id).about) !== undefined)
      this.recordQueued(waiting, layer)
  }

  recordRemoved(waiting: OutboxEntry, layer: WriteLayer): void {
    const undoKey = this.#undoKeyOf(waiting)
    if (undoKey !== undefined && this.#init.store.read(undoKey)?.length === 0) layer.entries.set(undoKey, null)
  }

  /**
   * Returns the highest position in the outbox that a rollback would overwrite, or 0. New calls must get higher positions, so that they do
   * not collide with restored calls.
   */
  async findLastOrder(): Promise<number> {
    const prefix = this.#undoPrefix()
    if (prefix === undefined) return 0
    const range = toPrefixKeyRange(prefix + outboxKeyRange.lower)
    const stored = iterateStoredEntries(this.#init.store.db, range, { reverse: true, limit: 1 })
    const [last] = await useAndClose(stored, () => stored.next(1))
    return last === undefined ? 0 : toOutboxPosition(last[0].slice(prefix.length))
  }

  #undoKeyOf({ key, send }: OutboxEntry): ByteKey | undefined {
    const prefix = send.peer === this.#init.peer ? this.#undoPrefix() : undefined
    return prefix === undefined ? undefined : prefix + key
  }

  #undoPrefix(): ByteKey | undefined {
    const meta = this.#init.meta()
    return meta.before === undefined ? undefined : toKeySpacePrefix(toUndoKeySpace(meta))
  }
}

import { type StateMeta, useAndClose } from '@instar/formats'
import { toKeySpacePrefix, toUndoKeySpace } from '../state/key-spaces.js'
import type { ByteKey, WriteLayer } from '../state/write-layer.js'
import { iterateStoredEntries } from '../state/merged-entries.js'
import type { StateStore } from '../state/store.js'
import { toPrefixKeyRange } from '../state/view.js'
import {
  encodeOutboxCall,
  hashOutboxCall,
  omitAlreadySentCalls,
  outboxKeyRange,
  toOutboxPosition,
  unassignedSessionFields,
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

/**
 * During a trial, the undo log holds the value that a rollback restores for each changed key. This empty value means that the rollback
 * deletes the key instead.
 */
const deleteMark = Buffer.alloc(0)

/**
 * An undo log for self-calls, the calls that an object has queued for itself. If a rollback restores a copy of the state, the queued
 * self-calls must match that copy again. So the rollback deletes the self-calls that were queued during the trial, and restores older
 * self-calls that ran during the trial. Each method adds its log entries to the given batch. Their keys lie in the key space that
 * `toUndoKeySpace` names.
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
   * Records that a call of the object to itself has run, so that a rollback queues the call again.
   * @param queued the outgoing calls that this run has queued
   * @returns the calls in `queued`, except those that an earlier, rolled-back run has already sent
   */
  recordRun(waiting: OutboxEntry, queued: readonly OutboxCall[], layer: WriteLayer): readonly OutboxCall[] {
    const { sent: before = [] } = waiting.send
    const sends = omitAlreadySentCalls(queued, before)
    const undoKey = this.#undoKeyOf(waiting)
    if (undoKey === undefined || this.#init.store.read(undoKey)?.length === 0) return sends
    const sent = [...before, ...sends.filter(({ peer }) => peer !== this.#init.peer).map(hashOutboxCall)]
    // Clear the sequence number of the call that a rollback will restore. With its old number, the call would look like a retry and would
    // not run again, because the session keeps its record of the first run.
    layer.entries.set(undoKey, encodeOutboxCall({ ...waiting.send, ...unassignedSessionFields, sent }))
    return sends
  }

  /**
   * Records that the outbox has turned a self-call into a dead letter. If a rollback would delete or restore the call, the rollback must
   * also delete the dead letter, so this method adds that deletion to the log. Call it before `recordRemoved`.
   */
  recordGivenUp(waiting: OutboxEntry, layer: WriteLayer): void {
    const undoKey = this.#undoKeyOf(waiting)
    if (undoKey === undefined || this.#init.store.read(undoKey) === undefined) return
    for (const key of Object.values(toDeadLetterKeys(computeQueuedCallId(waiting))))
      layer.entries.set(`${this.#undoPrefix()}${key}`, deleteMark)
  }

  /**
   * Records that the dead letter `id` was queued again. If a rollback would have deleted that dead letter, it will now delete the requeued
   * call too.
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

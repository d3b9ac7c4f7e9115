import { type StateMeta, closing } from '@instar/core'
import { prefixOf, undoSpaceOf } from '../state/spaces.js'
import type { ByteKey, Layer } from '../state/layer.js'
import { storedEntries } from '../state/merged-entries.js'
import type { Store } from '../state/store.js'
import { prefixRange } from '../state/view.js'
import { encodeSend, hashOfSend, orderOf, outboxSpace, unnumbered, withoutSent, type Send } from './send.js'
import { letterKeys } from './dead-letter.js'
import { idOf, type Waiting } from './queued-call.js'

export interface OwnCallsInit {
  /** The id of this peer. */
  readonly peer?: string | undefined
  readonly store: Store
  readonly meta: () => StateMeta
}

/** An empty value in the undo range, which tells a rollback to delete the key. */
const deleteMark = Buffer.alloc(0)

/**
 * Logs how to undo changes to the calls that an object has queued for itself, so that they match its state after a rollback to a copy. The
 * rollback deletes the calls that were queued during the trial, and restores earlier calls that have run during the trial. Each method adds
 * its writes to the given batch, in the undo range (see `undoSpaceOf`).
 */
export class OwnCalls {
  readonly #init: OwnCallsInit

  constructor(init: OwnCallsInit) {
    this.#init = init
  }

  queued(waiting: Waiting, layer: Layer): void {
    const undoKey = this.#undoKeyOf(waiting)
    if (undoKey !== undefined) layer.entries.set(undoKey, deleteMark)
  }

  /**
   * Records that a self-call has run, so that a rollback restores it. Returns the calls in `queued`, except those already sent by a run
   * that was rolled back.
   */
  ran(waiting: Waiting, queued: readonly Send[], layer: Layer): readonly Send[] {
    const { sent: before = [] } = waiting.send
    const sends = withoutSent(queued, before)
    const undoKey = this.#undoKeyOf(waiting)
    if (undoKey === undefined || this.#init.store.read(undoKey)?.length === 0) return sends
    const sent = [...before, ...sends.filter(({ peer }) => peer !== this.#init.peer).map(hashOfSend)]
    // The restored call needs a new sequence number, because its session still has a record of the run that was rolled back.
    layer.entries.set(undoKey, encodeSend({ ...waiting.send, ...unnumbered, sent }))
    return sends
  }

  /** Makes a rollback delete this call's dead letter, if that rollback would delete or restore the call itself. Call this method before `removed`. */
  givenUp(waiting: Waiting, layer: Layer): void {
    const undoKey = this.#undoKeyOf(waiting)
    if (undoKey === undefined || this.#init.store.read(undoKey) === undefined) return
    for (const key of Object.values(letterKeys(idOf(waiting))))
      layer.entries.set(`${this.#undoPrefix()}${key}`, deleteMark)
  }

  /** Handles the retry of the dead letter `id`. If a rollback would have deleted that dead letter, it now deletes the requeued call too. */
  retried(waiting: Waiting, id: string, layer: Layer): void {
    const prefix = this.#undoPrefix()
    if (prefix !== undefined && this.#init.store.read(prefix + letterKeys(id).about) !== undefined)
      this.queued(waiting, layer)
  }

  removed(waiting: Waiting, layer: Layer): void {
    const undoKey = this.#undoKeyOf(waiting)
    if (undoKey !== undefined && this.#init.store.read(undoKey)?.length === 0) layer.entries.set(undoKey, null)
  }

  /** Returns the highest position in the outbox that a rollback would overwrite, or 0. New calls must get higher positions. */
  async lastOrder(): Promise<number> {
    const prefix = this.#undoPrefix()
    if (prefix === undefined) return 0
    const range = prefixRange(prefix + outboxSpace.lower)
    const stored = storedEntries(this.#init.store.db, range, { reverse: true, limit: 1 })
    const [last] = await closing(stored, () => stored.next(1))
    return last === undefined ? 0 : orderOf(last[0].slice(prefix.length))
  }

  #undoKeyOf({ key, send }: Waiting): ByteKey | undefined {
    const prefix = send.peer === this.#init.peer ? this.#undoPrefix() : undefined
    return prefix === undefined ? undefined : prefix + key
  }

  #undoPrefix(): ByteKey | undefined {
    const meta = this.#init.meta()
    return meta.before === undefined ? undefined : prefixOf(undoSpaceOf(meta))
  }
}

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

/** The undo value that makes a rollback delete the key. */
const deleteMark = Buffer.alloc(0)

/**
 * Makes the calls that an object has queued for itself roll back with a copy of its state. The rollback deletes the calls that were queued
 * during the trial, and restores the earlier calls that have run during the trial. The methods write to the undo range (see
 * `undoSpaceOf`), in the batch that they are given.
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

  /** Returns those of the run's calls that no undone run has sent. */
  ran(waiting: Waiting, queued: readonly Send[], layer: Layer): readonly Send[] {
    const { sent: before = [] } = waiting.send
    const sends = withoutSent(queued, before)
    const undoKey = this.#undoKeyOf(waiting)
    if (undoKey === undefined || this.#init.store.read(undoKey)?.length === 0) return sends
    const sent = [...before, ...sends.filter(({ peer }) => peer !== this.#init.peer).map(hashOfSend)]
    // The restored call needs a new number, because its session still knows the undone run.
    layer.entries.set(undoKey, encodeSend({ ...waiting.send, ...unnumbered, sent }))
    return sends
  }

  /** If a rollback would delete or restore the call, makes it delete the call's dead letter. Call this before `removed`. */
  givenUp(waiting: Waiting, layer: Layer): void {
    const undoKey = this.#undoKeyOf(waiting)
    if (undoKey === undefined || this.#init.store.read(undoKey) === undefined) return
    for (const key of Object.values(letterKeys(idOf(waiting))))
      layer.entries.set(`${this.#undoPrefix()}${key}`, deleteMark)
  }

  /** If a rollback would have deleted the dead letter with this id, makes it delete the call that takes the letter's place. */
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

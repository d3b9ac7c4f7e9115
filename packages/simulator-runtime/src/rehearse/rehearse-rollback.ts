import type { HostPlan, StateMeta } from '@instar/formats'
import { applyHostPlanToState, type ApplyHostPlanInit } from '../open/apply-plan.js'
import type { EntryChunkIterator } from '../state/access.js'
import { iterateEntriesExcept, iterateEntryChunks } from '../state/merged-entries.js'
import { stripKeySpacePrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import { toPrefixKeyRange } from '../state/view.js'
import { verifyEntriesAreReadable, type ScannedDatabase } from './verify-state.js'
import { toRollbackRehearsalError } from '../code/upgrade-errors.js'

/** The results of a rehearsed rollback, run right after the upgrade. */
export interface RollbackRehearsalResult {
  /** How long the rollback took. In a real rollback, calls would be paused for this long. */
  readonly pauseMs: number
  readonly entries: number
  /**
   * The number of entries that differ from the state before the upgrade. It need not be 0, because an author can declare that a rollback
   * loses some data.
   */
  readonly differs: number
}

interface RollbackRehearsalInit extends Omit<ApplyHostPlanInit, 'nowMs' | 'onProgress'> {
  /** The host plan for the rollback. */
  readonly plan: HostPlan
  readonly before: StateBeforeUpgrade
}

export interface StateBeforeUpgrade extends Pick<ScannedDatabase, 'skipped'> {
  /** The result of {@link iterateObjectState} from before the upgrade. */
  readonly entries: EntryChunkIterator
}

/** Returns the entries that the object's state has now. Later writes do not change them. */
export function iterateObjectState({ db, skipped }: ScannedDatabase, { spaces }: StateMeta): EntryChunkIterator {
  return iterateEntriesExcept(db, toPrefixKeyRange(toKeySpacePrefix(spaces.object)), skipped)
}

/**
 * Rolls back a copy of the state, exactly as after a failed trial. Then checks that the old class can read every entry of the result.
 *
 * @throws InstarError TransformFailed, TransformTimeout, DiskFull, StateDamaged, Stopped
 */
export async function rehearseStateRollback(init: RollbackRehearsalInit): Promise<RollbackRehearsalResult> {
  const { db, plan, code, before, signal } = init
  const begun = performance.now()
  try {
    const meta = await applyHostPlanToState({ ...init, nowMs: 0, refusesMisfits: true, onProgress: () => undefined })
    const pauseMs = performance.now() - begun
    const after = { db, signal, skipped: before.skipped }
    const { entries } = await verifyEntriesAreReadable(after, meta.spaces.object, code.object, 'The rollback')
    const [old, restored] = [stripPrefixes(before.entries), stripPrefixes(iterateObjectState(after, meta))]
    return { pauseMs, entries, differs: await countDifferences(old, restored, signal) }
  } catch (error) {
    signal.throwIfAborted()
    throw toRollbackRehearsalError(error, plan)
  }
}

/** Counts the entries in which two states differ. It reads both at the same time, in the order of their keys. */
async function countDifferences(a: StateEntries, b: StateEntries, signal: AbortSignal): Promise<number> {
  let count = 0
  try {
    let [left, right] = [(await a.next()).value, (await b.next()).value]
    while (left !== undefined || right !== undefined) {
      signal.throwIfAborted()
      const order =
        left === undefined ? 1 : right === undefined ? -1 : left.key < right.key ? -1 : left.key > right.key ? 1 : 0
      if (order !== 0 || left?.value.equals(right?.value ?? Buffer.of()) !== true) count++
      if (order <= 0) left = (await a.next()).value
      if (order >= 0) right = (await b.next()).value
    }
    return count
  } finally {
    await a.return(undefined)
    await b.return(undefined)
  }
}

type StateEntries = AsyncGenerator<{ key: string; value: Buffer }, undefined>

/** Yields the entries of a state, without the state's key prefix. */
async function* stripPrefixes(entries: EntryChunkIterator): StateEntries {
  for await (const part of iterateEntryChunks(entries))
    for (const [key, value] of part) yield { key: stripKeySpacePrefix(key), value }
}

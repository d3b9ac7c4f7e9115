import { InstarError, messageOf, type HostPlan, type StateMeta } from '@instar/core'
import type { HostRuntimeInit } from '../host-types.js'
import { applyPlanToState } from '../open/apply-plan.js'
import type { LoadedCode } from '../code/load-code.js'
import { spacesOf } from '../state/spaces.js'
import { differencesOf, type Differences } from './differences.js'
import { examineSpace } from './examine-state.js'
import type { Place } from '../state/database.js'

/** The results of a rehearsed rollback, run right after the upgrade. Times are in milliseconds. Sizes are the bytes of keys and values. */
export interface BackRun {
  /** How long the rollback took. In a real rollback, calls would be paused for this long. */
  readonly tookMs: number
  readonly entries: number
  readonly bytes: number
  /**
   * Differences from the state before the upgrade. They are not always bugs, because an author can declare that a rollback loses some data.
   */
  readonly differences: Differences
}

interface RunBackInit extends Pick<HostRuntimeInit, 'network' | 'random' | 'programs'> {
  readonly signal: AbortSignal
  /** The host plan for the rollback. */
  readonly plan: HostPlan
  readonly code: LoadedCode
  readonly place: Place
  /** States that must not be deleted, because the results of later runs are compared with them. */
  readonly stay: readonly string[]
  readonly before: StateMeta
}

/**
 * Rolls back a copy of the state, exactly as after a failed trial. Then checks that the old class can read every entry of the result. The
 * next rehearsal run deletes this result.
 *
 * @throws InstarError TransformFailed, TransformTimeout, DiskFull, StateDamaged, Stopped
 */
export async function runBack(init: RunBackInit): Promise<BackRun> {
  const { place, plan, code, before, signal } = init
  const named = new Set([...init.stay, ...spacesOf(before)])
  const begun = performance.now()
  try {
    const meta = await applyPlanToState({
      ...{ network: init.network, random: init.random, signal, plan, code, db: place.db, directory: place.directory },
      programs: init.programs,
      nowMs: 0,
      onProgress: () => undefined,
      rehearsal: { keeps: space => named.has(space), onAccess: () => undefined, onStep: () => Promise.resolve() }
    })
    const tookMs = performance.now() - begun
    const { entries, bytes } = await examineSpace(place, meta.spaces.object, code.object, signal, 'The rollback')
    const spaces = (object: string) => ({ object, past: {}, future: {} })
    const differences = await differencesOf(place, spaces(before.spaces.object), spaces(meta.spaces.object), signal)
    return { tookMs, entries, bytes, differences }
  } catch (error) {
    signal.throwIfAborted()
    if (!(error instanceof InstarError) || !error.code.startsWith('Transform')) throw error
    const what = `If the trial failed, this peer could not roll back to version ${plan.object.version}: ${messageOf(error)}`
    throw new InstarError(error.code, what, { cause: error })
  }
}

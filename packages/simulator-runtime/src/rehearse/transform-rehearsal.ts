import {
  invariant,
  omitUndefined,
  type DataCount,
  type DataCountRequest,
  type HostPlan,
  type StateMeta
} from '@instar/core'
import type { BinaryLevelDatabase } from '@instar/disk/level'
import { defaultHostLimits } from '../default-limits.js'
import type { HostRuntimeInit } from '../host-types.js'
import { applyHostPlanToState } from '../open/apply-plan.js'
import { openStateDatabase, toStateDatabaseError, type DatabaseWithDirectory } from '../state/database.js'
import { type LoadedCode, loadHostPlanCode, mapKeySpacesToCode } from '../code/load-code.js'
import { readMetaRecord } from '../state/meta.js'
import { rehearseStateRollback, type RollbackRehearsalResult } from './rehearse-rollback.js'
import { countDataLostByTransform } from './count-entries.js'
import { runAuthorVerifyFunction, verifyEntriesAreReadable } from './verify-state.js'
import { replayStoredEntries, type EntryReplayResult } from './replay-entries.js'

/** The input of a rehearsal (a dry run of an upgrade). `stateDirectory` must hold a copy of the state. */
export interface TransformRehearsalInit extends Pick<
  HostRuntimeInit,
  'plan' | 'network' | 'load' | 'stateDirectory' | 'random' | 'onProgress'
> {
  /** The host plan for the rollback. Present if the peer would run a reverse transform after a failed trial (§8). */
  readonly back?: HostPlan
  /** The host plan that the peer runs now. Present only if the upgrade keeps the state unchanged. */
  readonly running?: HostPlan
  readonly signal: AbortSignal
}

/** The results of a rehearsal. Times are in milliseconds. Sizes are the bytes of keys and values. */
export interface TransformRehearsalResult {
  /**
   * The total time spent in transforms. In a real upgrade, callers would wait only for `pauseMs`, which is shorter if part of the work can
   * run before the pause.
   */
  readonly transformMs: number
  readonly pauseMs: number
  readonly entries: number
  readonly bytes: number
  /** The classes that have no `readEntry` function, so that the entries of their states could not be checked. */
  readonly unread: readonly string[]
  /** The results of the rehearsed rollback. Present only if there is a reverse transform. */
  readonly back?: RollbackRehearsalResult
  /** The result of passing the stored entries to the new code. Present only if the upgrade keeps the state unchanged. */
  readonly replayed?: EntryReplayResult
  /** The count of entries before and after the upgrade. Present only if the caller has requested a count, and a transform has run. */
  readonly count?: DataCount
}

/**
 * Tests an upgrade on a copy of the state, with exactly the same steps as the real upgrade. The test modifies the copy. Use this class in a
 * separate process.
 */
export class TransformRehearsal {
  readonly #init: TransformRehearsalInit
  #code: LoadedCode | undefined
  #backCode: LoadedCode | undefined

  constructor(init: TransformRehearsalInit) {
    this.#init = init
  }

  /**
   * Imports and checks the code of the upgrade and of its rollback.
   * @throws InstarError BundleLoadFailed
   */
  async load(): Promise<void> {
    this.#code = await loadHostPlanCode(this.#init.plan, this.#init.load)
    if (this.#init.back !== undefined) this.#backCode = await loadHostPlanCode(this.#init.back, this.#init.load)
  }

  /**
   * Rehearses the upgrade once. The rehearsal also runs the author's `verify` function, checks every new entry, and tests the reverse
   * transform if there is one.
   *
   * @throws InstarError TransformFailed, TransformTimeout, DiskFull, StateDamaged, Stopped
   */
  async run(counts?: DataCountRequest): Promise<TransformRehearsalResult> {
    const replayed = this.#init.running && (await this.replay(Infinity))
    const begun = performance.now()
    return this.#withCopy(async (place, before) => {
      const watch = new TransformStopwatch()
      const { meta, count } = await this.#applyPlanToState(place.db, watch, counts)
      const pauseMs = performance.now() - begun - watch.besideMs - this.#estimateWorkBeforePauseMs(watch, before)
      const examined = await this.#verifyStates(place, meta, replayed && before)
      const back = await this.#rollBack(place, before)
      return { transformMs: watch.transformMs, pauseMs, ...examined, ...omitUndefined({ back, replayed, count }) }
    })
  }

  /**
   * Checks that the new code can read the existing entries; see `replayStoredEntries`. This check runs no upgrade, so a copy with only a
   * sample of the entries is enough.
   *
   * @throws InstarError BundleLoadFailed, DiskFull, StateDamaged, Stopped
   */
  replay(durationMsMax: number): Promise<EntryReplayResult> {
    const { running, load } = this.#init
    const code = this.#code
    invariant(code !== undefined && running !== undefined, 'a replay has the new code and the running plan')
    const loadRunning = (): Promise<LoadedCode> => loadHostPlanCode(running, load)
    return this.#withCopy(({ db }, { spaces }) => replayStoredEntries({ db, spaces, code, loadRunning, durationMsMax }))
  }

  async #withCopy<T>(work: (place: DatabaseWithDirectory, meta: StateMeta) => Promise<T>): Promise<T> {
    const { stateDirectory: directory, signal } = this.#init
    const db = await openStateDatabase(directory)
    try {
      const found = await readMetaRecord(db, directory)
      invariant(found !== undefined, 'the copy of a state has a record')
      return await work({ db, directory }, found.meta)
    } catch (error) {
      signal.throwIfAborted()
      throw toStateDatabaseError(error, directory)
    } finally {
      await db.close()
    }
  }

  async #applyPlanToState(db: BinaryLevelDatabase, watch: TransformStopwatch, counts: DataCountRequest | undefined) {
    invariant(this.#code !== undefined, 'a rehearsal loads its code before it runs it')
    const { steps } = this.#code
    let count: DataCount | undefined
    const meta = await applyHostPlanToState({
      ...this.#init,
      db,
      directory: this.#init.stateDirectory,
      code: this.#code,
      // The value of `nowMs` does not matter here. It is used only as the timestamp of retained old states.
      nowMs: 0,
      onProgress: progress => {
        watch.onProgress(progress)
        this.#init.onProgress(progress)
      },
      onTransformed: async transformed => {
        if (counts === undefined) return
        // Limit the count's time, because a rehearsal that times out would fail the version.
        const init = { ...counts, db, signal: AbortSignal.timeout(this.#init.plan.limits.transformMs) }
        count = await watch.runUntimed(() => countDataLostByTransform(init, transformed, count))
      },
      onChanged: async change => {
        const stepCode = steps.get(change.to.current)
        if (stepCode === undefined) return
        await watch.runUntimed(() =>
          runAuthorVerifyFunction({ db, directory: this.#init.stateDirectory }, stepCode, change)
        )
      }
    })
    return { meta, count }
  }

  /** Rolls back immediately after the upgrade, as if the trial had failed. */
  async #rollBack(place: DatabaseWithDirectory, before: StateMeta): Promise<RollbackRehearsalResult | undefined> {
    if (this.#init.back === undefined || this.#backCode === undefined) return undefined
    return rehearseStateRollback({ ...this.#init, ...place, plan: this.#init.back, code: this.#backCode, before })
  }

  /**
   * Checks that each version that the peer will serve can read its state. If `replay` has already checked a state, this method only counts
   * that state's entries.
   */
  async #verifyStates(
    place: DatabaseWithDirectory,
    { spaces }: StateMeta,
    replayed: StateMeta | undefined
  ): Promise<Pick<TransformRehearsalResult, 'entries' | 'bytes' | 'unread'>> {
    const found = { entries: 0, bytes: 0, unread: [] as string[] }
    const code = this.#code
    invariant(code !== undefined, 'a rehearsal loads its code before it runs it')
    const checked = new Set(replayed && mapKeySpacesToCode(replayed.spaces, code).values())
    for (const [space, facade] of mapKeySpacesToCode(spaces, code)) {
      const reader = checked.has(facade) ? { ...facade, readEntry: undefined } : facade
      const { entries, bytes } = await verifyEntriesAreReadable(place, space, reader, this.#init.signal)
      found.entries += entries
      found.bytes += bytes
      if (entries > 0 && facade.readEntry === undefined)
        found.unread.push(`${facade.className} (${facade.role} ${facade.revision})`)
    }
    return found
  }

  /**
   * Estimates how many milliseconds of the transform would run in the background, before a real upgrade pauses calls (§8). An
   * entry-by-entry transform does most of its work in the background, and so does the build of a new index.
   */
  #estimateWorkBeforePauseMs({ transformMs, read }: TransformStopwatch, { current }: StateMeta): number {
    const [step, next] = this.#init.plan.steps.filter(each => each.from >= current)
    if (step === undefined || step.transform === 'whole' || step.transform === 'mapping' || next !== undefined) return 0
    const left = Math.min(1, defaultHostLimits.buildLastRoundMax / Math.max(1, read.get(step.to) ?? 0))
    return transformMs * (1 - left)
  }
}

class TransformStopwatch {
  transformMs = 0
  /** The time spent on checks that a rehearsal makes but the real upgrade does not. */
  besideMs = 0
  readonly read = new Map<number, number>()
  #begun: number | undefined

  /** Runs a check, and excludes its duration from the measured transform time and pause time. */
  async runUntimed<T>(check: () => Promise<T>): Promise<T> {
    const begun = performance.now()
    const result = await check()
    const elapsedMs = performance.now() - begun
    this.besideMs += elapsedMs
    if (this.#begun !== undefined) this.#begun += elapsedMs
    return result
  }

  onProgress(progress: Parameters<HostRuntimeInit['onProgress']>[0]): void {
    if (progress.stage === 'transforming') {
      this.#begun ??= performance.now()
      this.read.set(progress.to, progress.done)
    } else if (progress.stage === 'transformed' && this.#begun !== undefined) {
      this.transformMs += performance.now() - this.#begun
      this.#begun = undefined
    }
  }
}

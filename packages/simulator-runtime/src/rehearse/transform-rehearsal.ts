import {
  invariant,
  omitUndefined,
  type DataCount,
  type DataCountRequest,
  type HostPlan,
  type StateMeta
} from '@instar/formats'
import { defaultHostLimits } from '../default-limits.js'
import type { HostRuntimeInit } from '../host-types.js'
import { applyHostPlanToState, type CompletedTransform } from '../open/apply-plan.js'
import { listStayingPrefixes } from '../build/in-place-mapping.js'
import { ConvertingDatabase } from '../conversion/converting-database.js'
import { mountConversions } from '../open/conversions.js'
import { openStateCopy, toStateDatabaseError } from '../state/database.js'
import { listKeySpaces, toKeySpacePrefix } from '../state/key-spaces.js'
import type { ByteKey } from '../state/write-layer.js'
import { type LoadedCode, loadHostPlanCode, mapKeySpacesToCode } from '../code/load-code.js'
import { readMetaRecord } from '../state/meta.js'
import {
  iterateObjectState,
  rehearseStateRollback,
  type RollbackRehearsalResult,
  type StateBeforeUpgrade
} from './rehearse-rollback.js'
import { backfillOldState } from './backfill-state.js'
import { describeBuiltTwin } from './built-twin.js'
import { countDataLostByTransform } from './count-entries.js'
import {
  runAuthorVerifyFunction,
  verifyEntriesAreReadable,
  type EntryTotals,
  type ScannedDatabase
} from './verify-state.js'
import { replayStoredEntries, type EntryReplayResult, type StateSampleLimits } from './replay-entries.js'
import { findInPlaceCode } from '../record/changes.js'

/** A short time limit for transforms must not end a count on a busy machine. */
const countStallMsMin = 20_000

/** The input of a rehearsal. `stateDirectory` must hold a copy of the state, from `shareDatabase`. */
interface TransformRehearsalInit extends Pick<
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
  /** The version of the copied state. */
  readonly stateVersion: number
  /** The entries before and after the upgrade. They leave out the collections that a derived upgrade does not change. */
  readonly before: EntryTotals
  readonly after: EntryTotals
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
    const { signal } = this.#init
    return this.#withCopy(async (db, start) => {
      const replayed = this.#init.running && (await this.#replayOn(db, start))
      const old = { db, signal, skipped: this.#listStayingPrefixes(start) }
      // An iterator keeps its moment for a state of any size, unlike a snapshot. It is closed with the database at the latest.
      const oldEntries = this.#backCode && iterateObjectState(old, start)
      const scanned = await countEntries(old, start)
      const [begun, watch] = [performance.now(), new TransformStopwatch()]
      const total = old.skipped.length === 0 ? scanned.entries : undefined
      const { meta, count, checked } = await this.#applyPlanToState(db, watch, { counts, total })
      const pauseMs = performance.now() - begun - watch.besideMs - this.#estimateWorkBeforePauseMs(watch, start)
      const { unread, ...verified } = await this.#verifyStates(old, meta, replayed && start)
      const back = oldEntries && (await this.#rollBack(db, { skipped: old.skipped, entries: oldEntries }))
      return {
        stateVersion: start.current,
        transformMs: watch.transformMs,
        pauseMs,
        before: addTotals(scanned, checked),
        after: addTotals(verified, checked),
        unread,
        ...omitUndefined({ back: back && { ...back, entries: back.entries + checked.entries }, replayed, count })
      }
    })
  }

  /**
   * Checks that the new code can read a sample of the existing entries; see `replayStoredEntries`. It runs no upgrade.
   * @throws InstarError BundleLoadFailed, DiskFull, StateDamaged, Stopped
   */
  replay(
    sample: StateSampleLimits,
    onProgress?: (entries: number) => void
  ): Promise<EntryReplayResult & Pick<TransformRehearsalResult, 'stateVersion'>> {
    return this.#withCopy(async (db, meta) => ({
      ...(await this.#replayOn(db, meta, sample, onProgress)),
      stateVersion: meta.current
    }))
  }

  /**
   * Stores the values that the first step would fill in, and runs no upgrade. Returns the number of changed entries.
   * @throws InstarError BundleLoadFailed, DiskFull, StateDamaged, Stopped
   */
  backfill(): Promise<number> {
    const { plan, signal } = this.#init
    return this.#withCopy(async (db, meta) => {
      const step = plan.steps.find(each => each.from >= meta.current && each.transform !== 'none')
      const code = step && this.#code?.steps.get(step.to)
      return code === undefined ? 0 : backfillOldState(db, meta, code, signal)
    })
  }

  #replayOn(
    db: ConvertingDatabase,
    { spaces }: StateMeta,
    sample?: StateSampleLimits,
    onProgress?: (entries: number) => void
  ): Promise<EntryReplayResult> {
    const { running, load } = this.#init
    const code = this.#code
    invariant(code !== undefined && running !== undefined, 'a replay has the new code and the running plan')
    return replayStoredEntries({
      db,
      spaces,
      code,
      loadRunning: () => loadHostPlanCode(running, load),
      sample,
      onProgress
    })
  }

  async #withCopy<T>(work: (db: ConvertingDatabase, meta: StateMeta) => Promise<T>): Promise<T> {
    const { stateDirectory: directory, signal, load } = this.#init
    const db = new ConvertingDatabase(await openStateCopy(directory))
    try {
      const found = await readMetaRecord(db, directory)
      invariant(found !== undefined, 'the copy of a state has a record')
      await mountConversions({ db, load }, found.meta)
      return await work(db, found.meta)
    } catch (error) {
      signal.throwIfAborted()
      throw toStateDatabaseError(error, directory)
    } finally {
      await db.close()
    }
  }

  /** Lists the key prefixes of the collections that the upgrade leaves in place. Its own pass is the only one over them. */
  #listStayingPrefixes({ current, spaces }: StateMeta): ByteKey[] {
    const { plan } = this.#init
    const step = plan.steps.find(each => each.from >= current && each.transform !== 'none')
    const code = step && findInPlaceCode(plan, step, this.#code?.steps.get(step.to))
    return code === undefined ? [] : listStayingPrefixes(code.layout, toKeySpacePrefix(spaces.object))
  }

  async #applyPlanToState(
    db: ConvertingDatabase,
    watch: TransformStopwatch,
    { counts, total }: { readonly counts: DataCountRequest | undefined; readonly total: number | undefined }
  ) {
    invariant(this.#code !== undefined, 'a rehearsal loads its code before it runs it')
    const { steps } = this.#code
    let count: DataCount | undefined
    let checked: EntryTotals = { entries: 0, bytes: 0 }
    const onTransformed = async (transformed: CompletedTransform): Promise<void> => {
      checked = transformed.inPlace?.checked ?? checked
      if (counts === undefined) return
      const stallMs = Math.max(countStallMsMin, this.#init.plan.limits.transformMs)
      const init = { ...counts, db, nowMs: Date.now(), stallMs, onProgress: () => this.#reportCounting() }
      count = await watch.runUntimed(() => countDataLostByTransform(init, transformed, count))
    }
    const meta = await applyHostPlanToState({
      ...this.#init,
      db,
      directory: this.#init.stateDirectory,
      code: this.#code,
      isCopy: true,
      // The value of `nowMs` does not matter here. It is used only as the timestamp of retained old states.
      nowMs: 0,
      onProgress: progress => {
        watch.onProgress(progress)
        this.#init.onProgress(
          progress.stage === 'transforming' ? { ...progress, ...omitUndefined({ total }) } : progress
        )
      },
      onTransformed,
      onChanged: async (change, oldDb) => {
        const stepCode = steps.get(change.to.current)
        if (stepCode === undefined) return
        const twin = describeBuiltTwin(stepCode, change)
        if (twin !== undefined) await onTransformed(twin)
        await watch.runUntimed(() =>
          runAuthorVerifyFunction({ db, directory: this.#init.stateDirectory }, stepCode, change, oldDb)
        )
      }
    })
    return { meta, count, checked }
  }

  #reportCounting(): void {
    this.#init.signal.throwIfAborted()
    this.#init.onProgress({ stage: 'counting', to: this.#init.plan.object.version })
  }

  /** Rolls back immediately after the upgrade, as if the trial had failed. */
  async #rollBack(db: ConvertingDatabase, before: StateBeforeUpgrade): Promise<RollbackRehearsalResult | undefined> {
    const [{ back: plan, stateDirectory: directory }, code] = [this.#init, this.#backCode]
    return plan && code && rehearseStateRollback({ ...this.#init, db, directory, plan, code, before, isCopy: true })
  }

  /**
   * Checks that each version that the peer will serve can read its state. Two kinds of state are only counted: one that `replay` has
   * already checked, and that of an old version's twin, because no upgrade writes it.
   */
  async #verifyStates(
    place: ScannedDatabase,
    { spaces }: StateMeta,
    replayed: StateMeta | undefined
  ): Promise<EntryTotals & Pick<TransformRehearsalResult, 'unread'>> {
    const found = { entries: 0, bytes: 0, unread: [] as string[] }
    const code = this.#code
    invariant(code !== undefined, 'a rehearsal loads its code before it runs it')
    const checked = new Set(replayed && mapKeySpacesToCode(replayed.spaces, code).values())
    for (const [space, facade] of mapKeySpacesToCode(spaces, code)) {
      const isChecked = checked.has(facade) || (facade.role === 'past' && facade.model === 'twin')
      const { entries, bytes } = await verifyEntriesAreReadable(place, space, isChecked ? undefined : facade)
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

async function countEntries(place: ScannedDatabase, { spaces }: StateMeta): Promise<EntryTotals> {
  let totals = { entries: 0, bytes: 0 }
  for (const space of listKeySpaces(spaces)) totals = addTotals(totals, await verifyEntriesAreReadable(place, space))
  return totals
}

function addTotals(a: EntryTotals, b: EntryTotals): EntryTotals {
  return { entries: a.entries + b.entries, bytes: a.bytes + b.bytes }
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

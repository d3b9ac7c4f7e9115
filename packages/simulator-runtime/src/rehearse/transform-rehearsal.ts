import { defined, invariant, type HostPlan, type StateMeta, type StateSpaces } from '@instar/core'
import { defaultLimits } from '../default-limits.js'
import type { HostRuntimeInit } from '../host-types.js'
import { applyPlanToState } from '../open/apply-plan.js'
import { openDatabase, stateError, type Place } from '../state/database.js'
import { loadCode, type LoadedCode } from '../code/load-code.js'
import { putMeta, readMeta, type StoredMeta } from '../state/meta.js'
import { listSpaces } from '../state/spaces.js'
import { Layer } from '../state/layer.js'
import type { Database } from '../level/open-verified.js'
import { toOperations } from '../state/store.js'
import { differencesOf, type Differences } from './differences.js'
import { examineSpace, verifyStep } from './examine-state.js'
import { runBack, type BackRun } from './run-back.js'

/** The input of a rehearsal. `stateDirectory` is the directory with the copy of the state. */
export interface TransformRehearsalInit extends Pick<
  HostRuntimeInit,
  'plan' | 'network' | 'load' | 'stateDirectory' | 'random' | 'onProgress' | 'programs'
> {
  /** The host plan for the rollback. Present if the peer would run a reverse transform after a failed trial (§8). */
  readonly back?: HostPlan
  readonly signal: AbortSignal
}

/** The results of one complete run. Times are in milliseconds. Sizes are the bytes of keys and values. */
export interface RehearsalRun {
  /** The names of the new states. The states stay on disk, so that later runs can be compared with them. */
  readonly spaces: StateSpaces
  /** The time for opening the state and running all steps. It does not include the checks that only a rehearsal makes. */
  readonly tookMs: number
  /** The time spent in transforms. Callers would wait only for `pauseMs`, which is shorter if part of the work can run in advance. */
  readonly transformMs: number
  readonly pauseMs: number
  /** The number of reads and writes that the transforms made. The caller uses this count to choose when to kill a later run. */
  readonly operations: number
  readonly entries: number
  readonly bytes: number
  /** Classes without a function `readEntry`. The entries of their states could not be checked. */
  readonly unread: readonly string[]
  /** The results of the rehearsed rollback. Present only in the first run, and only if there is a reverse transform. */
  readonly back?: BackRun
  /** The differences from an earlier run. */
  readonly differences?: Differences
}

/**
 * Tests an upgrade on a copy of the state, with exactly the same steps as the real upgrade. After each run, the copy is ready for the next
 * one. This also works if the process was killed in the middle of a run (R13). Use it in a separate process.
 */
export class TransformRehearsal {
  readonly #init: TransformRehearsalInit
  #code: LoadedCode | undefined
  #backCode: LoadedCode | undefined

  /** Creates the rehearsal of an upgrade on a copy of the state (R13). */
  constructor(init: TransformRehearsalInit) {
    this.#init = init
  }

  /** @throws InstarError BundleLoadFailed */
  async load(): Promise<void> {
    this.#code = await loadCode(this.#init.plan, this.#init.load)
    if (this.#init.back !== undefined) this.#backCode = await loadCode(this.#init.back, this.#init.load)
  }

  /**
   * Makes one complete run. It includes the author's function `verify` and a check of every new entry.
   *
   * @param first the states of an earlier run. They are kept, and the result is compared with them.
   * @throws InstarError TransformFailed, TransformTimeout, DiskFull, StateDamaged, Stopped
   */
  run(first?: StateSpaces): Promise<RehearsalRun> {
    const begun = performance.now()
    return this.#onCopy(async (db, before) => {
      const watch = new Watch()
      const meta = await this.#applyPlanToState(db, watch, first)
      const tookMs = performance.now() - begun - watch.besideMs
      const place = { db, directory: this.#init.stateDirectory }
      const examined = await this.#examine(place, meta)
      const differences =
        first === undefined ? undefined : await differencesOf(place, first, meta.spaces, this.#init.signal)
      const pauseMs = tookMs - this.#beforeThePause(watch, before.meta)
      // Test the rollback only in the first run, because the result is the same in every run.
      const back = first === undefined ? await this.#rollBack(place, before.meta, meta) : undefined
      const record = new Layer()
      putMeta(record, before)
      await db.batch(toOperations(record), { sync: true })
      return {
        spaces: meta.spaces,
        tookMs,
        transformMs: watch.transformMs,
        pauseMs,
        operations: watch.operations,
        ...examined,
        ...defined({ back, differences })
      }
    })
  }

  /** Starts a run, and calls `die` after `operations` reads and writes. */
  begin(first: StateSpaces, operations: number, die: () => void): Promise<void> {
    return this.#onCopy(async db => {
      const watch = new Watch(count => {
        if (count === operations) die()
      })
      await this.#applyPlanToState(db, watch, first)
    })
  }

  async #onCopy<T>(work: (db: Database, before: StoredMeta) => Promise<T>): Promise<T> {
    const { stateDirectory: directory, signal } = this.#init
    const db = await openDatabase(directory)
    try {
      const before = await readMeta(db, directory)
      invariant(before !== undefined, 'the copy of a state has a record')
      return await work(db, before)
    } catch (error) {
      signal.throwIfAborted()
      throw stateError(error, directory)
    } finally {
      await db.close()
    }
  }

  #applyPlanToState(db: Database, watch: Watch, first: StateSpaces | undefined): Promise<StateMeta> {
    invariant(this.#code !== undefined, 'a rehearsal loads its code before it runs it')
    const { steps } = this.#code
    const kept = first === undefined ? [] : listSpaces(first)
    return applyPlanToState({
      ...this.#init,
      db,
      directory: this.#init.stateDirectory,
      code: this.#code,
      // The value of `nowMs` does not matter here. It only dates retained old states, and a rehearsal retains none.
      nowMs: 0,
      onProgress: progress => {
        watch.onProgress(progress)
        this.#init.onProgress(progress)
      },
      rehearsal: {
        keeps: space => kept.includes(space),
        onAccess: watch.onAccess,
        onStep: async (step, from, to) => {
          const stepCode = steps.get(step.to)
          if (stepCode === undefined) return
          const begun = performance.now()
          await verifyStep({ db, directory: this.#init.stateDirectory }, stepCode, { step, from, to })
          watch.besideMs += performance.now() - begun
        }
      }
    })
  }

  /** Rolls back immediately after the upgrade, as if the trial had failed. */
  async #rollBack(place: Place, before: StateMeta, { spaces }: StateMeta): Promise<BackRun | undefined> {
    if (this.#init.back === undefined || this.#backCode === undefined) return undefined
    return runBack({
      ...this.#init,
      plan: this.#init.back,
      code: this.#backCode,
      place,
      stay: listSpaces(spaces),
      before
    })
  }

  /** Checks the states of all versions that the peer will serve. */
  async #examine(place: Place, { spaces }: StateMeta): Promise<Pick<RehearsalRun, 'entries' | 'bytes' | 'unread'>> {
    const found = { entries: 0, bytes: 0, unread: [] as string[] }
    const code = this.#code
    for (const facade of code === undefined ? [] : [code.object, ...code.past, ...code.future]) {
      const space = facade.role === 'object' ? spaces.object : spaces[facade.role][facade.revision]
      if (space === undefined) continue
      const { entries, bytes, isRead } = await examineSpace(place, space, facade, this.#init.signal)
      found.entries += entries
      found.bytes += bytes
      if (entries > 0 && !isRead) found.unread.push(`${facade.className} (${facade.role} ${facade.revision})`)
    }
    return found
  }

  /**
   * Returns the part of the transform's time that passes before calls are paused (§8). An entry-by-entry transform does most of its work in
   * advance.
   */
  #beforeThePause({ transformMs, readOf }: Watch, { current }: StateMeta): number {
    const [step] = this.#init.plan.steps.filter(each => each.from >= current)
    if (step?.transform !== 'entries' || this.#init.plan.steps.filter(each => each.from >= current).length > 1) return 0
    const left = Math.min(1, defaultLimits.buildLastRoundMax / Math.max(1, readOf(step.to)))
    return transformMs * (1 - left)
  }
}

class Watch {
  operations = 0
  transformMs = 0
  /** The time spent on checks that a rehearsal makes but the real upgrade does not. */
  besideMs = 0
  readonly #read = new Map<number, number>()
  readonly #onOperation: ((count: number) => void) | undefined
  #begun: number | undefined

  constructor(onOperation?: (count: number) => void) {
    this.#onOperation = onOperation
  }

  readonly onAccess = (): void => {
    this.operations++
    this.#onOperation?.(this.operations)
  }

  onProgress(progress: Parameters<HostRuntimeInit['onProgress']>[0]): void {
    if (progress.stage === 'transforming') {
      this.#begun ??= performance.now()
      this.#read.set(progress.to, progress.done)
    } else if (progress.stage === 'transformed' && this.#begun !== undefined) {
      this.transformMs += performance.now() - this.#begun
      this.#begun = undefined
    }
  }

  readonly readOf = (version: number): number => this.#read.get(version) ?? 0
}

import { defined, invariant, type HostPlan, type StateMeta } from '@instar/core'
import type { Database } from '@instar/disk/level'
import { defaultLimits } from '../default-limits.js'
import type { HostRuntimeInit } from '../host-types.js'
import { applyPlanToState } from '../open/apply-plan.js'
import { openDatabase, stateError, type Place } from '../state/database.js'
import { loadCode, type LoadedCode } from '../code/load-code.js'
import { readMeta } from '../state/meta.js'
import { runBack, type BackRun } from './run-back.js'
import { examineSpace, verifyStep } from './examine-state.js'

/** The input of a rehearsal. `stateDirectory` is the directory with the copy of the state. */
export interface TransformRehearsalInit extends Pick<
  HostRuntimeInit,
  'plan' | 'network' | 'load' | 'stateDirectory' | 'random' | 'onProgress'
> {
  /** The host plan for the rollback. Present if the peer would run a reverse transform after a failed trial (§8). */
  readonly back?: HostPlan
  readonly signal: AbortSignal
}

/** The results of a rehearsal. Times are in milliseconds. Sizes are the bytes of keys and values. */
export interface RehearsalRun {
  /** The time spent in transforms. Callers would wait only for `pauseMs`, which is shorter if part of the work can run in advance. */
  readonly transformMs: number
  readonly pauseMs: number
  readonly entries: number
  readonly bytes: number
  /** Classes without a function `readEntry`. The entries of their states could not be checked. */
  readonly unread: readonly string[]
  /** The results of the rehearsed rollback. Present only if there is a reverse transform. */
  readonly back?: BackRun
}

/**
 * Tests an upgrade on a copy of the state, with exactly the same steps as the real upgrade. The upgrade changes the copy. Use it in a
 * separate process.
 */
export class TransformRehearsal {
  readonly #init: TransformRehearsalInit
  #code: LoadedCode | undefined
  #backCode: LoadedCode | undefined

  constructor(init: TransformRehearsalInit) {
    this.#init = init
  }

  /** @throws InstarError BundleLoadFailed */
  async load(): Promise<void> {
    this.#code = await loadCode(this.#init.plan, this.#init.load)
    if (this.#init.back !== undefined) this.#backCode = await loadCode(this.#init.back, this.#init.load)
  }

  /**
   * Runs the upgrade once. It includes the author's function `verify`, a check of every new entry, and the rollback.
   *
   * @throws InstarError TransformFailed, TransformTimeout, DiskFull, StateDamaged, Stopped
   */
  async run(): Promise<RehearsalRun> {
    const begun = performance.now()
    const { stateDirectory: directory, signal } = this.#init
    const db = await openDatabase(directory)
    try {
      const before = await readMeta(db, directory)
      invariant(before !== undefined, 'the copy of a state has a record')
      const watch = new Watch()
      const meta = await this.#applyPlanToState(db, watch)
      const pauseMs = performance.now() - begun - watch.besideMs - this.#beforeThePause(watch, before.meta)
      const examined = await this.#examine({ db, directory }, meta)
      const back = await this.#rollBack({ db, directory }, before.meta)
      return { transformMs: watch.transformMs, pauseMs, ...examined, ...defined({ back }) }
    } catch (error) {
      signal.throwIfAborted()
      throw stateError(error, directory)
    } finally {
      await db.close()
    }
  }

  #applyPlanToState(db: Database, watch: Watch): Promise<StateMeta> {
    invariant(this.#code !== undefined, 'a rehearsal loads its code before it runs it')
    const { steps } = this.#code
    return applyPlanToState({
      ...this.#init,
      db,
      directory: this.#init.stateDirectory,
      code: this.#code,
      // The value of `nowMs` does not matter here. It only dates old states.
      nowMs: 0,
      onProgress: progress => {
        watch.onProgress(progress)
        this.#init.onProgress(progress)
      },
      onChanged: async change => {
        const stepCode = steps.get(change.to.current)
        if (stepCode === undefined) return
        const begun = performance.now()
        await verifyStep({ db, directory: this.#init.stateDirectory }, stepCode, change)
        watch.besideMs += performance.now() - begun
      }
    })
  }

  /** Rolls back immediately after the upgrade, as if the trial had failed. */
  async #rollBack(place: Place, before: StateMeta): Promise<BackRun | undefined> {
    if (this.#init.back === undefined || this.#backCode === undefined) return undefined
    return runBack({ ...this.#init, ...place, plan: this.#init.back, code: this.#backCode, before })
  }

  /** Checks the states of all versions that the peer will serve. */
  async #examine(place: Place, { spaces }: StateMeta): Promise<Pick<RehearsalRun, 'entries' | 'bytes' | 'unread'>> {
    const found = { entries: 0, bytes: 0, unread: [] as string[] }
    const code = this.#code
    for (const facade of code === undefined ? [] : [code.object, ...code.past, ...code.future]) {
      const space = facade.role === 'object' ? spaces.object : spaces[facade.role][facade.revision]
      if (space === undefined) continue
      const { entries, bytes } = await examineSpace(place, space, facade, this.#init.signal)
      found.entries += entries
      found.bytes += bytes
      if (entries > 0 && facade.readEntry === undefined)
        found.unread.push(`${facade.className} (${facade.role} ${facade.revision})`)
    }
    return found
  }

  /**
   * Returns the part of the transform's time that passes before calls are paused (§8). An entry-by-entry transform does most of its work in
   * advance.
   */
  #beforeThePause({ transformMs, read }: Watch, { current }: StateMeta): number {
    const [step, next] = this.#init.plan.steps.filter(each => each.from >= current)
    if (step?.transform !== 'entries' || next !== undefined) return 0
    const left = Math.min(1, defaultLimits.buildLastRoundMax / Math.max(1, read.get(step.to) ?? 0))
    return transformMs * (1 - left)
  }
}

class Watch {
  transformMs = 0
  /** The time spent on checks that a rehearsal makes but the real upgrade does not. */
  besideMs = 0
  readonly read = new Map<number, number>()
  #begun: number | undefined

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

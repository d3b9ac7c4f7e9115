import { messageOf, type StateMeta, type UpgradeStep } from '@instar/core'
import type { Simulations } from '../code/simulations.js'
import type { BuildProgress, HostLog, HostRuntimeInit } from '../host-types.js'
import type { StepCode } from '../code/load-code.js'
import { putMeta } from '../state/meta.js'
import { spaceNamer } from '../state/spaces.js'
import { stepMapping } from './state-mapping.js'
import { BackgroundBuild, type BackgroundBuildInit } from './background-build.js'

export interface PreparationInit extends Pick<
  BackgroundBuildInit,
  'store' | 'lane' | 'deadlines' | 'limits' | 'calls'
> {
  readonly simulations: Simulations
  readonly random: HostRuntimeInit['random']
  readonly log: HostLog
  readonly onProgress: (progress: BuildProgress) => void
  readonly step: UpgradeStep
  readonly code: StepCode
}

/** The interval at which changed entries are reconverted once the rest of the state is built. */
const lookAgainMs = 20

/**
 * Builds the state for an upgrade in advance, while this process still serves calls (§8). This works only for entry-by-entry transforms.
 *
 * At shutdown, this process converts the last changes, and records in `meta` that the new state is complete. The next process then uses the
 * new state. If this process is killed first, the record is missing, and the next process runs the whole transform while calls wait.
 *
 * If the peer cancels the upgrade, it must call {@link abandon}.
 */
export class Preparation {
  readonly #init: PreparationInit
  readonly #made: { readonly object: string; readonly past: string }
  /** The names of the host's states when the build began. If the host uses other states by the end, the result is unusable. */
  readonly #spaces: StateMeta['spaces']
  readonly #stopping = new AbortController()
  readonly #build: Promise<BackgroundBuild>
  /**
   * Resolves when the state is almost complete. Rejects with a one-sentence error if the build fails, or with the abort reason if it is
   * abandoned.
   */
  readonly ready: Promise<void>
  /**
   * The background task that keeps the new state up to date. Resolves after {@link finish} or {@link abandon}. Rejects if the state is
   * unusable.
   */
  readonly #kept: Promise<void>
  #isReady = false
  #isFinishing = false

  constructor(init: PreparationInit) {
    const { simulations, step, random } = init
    const name = spaceNamer(simulations.meta.generation + 1, random)
    this.#init = init
    this.#made = { object: name('object', step.toRevision), past: name('past', step.fromRevision) }
    this.#spaces = simulations.meta.spaces
    this.#build = this.#begin()
    this.ready = this.#build.then(build => build.catchUp())
    this.#kept = this.#keepUp()
    // `finish` awaits this promise only later. The handler here prevents an unhandled rejection in the meantime.
    this.#kept.catch(() => undefined)
  }

  /** Returns whether this state is being built for the given upgrade, and has not been abandoned. */
  isFor({ chainId }: UpgradeStep): boolean {
    return chainId === this.#init.step.chainId && !this.#stopping.signal.aborted
  }

  isBuilding(space: string): boolean {
    const { object, past } = this.#made
    return space === object || space === past || space === `${object}.notes`
  }

  /** Abandons the new state. Resolves when the build has stopped. */
  async abandon(): Promise<void> {
    this.#stopping.abort(new Error('the upgrade was given up'))
    await this.#kept.catch(() => undefined)
    await this.#build.then(
      build => build.end(),
      () => undefined
    )
  }

  /**
   * Converts the last changed entries, and stores a record which says that the new state is complete. Call it after the last call of this
   * process has ended.
   */
  async finish(): Promise<void> {
    const { store, simulations, step, log } = this.#init
    this.#isFinishing = true
    try {
      if (!this.#isReady) throw new Error('it was not complete')
      const build = await this.#build
      build.hurry()
      await this.#kept
      if (simulations.meta.spaces !== this.#spaces) throw new Error('a simulation object was withdrawn meanwhile')
      const last = await build.lastRound()
      const prepared = { chainId: step.chainId, ...this.#made }
      putMeta(last, { className: simulations.className, meta: { ...simulations.meta, prepared } })
      await store.commitDurably(last)
    } catch (error) {
      log.warn({ to: step.to }, `the state that was built before the upgrade cannot be used: ${messageOf(error)}`)
    } finally {
      await this.abandon()
    }
  }

  async #begin(): Promise<BackgroundBuild> {
    const { store, code, step, onProgress } = this.#init
    const { entries } = code
    if (entries === undefined) throw new TypeError('the transform is not by entries')
    return new BackgroundBuild({
      ...this.#init,
      stateMapping: await stepMapping(store.db, { ...code, entries }, step, this.#spaces, this.#made),
      signal: this.#stopping.signal,
      onProgress: progress => onProgress({ revision: step.toRevision, ...progress })
    })
  }

  /** Keeps reconverting changed entries. On shutdown, the current round finishes first, so that its changes are not lost. */
  async #keepUp(): Promise<void> {
    await this.ready
    this.#isReady = true
    const build = await this.#build
    while (!this.#isFinishing) {
      await new Promise(resolve => setTimeout(resolve, lookAgainMs))
      this.#stopping.signal.throwIfAborted()
      await build.catchUp()
    }
  }
}

import { messageOf, type StateMeta, type UpgradeStep } from '@instar/core'
import type { ServedVersionRegistry } from '../code/served-version-registry.js'
import type { HostLog, HostRuntimeInit, TwinBuildProgress } from '../host-types.js'
import type { UpgradeStepCode } from '../code/load-code.js'
import { putMetaRecord } from '../state/meta.js'
import { createKeySpaceNameGenerator } from '../state/key-spaces.js'
import { createUpgradeStateMapping } from './state-mapping.js'
import { BackgroundStateBuild, type BackgroundStateBuildInit } from './background-build.js'

export interface UpgradeStatePreparationInit extends Pick<
  BackgroundStateBuildInit,
  'store' | 'lane' | 'deadlines' | 'limits' | 'calls'
> {
  readonly simulations: ServedVersionRegistry
  readonly random: HostRuntimeInit['random']
  readonly log: HostLog
  readonly onProgress: (progress: TwinBuildProgress) => void
  readonly step: UpgradeStep
  readonly code: UpgradeStepCode
}

/** The interval at which changed entries are reconverted once the rest of the state is built. */
const reconvertIntervalMs = 20

/**
 * Builds the state for an upgrade in advance, while this process still serves calls (§8). This works only for entry-by-entry transforms.
 *
 * At shutdown, this process converts the last changes, and records in `meta` that the new state is complete. The next process then uses the
 * new state. If this process is killed first, the record is missing, and the next process runs the whole transform while calls wait.
 *
 * If the peer cancels the upgrade, it must call {@link abandon}.
 */
export class UpgradeStatePreparation {
  readonly #init: UpgradeStatePreparationInit
  readonly #newSpaces: { readonly object: string; readonly past: string }
  /**
   * The names of the states that were in use when the build began. If other states are in use when the build ends, the result of the build
   * must be discarded.
   */
  readonly #spaces: StateMeta['spaces']
  readonly #stopping = new AbortController()
  readonly #build: Promise<BackgroundStateBuild>
  /**
   * Resolves when the state is almost complete. Rejects with a one-sentence error if the build fails, or with the abort reason if it is
   * abandoned.
   */
  readonly ready: Promise<void>
  /**
   * The background task that keeps the new state up to date. Resolves after {@link finish} or {@link abandon}. Rejects if the state is
   * unusable.
   */
  readonly #updateLoop: Promise<void>
  #isReady = false
  #isFinishing = false

  constructor(init: UpgradeStatePreparationInit) {
    const { simulations, step, random } = init
    const name = createKeySpaceNameGenerator(simulations.meta.generation + 1, random)
    this.#init = init
    this.#newSpaces = { object: name('object', step.toRevision), past: name('past', step.fromRevision) }
    this.#spaces = simulations.meta.spaces
    this.#build = this.#begin()
    this.ready = this.#build.then(build => build.catchUp())
    this.#updateLoop = this.#runUpdateLoop()
    // Prevent an unhandled rejection, because `finish` awaits this promise only later.
    this.#updateLoop.catch(() => undefined)
  }

  /** Returns whether this state is being built for the given upgrade, and has not been abandoned. */
  isFor({ chainId }: UpgradeStep): boolean {
    return chainId === this.#init.step.chainId && !this.#stopping.signal.aborted
  }

  isBuilding(space: string): boolean {
    const { object, past } = this.#newSpaces
    return space === object || space === past || space === `${object}.notes`
  }

  /** Abandons the new state. Resolves when the build has stopped. */
  async abandon(): Promise<void> {
    this.#stopping.abort(new Error('the upgrade was given up'))
    await this.#updateLoop.catch(() => undefined)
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
      build.disableThrottling()
      await this.#updateLoop
      if (simulations.meta.spaces !== this.#spaces) throw new Error('a simulation object was withdrawn meanwhile')
      const last = await build.runFinalRound()
      const prepared = { chainId: step.chainId, ...this.#newSpaces }
      putMetaRecord(last, { className: simulations.className, meta: { ...simulations.meta, prepared } })
      await store.commitDurably(last)
    } catch (error) {
      log.warn({ to: step.to }, `the state that was built before the upgrade cannot be used: ${messageOf(error)}`)
    } finally {
      await this.abandon()
    }
  }

  async #begin(): Promise<BackgroundStateBuild> {
    const { store, code, step, onProgress } = this.#init
    const { entries } = code
    if (entries === undefined) throw new TypeError('the transform is not by entries')
    return new BackgroundStateBuild({
      ...this.#init,
      stateMapping: await createUpgradeStateMapping(
        store.db,
        { ...code, entries },
        step,
        this.#spaces,
        this.#newSpaces
      ),
      signal: this.#stopping.signal,
      onProgress: progress => onProgress({ revision: step.toRevision, ...progress })
    })
  }

  /** Keeps reconverting changed entries. On shutdown, the current round finishes first, so that its changes are not lost. */
  async #runUpdateLoop(): Promise<void> {
    await this.ready
    this.#isReady = true
    const build = await this.#build
    while (!this.#isFinishing) {
      await new Promise(resolve => setTimeout(resolve, reconvertIntervalMs))
      this.#stopping.signal.throwIfAborted()
      await build.catchUp()
    }
  }
}

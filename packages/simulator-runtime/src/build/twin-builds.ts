import { messageOf } from '@instar/core'
import { BackgroundBuild } from './background-build.js'
import type { PreparationInit } from './preparation.js'
import { twinMapping } from './state-mapping.js'
import { nameOf, type FacadeCode } from '../code/facade.js'
import { exceptions } from '../code/failures.js'
import type { SimulationFailed } from '../host-types.js'
import { unbuildable, machineFaultIn } from '../state/database.js'
import { initialState } from '../state/initial-state.js'
import { putMeta } from '../state/meta.js'
import { notesPrefixOf, prefixOf, spaceNamer } from '../state/spaces.js'
import type { Layer } from '../state/layer.js'

export interface TwinBuildsInit extends Omit<PreparationInit, 'log' | 'step' | 'code'> {
  readonly directory: string
  readonly onBuilt: (revision: number) => void
  readonly onFailed: (failed: SimulationFailed) => void
}

/**
 * Builds the state of every new twin in the plan, and then starts to serve the twin's version. A twin is a simulation object with a
 * complete state. Each twin's state is built from the previous version's, so the lowest version comes first. If the process is killed, the
 * next process starts the build again (R13).
 */
export class TwinBuilds {
  readonly #init: TwinBuildsInit
  readonly #stopping = new AbortController()
  /** The names of the states being built. Cleanup must not delete them, although the `meta` record does not list them yet. */
  #spaces: readonly string[] = []
  #done: Promise<void> = Promise.resolve()
  #isUnderWay = false

  constructor(init: TwinBuildsInit) {
    this.#init = init
  }

  /** The contract versions of twins that are not served yet. */
  get building(): readonly number[] {
    return [...this.#init.simulations.chain.building]
  }

  isBuilding(space: string): boolean {
    return this.#spaces.includes(space)
  }

  /** Builds the states that are still missing. Can be called again after a build has failed. */
  start(): void {
    if (this.#isUnderWay || this.building.length === 0) return
    this.#isUnderWay = true
    this.#done = this.#buildAll().finally(() => (this.#isUnderWay = false))
  }

  /** The contract versions of twins whose state is being built now, or will be built next. */
  get underWay(): readonly number[] {
    return this.#isUnderWay ? this.building : []
  }

  /** Resolves when all twins are being served, or when any twin has failed. */
  get settled(): Promise<void> {
    return this.#done
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error('the host stops'))
    await this.#done
  }

  async #buildAll(): Promise<void> {
    const { simulations, onBuilt, onFailed } = this.#init
    for (const each of simulations.code.future) {
      if (!simulations.chain.building.has(each.revision)) continue
      if (each.model !== 'twin') return
      try {
        await this.#build(each)
      } catch (error) {
        if (this.#stopping.signal.aborted) return
        exceptions.publish(error)
        onFailed(this.#failureOf(each, error))
        return
      }
      onBuilt(each.revision)
    }
  }

  #failureOf(twin: FacadeCode, error: unknown): SimulationFailed {
    const failed = (why: string) => ({
      revision: twin.revision,
      role: 'future' as const,
      kind: 'build' as const,
      cause: `${nameOf(twin)} ${why}`.slice(0, 500)
    })
    const fault = machineFaultIn(error)
    if (fault === undefined) return failed(`cannot be introduced: ${messageOf(error)}`)
    const { code, message } = unbuildable(fault, this.#init.directory)
    return { ...failed(`cannot be introduced now: ${message}`), machine: code }
  }

  async #build(twin: FacadeCode): Promise<void> {
    const { store, lane, simulations, random, onProgress } = this.#init
    const { revision } = twin
    const mapping = simulations.code.mappings.get(revision)
    const old = this.#delegateOf(revision)
    if (mapping === undefined || old === undefined) throw new Error('its delegate is not served')
    const space = spaceNamer(simulations.meta.generation + 1, random)('future', revision)
    const prefixes = { old, new: prefixOf(space), notes: notesPrefixOf(space) }
    this.#spaces = [space, `${space}.notes`]
    const build = new BackgroundBuild({
      ...this.#init,
      stateMapping: twinMapping(mapping, prefixes, await initialState(store.db, twin.initialize, prefixes.new)),
      signal: this.#stopping.signal,
      onProgress: progress => onProgress({ revision, ...progress })
    })
    try {
      await build.catchUp()
      // Block commands until the new state is complete. After that, every command also updates the new state.
      await lane.alone(async () => {
        this.#stopping.signal.throwIfAborted()
        await this.#finish(revision, space, await build.lastRound())
      })
    } finally {
      build.end()
      this.#spaces = []
    }
  }

  /** Returns the key prefix of the state from which a twin is built. */
  #delegateOf(revision: number): string | undefined {
    const { code, chain } = this.#init.simulations
    const at = code.future.findIndex(each => each.revision === revision)
    const delegate = code.future[at - 1] ?? code.object
    return chain.facades.get(delegate.revision)?.prefix
  }

  /**
   * Stores the last entries of the twin's state and marks the state as complete. From then on, the twin serves calls and mirrors all
   * commands.
   */
  async #finish(revision: number, space: string, last: Layer): Promise<void> {
    const { store, simulations } = this.#init
    if (this.#delegateOf(revision) === undefined) throw new Error('its delegate is not served any more')
    const { meta } = simulations
    const future = { ...meta.spaces.future, [String(revision)]: space }
    const completed = { ...meta, generation: meta.generation + 1, spaces: { ...meta.spaces, future } }
    putMeta(last, { className: simulations.className, meta: completed })
    await store.commitDurably(last)
    simulations.complete(completed)
  }
}

import { messageOf } from '@instar/formats'
import { BackgroundStateBuild } from './background-build.js'
import type { UpgradeStatePreparationInit } from './state-preparation.js'
import { createTwinStateMapping } from './state-mapping.js'
import type { Facade, FacadeCode } from '../code/facade.js'
import { exceptionChannel, formatFacadeName } from '../code/call-errors.js'
import type { HostRuntimeInit, SimulationObjectFailure } from '../host-types.js'
import { findDiskOrSystemError, toStateBuildError } from '../state/database.js'
import { buildInitialState } from './initial-state.js'
import { putMetaRecord } from '../state/meta.js'
import { createKeySpaceNameGenerator, toConversionRecordsPrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import type { WriteLayer } from '../state/write-layer.js'
import {
  addIndexesToCatalog,
  listIndexDefinitions,
  mountCollections,
  nameMissingIndexes,
  type IndexSpaces
} from '../collections/catalog.js'
import { withIndexRows } from './index-mapping.js'

export interface TwinStateBuilderInit extends Omit<UpgradeStatePreparationInit, 'log' | 'step' | 'work'> {
  readonly random: HostRuntimeInit['random']
  readonly directory: string
  readonly onBuilt: (revision: number) => void
  readonly onFailed: (failed: SimulationObjectFailure) => void
}

/**
 * Builds the state of every new twin, and then starts to serve the twin's version. The twins are built in ascending order of version,
 * because each state is built from the previous version's state. If the process is killed, the next process starts the build again (R13).
 */
export class TwinStateBuilder {
  readonly #init: TwinStateBuilderInit
  readonly #stopping = new AbortController()
  /**
   * The names of the states that are being built. The cleanup deletes states that the `meta` record does not list. It must spare these
   * states, which are not listed there yet.
   */
  #spaces: readonly string[] = []
  #done: Promise<void> = Promise.resolve()
  #isUnderWay = false

  constructor(init: TwinStateBuilderInit) {
    this.#init = init
  }

  /**
   * The versions of the twins that the host cannot serve yet, because their state is not complete. Each is given as the version that
   * introduced its contract.
   */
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

  /** The versions of the twins whose state is being built now, or will be built next. Each is given as the version that introduced its contract. */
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
        exceptionChannel.publish(error)
        onFailed(this.#toBuildFailure(each, error))
        return
      }
      onBuilt(each.revision)
    }
  }

  #toBuildFailure(twin: FacadeCode, error: unknown): SimulationObjectFailure {
    const failed = (why: string) => ({
      revision: twin.revision,
      role: 'future' as const,
      kind: 'build' as const,
      cause: `${formatFacadeName(twin)} ${why}`.slice(0, 500)
    })
    const fault = findDiskOrSystemError(error)
    if (fault === undefined) return failed(`cannot be introduced: ${messageOf(error)}`)
    const { code, message } = toStateBuildError(fault, this.#init.directory)
    return { ...failed(`cannot be introduced now: ${message}`), machine: code }
  }

  async #build(twin: FacadeCode): Promise<void> {
    const { store, lane, simulations, random, onProgress } = this.#init
    const { revision } = twin
    const mapping = simulations.code.mappings.get(revision)
    const delegate = this.#findDelegate(revision)
    if (mapping === undefined || delegate === undefined) throw new Error('its delegate is not served')
    const space = createKeySpaceNameGenerator(simulations.meta.generation + 1, random)('future', revision)
    const prefixes = { old: delegate.prefix, new: toKeySpacePrefix(space), notes: toConversionRecordsPrefix(space) }
    const indexes = nameMissingIndexes(listIndexDefinitions(twin.collections), space, {}, random)
    this.#spaces = [space, `${space}.notes`, ...Object.values(indexes)]
    const collections = { old: delegate.mounted, new: mountCollections(twin.collections, prefixes.new) }
    const initial = await buildInitialState(store.db, twin, prefixes.new)
    const build = new BackgroundStateBuild({
      ...this.#init,
      stateMapping: withIndexRows(
        createTwinStateMapping(mapping, prefixes, collections, initial),
        mountCollections(twin.collections, prefixes.new, indexes)
      ),
      signal: this.#stopping.signal,
      onProgress: progress => onProgress({ revision, ...progress })
    })
    try {
      await build.catchUp()
      // Block commands until the new state is complete. After that, every command also updates the new state.
      await lane.runExclusive(async () => {
        this.#stopping.signal.throwIfAborted()
        await this.#finish(revision, space, indexes, await build.runFinalRound())
      })
    } finally {
      build.end()
      this.#spaces = []
    }
  }

  /** Returns the previous version, from whose state the state of the twin for `revision` is built. */
  #findDelegate(revision: number): Facade | undefined {
    const { code, chain } = this.#init.simulations
    const at = code.future.findIndex(each => each.revision === revision)
    const delegate = code.future[at - 1] ?? code.object
    return chain.facades.get(delegate.revision)
  }

  /**
   * Stores the last entries of the twin's state and marks the state as complete. From then on, the twin serves calls and mirrors all
   * commands.
   */
  async #finish(revision: number, space: string, indexes: IndexSpaces, last: WriteLayer): Promise<void> {
    const { store, simulations } = this.#init
    if (this.#findDelegate(revision) === undefined) throw new Error('its delegate is not served any more')
    const meta = addIndexesToCatalog(simulations.meta, space, indexes)
    const future = { ...meta.spaces.future, [String(revision)]: space }
    const completed = { ...meta, generation: meta.generation + 1, spaces: { ...meta.spaces, future } }
    putMetaRecord(last, { className: simulations.className, meta: completed })
    await store.commitDurably(last)
    simulations.complete(completed)
  }
}

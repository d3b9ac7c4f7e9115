import { invariant, messageOf, type StateMeta, type UpgradeStep } from '@instar/formats'
import type { ServedVersionRegistry } from '../code/served-version-registry.js'
import type { HostLog, TwinBuildProgress } from '../host-types.js'
import type { UpgradeStepCode } from '../code/load-code.js'
import { putMetaRecord } from '../state/meta.js'
import { createKeySpaceNameGenerator, toConversionRecordsPrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import { createUpgradeStateMapping, type StateMapping } from './state-mapping.js'
import { BackgroundStateBuild, type BackgroundStateBuildInit } from './background-build.js'
import {
  addIndexesToCatalog,
  createdCollectionsOf,
  indexSpacesOf,
  listIndexDefinitions,
  mountCollections,
  mountIndexes,
  nameMissingIndexes
} from '../collections/catalog.js'
import { toCollectionPrefix, type IndexDefinition } from '../collections/indexes.js'
import type { InPlaceCode } from '../conversion/layout.js'
import { nameNewIndexes } from '../record/conversion-records.js'
import { findDiskOrSystemError, type StateDatabase } from '../state/database.js'
import { WriteLayer } from '../state/write-layer.js'
import type { WrittenKeyLog } from './written-keys.js'
import { createInPlaceMapping } from './in-place-mapping.js'
import { createIndexMapping, withIndexRows } from './index-mapping.js'

export interface UpgradeStatePreparationInit extends Pick<
  BackgroundStateBuildInit,
  'store' | 'lane' | 'deadlines' | 'limits' | 'calls'
> {
  readonly simulations: ServedVersionRegistry
  readonly log: HostLog
  readonly onProgress: (progress: TwinBuildProgress) => void
  readonly step: UpgradeStep
  readonly work: PreparedWork
}

/** What a host builds for the next upgrade. */
export interface PreparedWork {
  /** The key spaces that the build fills. */
  readonly spaces: readonly string[]
  createMapping(db: StateDatabase): Promise<StateMapping>
  /** Returns the `meta` record which says that the work is complete. */
  record(meta: StateMeta): StateMeta
  /** Returns the `meta` record which says that a late write cannot be converted. Without it, the next host repeats the work. */
  recordFailure?(meta: StateMeta, failure: string): StateMeta
}

/**
 * Plans the build of the new state and its indexes, for an entry-by-entry transform.
 * @param code its field `inPlace` is the result of `findInPlaceCode`
 * @param written the log of the writes since a rehearsal of this step, if it has passed
 */
export function planStatePreparation(
  meta: StateMeta,
  step: UpgradeStep,
  { inPlace, ...code }: UpgradeStepCode & { readonly inPlace: InPlaceCode | undefined },
  random: () => number,
  written: WrittenKeyLog | undefined
): PreparedWork {
  const { entries, collections } = code
  invariant(entries !== undefined, 'only an entry-by-entry transform runs in the background')
  const name = createKeySpaceNameGenerator(meta.generation + 1, random)
  const made = { object: name('object', step.toRevision), past: name('past', step.fromRevision) }
  const indexes = inPlace
    ? nameNewIndexes(meta, inPlace, made.object, random)
    : nameMissingIndexes(listIndexDefinitions(collections.new), made.object, {}, random)
  const { object } = meta.spaces
  const old = mountCollections(collections.old, toKeySpacePrefix(object), indexSpacesOf(meta, object))
  const created = createdCollectionsOf(meta)
  const prepared = { chainId: step.chainId, ...made }
  return {
    spaces: [made.object, made.past, `${made.object}.notes`, ...Object.values(indexes)],
    async createMapping(db) {
      const whole = await createUpgradeStateMapping(db, { ...code, entries }, step, meta.spaces, made, {
        oldCollections: old,
        created
      })
      return inPlace
        ? createInPlaceMapping(whole, inPlace, {
            state: object,
            built: made.object,
            newIndexes: indexes,
            created,
            unchecked: written?.keys
          })
        : withIndexRows(whole, mountCollections(collections.new, toKeySpacePrefix(made.object), indexes))
    },
    record: last => ({ ...addIndexesToCatalog(last, made.object, indexes), prepared }),
    ...(inPlace && { recordFailure: (last, failure) => ({ ...last, prepared: { ...prepared, failure } }) })
  }
}

/** Plans the build of the next version's indexes, for an upgrade that keeps the state. Returns `undefined` if they all exist. */
export function planIndexPreparation(
  meta: StateMeta,
  definitions: readonly IndexDefinition[],
  random: () => number
): PreparedWork | undefined {
  const { object } = meta.spaces
  const added = nameMissingIndexes(definitions, object, indexSpacesOf(meta, object), random)
  const [first] = Object.values(added)
  if (first === undefined) return undefined
  const collections = Array.from(
    Map.groupBy(mountIndexes(definitions, added), each => each.collection),
    ([name, indexes]) => ({ prefix: toCollectionPrefix(toKeySpacePrefix(object), name), indexes })
  )
  return {
    spaces: [...Object.values(added), `${first}.notes`],
    createMapping: () => Promise.resolve(createIndexMapping(collections, toConversionRecordsPrefix(first))),
    record: last => addIndexesToCatalog(last, object, added)
  }
}

/** The interval at which changed entries are reconverted once the rest of the state is built. */
const reconvertIntervalMs = 20

/**
 * Builds the state for an upgrade in advance, while this process still serves calls (§8). This works for entry-by-entry transforms, and for
 * new indexes.
 *
 * At shutdown, this process converts the last changes, and records in `meta` that the new state is complete. The next process then uses the
 * new state. If this process is killed first, the record is missing, and the peer begins again.
 *
 * If the peer cancels the upgrade, it must call {@link abandon}.
 */
export class UpgradeStatePreparation {
  readonly #init: UpgradeStatePreparationInit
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
    this.#init = init
    this.#spaces = init.simulations.meta.spaces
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
    return this.#init.work.spaces.includes(space)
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
      const [last, meta] = await this.#convertLastChanges()
      putMetaRecord(last, { className: simulations.className, meta })
      await store.commitDurably(last)
    } catch (error) {
      log.warn({ to: step.to }, `the state that was built before the upgrade cannot be used: ${messageOf(error)}`)
    } finally {
      await this.abandon()
    }
  }

  async #convertLastChanges(): Promise<[WriteLayer, StateMeta]> {
    const { simulations, work } = this.#init
    const build = await this.#build
    build.disableThrottling()
    if (simulations.meta.spaces !== this.#spaces) throw new Error('a simulation object was withdrawn meanwhile')
    try {
      await this.#updateLoop
      return [await build.runFinalRound(), work.record(simulations.meta)]
    } catch (error) {
      const isUpgradeAtFault = !this.#stopping.signal.aborted && findDiskOrSystemError(error) === undefined
      if (!isUpgradeAtFault || work.recordFailure === undefined) throw error
      return [new WriteLayer(), work.recordFailure(simulations.meta, messageOf(error))]
    }
  }

  async #begin(): Promise<BackgroundStateBuild> {
    const { store, work, step, onProgress } = this.#init
    return new BackgroundStateBuild({
      ...this.#init,
      stateMapping: await work.createMapping(store.db),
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

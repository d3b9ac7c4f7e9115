import { setImmediate as nextTurn } from 'node:timers/promises'
import { formatHintToRaiseTimeout, InstarError, messageOf, useAndClose } from '@instar/formats'
import { keepDatabaseFilesOpen, syncLevelLogs } from '@instar/disk/level'
import type { DeadlineScheduler } from '../deadlines.js'
import type { SerialCommandQueue } from '../state/command-queue.js'
import type { HostRuntimeLimits, StateBuildProgress } from '../host-types.js'
import type { ByteKey, WriteLayer } from '../state/write-layer.js'
import { findDatabaseLag } from '../state/database.js'
import { iterateEntriesExcept } from '../state/merged-entries.js'
import { BackgroundThrottle, pauseToWorkRatioMax } from '../state/background-throttle.js'
import { writeBatchUnsynced, type StateStore } from '../state/store.js'
import { toPrefixKeyRange } from '../state/view.js'
import { NewStateAccessForTransform } from '../state/transform-access.js'
import { BuildProgressEstimator } from './build-progress-estimator.js'
import { ConversionCursor } from './cursor.js'
import type { StateMapping } from './state-mapping.js'
import { EntryConverter, formatStateKey, MappingKeyConflictError } from './entry-converter.js'

export interface BackgroundStateBuildInit {
  readonly store: StateStore
  readonly lane: SerialCommandQueue
  readonly deadlines: DeadlineScheduler
  readonly stateMapping: StateMapping
  /**
   * The build's limits. The build fails if one call of the author's conversion function exceeds `simulationMsMax`, because commands are
   * blocked during that call (P2).
   */
  readonly limits: Pick<HostRuntimeLimits, 'buildSliceMs' | 'buildLastRoundMax' | 'simulationMsMax'>
  /** Returns a counter of incoming calls. While the counter stays the same, the host is idle and the build runs without pauses. */
  readonly calls: () => number
  readonly signal: AbortSignal
  readonly onProgress: (progress: StateBuildProgress) => void
}

/** The maximum number of rounds that reconvert changed entries. A final round then blocks commands and converts all remaining entries. */
const roundsMax = 50
const entriesPerChunk = 512

type Entry = readonly [key: ByteKey, value: Buffer]

/**
 * Builds the state of a new version while the old version serves calls (§8). The author's function converts the entries one by one:
 *
 * - First, the build converts every entry once. It reads ahead in chunks, and converts them in short time slices between commands.
 * - Commands change some of these entries in the meantime. The build converts them again, round after round.
 * - When only a few changed entries are left, it converts them while commands wait.
 *
 * The creator must call {@link end}.
 */
export class BackgroundStateBuild {
  readonly #init: BackgroundStateBuildInit
  readonly #run: EntryConverter
  readonly #built: NewStateAccessForTransform
  readonly #dirty = new Set<ByteKey>()
  /** The position up to which the first pass over the state has converted the entries. */
  readonly #cursor: ConversionCursor
  /** The position up to which the first pass over the state has read the entries. An entry that changes after it was read is marked dirty. */
  readonly #fetched: ConversionCursor
  /**
   * The keys that have changed while the current chunk is being read, so the chunk may contain outdated values for them. Undefined while no
   * chunk is being read.
   */
  #missed: ByteKey[] | undefined
  readonly #pace: BackgroundThrottle
  /** The maximum pause after a time slice, as a multiple of the slice's duration. */
  #pauseFactorMax = pauseToWorkRatioMax
  readonly #stopThrottling = new AbortController()
  readonly #progressEstimator: BuildProgressEstimator
  #entries = 0
  #bytes = 0
  #endError: Error | undefined
  /** The first read error that the author's function encountered. It fails the build even if the function catches it. */
  #readFailure: { readonly error: unknown } | undefined
  readonly #unsubscribe: () => void

  constructor(init: BackgroundStateBuildInit) {
    const { store, stateMapping, calls } = init
    this.#init = init
    this.#cursor = new ConversionCursor(stateMapping.sources)
    this.#fetched = new ConversionCursor(stateMapping.sources)
    const signal = AbortSignal.any([init.signal, this.#stopThrottling.signal])
    this.#pace = new BackgroundThrottle({ calls, signal, isLagging: () => findDatabaseLag(store.db) })
    this.#progressEstimator = new BuildProgressEstimator(store.db, stateMapping.sources)
    const assertOpen = (): void => {
      if (this.#endError !== undefined) throw this.#endError
    }
    // Do not fsync these writes, because commands would have to wait for it. `catchUp` syncs them all when it ends.
    this.#built = new NewStateAccessForTransform(store.db, assertOpen, layer =>
      store.runBackgroundWrite(() => writeBatchUnsynced(store.db, layer))
    )
    this.#run = new EntryConverter({ stateMapping, read: key => this.#read(key), built: this.#built })
    for (const [key, value] of stateMapping.initial.entries) this.#built.bufferWrite(key, value)
    for (const key of stateMapping.listChanged?.() ?? []) this.#dirty.add(key)
    this.#unsubscribe = store.onCommit(layer => this.#markDirty(layer))
  }

  /**
   * Builds the new state except for the last changes, which {@link runFinalRound} adds. Can be called repeatedly. If the build fails, rejects
   * with a one-sentence error. If it is aborted, rejects with the abort reason.
   */
  catchUp(): Promise<void> {
    return this.#withBuildError(async () => {
      const { store } = this.#init
      const isFirst = this.#cursor.source !== undefined
      if (!isFirst && !this.#hasManyChanges) return
      const done = new AbortController()
      if (isFirst) void keepDatabaseFilesOpen(store.db, done.signal)
      await this.#runRounds().finally(() => done.abort())
      // Sync the entries to disk now. Otherwise they could be lost in a power cut, while the later record that marks the state as complete
      // survives. Commands do not wait for this sync.
      await store.runBackgroundWrite(() => syncLevelLogs(store.db))
    })
  }

  /** Makes the build run without pauses from now on. Use it when calls are waiting for the build. */
  disableThrottling(): void {
    this.#stopThrottling.abort()
  }

  /**
   * Converts the last changed entries. Returns the writes that complete the new state. Call it after {@link catchUp}, while no command
   * runs. Commands must wait until these writes are stored.
   */
  runFinalRound(): Promise<WriteLayer> {
    return this.#withBuildError(async () => {
      const keys = this.#takeDirtyKeys()
      if (keys.length > 0) {
        this.#retract(keys, 0, Infinity)
        await this.#withTimeout(this.#reconvert(keys, 0, Infinity, true))
      }
      return this.#built.takeBuffered()
    })
  }

  end(): void {
    this.#unsubscribe()
    this.#endError ??= new TypeError('the build has ended')
  }

  async #runRounds(): Promise<void> {
    this.#pauseFactorMax = pauseToWorkRatioMax
    while (this.#cursor.source !== undefined) await this.#convertNextChunk(this.#cursor.source)
    for (let round = 0; this.#hasManyChanges && round < roundsMax; round++) {
      const keys = this.#takeDirtyKeys()
      for (let at = 0; at < keys.length;)
        at = await this.#runSlice(until => Promise.resolve(this.#retract(keys, at, until)))
      for (let at = 0; at < keys.length;) at = await this.#runSlice(until => this.#reconvert(keys, at, until, false))
      // Commands change entries almost as fast as the build converts them, so shorten the build's pauses to let it catch up.
      if (this.#dirty.size > keys.length / 2) this.#pauseFactorMax /= 2
    }
  }

  get #hasManyChanges(): boolean {
    return this.#dirty.size > this.#init.limits.buildLastRoundMax
  }

  async #withBuildError<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work()
    } catch (error) {
      this.#init.signal.throwIfAborted()
      throw new Error(`its state cannot be built: ${messageOf(error)}`, { cause: error })
    }
  }

  /**
   * Marks the entries that a command has changed as dirty, so that they are converted again. Also marks every other entry whose conversion
   * has read a changed entry.
   */
  #markDirty(layer: WriteLayer): void {
    const { stateMapping } = this.#init
    for (const key of layer.entries.keys()) {
      const beside = stateMapping.findRelatedKey(key)
      this.#missed?.push(key)
      if (this.#fetched.hasPassed(key) || stateMapping.skipped?.some(each => key.startsWith(each)) === true)
        this.#dirty.add(key)
      if (beside !== undefined && this.#cursor.hasPassed(beside)) this.#dirty.add(beside)
      for (const reader of this.#run.readersOf(key)) this.#dirty.add(reader)
    }
  }

  #takeDirtyKeys(): readonly ByteKey[] {
    const keys = [...this.#dirty]
    this.#dirty.clear()
    return keys
  }

  /**
   * Reads the next chunk of an old state, and converts it in time slices. Commands keep running during the read and between the slices. If
   * a command changes an entry of the chunk, that entry is converted in a later round instead. So the author's function never sees an
   * outdated value.
   */
  async #convertNextChunk(source: ByteKey): Promise<void> {
    const { part, isLast } = await this.#readNextChunk(source)
    let at = 0
    do at = await this.#runSlice(until => this.#convert(part, at, until))
    while (at < part.length)
    if (isLast) this.#cursor.advanceToNextSource()
  }

  /**
   * Reads the next chunk of an old state. After the last chunk, entries that are added to that state are marked dirty, so a later round
   * converts them.
   */
  async #readNextChunk(source: ByteKey): Promise<{ part: readonly Entry[]; isLast: boolean }> {
    const { store, stateMapping } = this.#init
    const { last } = this.#fetched
    const range = { ...toPrefixKeyRange(source), lower: last ?? source, lowerInside: last === undefined }
    // The read below may return outdated values for some keys, so collect those keys. They are the keys of writes that have not reached the
    // database yet, and the keys that commands write during the read.
    const missed = (this.#missed = store.layers().flatMap(layer => [...layer.entries.keys()]))
    const { part, isLast } = await this.#pace.measureDiskAccess(() =>
      useAndClose(iterateEntriesExcept(store.db, range, stateMapping.skipped), async entries => ({
        part: await entries.next(entriesPerChunk),
        // Check for the end with the same iterator, which reads a snapshot of the database. A new iterator would never reach the end while
        // commands keep appending entries.
        isLast: (await entries.next(1)).length === 0
      }))
    )
    this.#missed = undefined
    const [end] = part.at(-1) ?? []
    if (isLast || end === undefined) this.#fetched.advanceToNextSource()
    else this.#fetched.advanceTo(end)
    for (const key of missed) if (this.#fetched.hasPassed(key)) this.#dirty.add(key)
    return { part, isLast }
  }

  async #convert(chunk: readonly Entry[], from: number, until: number): Promise<number> {
    let at = from
    for (const [key, value] of chunk.slice(from)) {
      if (!this.#dirty.has(key)) await this.#map(key, value, false)
      this.#cursor.advanceTo(key)
      this.#entries++
      this.#bytes += key.length + value.length
      at++
      if (performance.now() >= until) break
    }
    return at
  }

  /**
   * Removes the converted output of the given entries from the new state. Call it for all changed entries before converting any of them
   * again. Otherwise, if one entry now writes a key that another entry wrote before, the build would report a false conflict.
   */
  #retract(keys: readonly ByteKey[], from: number, until: number): number {
    let at = from
    do this.#run.retract(keys[at++] ?? '')
    while (at < keys.length && performance.now() < until)
    return at
  }

  async #reconvert(keys: readonly ByteKey[], from: number, until: number, isLast: boolean): Promise<number> {
    let at = from
    do {
      const key = keys[at++] ?? ''
      const value = this.#init.store.read(key)
      if (value !== undefined) await this.#map(key, value, isLast)
    } while (at < keys.length && performance.now() < until)
    return at
  }

  #read(key: ByteKey): Buffer | undefined {
    try {
      return this.#init.store.read(key)
    } catch (error) {
      this.#readFailure ??= { error }
      throw error
    }
  }

  async #map(key: ByteKey, value: Buffer, isLast: boolean): Promise<void> {
    try {
      await this.#run.map(key, value, this.#cursor.hasPassed)
    } catch (error) {
      this.#assertNoReadFailure()
      // A conflict means that two old entries wrote the same new key. If the earlier of the two has changed since its conversion, the
      // conflict may disappear when that entry is converted again. So retry the current entry in the next round.
      if (!isLast && error instanceof MappingKeyConflictError && this.#dirty.has(error.owner)) this.#dirty.add(key)
      else if (error instanceof MappingKeyConflictError) throw error
      else throw new Error(`the mapping of ${formatStateKey(key)} failed: ${messageOf(error)}`, { cause: error })
    }
    this.#assertNoReadFailure()
  }

  #assertNoReadFailure(): void {
    if (this.#readFailure !== undefined) throw this.#readFailure.error
  }

  /** Does one time slice of work while no command runs. Then writes the results to the disk, and pauses. */
  async #runSlice<T>(work: (until: number) => Promise<T>): Promise<T> {
    const { lane, limits, signal, onProgress } = this.#init
    let begunMs = 0
    const result = await lane.runExclusive(async () => {
      signal.throwIfAborted()
      begunMs = performance.now()
      return this.#withTimeout(work(begunMs + limits.buildSliceMs))
    })
    const tookMs = performance.now() - begunMs
    // Yield to the event loop, so that calls that arrived during the time slice run first.
    await nextTurn()
    await this.#pace.measureDiskAccess(() => this.#built.flush())
    const gauged = await this.#progressEstimator.estimate(this.#cursor)
    onProgress({ entries: this.#entries, bytes: this.#bytes, dirty: this.#dirty.size, ...gauged })
    await this.#pace.pauseAfterStep(tookMs, this.#pauseFactorMax)
    signal.throwIfAborted()
    return result
  }

  /** Fails the build if the author's function blocks commands for too long (P2). */
  #withTimeout<T>(work: Promise<T>): Promise<T> {
    const { deadlines, limits } = this.#init
    return deadlines.withLoadTolerantTimeout(work, limits.simulationMsMax, () => {
      this.#endError = new InstarError(
        'TransformTimeout',
        `its mapping took longer than ${limits.simulationMsMax} ms ${formatHintToRaiseTimeout('limitFactor')}`
      )
      return this.#endError
    })
  }
}

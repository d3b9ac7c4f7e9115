import type { StateMeta } from '@instar/formats'
import type { HostLog } from '../host-types.js'
import { WriteLayer } from './write-layer.js'
import { BackgroundThrottle } from './background-throttle.js'
import type { SerialCommandQueue } from './command-queue.js'
import type { StateStore } from './store.js'
import { deleteUnlistedCheckpoints } from './checkpoints.js'
import { collectReferencedKeySpaces, deleteUnusedKeySpaces } from './key-spaces.js'
import { exportStateForOperator, listStatesToSetAside } from './set-aside.js'

export interface UnusedStateCleanerInit {
  readonly store: StateStore
  /** Each change of the `meta` record is a job of this queue. */
  readonly lane: SerialCommandQueue
  readonly directory: string
  /** Returns the current `meta` record, which lists the states in use. It may not be on disk yet. */
  readonly meta: () => StateMeta
  /** Returns whether a state is still being built. Such a state must not be deleted, although `meta` does not list it yet. */
  readonly isBuilding: (space: string) => boolean
  /** Returns the number of incoming calls so far. The deletion is throttled only while this number keeps changing. */
  readonly calls: () => number
  readonly setsAside: boolean
  /** Called after a state has been exported for the operator. The callback must remove that state from the `meta` record. */
  readonly onSetAside: (space: string) => Promise<void>
  readonly log: HostLog
}

/**
 * Deletes unused states in the background. A state is deleted only after a `meta` record without it has reached the disk. Deleting it
 * earlier would let a crash leave `meta` pointing to a deleted state.
 */
export class UnusedStateCleaner {
  readonly #init: UnusedStateCleanerInit
  readonly #stopping = new AbortController()
  /** The names of the states that the `meta` record on disk may still refer to. */
  #protectedSpaces: Set<string>
  #done: Promise<unknown> = Promise.resolve()
  #runs = 0

  constructor(init: UnusedStateCleanerInit) {
    this.#init = init
    this.#protectedSpaces = new Set(collectReferencedKeySpaces(init.meta()))
  }

  get isRunning(): boolean {
    return this.#runs > 0
  }

  /** Protects all states listed in the current `meta` record from deletion. Call this method after each change to `meta`. */
  protectListedStates(): void {
    for (const space of collectReferencedKeySpaces(this.#init.meta())) this.#protectedSpaces.add(space)
  }

  /** Deletes unused states, after waiting for earlier calls of this method to finish. */
  clean(): void {
    this.#runs++
    this.#done = this.#done
      .then(() => this.#setAside())
      .then(() => this.#clean())
      .catch((error: unknown) =>
        this.#init.log.warn({ err: error }, 'old states could not be deleted; the next start tries again')
      )
      .finally(() => this.#runs--)
  }

  async stop(): Promise<void> {
    this.#stopping.abort()
    await this.#done
  }

  async #setAside(): Promise<void> {
    const { store, directory, meta, onSetAside, log } = this.#init
    const { signal } = this.#stopping
    for (const [space, version] of this.#init.setsAside ? listStatesToSetAside(meta()) : []) {
      try {
        if (signal.aborted || !(await store.tryCommit(new WriteLayer()))) return
        await exportStateForOperator({ db: store.db, directory }, space, version, signal)
        signal.throwIfAborted()
        await onSetAside(space)
      } catch (error) {
        if (!signal.aborted)
          log.warn({ err: error, version }, 'data could not be set aside; the next cleanup tries again')
      }
    }
  }

  async #clean(): Promise<void> {
    const { store, directory, calls } = this.#init
    const meta = this.#init.meta()
    const { signal } = this.#stopping
    const before = this.#protectedSpaces
    this.#protectedSpaces = new Set(collectReferencedKeySpaces(meta))
    // This empty commit waits until the current `meta` record is stored. If it fails, the record on disk may still refer to the previously
    // protected states, so keep protecting those states from deletion.
    if (!(await store.tryCommit(new WriteLayer()))) for (const space of before) this.#protectedSpaces.add(space)
    else if (!signal.aborted) await deleteUnlistedCheckpoints(directory, meta)
    const pace = new BackgroundThrottle({
      calls,
      signal,
      isLagging: () => store.db.isBackgroundAheadOfReaders && 'queries'
    })
    await deleteUnusedKeySpaces(store.db, space => this.#isInUse(space), {
      signal,
      pause: tookMs => pace.pauseAfterStep(tookMs),
      aside: write => store.runBackgroundWrite(write)
    })
  }

  /**
   * A batch can hold a new `meta` record and the first keys of a key space that it adds. Those keys are visible before the batch is synced,
   * and the key space is protected only afterwards. So only a job of the command queue may conclude that a key space is unused.
   */
  async #isInUse(space: string): Promise<boolean> {
    const { lane, isBuilding } = this.#init
    const isKnown = (): boolean => this.#protectedSpaces.has(space) || isBuilding(space)
    return isKnown() || lane.runExclusive(() => Promise.resolve(isKnown()))
  }
}

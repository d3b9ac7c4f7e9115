import type { CollectionsOf, NoCollections, ReadOnlyCollectionsOf, WriteOnlyCollectionsOf } from './collection.js'
import type { ReadOnlyStateView, StateView } from './state-view.js'
import type { Initialize } from './define-class.js'
import type { MappedEntry, MappingReads, MappingWrites } from './twin.js'

/**
 * A reverse transform, which restores the old state if the trial fails (§8). The rules for all transforms apply: the input never changes,
 * and the output is used only after the transform has finished (R13). It must not call other peers (R14). Twin upgrades need no reverse
 * transform.
 */
export interface ReverseInit<Old = NoCollections, New = NoCollections> {
  /** Pass a function to convert the whole state in one step while calls are paused, or an object to convert entry by entry. */
  readonly transform: ReverseTransform<Old, New> | ReverseEntries<Old, New>
  /**
   * One short sentence that describes the data lost in a rollback. It is shown to the people who plan, sign or operate the upgrade (R22).
   */
  readonly loses: string
  /**
   * Methods of the old version whose results may differ after a rollback. `instar upgrade check` verifies that all other methods return the
   * same results as before. Default: none.
   */
  readonly changes?: readonly string[]
}

/** Builds the old object's state from the states of the new object and of the past simulation object. */
export type ReverseTransform<Old = NoCollections, New = NoCollections> = (
  states: ReverseStates<Old, New>
) => void | Promise<void>

/** The states that a reverse transform reads and builds. */
export interface ReverseStates<Old = NoCollections, New = NoCollections> {
  readonly oldCollections: CollectionsOf<Old>
  readonly newCollections: ReadOnlyCollectionsOf<New>
  readonly newState: ReadOnlyStateView
  /** The state of the simulation object that has served the old version during the trial. Empty if there was none. */
  readonly pastState: ReadOnlyStateView
  readonly oldState: StateView
  /** Aborted when the peer stops or the transform exceeds its time limit. */
  readonly signal: AbortSignal
}

/**
 * A reverse transform that converts each entry separately. No two conversions may write the same key. If the upgrade's `from` is a class
 * rather than a contract, the rebuilt state starts from that class's initial state.
 */
export interface ReverseEntries<Old = NoCollections, New = NoCollections> {
  /** Called for each entry of the new object's state. */
  readonly entries: ReverseEntry<Old, New>
  /** Called for each entry of the past simulation object's state. Use it to restore data that the new object does not have. */
  readonly pastEntries?: ReverseEntry<Old, New>
  /**
   * Set this if the `entries` function saves to `aside` every entry whose data the rollback would lose. After a rollback, the peer then
   * keeps only the saved entries for the operator. By default, the peer keeps the whole new state.
   */
  readonly setsAside?: boolean
}

/** Converts one entry of the new state back, by writing the corresponding entries of the old state. The function must be deterministic. */
export type ReverseEntry<Old = NoCollections, New = NoCollections> = (
  entry: MappedEntry,
  states: ReverseEntryStates<Old, New>
) => void | Promise<void>

/** The states that a {@link ReverseEntry} can use. The new states can be read by key, and the old state is write-only. */
export interface ReverseEntryStates<Old = NoCollections, New = NoCollections> {
  readonly oldCollections: WriteOnlyCollectionsOf<Old>
  readonly newCollections: ReadOnlyCollectionsOf<New>
  readonly newState: MappingReads
  /** The state of the simulation object that has served the old version during the trial. Empty if there was none. */
  readonly pastState: MappingReads
  readonly oldState: MappingWrites
  /**
   * If the rollback would lose data of an entry, save the entry here. The peer keeps the saved entries for its operator. Used only if
   * `setsAside` is true.
   */
  readonly aside: MappingWrites
}

/** A reverse transform, as the host reads it from a bundle. Contains either `transform` or `entries`. */
export interface ReverseDefinition {
  readonly transform?: ReverseTransform
  readonly entries?: ReverseEntries
  readonly loses: string
  readonly changes?: readonly string[]
  /** Writes the initial state of the old class. Available only if the upgrade's `from` is a class rather than a contract. */
  readonly initialize?: Initialize
}

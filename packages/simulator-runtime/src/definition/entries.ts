import type { NoCollections, ReadOnlyCollectionsOf, WriteOnlyCollectionsOf } from './collection.js'
import type { MappedEntry, MappingReads, MappingWrites } from './twin.js'

/**
 * A transform that converts each entry separately (§8). Most of the new state is built while the old version still serves calls. Calls are
 * paused only to reconvert the entries that changed in the meantime, so the pause does not grow with the size of the state.
 *
 * A conversion runs again if its entry changes, or if any other entry that it has read changes. The conversion's earlier output is deleted
 * first. No two conversions may write the same key. Before the first conversion, each new state already contains the initial entries of its
 * class.
 */
export interface EntriesTransform<Old = NoCollections, New = NoCollections> {
  /** Called for each entry of the old object's state. */
  readonly entries: EntryTransform<Old, New>
  /** Called for each entry of the future simulation object's state. Use it to carry over data that only the new version stores. */
  readonly futureEntries?: EntryTransform<Old, New>
  /**
   * If true, the new state starts empty, and not with the initial entries of the new class. Use it so that an initial entry does not
   * reappear after the old class has deleted it.
   */
  readonly startsEmpty?: boolean
}

/** Writes the new entries for one old entry. It must not call other peers (R14), and must always give the same result. */
export type EntryTransform<Old = NoCollections, New = NoCollections> = (
  entry: MappedEntry,
  states: EntryTransformStates<Old, New>
) => void | Promise<void>

/** The states that an {@link EntryTransform} can use. The old states can be read by key, and the new states are write-only. */
export interface EntryTransformStates<Old = NoCollections, New = NoCollections> {
  readonly oldCollections: ReadOnlyCollectionsOf<Old>
  readonly newCollections: WriteOnlyCollectionsOf<New>
  readonly oldState: MappingReads
  /** The state of the simulation object that has served the new version so far. Empty if there was none. */
  readonly futureState: MappingReads
  readonly newState: MappingWrites
  /** The state of the simulation object that will serve the old version. Discarded if the upgrade has no such object. */
  readonly pastState: MappingWrites
}

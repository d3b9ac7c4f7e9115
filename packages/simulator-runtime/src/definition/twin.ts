import type { Contract, ObjectOf } from '../contract/contract.js'
import type { EncodingOptions } from './state-view.js'
import type { NoCollections, ReadOnlyCollectionsOf, WriteOnlyCollectionsOf } from './collection.js'
import type { ObjectContext } from './context.js'
import type { NoOtherShadows, ShadowsOf } from './shadow.js'

/**
 * A class that has its own complete state and mirrors the other version's commands in that state (§8). It usually extends the normal class,
 * adding a method `$m` for every command `m` of the other version.
 */
export type TwinClass<Serves extends Contract, Other extends Contract, Instance, Refused> = new (
  ctx: ObjectContext<never, never>
) => Instance & NoOtherShadows<Instance, Other> & Omit<ObjectOf<Serves>, keyof Refused> & ShadowsOf<Other, Serves>

/** One of the two classes of a twin upgrade, together with its options. If you need no options, pass the class directly. */
export interface TwinSideInit<Serves extends Contract, Other extends Contract, Instance, Refused> {
  readonly implementation: TwinClass<Serves, Other, Instance, Refused>
  /** Methods that this class refuses while the peer runs the other version. The value is the reason that callers see (R8). */
  readonly disallow?: Refused & { readonly [M in Exclude<keyof Refused, keyof Serves['methods']>]: never }
}

/**
 * An upgrade in which the old and the new class run side by side, each with a complete state (§8). A command changes its own version's
 * state, and a shadow method updates the other state in the same atomic step. Because both states stay current, upgrade and rollback are
 * fast and lose no data (R22).
 */
export interface TwinInit<
  From extends Contract,
  To extends Contract,
  FutureRefuses,
  PastRefuses,
  Future,
  Past,
  Old = NoCollections,
  New = NoCollections
> {
  /** Builds the new state from the old one, entry by entry, before the peer starts to serve the new version. */
  readonly map: Mapping<Old, New>
  /** Serves the new version before the upgrade. It is the new class, plus a method `$m` that mirrors each command `m` of the old class. */
  readonly future: TwinClass<To, From, Future, FutureRefuses> | TwinSideInit<To, From, Future, FutureRefuses>
  /** Serves the old version after the upgrade. It is the old class, plus a method `$m` that mirrors each command `m` of the new class. */
  readonly past: TwinClass<From, To, Past, PastRefuses> | TwinSideInit<From, To, Past, PastRefuses>
}

/**
 * Writes the new entries for one entry of the old state. The function must be deterministic and must not call other peers (R14). It cannot
 * read the new state.
 *
 * The function runs again if the old entry changes during the build, or if any other entry that it has read changes. The earlier output is
 * deleted first. No two entries may map to the same key.
 */
export type Mapping<Old = NoCollections, New = NoCollections> = (
  entry: MappedEntry,
  states: MappingStates<Old, New>
) => void | Promise<void>

/** One entry of the old state. */
export interface MappedEntry {
  /** The names of the sublevels that contain the entry, outermost first. Empty if the entry is in no sublevel. */
  readonly sublevel: readonly string[]
  /** The key without the prefix of its sublevel, decoded as `utf8`. */
  readonly key: string
  /** The value, decoded as `json`. */
  readonly value: unknown
  /** Decodes the key and the value with the given encodings. */
  decode<K = string, V = unknown>(encodings: EncodingOptions): { readonly key: K; readonly value: V }
}

/** The two states that a {@link Mapping} can use. */
export interface MappingStates<Old = NoCollections, New = NoCollections> {
  readonly oldCollections: ReadOnlyCollectionsOf<Old>
  readonly newCollections: WriteOnlyCollectionsOf<New>
  readonly oldState: MappingReads
  readonly newState: MappingWrites
}

/**
 * Reads other entries of the old state by their keys. It cannot read ranges, because the host must know exactly which entries a conversion
 * depends on.
 */
export interface MappingReads {
  /** Returns the value of a key, or `undefined`. */
  get<K = string, V = unknown>(key: K, options?: EncodingOptions): Promise<V | undefined>
  /** Returns the values of several keys, in the same order. */
  getMany<K = string, V = unknown>(keys: readonly K[], options?: EncodingOptions): Promise<Array<V | undefined>>
  /** Returns whether the key has a value. */
  has<K = string>(key: K, options?: Pick<EncodingOptions, 'keyEncoding'>): Promise<boolean>
  /** Returns the part of the state whose keys begin with `!name!`. */
  sublevel(name: string, options?: EncodingOptions): MappingReads
}

/** Writes entries of the new state, but cannot read them. */
export interface MappingWrites {
  /** Writes a value to the new state. No two old entries may map to the same key. */
  put<K = string, V = unknown>(key: K, value: V, options?: EncodingOptions): Promise<void>
  /** Returns the part of the state whose keys begin with `!name!`. */
  sublevel(name: string, options?: EncodingOptions): MappingWrites
}

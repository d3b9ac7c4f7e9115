import type { StateKeyPrefixes, UpgradeStep } from '@instar/formats'
import type { StateDatabase } from '../state/database.js'
import type { UpgradeStepCode } from '../code/load-code.js'
import type { EntriesTransform } from '../definition/entries.js'
import type { ReverseEntries } from '../definition/reverse.js'
import type { EncodingOptions } from '../definition/state-view.js'
import type { Mapping, MappedEntry } from '../definition/twin.js'
import type { StateAccess } from '../state/access.js'
import { buildInitialState } from './initial-state.js'
import type { ByteKey, WriteLayer } from '../state/write-layer.js'
import { stripKeySpacePrefix, toConversionRecordsPrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import { chainEntryIterators } from '../state/merged-entries.js'
import { PrefixedStateView, toDecodedStateKey, toDecodedStateValue } from '../state/view.js'
import { mountCollections, type MountedCollection } from '../collections/catalog.js'
import { createCollectionViews } from '../collections/collection-view.js'
import type { OldAndNew } from '../definition/derive/link.js'

/** Defines how to build a new state from an old one, entry by entry (§8). All keys are full database keys, including the prefix. */
export interface StateMapping {
  /** Key prefixes of the states that are read, in this order. */
  readonly sources: readonly ByteKey[]
  /** Key prefixes within `sources` whose entries are read only if they change. */
  readonly skipped?: readonly ByteKey[]
  /** Lists the skipped keys that have changed before the build. */
  listChanged?(): Iterable<ByteKey>
  /** Returns the function that checks an entry for which nothing is written. It runs instead of `apply`, and needs no notes. */
  findCheck?(source: ByteKey): ((source: ByteKey, value: Buffer) => void) | undefined
  /** Key prefix of the notes that record which old entry wrote which new keys. The notes are needed only during the build. */
  readonly notes: ByteKey
  /** The initial contents of the new state. If a repeated conversion of an entry no longer writes a key, that key is reset to its value here. */
  readonly initial: WriteLayer
  /** Returns the key of the new state that corresponds to a key of the old state. The conversion of an entry usually writes only the returned key. */
  toTargetKey(source: ByteKey): ByteKey | undefined
  /** Returns the key of the old state that corresponds to a key of the new state. */
  toSourceKey(home: ByteKey): ByteKey | undefined
  /**
   * Returns the related key: another key that the conversion of the entry `source` usually reads. Whenever the related key changes, the
   * build converts `source` again. So the build need not track reads of that key.
   */
  findRelatedKey(source: ByteKey): ByteKey | undefined
  /** Says what two entries do that both write this key, if there is more to say than that. */
  describeConflict?(written: ByteKey): string | undefined
  /** Present if two entries that write the same key must not fail the conversion. */
  readonly conflicts?: KeyConflictRules | undefined
  apply(
    source: ByteKey,
    value: Buffer,
    states: { readonly old: StateAccess; readonly made: StateAccess }
  ): void | Promise<void>
}

/** What a rollback does with two entries that write the same key of the old state. */
export interface KeyConflictRules {
  /** Returns the key under which the losing entry is set aside. */
  readonly toAsideKey: (source: ByteKey) => ByteKey
  /** Whether the entry `key` had the contested key before the upgrade, and its rival `owner` had not. `built` reads the old state. */
  readonly displaces: (conflict: KeyConflict, built: StateAccess) => Promise<boolean>
}

interface KeyConflict {
  readonly owner: ByteKey
  readonly key: ByteKey
  readonly output?: readonly [key: ByteKey, value: Buffer] | undefined
}

/** Key prefixes of the source state, the target state, and the build's bookkeeping notes. */
export interface StateBuildKeyPrefixes {
  readonly old: ByteKey
  readonly new: ByteKey
  readonly notes: ByteKey
}

/** The collections of the old and of the new version, each at its place in the database. */
export type ConvertedCollections = OldAndNew<readonly MountedCollection[]>

/** Returns the mapping that builds a twin's state from the previous version's state. */
export function createTwinStateMapping(
  map: Mapping,
  prefixes: StateBuildKeyPrefixes,
  collections: ConvertedCollections,
  initial: WriteLayer
): StateMapping {
  return {
    ...createKeyTranslators(prefixes),
    findRelatedKey: () => undefined,
    sources: [prefixes.old],
    notes: prefixes.notes,
    initial,
    apply: (source, value, { old, made }) =>
      map(new LazyStateEntry(stripKeySpacePrefix(source), value), {
        oldState: new PrefixedStateView(old, prefixes.old),
        newState: new PrefixedStateView(made, prefixes.new),
        oldCollections: createCollectionViews(old, collections.old),
        newCollections: createCollectionViews(made, collections.new)
      })
  }
}

interface RollbackMappingOptions {
  readonly initial: WriteLayer
  readonly reader: StateAccess
  readonly fits: boolean
  readonly newState?: PrefixedStateView
  /** Loads the transform of the upgrade. It is called only if two entries write the same key. */
  readonly loadForward: () => Promise<EntriesTransform | undefined>
}

/**
 * Returns the mapping that rebuilds the old object's state for a rollback. It reads the states of the new object and the past simulation object.
 *
 * @param options `reader` reads the new collections, also in ranges, because no call changes them during a rollback. With `fits`, an entry
 *   that does not fit the old version is set aside, instead of failing the rollback. `newState` replaces the view of the source
 */
export function createRollbackStateMapping(
  { entries, pastEntries }: ReverseEntries,
  prefixes: StateBuildKeyPrefixes & { readonly past: ByteKey; readonly aside: ByteKey },
  collections: ConvertedCollections,
  { initial, reader, fits, newState, loadForward }: RollbackMappingOptions
): StateMapping {
  // In a rollback, the conversion runs backwards: it reads the new state and writes the old state.
  const { new: source, old: made, past, aside, notes } = prefixes
  const toAsideKey = (key: ByteKey): ByteKey => aside + stripKeySpacePrefix(key)
  const newCollections = createCollectionViews(reader, collections.new)
  const displaces: KeyConflictRules['displaces'] = async ({ owner, key, output }, built) => {
    if (output === undefined) return false
    // The upgrade has moved the owner to the key that its transform writes. If that transform cannot tell, an unchanged key decides.
    const moved = await listForwardKeys(await loadForward(), output, { old: made, new: source }, collections, built)
    const isOwner = (each: ByteKey): boolean =>
      moved.size === 0 ? replacePrefix(each, source, made) === output[0] : moved.has(each)
    return isOwner(key) && !isOwner(owner)
  }
  return {
    ...createKeyTranslators({ old: source, new: made, notes }),
    findRelatedKey: key => replacePrefix(key, source, past) ?? replacePrefix(key, past, source),
    sources: pastEntries === undefined ? [source] : [source, past],
    notes,
    initial,
    conflicts: fits ? { toAsideKey, displaces } : undefined,
    apply: (key, value, access) => {
      const setAside = (): void => void access.made.write(toAsideKey(key), value)
      const transform = key.startsWith(source) ? entries : pastEntries
      return transform?.(new LazyStateEntry(stripKeySpacePrefix(key), value), {
        newState: newState ?? new PrefixedStateView(access.old, source),
        pastState: new PrefixedStateView(access.old, past),
        oldState: new PrefixedStateView(access.made, made),
        aside: new PrefixedStateView(access.made, aside),
        newCollections,
        oldCollections: createCollectionViews(access.made, collections.old, fits ? setAside : undefined)
      })
    }
  }
}

/** Lists the keys of the new state to which an upgrade converts an old entry. It stores nothing, and never throws. */
async function listForwardKeys(
  forward: EntriesTransform | undefined,
  [key, value]: readonly [ByteKey, Buffer],
  prefixes: OldAndNew<ByteKey>,
  collections: ConvertedCollections,
  old: StateAccess
): Promise<ReadonlySet<ByteKey>> {
  const keys = new Set<ByteKey>()
  const made: StateAccess = {
    read: () => undefined,
    write: written => void keys.add(written),
    entries: () => chainEntryIterators([]),
    begin: () => undefined,
    end: () => undefined
  }
  const types = new Map(collections.new.map(({ type }) => [type.name, type]))
  try {
    await forward?.entries(new LazyStateEntry(stripKeySpacePrefix(key), value), {
      oldState: new PrefixedStateView(old, prefixes.old),
      futureState: new PrefixedStateView(made, ''),
      newState: new PrefixedStateView(made, prefixes.new),
      pastState: new PrefixedStateView(made, ''),
      oldCollections: createCollectionViews(old, collections.old),
      newCollections: createCollectionViews(made, mountCollections(types, prefixes.new))
    })
  } catch {
    // One entry must not block a rollback (R22).
  }
  return keys
}

/** Translates keys between the source state and the target state by swapping their prefix. */
function createKeyTranslators({
  old,
  new: made
}: StateBuildKeyPrefixes): Pick<StateMapping, 'toTargetKey' | 'toSourceKey'> {
  return {
    toTargetKey: source => replacePrefix(source, old, made),
    toSourceKey: home => replacePrefix(home, made, old)
  }
}

function replacePrefix(key: ByteKey, from: ByteKey, to: ByteKey): ByteKey | undefined {
  return key.startsWith(from) ? to + key.slice(from.length) : undefined
}

/**
 * Returns the mapping that converts the stored entries one by one for an upgrade. It reads two states: those of the old object and of the
 * future simulation object. It writes two states: those of the new object and of the past simulation object.
 *
 * A derived transform keeps the entries of the collections in `created` that none of its options names.
 */
export async function createUpgradeStateMapping(
  db: StateDatabase,
  code: Pick<UpgradeStepCode, 'initialize' | 'initializePast' | 'collections' | 'derived'> & {
    readonly entries: EntriesTransform
  },
  step: UpgradeStep,
  spaces: StateKeyPrefixes,
  made: { readonly object: string; readonly past: string },
  {
    oldCollections,
    created
  }: { readonly oldCollections: readonly MountedCollection[]; readonly created: readonly string[] }
): Promise<StateMapping> {
  const prefixes = {
    old: toKeySpacePrefix(spaces.object),
    future: toKeySpacePrefix(spaces.future[step.toRevision] ?? `${made.object}.none`),
    new: toKeySpacePrefix(made.object),
    past: toKeySpacePrefix(made.past),
    notes: toConversionRecordsPrefix(made.object)
  }
  const { entries, futureEntries, startsEmpty } = code.entries
  const initialize = startsEmpty === true ? undefined : code.initialize
  const initial = await buildInitialState(db, { initialize, collections: code.collections.new }, prefixes.new)
  initial.merge(await buildInitialState(db, { initialize: code.initializePast, collections: new Map() }, prefixes.past))
  const newCollections = mountCollections(code.collections.new, prefixes.new)
  return {
    ...createKeyTranslators(prefixes),
    // Converting an entry of the old state usually reads the same key in the future simulation object's state, and vice versa.
    findRelatedKey: source =>
      replacePrefix(source, prefixes.old, prefixes.future) ?? replacePrefix(source, prefixes.future, prefixes.old),
    sources: futureEntries === undefined ? [prefixes.old] : [prefixes.old, prefixes.future],
    notes: prefixes.notes,
    initial,
    apply: (source, value, { old, made }) => {
      const transform = source.startsWith(prefixes.old) ? entries : futureEntries
      const entry = new LazyStateEntry(stripKeySpacePrefix(source), value)
      const isLeftOver =
        created.includes(entry.sublevel[0] ?? '') && code.derived?.derivation.findUncoveredName?.(entry) !== undefined
      if (isLeftOver && transform === entries) return made.write(prefixes.new + stripKeySpacePrefix(source), value)
      return transform?.(entry, {
        oldState: new PrefixedStateView(old, prefixes.old),
        futureState: new PrefixedStateView(old, prefixes.future),
        newState: new PrefixedStateView(made, prefixes.new),
        pastState: new PrefixedStateView(made, prefixes.past),
        oldCollections: createCollectionViews(old, oldCollections),
        newCollections: createCollectionViews(made, newCollections)
      })
    }
  }
}

/** One entry of a state, in the form that is passed to the author's conversion function. It is decoded only when it is used. */
export class LazyStateEntry implements MappedEntry {
  readonly sublevel: readonly string[]
  readonly #key: ByteKey
  readonly #value: Buffer

  /** @param key the entry's key, without the prefix of its state */
  constructor(key: ByteKey, value: Buffer) {
    const { names, rest } = splitSublevelKey(key)
    this.sublevel = names
    this.#key = rest
    this.#value = value
  }

  get key(): string {
    return toDecodedStateKey(this.#key) as string
  }

  get value(): unknown {
    return toDecodedStateValue(this.#value)
  }

  decode<K = string, V = unknown>(encodings: EncodingOptions): { readonly key: K; readonly value: V } {
    return {
      key: toDecodedStateKey(this.#key, encodings) as K,
      value: toDecodedStateValue(this.#value, encodings) as V
    }
  }
}

/** Splits a key into the names of its sublevels and the rest. For example, `!a!!b!key` is in the sublevel `b` of the sublevel `a`. */
export function splitSublevelKey(key: ByteKey): { readonly names: readonly string[]; readonly rest: ByteKey } {
  const names: string[] = []
  let rest = key
  while (rest.startsWith('!')) {
    const end = rest.indexOf('!', 1)
    if (end < 2) break
    names.push(rest.slice(1, end))
    rest = rest.slice(end + 1)
  }
  return { names, rest }
}

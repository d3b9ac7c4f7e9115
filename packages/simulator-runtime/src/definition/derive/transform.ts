// Derives the entry-by-entry transform of an upgrade and its reverse. An entry belongs to a collection, to a name in `stored`, in
// `unchanged` or in `drops`. Any other entry stops the upgrade, because its type is unknown.

import type { ObjectContext } from '../context.js'
import type { ClassDefinition } from '../define-class.js'
import type { EntriesTransform } from '../entries.js'
import type { ReverseEntries } from '../reverse.js'
import type { MappedEntry, MappingReads, MappingWrites } from '../twin.js'
import { addFilledParts } from './backfill.js'
import type { CollectionConverter } from './collections.js'
import { toEntryPath } from './data-names.js'
import type { OldAndNew } from './link.js'
import { convertWithLookups, type QueryRunner } from './lookups.js'
import { convertStoredEntry, revertStoredEntry, type UntypedDataRules } from './stored.js'
import { findPathOfLostValue } from './values.js'

/** The parts of a class that a derived transform needs. The old class has none of them if the author has passed only its contract. */
export type ConvertedClass = Partial<Pick<ClassDefinition, 'collections' | 'implementation'>>

interface DerivedTransformInit extends UntypedDataRules {
  readonly classes: OldAndNew<ConvertedClass>
  readonly collections: CollectionConverter
  /** @throws TypeError unless both versions have this query with the same types */
  readonly assertLookup: (method: string) => void
}

/** Returns the transform. It throws for an entry that it cannot convert without loss, so the upgrade fails in its rehearsal. */
export function deriveEntriesTransform(init: DerivedTransformInit): EntriesTransform {
  const { classes, collections, findStored, isUnchanged } = init
  return {
    startsEmpty: true,
    async entries(entry, states) {
      const runQuery = createQueryRunner(init, 'old', states.oldState, states.oldCollections)
      const isTyped = isInCollection(entry, classes.old)
      const type = isTyped ? undefined : findStored(entry)
      if (!isTyped && type === undefined && !isUnchanged(entry)) {
        const name = findUncoveredName(init, entry)
        if (name === undefined) return
        throw createUncoveredDataError(entry, name)
      }
      try {
        const json = type && (await convertStoredEntry(type, entry, runQuery))
        if (!isTyped || (await collections.up(entry, states, runQuery)) === 'copy')
          await putEntry(states.newState, entry, json)
      } catch (cause) {
        const why = cause instanceof Error ? cause.message : String(cause)
        throw new TypeError(`the entry ${formatEntry(entry, states.oldCollections)} cannot be converted: ${why}`, {
          cause
        })
      }
    }
  }
}

/** Returns the reverse transform. It never throws, because one entry must not block a rollback (R22). */
export function deriveReverseTransform(init: DerivedTransformInit): ReverseEntries {
  const { classes, collections, findStored, isUnchanged } = init
  return {
    setsAside: true,
    async entries(entry, states) {
      const runQuery = createQueryRunner(init, 'new', states.newState, states.newCollections)
      const type = findStored(entry)
      // A new collection may have adopted a sublevel of the old version.
      const isAdopted =
        !collections.coversNewCollection(entry.sublevel[0] ?? '') && (type ?? isUnchanged(entry)) !== false
      if (isInCollection(entry, classes.new) && !isAdopted) {
        const remainder = await collections.down(entry, states, runQuery).catch(() => 'setAside')
        if (remainder !== 'nothing') await putEntry(remainder === 'copy' ? states.oldState : states.aside, entry)
        return
      }
      const reverted = type && (await revertStoredEntry(type, entry, runQuery))
      if (reverted === undefined) return putEntry(states.oldState, entry)
      if (reverted.json !== undefined) await putEntry(states.oldState, entry, reverted.json)
      if (!reverted.isRecoverable) await putEntry(states.aside, entry)
    }
  }
}

/** Stores the values that `up` fills in, in the old entry itself. Resolves with whether readers see a change, and never rejects. */
export type EntryBackfill = (
  entry: MappedEntry,
  states: { readonly oldState: MappingReads & MappingWrites; readonly oldCollections: object }
) => Promise<boolean>

/** Returns the function with which the replay prepares its control. */
export function deriveBackfill(init: DerivedTransformInit): EntryBackfill {
  return async (entry, { oldState, oldCollections }) => {
    const runQuery = createQueryRunner(init, 'old', oldState, oldCollections)
    try {
      if (isInCollection(entry, init.classes.old))
        return await init.collections.backfill(entry, oldCollections, runQuery)
      const type = init.findStored(entry)
      if (type === undefined || type.up === type.down) return false
      const filled = addFilledParts(
        entry.value,
        await convertWithLookups(() => type.down(type.up(entry.value)), runQuery)
      )
      if (findPathOfLostValue(filled, entry.value) === undefined) return false
      await putEntry(oldState, entry, JSON.stringify(filled))
      return true
    } catch {
      // The old version cannot hold the filled entry, for example because of a unique index. It then keeps the original.
      return false
    }
  }
}

/** Returns the name that `stored` or `unchanged` needs for an old entry, or `undefined` if the upgrade covers that entry. */
export function findUncoveredName(
  { classes, findStored, isUnchanged, isDropped }: DerivedTransformInit,
  entry: MappedEntry
): string | undefined {
  if (isInCollection(entry, classes.old) || findStored(entry) !== undefined || isUnchanged(entry) || isDropped(entry))
    return undefined
  return entry.sublevel[0] ?? entry.key.replace(/\/.*/s, '').replace(/:.*/s, ':*')
}

function isInCollection({ sublevel: [name] }: MappedEntry, { collections = {} }: ConvertedClass): boolean {
  return name !== undefined && Object.hasOwn(collections, name)
}

export function createUncoveredDataError(entry: MappedEntry, name: string): TypeError {
  return new TypeError(
    `the upgrade does not know the type of the entry ${JSON.stringify(toEntryPath(entry))}: ` +
      `add stored: { '${name}': <old type> }, or unchanged: ['${name}'] if that data keeps its form, or drops: ['${name}'] to delete it`
  )
}

/** @param collections absent at a host of Instar 0.5.0 */
function formatEntry(entry: MappedEntry, collections: object = {}): string {
  const [name = ''] = entry.sublevel
  const view = (collections as Record<string, { formatEntry?(entry: MappedEntry): string } | undefined>)[name]
  return view?.formatEntry?.(entry) ?? JSON.stringify(toEntryPath(entry))
}

/** Runs the queries of `convert.lookup` on the state that is converted. Such a query gets the state, and nothing else of `ctx`. */
function createQueryRunner(
  { classes, assertLookup }: DerivedTransformInit,
  side: keyof OldAndNew<unknown>,
  state: MappingReads,
  collections: object
): QueryRunner {
  return (method, args) => {
    assertLookup(method)
    const { implementation } = classes[side]
    if (implementation === undefined)
      throw new TypeError(
        `a converter looks up ${method}, so \`from\` must be the old class, and not only its contract`
      )
    const ctx = new Proxy<Record<string | symbol, unknown>>(
      { state, collections },
      {
        get(parts, name) {
          if (name in parts) return parts[name]
          throw new TypeError(`a converter looks up ${method}, so that query cannot use ctx.${String(name)}`)
        }
      }
    )
    const instance = new implementation(ctx as unknown as ObjectContext) as Record<
      string,
      (...given: unknown[]) => unknown
    >
    return instance[method]?.(...args)
  }
}

/** Writes an entry under its original key bytes. The value is `json` if given, and otherwise the entry's original value. */
function putEntry(state: MappingWrites, entry: MappedEntry, json?: string): Promise<void> {
  const { key, value } = entry.decode<Uint8Array>({ keyEncoding: 'view', valueEncoding: 'view' })
  // Build the sublevel prefix by hand, because `sublevel()` refuses some names that can occur here. For example, the plain key `!a b!c` is
  // parsed as the key `c` in a sublevel with the invalid name `a b`.
  const prefix = Array.from(entry.sublevel.map(name => `!${name}!`).join(''), each => each.charCodeAt(0))
  const valueEncoding = json === undefined ? 'view' : 'utf8'
  return state.put(Uint8Array.from([...prefix, ...key]), json ?? value, { keyEncoding: 'view', valueEncoding })
}

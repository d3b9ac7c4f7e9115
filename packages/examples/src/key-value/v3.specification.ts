import { omitUndefined } from '@instar/formats'
import { defineSpecification, type Lens } from '@instar/check'
import {
  arbitraryContext,
  arbitraryKey,
  arbitraryLifetime,
  arbitraryLimit,
  arbitraryValue,
  arbitraryVersion
} from './arguments.ts'
import { entriesView, omitKey, type StoredValuesByKey } from './v2.specification.ts'
import { type StoredKeyValue, toExpiryIndexKey } from './v2.ts'
import upgrade, { migratedValueVersion, type VersionedWrite } from './v3.ts'

export interface CausalStoreState {
  /** The sequence number of the last write to the store. */
  readonly version: number
  readonly writes: Readonly<Record<string, readonly VersionedWrite[]>>
}

export const writesView: Lens<CausalStoreState> = {
  read: async state => ({
    version: (await state.get<string, number>('version')) ?? 0,
    writes: Object.fromEntries(await state.sublevel<string, readonly VersionedWrite[]>('writes').iterator().all())
  }),
  write: async ({ version, writes }, state) => {
    if (version > 0) await state.put('version', version)
    for (const [key, each] of Object.entries(writes)) {
      await state.sublevel('writes').put(key, each)
      await writeExpiryIndex(state, key, each)
    }
  }
}

export async function writeExpiryIndex(
  state: Parameters<typeof writesView.write>[1],
  key: string,
  writes: readonly VersionedWrite[]
) {
  for (const { version, expiresAt } of writes) {
    if (expiresAt !== undefined)
      await state.sublevel('expiry').put(toExpiryIndexKey(key, expiresAt, version), { key, version })
  }
}

/** Specifies that version 2 always has the newest value of each key. */
export default defineSpecification(upgrade, {
  views: { old: entriesView, new: writesView },
  invariant: (old, { writes }) => {
    const wrong = Object.keys({ ...old, ...writes }).find(key => !areSame(old[key], lastOf(writes, key)))
    return wrong === undefined ? true : `version 2 does not have the newest value of ${wrong}`
  },
  map: old => ({
    version: 0,
    writes: Object.fromEntries(
      Object.entries(old).map(([key, each]) => [key, [{ version: migratedValueVersion, ...each }]])
    )
  }),
  shadows: {
    old: {
      put: (next, { args: [key], after }) => replaceNewestValue(next, key, after[key]),
      delete: (next, { args: [key] }) =>
        lastOf(next.writes, key) === undefined ? next : replaceNewestValue(next, key),
      sweep: (next, { result: keys }) => keys.reduce((swept, key) => replaceNewestValue(swept, key), next)
    },
    new: {
      put: (old, { args: [key], after }) => copyNewestValue(old, key, after),
      delete: (old, { args: [key], after }) => copyNewestValue(old, key, after),
      resolve: (old, { args: [key], after }) => copyNewestValue(old, key, after),
      sweep: (old, { result, after }) => result.reduce((swept, { key }) => copyNewestValue(swept, key, after), old)
    }
  },
  arguments: {
    put: fc =>
      fc.oneof(
        fc.tuple(arbitraryKey(fc), arbitraryValue(fc), arbitraryLifetime(fc)),
        fc.tuple(
          arbitraryKey(fc),
          arbitraryValue(fc),
          fc.tuple(arbitraryLifetime(fc), arbitraryContext(fc)).map(([lifetime, context]) => ({ ...lifetime, context }))
        )
      ),
    delete: fc => fc.oneof(fc.tuple(arbitraryKey(fc)), fc.tuple(arbitraryKey(fc), arbitraryContext(fc))),
    resolve: fc => fc.tuple(arbitraryKey(fc), arbitraryVersion(fc)),
    get: fc => fc.tuple(arbitraryKey(fc)),
    list: fc => fc.tuple(fc.constantFrom('', 'a'), arbitraryLimit(fc)),
    sweep: fc => fc.tuple(arbitraryLimit(fc))
  }
})

function lastOf(writes: CausalStoreState['writes'], key: string): VersionedWrite | undefined {
  return writes[key]?.at(-1)
}

/** Models a version 2 write, which replaces the newest value of a key and keeps any conflicting values. */
function replaceNewestValue(
  { version, writes }: CausalStoreState,
  key: string,
  stored?: StoredKeyValue
): CausalStoreState {
  const after = [...(writes[key] ?? []).slice(0, -1), { version: version + 1, ...stored }]
  const isAnything = after.some(each => 'value' in each)
  return { version: version + 1, writes: isAnything ? { ...writes, [key]: after } : omitKey(writes, key) }
}

/** Returns the state of version 2 after a write of version 3. */
function copyNewestValue(old: StoredValuesByKey, key: string, { writes }: CausalStoreState): StoredValuesByKey {
  const { version: _, value, expiresAt } = lastOf(writes, key) ?? { version: 0 }
  if (value === undefined) return omitKey(old, key)
  return { ...old, [key]: { value, ...omitUndefined({ expiresAt }) } }
}

function areSame(a: Partial<StoredKeyValue> | undefined, b: Partial<StoredKeyValue> | undefined): boolean {
  return a?.value === b?.value && a?.expiresAt === b?.expiresAt
}

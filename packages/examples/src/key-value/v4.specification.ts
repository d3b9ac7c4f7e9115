import { defineSpecification, type Lens } from '@instar/check'
import {
  arbitraryContext,
  arbitraryKey,
  arbitraryLifetime,
  arbitraryLimit,
  arbitraryValue,
  arbitraryVersion
} from './arguments.ts'
import { writeExpiryIndex, writesView, type CausalStoreState } from './v3.specification.ts'
import { toSortableNumberKey, type StoredKeyValue } from './v2.ts'
import type { VersionedWrite } from './v3.ts'
import upgrade from './v4.ts'

const separateValuesView: Lens<CausalStoreState> = {
  read: async state => {
    const writes: Record<string, VersionedWrite[]> = {}
    for await (const [at, value] of state.sublevel<string, Partial<StoredKeyValue>>('values').iterator()) {
      const [key = '', version] = at.split(' ')
      const ofKey = (writes[key] ??= [])
      ofKey.push({ version: Number(version), ...value })
    }
    return { version: (await state.get<string, number>('version')) ?? 0, writes }
  },
  write: async ({ version, writes }, state) => {
    if (version > 0) await state.put('version', version)
    for (const [key, each] of Object.entries(writes)) {
      for (const { version, ...value } of each)
        await state.sublevel('values').put(`${key} ${toSortableNumberKey(version)}`, value)
      if (each.length > 1) await state.sublevel('conflicts').put(key, each.length)
      await writeExpiryIndex(state, key, each)
    }
  }
}

const same = (_: CausalStoreState, { after }: { readonly after: CausalStoreState }): CausalStoreState => after

/** Specifies that both versions always have the same data. Only the storage layout differs. */
export default defineSpecification(upgrade, {
  views: { old: writesView, new: separateValuesView },
  invariant: (old, next) => JSON.stringify(old) === JSON.stringify(next) || 'the versions have different values',
  map: old => old,
  shadows: {
    old: { put: same, delete: same, resolve: same, sweep: same },
    new: { put: same, delete: same, resolve: same, sweep: same }
  },
  arguments: {
    put: fc =>
      fc.tuple(
        arbitraryKey(fc),
        arbitraryValue(fc),
        fc.tuple(arbitraryLifetime(fc), arbitraryContext(fc)).map(([lifetime, context]) => ({ ...lifetime, context }))
      ),
    delete: fc => fc.tuple(arbitraryKey(fc), arbitraryContext(fc)),
    resolve: fc => fc.tuple(arbitraryKey(fc), arbitraryVersion(fc)),
    get: fc => fc.tuple(arbitraryKey(fc)),
    list: fc => fc.tuple(fc.constantFrom('', 'a'), arbitraryLimit(fc)),
    conflicts: fc => fc.tuple(fc.constantFrom('', 'a'), arbitraryLimit(fc)),
    sweep: fc => fc.tuple(arbitraryLimit(fc))
  }
})

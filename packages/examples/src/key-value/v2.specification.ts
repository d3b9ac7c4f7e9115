import { defineSpecification, type Lens } from '@instar/check'
import { arbitraryKey, arbitraryLifetime, arbitraryLimit, arbitraryText, arbitraryValue } from './arguments.ts'
import upgrade, { type StoredKeyValue, toExpiryIndexKey } from './v2.ts'

type Texts = Readonly<Record<string, string>>
export type StoredValuesByKey = Readonly<Record<string, StoredKeyValue>>

export const entriesView: Lens<StoredValuesByKey> = {
  read: async state => Object.fromEntries(await state.sublevel<string, StoredKeyValue>('entries').iterator().all()),
  write: async (entries, state) => {
    for (const [key, stored] of Object.entries(entries)) {
      await state.sublevel('entries').put(key, stored)
      if (stored.expiresAt !== undefined)
        await state.sublevel('expiry').put(toExpiryIndexKey(key, stored.expiresAt), key)
    }
  }
}

/** Specifies that version 1 contains exactly the non-expiring string values of version 2. */
export default defineSpecification(upgrade, {
  views: {
    old: {
      read: async (state): Promise<Texts> => Object.fromEntries(await state.iterator<string, string>().all()),
      write: async (old, state) => {
        for (const [key, text] of Object.entries(old)) await state.put(key, text)
      }
    },
    new: entriesView
  },
  invariant: (old, next) => {
    const wrong = Object.keys({ ...old, ...next }).find(key => old[key] !== textOf(next[key]))
    return wrong === undefined
      ? true
      : `version 1 should have ${wrong} exactly if version 2 has a text there that never expires`
  },
  map: old => Object.fromEntries(Object.entries(old).map(([key, value]) => [key, { value }])),
  shadows: {
    old: {
      put: (next, { args: [key, value] }) => ({ ...next, [key]: { value } }),
      delete: (next, { args: [key], result: wasThere }) => (wasThere ? omitKey(next, key) : next)
    },
    new: {
      put: (old, { args: [key], after }) => {
        const text = textOf(after[key])
        return text === undefined ? omitKey(old, key) : { ...old, [key]: text }
      },
      delete: (old, { args: [key] }) => omitKey(old, key),
      sweep: old => old
    }
  },
  disallow: {
    // Allow version 1's `list` to refuse calls once the store has 1,000 entries. Its simulation object in v2-shadowed.ts cannot scan more
    // than that.
    old: { list: (_, { new: entries }) => (Object.keys(entries).length >= 1000 ? 'too many other entries' : undefined) }
  },
  arguments: {
    put: fc =>
      fc.oneof(
        fc.tuple(arbitraryKey(fc), arbitraryText(fc)),
        fc.tuple(arbitraryKey(fc), arbitraryValue(fc), arbitraryLifetime(fc))
      ),
    delete: fc => fc.tuple(arbitraryKey(fc)),
    get: fc => fc.tuple(arbitraryKey(fc)),
    list: fc => fc.tuple(fc.constantFrom('', 'a'), arbitraryLimit(fc)),
    sweep: fc => fc.tuple(arbitraryLimit(fc))
  }
})

/** Returns the text that version 1 sees. Returns undefined for an entry that version 1 does not support. */
function textOf(stored: StoredKeyValue | undefined): string | undefined {
  return typeof stored?.value === 'string' && stored.expiresAt === undefined ? stored.value : undefined
}

export function omitKey<T>(entries: Readonly<Record<string, T>>, key: string): Readonly<Record<string, T>> {
  const { [key]: _, ...others } = entries
  return others
}

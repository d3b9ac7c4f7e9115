import { defineSpecification, type Lens } from '@instar/check'
import { keys, lifetimes, limits, texts, values } from './arguments.ts'
import upgrade, { expiryKey, type Stored } from './v2.ts'

type Texts = Readonly<Record<string, string>>
export type Entries = Readonly<Record<string, Stored>>

export const entriesView: Lens<Entries> = {
  read: async state => Object.fromEntries(await state.sublevel<string, Stored>('entries').iterator().all()),
  write: async (entries, state) => {
    for (const [key, stored] of Object.entries(entries)) {
      await state.sublevel('entries').put(key, stored)
      if (stored.expiresAt !== undefined) await state.sublevel('expiry').put(expiryKey(key, stored.expiresAt), key)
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
      delete: (next, { args: [key], result: wasThere }) => (wasThere ? without(next, key) : next)
    },
    new: {
      put: (old, { args: [key], after }) => {
        const text = textOf(after[key])
        return text === undefined ? without(old, key) : { ...old, [key]: text }
      },
      delete: (old, { args: [key] }) => without(old, key),
      sweep: old => old
    }
  },
  disallow: {
    // Allow version 1's `list` to refuse calls once the store has 1,000 entries. Its simulation object in v2-shadowed.ts cannot scan more
    // than that.
    old: { list: (_, { new: entries }) => (Object.keys(entries).length >= 1000 ? 'too many other entries' : undefined) }
  },
  arguments: {
    put: fc => fc.oneof(fc.tuple(keys(fc), texts(fc)), fc.tuple(keys(fc), values(fc), lifetimes(fc))),
    delete: fc => fc.tuple(keys(fc)),
    get: fc => fc.tuple(keys(fc)),
    list: fc => fc.tuple(fc.constantFrom('', 'a'), limits(fc)),
    sweep: fc => fc.tuple(limits(fc))
  }
})

/** Returns the text that version 1 sees. Returns undefined for an entry that version 1 does not support. */
function textOf(stored: Stored | undefined): string | undefined {
  return typeof stored?.value === 'string' && stored.expiresAt === undefined ? stored.value : undefined
}

export function without<T>(entries: Readonly<Record<string, T>>, key: string): Readonly<Record<string, T>> {
  const { [key]: _, ...others } = entries
  return others
}

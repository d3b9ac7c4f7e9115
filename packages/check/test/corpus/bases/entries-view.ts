import type { Lens } from '@instar/check'

/** Returns a view that shows a state as a map of its entries. */
export function entriesView<T>(): Lens<ReadonlyMap<string, T>> {
  return {
    read: async state => new Map(await state.iterator<string, T>().all()),
    write: async (entries, state) => {
      for (const [key, value] of entries) await state.put(key, value)
    }
  }
}

export function mapValues<T, U>(
  entries: ReadonlyMap<string, T>,
  convert: (value: T, key: string) => U
): ReadonlyMap<string, U> {
  return new Map([...entries].map(([key, value]) => [key, convert(value, key)]))
}

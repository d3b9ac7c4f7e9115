// The options `stored`, `unchanged` and `drops` name data outside collections, all in the same way. A name matches a sublevel, a key, and
// everything below them. A `*` stands for any text without a slash.

import type { MappedEntry } from '../twin.js'

/** The place of an entry in its state. */
export type EntryPlace = Pick<MappedEntry, 'sublevel' | 'key'>

/**
 * Returns a function that finds the item with the most specific name for an entry. That is the name with the most characters other than
 * `*`, and then a name without `*`. Among equal names, the earlier item wins.
 */
export function createNameLookup<T extends { readonly name: string }>(
  items: readonly T[]
): (entry: EntryPlace) => T | undefined {
  const patterns = items
    .map(item => {
      const texts = normaliseName(item.name).split('*')
      const pattern = new RegExp(`^${texts.map(escapeRegExp).join('[^/]*')}(/|$)`)
      return { item, pattern, length: texts.join('').length, isExact: texts.length === 1 }
    })
    .sort((a, b) => b.length - a.length || Number(b.isExact) - Number(a.isExact))
  return entry => {
    const path = patterns.length === 0 ? '' : toEntryPath(entry)
    return patterns.find(each => each.pattern.test(path))?.item
  }
}

/** Returns a function that says whether one of these names matches an entry. */
export function createNameMatcher(names: readonly string[]): (entry: EntryPlace) => boolean {
  const find = createNameLookup(names.map(name => ({ name })))
  return entry => find(entry) !== undefined
}

/** Removes a final slash, which means nothing. */
export function normaliseName(name: string): string {
  return name.replace(/\/$/, '')
}

/** Returns the names of an entry's sublevels and its key, joined by `/`. */
export function toEntryPath({ sublevel, key }: EntryPlace): string {
  return [...sublevel, key].join('/')
}

function escapeRegExp(text: string): string {
  return text.replace(/[\\^$.+?()[\]{}|]/g, '\\$&')
}

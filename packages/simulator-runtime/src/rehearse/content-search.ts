// An entry can be missing although its data is still there. So the count looks for the content of every missing entry. It finds it in two
// cases:
//
// 1. The entry belongs to a hand-made index. It names the key of another entry, and that entry has all its other words. `open/7` belongs to
//    an index if issue 7 has the status `open`. But `ada/7` in `likes` does not, because neither Ada nor issue 7 mentions the other.
// 2. A transform in one piece has moved it: that transform has written the values which tell the entry apart. An entry-by-entry transform
//    needs no such rule, because its converter knows which entries it has dropped.
//
// The search first gets all missing entries, then all others, and then judges each missing one. It keeps only the texts of missing entries.

import { plainPattern } from '@instar/formats'
import { TextFilter } from './bit-sets.js'
import {
  isPlaceholder,
  listPlaceholderItems,
  listTexts,
  parseValue,
  splitKey,
  toWordPairs,
  toWords
} from './entry-content.js'
import type { CountedState, StoredEntry } from './state-tables.js'

/**
 * - `sought`: a word or a pair of words of a missing entry.
 * - `once`, `twice`: a value that at least so many missing entries have.
 * - `owned`: the last word of another entry's key, with one word of that entry.
 * - `written`, `writtenKey`: a sought text that the transform has written, anywhere or in a key.
 */
type TextKind = 'sought' | 'once' | 'twice' | 'owned' | 'written' | 'writtenKey'

type State = Pick<CountedState, 'collections'>

const plainValue = new RegExp(plainPattern)
const placeholdersMax = 1000

/** Finds the content of missing entries in other entries. */
export class ContentSearch {
  readonly #old: State
  readonly #texts: TextFilter<TextKind>
  /** How often the transform has added the placeholder of a missing entry to a list, for example an empty text of a queue. */
  readonly #listed = new Map<string, number>()

  /** @param bytes the size of all missing entries */
  constructor(old: State, bytes: number) {
    this.#old = old
    this.#texts = new TextFilter(bytes)
  }

  /** Registers a missing entry. */
  addMissing([key, bytes]: StoredEntry): void {
    const [keyParts, value] = [splitKey(this.#old, key), parseValue(bytes)]
    for (const text of [...keyParts, ...listTexts(value, false)])
      for (const each of [...toWords(text), ...toWordPairs(text)]) this.#texts.add('sought', each)
    if (isPlaceholder(value) && this.#listed.size < placeholdersMax) this.#listed.set(JSON.stringify(value), 0)
    for (const each of listValues(keyParts, value))
      this.#texts.add(this.#texts.has('once', each) ? 'twice' : 'once', each)
  }

  /** Registers an entry to which an index may refer. */
  addRecord(state: State, [key, bytes]: StoredEntry): void {
    const keyParts = splitKey(state, key)
    const id = keyParts.flatMap(toWords).at(-1)
    if (id === undefined || !this.#texts.has('sought', id)) return
    for (const word of [...keyParts, ...listTexts(parseValue(bytes), true)].flatMap(toWords))
      if (this.#texts.has('sought', word)) this.#texts.add('owned', `${id} ${word}`)
  }

  /**
   * Registers an entry that a transform in one piece has written.
   * @param former the old value under the same key. Its texts have not come from a missing entry
   */
  addWritten(state: State, [key, bytes]: StoredEntry, former: Buffer | undefined): void {
    const [keyParts, value] = [former === undefined ? splitKey(state, key) : [], parseValue(bytes)]
    const old = former && parseValue(former)
    const stale = Map.groupBy(listTexts(old, true), each => each)
    const texts = [...keyParts, ...listTexts(value, true).filter(each => stale.get(each)?.pop() === undefined)]
    for (const each of texts.flatMap(text => [...toWords(text), ...toWordPairs(text)]))
      if (this.#texts.has('sought', each)) this.#texts.add('written', each)
    for (const word of keyParts.flatMap(toWords))
      if (this.#texts.has('sought', word)) this.#texts.add('writtenKey', word)
    for (const item of listPlaceholderItems(value)) this.#addListed(item, 1)
    for (const item of listPlaceholderItems(old)) this.#addListed(item, -1)
  }

  /** Whether the content of a missing entry is still there. Ask once for each entry. */
  isFound([key, bytes]: StoredEntry): boolean {
    const [keyParts, value] = [splitKey(this.#old, key), parseValue(bytes)]
    return this.#hasMoved(keyParts, value) || this.#isOfIndex(keyParts, value) || this.#claimListed(value)
  }

  /** Whether a key that the transform has added contains the key of a missing entry. */
  isKeyReused(key: StoredEntry[0]): boolean {
    return this.#areWritten('writtenKey', splitKey(this.#old, key))
  }

  #isOfIndex(keyParts: readonly string[], value: unknown): boolean {
    // An index has a placeholder as its value, or one key, or a list of keys.
    const references = isPlaceholder(value) ? [null] : Array.isArray(value) ? (value as unknown[]) : [value]
    return references.every(reference => {
      const parts = [...keyParts, ...listTexts(reference, false)].map(toWords).filter(each => each.length > 0)
      // An entry that only repeats a key, as in a set of administrators, is data of its own.
      if (new Set(parts.map(String)).size < 2) return false
      const words = [...new Set(parts.flat())]
      return words.some(id => words.every(word => this.#texts.has('owned', `${id} ${word}`)))
    })
  }

  #hasMoved(keyParts: readonly string[], value: unknown): boolean {
    const values = listValues(keyParts, value)
    // The pieces of a split text are found under keys that begin with the old one.
    if (this.#areWritten('writtenKey', keyParts) && this.#areWritten('written', values)) return true
    const unique = values.filter(each => !this.#texts.has('twice', each))
    const distinctive = unique.filter(each => !plainValue.test(each))
    const telling = [distinctive, unique].find(each => each.length > 0) ?? values
    const found = telling.filter(text => toWordPairs(text).every(each => this.#texts.has('written', each))).length
    // The transform may have converted some values. But small numbers also occur by chance, so they need a majority.
    return telling === distinctive ? 2 * found >= telling.length : 2 * found > telling.length
  }

  #claimListed(value: unknown): boolean {
    if (!isPlaceholder(value) || (this.#listed.get(JSON.stringify(value)) ?? 0) <= 0) return false
    this.#addListed(JSON.stringify(value), -1)
    return true
  }

  #addListed(item: string, count: number): void {
    const known = this.#listed.get(item)
    if (known !== undefined) this.#listed.set(item, known + count)
  }

  #areWritten(kind: TextKind, texts: readonly string[]): boolean {
    const words = texts.flatMap(toWords)
    return words.length > 0 && words.every(word => this.#texts.has(kind, word))
  }
}

/** Lists the texts that make up the data of an entry. In a set, these are the parts of its key. */
function listValues(keyParts: readonly string[], value: unknown): string[] {
  return [...new Set(isPlaceholder(value) ? keyParts : listTexts(value, false))]
}

// A table of a class can shrink although no data is lost. So the count takes a sample of the missing entries, and looks for their content
// in the transform's output. An entry is not lost in two cases:
//
// 1. It belongs to a hand-made index. It names the key of another entry, and that entry has all its other words. `open/7` belongs to an
//    index if issue 7 has the status `open`. But `ada/7` in `likes` does not, because neither Ada nor issue 7 mentions the other.
// 2. A transform in one piece has moved it: new or changed entries have most of its values. An entry-by-entry transform needs no such
//    rule, because its converter knows which entries it has dropped.

import { maybeParseJson } from '@instar/formats'
import { splitSublevelKey } from '../build/state-mapping.js'
import { encodeStoredValue } from '../collections/stored-value.js'
import { stripKeySpacePrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import { byteKeyToBuffer, type ByteKey } from '../state/write-layer.js'
import { scanState, type CountedState, type StoredEntry } from './state-tables.js'

const sampledMax = 64

/** Counts the missing entries of one table, and keeps an evenly spread sample of their keys. */
export class MissingEntries {
  count = 0
  keys: ByteKey[] = []
  #stride = 1

  add(key: ByteKey): void {
    if (this.count++ % this.#stride === 0) this.keys.push(key)
    if (this.keys.length < sampledMax) return
    this.keys = this.keys.filter((_, at) => at % 2 === 0)
    this.#stride *= 2
  }
}

interface SearchInit {
  readonly old: CountedState
  readonly next: CountedState
  /** The state that the transform has built for the past simulation object. */
  readonly past: CountedState
  readonly isInOnePiece: boolean
}

/** The content of one sampled entry. */
interface SoughtEntry {
  /** All words of the entry. It is empty if the entry cannot belong to an index. */
  readonly words: ReadonlySet<string>
  /** The values that tell the entry apart from the others in its sample. */
  readonly values: readonly string[]
  isOfIndex: boolean
}

/** Estimates for each table how many of its missing entries are lost. */
export async function estimateLostEntries(
  { old, next, past, isInOnePiece }: SearchInit,
  missing: ReadonlyMap<string, MissingEntries>
): Promise<Map<string, number>> {
  if (missing.size === 0) return new Map()
  const tables = [...missing].map(([name, { count, keys }]) => ({ name, count, sample: describeSample(old, keys) }))
  const sought = tables.flatMap(each => each.sample)
  const byWord = Map.groupBy(
    sought.flatMap(entry => [...entry.words].map(word => ({ word, entry }))),
    each => each.word
  )
  const unseen = new Set(sought.flatMap(each => each.values))
  for (const state of [next, past])
    for await (const part of scanState(state))
      for (const [key, value] of part) {
        const keyParts = splitKey(state, key)
        const keyWords = keyParts.flatMap(toWords)
        const indexing = (byWord.get(keyWords.at(-1) ?? '') ?? [])
          .map(each => each.entry)
          .filter(({ isOfIndex, words }) => !isOfIndex && keyWords.every(each => words.has(each)))
        const isWritten = isInOnePiece && unseen.size > 0 && (state === past || !isInState(old, [key, value]))
        if (indexing.length === 0 && !isWritten) continue
        const texts = [...keyParts, ...listTexts(parseValue(value), true)]
        if (isWritten) for (const text of texts) unseen.delete(text)
        const words = new Set(indexing.length > 0 ? texts.flatMap(toWords) : [])
        for (const each of indexing) each.isOfIndex = [...each.words].every(word => words.has(word))
      }
  const isLost = ({ isOfIndex, values }: SoughtEntry): boolean =>
    !isOfIndex && 2 * values.filter(each => unseen.has(each)).length >= values.length
  return new Map(
    tables.map(({ name, count, sample }) => [name, (count * sample.filter(isLost).length) / sample.length])
  )
}

/** Returns the value that a state has under the key of another state's entry. */
export function readSameKey({ db, space }: CountedState, key: ByteKey): Buffer | undefined {
  return db.getSync(byteKeyToBuffer(toKeySpacePrefix(space) + stripKeySpacePrefix(key)))
}

function isInState(state: CountedState, [key, value]: StoredEntry): boolean {
  return readSameKey(state, key)?.equals(value) === true
}

function describeSample(old: CountedState, keys: readonly ByteKey[]): SoughtEntry[] {
  const entries = keys.map(key => {
    const parsed = parseValue(readSameKey(old, key) ?? Buffer.alloc(0))
    // An index often has a placeholder as its value, or a list of keys.
    const value = parsed === 0 || parsed === 1 ? null : parsed
    const [keyParts, texts] = [splitKey(old, key), listTexts(value, false)]
    const parts = [...keyParts, ...(Array.isArray(value) ? listTexts(value[0], false) : texts)].map(toWords)
    // An entry that only repeats a key, as in a set of administrators, is data of its own.
    const hasTwoParts = new Set(parts.filter(each => each.length > 0).map(String)).size > 1
    return {
      words: new Set(hasTwoParts ? parts.flat() : []),
      values: [...new Set(texts.length > 0 ? texts : keyParts)]
    }
  })
  const byValue = Map.groupBy(
    entries.flatMap(each => each.values),
    each => each
  )
  return entries.map(({ words, values }) => {
    const unique = values.filter(each => byValue.get(each)?.length === 1)
    return { words, values: unique.length > 0 ? unique : values, isOfIndex: false }
  })
}

/** Returns the parts of a key in lower case, without the name of its table. */
function splitKey({ collections }: CountedState, key: ByteKey): string[] {
  const { names, rest } = splitSublevelKey(stripKeySpacePrefix(key))
  const [table, ...nested] = names
  const type = nested.length === 0 ? collections.get(table ?? '') : undefined
  const texts =
    type === undefined
      ? [...nested, table === undefined ? rest.replace(/^[^:/]*[:/]/, '') : rest].map(each =>
          byteKeyToBuffer(each).toString().toLowerCase()
        )
      : listTexts(parseValue(encodeStoredValue(type.decodeKey(rest))), false)
  return texts.flatMap(each => each.split(/[/:!|#]/)).filter(each => each !== '')
}

function parseValue(bytes: Buffer): unknown {
  const text = bytes.toString()
  const parsed = maybeParseJson(text)
  return parsed === undefined ? text : parsed
}

/** Lists the strings and numbers in a JSON value, in lower case. */
function listTexts(value: unknown, includesFieldNames: boolean): string[] {
  if (typeof value === 'string' || typeof value === 'number') return value === '' ? [] : [String(value).toLowerCase()]
  if (typeof value !== 'object' || value === null) return []
  const names = includesFieldNames && !Array.isArray(value) ? Object.keys(value) : []
  return [...names, ...(Object.values(value) as unknown[])].flatMap(each => listTexts(each, includesFieldNames))
}

/** Keys often pad their numbers with zeros, so a word has no leading zeros. */
function toWords(text: string): string[] {
  return (text.match(/[\p{L}\p{N}]+/gu) ?? []).map(word => word.replace(/^0+(?=.)/, ''))
}

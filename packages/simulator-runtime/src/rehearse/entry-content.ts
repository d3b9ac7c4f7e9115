// Reduces an entry to texts, by which the count recognises its content under another key or in another form.

import { maybeParseJson } from '@instar/formats'
import { splitSublevelKey } from '../build/state-mapping.js'
import { encodeStoredValue } from '../collections/stored-value.js'
import { isObjectWithFields } from '../definition/derive/values.js'
import { stripKeySpacePrefix } from '../state/key-spaces.js'
import { byteKeyToBuffer, type ByteKey } from '../state/write-layer.js'
import type { CountedState, StoredEntry } from './state-tables.js'

const emptyList = Buffer.from('[]')
const initialValues = ['0', '{}'].map(text => Buffer.from(text))
const expiryField = /^(expir(e|es|y|ation)(at|on|date|time)?|validuntil)(ms)?$/
/** A smaller number is a duration. This one is a time in 2001, in seconds. */
const timeSecondsMin = 1e9

/** Whether an entry holds no data. A list without items has none, and even an unused object can have a key such as `size: 0`. */
export function isBlankEntry([key, value]: StoredEntry): boolean {
  if (value.equals(emptyList)) return true
  return initialValues.some(each => each.equals(value)) && !/^!|[:/]/.test(stripKeySpacePrefix(key))
}

/** Whether a value has a top-level field such as `expiresAt`, with a time in the past. */
export function hasExpired(value: unknown, nowMs: number): boolean {
  if (!isObjectWithFields(value)) return false
  return Object.entries(value).some(([name, field]) => {
    if (!expiryField.test(name.replaceAll('_', '').toLowerCase())) return false
    const time = isObjectWithFields(field) ? field['$instar.date'] : field
    if (typeof time === 'string') return /^\d{4}-\d\d-\d\d/.test(time) && Date.parse(time) < nowMs
    if (typeof time !== 'number' || time < timeSecondsMin) return false
    return (time < 100 * timeSecondsMin ? 1000 * time : time) < nowMs
  })
}

/** Returns the parts of a key in lower case, without the name of its table. */
export function splitKey({ collections }: Pick<CountedState, 'collections'>, key: ByteKey): string[] {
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

/** Parses a value as JSON. A value of another encoding becomes one text. */
export function parseValue(bytes: Buffer): unknown {
  const text = bytes.toString()
  const parsed = maybeParseJson(text)
  return parsed === undefined ? text : parsed
}

/** Lists the strings and numbers in a JSON value, in lower case. */
export function listTexts(value: unknown, includesFieldNames: boolean): string[] {
  if (typeof value === 'string' || typeof value === 'number') return value === '' ? [] : [String(value).toLowerCase()]
  if (typeof value !== 'object' || value === null) return []
  const names = includesFieldNames && !Array.isArray(value) ? Object.keys(value) : []
  return [...names, ...(Object.values(value) as unknown[])].flatMap(each => listTexts(each, includesFieldNames))
}

/** Whether a value says nothing by itself. A set or an index stores such a value under each key. */
export function isPlaceholder(value: unknown): boolean {
  return value === 0 || value === 1 || listTexts(value, false).length === 0
}

/** Lists the placeholders that are items of a list at any depth, as JSON. */
export function listPlaceholderItems(value: unknown): string[] {
  if (typeof value !== 'object' || value === null) return []
  return (Object.values(value) as unknown[]).flatMap(each =>
    Array.isArray(value) && isPlaceholder(each) ? JSON.stringify(each) : listPlaceholderItems(each)
  )
}

/** Splits a text into words. Keys often pad their numbers with zeros, so a word has no leading zeros. */
export function toWords(text: string): string[] {
  return (text.match(/[\p{L}\p{N}]+/gu) ?? []).map(word => word.replace(/^0+(?=.)/, ''))
}

/** Returns each word of a text together with the next one. These pairs also occur in a longer text that contains it. */
export function toWordPairs(text: string): string[] {
  const words = toWords(text)
  if (words.length < 2) return words.length === 0 ? [text] : words
  return words.slice(1).map((word, i) => `${words[i]} ${word}`)
}

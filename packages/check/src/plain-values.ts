import { isDeepStrictEqual } from 'node:util'

/**
 * Compares two values. The order of keys in objects, sets and maps does not matter. A missing key equals a key with the value `undefined`.
 */
export function areEqualValues(a: unknown, b: unknown): boolean {
  return isDeepStrictEqual(a, b) || isDeepStrictEqual(normalizeValue(a), normalizeValue(b))
}

function normalizeValue(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value === 0 ? 0 : value
  if (value instanceof Date) return new Date(value)
  if (ArrayBuffer.isView(value)) return { bytes: formatAsHex(value) }
  if (value instanceof Set) return new Set([...value].map(normalizeValue))
  if (value instanceof Map) return new Map([...value].map(([key, each]) => [normalizeValue(key), normalizeValue(each)]))
  if (Array.isArray(value)) return value.map(normalizeValue)
  const entries = Object.entries(value).filter(([, each]) => each !== undefined)
  return Object.fromEntries(entries.map(([key, each]) => [key, normalizeValue(each)]))
}

const lengthMax = 400

/** Formats a value for messages, in one short line. Equal values give equal text. */
export function formatValueShort(value: unknown): string {
  return truncateText(formatValueInFull(value))
}

/** Formats two different values. If they are long, both texts begin shortly before the first difference. */
export function formatValueDifference(
  expected: unknown,
  actual: unknown
): { readonly expected: string; readonly actual: string } {
  const [a, b] = [formatValueInFull(expected), formatValueInFull(actual)]
  const same = countCommonPrefix(a, b)
  const rest = (text: string): string => truncateText(same < lengthMax - 40 ? text : `…${text.slice(same - 80)}`)
  return { expected: rest(a), actual: rest(b) }
}

/** Whether two formatted values differ only in the last bits of fractions, as 57 and `0.57 * 100` do. */
export function differOnlyByRounding({ expected, actual }: Partial<Record<'expected' | 'actual', string>>): boolean {
  const round = (text: string) => text.replace(/\d+\.\d+/g, digits => String(Number(Number(digits).toPrecision(14))))
  return expected !== undefined && actual !== undefined && expected !== actual && round(expected) === round(actual)
}

/** Cuts two formatted values down to the part around their first difference, so that both fit into one sentence. */
export function abbreviateDifference(a: string, b: string): readonly [string, string] {
  const start = Math.max(0, countCommonPrefix(a, b) - 25)
  const cut = (text: string) =>
    `${start > 0 ? '…' : ''}${text.slice(start, start + 60)}${text.length > start + 60 ? '…' : ''}`
  return [cut(a), cut(b)]
}

function countCommonPrefix(a: string, b: string): number {
  let same = 0
  while (same < a.length && a[same] === b[same]) same++
  return same
}

function truncateText(text: string): string {
  return text.length > lengthMax ? `${text.slice(0, lengthMax)}…` : text
}

/** Like {@link formatValueShort}, but never truncates the text. */
export function formatValueInFull(value: unknown): string {
  if (value === undefined) return 'nothing'
  if (typeof value === 'bigint') return `${value}n`
  if (typeof value === 'number') return String(value)
  if (typeof value === 'function' || typeof value === 'symbol') return `a ${typeof value}`
  // Escape combining accents, because a letter followed by a combining accent looks the same as the precomposed accented letter.
  if (typeof value === 'string')
    return JSON.stringify(value).replace(/[\u0300-\u036f]/g, mark => `\\u0${mark.charCodeAt(0).toString(16)}`)
  if (typeof value !== 'object' || value === null) return JSON.stringify(value)
  if (value instanceof Date) return value.toISOString()
  if (ArrayBuffer.isView(value)) return formatAsHex(value)
  if (value instanceof Set) return `{${[...value].map(formatValueInFull).sort().join(', ')}}`
  if (value instanceof Map) {
    const entries = [...value].map(([key, each]) => `${formatValueInFull(key)} → ${formatValueInFull(each)}`)
    return `{${entries.sort().join(', ')}}`
  }
  if (Array.isArray(value)) return `[${value.map(formatValueInFull).join(', ')}]`
  const entries = Object.entries(value).filter(([, each]) => each !== undefined)
  const sorted = entries.sort(([a], [b]) => (a < b ? -1 : 1)).map(([key, each]) => `${key}: ${formatValueInFull(each)}`)
  return sorted.length === 0 ? '{}' : `{ ${sorted.join(', ')} }`
}

function formatAsHex(view: ArrayBufferView): string {
  return `0x${Buffer.from(view.buffer, view.byteOffset, view.byteLength).toString('hex')}`
}

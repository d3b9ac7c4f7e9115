// Describes the values that validators return. Two bundles have different classes, so only the contents of their values can be compared.

import { observeAmbientInputs } from '@instar/simulator-runtime/shapes'

/** Returns a value as source text. The order of its fields does not matter. */
export function formatValue(value: unknown, outer: readonly object[] = []): string {
  if (typeof value === 'string') return JSON.stringify(value)
  if (typeof value === 'bigint') return `${value}n`
  if (typeof value === 'function') return 'a function'
  if (typeof value !== 'object' || value === null || value instanceof RegExp || value instanceof URL)
    return String(value)
  if (value instanceof Date) return `new Date(${JSON.stringify(value)})`
  if (outer.includes(value)) return '…'
  if ('~standard' in value) return 'a validator'
  if (Symbol.iterator in value) {
    const items = `[${Array.from(value as Iterable<unknown>, each => formatValue(each, [...outer, value])).join(', ')}]`
    return Array.isArray(value) ? items : `${Object.prototype.toString.call(value).slice(8, -1)} ${items}`
  }
  const fields = Object.entries(value).map(([key, field]) => `${key}: ${formatValue(field, [...outer, value])}`)
  return fields.length === 0 ? '{}' : `{ ${fields.sort().join(', ')} }`
}

/** Returns the text of each part of a value, by its path. A part that is `undefined` counts as absent. */
export function flattenValue(value: unknown): Map<string, string> {
  const parts = new Map<string, string>()
  function visit(part: unknown, path: string, outer: readonly unknown[]): void {
    const isContainer = Array.isArray(part) || Object.prototype.toString.call(part) === '[object Object]'
    if (part === undefined || outer.includes(part)) return
    parts.set(path, isContainer ? (Array.isArray(part) ? '[]' : '{}') : formatValue(part))
    if (isContainer)
      for (const [key, each] of Object.entries(part as object)) visit(each, `${path}.${key}`, [...outer, part])
  }
  visit(value, '', [])
  return parts
}

/**
 * Returns the text of a default value. If the value depends on the time, on chance or on the locale, or cannot be computed, the text only
 * says so. zod does not show whether a default is a function, so this function observes it.
 */
export function formatDefaultValue(compute: () => unknown): string {
  const { value, input } = observeAmbientInputs(() => [tryToFormat(compute), tryToFormat(compute)])
  const [first, second] = value
  return first !== undefined && first === second && input === undefined ? first : 'a computed value'
}

function tryToFormat(compute: () => unknown): string | undefined {
  try {
    const value = compute()
    if (!(value instanceof Promise)) return formatValue(value)
    value.catch(() => undefined)
    return undefined
  } catch {
    // The function needs something that only a real call has. The comparison with real values still runs it.
    return undefined
  }
}

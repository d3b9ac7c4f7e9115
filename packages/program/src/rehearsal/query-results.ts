import { isDeepStrictEqual } from 'node:util'

/** The outcome of one query. */
export type QueryOutcome =
  | { readonly value: unknown; readonly bytes: number }
  | { readonly error: string; readonly code: string }

export interface QueryComparison {
  /** The number of plain values, such as strings and numbers, that were compared and are equal. */
  readonly values: number
  /** Describes the first difference. */
  readonly difference?: string
}

/**
 * Compares a query's result from before the upgrade with its result after the rollback.
 * @param control - a second result from before the upgrade. Parts that already differ between `before` and `control`, such as times, are
 *   ignored.
 */
export function compareQueryResults(before: unknown, control: unknown, after: unknown, path = ''): QueryComparison {
  if (isObjectOrArray(before) && hasSameKeys(before, control)) {
    if (!hasSameKeys(before, after)) return describeDifference(path, before, after)
    let values = 0
    for (const [key, value] of Object.entries(before)) {
      const inner = compareQueryResults(
        value,
        control[key],
        after[key],
        Array.isArray(before) ? `${path}[${key}]` : `${path}.${key}`
      )
      if (inner.difference !== undefined) return inner
      values += inner.values
    }
    return { values }
  }
  if (!isDeepStrictEqual(before, control)) return { values: 0 }
  if (!isDeepStrictEqual(before, after)) return describeDifference(path, before, after)
  return { values: before === null || before === undefined ? 0 : 1 }
}

export function isObjectOrArray(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !ArrayBuffer.isView(value) && !(value instanceof Date)
}

/** Returns the beginning of a value as JSON, for a message. */
export function formatJsonExcerpt(value: unknown): string {
  const text = JSON.stringify(value ?? null, (_, each: unknown) => (typeof each === 'bigint' ? String(each) : each))
  return text.length > 60 ? `${text.slice(0, 60)}…` : text
}

function hasSameKeys(container: object, other: unknown): other is Record<string, unknown> {
  if (!isObjectOrArray(other) || Array.isArray(container) !== Array.isArray(other)) return false
  const keys = Object.keys(container)
  return keys.length === Object.keys(other).length && keys.every(key => Object.hasOwn(other, key))
}

function describeDifference(path: string, before: unknown, after: unknown): QueryComparison {
  const format = (value: unknown): string =>
    Array.isArray(value) ? `a list of ${value.length}` : formatJsonExcerpt(value)
  return { values: 0, difference: `${path} was ${format(before)}, and is ${format(after)} after the rollback` }
}

// Describes the values that validators return. Two bundles have different classes, so only the contents of their values can be compared.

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
 * Returns the text of a default value. If the value depends on the time or on chance, or cannot be computed, the text only says so.
 * zod does not show whether a default is a function, so this function computes it at two different times.
 */
export function formatDefaultValue(compute: () => unknown): string {
  const [first, second] = [computeAt(compute, 0, 0), computeAt(compute, Date.UTC(2111, 10, 22, 13, 44, 55, 666), 0.99)]
  return first !== undefined && first === second ? first : 'a computed value'
}

function computeAt(compute: () => unknown, nowMs: number, chance: number): string | undefined {
  const real = { Date, random: Math.random }
  globalThis.Date = new Proxy(Date, {
    apply: target => String(new target(nowMs)),
    construct: (target, args) => Reflect.construct(target, args.length === 0 ? [nowMs] : args) as Date,
    get: (target, key) => (key === 'now' ? () => nowMs : (Reflect.get(target, key) as unknown))
  })
  Math.random = () => chance
  try {
    const value = compute()
    if (!(value instanceof Promise)) return formatValue(value)
    value.catch(() => undefined)
    return undefined
  } catch {
    // The function needs something that only a real call has. The comparison with real values still runs it.
    return undefined
  } finally {
    globalThis.Date = real.Date
    Math.random = real.random
  }
}

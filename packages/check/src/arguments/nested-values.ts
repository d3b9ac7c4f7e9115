export type ArgumentList = readonly unknown[]

/** Returns whether the check may call a method with these arguments. */
export type ArgumentsPredicate = (args: ArgumentList) => boolean

/** A value inside a list or an object, at any depth. */
export interface NestedValue {
  /** The indexes and property names that lead to the value. */
  readonly path: ReadonlyArray<string | number>
  readonly value: unknown
}

export function isList(value: unknown): value is readonly unknown[] {
  return Array.isArray(value)
}

export function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null) return false
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === Object.prototype || prototype === null
}

/** Lists all values inside a value. The members of a list or object come before that list or object. */
export function listNestedValues(whole: unknown, above: NestedValue['path'] = []): readonly NestedValue[] {
  const members = isList(whole) ? [...whole.entries()] : isPlainObject(whole) ? Object.entries(whole) : []
  return members.flatMap(([key, value]) => {
    const path = [...above, key]
    return [...listNestedValues(value, path), { path, value }]
  })
}

/** Returns the value at `path`, or `undefined` if there is none. */
export function valueAtPath(whole: unknown, path: NestedValue['path']): unknown {
  return path.reduce(
    (outer, key) => (isList(outer) || isPlainObject(outer) ? Reflect.get(outer, key) : undefined),
    whole
  )
}

/** Returns a copy of the arguments with another value at `path`. */
export function withValueAtPath(args: ArgumentList, path: NestedValue['path'], value: unknown): ArgumentList {
  return replaceAtPath(args, path, value) as ArgumentList
}

function replaceAtPath(whole: unknown, [key, ...below]: NestedValue['path'], value: unknown): unknown {
  if (key === undefined) return value
  const members = whole as Readonly<Record<string, unknown>>
  return Object.assign(isList(whole) ? [...whole] : { ...members }, {
    [key]: replaceAtPath(members[key], below, value)
  })
}

/**
 * Returns a copy of the arguments, replacing each nested value with the first accepted candidate from `replacements`. A value stays
 * unchanged if no candidate is accepted.
 */
export function replaceNestedValues(
  args: ArgumentList,
  accepts: ArgumentsPredicate,
  replacements: (part: NestedValue) => readonly unknown[]
): ArgumentList {
  let changed = args
  for (const { path } of listNestedValues(args)) {
    // Read the value again, because its members may have been replaced.
    const value = valueAtPath(changed, path)
    const candidates = replacements({ path, value }).map(each => withValueAtPath(changed, path, each))
    changed = candidates.find(accepts) ?? changed
  }
  return changed
}

export type Arguments = readonly unknown[]

/** Returns whether the check may call a method with these arguments. */
export type Accepts = (args: Arguments) => boolean

/** A value inside a list or an object, at any depth. */
export interface Part {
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
export function partsOf(whole: unknown, above: Part['path'] = []): readonly Part[] {
  const members = isList(whole) ? [...whole.entries()] : isPlainObject(whole) ? Object.entries(whole) : []
  return members.flatMap(([key, value]) => {
    const path = [...above, key]
    return [...partsOf(value, path), { path, value }]
  })
}

/** Returns the value at `path`, or `undefined` if there is none. */
export function partAt(whole: unknown, path: Part['path']): unknown {
  return path.reduce(
    (outer, key) => (isList(outer) || isPlainObject(outer) ? Reflect.get(outer, key) : undefined),
    whole
  )
}

/** Returns a copy of the arguments with another value at `path`. */
export function withPart(args: Arguments, path: Part['path'], value: unknown): Arguments {
  return replaced(args, path, value) as Arguments
}

function replaced(whole: unknown, [key, ...below]: Part['path'], value: unknown): unknown {
  if (key === undefined) return value
  const members = whole as Readonly<Record<string, unknown>>
  return Object.assign(isList(whole) ? [...whole] : { ...members }, { [key]: replaced(members[key], below, value) })
}

/**
 * Returns a copy of the arguments, replacing each nested value with the first accepted candidate from `replacements`. A value stays
 * unchanged if no candidate is accepted.
 */
export function replaceParts(
  args: Arguments,
  accepts: Accepts,
  replacements: (part: Part) => readonly unknown[]
): Arguments {
  let changed = args
  for (const { path } of partsOf(args)) {
    // Read the value again, because its members may have been replaced.
    const value = partAt(changed, path)
    const candidates = replacements({ path, value }).map(each => withPart(changed, path, each))
    changed = candidates.find(accepts) ?? changed
  }
  return changed
}

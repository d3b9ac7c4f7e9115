/**
 * Returns a copy of an object without the fields that are `undefined`. Spread the result into an object to set optional properties only if
 * they have a value. A key with the value `undefined` would count as a difference in comparisons, and some encoders would write it.
 */
export function omitUndefined<T extends object>(fields: T): { [Name in keyof T]?: Exclude<T[Name], undefined> } {
  const kept: Partial<T> = {}
  for (const name in fields) if (fields[name] !== undefined) kept[name] = fields[name]
  return kept as ReturnType<typeof omitUndefined<T>>
}

/** Returns undefined in place of `Infinity`, which JSON cannot hold. */
export function finiteOrUndefined(value: number): number | undefined {
  return value === Infinity ? undefined : value
}

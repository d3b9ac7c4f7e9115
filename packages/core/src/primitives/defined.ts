/**
 * Removes all fields that are `undefined`. Use it for optional properties. For example, `{ version, ...defined({ reason }) }` has no key
 * `reason` if the reason is undefined. A key with the value `undefined` would count as a difference in comparisons, and some encoders would
 * write it.
 */
export function defined<T extends object>(fields: T): { [Name in keyof T]?: Exclude<T[Name], undefined> } {
  const kept: Partial<T> = {}
  for (const name in fields) if (fields[name] !== undefined) kept[name] = fields[name]
  return kept as ReturnType<typeof defined<T>>
}

/** Returns undefined in place of `Infinity`, which JSON cannot hold. */
export function finite(value: number): number | undefined {
  return value === Infinity ? undefined : value
}

// Compares what two classes have stored after the same sample calls. Values can contain times and random ids, so only their layout counts:
// the names under which they are stored, their fields, and the JSON type of each field.

import type { StoredSamples } from '@instar/check'

/** Stored values, by the name that the option `stored` would give them. */
export type StoredValuesByName = ReadonlyMap<string, readonly unknown[]>

/**
 * Groups stored values by their sublevel, or else by the start of their key. A name counts only if it is a collection or a string in the
 * sources, because other names come from the arguments of a call. Those values get the name `*`.
 */
export function groupStoredValues(
  { entries }: StoredSamples,
  sourceText: string,
  collections: readonly string[]
): StoredValuesByName {
  const literals = new Set([...collections, ...(sourceText.match(/(?<=['"`])[\w.-]+/g) ?? [])])
  const groups = Map.groupBy(entries, ({ sublevel, key }) => {
    const [, start = '', separator] = /^([^/:]*)(.)?/s.exec(key) ?? []
    if (!literals.has(sublevel ?? start)) return '*'
    return sublevel ?? (separator === ':' ? `${start}:*` : start)
  })
  return new Map([...groups].map(([name, same]) => [name, same.map(each => each.value)]))
}

/** Returns a clause about the first difference between what the running class and its supposed sources store. Undefined if there is none. */
export function describeStoredDifference(running: StoredValuesByName, sources: StoredValuesByName): string | undefined {
  for (const name of new Set([...sources.keys(), ...running.keys()])) {
    const [own = [], published = []] = [sources.get(name), running.get(name)]
    const [lacking] = listLostFields(published, own)
    const [extra] = listLostFields(own, published)
    if (extra !== undefined) return `they store ${name}${extra}, but the running code does not`
    if (lacking !== undefined) return `the running code stores ${name}${lacking}, but they do not`
  }
  return undefined
}

/** Lists the fields that some of the values have, and that none of the others has with the same type. An item looks like `.title as a string`. */
export function listLostFields(values: readonly unknown[], others: readonly unknown[]): string[] {
  const kept = new Set(others.flatMap(each => listFields(each, '')))
  return [...new Set(values.flatMap(each => listFields(each, '')))].filter(field => !kept.has(field))
}

function listFields(value: unknown, path: string): string[] {
  if (Array.isArray(value)) return value.flatMap(item => listFields(item, `${path}[]`))
  if (value instanceof Uint8Array) return [`${path} as bytes`]
  if (typeof value !== 'object') return [`${path} as a ${typeof value}`]
  // A key that does not look like a field's name is probably an id in a record.
  return Object.entries(value ?? {}).flatMap(([key, part]) =>
    listFields(part, `${path}.${/^[a-z_$][\w$]{0,30}$/i.test(key) ? key : '*'}`)
  )
}

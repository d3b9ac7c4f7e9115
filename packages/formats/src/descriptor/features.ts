import { declaredRowsPattern } from '../health/declared-rows.js'
import type { Descriptor } from './descriptor.js'
import { satisfiesInstarRequirement } from './runtime.js'

/**
 * A field of a descriptor or of `config.json` that older releases of Instar cannot read. A feature can also cover just the new values of an
 * existing field.
 */
export interface FormatFeature {
  /** The path of the field, such as `classes.program.endpoints.*.kind`. List indices are left out of the path, and `*` matches any key. */
  readonly field: string
  /**
   * A pattern that matches the new values of the field. Set only if older releases know the field, but not these values. An object value is
   * converted to JSON before it is matched.
   */
  readonly value?: RegExp
  /** The first release of Instar that can read this field or value. */
  readonly since: string
}

/** All fields and values that were added to descriptors after Instar 0.3.0 (§16). `test/releases/formats.test.ts` fails if an entry is missing. */
export const descriptorFeatures: readonly FormatFeature[] = [
  { field: 'classes.health.replay', since: '0.4.0' },
  { field: 'steps', since: '0.4.0' },
  { field: 'classes.program.migrations', since: '0.4.0' },
  { field: 'classes.program.onUpgrade', since: '0.4.0' },
  { field: 'classes.program.image.container', since: '0.4.0' },
  { field: 'classes.program.processes.*.image.container', since: '0.4.0' },
  { field: 'classes.program.chosen.endpoints.*.optional', since: '0.5.0' },
  { field: 'classes.program.endpoints.*.optional', since: '0.5.0' },
  { field: 'classes.program.image.mounts.*.subpath', since: '0.5.0' },
  { field: 'classes.program.processes.*.image.mounts.*.subpath', since: '0.5.0' },
  { field: 'classes.adds', since: '0.5.0' },
  { field: 'classes.drops', since: '0.5.0' },
  { field: 'classes.drops', value: declaredRowsPattern, since: '0.6.0' },
  { field: 'classes.uses', since: '0.5.0' },
  { field: 'classes.uses', value: /^(collections|redirect|revisions)$/, since: '0.6.0' },
  { field: 'classes.collections', since: '0.6.0' },
  { field: 'classes.topics', since: '0.6.0' },
  ...['networks', 'internal', 'droppedCapabilities', 'readOnly', 'limits'].flatMap(name => [
    { field: `classes.program.image.container.${name}`, since: '0.5.0' },
    { field: `classes.program.processes.*.image.container.${name}`, since: '0.5.0' }
  ])
]

/**
 * Returns the descriptor with `runtime` raised to the first release of Instar that can read all its fields. Call this function after all
 * other fields are set.
 */
export function withMinimumInstarVersion(
  descriptor: Descriptor,
  known: readonly FormatFeature[] = descriptorFeatures
): Descriptor {
  let { runtime } = descriptor
  for (const { since } of listUsedFeatures(descriptor, known))
    if (satisfiesInstarRequirement(runtime, since)) runtime = `>=${since}`
  return { ...descriptor, runtime }
}

/** Returns the features that a document uses. */
export function listUsedFeatures(document: object, known: readonly FormatFeature[]): FormatFeature[] {
  return known.filter(({ field, value }) =>
    valuesAt(document, field.split('.')).some(
      each => value?.test(typeof each === 'string' ? each : JSON.stringify(each)) ?? true
    )
  )
}

function valuesAt(value: unknown, path: readonly string[]): unknown[] {
  if (value === undefined) return []
  if (Array.isArray(value)) return value.flatMap(each => valuesAt(each, path))
  const [name, ...rest] = path
  if (name === undefined) return [value]
  if (typeof value !== 'object' || value === null) return []
  return Object.entries(value).flatMap(([key, each]) => (name === '*' || name === key ? valuesAt(each, rest) : []))
}

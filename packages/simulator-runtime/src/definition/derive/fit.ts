// A rollback must end with a state that the old version can read (R22). So it keeps as much of an invalid value as the old type accepts.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import { isObjectWithFields, validateNow, type PlainObject } from './values.js'

type Path = readonly PropertyKey[]

/** A value that needs more single repairs than this is given up, so that one entry cannot delay a rollback for long. */
const repairsMax = 200

/**
 * Removes the parts of a value that a validator refuses: unknown fields of a strict object, optional fields, and items of a list. A part that
 * must be present becomes null if it may, and otherwise takes its parent with it. Returns `undefined` if nothing valid remains.
 */
export function fitValue(validator: StandardSchemaV1, value: unknown): unknown {
  // A repair needs all issues, also of a large value. `validateNow` cannot stop a validator early that shows only its standard interface.
  const complete: StandardSchemaV1 = { '~standard': validator['~standard'] }
  const listFaults = (candidate: unknown): Path[] => (validateNow(complete, candidate).issues ?? []).flatMap(toPaths)
  let [fitted, faults] = [value, listFaults(value)]
  for (let count = 0; faults[0] !== undefined; count++) {
    if (count === repairsMax) return undefined
    const [before, first] = [faults, faults[0]]
    // valibot reports only the first unknown field of an object. So a good repair can reveal another fault.
    const isBetter = (after: Path[]): boolean =>
      after.length < before.length || !after.some(each => startsWith(first, each))
    const withoutFields = removeFields(fitted, faults)
    if (listFaults(withoutFields).length === 0) return withoutFields
    const repaired = listRepairs(fitted, first).find(each => isBetter(listFaults(each)))
    if (repaired === undefined) return undefined
    ;[fitted, faults] = [repaired, listFaults(repaired)]
  }
  return fitted
}

/** zod reports all unknown fields of an object in one issue, under `keys`. */
function toPaths(issue: StandardSchemaV1.Issue & { readonly keys?: unknown }): Path[] {
  const path = Array.from(issue.path ?? [], part => (typeof part === 'object' ? part.key : part))
  return Array.isArray(issue.keys) ? issue.keys.map((key: string) => [...path, key]) : [path]
}

function startsWith(path: Path, beginning: Path): boolean {
  return beginning.every((key, i) => key === path[i])
}

/** Removes the invalid fields of all objects in one step, because each item of a long list can have one. */
function removeFields(value: unknown, faults: readonly Path[]): unknown {
  return faults
    .filter(path => typeof path.at(-1) === 'string')
    .reduce((rest, path) => listRepairs(rest, path)[0] ?? rest, value)
}

/** Lists copies of a value without the part at `path`, from the smallest loss to the largest. */
function listRepairs(value: unknown, [key, ...below]: Path): unknown[] {
  if (key === undefined || typeof key === 'symbol') return []
  if (Array.isArray(value)) {
    const [items, at] = [value as unknown[], Number(key)]
    return [...listRepairs(items[at], below).map(item => items.with(at, item)), items.toSpliced(at, 1)]
  }
  if (!isObjectWithFields(value)) return []
  const { [key]: field, ...others } = value
  const replace = (replacement: unknown): PlainObject => ({ ...value, [key]: replacement })
  return [...listRepairs(field, below).map(replace), others, replace(null)]
}

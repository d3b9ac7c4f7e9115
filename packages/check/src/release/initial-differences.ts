// Compares the state of a new peer with that of a peer that has upgraded before its first call. `initialize` may use the time and random
// numbers, so the comparison takes several states of a new peer, and ignores whatever differs among them.

import type { ByteKey } from '@instar/simulator-runtime/internal'
import { isList, isPlainObject, valueAtPath } from '../arguments/nested-values.js'
import { areEqualValues } from '../plain-values.js'
import { decodeStoredValue, formatEntryKey, toDataName, type StoredEntries } from '../reference/memory-state.js'

/** An entry that differs. It has at least one of the two values. */
export interface InitialDifference {
  readonly key: ByteKey
  /** The value at a new peer. */
  readonly fresh: Buffer | undefined
  /** The value at an upgraded peer. */
  readonly upgraded: Buffer | undefined
  /** The name of its collection, sublevel or prefix. It is `entries` for a random key without a prefix. */
  readonly name: string
}

/** Returns the entries that differ. Entries with random keys differ only if their number does. */
export function listInitialDifferences(
  samples: readonly StoredEntries[],
  upgraded: StoredEntries
): InitialDifference[] {
  const [first = new Map<ByteKey, Buffer>()] = samples
  const toDifference = (key: ByteKey, name = toDataName(key)): InitialDifference => ({
    key,
    name,
    fresh: first.get(key),
    upgraded: upgraded.get(key)
  })
  const fixed = new Set(first.keys().filter(key => samples.every(each => each.has(key))))
  const changed = [...fixed].filter(key => {
    const [actual, ...expected] = [upgraded, ...samples].map(each => each.get(key))
    return (
      actual === undefined ||
      !fits(
        decodeStoredValue(actual),
        expected.map(each => decodeStoredValue(each as Buffer))
      )
    )
  })
  const [random, others] = [first, upgraded].map(state =>
    Map.groupBy(
      state.keys().filter(key => !fixed.has(key)),
      toGroupName
    )
  ) as [Map<string, ByteKey[]>, Map<string, ByteKey[]>]
  const uneven = [...new Set([...random.keys(), ...others.keys()])].flatMap(group => {
    const [own = [], its = []] = [random.get(group), others.get(group)]
    if (own.length === its.length) return []
    return [...new Set([...own, ...its])].map(key => toDifference(key, own.length > 0 ? group : undefined))
  })
  return [...changed.map(key => toDifference(key)), ...uneven]
}

function toGroupName(key: ByteKey): string {
  return toDataName(key) === formatEntryKey(key) ? 'entries' : toDataName(key)
}

/** Whether a value equals the samples wherever they agree, and has any value wherever they do not. */
function fits(actual: unknown, samples: readonly unknown[]): boolean {
  const [first] = samples
  if (samples.every(each => areEqualValues(each, first))) return areEqualValues(actual, first)
  const keys = listKeys(first)
  if (keys === undefined || !samples.every(each => areEqualValues(listKeys(each), keys))) return actual !== undefined
  return (
    areEqualValues(listKeys(actual), keys) &&
    keys.every(key =>
      fits(
        valueAtPath(actual, [key]),
        samples.map(each => valueAtPath(each, [key]))
      )
    )
  )
}

function listKeys(value: unknown): string[] | undefined {
  return isList(value) || isPlainObject(value) ? Object.keys(value).sort() : undefined
}

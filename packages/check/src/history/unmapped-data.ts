// Finds stored data that the `map` of a twin forgets. No result shows that mistake, because old callers keep reading the old state. The data
// is gone only when the old version retires.

import type { Mapping, MappingStates } from '@instar/simulator-runtime'
import { LazyStateEntry, type ByteKey } from '@instar/simulator-runtime/internal'
import { createDropMatcher, formatEntryKey, MemoryState, toDataName } from '../reference/memory-state.js'
import { sampleEntriesOfVersion } from '../stored-samples.js'
import { collectionsOfVersion, type VersionsUnderTest } from '../versions.js'
import { createViolationError } from '../violation.js'

type Entry = readonly [key: ByteKey, value: Buffer]

const unmappedNames = new WeakMap<object, Promise<readonly string[]>>()

/**
 * Throws if the newest version is a twin whose `map` ignores a whole collection, sublevel or key prefix that `drops` does not name. Earlier
 * versions are left out, because the author cannot change them.
 *
 * @throws ViolationError
 */
export async function assertDataMapped(lineage: VersionsUnderTest, version: number): Promise<void> {
  const upgrade = lineage.versions[version - 1]
  if (version !== lineage.versions.length || upgrade?.instar !== 'upgrade' || upgrade.map === undefined) return
  const { drops = [] } = upgrade
  // The histories report a `map` that throws, with the calls that lead to it.
  const search = unmappedNames.get(upgrade) ?? listUnmappedNames(lineage, version, upgrade.map, drops).catch(() => [])
  unmappedNames.set(upgrade, search)
  const types = collectionsOfVersion(lineage, version - 1)
  const isDropped = (name: string) => drops.includes('entries') && !types.has(name)
  const list = (await search).flatMap(name => (isDropped(name) ? [] : `'${name}'`)).join(', ')
  if (list !== '')
    throw createViolationError('transform', `the \`map\` of version ${version} ignores the stored data ${list}`, {
      remedy: `Convert that data in \`map\`. If the new class does not need it, add drops: [${list}] to defineUpgrade.`
    })
}

/** Lists the names of the sampled data without which `map` writes the same new state. It leaves out the entries that `drops` names. */
async function listUnmappedNames(
  lineage: VersionsUnderTest,
  version: number,
  map: Mapping,
  drops: readonly string[]
): Promise<string[]> {
  const convert = async (entries: readonly Entry[]): Promise<MemoryState> => {
    const old = MemoryState.fromEntries(new Map(entries)).inspect(collectionsOfVersion(lineage, version - 1))
    return MemoryState.build(collectionsOfVersion(lineage, version), async next => {
      const states: MappingStates = {
        oldState: old.state,
        oldCollections: old.collections,
        newState: next.state,
        newCollections: next.collections
      }
      for (const [key, value] of entries) await map(new LazyStateEntry(key, value), states)
    })
  }
  const sampled = await sampleEntriesOfVersion(lineage, version - 1)
  const whole = await convert(sampled)
  const isDropped = createDropMatcher(drops)
  // A key without a prefix is often a counter, or is itself data, such as the name of a room.
  const names = new Set(
    sampled.flatMap(([key]) => (toDataName(key) === formatEntryKey(key) || isDropped(key) ? [] : toDataName(key)))
  )
  const unmapped: string[] = []
  for (const name of names) {
    // If `map` throws without the data, it needs that data.
    const without = await convert(sampled.filter(([key]) => toDataName(key) !== name)).catch(() => undefined)
    if (without?.equals(whole) === true) unmapped.push(name)
  }
  return unmapped.sort()
}

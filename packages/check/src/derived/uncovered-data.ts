// Finds stored data that a derived upgrade does not cover with a collection, `stored` or `unchanged`. A peer with such data refuses the upgrade.

import { LazyStateEntry, type ByteKey } from '@instar/simulator-runtime/internal'
import { formatValueShort } from '../plain-values.js'
import { formatEntryKey, type StoredEntries } from '../reference/memory-state.js'
import { sampleEntriesOfVersion } from '../stored-samples.js'
import type { VersionsUnderTest } from '../versions.js'
import { createViolationError } from '../violation.js'

const namesMax = 20
const samples = new WeakMap<object, ReturnType<typeof sampleEntriesOfVersion>>()

/**
 * Throws if the upgrade to `version` would stop at an entry of an old state. The message also names the data of other sample calls, so that
 * the author can add all names at once.
 *
 * @param hasRolledBack whether the new class may have left entries behind
 * @throws ViolationError
 */
export async function assertDataCovered(
  lineage: VersionsUnderTest,
  version: number,
  entries: StoredEntries,
  hasRolledBack = false
): Promise<void> {
  const upgrade = lineage.versions[version - 1]
  const findName = upgrade?.instar === 'upgrade' ? upgrade.derivation?.findUncoveredName : undefined
  if (upgrade === undefined || findName === undefined) return
  const toName = (key: ByteKey): string | undefined => findName(new LazyStateEntry(key, Buffer.of()))
  const first = [...entries.keys()].find(key => toName(key) !== undefined)
  if (first === undefined) return
  const sampling = samples.get(upgrade) ?? sampleEntriesOfVersion(lineage, version - 1)
  samples.set(upgrade, sampling)
  const sampled = (await sampling).flatMap(([key]) => toName(key) ?? [])
  const names = [...new Set([...entries.keys()].flatMap(key => toName(key) ?? []).concat(sampled))].sort()
  const quoted = names.slice(0, namesMax).map(name => `'${name}'`)
  const list = [...quoted, ...(names.length > namesMax ? ['…'] : [])].join(', ')
  const example = formatValueShort(formatEntryKey(first))
  if (hasRolledBack && sampled.length === 0)
    throw createViolationError(
      'leftover',
      `a rollback leaves ${list} of version ${version} behind, so a second upgrade stops: add unchanged: [${list}]`
    )
  throw createViolationError(
    'converter',
    `the upgrade to version ${version} does not cover the stored data ${list}, so a peer with an entry such as ${example} refuses it`,
    {
      remedy:
        `Add each name to defineUpgrade. If its values have a changed type, write stored: { ${quoted[0]}: <old type> }. ` +
        `If they keep their form, write unchanged: [${list}]. To delete them, use \`drops\`. A * in a name stands for any text.`
    }
  )
}

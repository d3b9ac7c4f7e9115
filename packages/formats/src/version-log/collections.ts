// How an upgrade without a transform affects the collections of a class. The hash in `ClassUpgrade.collections` shows whether they differ.

import type { ClassUpgrade } from '../descriptor/descriptor.js'
import { listParentVersions } from '../descriptor/source-versions.js'
import { haveCompatibleState } from './layout.js'
import {
  classAtVersion,
  classesAtVersion,
  findClassUpgrade,
  versionEntryOf,
  type ClassLineage,
  type VersionLog
} from './version-log.js'

/**
 * Returns what the upgrade to `version` does to collections whose entries it does not convert, at a peer that runs version `from`:
 *
 * - `changes`: they get other types or indexes, or are adopted. The stored entries may not fit, so a rehearsal must read them all.
 * - `restores`: a revert or a repair returns to the collections from before the superseded version. As in a rollback, the host then fits the
 *   entries to them, and nothing blocks the upgrade (R22).
 * - undefined: they stay as they are, a transform converts them, or the new class has none.
 */
export function classifyCollectionChange(
  log: VersionLog,
  lineage: ClassLineage,
  from: number,
  version: number
): 'changes' | 'restores' | undefined {
  const upgrade = findClassUpgrade(log, lineage, version)
  if (upgrade?.collections === undefined || upgrade.transform !== 'none') return undefined
  const before = classAtVersion(log, lineage, from)
  if (before.upgrade.collections === upgrade.collections) return undefined
  return returnsToBase(log, upgrade, before.codeVersion, version) ? 'restores' : 'changes'
}

function returnsToBase(
  log: VersionLog,
  { newClass, collections }: ClassUpgrade,
  from: number,
  version: number
): boolean {
  const { descriptor } = versionEntryOf(log, version)
  if (!descriptor.supersedes.includes(from)) return false
  return (
    descriptor.reverts !== undefined ||
    listParentVersions(descriptor).some(
      base =>
        classesAtVersion(log, base).get(newClass)?.collections === collections &&
        haveCompatibleState(log, newClass, base, from)
    )
  )
}

import { sourceVersionOf, sourceVersionsOf } from '../descriptor/source-versions.js'
import type { Descriptor } from '../descriptor/descriptor.js'
import { findClassLineage, findClassUpgrade, hasChannels, versionEntryOf, type VersionLog } from './version-log.js'
import { listIncludedMigrations } from './channels.js'

/**
 * Checks a descriptor against the earlier versions. A descriptor that supersedes other versions must contain a class upgrade from every
 * version that a peer may run (§4). All these upgrades must lead to the same classes. Returns a description of the problem, or undefined.
 *
 * @param log the versions before the descriptor
 */
export function validateDescriptorHistory(log: VersionLog, descriptor: Descriptor): string | undefined {
  const { version, channels, supersedes, withoutUpgradeFrom = [], classes } = descriptor
  if (channels !== undefined) return validateIncludedMigrations(log, descriptor)
  if (hasChannels(log) && classes.length > 0)
    return `the network has channels, so version ${version} has to name its own`
  const lowest = supersedes.at(-1)
  if (lowest === undefined) return undefined
  for (const superseded of supersedes) {
    const stepped = versionEntryOf(log, superseded).descriptor.supersedes.at(-1)
    if (stepped !== undefined && stepped < lowest)
      return `version ${superseded} supersedes version ${stepped}, so version ${version} has to supersede it too: lower versions have no other path`
  }
  for (const sourceVersion of sourceVersionsOf(descriptor)) {
    if (withoutUpgradeFrom.includes(sourceVersion)) continue
    for (const touched of supersedes.filter(each => each <= sourceVersion)) {
      for (const { newClass } of versionEntryOf(log, touched).descriptor.classes) {
        const now = findLaterClassName(log, newClass, touched, sourceVersion)
        if (
          now === undefined ||
          classes.some(each => each.oldClass === now && sourceVersionOf(each, version) === sourceVersion)
        )
          continue
        return `version ${touched}, which it supersedes, introduced ${newClass}, and no class upgrade starts from ${now} at version ${sourceVersion}: peers that skip it would get another class than those that ran it`
      }
    }
  }
  return undefined
}

function validateIncludedMigrations(log: VersionLog, { version, classes }: Descriptor): string | undefined {
  const invalid = classes.find(upgrade => {
    const lineage = findClassLineage(log, upgrade.newClass)
    const found = lineage === undefined ? [] : listIncludedMigrations(log, lineage, upgrade)
    return (
      found.filter(each => each.upgrade.compatible).length <
      (upgrade.migrations ?? []).filter(each => each < version).length
    )
  })
  return (
    invalid &&
    `the upgrade to ${invalid.newClass} includes a version that has no migration, or that changes the contract`
  )
}

/** Returns the name of a class at a later version. Undefined if no upgrade path leads from the earlier version to the later one. */
function findLaterClassName(log: VersionLog, className: string, version: number, later: number): string | undefined {
  const lineage = findClassLineage(log, className, version)
  if (lineage === undefined) return undefined
  let name = className
  for (let v = version + 1; v <= later; v++) {
    if (versionEntryOf(log, v).descriptor.supersedes.includes(version)) return undefined
    name = findClassUpgrade(log, { ...lineage, ran: [version] }, v)?.newClass ?? name
  }
  return name
}

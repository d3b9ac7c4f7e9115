import { sourceVersionOf, sourceVersionsOf } from '../descriptor/source-versions.js'
import type { Descriptor } from '../descriptor/descriptor.js'
import { entryOf, findLineage, upgradeAt, type VersionLog, hasChannels } from './version-log.js'
import { includedMigrations } from './channels.js'

/**
 * Checks a descriptor that supersedes other versions (§4). It must contain a class upgrade from every version that a peer may run, and all
 * these upgrades must lead to the same classes. Returns a description of the problem, or undefined.
 *
 * @param log the versions before the descriptor
 */
export function flawInHistory(log: VersionLog, descriptor: Descriptor): string | undefined {
  const { version, channels, supersedes, withoutUpgradeFrom = [], classes } = descriptor
  if (channels !== undefined) return flawOfIncluded(log, descriptor)
  if (hasChannels(log) && classes.length > 0)
    return `the network has channels, so version ${version} has to name its own`
  const lowest = supersedes.at(-1)
  if (lowest === undefined) return undefined
  for (const superseded of supersedes) {
    const stepped = entryOf(log, superseded).descriptor.supersedes.at(-1)
    if (stepped !== undefined && stepped < lowest)
      return `version ${superseded} supersedes version ${stepped}, so version ${version} has to supersede it too: lower versions have no other path`
  }
  for (const sourceVersion of sourceVersionsOf(descriptor)) {
    if (withoutUpgradeFrom.includes(sourceVersion)) continue
    for (const touched of supersedes.filter(each => each <= sourceVersion)) {
      for (const { newClass } of entryOf(log, touched).descriptor.classes) {
        const now = nameAt(log, newClass, touched, sourceVersion)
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

function flawOfIncluded(log: VersionLog, { version, classes }: Descriptor): string | undefined {
  const flawed = classes.find(upgrade => {
    const lineage = findLineage(log, upgrade.newClass)
    const found = lineage === undefined ? [] : includedMigrations(log, lineage, upgrade)
    return (
      found.filter(each => each.upgrade.compatible).length <
      (upgrade.migrations ?? []).filter(each => each < version).length
    )
  })
  return (
    flawed && `the upgrade to ${flawed.newClass} includes a version that has no migration, or that changes the contract`
  )
}

/** Returns the name of a class at a later version. Undefined if no upgrade path leads from the earlier version to the later one. */
function nameAt(log: VersionLog, className: string, version: number, later: number): string | undefined {
  const lineage = findLineage(log, className, version)
  if (lineage === undefined) return undefined
  let name = className
  for (let v = version + 1; v <= later; v++) {
    if (entryOf(log, v).descriptor.supersedes.includes(version)) return undefined
    name = upgradeAt(log, { ...lineage, ran: [version] }, v)?.newClass ?? name
  }
  return name
}

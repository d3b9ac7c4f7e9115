import {
  classesAt,
  entryOf,
  findLineage,
  lowestServable,
  pastChain,
  upgradeAt,
  versionBefore,
  type VersionLog
} from '@instar/core'

/**
 * Returns warnings about effects on earlier twins that an author may not expect.
 *
 * @param log all versions, with the new upgrade as the last one
 * @param lowestServed the lowest version that a live peer serves
 */
export function twinHints(log: VersionLog, lowestServed: number): string[] {
  return [...supersededTwinHints(log), ...servedTwinHints(log, lowestServed)]
}

/** A peer that has not upgraded to a superseded twin deletes the twin's state. */
function supersededTwinHints(log: VersionLog): string[] {
  return (log.at(-1)?.descriptor.supersedes ?? [])
    .filter(version => entryOf(log, version).descriptor.classes.some(({ future }) => future === 'twin'))
    .map(
      version =>
        `Version ${version} is a twin. Peers that serve it, but have not upgraded to it, will lose the data that only this version can store.`
    )
}

/** An upgrade that keeps the contract retires an older twin if it has a transform. */
function servedTwinHints(log: VersionLog, lowestServed: number): string[] {
  const version = log.length
  return [...classesAt(log, version).keys()].flatMap(className => {
    const lineage = findLineage(log, className)
    if (lineage === undefined || upgradeAt(log, lineage, version)?.compatible !== true) return []
    const { found } = pastChain(log, lineage, versionBefore(log, lineage, version), lowestServed)
    const twin = found.find(({ upgrade }) => upgrade.past === 'twin')?.version
    if (twin === undefined || lowestServable(log, lineage, version) < twin) return []
    return `Peers still serve version ${versionBefore(log, lineage, twin)} of ${className} with a twin. This transform retires that version, so upgrade its callers first. Otherwise they get Retired, and their queued calls are dropped.`
  })
}

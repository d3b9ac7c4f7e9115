import {
  classesAt,
  findLineage,
  lowestServable,
  pastChain,
  upgradeAt,
  versionBefore,
  type VersionLog
} from '@instar/core'

/**
 * Returns warnings about older twins that peers still serve. An upgrade that keeps the contract affects such a twin in two ways that an
 * author may not expect. A transform retires the twin, and a patch does not replace the twin's code.
 *
 * @param log all versions, with the new upgrade as the last one
 * @param lowestServed the lowest version that a live peer serves
 */
export function twinHints(log: VersionLog, lowestServed: number): string[] {
  const version = log.length
  return [...classesAt(log, version).keys()].flatMap(className => {
    const lineage = findLineage(log, className)
    if (lineage === undefined || upgradeAt(log, lineage, version)?.compatible !== true) return []
    const { found } = pastChain(log, lineage, versionBefore(log, lineage, version), lowestServed)
    const twin = found.find(({ upgrade }) => upgrade.past === 'twin')?.version
    if (twin === undefined) return []
    const effect =
      lowestServable(log, lineage, version) >= twin
        ? 'This transform retires that version, so upgrade its callers first. Otherwise they get Retired, and their queued calls are dropped.'
        : `This upgrade does not replace the twin's code, so calls to that version still run code of version ${twin}.`
    return `Peers still serve version ${versionBefore(log, lineage, twin)} of ${className} with a twin. ${effect}`
  })
}

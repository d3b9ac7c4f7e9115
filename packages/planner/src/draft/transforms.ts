// A transform belongs to one upgrade from one version. No later release inherits or includes it, so the author decides what happens to data
// that has not had it.

import {
  ancestryOf,
  baseOf,
  channelsOf,
  classesAt,
  entryOf,
  findLineage,
  InstarError,
  isOnSameState,
  isSameJson,
  leastRecord,
  migrationAt,
  missingMigrations,
  stableChannel,
  sourceVersionOf,
  stepOfVersion,
  stepsAt,
  type Lineage,
  type VersionLog
} from '@instar/core'
import { codeOf } from './superseding.js'

/** Returns the versions whose transforms the code of `versions` has, but the state of `sourceVersion` lacks. */
export function transformsAfter(log: VersionLog, sourceVersion: number, versions: readonly number[]): number[] {
  return [...classesAt(log, sourceVersion).keys()]
    .flatMap(name => findLineage(log, name, sourceVersion) ?? [])
    .flatMap(lineage =>
      missingMigrations(log, lineage, sourceVersion, versions).filter(each => !isStep(log, lineage, each, each))
    )
}

/** Whether the release of `version` needs an earlier migration as a step. */
function isStep(log: VersionLog, lineage: Lineage, migration: number, version: number): boolean {
  return leastRecord(stepsAt(log, lineage, version)).includes(stepOfVersion(migration))
}

/** Refuses a new transform outside the stable channel, because no promotion could take it along. @throws InstarError BadInput */
export function assertTransformIsForStable(log: VersionLog): void {
  const { descriptor } = entryOf(log, log.length)
  const hasTransform = (version: number): boolean =>
    transformsAfter(log, baseOf(descriptor), [version]).includes(version)
  if (channelsOf(descriptor).includes(stableChannel)) return
  if (!hasTransform(log.length) || descriptor.supersedes.some(hasTransform)) return
  throw new InstarError(
    'BadInput',
    `Only a release that is also for the channel ${stableChannel} can bring a transform: add ${stableChannel} to --channel${descriptor.classes.some(each => each.program) ? ', or write it as a step in `migrations`' : ''}.`
  )
}

/**
 * Returns the source versions at which the release would leave a transform out, or could run it twice.
 *
 * @param log ends with the release
 * @param builtOn the versions whose code the release continues
 * @param decided the source versions for which the author has named a module, or has said that the code reads them
 */
export function undecidedSourceVersions(
  log: VersionLog,
  builtOn: readonly number[],
  decided: readonly number[]
): Array<{ sourceVersion: number; cause: string }> {
  const { version, classes, supersedes } = entryOf(log, log.length).descriptor
  const parents = builtOn.filter(each => !supersedes.includes(each))
  const kept = ancestryOf(log, parents)
  return classes.flatMap(upgrade => {
    const { oldClass = '', compatible, contract, transform } = upgrade
    const sourceVersion = sourceVersionOf(upgrade, version)
    const lineage = findLineage(log, oldClass, sourceVersion)
    if (lineage === undefined || decided.includes(sourceVersion) || supersedes.includes(sourceVersion)) return []
    const isOldCode = isSameJson(codeOf(upgrade), codeOf(classesAt(log, sourceVersion).get(oldClass)))
    const lacked = missingMigrations(log, lineage, sourceVersion, builtOn).find(each => {
      const earlier = migrationAt(log, lineage, each)
      if (isStep(log, lineage, each, version)) return false
      // The module that leads to a contract brings the transform of that change.
      if (kept.includes(each)) return !isStep(log, lineage, each, each) && (compatible || earlier?.compatible)
      return isOnSameState(upgrade) && earlier?.contract === contract && !isOldCode
    })
    if (lacked !== undefined)
      return {
        sourceVersion,
        cause: `Version ${lacked} converts the data, but this release would leave that out at peers with version ${sourceVersion}.`
      }
    if (!compatible || transform === 'none') return []
    const { reverts, classes: before } = entryOf(log, sourceVersion).descriptor
    const reverted = before.map(each => sourceVersionOf(each, sourceVersion))
    const [had] =
      reverts === undefined
        ? parents.flatMap(each => transformsAfter(log, each, [sourceVersion]))
        : transformsAfter(log, sourceVersion, reverted)
    if (had === undefined) return []
    const cause = `Peers with version ${sourceVersion} may have had the transform of version ${had}, which this release could repeat.`
    return { sourceVersion, cause }
  })
}

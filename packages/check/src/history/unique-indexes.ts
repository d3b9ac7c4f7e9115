// A release may add or remove a unique index, or normalise its field in another way. Random calls then create duplicates that only one version refuses. That is no defect: the
// index refuses them on purpose, and each peer tests its real data before the switch. So the history just ends there.

import { collectionsOfVersion, type VersionsUnderTest } from '../versions.js'
import { isWrongResult, type CheckViolation } from '../violation.js'

/** Whether a violation is only a refused duplicate or a refused upgrade, in versions that have different unique indexes. */
export function isCausedByChangedUniqueIndex(lineage: VersionsUnderTest, violation: CheckViolation): boolean {
  const { kind, text, expected, actual } = violation
  const texts = isWrongResult(violation) ? [expected, actual] : kind === 'transform' ? [text] : []
  if (!texts.some(each => each !== undefined && /ha(s|ve) the same .+ in the unique index /.test(each))) return false
  // Compare the names and not the paths, because a renamed field does not change which entries are duplicates.
  const listUnique = (version: number): string[] =>
    [...collectionsOfVersion(lineage, version).values()].flatMap(type =>
      type.indexes.flatMap(({ name, fields, isUnique }) =>
        isUnique ? `${name} ${fields.length} ${type.hashNormalisations().join()}` : []
      )
    )
  return (
    new Set(
      lineage.versions.map((_, i) =>
        listUnique(i + 1)
          .sort()
          .join()
      )
    ).size > 1
  )
}

// Peers run migration steps in the order of their names, and that order can never change. Tools such as Flyway instead sort by the leading
// number, which can have several parts. For example, the two orders differ for `V1__table` and `V1.1__column`.

import { type MigrationSteps, sortMigrationStepNames } from '@instar/formats'
import { createBadInputError } from './inputs.js'

/** Matches a prefix and a number, as in `V1.2`, `V1_2` or `2024-01-31`. In `001_2fa`, the number is only `001`, because the `2` begins a word. */
const numberPattern = /^(\D*)(\d+(?:\.\d+|[_-]\d+(?![a-z\d]))*)/

/**
 * Refuses a new migration step that would run before a step with a lower number in its name. Two steps that are both published already may
 * stay in the wrong order. They cannot be renamed, because peers have recorded their names.
 * @param earlier the steps of all earlier versions
 * @throws InstarError BadInput
 */
export function assertMigrationStepOrder(
  files: MigrationSteps['files'],
  earlier: readonly MigrationSteps[] = []
): void {
  const published = new Set(earlier.flatMap(each => Object.keys(each.files)))
  const steps = sortMigrationStepNames(Object.keys(files)).flatMap(name => {
    const [, prefix, number] = numberPattern.exec(name.toLowerCase()) ?? []
    return number === undefined ? [] : { name, prefix, parts: number.split(/\D/).map(BigInt) }
  })
  for (const [i, first] of steps.entries())
    for (const second of steps.slice(i + 1)) {
      if (first.prefix !== second.prefix || !isHigherNumber(first.parts, second.parts)) continue
      const added = [first.name, second.name].filter(name => !published.has(name))
      if (added.length > 0)
        throw createBadInputError(
          `The step ${first.name} would run before ${second.name}, because peers order steps by name: rename ${added.join(' or ')}, so that both numbers have the same form, as in V1 and V2, or V1.0 and V1.1.`
        )
    }
}

function isHigherNumber(one: readonly bigint[], other: readonly bigint[]): boolean {
  const differences = one.map((part, i) => part - (other[i] ?? 0n))
  return (differences.find(each => each !== 0n) ?? 0n) > 0n
}

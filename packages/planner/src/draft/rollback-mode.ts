import {
  formatMigrationStepNames,
  serviceTraitsOf,
  upgradeSharesState,
  validateReplicatedUpgrade,
  type ClassUpgrade
} from '@instar/formats'
import type { ClassChange } from './class-change.js'
import { createBadInputError } from './inputs.js'

/**
 * Chooses the rollback mode of a class upgrade. The default is:
 * - `copy` (restore a snapshot) for a non-replicated program that lacks a reverse transform or runs a migration step. The reason is that
 *   many programs convert their files when they start
 * - `exact` (keep all data that the old version can store) for a twin, for an upgrade that only adds to the contract, and for an upgrade
 *   that keeps the contract and has no transform
 * - `transform` for an upgrade with a reverse transform
 * - `none` for a new class, and for a replicated program that does not qualify for `exact`
 * - `copy` otherwise
 *
 * @param chosen the value of `--back`
 * @param steps the migration steps that a peer may run. Only restoring the snapshot can undo them
 * @throws InstarError `BadInput` if the code does not support the chosen mode
 */
export function chooseRollbackMode(
  { fields, reverse }: Pick<ClassChange, 'fields' | 'reverse'>,
  chosen: ClassUpgrade['back'] | undefined,
  steps: readonly string[] = []
): Pick<ClassUpgrade, 'back' | 'loses' | 'program'> {
  const back = chosen ?? (steps.length > 0 ? 'copy' : reverse === undefined ? defaultRollbackMode(fields) : 'transform')
  const stepsProblem =
    steps.length > 0 && (back === 'exact' || back === 'transform')
      ? `peers would run ${formatMigrationStepNames(steps)}, which only a snapshot can undo, so leave --back out`
      : undefined
  const problem =
    stepsProblem ??
    validateReplicatedUpgrade({ ...fields, back }) ??
    validateRollbackMode(back, fields, reverse !== undefined)
  if (problem !== undefined)
    throw createBadInputError(`The upgrade to ${fields.newClass} does not support --back ${back}: ${problem}.`)
  if (back === 'transform') return { back, ...reverse }
  if (fields.program === undefined) return { back }
  // Remove the program's reverse migration unless the rollback mode is `transform`. It would never run, and would mislead signers.
  const { reverse: _unused, ...program } = fields.program
  return { back, program }
}

function defaultRollbackMode(fields: ClassChange['fields']): ClassUpgrade['back'] {
  if (fields.oldClass === undefined || serviceTraitsOf(fields).isReplicated)
    return canRollBackExactly(fields) ? 'exact' : 'none'
  return !serviceTraitsOf(fields).convertsState && canRollBackExactly(fields) ? 'exact' : 'copy'
}

/** Whether a peer can roll back to the old class and keep the new class's writes, as far as the old class can store them. */
function canRollBackExactly(fields: ClassChange['fields']): boolean {
  return fields.transform === 'mapping' || (fields.oldClass !== undefined && upgradeSharesState(fields))
}

function validateRollbackMode(
  back: ClassUpgrade['back'],
  fields: ClassChange['fields'],
  hasReverse: boolean
): string | undefined {
  if (fields.transform === 'mapping')
    return back === 'exact' || back === 'none' ? undefined : 'it is a twin, which supports only exact and none'
  if (back === 'exact' && !canRollBackExactly(fields))
    return 'only a twin, or a compatible upgrade without a transform, can roll back without losing calls'
  if (back === 'transform' && !hasReverse) return 'its module has no reverse transform (`reverse` of defineUpgrade)'
  return undefined
}

import { serviceTraitsOf } from '../service-traits.js'
import { isExtension, upgradeSharesState, type ClassUpgrade } from '../descriptor/descriptor.js'
import { sourceVersionOf } from '../descriptor/source-versions.js'
import {
  classAtVersion,
  classesAtVersion,
  findClassLineage,
  findClassUpgrade,
  versionEntryOf,
  type ClassLineage,
  type VersionLog
} from './version-log.js'

/**
 * Returns the version that introduced the storage layout that a class uses at `version`. Returns undefined if the class does not exist at
 * `version`. Two versions with the same result have the same contract, and each can run on the other's state.
 */
export function findStateLayoutVersion(log: VersionLog, className: string, version: number): number | undefined {
  return findOrigin(log, className, version, keepsStateLayout)
}

/** Whether all upgrades of a class between two versions are patches or extensions. Each version can then run on the other's state. */
export function haveCompatibleState(log: VersionLog, className: string, a: number, b: number): boolean {
  const keepsState = (each: ClassUpgrade): boolean => keepsStateLayout(each) || isRevertibleExtension(each)
  return findOrigin(log, className, a, keepsState) === findOrigin(log, className, b, keepsState)
}

/** Walks backwards from a version for as long as the class's upgrades satisfy `canCross`. Returns the version at which the walk stops. */
function findOrigin(
  log: VersionLog,
  className: string,
  version: number,
  canCross: (upgrade: ClassUpgrade) => boolean
): number | undefined {
  const lineage = classesAtVersion(log, version).has(className) ? findClassLineage(log, className, version) : undefined
  if (lineage === undefined) return undefined
  const { codeVersion } = classAtVersion(log, lineage, version)
  const sourceVersions = versionEntryOf(log, codeVersion)
    .descriptor.classes.filter(each => each.newClass === className && each.oldClass === className && canCross(each))
    .map(each => sourceVersionOf(each, codeVersion))
  return sourceVersions.length === 0 ? codeVersion : findOrigin(log, className, Math.min(...sourceVersions), canCross)
}

/**
 * Whether an upgrade leaves the storage layout of the state unchanged. Many programs convert their files when they start. So a program is
 * assumed to keep its layout only if its author has declared a lossless rollback (`--back exact`).
 */
function keepsStateLayout(upgrade: ClassUpgrade): boolean {
  return (
    upgrade.compatible &&
    upgradeSharesState(upgrade) &&
    (!serviceTraitsOf(upgrade).convertsState || upgrade.back === 'exact')
  )
}

/**
 * Whether an upgrade only adds to the contract, and can be rolled back without losing data. False for a program with snapshots, because its
 * rollback may restore the snapshot and so lose all writes since the upgrade.
 */
function isRevertibleExtension(upgrade: ClassUpgrade): boolean {
  return isExtension(upgrade) && upgrade.back === 'exact' && !serviceTraitsOf(upgrade).takesSnapshot
}

/**
 * Whether an object at version `running` is unable to reach `repair`, a version that supersedes bad versions (§4). This is the case if the
 * object's class needs an upgrade, but `repair` contains none that starts from `running`.
 */
export function isRepairUnreachable(log: VersionLog, lineage: ClassLineage, running: number, repair: number): boolean {
  const { supersedes, withoutUpgradeFrom = [] } = versionEntryOf(log, repair).descriptor
  if (!withoutUpgradeFrom.includes(running)) return false
  const own = { ...lineage, ran: [...(lineage.ran ?? []), running] }
  if (findClassUpgrade(log, own, repair) !== undefined) return false
  const isChangedByRepair = findClassUpgrade(log, { ...lineage, ran: [] }, repair) !== undefined
  return isChangedByRepair || supersedes.includes(classAtVersion(log, own, running).codeVersion)
}

/**
 * Whether a peer can return to the old storage layout and keep its current data, even after the commit. This is possible in three cases:
 * - The upgrade has a reverse transform.
 * - The upgrade is a twin, so the old class has kept its own state up to date.
 * - The upgrade only adds to the contract, and can be rolled back without losing data.
 */
export function canRevertAndKeepCurrentData(upgrade: ClassUpgrade): boolean {
  const { back, past } = upgrade
  return back === 'transform' || (back === 'exact' && past === 'twin') || isRevertibleExtension(upgrade)
}

/**
 * Whether a revert to version `base` can undo the committed upgrade to `version`. Reverting an upgrade that only added to the contract also
 * undoes the patches that followed it. So the result is true for those patches too.
 */
export function isRevertibleToVersion(log: VersionLog, upgrade: ClassUpgrade, version: number, base: number): boolean {
  const isExact = upgrade.back === 'exact' && !serviceTraitsOf(upgrade).takesSnapshot
  return canRevertAndKeepCurrentData(upgrade) || (isExact && haveCompatibleState(log, upgrade.newClass, version, base))
}

/**
 * Whether a revert can return to the snapshot from before this upgrade. A replicated program cannot, because a member of a cluster must
 * never return to older files.
 */
export function isRevertibleToSnapshot(upgrade: ClassUpgrade): boolean {
  return serviceTraitsOf(upgrade).takesSnapshot && upgrade.back !== 'none'
}

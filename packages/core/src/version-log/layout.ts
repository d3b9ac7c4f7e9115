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
 * Returns the version that introduced the storage layout that a class's state has at `version`. Returns undefined if the class does not
 * exist at `version`. If this function returns the same result for two versions, they have the same contract, and each can run on the
 * other's state.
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
 * assumed to keep its layout only if its author has declared `--back exact`.
 */
function keepsStateLayout(upgrade: ClassUpgrade): boolean {
  return (
    upgrade.compatible &&
    upgradeSharesState(upgrade) &&
    (!serviceTraitsOf(upgrade).convertsState || upgrade.back === 'exact')
  )
}

/**
 * Whether an upgrade is an extension (it only adds to the contract) and can be rolled back without losing data. A program with snapshots
 * does not qualify, because its rollback can fall back to the snapshot, which loses the writes since the upgrade.
 */
function isRevertibleExtension(upgrade: ClassUpgrade): boolean {
  return isExtension(upgrade) && upgrade.back === 'exact' && !serviceTraitsOf(upgrade).takesSnapshot
}

/**
 * Whether an object at version `running` needs an upgrade to the version `repair`, which supersedes bad versions, although `repair`
 * contains no upgrade from `running` (§4).
 */
export function lacksUpgradeToRepairVersion(
  log: VersionLog,
  lineage: ClassLineage,
  running: number,
  repair: number
): boolean {
  const { supersedes, withoutUpgradeFrom = [] } = versionEntryOf(log, repair).descriptor
  if (!withoutUpgradeFrom.includes(running)) return false
  const own = { ...lineage, ran: [...(lineage.ran ?? []), running] }
  if (findClassUpgrade(log, own, repair) !== undefined) return false
  const isChangedByRepair = findClassUpgrade(log, { ...lineage, ran: [] }, repair) !== undefined
  return isChangedByRepair || supersedes.includes(classAtVersion(log, own, running).codeVersion)
}

/**
 * Whether a peer can return to the old storage layout and keep its current data, even after the commit. This is possible if the upgrade has
 * a reverse transform, is a twin (both classes keep a state), or is a revertible extension (it only adds to the contract).
 */
export function isRevertibleWithCurrentData(upgrade: ClassUpgrade): boolean {
  const { back, past } = upgrade
  return back === 'transform' || (back === 'exact' && past === 'twin') || isRevertibleExtension(upgrade)
}

/**
 * Whether a revert to version `base` can undo the committed upgrade to `version`. This is also true for a patch that has to be undone so
 * that an earlier extension (an upgrade that only added to the contract) can be undone too.
 */
export function isRevertibleToVersion(log: VersionLog, upgrade: ClassUpgrade, version: number, base: number): boolean {
  const isExact = upgrade.back === 'exact' && !serviceTraitsOf(upgrade).takesSnapshot
  return isRevertibleWithCurrentData(upgrade) || (isExact && haveCompatibleState(log, upgrade.newClass, version, base))
}

/**
 * Whether a revert can return to the snapshot from before this upgrade. A replicated program cannot, because a member of a cluster must
 * never return to older files.
 */
export function isRevertibleToSnapshot(upgrade: ClassUpgrade): boolean {
  return serviceTraitsOf(upgrade).takesSnapshot && upgrade.back !== 'none'
}

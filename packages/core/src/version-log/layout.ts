import { traitsOf } from '../traits.js'
import { isOnSameState, type ClassUpgrade } from '../descriptor/descriptor.js'
import { sourceVersionOf } from '../descriptor/source-versions.js'
import { classAt, classesAt, entryOf, findLineage, upgradeAt, type Lineage, type VersionLog } from './version-log.js'

/**
 * Returns the version in which the layout of a class's state first appeared, or undefined if `version` has no such class. Two versions
 * with the same result have the same contract, and each can run on the other's state.
 */
export function layoutOf(log: VersionLog, className: string, version: number): number | undefined {
  const lineage = classesAt(log, version).has(className) ? findLineage(log, className, version) : undefined
  if (lineage === undefined) return undefined
  const { codeVersion } = classAt(log, lineage, version)
  const sourceVersions = entryOf(log, codeVersion)
    .descriptor.classes.filter(each => each.newClass === className && each.oldClass === className && keepsLayout(each))
    .map(each => sourceVersionOf(each, codeVersion))
  return sourceVersions.length === 0 ? codeVersion : layoutOf(log, className, Math.min(...sourceVersions))
}

/** Many programs convert their files when they start. So a program keeps its layout only if its author has declared `--back exact`. */
function keepsLayout(upgrade: ClassUpgrade): boolean {
  return isOnSameState(upgrade) && (!traitsOf(upgrade).convertsState || upgrade.back === 'exact')
}

/** Whether an object that runs version `running` needs an upgrade to `repair`, but the repair has none for it (§4). */
export function lacksUpgrade(log: VersionLog, lineage: Lineage, running: number, repair: number): boolean {
  const { supersedes, withoutUpgradeFrom = [] } = entryOf(log, repair).descriptor
  if (!withoutUpgradeFrom.includes(running)) return false
  const own = { ...lineage, ran: [...(lineage.ran ?? []), running] }
  if (upgradeAt(log, own, repair) !== undefined) return false
  const isChangedByRepair = upgradeAt(log, { ...lineage, ran: [] }, repair) !== undefined
  return isChangedByRepair || supersedes.includes(classAt(log, own, running).codeVersion)
}

/** Whether a peer can return to the old layout with its current data even after the commit: by a reverse transform, or with a twin. */
export function isRevertible({ back, past }: ClassUpgrade): boolean {
  return back === 'transform' || (back === 'exact' && past === 'twin')
}

/** Whether a revert can return to the snapshot from before this upgrade. A member of a cluster must never get older files. */
export function isRevertibleToSnapshot(upgrade: ClassUpgrade): boolean {
  return traitsOf(upgrade).takesSnapshot && upgrade.back !== 'none'
}

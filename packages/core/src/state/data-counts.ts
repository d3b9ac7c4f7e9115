// A rehearsal counts the data before and after a migration. This file decides which data losses stop a release at this peer (R28). A loss
// is accepted only if the authors have declared it by name, or if the operator has seen and approved it. Resuming the version does not
// accept a loss, because each peer may lose different data.

import {
  listUnacceptedLosses,
  markDeclaredLosses,
  type DataCount,
  type DataCountRequest,
  type DataLoss
} from '../health/data-count.js'
import { serviceTraitsOf } from '../service-traits.js'
import { listVersionsWithAncestors } from '../version-log/channels.js'
import {
  findClassUpgrade,
  findSupersedingVersion,
  versionEntryOf,
  type ClassLineage,
  type VersionLog
} from '../version-log/version-log.js'
import { findLastRehearsedOrInstalledVersion, recordRehearsalResult } from './replays.js'
import type { PeerState, VersionProgress } from './state.js'
import type { StepContext } from './step-context.js'

/**
 * Returns the settings for counting the data in the rehearsal of an upgrade. The settings list the data losses that the authors have
 * declared. Returns undefined for a revert, because a revert never waits for a count.
 */
export function buildDataCountRequest(
  { log, lineage, running }: Readonly<PeerState>,
  version: number
): DataCountRequest | undefined {
  if (lineage === undefined || versionEntryOf(log, version).descriptor.reverts !== undefined) return undefined
  return { declared: listDeclaredDataLosses(log, lineage, running, version) }
}

/**
 * Lists the data losses that the authors have declared as intended (`drops`) for the upgrade from `from` to `to`. Searches all releases
 * whose changes the upgrade contains, even those of other channels. Superseded and reverted releases are ignored.
 */
export function listDeclaredDataLosses(log: VersionLog, lineage: ClassLineage, from: number, to: number): string[] {
  const had = new Set(listVersionsWithAncestors(log, [from]))
  const crossed = listVersionsWithAncestors(log, [to]).filter(
    each => !had.has(each) && findSupersedingVersion(log, each) === undefined
  )
  return [...new Set(crossed.flatMap(each => findClassUpgrade(log, lineage, each)?.drops ?? []))]
}

/**
 * Merges a rehearsal's new data count with the previous one, and marks the losses that the authors or the operator have accepted.
 * @param last the previous count of the same upgrade
 */
export function mergeWithPreviousDataCount(
  count: DataCount | undefined,
  last: DataCount | undefined,
  order: DataCountRequest | undefined
): DataCount | undefined {
  if (count === undefined || order === undefined) return last
  const earlier = last?.losses ?? []
  const losses = markDeclaredLosses(count, order.declared).losses.map((loss): DataLoss =>
    earlier.some(each => isCoveredByApproval(each, loss)) ? { acceptedBy: 'operator', ...loss } : loss
  )
  // The new rehearsal may have skipped a table or folder in which the previous rehearsal found a loss. In that case, keep the earlier loss
  // and the earlier totals, so that the loss is not forgotten.
  const isNarrower = count.gaps.some(each => last?.gaps.includes(each) === false)
  const missed = isNarrower ? earlier.filter(each => !losses.some(loss => isSameData(each, loss))) : []
  return { ...count, ...(missed.length > 0 && last), losses: [...losses, ...missed] }
}

/**
 * Whether the operator's approval of an earlier data loss also covers this loss. Live data changes between two rehearsals, so the approval
 * still applies if the lost share has grown by less than ten percentage points.
 */
function isCoveredByApproval(shown: DataLoss, loss: DataLoss): boolean {
  const isSimilar = shown.after / shown.before - loss.after / loss.before < 0.1
  return shown.acceptedBy === 'operator' && isSameData(shown, loss) && isSimilar
}

function isSameData(one: DataLoss, other: DataLoss): boolean {
  return one.kind === other.kind && one.name === other.name
}

/**
 * Marks the data losses that currently stop a version as accepted by the operator. The caller has checked that the operator was shown
 * exactly these losses.
 */
export function approveDataLosses(context: StepContext, progress: VersionProgress): void {
  const { passed } = progress.rehearsal
  if (passed?.count === undefined || listUnacceptedLosses(passed.count).length === 0) return
  const losses = passed.count.losses.map((each): DataLoss => ({ ...each, acceptedBy: each.acceptedBy ?? 'operator' }))
  recordRehearsalResult(context, progress, { ...passed, count: { ...passed.count, losses } })
}

/** Returns the data count of the release that this peer has rehearsed or installed last. Undefined if that release converts no state. */
export function findLastDataCount(
  state: Readonly<PeerState>,
  version = findLastRehearsedOrInstalledVersion(state)
): (DataCount & { readonly version: number }) | undefined {
  const { log, lineage, versions } = state
  if (lineage === undefined || version === undefined) return undefined
  const passed = versions.get(version)?.rehearsal.passed
  if (passed?.count !== undefined) return { version, ...passed.count }
  const upgrade = findClassUpgrade(log, lineage, version)
  if (!serviceTraitsOf(upgrade).hasOwnRelease && (upgrade?.transform ?? 'none') === 'none') return undefined
  const isRevert = versionEntryOf(log, version).descriptor.reverts !== undefined
  const gap = isRevert ? 'a revert waits for no count' : 'no rehearsal has counted the data'
  return { version, counted: {}, gaps: [gap], losses: [] }
}

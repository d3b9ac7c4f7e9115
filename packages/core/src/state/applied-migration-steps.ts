// Determines which migration steps have run on this peer's data, and which ones an upgrade still has to run.

import {
  type Announcement,
  findClassLineage,
  findClassUpgrade,
  listBaselineMigrationSteps,
  listUpgradePathToVersion,
  type MigrationStepPlan,
  migrationStepsAtVersion,
  planMigrationSteps,
  serviceTraitsOf,
  sortMigrationStepNames,
  type VersionLog
} from '@instar/formats'
import type { PeerState } from './state.js'
import { isVersionSkippedByThisPeer } from './upgrade-path.js'

/**
 * Returns the migration steps that have run on this peer's data. The peer stores this list from the first release that has steps. Until
 * then, the list is derived from the versions that this peer has run.
 */
export function listAppliedMigrationSteps({
  log,
  lineage,
  host,
  joinedAt,
  running
}: Readonly<PeerState>): readonly string[] {
  if (host.steps !== undefined || lineage === undefined || running > log.length) return host.steps ?? []
  const ran = listUpgradePathToVersion(log, lineage, running).filter(each => each >= Math.min(joinedAt, running))
  return sortMigrationStepNames([
    ...new Set(ran.flatMap(each => listBaselineMigrationSteps(migrationStepsAtVersion(log, lineage, each))))
  ])
}

/**
 * Returns the migration steps that the upgrade to a version runs, assuming that all earlier upgrades have run. Returns undefined if the
 * data has already reached the version, or if the peer does not need to track migration steps yet.
 * @param isSkipped selects the versions to treat as skipped, by default those that the peer skips. No step is taken from the files of a
 *   skipped version
 */
export function planMigrationStepsForPeer(
  state: Readonly<PeerState>,
  version: number,
  isSkipped = (each: number) => isVersionSkippedByThisPeer(state, each)
): MigrationStepPlan | undefined {
  const { log, lineage, host, running, halted } = state
  const from = host.stateVersion ?? running
  if (
    lineage === undefined ||
    version <= from ||
    !serviceTraitsOf(findClassUpgrade(log, lineage, version)).hasOwnRelease
  )
    return undefined
  let plan: MigrationStepPlan | undefined
  const ahead = listUpgradePathToVersion(log, lineage, version).filter(
    each => each > from && findClassUpgrade(log, lineage, each) && !isSkipped(each)
  )
  const unusable = { has: (each: number) => halted.has(each) || isSkipped(each) }
  if (host.steps !== undefined || ahead.some(each => log[each - 1]?.descriptor.steps !== undefined))
    for (const each of ahead)
      plan = planMigrationSteps(log, lineage, each, plan?.record ?? listAppliedMigrationSteps(state), unusable)
  return plan
}

/**
 * Encodes the field `accepted` of this peer's announcement. The running version can have optional migration steps, which it tolerates but
 * does not require. The field has one digit for each such step: 1 if the step has run here, and otherwise 0.
 */
export function encodeAppliedOptionalSteps(state: Readonly<PeerState>): string | undefined {
  const { log, lineage, running } = state
  const accepted = lineage === undefined ? [] : migrationStepsAtVersion(log, lineage, running).accepted
  const record = new Set(accepted.length === 0 ? [] : listAppliedMigrationSteps(state))
  return accepted.some(each => record.has(each)) ? accepted.map(each => Number(record.has(each))).join('') : undefined
}

/**
 * Returns the optional migration steps that have run on a member's data. A step is optional if the member's version tolerates it but does
 * not require it. Returns undefined if the member announces no such steps.
 */
export function listAppliedOptionalSteps(
  log: VersionLog,
  member: Pick<Announcement, 'class' | 'running' | 'accepted'>
): string[] | undefined {
  const {
    running: { version },
    accepted
  } = member
  const lineage =
    accepted === undefined || version > log.length ? undefined : findClassLineage(log, member.class, version)
  return lineage && migrationStepsAtVersion(log, lineage, version).accepted.filter((_, i) => accepted?.[i] === '1')
}

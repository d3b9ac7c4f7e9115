// Predicts from the announcements what members will do with a release. These are only predictions, because each peer decides from its own records.

import { listPublishedUpdates } from '@instar/core'
import {
  canApplyAfterSkippedVersions,
  canSkipBadUpgrade,
  channelOf,
  channelsOf,
  findClassLineage,
  findClassUpgrade,
  findFirstUnsupportedVersion,
  findReleasePromotedByVersion,
  findSupersedingVersion,
  formatMigrationStepNames,
  formatShortPeerIds,
  InstarError,
  isLaterRelease,
  isMoreThanOneMinorVersionAhead,
  listBaselineMigrationSteps,
  listChannelUpgradePath,
  listRequiredMigrationSteps,
  listUnappliedMigrationSteps,
  migrationStepsAtVersion,
  planMigrationSteps,
  previousVersionInChannel,
  satisfiesInstarRequirement,
  takesPartInRollOut,
  versionEntryOf,
  type MigrationStepPlan,
  type VersionLog
} from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import {
  describeVersionFailureAtPeer,
  describeVersionHalt,
  findLastServiceVersionUpTo,
  lacksUpgradeFromPeerVersion,
  listAllMembers,
  listServiceMembers,
  type PeerProgress
} from './roll-out.js'

/**
 * Predicts whether a peer can skip `version` and install a later version of the log instead (R4). The peer makes the real decision itself,
 * with `planVersionSkips`.
 */
export function canPeerSkipVersion(
  log: VersionLog,
  status: PeerStatus,
  member: PeerProgress,
  version: number
): boolean {
  const found = findClassLineage(log, member.class, member.running)
  if (found === undefined || member.running >= version) return false
  // A peer does not skip a version that it is still trying to start. It keeps trying if the old version fails to start too.
  if (member.versions.some(each => each.version === version && each.hasFailed)) return false
  const lineage = { ...found, ran: [member.running], channel: member.channel }
  const record = [
    ...listBaselineMigrationSteps(migrationStepsAtVersion(log, lineage, member.running)),
    ...(member.extraSteps ?? [])
  ]
  const unusable = new Set(status.trust.halts.map(each => each.version))
  for (const each of listChannelUpgradePath(log, channelOf(member), member.running)) {
    const upgrade = findClassUpgrade(log, lineage, each)
    if (upgrade === undefined) continue
    if (describeVersionHalt(status, each) !== undefined) return false
    const blocker =
      describeVersionFailureAtPeer(member, each) ?? planMigrationSteps(log, lineage, each, record, unusable).obstacle
    if (each === version || blocker !== undefined) {
      if (!canSkipBadUpgrade(upgrade)) return false
      unusable.add(each)
    } else if (each > version) return canApplyAfterSkippedVersions(upgrade)
  }
  // There is no later version to skip to yet. If `version` is the newest and has failed at this peer, assume that a future release will let
  // the peer skip it.
  return version === log.length && describeVersionFailureAtPeer(member, version) !== undefined
}

/** The migration steps that the last version of a log will run on the data of one member. */
interface MemberStepPlan {
  readonly peer: string
  readonly plan: MigrationStepPlan
  /** The steps that have already run on the data, but whose files the release changes. */
  readonly changed: readonly string[]
}

/**
 * Predicts the migration steps that each member will run when it installs the newest version in `log`. Includes silent members, and omits
 * members that will not install that version.
 */
export function predictMigrationStepsPerMember(log: VersionLog, status: PeerStatus): MemberStepPlan[] {
  return (log.some(each => each.descriptor.steps) ? listServiceMembers(status) : []).flatMap(member => {
    const { peer, running, extraSteps = [] } = member
    const lineage = findClassLineage(log, member.class, running)
    const path = listChannelUpgradePath(log, channelOf(member), running)
    if (
      lineage === undefined ||
      path.at(-1) !== log.length ||
      path.some(each => lacksUpgradeFromPeerVersion(log, member, each))
    )
      return []
    let record: readonly string[] = [
      ...listBaselineMigrationSteps(migrationStepsAtVersion(log, lineage, running)),
      ...extraSteps
    ]
    const steps = migrationStepsAtVersion(log, lineage, log.length)
    const missing = listUnappliedMigrationSteps(steps, record)
    const earlier = [...log.slice(0, running).reverse(), ...log.slice(running)].map(
      each => migrationStepsAtVersion(log, lineage, each.version).files
    )
    const changed = Object.keys(steps.files).filter(
      name => !missing.includes(name) && earlier.find(each => Object.hasOwn(each, name))?.[name] !== steps.files[name]
    )
    const unusable = new Set(status.trust.halts.map(each => each.version))
    for (const version of path.slice(0, -1)) {
      const passed = planMigrationSteps(log, lineage, version, record, unusable)
      if ((passed.obstacle ?? describeVersionFailureAtPeer(member, version)) === undefined) record = passed.record
      else unusable.add(version)
    }
    return { peer, plan: planMigrationSteps(log, lineage, log.length, record, unusable), changed }
  })
}

/**
 * Returns hints that say which migration steps run at which members, and which members will have to wait because of migration steps.
 * @param log all versions, with the new release as the last
 */
export function describePredictedMigrationSteps(log: VersionLog, status: PeerStatus): string[] {
  const lines = predictMigrationStepsPerMember(log, status).flatMap(({ peer, plan: { run, obstacle }, changed }) =>
    [
      ...(obstacle === undefined ? [] : [`this release will WAIT, because ${obstacle}`]),
      ...[...Map.groupBy(run, each => each.version)].map(
        ([version, steps]) =>
          `this release runs ${formatMigrationStepNames(steps.map(each => each.name))}${version < log.length ? ` with the files of version ${version}` : ''}`
      ),
      ...(changed.length === 0
        ? []
        : [
            `${formatMigrationStepNames(changed)} has already run on the data, so your changes to that code do NOT run. To repair that data, add a step`
          ])
    ].map(words => ({ peer, words }))
  )
  return [...Map.groupBy(lines, each => each.words)].map(
    ([words, same]) => `At ${formatShortPeerIds(same.map(each => each.peer))}, ${words}.`
  )
}

/**
 * Finds other versions that an author may want to halt together with `version`. The versions in `promotions` have the same code as
 * `version`. The versions in `others` contain a migration step that `version` added. Both lists contain only versions that are not halted,
 * and that some member has yet to commit.
 */
export function findVersionsToHaltTogether(
  version: number,
  { log, status }: { readonly log: VersionLog; readonly status: PeerStatus }
): { promotions: number[]; others: Array<{ version: number; steps: string[] }> } {
  const pending = log
    .map(each => each.version)
    .filter(each => {
      const members = listServiceMembers(status).filter(member => takesPartInRollOut(log, member, each))
      const isOpen =
        each !== version &&
        findSupersedingVersion(log, each) === undefined &&
        describeVersionHalt(status, each) === undefined
      return isOpen && (members.length === 0 || members.some(member => member.floor < each))
    })
  const isCopy = (each: number | undefined): boolean =>
    each !== undefined && (each === version || isCopy(findReleasePromotedByVersion(log, each)))
  const stepsOf = (each: number): string[] =>
    (log[each - 1]?.descriptor.steps ?? []).flatMap(listRequiredMigrationSteps)
  const { descriptor } = versionEntryOf(log, version)
  const added = stepsOf(version).filter(name =>
    channelsOf(descriptor).some(
      each => !stepsOf(findLastServiceVersionUpTo(log, previousVersionInChannel(descriptor, each))).includes(name)
    )
  )
  const others = pending
    .filter(each => !isCopy(each))
    .map(each => ({ version: each, steps: stepsOf(each).filter(name => added.includes(name)) }))
  return { promotions: pending.filter(isCopy), others: others.filter(each => each.steps.length > 0) }
}

// The functions below handle members whose release of Instar is too old to run a version (§16).

/** The fields of a member's last announcement that these functions need. The member may be live or silent. */
type Member = Pick<PeerProgress, 'peer' | 'channel' | 'running' | 'instar' | 'selfUpdate'>

/**
 * Returns messages that name the members whose Instar is too old to install the last version of the log. Members that need the same remedy
 * share one message.
 *
 * @param halted the versions that are halted
 */
export function describeNeededInstarUpdates(
  log: VersionLog,
  members: readonly Member[],
  halted: readonly number[]
): string[] {
  const byAdvice = Map.groupBy(members, each => describeNeededUpdate(each, log, halted))
  return [...byAdvice].flatMap(([advice, group]) =>
    advice === undefined
      ? []
      : `Instar needs an update first at ${formatShortPeerIds(group.map(each => each.peer))}: ${advice}`
  )
}

/** Like {@link describeNeededInstarUpdates}, for one member. Returns undefined if its Instar is new enough. */
function describeNeededUpdate(
  { running, channel, instar, selfUpdate }: Member,
  log: VersionLog,
  halted: readonly number[]
): string | undefined {
  const stop = findFirstUnsupportedVersion(log, running, instar, channel)
  if (stop === undefined) return undefined
  const cause = `version ${stop.version} needs Instar ${stop.descriptor.runtime}, not ${instar}.`
  if (selfUpdate === undefined) return `${cause} Install it there by hand, because selfUpdate is not set.`
  const updates = listPublishedUpdates(log).filter(
    ({ version, release }) =>
      isLaterRelease(release, instar) && !halted.includes(version) && !findSupersedingVersion(log, version)
  )
  const next = updates.findLast(({ release }) => !isMoreThanOneMinorVersionAhead(release, instar))
  return next !== undefined &&
    updates.some(({ release }) => satisfiesInstarRequirement(stop.descriptor.runtime, release))
    ? `${cause} The update in version ${next.version} is being rolled out there.`
    : `${cause} Publish it with instar release --instar <archive>.`
}

/**
 * Refuses to publish the new release, which is the last version of the log, in two cases:
 * - A temporary peer (`isVisitor`) publishes the release, and no member's Instar is new enough to store the release's code.
 * - The release needs an update of Instar that is still on trial at the publishing peer. That peer would reject the release only after it
 *   is signed, which would waste the version number.
 * @throws InstarError OtherRelease
 */
export function assertPublishable(
  log: VersionLog,
  status: PeerStatus,
  { isVisitor = false }: { readonly isVisitor?: boolean }
): void {
  const { descriptor } = versionEntryOf(log, log.length)
  const members = listAllMembers(status)
  // A temporary peer deletes its copy of the code when the command ends, so at least one member must fetch the code before then. A member
  // whose Instar is too old cannot read the whole descriptor, and so fetches no code.
  if (
    isVisitor &&
    members.length > 0 &&
    !members.some(each => satisfiesInstarRequirement(descriptor.runtime, each.instar))
  )
    throw new InstarError(
      'OtherRelease',
      `Nothing was published, because version ${descriptor.version} needs Instar ${descriptor.runtime}, which no member runs: update one first.`
    )
  if (status.previousInstar !== undefined && !satisfiesInstarRequirement(descriptor.runtime, status.previousInstar))
    throw new InstarError(
      'OtherRelease',
      `Nothing was published, because version ${descriptor.version} needs Instar ${descriptor.runtime}, which is still on trial at this peer: try again when the peer has committed that update, or publish at another peer.`
    )
}

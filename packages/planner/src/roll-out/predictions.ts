// Predicts from the announcements what members will do with a release. These are only predictions, because each peer decides from its own records.

import {
  baseOf,
  canBeSkipped,
  canFollowSkip,
  canRun,
  channelOf,
  channelsOf,
  entryOf,
  findLineage,
  firstTooNew,
  getsVersion,
  InstarError,
  isLaterRelease,
  leastRecord,
  missingSteps,
  namePeers,
  neededSteps,
  planSteps,
  promotedVersionOf,
  publishedUpdates,
  skipsSeries,
  stepsAt,
  stepWords,
  supersederOf,
  upgradeAt,
  upgradePathOf,
  type StepPlan,
  type VersionLog
} from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import {
  admittedPeersOf,
  allMembersOf,
  failureAt,
  haltOf,
  isWithoutUpgrade,
  serviceVersionAt,
  type PeerProgress
} from './roll-out.js'

/** Predicts whether a peer can skip a version for a later one of the log (R4). The peer itself decides with `planSkips`. */
export function canSkip(log: VersionLog, status: PeerStatus, at: PeerProgress, version: number): boolean {
  const found = findLineage(log, at.class, at.running)
  if (found === undefined || at.running >= version) return false
  // If the old version does not start either, the peer keeps retrying the new version instead of skipping it.
  if (at.versions.some(each => each.version === version && each.hasFailed)) return false
  const lineage = { ...found, ran: [at.running], channel: at.channel }
  const record = [...leastRecord(stepsAt(log, lineage, at.running)), ...(at.extraSteps ?? [])]
  const unusable = new Set(status.trust.halts.map(each => each.version))
  for (const each of upgradePathOf(log, channelOf(at), at.running)) {
    const upgrade = upgradeAt(log, lineage, each)
    if (upgrade === undefined) continue
    if (haltOf(status, each) !== undefined) return false
    const obstacle = failureAt(at, each) ?? planSteps(log, lineage, each, record, unusable).obstacle
    if (each === version || obstacle !== undefined) {
      if (!canBeSkipped(upgrade)) return false
      unusable.add(each)
    } else if (each > version) return canFollowSkip(upgrade)
  }
  // The log has no later version to skip to yet. Assume that a future release will allow the skip.
  return version === log.length && failureAt(at, version) !== undefined
}

/** The migration steps that the last version of a log will run on the data of one member. */
interface MemberPlan {
  readonly peer: string
  readonly plan: StepPlan
  /** The steps that have already run on the data, but whose files the release changes. */
  readonly changed: readonly string[]
}

/** Predicts which migration steps the last version of the log runs at each member that gets it, whether live or silent. */
export function stepPlansOf(log: VersionLog, status: PeerStatus): MemberPlan[] {
  return (log.some(each => each.descriptor.steps) ? admittedPeersOf(status) : []).flatMap(member => {
    const { peer, running, extraSteps = [] } = member
    const lineage = findLineage(log, member.class, running)
    const path = upgradePathOf(log, channelOf(member), running)
    if (lineage === undefined || path.at(-1) !== log.length || path.some(each => isWithoutUpgrade(log, member, each)))
      return []
    let record: readonly string[] = [...leastRecord(stepsAt(log, lineage, running)), ...extraSteps]
    const steps = stepsAt(log, lineage, log.length)
    const missing = missingSteps(steps, record)
    const earlier = [...log.slice(0, running).reverse(), ...log.slice(running)].map(
      each => stepsAt(log, lineage, each.version).files
    )
    const changed = Object.keys(steps.files).filter(
      name => !missing.includes(name) && earlier.find(each => Object.hasOwn(each, name))?.[name] !== steps.files[name]
    )
    const unusable = new Set(status.trust.halts.map(each => each.version))
    for (const version of path.slice(0, -1)) {
      const passed = planSteps(log, lineage, version, record, unusable)
      if ((passed.obstacle ?? failureAt(member, version)) === undefined) record = passed.record
      else unusable.add(version)
    }
    return { peer, plan: planSteps(log, lineage, log.length, record, unusable), changed }
  })
}

/**
 * Returns hints that say which migration steps run at which members, and which members will have to wait.
 * @param log all versions, with the new release as the last
 */
export function stepHints(log: VersionLog, status: PeerStatus): string[] {
  const lines = stepPlansOf(log, status).flatMap(({ peer, plan: { run, obstacle }, changed }) =>
    [
      ...(obstacle === undefined ? [] : [`this release will WAIT, because ${obstacle}`]),
      ...[...Map.groupBy(run, each => each.version)].map(
        ([version, steps]) =>
          `this release runs ${stepWords(steps.map(each => each.name))}${version < log.length ? ` with the files of version ${version}` : ''}`
      ),
      ...(changed.length === 0
        ? []
        : [
            `${stepWords(changed)} has already run on the data, so your changes to that code do NOT run. To repair that data, add a step`
          ])
    ].map(words => ({ peer, words }))
  )
  return [...Map.groupBy(lines, each => each.words)].map(
    ([words, same]) => `At ${namePeers(same.map(each => each.peer))}, ${words}.`
  )
}

/**
 * Finds other versions that an author may want to halt together with `version`. `promotions` have the same code, and `others` contain a
 * migration step that `version` added. Both lists contain only versions that are not halted, and that some member has yet to commit.
 */
export function pendingCopiesOf(
  version: number,
  { log, status }: { readonly log: VersionLog; readonly status: PeerStatus }
): { promotions: number[]; others: Array<{ version: number; steps: string[] }> } {
  const pending = log
    .map(each => each.version)
    .filter(each => {
      const members = admittedPeersOf(status).filter(member => getsVersion(log, member, each))
      const isOpen = each !== version && supersederOf(log, each) === undefined && haltOf(status, each) === undefined
      return isOpen && (members.length === 0 || members.some(member => member.floor < each))
    })
  const isCopy = (each: number | undefined): boolean =>
    each !== undefined && (each === version || isCopy(promotedVersionOf(log, each)))
  const stepsOf = (each: number): string[] => (log[each - 1]?.descriptor.steps ?? []).flatMap(neededSteps)
  const { descriptor } = entryOf(log, version)
  const added = stepsOf(version).filter(name =>
    channelsOf(descriptor).some(each => !stepsOf(serviceVersionAt(log, baseOf(descriptor, each))).includes(name))
  )
  const others = pending
    .filter(each => !isCopy(each))
    .map(each => ({ version: each, steps: stepsOf(each).filter(name => added.includes(name)) }))
  return { promotions: pending.filter(isCopy), others: others.filter(each => each.steps.length > 0) }
}

// The functions below handle members whose release of Instar is too old to run a version (§16).

/** A live or silent member, according to its last announcement. */
type Member = Pick<PeerProgress, 'peer' | 'channel' | 'running' | 'instar' | 'selfUpdate'>

/**
 * Names the members whose Instar is too old to reach the last version of the log, with the remedy for each group of them.
 *
 * @param halted the versions that are halted
 */
export function neededUpdates(log: VersionLog, members: readonly Member[], halted: readonly number[]): string[] {
  const byAdvice = Map.groupBy(members, each => neededUpdateAt(each, log, halted))
  return [...byAdvice].flatMap(([advice, group]) =>
    advice === undefined ? [] : `Instar needs an update first at ${namePeers(group.map(each => each.peer))}: ${advice}`
  )
}

/** Like {@link neededUpdates}, for one member. Returns undefined if its Instar is new enough. */
function neededUpdateAt(
  { running, channel, instar, selfUpdate }: Member,
  log: VersionLog,
  halted: readonly number[]
): string | undefined {
  const stop = firstTooNew(log, running, instar, channel)
  if (stop === undefined) return undefined
  const cause = `version ${stop.version} needs Instar ${stop.descriptor.runtime}, not ${instar}.`
  if (selfUpdate === undefined) return `${cause} Install it there by hand, because selfUpdate is not set.`
  const updates = publishedUpdates(log).filter(
    ({ version, release }) =>
      isLaterRelease(release, instar) && !halted.includes(version) && !supersederOf(log, version)
  )
  const next = updates.findLast(({ release }) => !skipsSeries(release, instar))
  return next !== undefined && updates.some(({ release }) => canRun(stop.descriptor.runtime, release))
    ? `${cause} The update in version ${next.version} is being rolled out there.`
    : `${cause} Publish it with instar release --instar <archive>.`
}

/**
 * Refuses to publish the last version of the log in two cases:
 * - A temporary peer (a visitor) publishes it, and no member's Instar is new enough to store its code.
 * - The publishing peer may still roll back to a release of Instar that cannot store the version. That peer would reject the version only
 *   after it is signed, which uses up the version number.
 * @throws InstarError OtherRelease
 */
export function assertPublishable(
  log: VersionLog,
  status: PeerStatus,
  { isVisitor = false }: { readonly isVisitor?: boolean }
): void {
  const { descriptor } = entryOf(log, log.length)
  const members = allMembersOf(status)
  // A visitor's copy of the code is deleted when the command ends. A member whose Instar is too old reads only the descriptor's outline,
  // and fetches no code.
  if (isVisitor && members.length > 0 && !members.some(each => canRun(descriptor.runtime, each.instar)))
    throw new InstarError(
      'OtherRelease',
      `Nothing was published, because version ${descriptor.version} needs Instar ${descriptor.runtime}, which no member runs: update one first.`
    )
  if (status.previousInstar !== undefined && !canRun(descriptor.runtime, status.previousInstar))
    throw new InstarError(
      'OtherRelease',
      `Nothing was published, because version ${descriptor.version} needs Instar ${descriptor.runtime}, which is still on trial at this peer: try again when the peer has committed that update, or publish at another peer.`
    )
}

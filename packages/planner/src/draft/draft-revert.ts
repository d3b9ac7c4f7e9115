import {
  canRevertAndKeepCurrentData,
  channelOf,
  classesAtVersion,
  describeRollbackLoss,
  findInstarUpdate,
  findStateLayoutVersion,
  formatCount,
  formatShortPeerIds,
  isLaterRelease,
  isRevertibleToSnapshot,
  isRevertibleToVersion,
  isSameJson,
  isSwitchingPhase,
  listChannelUpgradePath,
  listReleasedChannels,
  newestVersionInChannel,
  shortenPeerId,
  splitDeclaredLosses,
  stableChannel,
  versionEntryOf,
  type VersionLog
} from '@instar/formats'
import { draftUpgrade, type ReleaseDraft } from './draft-upgrade.js'
import { listClassBundleIds, type ModuleWithSourceVersion } from './superseding.js'
import { computeReleaseAncestry, type ReleaseAncestry } from './release-position.js'
import {
  findLastServiceVersionUpTo,
  isPeerRollingBack,
  listBadVersions,
  listServiceMembers,
  type PeerProgress
} from '../roll-out/roll-out.js'
import { createBadInputError, type PlannerContext, type ReleaseSettings } from './inputs.js'
import { assertReleaseNotBlocked } from './channel-checks.js'
import { loadPublishedClassWithMigrationSteps } from './steps.js'
import { describePredictedMigrationSteps } from '../roll-out/predictions.js'

// Decides what `instar revert` does. The command halts the version that `findRevertTarget` returns, waits for the rollbacks, and then calls
// `draftRevert`.

/** The values of `instar revert --on`, each with its description. They select the data on which the old release of a program runs. */
export const revertDataChoiceDescriptions = {
  current: 'runs the old release on the current data, which it may refuse or misread',
  snapshot:
    'returns to the data from before the upgrade and sets all newer writes aside, at each peer whose operator approves'
}
export type RevertDataChoice = keyof typeof revertDataChoiceDescriptions

/** The author's options for `instar revert`. */
export interface RevertChoices extends Omit<ReleaseSettings, 'title'> {
  readonly on?: RevertDataChoice | undefined
}

/** The target of a revert in one channel. The revert halts `version`, and restores the code of version `place.mainBase`. */
export interface RevertTarget {
  readonly version: number
  readonly channel: string
  readonly place: ReleaseAncestry
}

/**
 * Returns the channels that a revert affects. These are all channels whose newest version is the version to revert. The revert halts that
 * version, and a halt cannot be limited to one channel.
 */
export function listChannelsToRevert(
  log: VersionLog,
  named: readonly string[] = listReleasedChannels(log)
): readonly string[] {
  const newest = Math.max(...named.map(each => newestVersionInChannel(log, each) ?? 0))
  if (newest > 0) return listReleasedChannels(log).filter(each => newestVersionInChannel(log, each) === newest)
  throw createBadInputError(`There is nothing to revert, because the channel ${named.join(' or ')} has no release.`)
}

/**
 * Determines which version a revert halts, and which version's code it restores.
 * @throws InstarError BadInput if there is nothing to revert, or the choice in `on` is not possible
 */
export function findRevertTarget(
  { log, status }: PlannerContext,
  on: RevertDataChoice | undefined,
  channel = stableChannel
): RevertTarget {
  const version = findLastServiceVersionUpTo(log, newestVersionInChannel(log, channel) ?? 1)
  const first = listBadVersions(log, status, channel).find(each => !each.isResumed)?.version ?? version
  const mainBase = listChannelUpgradePath(log, channel).findLast(each => each < first) ?? 1
  const place = computeReleaseAncestry(log, { [channel]: mainBase })
  const members = listChannelMembers(status, channel)
  // With `--on`, allow a second revert directly after a revert. One choice of `--on` (`current` or `snapshot`) can fail at a peer, and the
  // authors must then be able to try the other one.
  const isSecondTry = on !== undefined && members.some(each => hasCodeToRevert(log, each.class, each.running, place))
  if (version === 1 || (versionEntryOf(log, version).descriptor.reverts !== undefined && !isSecondTry))
    throw createBadInputError(
      `There is nothing to revert, because version ${version} is ${version === 1 ? 'the first version' : 'already a revert'}: publish other code with instar release.`
    )
  if (on !== undefined) assertRevertChoicePossible(on, log, place)
  return { version, channel, place }
}

/**
 * What remains to do after a revert has halted a version:
 * - `done`: nothing.
 * - `publish`: a new version must restore the old code.
 * - `stays`: a peer cannot go back until the author writes new code.
 */
export type RevertOutcome =
  | { readonly outcome: 'done' }
  | { readonly outcome: 'publish'; readonly draft: ReleaseDraft }
  | { readonly outcome: 'stays'; readonly peer: string; readonly error: string; readonly next: string }

/**
 * Drafts a version that restores the old code. It is for the peers that did not roll back when the bad version was halted.
 * @throws InstarError BadInput
 */
export async function draftRevert(
  { channel, place }: RevertTarget,
  choices: RevertChoices,
  context: PlannerContext
): Promise<RevertOutcome> {
  const { log, status } = context
  const kept = listChannelMembers(status, channel).filter(
    each => !isPeerRollingBack(each) && hasCodeToRevert(log, each.class, each.running, place)
  )
  const [first] = kept
  if (first === undefined) return { outcome: 'done' }
  if (choices.on !== undefined || kept.some(each => canRevertPeer(log, each, place.mainBase)))
    return { outcome: 'publish', draft: await draftPreviousCode(place, choices, context) }
  const { peer, running } = first
  const lacks =
    classesAtVersion(log, running).get(first.class)?.program === undefined
      ? 'reverse transform and no twin that is still served'
      : 'reverse migration'
  const error = `Version ${findLastServiceVersionUpTo(log, running)} stays at ${formatCount(kept.length, 'peer')}, such as ${shortenPeerId(peer)}: its state may have another layout, and it has no ${lacks}`
  const offers = listRevertDataChoices(log, first.class, running, place).map(
    on => `instar revert --on ${on} ${revertDataChoiceDescriptions[on]}.`
  )
  const next =
    offers.join(' ') ||
    `Write an upgrade (defineUpgrade) from version ${running} to the old class, with a transform that converts the state back. Then run instar release <old code> --from ${running}=<upgrade>. If the old code reads the new state as it is, write --reads ${running} instead.`
  return { outcome: 'stays', peer, error, next }
}

/**
 * Returns the members of a channel. A member that has begun an upgrade is treated as already running the new version, because the member
 * may not announce its trial until much later.
 */
function listChannelMembers(status: PlannerContext['status'], channel: string): PeerProgress[] {
  return listServiceMembers(status)
    .filter(each => channelOf(each) === channel)
    .map(member => {
      const begun = member.versions.find(({ phase }) => isSwitchingPhase(phase) && phase !== 'rollingBack')
      return { ...member, running: Math.max(member.running, begun?.version ?? 0) }
    })
}

/**
 * Whether reverting to version `mainBase` changes the code of the class `name` at a peer that runs `version`. False if `version` is itself
 * a revert that has already restored that code.
 */
function hasCodeToRevert(
  log: VersionLog,
  name: string,
  version: number,
  { mainBase, supersedes }: ReleaseAncestry
): boolean {
  if (!supersedes.includes(version)) return false
  const [good, now] = [mainBase, version].map(each => classesAtVersion(log, each).get(name))
  const isOldCode = isSameJson(listClassBundleIds(now), listClassBundleIds(good))
  return (
    now !== good &&
    !(versionEntryOf(log, findLastServiceVersionUpTo(log, version)).descriptor.reverts !== undefined && isOldCode)
  )
}

/** Returns the values of `instar revert --on` that are possible for the peers that run the class `name` at `version`. */
function listRevertDataChoices(
  log: VersionLog,
  name: string,
  version: number,
  place: ReleaseAncestry
): RevertDataChoice[] {
  const [good, now] = [place.mainBase, version].map(each => classesAtVersion(log, each).get(name))
  if (now?.program === undefined || !hasCodeToRevert(log, name, version, place)) return []
  const works = {
    current: good?.program !== undefined && good.contract === now.contract,
    snapshot: isRevertibleToSnapshot(now)
  }
  return (['current', 'snapshot'] as const).filter(way => works[way])
}

function assertRevertChoicePossible(on: RevertDataChoice, log: VersionLog, place: ReleaseAncestry): void {
  for (const version of place.supersedes)
    for (const name of classesAtVersion(log, version).keys())
      if (listRevertDataChoices(log, name, version, place).includes(on)) return
  const which =
    on === 'current'
      ? 'whose contract has not changed'
      : 'that is not replicated, and was not released with --back none'
  throw createBadInputError(`--on ${on} works only for a program ${which}: run instar revert without --on.`)
}

function canRevertPeer(log: VersionLog, { class: name, running, served }: PeerProgress, mainBase: number): boolean {
  if (findStateLayoutVersion(log, name, running) === findStateLayoutVersion(log, name, mainBase)) return true
  const upgrade = classesAtVersion(log, running).get(name)
  return (
    upgrade !== undefined &&
    isRevertibleToVersion(log, upgrade, running, mainBase) &&
    (upgrade.past !== 'twin' || (served?.[0] ?? 0) < findLastServiceVersionUpTo(log, running))
  )
}

/**
 * Returns the old code, from version `mainBase`, of each class that has changed since then. A class appears once for each version from
 * which peers can upgrade to the old code. The `--on` option adds or removes such versions.
 */
async function loadPreviousModules(
  context: PlannerContext,
  place: ReleaseAncestry,
  on: RevertDataChoice | undefined
): Promise<ModuleWithSourceVersion[]> {
  const [{ log }, { mainBase }] = [context, place]
  const modules: ModuleWithSourceVersion[] = []
  for (const [name, good] of classesAtVersion(log, mainBase)) {
    const changed = place.supersedes.filter(version => classesAtVersion(log, version).get(name) !== good)
    if (changed.length === 0) continue
    const chosen = changed.filter(
      version => on !== undefined && listRevertDataChoices(log, name, version, place).includes(on)
    )
    const module = {
      ...(await loadPublishedClassWithMigrationSteps(context, name, mainBase)),
      notFrom: on === 'snapshot' ? chosen : []
    }
    const reverted = changed.filter(version => !hasCodeToRevert(log, name, version, place))
    const sourceVersions = [mainBase, ...reverted, ...(on === 'current' ? chosen : [])]
    modules.push(...sourceVersions.map(from => ({ ...module, from })))
  }
  return modules
}

async function draftPreviousCode(
  place: ReleaseAncestry,
  choices: RevertChoices,
  context: PlannerContext
): Promise<ReleaseDraft> {
  const { log, status } = context
  const { on } = choices
  const modules = await loadPreviousModules(context, place, on)
  const built = await draftUpgrade({
    // Default to the `exact` rollback mode, which needs no snapshot. It works even for a program, because the state still has the layout
    // that the old code expects. With `--on current`, however, the old code runs on newer data. Then use the normal default, which takes a
    // snapshot.
    back: on === 'current' ? undefined : 'exact',
    ...choices,
    ...context,
    reverts: on === 'snapshot' ? on : true,
    narrows: 'any',
    title: `Revert to version ${place.mainBase}`,
    place,
    modules,
    reads: modules.flatMap(each => each.from ?? [])
  })
  assertReleaseNotBlocked(built.log, context.status)
  const hints = (built.descriptor.withoutUpgradeFrom ?? []).flatMap(version =>
    [...classesAtVersion(log, version).values()]
      .filter(
        each => canRevertAndKeepCurrentData(each) && versionEntryOf(log, version).descriptor.classes.includes(each)
      )
      .filter(each => on !== 'snapshot' || !isRevertibleToSnapshot(each))
      .flatMap(each => {
        const loss = describeRollbackLoss(each, { old: `version ${place.mainBase}`, new: `version ${version}` })
        const { inUpgrade } = splitDeclaredLosses(each.loses)
        return [
          ...(loss === undefined ? [] : [`Peers that have committed version ${version} roll back. ${loss}`]),
          ...(inUpgrade === undefined
            ? []
            : [`Version ${version} has deleted ${inUpgrade}, and the revert may not restore it.`])
        ]
      })
  )
  if (on !== undefined)
    hints.push(
      `This revert ${revertDataChoiceDescriptions[on]}${on === 'snapshot' ? ` with instar peer approve ${built.descriptor.version}` : ''}.`
    )
  hints.push(...describeMembersBehindUpdate(built.log, status), ...describePredictedMigrationSteps(built.log, status))
  return { ...built, hints }
}

/** Instar 0.5.0 rolls back only the version that it runs. So it cannot follow a revert once it has passed a later update of Instar. */
function describeMembersBehindUpdate(log: VersionLog, status: PlannerContext['status']): string[] {
  const { withoutUpgradeFrom = [] } = versionEntryOf(log, log.length).descriptor
  const stuck = listServiceMembers(status).filter(
    ({ instar, running }) =>
      isLaterRelease('0.6.0', instar) &&
      withoutUpgradeFrom.includes(running) &&
      findInstarUpdate(log, running) !== undefined
  )
  if (stuck.length === 0) return []
  return [
    `Instar 0.5.0 cannot roll back across an update of Instar, so the revert waits for an update at ${formatShortPeerIds(stuck.map(each => each.peer))}.`
  ]
}

// Checks that each member has an upgrade path to a new release. If a wrong guess could run older code on newer data, these functions ask
// the author instead of guessing (§4).
import {
  channelOf,
  channelsOf,
  classesAtVersion,
  findInstarUpdate,
  findReleasePromotedByVersion,
  findStateLayoutVersion,
  formatShortPeerIds,
  isSameJson,
  lacksUpgradePathInChannel,
  listChannelUpgradePath,
  listReleasedChannels,
  listVersionsWithAncestors,
  newestVersionInChannel,
  previousVersionInChannel,
  shortenPeerId,
  stableChannel,
  takesPartInRollOut,
  versionEntryOf,
  type VersionLog
} from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { listReleaseParents, type ReleaseAncestry } from './release-position.js'
import {
  describeFailedOrInconclusiveResult,
  describeInconclusiveResultAtPeer,
  describeVersionHalt,
  findLastServiceVersionUpTo,
  findNewestStableVersion,
  lacksUpgradeFromPeerVersion,
  listBadVersions,
  listLiveRollOutParticipants,
  listLiveServiceMembers,
  listServiceMembers
} from '../roll-out/roll-out.js'
import { createBadInputError, type SourceVersionOptions } from './inputs.js'
import { type QuestionForAuthor, UnansweredQuestionsError } from './questions.js'
import { listClassBundleIds, listVersionsWithUnappliedTransforms } from './superseding.js'

/** Whether two versions have the same classes with the same contracts. */
export function hasSameContracts(log: VersionLog, a: number, b: number): boolean {
  const contractsAt = (version: number) =>
    [...classesAtVersion(log, version)].map(([name, each]) => `${name} ${each.contract}`).sort()
  return isSameJson(contractsAt(a), contractsAt(b))
}

/** Whether new code can use the state of `sourceVersion` without a transform. `parents` are the versions whose changes the new code contains. */
export function canUseStateWithoutTransform(
  log: VersionLog,
  parents: readonly number[],
  sourceVersion: number
): boolean {
  const ancestry = listVersionsWithAncestors(log, parents)
  const unknown = parents
    .flatMap(each => listVersionsWithUnappliedTransforms(log, each, [sourceVersion]))
    .filter(each => !ancestry.includes(each))
  if (unknown.length + listVersionsWithUnappliedTransforms(log, sourceVersion, parents).length > 0) return false
  return [...classesAtVersion(log, sourceVersion)].every(([name, upgrade]) =>
    ancestry.some(
      each =>
        findStateLayoutVersion(log, name, each) === findStateLayoutVersion(log, name, sourceVersion) ||
        isSameJson(listClassBundleIds(classesAtVersion(log, each).get(name)), listClassBundleIds(upgrade))
    )
  )
}

/**
 * Returns additional versions from which peers can upgrade to the new release, although the author has not named these versions. This lets
 * peers at these versions move to the release's channels. Versions that already have an upgrade path are left out.
 */
export function inferExtraVersionsToUpgradeFrom(
  log: VersionLog,
  place: ReleaseAncestry,
  status: PeerStatus
): readonly number[] {
  const parents = listReleaseParents(place)
  const channels = Object.keys(place.channels ?? {})
  const hasPath = (channel: string, sourceVersion: number): boolean =>
    hasPathToBase(log, channel, sourceVersion, place.channels?.[channel] ?? 1)
  const places = listServiceMembers(status).flatMap(each =>
    channels.includes(channelOf(each)) ? [each.floor, each.running].filter(at => !hasPath(channelOf(each), at)) : []
  )
  // Also consider the versions that only update Instar. Such an update takes a version number too, so a peer can be at that number while it
  // still runs an old release of the service.
  const passed = log
    .map(each => each.version)
    .filter(
      each =>
        findInstarUpdate(log, each) !== undefined &&
        listChannelUpgradePath(log, stableChannel).includes(each) &&
        parents.includes(findLastServiceVersionUpTo(log, each))
    )
  const others = [
    ...passed,
    ...listReleasedChannels(log).flatMap(each => newestVersionInChannel(log, each) ?? [])
  ].filter(sourceVersion => !channels.some(each => hasPath(each, sourceVersion)))
  return [...new Set([...places, ...others])].filter(
    sourceVersion =>
      channels.length > 0 &&
      sourceVersion <= log.length &&
      ![...parents, ...place.supersedes].includes(sourceVersion) &&
      hasSameContracts(log, sourceVersion, place.mainBase) &&
      canUseStateWithoutTransform(log, parents, sourceVersion)
  )
}

/**
 * Whether a peer of `channel` has an upgrade path from `sourceVersion` to `base`. `base` may not have been released to `channel`, for
 * example if the channel is new. In that case, one of the channels of `base` is checked instead.
 */
function hasPathToBase(log: VersionLog, channel: string, sourceVersion: number, base: number): boolean {
  const before = log.slice(0, base)
  const { descriptor } = versionEntryOf(log, base)
  const names = channelsOf(descriptor)
  const followed = [channel, stableChannel].find(each => names.includes(each)) ?? names[0] ?? channel
  return listChannelUpgradePath(before, followed, sourceVersion).length > 0
}

/** Asks the author which version the new code is based on, if that is ambiguous. A release for the stable channel never raises this question. */
export function listAuthorQuestionsAboutBaseVersion(
  log: VersionLog,
  { channels = {}, supersedes }: ReleaseAncestry,
  status: PeerStatus
): QuestionForAuthor[] {
  const stable = findNewestStableVersion(log, status)
  const ask = (cause: string, version: number, other: number): QuestionForAuthor => ({
    text: `${cause}. Is your code built on version ${version}? If it is built on version ${other}, write --from ${other} instead.`,
    answer: { from: [{ version }] }
  })
  return Object.entries(Object.hasOwn(channels, stableChannel) ? {} : channels).flatMap(([channel, base]) => {
    const newest = newestVersionInChannel(log, channel)
    if (newest === undefined) {
      const behind = listServiceMembers(status).find(
        each =>
          [channel, stableChannel].includes(channelOf(each)) &&
          findLastServiceVersionUpTo(log, Math.min(each.floor, log.length)) < findLastServiceVersionUpTo(log, stable) &&
          listChannelUpgradePath(log, stableChannel).includes(each.floor)
      )
      const bad = listBadVersions(log, status).find(each => each.version <= stable)
      if (bad !== undefined)
        return ask(
          bad.cause,
          listChannelUpgradePath(log, stableChannel).findLast(each => each < bad.version) ?? 1,
          stable
        )
      if (behind === undefined) return []
      return ask(
        `This is the first release of the channel ${channel}, and peer ${shortenPeerId(behind.peer)} still has version ${behind.floor}`,
        stable,
        behind.floor
      )
    }
    const hasMovedOn = listVersionsWithAncestors(log, [stable]).includes(base)
      ? !canUseStateWithoutTransform(log, [base], stable)
      : listVersionsWithUnappliedTransforms(log, base, [stable]).some(each => each > newest)
    return hasMovedOn && supersedes.length === 0
      ? ask(
          `The channel ${stableChannel} has had further changes since version ${base} of the channel ${channel}`,
          stable,
          base
        )
      : []
  })
}

/**
 * Asks the author whether the new release supersedes a bad version (halted, failed or inconclusive) that would otherwise block it. The new
 * release is the last version of the log.
 */
export function listAuthorQuestionsAboutBadVersions(log: VersionLog, status: PeerStatus): QuestionForAuthor[] {
  const next = log.length
  const getting = listLiveRollOutParticipants(log, status, next)
  const bad = channelsOf(versionEntryOf(log, next).descriptor).flatMap(channel => listBadVersions(log, status, channel))
  for (const { version, channel, cause, isResumed } of bad.filter(each => each.version < next)) {
    const peers = getting.filter(each => channelOf(each) === channel && takesPartInRollOut(log, each, version))
    const behind = peers.filter(each => each.floor < version)
    const unhealthy = behind.filter(each => describeFailedOrInconclusiveResult(each, version) !== undefined)
    // Do not ask the author about a version that has failed at only some peers if its roll-out can go on. That is the case if the authors
    // have resumed the roll-out, or if all other peers have committed the version.
    if (
      unhealthy.length < peers.length &&
      (isResumed || (behind.length < peers.length && unhealthy.length === behind.length))
    )
      continue
    const continueCommand = peers.some(each => describeInconclusiveResultAtPeer(each, version) === cause)
      ? 'peer approve'
      : 'resume'
    const text = `${cause}. Version ${next} would wait behind it. Does your code replace version ${version}? If not, first finish its roll-out with instar ${continueCommand} ${version}.`
    return [{ text, answer: { supersedes: version } }]
  }
  return []
}

/**
 * Checks that all members can upgrade to the new release. Returns a question for the author for each running version that would lose its
 * upgrade path.
 *
 * Some members may already lack a path, because they have changed their channel. They cause only a hint, so that they cannot block a fix
 * for all other members. In a network without channels, only live members are checked.
 * @param log all versions, with the new one as the last
 */
export function checkUpgradePaths(
  log: VersionLog,
  status: PeerStatus,
  { from = [] }: SourceVersionOptions
): { questions: QuestionForAuthor[]; hints: string[] } {
  const { descriptor } = versionEntryOf(log, log.length)
  const { channels, supersedes, classes } = descriptor
  const before = log.slice(0, -1)
  const left = (channels === undefined ? listLiveServiceMembers(status) : listServiceMembers(status))
    .filter(each => each.running < log.length && channelsOf(descriptor).includes(channelOf(each)))
    .filter(
      each =>
        (channels !== undefined && lacksUpgradePathInChannel(log, each)) ||
        lacksUpgradeFromPeerVersion(log, each, log.length)
    )
  const found = { questions: new Array<QuestionForAuthor>(), hints: new Array<string>() }
  for (const [version, peers] of Map.groupBy(left, each => each.running)) {
    const facts = `This release has no upgrade path from version ${version}, which runs at ${formatShortPeerIds(peers.map(each => each.peer))}.`
    const hadPath = peers.some(
      each => newestVersionInChannel(before, channelOf(each)) === undefined || !lacksUpgradePathInChannel(before, each)
    )
    const isLeft =
      !hadPath || (channels !== undefined && from.some(each => each.version === version && each.entry === 'none'))
    const mayRead =
      [previousVersionInChannel(descriptor), log.length].some(each => hasSameContracts(log, each, version)) &&
      peers.every(peer => classes.some(each => [each.oldClass, each.newClass].includes(peer.class))) &&
      // If the release has a migration, `--reads` says that an earlier migration has taken its place at that version.
      (!classes.some(each => each.compatible && each.transform !== 'none') ||
        listVersionsWithUnappliedTransforms(log, previousVersionInChannel(descriptor), [version]).length > 0)
    const others = `${supersedes.includes(version) ? '' : ` If it is built on that version, write --from ${version}.`}${channels === undefined ? '' : ` To leave those peers there, write --from ${version}=none.`}`
    if (isLeft)
      found.hints.push(
        `${facts} Those peers stay there, unless you add ${mayRead ? `--reads ${version}` : `--from ${version}=<module>`}.`
      )
    else if (mayRead)
      found.questions.push({
        text: `${facts} That version may have converted their data. Does your code read the data of version ${version}? If not, write --from ${version}=<module> with an upgrade that converts it.${others}`,
        answer: { reads: [version] }
      })
    else
      found.questions.push({
        text: `${facts} Which module reads or converts their state?${others}`,
        answer: { from: [{ version, entry: '<module>' }] }
      })
  }
  return found
}

/**
 * Throws if a known problem, such as a halt or a missing upgrade path, keeps live peers from installing the last version of the log.
 * @throws InstarError BadInput
 */
export function assertReleaseNotBlocked(log: VersionLog, status: PeerStatus): void {
  const { reverts, channels } = versionEntryOf(log, log.length).descriptor
  const halt = describeVersionHalt(status, findReleasePromotedByVersion(log, log.length) ?? 0)
  if (halt !== undefined)
    throw createBadInputError(`${halt}. Version ${log.length} has the same code: release a repair instead.`)
  // Skip the check of upgrade paths if the release is a revert. Also skip it in a network with channels, because there the author may leave
  // members on an old version.
  const [first] = [
    ...listAuthorQuestionsAboutBadVersions(log, status),
    ...((reverts ?? channels) ? [] : checkUpgradePaths(log, status, {}).questions)
  ]
  if (first !== undefined)
    throw createBadInputError(
      `${first.text} Otherwise build again with ${new UnansweredQuestionsError([first]).options.join(' ')}.`
    )
}

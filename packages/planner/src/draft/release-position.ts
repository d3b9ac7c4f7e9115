// Decides how a new release relates to earlier versions (§4). In each of its channels, the release directly follows one version, which is
// called its base. It supersedes the channel's versions after that base. It can also include the changes of versions from other channels. A
// network without channels is the simple case: the release has only one base.
import {
  channelOf,
  channelsOf,
  classesAtVersion,
  findClassLineage,
  findInstarUpdate,
  hasChannels,
  isVersionInChannel,
  lacksUpgradePathInChannel,
  isRepairUnreachable,
  listChannelUpgradePath,
  listReleasedChannels,
  listUpgradePathToVersion,
  listVersionsWithAncestors,
  newestVersionInChannel,
  previousVersionInChannel,
  previousVersionOnUpgradePath,
  stableChannel,
  versionEntryOf,
  type VersionLog
} from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import {
  findNewestStableVersion,
  listBadVersions,
  listServiceMembers,
  type PeerProgress
} from '../roll-out/roll-out.js'
import { createBadInputError, type SourceVersionOptions } from './inputs.js'

/**
 * How a new release relates to earlier versions: which versions it follows, supersedes and includes. In each of its channels, the release
 * directly follows one version, which is called its *base*.
 */
export interface ReleaseAncestry {
  /** For each channel, the base version: the version that the release directly follows there. Absent in a network without channels. */
  readonly channels?: Readonly<Record<string, number>>
  /** The version that the release directly follows in its first channel. A module without `--from` upgrades from this version. */
  readonly mainBase: number
  /** The versions that the release supersedes, newest first. */
  readonly supersedes: readonly number[]
  /** The versions of other channels whose changes the release contains. */
  readonly includes: readonly number[]
}

/** Returns the channels that `--channel` names, with `all` expanded. The stable channel comes first. */
export function resolveChannelNames(
  names: readonly string[] = [stableChannel],
  log: VersionLog,
  status: PeerStatus
): readonly string[] {
  const all = [...listReleasedChannels(log), ...listServiceMembers(status).map(channelOf)]
  const named = new Set(names.flatMap(each => (each === 'all' ? all : each)))
  return [...named].sort((a, b) => Number(b === stableChannel) - Number(a === stableChannel) || (a < b ? -1 : 1))
}

/** Computes which versions a new release supersedes and includes. `bases` names, for each channel, the version that the release directly follows. */
export function computeReleaseAncestry(
  log: VersionLog,
  bases: Readonly<Record<string, number>>,
  included: readonly number[] = []
): ReleaseAncestry {
  const entries = Object.entries(bases)
  const mainBase = entries[0]?.[1] ?? log.length
  if (!hasChannels(log) && entries.every(([channel]) => channel === stableChannel)) {
    const later = log.slice(mainBase).map(each => each.version)
    return { mainBase, supersedes: later.reverse(), includes: [] }
  }
  const left = entries.flatMap(([channel, base]) => listChannelUpgradePath(log, channel).filter(each => each > base))
  // Also supersede the versions that the versions in `left` have themselves superseded, because some peers may still run them.
  const all = new Set(left.flatMap(each => [each, ...versionEntryOf(log, each).descriptor.supersedes]))
  const supersedes = [...all].sort((a, b) => b - a)
  // A version that the release supersedes is superseded in all of the release's channels. So the upgrade path to a channel's base must not
  // contain such a version. If it does, move the base back to just before that version.
  for (const [channel, base] of entries) {
    const first = listUpgradePathToVersion(log, { since: 1, className: '', channel }, base).find(each => all.has(each))
    if (first !== undefined)
      return computeReleaseAncestry(
        log,
        { ...bases, [channel]: previousVersionOnUpgradePath(log, { channel }, first) },
        included
      )
  }
  const contained = listVersionsWithAncestors(log, Object.values(bases))
  const includes = [...new Set(included)]
    .filter(each => !contained.includes(each) && !all.has(each))
    .sort((a, b) => b - a)
  return { channels: bases, mainBase, supersedes, includes }
}

/** Returns the parents of the new release. These are its base in each channel, and the versions in `includes`. */
export function listReleaseParents({ channels = {}, mainBase, includes }: ReleaseAncestry): readonly number[] {
  return [...new Set([mainBase, ...Object.values(channels), ...includes])]
}

/**
 * Returns the versions from which a module without `--from` may be meant to upgrade, the most likely first. The versions whose changes the
 * release contains come first, and the superseded versions last. Code written for one of the former could repeat a migration that a
 * superseded version has already run.
 */
export function listDefaultSourceVersions(place: ReleaseAncestry): readonly number[] {
  return [...listReleaseParents(place), ...place.supersedes]
}

/**
 * Returns the versions that the author has named with a plain `--from <version>`, without a module. With that option, the author states
 * that the new code is based on this version.
 */
export function listExplicitBaseVersions({ from = [] }: SourceVersionOptions): readonly number[] {
  return from.filter(each => each.entry === undefined).map(each => each.version)
}

/**
 * A release's relation to earlier versions, as chosen from the author's options and the known bad versions. If the release supersedes
 * versions that the author has not named, `hints` tell the author why.
 */
export interface ReleaseAncestryWithHints extends ReleaseAncestry {
  readonly hints: readonly string[]
}

/**
 * Chooses which versions a release follows and supersedes, from `--channel`, `--from` and `--supersedes`. By default, the release
 * supersedes the bad versions that `listBadVersions` returns.
 * @param promoted for `instar promote`, the version whose code is released again. A new channel starts from that version
 * @throws InstarError BadInput
 */
export function chooseReleaseAncestry(
  log: VersionLog,
  status: PeerStatus,
  options: SourceVersionOptions,
  promoted?: number
): ReleaseAncestryWithHints {
  const { supersedes } = options
  const named = listExplicitBaseVersions(options)
  const channels = resolveChannelNames(options.channel, log, status)
  assertVersionsExist(log, options, channels)
  const hints = new Set<string>()
  const baseIn = (channel: string): number => {
    const path = listChannelUpgradePath(log, channel)
    const before = (version: number): number => path.findLast(each => each < version) ?? 1
    const [newest, own] = [path.at(-1), path.findLast(each => named.includes(each))]
    if (newest === undefined)
      return (
        named[0] ??
        promoted ??
        (channels.includes(stableChannel) ? baseIn(stableChannel) : findNewestStableVersion(log, status))
      )
    if (typeof supersedes === 'number' && isVersionInChannel(log, supersedes, channel))
      return Math.min(before(supersedes), own ?? Infinity)
    const bad =
      supersedes !== 'none' && own === undefined
        ? listBadVersions(log, status, channel).find(each => !each.isResumed)
        : undefined
    if (bad === undefined) return own ?? newest
    hints.add(`${bad.cause}. This release supersedes it.`)
    return before(bad.version)
  }
  const bases = Object.fromEntries(channels.map(channel => [channel, baseIn(channel)]))
  const place = computeReleaseAncestry(log, bases, [...named, ...(promoted === undefined ? [] : [promoted])])
  const unused = options.from?.find(each => !place.channels && each.entry && each.version < place.mainBase)
  if (unused === undefined) return { ...place, hints: [...hints] }
  throw createBadInputError(
    `No peer upgrades from version ${unused.version}, because this release follows version ${place.mainBase}: correct --from or --supersedes.`
  )
}

function assertVersionsExist(
  log: VersionLog,
  { supersedes, from = [], reads = [] }: SourceVersionOptions,
  channels: readonly string[]
): void {
  if (typeof supersedes === 'number' && (supersedes < 2 || supersedes > log.length))
    throw createBadInputError(
      `Version ${supersedes} cannot be superseded: the network has the versions 1 to ${log.length}, and version 1 can never be superseded.`
    )
  if (typeof supersedes === 'number' && !channels.some(each => isVersionInChannel(log, supersedes, each)))
    throw createBadInputError(
      `Version ${supersedes} is not in the channel ${channels.join(' or ')}: correct --supersedes or --channel.`
    )
  for (const version of reads)
    if (version > log.length) throw createBadInputError(`The service has no version ${version}: correct --reads.`)
  for (const { version, entry } of from) {
    const isSourceVersion =
      version <= log.length &&
      (findInstarUpdate(log, version) === undefined || isVersionInChannel(log, version, stableChannel))
    if (!isSourceVersion) throw createBadInputError(`The service has no version ${version}: correct --from.`)
    if (
      entry === undefined &&
      !listReleasedChannels(log).some(each => listChannelUpgradePath(log, each).includes(version))
    )
      throw createBadInputError(
        `Version ${version} is superseded, so no release can be built on it: if your code reads its data, write --reads ${version} instead.`
      )
  }
}

/**
 * The upgrade path for a group of members that follow the same channel and run the same version. If a channel has no members, this is the
 * path that a new member would take.
 */
export interface ChannelUpgradePath {
  readonly channel: string
  readonly running: number
  readonly peersCount: number
  /** The versions that the members on this path will install, in order. */
  readonly versions: readonly number[]
  /** Set if these members have no upgrade path to the newest version of the channel. */
  readonly hasNoPath?: true
}

type Member = Pick<PeerProgress, 'channel' | 'running'>

/**
 * Lists the upgrade paths in all channels. Returns undefined for a network without channels, and for an update of Instar.
 * @param log all versions, with the new release as the last
 */
export function planChannelUpgradePaths(log: VersionLog, members: readonly Member[]): ChannelUpgradePath[] | undefined {
  const { descriptor } = versionEntryOf(log, log.length)
  const channels = new Set([...listReleasedChannels(log), ...members.map(channelOf)])
  if (descriptor.instar !== undefined || (!hasChannels(log) && channels.size === 1)) return undefined
  return [...channels].flatMap(channel => {
    const own = members.filter(each => channelOf(each) === channel && each.running <= log.length)
    const start = channelsOf(descriptor).includes(channel)
      ? previousVersionInChannel(descriptor, channel)
      : (newestVersionInChannel(log, channel) ?? 1)
    const places = own.length === 0 ? [start] : [...new Set(own.map(each => each.running))].sort((a, b) => a - b)
    return places.map(running => ({
      channel,
      running,
      peersCount: own.filter(each => each.running === running).length,
      ...findRemainingPath(log, channel, running)
    }))
  })
}

function findRemainingPath(
  log: VersionLog,
  channel: string,
  running: number
): Pick<ChannelUpgradePath, 'versions' | 'hasNoPath'> {
  const lineages = [...classesAtVersion(log, running).keys()]
    .flatMap(name => findClassLineage(log, name, running) ?? [])
    .map(each => ({ ...each, ran: [running], channel }))
  const path = listChannelUpgradePath(log, channel, running)
  const isLeft = path.some(
    version =>
      versionEntryOf(log, version).descriptor.reverts === undefined &&
      lineages.some(each => isRepairUnreachable(log, each, running, version))
  )
  if (
    isLeft ||
    (newestVersionInChannel(log, channel) !== undefined && lacksUpgradePathInChannel(log, { channel, running }))
  )
    return { versions: [], hasNoPath: true }
  return { versions: path }
}

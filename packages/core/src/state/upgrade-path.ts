// Determines which versions are on this peer's upgrade path (§4). The peer skips superseded versions, and the versions of other channels.
import {
  channelOf,
  findSupersedingVersion,
  hasChannels,
  isVersionInChannel,
  lacksUpgradePathInChannel,
  listChannelUpgradePath,
  newestVersionInChannel,
  stableChannel,
  versionEntryOf
} from '@instar/formats'
import type { PeerState } from './state.js'

type State = Readonly<PeerState>

/** Returns the channel that this peer follows. */
export function followedChannel({ config, policy }: State): string {
  return config.fixedChannel ?? (policy.channel === undefined ? config.policy.channel : policy.channel) ?? stableChannel
}

/** Whether another peer follows the same channel as this peer. Always true if this peer runs no service, because it then watches all channels. */
export function followsSameChannel(state: State, other: { readonly channel?: string | undefined }): boolean {
  return state.isWithoutService || channelOf(other) === followedChannel(state)
}

/** Returns the `channel` field for this peer's announcement or status. The field is omitted for the stable channel. */
export function buildChannelField(state: State): { readonly channel?: string } {
  const channel = followedChannel(state)
  return channel === stableChannel ? {} : { channel }
}

/**
 * Returns the channel from which a new peer takes its first version. That is its own channel, or the stable channel if its own has no
 * release yet.
 */
export function selectChannelToJoin(state: State): string {
  return newestVersionInChannel(state.log, followedChannel(state)) === undefined
    ? stableChannel
    : followedChannel(state)
}

/** Whether the network has channels, or this peer follows one. */
export function usesChannels(state: State): boolean {
  return hasChannels(state.log) || followedChannel(state) !== stableChannel
}

/** Returns the version that supersedes this one in this peer's channel, or undefined. */
export function findSupersedingVersionInOwnChannel(state: State, version: number): number | undefined {
  if (state.isWithoutService) return findSupersedingVersion(state.log, version)
  return findSupersedingVersion(
    state.log,
    version,
    state.lineage === undefined ? selectChannelToJoin(state) : followedChannel(state)
  )
}

/** Whether a version is not on this peer's upgrade path, because it is superseded, belongs to another channel, or is skipped by this peer. */
export function isOffUpgradePath(state: State, version: number): boolean {
  return (
    findSupersedingVersionInOwnChannel(state, version) !== undefined ||
    isVersionOfOtherChannel(state, version) ||
    isVersionSkippedByThisPeer(state, version)
  )
}

/**
 * Whether this peer has decided on its own to skip a version of its channel. The result stays true after the peer has upgraded past that
 * version (R4).
 */
export function isVersionSkippedByThisPeer({ versions }: State, version: number): boolean {
  return versions.get(version)?.skippedFor !== undefined
}

/**
 * Returns the versions that `version` supersedes at this peer. If the peer skips earlier versions in favour of `version`, the result also
 * includes the versions that those skipped versions supersede.
 */
export function listVersionsSupersededBy({ log, versions }: State, version: number): readonly number[] {
  const skipped = [...versions.values()].filter(each => each.skippedFor === version).map(each => each.version)
  return [version, ...skipped].flatMap(each => versionEntryOf(log, each).descriptor.supersedes)
}

/**
 * Whether a version is excluded from this peer's upgrade path only because of the peer's channel. The peer does not show, announce or wait
 * for such a version.
 */
export function isVersionOfOtherChannel(state: State, version: number): boolean {
  const { log, lineage, running } = state
  if (
    !usesChannels(state) ||
    state.isWithoutService ||
    version > log.length ||
    lineage?.ran?.includes(version) === true
  )
    return false
  if (lineage === undefined) return !isVersionInChannel(log, version, selectChannelToJoin(state))
  const channel = followedChannel(state)
  if (findSupersedingVersionInOwnChannel(state, version) !== undefined)
    return !isVersionInChannel(log, version, channel)
  if (version > running) return !listChannelUpgradePath(log, channel, running).includes(version)
  return version > state.joinedAt || !isVersionInChannel(log, version, selectChannelToJoin(state))
}

/**
 * Returns a sentence fragment that explains why this peer cannot upgrade to any release of its channel. Returns undefined if it has an
 * upgrade path.
 */
export function describeMissingUpgradePath(state: State): string | undefined {
  const { log, lineage, running } = state
  const channel = followedChannel(state)
  if (lineage === undefined || !lacksUpgradePathInChannel(log, { channel, running })) return undefined
  const newest = newestVersionInChannel(log, channel)
  if (newest === undefined) return `the channel ${channel} has no release yet, so this peer stays at version ${running}`
  return `this peer stays at version ${running} until the channel ${channel} has caught up, because its version ${newest} has no upgrade from there`
}

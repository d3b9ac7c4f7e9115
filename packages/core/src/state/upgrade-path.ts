// Determines which versions are on this peer's upgrade path (§4). The peer skips all others: those that are superseded, and those of other channels.
import { stableChannel } from '../descriptor/channel-name.js'
import { belongsTo, hasNoPath, channelOf } from '../version-log/channels.js'
import { entryOf, hasChannels, newestOf, supersederOf, upgradePathOf } from '../version-log/version-log.js'
import type { PeerState } from './state.js'

type State = Readonly<PeerState>

/** Returns the channel that this peer follows. */
export function ownChannel({ config, policy }: State): string {
  return config.fixedChannel ?? (policy.channel === undefined ? config.policy.channel : policy.channel) ?? stableChannel
}

/** Whether another peer follows this peer's channel. A member without a service watches all channels. */
export function isOfOwnChannel(state: State, other: { readonly channel?: string | undefined }): boolean {
  return state.isWithoutService || channelOf(other) === ownChannel(state)
}

/** Returns the field `channel` of an announcement or a status. */
export function channelField(state: State): { readonly channel?: string } {
  const channel = ownChannel(state)
  return channel === stableChannel ? {} : { channel }
}

/**
 * Returns the channel from which a new peer takes its first version. That is its own channel, or the stable channel if its own has no
 * release yet.
 */
export function channelToJoin(state: State): string {
  return newestOf(state.log, ownChannel(state)) === undefined ? stableChannel : ownChannel(state)
}

/** Whether the network has channels, or this peer follows one. */
export function usesChannels(state: State): boolean {
  return hasChannels(state.log) || ownChannel(state) !== stableChannel
}

/** Returns the version that supersedes this one in this peer's channel, or undefined. */
export function supersederHere(state: State, version: number): number | undefined {
  if (state.isWithoutService) return supersederOf(state.log, version)
  return supersederOf(state.log, version, state.lineage === undefined ? channelToJoin(state) : ownChannel(state))
}

/** Whether a version is not on this peer's upgrade path, because it is superseded, belongs to another channel, or is skipped by this peer. */
export function isOffPath(state: State, version: number): boolean {
  return (
    supersederHere(state, version) !== undefined || isOfOtherChannel(state, version) || isSkippedHere(state, version)
  )
}

/** Whether this peer skips a version of its channel by its own decision, or has done so (R4). */
export function isSkippedHere({ versions }: State, version: number): boolean {
  return versions.get(version)?.skippedFor !== undefined
}

/**
 * Returns the versions that a version supersedes at this peer. If the peer skips an earlier repair in favour of this version, the result
 * includes the versions that the skipped repair supersedes.
 */
export function repairedBy({ log, versions }: State, version: number): readonly number[] {
  const skipped = [...versions.values()].filter(each => each.skippedFor === version).map(each => each.version)
  return [version, ...skipped].flatMap(each => entryOf(log, each).descriptor.supersedes)
}

/**
 * Whether a version is excluded from this peer's upgrade path only because of the peer's channel. The peer does not show, announce or wait
 * for such a version.
 */
export function isOfOtherChannel(state: State, version: number): boolean {
  const { log, lineage, running } = state
  if (
    !usesChannels(state) ||
    state.isWithoutService ||
    version > log.length ||
    lineage?.ran?.includes(version) === true
  )
    return false
  if (lineage === undefined) return !belongsTo(log, version, channelToJoin(state))
  const channel = ownChannel(state)
  if (supersederHere(state, version) !== undefined) return !belongsTo(log, version, channel)
  if (version > running) return !upgradePathOf(log, channel, running).includes(version)
  return version > state.joinedAt || !belongsTo(log, version, channelToJoin(state))
}

/** Describes in a clause why this peer cannot upgrade to any release of its channel. Returns undefined if it has an upgrade path. */
export function channelWaitOf(state: State): string | undefined {
  const { log, lineage, running } = state
  const channel = ownChannel(state)
  if (lineage === undefined || !hasNoPath(log, { channel, running })) return undefined
  const newest = newestOf(log, channel)
  if (newest === undefined) return `the channel ${channel} has no release yet, so this peer stays at version ${running}`
  return `this peer stays at version ${running} until the channel ${channel} has caught up, because its version ${newest} has no upgrade from there`
}

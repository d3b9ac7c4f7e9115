import type { Announcement } from '../announcement/announcement.js'
import type { Now } from '../now.js'
import type { PeerState } from '../state/state.js'
import { conflictAt } from '../state/history.js'
import { classKey, type CountedPeer } from '../roster/counted-peer.js'
import { isAdmitted } from '../roster/entry.js'
import { firstDifference } from '../roster/same-history.js'
import { SortedList } from '../roster/sorted-list.js'
import { byId, type RosterQuery, type Tallies } from '../roster/tally.js'
import { updateProgressIn } from '../hosting/releases.js'
import { isStopped } from '../phase.js'
import { updateAt, hasChannels } from '../version-log/version-log.js'
import { updatingClass } from '../state/terms.js'
import { channelOf, getsVersion } from '../version-log/channels.js'

/** How many peers must report a problem to stop an upgrade, as a fraction of the admitted peers. Each class is counted separately. */
export const stoppingShare = 0.05

/**
 * Groups the admitted peers into one list per key, using a cached query. Only the first call scans all peers. The lists are updated in
 * place as peers change, so do not keep them.
 *
 * Lifecycle rules must read other peers only through this file. An announcement makes the rules run again only if it changes the result
 * of such a query.
 */
function countPeers<Item>(
  state: Readonly<PeerState>,
  now: Now,
  question: RosterQuery<Item>
): ReadonlyMap<string, SortedList<Item>> {
  return talliesOf(state, now).answer(question, state.roster.values(), now)
}

/**
 * Like `countPeers`, for a question about the roll-out of a version. Each channel has its own roll-out, so the question sees only the peers
 * of this peer's channel. If the version is an update of Instar, it sees all peers that take it, as one class, and with the progress of its
 * installation.
 */
export function countInRollOut<Item>(
  state: Readonly<PeerState>,
  now: Now,
  question: RosterQuery<Item>
): ReadonlyMap<string, SortedList<Item>> {
  const { log } = state
  const { name, version, keyOf, listing } = question
  const update = updateAt(log, version)
  if (update === undefined)
    return countPeers(state, now, {
      ...question,
      keyOf: peer => (isInRollOut(state, peer, version) ? keyOf(peer) : undefined)
    })
  const asUpdating = (peer: CountedPeer): CountedPeer | undefined => {
    const { announcement } = peer
    const there = updateProgressIn(announcement, { ...update, version })
    if (announcement.updates === undefined || isStopped(there.phase)) return undefined
    // The peer may have skipped this release for a repair that is not known here yet.
    const isUnproven =
      there.phase === 'committed' && announcement.newest > log.length && announcement.instar !== update.release
    const versions = [isUnproven ? { ...there, phase: 'waiting' as const } : there]
    return { ...peer, objectsIn: updatingClass, announcement: { ...announcement, versions, pastFailures: [] } }
  }
  const read =
    <T>(of: (peer: CountedPeer) => T) =>
    (peer: CountedPeer): T | undefined => {
      const seen = asUpdating(peer)
      return seen && of(seen)
    }
  return countPeers(state, now, {
    ...question,
    name: `${name} of an update`,
    keyOf: read(keyOf),
    listing: { ...listing, itemOf: read(peer => listing.itemOf(peer)) }
  })
}

/** Whether another peer takes a version of the service in the same channel as this peer. */
export function isInRollOut(
  { log, lineage, isWithoutService }: Readonly<PeerState>,
  { announcement }: CountedPeer,
  version: number
): boolean {
  const channel = channelOf(announcement)
  if (channel !== channelOf(lineage ?? {}) && !isWithoutService) return false
  return !hasChannels(log) || getsVersion(log, { channel, running: announcement.running.version }, version)
}

/** Returns the key under which this peer counts in the roll-out of a version; see `CountedPeer.objectsIn`. */
export function ownClassKey({ log, lineage }: Readonly<PeerState>, version: number): string | undefined {
  return updateAt(log, version) === undefined ? lineage && classKey(lineage) : updatingClass
}

/** Returns the sorted ids of all peers that match a condition. This is a shortcut for `countPeers`. */
export function peersWhere(
  state: Readonly<PeerState>,
  now: Now,
  name: string,
  version: number,
  matches: (peer: CountedPeer) => boolean
): SortedList<string> {
  const keyOf = (peer: CountedPeer) => (matches(peer) ? name : undefined)
  return countPeers(state, now, { name, version, keyOf, listing: byId }).get(name) ?? new SortedList(byId.isBefore)
}

/** Updates and returns the cached results of queries about other peers. */
export function talliesOf(state: Readonly<PeerState>, now: Now): Tallies {
  const { roster, config, log, lineage } = state
  return roster.talliesAt({ config, log, lineage, forks: forksOf(state) }, now)
}

/**
 * Returns the classes in which enough peers object to an upgrade to block it. The result is sorted by class and lists the objecting peers.
 * The threshold is a share of the class's admitted peers, including this peer. Silent peers are left out, because replaced machines
 * would otherwise outnumber the live ones. Each class is counted separately, so that a large class cannot outvote a small one.
 *
 * @param objections a query for the objecting peers, keyed by `objectsIn`
 */
export function stoppingClasses(
  state: Readonly<PeerState>,
  now: Now,
  objections: RosterQuery<string>
): Array<[key: string, peers: SortedList<string>]> {
  const objecting = countInRollOut(state, now, objections)
  if (objecting.size === 0) return []
  const admitted = countInRollOut(state, now, {
    name: 'admitted',
    version: objections.version,
    keyOf: peer => (peer.isReachable ? peer.objectsIn : undefined),
    listing: byId
  })
  const own = ownClassKey(state, objections.version)
  return [...objecting]
    .filter(
      ([key, peers]) => peers.length >= stoppingShare * ((admitted.get(key)?.length ?? 0) + (key === own ? 1 : 0))
    )
    .sort(([a], [b]) => (a < b ? -1 : 1))
}

/** Counts the other admitted peers that run this peer's class in its channel, and share its history up to this version. */
export function admittedOfOwnClass(state: Readonly<PeerState>, version: number, now: Now): number {
  return peersWhere(
    state,
    now,
    'admitted of own class',
    version,
    peer => peer.isOwnClass && isInRollOut(state, peer, version)
  ).length
}

/** Returns the first version at which another peer follows a different history (§6), or Infinity if no difference is known. */
export function differsFrom(state: Readonly<PeerState>, announcement: Announcement): number {
  return firstDifference(state.log, forksOf(state), announcement)
}

function forksOf(state: Readonly<PeerState>): readonly number[] {
  const conflict = conflictAt(state)
  const forks = conflict === undefined ? [] : [conflict]
  for (const version of state.forked) forks.push(version)
  for (const version of state.decided.keys()) forks.push(version)
  return forks
}

/** Whether the peer with this id has announced a valid certificate, or is this peer itself. */
export function isAdmittedPeer(state: Readonly<PeerState>, peer: string, now: Now): boolean {
  if (peer === state.config.peer) return true
  const entry = state.roster.get(peer)
  return entry !== undefined && isAdmitted(state, entry, now)
}

import {
  chainIdPrefixOf,
  channelOf,
  classesAtVersion,
  type ClassLineage,
  findCalledContractId,
  findClassLineage,
  findContractIdAtVersion,
  findFirstUnsupportedVersion,
  findInstarUpdate,
  listUpgradePathToVersion,
  newestVersionInChannel,
  type SortedList,
  type VersionLog
} from '@instar/formats'
import { findFirstDivergentVersion, listMatchingPeers, peerShareToBlockUpgrade } from '../gates/peer-queries.js'
import { classKey } from '../roster/roster-queries.js'
import { hasService, noServiceClassName, type RosterEntry } from '../roster/entry.js'
import { trackNewVersions } from '../state/history.js'
import type { Now } from '../now.js'
import { findHaltOrFork, findOperatorRestrictionOnService, needsOperatorConsent } from '../state/stop.js'
import { hasJoined, newestKnownVersion, type PeerState } from '../state/state.js'
import { wakeAtMonotonicTime, type StepContext } from '../state/step-context.js'
import { isOffUpgradePath, isVersionOfOtherChannel, selectChannelToJoin } from '../state/upgrade-path.js'

/**
 * Joins the network when the peer starts for the first time (§14). The peer begins at the newest version that most other peers have
 * committed; see `findVersionsInUse`. The operator's policy can require a lower version. A peer that runs alone begins at the first version
 * of its class.
 */
export function maybeJoinNetwork(context: StepContext): void {
  const { state } = context
  if (!state.started || hasJoined(state) || state.damage !== undefined || state.log.length === 0) return
  if (state.config.isVisitor === true) return
  if (!runsStandalone(state) && (needsSyncWithTicketPeer(state) || !hasSyncedWithMember(state, context.now))) return
  if (state.config.className === noServiceClassName) {
    state.isWithoutService = true
    const chainId = chainIdPrefixOf(state.log, 1) ?? ''
    context.entries.push({ type: 'joined', lineage: { since: 1, className: noServiceClassName }, version: 1, chainId })
    return
  }
  const lineage = lineageToJoin(state)
  if (lineage === undefined) return
  const { committed, served } = findVersionsInUse(state, lineage, context.now)
  // Do not join while members run a version that this peer does not know. This peer's trust documents are then outdated, possibly because
  // they came from a non-member. The newest version in them may since have been halted and skipped.
  if (committed > newestKnownVersion(state)) return
  const version = newestAllowedVersion(state, lineage.since, committed)
  if (
    version === undefined ||
    version >=
      (findFirstUnsupportedVersion(state.log, 0, state.config.instar, selectChannelToJoin(state))?.version ?? Infinity)
  )
    return
  // Only a peer that was reset waits for an approval. A new peer does not, because its operator has just chosen to join.
  if (findRejoinVersionNeedingApproval(state, context.now) !== undefined) return
  state.lineage = lineage
  state.joinedAt = version
  state.running = version
  state.lowest = Math.max(lineage.since, Math.min(version, served))
  discardCommandsBeforeJoin(state)
  context.entries.push(
    { type: 'joined', lineage, version, chainId: chainIdPrefixOf(state.log, version) ?? '' },
    { type: 'served', low: state.lowest }
  )
  trackNewVersions(context)
}

/** Whether a newcomer cannot join, because the network runs a version that is missing from the newcomer's trust documents. */
export function isJoinBlockedByUnknownVersion(state: Readonly<PeerState>, now: Now): boolean {
  const lineage = lineageToJoin(state)
  // Check even if this peer's class is unknown, because the unknown version may be the one that adds the class.
  const committed =
    lineage === undefined
      ? majorityCommittedVersion(state, listReachableMembers(state, now))
      : findVersionsInUse(state, lineage, now).committed
  return committed > newestKnownVersion(state)
}

function lineageToJoin({ config, log }: Readonly<PeerState>): ClassLineage | undefined {
  const className = config.className ?? findSoleClass(log)
  return className === undefined ? undefined : findClassLineage(log, className)
}

/**
 * Returns the newest version that most admitted peers of the channel have committed, and the oldest version that is still served.
 *
 * Most peers of this peer's own class must have committed the version too. Peers of other classes prove nothing about this class's code,
 * because a peer commits a version untested if the version does not change its class. If no peer of this class is reachable, their last
 * announcements are used, but only to lower the result.
 */
function findVersionsInUse(
  state: Readonly<PeerState>,
  lineage: ClassLineage,
  now: Now
): { committed: number; served: number } {
  const isOfChannel = ({ announcement }: RosterEntry): boolean => channelOf(announcement) === selectChannelToJoin(state)
  const all = listReachableMembers(state, now).filter(isOfChannel)
  const committed =
    all.length === 0
      ? versionForFirstInChannel(state, now)
      : Math.min(majorityCommittedVersion(state, all), ticketPeerCommittedVersion(state, all))
  const ofClass = toRosterEntries(
    state,
    listMatchingPeers(state, now, `class ${classKey(lineage)}`, 0, peer => peer.objectsIn === classKey(lineage))
  ).filter(isOfChannel)
  const live = ofClass.filter(({ announcement }) => reachableMemberIds(state, now).has(announcement.peer))
  if (live.length > 0)
    return { committed: Math.min(committed, majorityCommittedVersion(state, live)), served: lowestServedVersion(live) }
  const served = lowestServedVersion(all)
  if (ofClass.length === 0)
    return { committed, served: Math.min(served, lowestCalledVersion(state.log, lineage, committed)) }
  // Use the lowest announced version, and not a majority vote. In a vote, dishonest peers could outvote an honest peer that has committed
  // only a lower version.
  const floor = ofClass.reduce((lowest, { announcement }) => Math.min(lowest, announcement.floor), Infinity)
  return {
    committed: Math.min(committed, floor),
    served: Math.max(served, lowestServedVersion(ofClass))
  }
}

/**
 * Returns the initial version for a new peer that finds only peers of other channels. That is the newest version of the new peer's own
 * channel. Returns 0 if no other peer is reachable.
 */
function versionForFirstInChannel(state: Readonly<PeerState>, now: Now): number {
  const others = listReachableMembers(state, now)
  if (others.length === 0) return 0
  const committed = majorityCommittedVersion(state, others)
  return committed > newestKnownVersion(state)
    ? committed
    : (newestVersionInChannel(state.log, selectChannelToJoin(state)) ?? 0)
}

/**
 * Returns the lowest version that the first peer of a class must serve, so that the calls of all classes keep working. It is the oldest
 * version whose contract is still called by any class of version `committed`.
 */
function lowestCalledVersion(log: VersionLog, lineage: ClassLineage, committed: number): number {
  const version = Math.min(committed, log.length)
  const path = listUpgradePathToVersion(log, lineage, version)
  const ids = [...classesAtVersion(log, version).values()].flatMap(({ calls = [] }) =>
    calls.map(each => findCalledContractId(log, each))
  )
  return Math.min(
    ...ids.map(id => path.findLast(each => findContractIdAtVersion(log, lineage, each) === id) ?? Infinity)
  )
}

/**
 * Returns the newest version that one of the reachable peers named in the ticket has committed. Returns Infinity if there is no such peer.
 *
 * A new peer never starts above this version, even if a majority announces a newer one. The new peer gets those announcements from the
 * ticket's peer. If the ticket's peer is itself new, dishonest peers can distort what it relays. But they cannot fake its own announcement.
 */
function ticketPeerCommittedVersion({ config }: Readonly<PeerState>, peers: readonly RosterEntry[]): number {
  const named = peers.filter(({ announcement }) => config.namedPeers.has(announcement.peer))
  return named.length === 0 ? Infinity : Math.max(...named.map(acceptedFloor))
}

/**
 * Returns the newest version that a peer has committed, according to its announcement. If that peer has skipped a version, or has committed
 * one that the root key holders later rejected, the result stays below that version (§6).
 */
function acceptedFloor({ announcement: { floor, versions } }: RosterEntry): number {
  const unproven = versions.filter(({ phase }) => phase === 'diverged' || phase === 'superseded')
  return Math.min(floor, ...unproven.map(({ version }) => version - 1))
}

/** Returns the newest version that more than half of these peers have committed, or 0 without peers. */
function majorityCommittedVersion(state: Readonly<PeerState>, peers: readonly RosterEntry[]): number {
  // A member without a service announces the newest version, although it has committed none. So such members vote only if no peer has a service.
  const voters = peers.some(each => hasService(each.announcement))
    ? peers.filter(each => hasService(each.announcement))
    : peers
  const floors = voters
    .filter(({ announcement }) => announcement.floor < findFirstDivergentVersion(state, announcement))
    .map(acceptedFloor)
    .sort((a, b) => b - a)
  return floors[Math.floor(floors.length / 2)] ?? 0
}

/**
 * Returns the oldest version that enough of these peers serve. If there are at most two peers, one of them is enough. Otherwise at least
 * two peers must serve the version, and they must make up at least the fraction `peerShareToBlockUpgrade`. Without this quorum, a single
 * dishonest peer could make this peer wait forever for the code of a retired version.
 */
function lowestServedVersion(peers: readonly RosterEntry[]): number {
  const lows = peers.flatMap(({ announcement }) => announcement.served?.[0] ?? [])
  const needed = lows.length <= 2 ? 1 : Math.max(2, Math.ceil(lows.length * peerShareToBlockUpgrade))
  return lows.sort((a, b) => a - b)[needed - 1] ?? Infinity
}

/** Returns the admitted peers that are reachable. A new peer uses their announcements to find the version that the network runs. */
export function listReachableMembers(state: Readonly<PeerState>, now: Now): readonly RosterEntry[] {
  return toRosterEntries(state, reachableMemberIds(state, now))
}

function toRosterEntries({ roster }: Readonly<PeerState>, peers: Iterable<string>): RosterEntry[] {
  return [...peers].flatMap(peer => roster.get(peer) ?? [])
}

function reachableMemberIds(state: Readonly<PeerState>, now: Now): SortedList<string> {
  return listMatchingPeers(state, now, 'guides', 0, peer => peer.isReachable)
}

/**
 * Whether this peer has synced with a neighbour that is a member (see {@link listReachableMembers}). A sync with a non-member does not
 * count. A non-member could send only the announcements of the few peers that have already upgraded. This peer would then start at a
 * version that most peers have not committed.
 */
export function hasSyncedWithMember(state: Readonly<PeerState>, now: Now): boolean {
  const ids = reachableMemberIds(state, now)
  return [...state.asked].some(peer => ids.has(peer))
}

/** How long a returning peer waits for fresh announcements before it relies on stored ones. */
export const announcementWaitMs = 10_000

/**
 * Makes a peer that has just started wait for fresh announcements, until it has synced with a member or `announcementWaitMs` has passed. Returns
 * whether it still waits.
 */
export function awaitAnnouncements(context: StepContext): boolean {
  const isWaiting = lacksFreshAnnouncements(context.state, context.now)
  if (isWaiting) wakeAtMonotonicTime(context, context.state.startedMonoMs + announcementWaitMs)
  return isWaiting
}

/** Whether a peer that has just started still waits for fresh announcements. */
export function lacksFreshAnnouncements(state: PeerState, now: Now): boolean {
  // Only a sync with a member ends the wait early. An untrusted neighbour could send an empty response before any fresh announcement arrives.
  return now.monoMs - state.startedMonoMs < announcementWaitMs && !hasSyncedWithMember(state, now)
}

/**
 * Whether a new peer has yet to sync with one of the peers that its ticket names. Any other neighbour may have been revoked, and could hide
 * its revocation by sending old trust documents. A peer that was reset does not wait: it has trust documents of its own, and its ticket may
 * be years old.
 */
export function needsSyncWithTicketPeer({ config: { namedPeers }, asked, isReset }: Readonly<PeerState>): boolean {
  return !isReset && namedPeers.size > 0 && ![...namedPeers].some(peer => asked.has(peer))
}

const syncedPeersMax = 1000

/** Records a neighbour with which this peer has completed a sync. See {@link hasSyncedWithMember}. */
export function recordSyncedPeer(state: PeerState, peer: string): void {
  const { asked, config } = state
  // Do not record this sync. Until a new peer has reached one of the peers named in its ticket, it ignores the announcements that other
  // neighbours relay.
  if (!hasJoined(state) && needsSyncWithTicketPeer(state) && !config.namedPeers.has(peer)) return
  const [oldest] = asked
  if (asked.size >= syncedPeersMax && oldest !== undefined) asked.delete(oldest)
  asked.add(peer)
}

/** Discards the operator's earlier commands for versions up to the one at which this peer joins. */
export function discardCommandsBeforeJoin({ versions, running }: PeerState): void {
  for (const version of [...versions.keys()]) if (version <= running) versions.delete(version)
}

/**
 * Returns the newest version up to `committed` at which this peer can begin, or undefined if there is none. Halted, forked and superseded
 * versions are never allowed (P1, §4).
 *
 * The result is also lower than every version that the operator has put on hold. A hold on all versions has two exceptions: the first
 * version of the peer's class, and any version that the peer had reached before it was reset.
 */
function newestAllowedVersion(state: Readonly<PeerState>, since: number, committed: number): number | undefined {
  const isStopped = (version: number): boolean => {
    const scope = findOperatorRestrictionOnService(state, version)?.scope
    if (version <= state.log.length && isVersionOfOtherChannel(state, version)) return false
    if (scope === 'all') return version > Math.max(since, state.ranBeforeReset ?? 0)
    return scope !== undefined && scope !== 'unapproved' && !isOffUpgradePath(state, version)
  }
  const newest = Math.max(since, Math.min(committed, state.log.length))
  let highest = since - 1
  while (highest < newest && !isStopped(highest + 1)) highest++
  for (let version = highest; version >= since; version--)
    if (!isOffUpgradePath(state, version) && findHaltOrFork(state, version) === undefined) return version
  return undefined
}

/**
 * Returns the version that the operator must approve before a peer that was reset can rejoin the network. Returns undefined if no approval
 * is missing. Only a peer with the policy `ask` needs such an approval.
 */
export function findRejoinVersionNeedingApproval(state: Readonly<PeerState>, now: Now): number | undefined {
  const lineage = state.isReset && !hasJoined(state) ? lineageToJoin(state) : undefined
  let version = lineage && newestAllowedVersion(state, lineage.since, findVersionsInUse(state, lineage, now).committed)
  // Step back over updates of Instar, because they do not change the service. The operator must approve the last version of the service instead.
  while (version !== undefined && findInstarUpdate(state.log, version) !== undefined) version--
  return version !== undefined && needsOperatorConsent(state, version) ? version : undefined
}

/** Whether this peer is configured to run without neighbours, and so chooses its initial version without querying other peers. */
export function runsStandalone({ config, isReset }: Readonly<PeerState>): boolean {
  return config.alone && !isReset
}

function findSoleClass(log: VersionLog): string | undefined {
  const lineages = new Map<string, string>()
  for (const { version, descriptor } of log) {
    for (const { newClass } of descriptor.classes) {
      const lineage = findClassLineage(log, newClass, version)
      if (lineage !== undefined) lineages.set(`${lineage.since} ${lineage.className}`, newClass)
    }
  }
  return lineages.size === 1 ? [...lineages.values()][0] : undefined
}

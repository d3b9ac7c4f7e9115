import {
  countMatchingPrefix,
  findPeerWhoseFailurePausesRollOut,
  isEarlierInRollOut,
  isFailurePhase,
  isSwitchingOrOnTrial,
  type LocalPeerAttributes,
  omitUndefined,
  type Phase,
  type RemotePeerAttributes,
  type ScheduleInputs,
  type SortedList,
  versionEntryOf
} from '@instar/formats'
import {
  createFailureClassifier,
  listInconclusivePeersInOwnClass,
  queryRollOutPeers
} from '../../gates/peer-queries.js'
import {
  cachedRollOutPosition,
  peerIdListFormat,
  type AdmittedPeerSnapshot,
  type RosterQuery
} from '../../roster/roster-queries.js'
import { announcesBlockedUpgrade, findAnnouncedPhase, listPermittedGroups } from '../../roster/entry.js'
import type { Now } from '../../now.js'
import type { PeerState, PeerWaitTimes, VersionProgress } from '../../state/state.js'
import {
  buildPeerCounts,
  roundRollOutPosition,
  runsFailedVersion,
  toPeerRowKey,
  toRemotePeerAttributes,
  type FirstPeerOfClass,
  type PeerRowKey
} from './peer-rows.js'
import { findClassNameUsedInRollOut, findRollOutSettingsForClass } from '../../state/roll-out-settings.js'
import { resolveTrialHealthPolicy } from '../../state/policy.js'

// Builds a schedule's `members` and `counts` inputs from the cached lists of known peers. Each evaluation adds two things that
// announcements do not contain: the first peer of each class in the roll-out order, and the peers that are taking too long.

type PositionedPeer = Pick<RemotePeerAttributes, 'peer' | 'place'>

/** Returns the peer data that a schedule may read (R15). `self` gets roll-out position 0 if this peer is first in its class. */
export function buildSchedulePeerInputs(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  { self, isWholeClass }: Pick<ScheduleInputs, 'self' | 'isWholeClass'>,
  now: Now
): Pick<ScheduleInputs, 'self' | 'members' | 'counts'> {
  const { version, waited } = progress
  const overstays = createTimeoutCheck(state, version)
  const queries = buildScheduleQueries(state, progress, { self, isWholeClass })
  const firsts = listFirstPeers(self, queryRollOutPeers(state, now, queries.order))

  const members = queryRollOutPeers(state, now, queries.members).get('members')?.toArray() ?? []
  for (const { peer } of firsts) updateMemberAttributes(members, peer, facts => ({ ...facts, place: 0 }))
  for (const peer of listInconclusivePeersInOwnClass(state, version, now))
    updateMemberAttributes(members, peer, facts => ({ ...facts, isInconclusive: true }))
  for (const peer of waited.sinceMonoMs.keys()) {
    const ms = totalWaitedMs(waited, peer, now.monoMs)
    if (ms > upgradeStartTimeoutMs)
      updateMemberAttributes(members, peer, facts =>
        overstays(facts.phase, ms) ? { ...facts, overstays: true } : facts
      )
  }

  const counts = buildPeerCounts(queryRollOutPeers(state, now, queries.rows), firsts)
  return { self: firsts.some(each => each.class === self.class) ? self : { ...self, place: 0 }, members, counts }
}

/**
 * Returns all peers that the schedule waits for. The schedule cannot name them all, because each `PeerCountRow` shows it only a sample of
 * the row's peer ids. So if the schedule waits for every peer in a row's sample, the result includes all peers of that row.
 */
export function listAwaitedPeersFromSamples(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  inputs: Pick<ScheduleInputs, 'self' | 'isWholeClass'>,
  now: Now
): readonly string[] {
  const { waitsFor = [], blockedBy = [], counts = [] } = progress.schedule ?? {}
  const peers = new Set([...waitsFor, ...blockedBy])
  // Use the rows from the time of the schedule's evaluation, and not the current rows. Since then, a dishonest peer may have changed its
  // attributes to join a row of honest peers.
  const sampled = counts.filter(({ count, named }) => count > named.length && named.every(peer => peers.has(peer)))
  const lists = queryRollOutPeers(state, now, buildScheduleQueries(state, progress, inputs).rows)
  for (const { class: name, groups, labels, running, reachable, place, phase = null, hasFailed } of sampled) {
    const row: PeerRowKey = [name, groups, labels, running, reachable, place, phase, hasFailed === true]
    for (const peer of lists.get(JSON.stringify(row)) ?? []) peers.add(peer)
  }
  return [...peers]
}

/**
 * Whether a peer keeps its position in the roll-out order. A reachable peer always does. An unreachable peer keeps its position if it has
 * begun the upgrade, or if the version has failed there. If it became unreachable during a probation, it keeps the position only for
 * `introduceGraceMs`.
 */
function keepsRollOutPosition(
  { isReachable, isInGrace, announcement }: AdmittedPeerSnapshot,
  version: number
): boolean {
  const phase = findAnnouncedPhase(announcement, version) ?? 'known'
  // The start of a probation is announced with a delay, so a peer whose last announced phase is `rehearsing` may be on probation.
  const isOnProbation = isInGrace && (phase === 'rehearsing' || phase === 'introducing' || phase === 'probation')
  return isReachable || isOnProbation || isSwitchingOrOnTrial(phase) || isFailurePhase(phase)
}

/** Returns the other peers that get roll-out position 0: the first peer of each class. */
function listFirstPeers(
  self: LocalPeerAttributes,
  order: ReadonlyMap<string, SortedList<PositionedPeer>>
): readonly FirstPeerOfClass[] {
  return [...order].flatMap(([name, [first]]) =>
    first === undefined || (name === self.class && first.place >= self.place)
      ? []
      : [{ peer: first.peer, place: first.place, class: name }]
  )
}

/** Returns a function that tests whether another peer has timed out, given that peer's phase and the time for which this peer has waited for it. */
function createTimeoutCheck(state: Readonly<PeerState>, version: number) {
  const upgradeMs = peerWaitTimeoutMs(state, version, 'trial')
  return (phase: Phase | undefined, ms: number) =>
    ms > (phase !== undefined && isSwitchingOrOnTrial(phase) ? upgradeMs : upgradeStartTimeoutMs)
}

interface ScheduleQueries {
  /** The peers of each class, in the order of the roll-out. */
  readonly order: RosterQuery<PositionedPeer>
  readonly members: RosterQuery<RemotePeerAttributes>
  /** The peers that the schedule's `members` input omits, grouped by their attributes. The key of each group is its attributes as JSON. */
  readonly rows: RosterQuery<string>
}

function buildScheduleQueries(
  state: Readonly<PeerState>,
  { version, waited }: VersionProgress,
  { self, isWholeClass }: Pick<ScheduleInputs, 'self' | 'isWholeClass'>
): ScheduleQueries {
  const { log } = state
  const overstays = createTimeoutCheck(state, version)
  const { chainId } = versionEntryOf(log, version)
  const { parameter, isExcused } = createFailureClassifier(state, version)
  // Hide a peer from the schedules if a resume has cleared its failure or its inconclusive result.
  const classOf = (peer: AdmittedPeerSnapshot) =>
    isExcused(peer) ? undefined : findClassNameUsedInRollOut(log, peer.lineage, version)
  const isMember = (peer: AdmittedPeerSnapshot): boolean =>
    (isWholeClass || listPermittedGroups(peer.entry).some(group => self.groups.includes(group))) &&
    classOf(peer) === self.class
  return {
    order: {
      name: 'order',
      version,
      parameter,
      keyOf: peer => (keepsRollOutPosition(peer, version) ? classOf(peer) : undefined),
      listing: {
        itemOf: peer => cachedRollOutPosition(chainId, peer),
        isBefore: isEarlierInRollOut
      }
    },
    members: {
      name: isWholeClass ? 'whole class' : 'members',
      version,
      parameter: waited,
      keyOf: peer => (isMember(peer) ? 'members' : undefined),
      listing: {
        itemOf(peer) {
          const row = toPeerRowKey(peer, self.class, version, cachedRollOutPosition(chainId, peer).place)
          const endedMs = waited.endedMs.get(peer.announcement.peer) ?? 0
          const member = toRemotePeerAttributes(
            row,
            peer,
            overstays(findAnnouncedPhase(peer.announcement, version), endedMs)
          )
          if (runsFailedVersion(peer.announcement, version)) return { ...member, hasFailed: true }
          const announced = peer.announcement.versions.find(each => each.version === version)
          const [isBlocked, pausedBy] = [
            announcesBlockedUpgrade(peer.announcement, version) || undefined,
            announced && findPeerWhoseFailurePausesRollOut(announced)
          ]
          return (isBlocked ?? pausedBy) === undefined
            ? member
            : { ...member, ...omitUndefined({ isBlocked, pausedBy }) }
        },
        isBefore: (a, b) => a.peer < b.peer,
        isVolatile: true
      }
    },
    rows: {
      name: isWholeClass ? 'rows of other classes' : 'rows',
      version,
      parameter,
      keyOf(peer) {
        const className = isMember(peer) ? undefined : classOf(peer)
        if (className === undefined) return undefined
        return JSON.stringify(
          toPeerRowKey(peer, className, version, roundRollOutPosition(cachedRollOutPosition(chainId, peer).place))
        )
      },
      listing: peerIdListFormat
    }
  }
}

/** Updates one peer's entry in `members`, if it has an entry. `members` must be sorted by id. */
function updateMemberAttributes(
  members: RemotePeerAttributes[],
  peer: string,
  change: (facts: RemotePeerAttributes) => RemotePeerAttributes
): void {
  const index = countMatchingPrefix(members, each => each.peer < peer)
  const facts = members[index]
  if (facts?.peer === peer) members[index] = change(facts)
}

// A schedule can make this peer wait until other peers have upgraded. A peer that never upgrades must not delay the roll-out until the
// deadline. So this peer adds up how long it has waited for each other peer. The schedule then ignores peers that take longer than a normal
// upgrade.

/** Records which peers the schedule is currently waiting for. */
export function recordAwaitedPeers(
  { roster }: PeerState,
  waited: PeerWaitTimes,
  waitsFor: readonly string[],
  monoMs: number
): void {
  const begun = new Set(waitsFor)
  for (const peer of waited.sinceMonoMs.keys()) {
    if (begun.delete(peer)) continue
    const totalMs = totalWaitedMs(waited, peer, monoMs)
    waited.sinceMonoMs.delete(peer)
    waited.endedMs.set(peer, totalMs)
    // The other peer may have timed out, so refresh its cached entry in the schedule's inputs.
    if (totalMs > upgradeStartTimeoutMs) roster.recount(peer)
  }
  for (const peer of begun) waited.sinceMonoMs.set(peer, monoMs)
}

/** Returns the total time for which this peer has waited for another one. */
export function totalWaitedMs({ endedMs, sinceMonoMs }: PeerWaitTimes, peer: string, monoMs: number): number {
  return (endedMs.get(peer) ?? 0) + monoMs - (sinceMonoMs.get(peer) ?? monoMs)
}

/**
 * How long a peer may take to begin its upgrade once the schedule allows it. Seconds are normally enough, but a peer may first need a
 * restart or more disk space.
 */
export const upgradeStartTimeoutMs = 10 * 60_000

/**
 * Returns how long a peer may keep other peers waiting. Before that peer begins its upgrade, the limit is `upgradeStartTimeoutMs`. Afterwards, the limit
 * also includes time for the upgrade and the trial.
 */
export function peerWaitTimeoutMs(state: Readonly<PeerState>, version: number, phase: Phase | undefined): number {
  const upgrade = findRollOutSettingsForClass(state.log, state.lineage, version)
  if (upgrade === undefined || phase === undefined || !isSwitchingOrOnTrial(phase)) return upgradeStartTimeoutMs
  const { waitMs, idleCommitMs, timeoutMs } = resolveTrialHealthPolicy(state, version)
  const { drainMs, loadMs, transformMs } = state.config.timing
  const trialMs = timeoutMs > 0 ? timeoutMs : 4 * (waitMs + upgrade.stableMs + idleCommitMs)
  return upgradeStartTimeoutMs + drainMs + loadMs + transformMs + trialMs
}

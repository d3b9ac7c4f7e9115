import { pausedByOf } from '../../announcement/announcement.js'
import { defined } from '../../primitives/defined.js'
import { isPlacedBefore } from '../../roster/roll-out-position.js'
import type { PeerFacts, ScheduleInputs, SelfFacts } from '../../state/schedule-inputs.js'
import { countInRollOut, failuresOf, inconclusiveInOwnClass } from '../../gates/count.js'
import { byId, rollOutPositionOf, type CountedPeer, type RosterQuery } from '../../roster/tally.js'
import { groupsOf, phaseAt } from '../../roster/entry.js'
import { prefixLength, type SortedList } from '../../roster/sorted-list.js'
import { entryOf } from '../../version-log/version-log.js'
import type { Now } from '../../now.js'
import { isFailurePhase, occupiesLimit, type Phase } from '../../phase.js'
import type { PeerState, VersionProgress, Waited } from '../../state/state.js'
import { countsOf, isHeld, rowOf, stepOf, toMember, type First, type Row } from './peer-rows.js'
import { rollOutClassAt, termsAt } from '../../state/terms.js'
import { trialPolicy } from '../../state/policy.js'

// Builds a schedule's `members` and `counts` inputs from the cached lists of known peers. Each evaluation adds two things that
// announcements do not contain: the first peer of each class in the roll-out order, and the peers that are taking too long.

type Placed = Pick<PeerFacts, 'peer' | 'place'>

/** Returns the peer data that a schedule may read (R15). `self` gets roll-out position 0 if this peer is first in its class. */
export function schedulePeers(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  { self, isWholeClass }: Pick<ScheduleInputs, 'self' | 'isWholeClass'>,
  now: Now
): Pick<ScheduleInputs, 'self' | 'members' | 'counts'> {
  const { version, waited } = progress
  const overstays = overstaysIn(state, version)
  const questions = questionsOf(state, progress, { self, isWholeClass })
  const firsts = firstsOf(self, countInRollOut(state, now, questions.order))

  const members = countInRollOut(state, now, questions.members).get('members')?.toArray() ?? []
  for (const { peer } of firsts) amend(members, peer, facts => ({ ...facts, place: 0 }))
  for (const peer of inconclusiveInOwnClass(state, version, now))
    amend(members, peer, facts => ({ ...facts, isInconclusive: true }))
  for (const peer of waited.sinceMonoMs.keys()) {
    const ms = waitedMs(waited, peer, now.monoMs)
    if (ms > beginMs)
      amend(members, peer, facts => (overstays(facts.phase, ms) ? { ...facts, overstays: true } : facts))
  }

  const counts = countsOf(countInRollOut(state, now, questions.rows), firsts)
  return { self: firsts.some(each => each.class === self.class) ? self : { ...self, place: 0 }, members, counts }
}

/**
 * Returns all peers that the schedule waits for. A schedule sees only a sample of the ids in each `PeerCount` row. If it has named that
 * sample, it waits for all peers with the attributes of that row.
 */
export function expandSamples(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  inputs: Pick<ScheduleInputs, 'self' | 'isWholeClass'>,
  now: Now
): readonly string[] {
  const { waitsFor = [], blockedBy = [], counts = [] } = progress.schedule ?? {}
  const peers = new Set([...waitsFor, ...blockedBy])
  // Use the rows that the schedule has seen. A dishonest peer may since have moved to a row of honest peers.
  const sampled = counts.filter(({ count, named }) => count > named.length && named.every(peer => peers.has(peer)))
  const lists = countInRollOut(state, now, questionsOf(state, progress, inputs).rows)
  for (const { class: name, groups, labels, running, reachable, place, phase = null, hasFailed } of sampled) {
    const row: Row = [name, groups, labels, running, reachable, place, phase, hasFailed === true]
    for (const peer of lists.get(JSON.stringify(row)) ?? []) peers.add(peer)
  }
  return [...peers]
}

/**
 * Whether a peer keeps its position in the roll-out order. A silent peer loses it only if it has not tried the version. During a probation,
 * it keeps the position for `introduceGraceMs`.
 */
function keepsPlace({ isReachable, isInGrace, announcement }: CountedPeer, version: number): boolean {
  const phase = phaseAt(announcement, version) ?? 'known'
  // The start of a probation is announced with a delay, so a peer whose last announced phase is `rehearsing` may be on probation.
  const isOnProbation = isInGrace && (phase === 'rehearsing' || phase === 'introducing' || phase === 'probation')
  return isReachable || isOnProbation || occupiesLimit(phase) || isFailurePhase(phase)
}

/** Returns the other peers that get roll-out position 0: the first peer of each class. */
function firstsOf(self: SelfFacts, order: ReadonlyMap<string, SortedList<Placed>>): readonly First[] {
  return [...order].flatMap(([name, [first]]) =>
    first === undefined || (name === self.class && first.place >= self.place)
      ? []
      : [{ peer: first.peer, place: first.place, class: name }]
  )
}

/** Returns a test of whether another peer has kept this peer waiting for longer than the timeout for its phase. */
function overstaysIn(state: Readonly<PeerState>, version: number) {
  const upgradeMs = turnMs(state, version, 'trial')
  return (phase: Phase | undefined, ms: number) =>
    ms > (phase !== undefined && occupiesLimit(phase) ? upgradeMs : beginMs)
}

interface Questions {
  /** The peers of each class, in the order of the roll-out. */
  readonly order: RosterQuery<Placed>
  readonly members: RosterQuery<PeerFacts>
  /** All peers that are not in the schedule's `members` input, grouped by their attributes. The map's keys are the attributes as JSON. */
  readonly rows: RosterQuery<string>
}

function questionsOf(
  state: Readonly<PeerState>,
  { version, waited }: VersionProgress,
  { self, isWholeClass }: Pick<ScheduleInputs, 'self' | 'isWholeClass'>
): Questions {
  const { log } = state
  const overstays = overstaysIn(state, version)
  const { chainId } = entryOf(log, version)
  const { parameter, isExcused } = failuresOf(state, version)
  // Hide the peers whose failure or inconclusive result a resume has cleared, so that schedules do not see them.
  const classOf = (peer: CountedPeer) => (isExcused(peer) ? undefined : rollOutClassAt(log, peer.lineage, version))
  const isMember = (peer: CountedPeer): boolean =>
    (isWholeClass || groupsOf(peer.entry).some(group => self.groups.includes(group))) && classOf(peer) === self.class
  return {
    order: {
      name: 'order',
      version,
      parameter,
      keyOf: peer => (keepsPlace(peer, version) ? classOf(peer) : undefined),
      listing: {
        itemOf: peer => rollOutPositionOf(chainId, peer),
        isBefore: isPlacedBefore
      }
    },
    members: {
      name: isWholeClass ? 'whole class' : 'members',
      version,
      parameter: waited,
      keyOf: peer => (isMember(peer) ? 'members' : undefined),
      listing: {
        itemOf(peer) {
          const row = rowOf(peer, self.class, version, rollOutPositionOf(chainId, peer).place)
          const endedMs = waited.endedMs.get(peer.announcement.peer) ?? 0
          const member = toMember(row, peer, overstays(phaseAt(peer.announcement, version), endedMs))
          if (isHeld(peer.announcement, version)) return { ...member, hasFailed: true }
          const announced = peer.announcement.versions.find(each => each.version === version)
          const [isBlocked, pausedBy] = [announced?.isBlocked, announced && pausedByOf(announced)]
          return (isBlocked ?? pausedBy) === undefined ? member : { ...member, ...defined({ isBlocked, pausedBy }) }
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
        return JSON.stringify(rowOf(peer, className, version, stepOf(rollOutPositionOf(chainId, peer).place)))
      },
      listing: byId
    }
  }
}

/** Updates one peer's entry in `members`, if it has an entry. `members` must be sorted by id. */
function amend(members: PeerFacts[], peer: string, change: (facts: PeerFacts) => PeerFacts): void {
  const index = prefixLength(members, each => each.peer < peer)
  const facts = members[index]
  if (facts?.peer === peer) members[index] = change(facts)
}

// A schedule can make this peer wait until other peers have upgraded. A peer that never upgrades must not delay the roll-out until the
// deadline. So this peer adds up how long it has waited for each other peer. The schedule then ignores peers that take longer than a normal
// upgrade.

/** Records which peers the schedule is currently waiting for. */
export function noteWaits({ roster }: PeerState, waited: Waited, waitsFor: readonly string[], monoMs: number): void {
  const begun = new Set(waitsFor)
  for (const peer of waited.sinceMonoMs.keys()) {
    if (begun.delete(peer)) continue
    const totalMs = waitedMs(waited, peer, monoMs)
    waited.sinceMonoMs.delete(peer)
    waited.endedMs.set(peer, totalMs)
    // The other peer may have timed out, so refresh its cached entry in the schedule's inputs.
    if (totalMs > beginMs) roster.recount(peer)
  }
  for (const peer of begun) waited.sinceMonoMs.set(peer, monoMs)
}

/** Returns the total time for which this peer has waited for another one. */
export function waitedMs({ endedMs, sinceMonoMs }: Waited, peer: string, monoMs: number): number {
  return (endedMs.get(peer) ?? 0) + monoMs - (sinceMonoMs.get(peer) ?? monoMs)
}

/**
 * How long a peer may take to begin its upgrade once the schedule allows it. Seconds are normally enough, but a peer may first need a
 * restart or more disk space.
 */
export const beginMs = 10 * 60_000

/**
 * Returns how long a peer may keep other peers waiting. Before that peer begins its upgrade, the limit is `beginMs`. Afterwards, the limit
 * also includes time for the upgrade and the trial.
 */
export function turnMs(state: Readonly<PeerState>, version: number, phase: Phase | undefined): number {
  const upgrade = termsAt(state.log, state.lineage, version)
  if (upgrade === undefined || phase === undefined || !occupiesLimit(phase)) return beginMs
  const { waitMs, idleCommitMs, timeoutMs } = trialPolicy(state, version)
  const { drainMs, loadMs, transformMs } = state.config.timing
  const trialMs = timeoutMs > 0 ? timeoutMs : 4 * (waitMs + upgrade.stableMs + idleCommitMs)
  return beginMs + drainMs + loadMs + transformMs + trialMs
}

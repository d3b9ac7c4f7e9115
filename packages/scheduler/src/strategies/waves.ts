import type { PeerFacts, ScheduleDecision, Stage } from '@instar/core'
import { namePeers } from '@instar/core/for-schedules'
import { go, waitForPeers } from '../decision.js'
import type { ScheduleFacts, ScheduleFunction } from '../facts.js'
import { comesBefore, inOrderOfTurns, pauseForFailures } from '../stages.js'
import { standingOf } from '../standing.js'

// The peers of a class stand in a line, in the same order as for the percentage stages of `canary`. The waves are stages of that line with
// 1, 2, 4, … peers. A peer looks only at the waves before its own, so the claims of a peer further back have no effect on it.

/** A wave starts when this share of the peers before it has committed. */
const doneShare = 0.8

/**
 * How long a peer waits before it passes peers that are not ready. Peers often become ready at almost the same time, for example when their
 * maintenance windows open. Without this wait, each of them would think that it is the first.
 */
const patienceMs = 30_000

/** Any percentage stage makes turns follow the roll-out positions. */
const stages: readonly Stage[] = [{ percent: 1 }]

/**
 * Upgrades the peers in waves of 1, 2, 4, … peers, up to a quarter of the class. A wave starts when 80 % of the peers before it have
 * committed, and the roll-out pauses if failures make that impossible. A peer that is silent, on hold or not ready before its switch gives
 * its place to the next.
 *
 * @throws Error inside a scheduling function, which does not get all peers one by one
 */
export function waves(): ScheduleFunction {
  const decide: ScheduleFunction = facts => {
    const { members, isWholeClass } = facts.inputs
    if (!isWholeClass)
      throw new Error('waves does not work inside a function: write --schedule "waves and ./function.ts"')
    return (
      announcedPause(facts) ?? waitAmong(members, { ...facts, stages }) ?? go('waves: the wave of this peer has begun')
    )
  }
  return Object.assign(decide, { stages })
}

/** Returns the position in the line at which each wave starts. */
export function waveStarts(peersCount: number): number[] {
  const waveMax = Math.max(1, Math.floor(peersCount / 4))
  const starts: number[] = []
  for (let start = 0; start < peersCount; start += Math.min(start + 1, waveMax)) starts.push(start)
  return starts
}

/**
 * Joins a pause that another peer announces. Otherwise a peer that returns or joins could take the first place, and so end the pause. One
 * liar cannot cause this, because the failure and the pause must come from different peers.
 */
function announcedPause(facts: ScheduleFacts): ScheduleDecision | undefined {
  const { members } = facts.inputs
  const named = new Set(members.filter(each => each.pausedBy !== each.peer).map(each => each.pausedBy))
  const failed = members.filter(each => named.has(each.peer) && hasFailed(each))
  return failed.length === 0 ? undefined : pause(failed, facts)
}

function waitAmong(others: readonly PeerFacts[], facts: ScheduleFacts): ScheduleDecision | undefined {
  const { self, now } = facts
  const leftMs = (self.freeSinceMs ?? now) + patienceMs - now
  const present = others.filter(each => hasBegun(each) || (each.reachable && !each.overstays))
  const ahead = inOrderOfTurns(
    present.filter(each => comesBefore(each, facts)),
    facts
  )
  const starts = waveStarts(present.length + 1)
  const isPassed = (peer: PeerFacts): boolean =>
    !hasBegun(peer) && (peer.isBlocked === true || (leftMs <= 0 && standingOf(peer) === 'behind'))
  const decision = waitBehind(
    ahead.filter(each => !isPassed(each)),
    starts,
    facts
  )
  if (leftMs <= 0) return decision
  const patient = decision ?? waitBehind(ahead, starts, facts)
  return patient?.decision === 'wait' ? { ...patient, lookAgainMs: leftMs } : undefined
}

/** Returns why a peer behind these peers must wait, or undefined if its wave has begun. */
function waitBehind(
  ahead: readonly PeerFacts[],
  starts: readonly number[],
  facts: ScheduleFacts
): ScheduleDecision | undefined {
  // For each wave up to that of this peer, the peers before it.
  const before = starts.filter(start => start <= ahead.length).map(start => ahead.slice(0, start))
  const current = before.findLastIndex(peers => peers.filter(hasCommitted).length >= doneShare * peers.length)
  const begun = before[current + 1]
  if (begun === undefined) return undefined
  const failed = begun.filter(hasFailed)
  if (begun.length - failed.length < doneShare * begun.length) return pause(failed, facts)
  const left = begun.filter(each => !hasCommitted(each) && !hasFailed(each)).map(each => each.peer)
  return waitForPeers(
    `waves: this peer is in wave ${before.length}, and wave ${current + 1} waits for ${namePeers(left)}`,
    left
  )
}

function pause(failed: readonly PeerFacts[], { peers }: ScheduleFacts): ScheduleDecision {
  const rows = new Set<unknown>(failed)
  return pauseForFailures(
    'waves',
    peers.only(row => rows.has(row))
  )
}

function hasBegun(peer: PeerFacts): boolean {
  const standing = standingOf(peer)
  return standing !== 'behind' && standing !== 'ready'
}

function hasCommitted(peer: PeerFacts): boolean {
  return standingOf(peer) === 'committed'
}

function hasFailed(peer: PeerFacts): boolean {
  return peer.hasFailed === true || standingOf(peer) === 'failed'
}

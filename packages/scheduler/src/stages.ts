import type { PeerFacts, ScheduleDecision, Stage, WaitKind } from '@instar/core'
import { wait, waitForPeers } from './decision.js'
import type { ScheduleFacts } from './facts.js'
import { hasLabels, type PeerRow, type Peers } from './peers.js'
import { formatPeerList } from './words.js'

// Some strategies let peers upgrade in stages. A stage begins when nearly all peers of the earlier stages have committed the
// version. A peer that joins during the roll-out is assigned a stage like any other peer.

/** The next stage begins when this share of the peers in earlier stages has committed. The rest may be offline or newly joined. */
const doneShare = 0.9

/** The roll-out pauses if the version has failed at more than this share of the peers whose stage has begun. */
const failedShare = 0.05

/**
 * Once this many peers in earlier stages have committed, one peer alone cannot block the roll-out. This guards against a malicious peer,
 * which can choose its own labels and so join any stage defined by labels.
 */
const outvotingCount = 2

/**
 * If only one peer of the earlier stages has not committed, a stage waits for it only for a limited time. For each earlier stage, the wait
 * is this time plus two trial periods.
 */
const beginMs = 10 * 60_000

/** Returns a decision to wait, or undefined if this peer's stage has begun. Peers that match no stage upgrade last. */
export function waitForStage(
  name: string,
  stages: readonly Stage[],
  facts: ScheduleFacts
): ScheduleDecision | undefined {
  if (!facts.inputs.isWholeClass && stages.some(stage => 'peers' in stage))
    throw new Error(`${name} cannot name single peers inside a function: give these peers a label`)
  const own = stageOf(stages, facts.self)
  const words = { name, stage: `${name}: stage ${own + 1} of ${stages.length + 1}` }
  let decision = waitOfStage(own, stages, facts, words)
  // The peers of a stage that has not begun are not to blame, so name what they wait for. `instar member revoke --blocking` excludes these peers.
  for (let index = own - 1; index > 0 && kindOf(decision) === 'peers'; index--) {
    const before = waitOfStage(index, stages, facts, words)
    if (before === undefined || kindOf(before) === 'time') break
    decision = before
  }
  return decision
}

function kindOf(decision: ScheduleDecision | undefined): WaitKind | undefined {
  return decision?.decision === 'wait' ? decision.kind : undefined
}

/** Returns why the stage with this index cannot begin or continue, or undefined if it can. */
function waitOfStage(
  index: number,
  stages: readonly Stage[],
  { self, peers, now, inputs }: ScheduleFacts,
  { name, stage }: { readonly name: string; readonly stage: string }
): ScheduleDecision | undefined {
  const earlier = peers.only(peer => stageOf(stages, peer) < index)
  const tried = peers.only(peer => stageOf(stages, peer) <= index)
  const canOutvote = earlier.count('committed') >= outvotingCount
  const isLoneFailure = tried.count('failed') === 1 && (canOutvote || earlier.count('failed') === 0)
  // Even if the overall failure rate is low, pause if so many peers have failed that the earlier stages can never finish.
  if (!isLoneFailure && (tried.share('failed') > failedShare || 1 - earlier.share('failed') < doneShare))
    return pauseForFailures(name, tried)
  if (index === 0) return undefined
  const isOneLeft = canOutvote && earlier.admitted() - earlier.count('committed') === 1
  if (isOneLeft && now >= self.readyMs + index * (beginMs + 2 * inputs.stableMs)) return undefined
  if (earlier.admitted() > 0) return waitUntilCommitted(`${stage} waits for`, earlier, doneShare)
  // Switching off the only canary must not start the next stage.
  const silent = earlier.silent()
  if (silent.admitted() > 0) return waitUntilCommitted(`${stage} waits for`, silent, doneShare)
  // No peer can confirm that the earlier stages succeeded. Wait two trial periods per stage, so that failures can be announced.
  const fromMs = self.readyMs + index * 2 * inputs.stableMs
  if (now >= fromMs) return undefined
  return wait(`${stage} begins at ${new Date(fromMs).toISOString()}`, { kind: 'time', untilMs: fromMs })
}

/** Returns a decision to wait that names the peers at which the version has failed. `name` is the name of the strategy. */
export function pauseForFailures(name: string, peers: Peers): ScheduleDecision {
  const failed = peers.some('failed')
  const words = formatPeerList({ peers: failed, count: peers.count('failed') })
  return wait(`${name}: the roll-out is paused, because the version failed at ${words}`, {
    kind: 'failures',
    waitsFor: failed
  })
}

/** Returns a decision to wait, or undefined once the required share of peers has committed the version. */
export function waitUntilCommitted(words: string, peers: Peers, share: number): ScheduleDecision | undefined {
  if (peers.share('committed') >= share) return undefined
  const left = (['upgrading', 'ready', 'behind'] as const).flatMap(standing => peers.some(standing))
  const count = peers.admitted() - peers.count('committed')
  return waitForPeers(`${words} ${formatPeerList({ peers: left, count })}`, left)
}

/** Whether another peer takes its turn before this peer. */
export function comesBefore(other: PeerFacts, { self, stages = [] }: ScheduleFacts): boolean {
  const difference = compareTurns(stages, other, self)
  return difference === 0 ? other.peer < self.peer : difference < 0
}

/** Sorts peers into the order of their turns. The input must already be sorted by id. */
export function inOrderOfTurns(peers: readonly PeerFacts[], { stages }: ScheduleFacts): readonly PeerFacts[] {
  return stages === undefined ? peers : peers.toSorted((a, b) => compareTurns(stages, a, b))
}

/**
 * Turns follow the stages, or else peers would wait for each other in a circle. With percentage stages, they also follow the roll-out
 * positions. Peers that know different peers can disagree about who is in such a stage, but they agree on who has the lower position.
 */
export function compareTurns(stages: readonly Stage[], a: Placed, b: Placed): number {
  const difference = stageOf(stages, a) - stageOf(stages, b)
  return difference === 0 && stages.some(stage => 'percent' in stage) ? a.place - b.place : difference
}

/** Returns the index of a peer's stage. A peer that matches no stage comes after all of them. */
export function stageOf(stages: readonly Stage[], peer: Placed): number {
  const found = stages.findIndex(stage => isInStage(stage, peer))
  return found === -1 ? stages.length : found
}

/** The attributes that determine a peer's stage. */
type Placed = Pick<PeerRow, 'place' | 'labels' | 'peer'>

/** Whether a peer belongs to a stage. */
export function isInStage(stage: Stage, peer: Placed): boolean {
  if ('percent' in stage) return peer.place === 0 || peer.place * 100 <= stage.percent
  if ('labels' in stage) return hasLabels(peer, stage.labels)
  return peer.peer !== undefined && stage.peers.includes(peer.peer)
}

import type { ClassUpgrade } from '../../descriptor/descriptor.js'
import { namePeers } from '../../state/gate.js'
import { isPlacedBefore, placeOf } from '../../roster/roll-out-position.js'
import { countPeers, admittedOfOwnClass } from '../../gates/count.js'
import { rollOutPositionOf, type CountedPeer } from '../../roster/counted-peer.js'
import { isBlockedAt, phaseAt, serves } from '../../roster/entry.js'
import { joined, type Sequence } from '../../roster/sorted-list.js'
import { byId } from '../../roster/tally.js'
import { entryOf } from '../../version-log/version-log.js'
import type { Now } from '../../now.js'
import { comparePhases, isStopped, isFailurePhase, type Phase } from '../../phase.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import { wakeAtMono, type Turn } from '../../state/turn.js'

// Peers load a new version gradually, so that a bad module is noticed before it runs in every host.
//
// Peers form a queue, ordered by a hash of their id and the descriptor, so no peer can choose its position. A small canary group loads the
// version first. Once enough canaries have passed probation, the other peers follow, spread over `introduceOverMs`.
//
// - A peer that fails leaves the queue. Enough failures close the health gate, which stops the remaining peers.
// - A peer that has already begun counts as a canary, whatever its position.
// - A peer that has skipped the probation proves nothing, and keeps its place.
// - A peer that is silent for `unreachableAfterMs` leaves the queue. So does a peer that announces that it cannot begin.
// - Peers that never begin cannot block the queue, because the canary group doubles after each period (`introduceOverMs` plus the
//   probation). So a thousand such peers delay the others by ten periods.

/** The default for `introduceOverMs`, the period over which all peers introduce a version (§2b). */
export const introduceOverMsDefault = 600_000

/** The share of admitted peers that load a new version first. This first group has at least one peer. */
const firstShare = 0.01

/**
 * The other peers of the class that are in the queue for loading a new version. The queue leaves out:
 * - silent peers
 * - peers at which the version failed or was stopped
 */
export interface Line {
  /** How many admitted peers have committed the version. */
  readonly committed: number
  /** How many admitted peers have passed probation but not committed yet. */
  readonly passed: number
  /** The peers that are loading the version, have it on probation, or have skipped the probation. */
  readonly trying: Sequence<string>
  /** The peers ahead of this peer in the queue that have not started to load the version, in queue order. */
  readonly inFront: Sequence<{ readonly peer: string }>
}

/** Whether a peer may load the new version now, or must wait for other peers. */
export type Place =
  | { readonly may: 'goNow' | 'goSpread' }
  /** `ahead` lists the peers that may go first. This peer may begin after `periods` waiting periods, even if no other peer succeeds. */
  | { readonly may: 'wait'; readonly ahead: Sequence<string>; readonly first: number; readonly periods: number }

/**
 * Determines whether a peer may load a new version now (§2b).
 *
 * @param first how many peers load the version first, see `firstGroupSize`
 * @param periods how many periods this peer has waited. A period is `introduceOverMs` plus the probation
 */
export function placeInLine(line: Line, first: number, periods: number): Place {
  const { committed, trying, inFront } = line
  if (committed >= first) return { may: 'goNow' }
  const passed = committed + line.passed
  if (passed >= first) return { may: 'goSpread' }
  const before = passed + trying.length + inFront.length
  const places = first * 2 ** periods
  if (before < first) return { may: 'goNow' }
  // Many peers can become eligible in the same period, so stagger their starts.
  if (before < places) return { may: 'goSpread' }
  const length = places - passed
  const ahead = { length, [Symbol.iterator]: () => firstInLine(line, length) }
  return { may: 'wait', ahead, first, periods: Math.floor(Math.log2(before / first)) + 1 }
}

function* firstInLine({ trying, inFront }: Line, count: number): Generator<string> {
  let left = count
  for (const peer of trying) {
    if (left-- === 0) return
    yield peer
  }
  for (const { peer } of inFront) {
    if (left-- === 0) return
    yield peer
  }
}

/** Returns how many peers introduce a version first, given the number of admitted peers. */
export function firstGroupSize(admitted: number): number {
  return Math.max(1, Math.floor(firstShare * admitted))
}

/**
 * Explains why the staggered roll-out does not let this peer introduce the version yet. Returns undefined if the peer can begin.
 *
 * @param skipsProbation see `lineOf`
 */
export function waitForTurn(
  turn: Turn,
  progress: VersionProgress,
  upgrade: ClassUpgrade,
  skipsProbation: boolean
): string | undefined {
  const { state, now } = turn
  const overMs = upgrade.introduceOverMs ?? introduceOverMsDefault
  // Without a future simulation object, no code of the version runs before the upgrade. So there is no reason to wait.
  if (overMs === 0 || upgrade.future === undefined) return undefined
  const ramp = (progress.ramp ??= { sinceMonoMs: now.monoMs, turn: undefined, waits: undefined, isOpen: false })
  if (ramp.isOpen) return undefined
  const periodMs = overMs + upgrade.probationMs
  const first = firstGroupSize(admittedOfOwnClass(state, progress.version, now) + 1)
  const line = lineOf(state, progress.version, now, skipsProbation)
  const place = placeInLine(line, first, Math.floor((now.monoMs - ramp.sinceMonoMs) / periodMs))
  if (place.may === 'wait') {
    ramp.turn = undefined
    ramp.waits = { ahead: place.ahead, untilMonoMs: ramp.sinceMonoMs + place.periods * periodMs }
    wakeAtMono(turn, ramp.waits.untilMonoMs)
    const firstWords = first === 1 ? 'one peer introduces' : `${first} peers introduce`
    return `${firstWords} it first; this peer waits until the new code has proved stable there (${namePeers(place.ahead)})`
  }
  ramp.waits = undefined
  if (place.may === 'goSpread') {
    const waitMs = Math.floor(placeOf(state.config.peer, entryOf(state.log, progress.version).descriptorHash) * overMs)
    ramp.turn ??= { monoMs: now.monoMs + waitMs, wallMs: now.wallMs + waitMs }
    if (now.monoMs < ramp.turn.monoMs) {
      wakeAtMono(turn, ramp.turn.monoMs)
      return `the first peers have had their turn; the others follow one by one, and this peer starts at ${new Date(ramp.turn.wallMs).toISOString()}`
    }
  }
  ramp.isOpen = true
  return undefined
}

/**
 * Returns the other peers' progress in introducing a version.
 *
 * @param skipsProbation whether this peer will skip the probation itself. If so, it follows other peers that have skipped the probation.
 *   Otherwise a repair would be slow in a network whose peers all keep crashing
 */
export function lineOf(state: Readonly<PeerState>, version: number, now: Now, skipsProbation = false): Line {
  const { descriptorHash } = entryOf(state.log, version)
  const own = { peer: state.config.peer, place: placeOf(state.config.peer, descriptorHash) }
  const begun = countPeers(state, now, {
    name: 'begun',
    version,
    keyOf(peer) {
      const is = standing(peer, version)
      return is === 'inLine' || is === 'gone' ? undefined : is
    },
    listing: byId
  })
  const waiting = countPeers(state, now, {
    name: 'in front',
    version,
    keyOf: peer => (standing(peer, version) === 'inLine' ? 'inFront' : undefined),
    listing: {
      itemOf(peer) {
        const other = rollOutPositionOf(descriptorHash, peer)
        return isPlacedBefore(other, own) ? other : undefined
      },
      isBefore: isPlacedBefore
    }
  })
  const skipped = begun.get('skipped') ?? []
  return {
    committed: begun.get('committed')?.length ?? 0,
    passed: (begun.get('passed')?.length ?? 0) + (skipsProbation ? skipped.length : 0),
    trying: joined<string>([begun.get('trying') ?? [], skipsProbation ? [] : skipped]),
    inFront: waiting.get('inFront') ?? []
  }
}

/** Another peer's announced progress in loading the version. `gone` means that the peer is ignored. */
export type Standing = 'committed' | 'passed' | 'skipped' | 'trying' | 'inLine' | 'gone'

function standing({ announcement, committed, isOwnClass, isReachable }: CountedPeer, version: number): Standing {
  if (!isOwnClass || !isReachable) return 'gone'
  if (committed >= version) return 'committed'
  if (announcement.floor >= version) return 'gone'
  const phase = phaseAt(announcement, version)
  if (phase === undefined) return 'inLine'
  if (isFailurePhase(phase) || isStopped(phase) || isGivenUp(phase)) return 'gone'
  if (comparePhases(phase, 'introduced') >= 0) return serves(announcement, version) ? 'passed' : 'skipped'
  if (comparePhases(phase, 'introducing') >= 0) return 'trying'
  return isBlockedAt(announcement, version) ? 'gone' : 'inLine'
}

function isGivenUp(phase: Phase): boolean {
  return phase === 'rollingBack' || phase === 'diverged'
}

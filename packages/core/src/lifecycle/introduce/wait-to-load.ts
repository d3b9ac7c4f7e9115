import type { ClassUpgrade } from '../../descriptor/descriptor.js'
import { peersWhere } from '../../gates/count.js'
import { overdueFromMs } from '../../gates/schedule-gate.js'
import {
  defaultOrder,
  hasWaves,
  introductionOrderOf,
  isIntroducedInWaves,
  patienceMs,
  waitForWave,
  type WaveStatus
} from '../../gates/waves.js'
import { comparePhases, isFailurePhase, isStopped } from '../../phase.js'
import { isReachable, serves } from '../../roster/entry.js'
import type { PeerFacts, WaveWait } from '../../state/schedule-inputs.js'
import type { LoadingWait, VersionProgress } from '../../state/state.js'
import { newWaited, wakeAtMono, type Turn } from '../../state/turn.js'
import { restMsOf, selfFacts } from '../schedule/schedule-inputs.js'
import { schedulePeers } from '../schedule/schedule-peers.js'
import { noteWaits, waitedMs } from '../schedule/wait-times.js'
import { isWaived } from '../../state/approval.js'

/**
 * Returns why this peer must not load a version yet, or undefined if its wave has begun (§2b). The waves are those of the upgrade, but
 * they wait only for probations. So a bad module is noticed before it runs in every host.
 */
export function waitToLoad(turn: Turn, progress: VersionProgress, upgrade: ClassUpgrade): WaveWait | undefined {
  const { state, now } = turn
  if (!isIntroducedInWaves(upgrade) || isWaived(progress, 'turn')) return undefined
  const loading = (progress.loading ??= {
    sinceMs: now.wallMs,
    waited: newWaited(),
    decidedMonoMs: -Infinity,
    wait: undefined
  })
  const lookAgainMs = Math.max(1000, patienceOf(turn) / 3)
  const isOutdated = progress.evaluating !== state.rosterRevision
  const dueMonoMs = loading.decidedMonoMs + (isOutdated ? restMsOf(state) : lookAgainMs)
  if (loading.wait !== undefined && now.monoMs < dueMonoMs) {
    wakeAtMono(turn, dueMonoMs)
    return loading.wait
  }
  progress.evaluating = state.rosterRevision
  loading.decidedMonoMs = now.monoMs
  loading.wait = decide(turn, progress, upgrade, loading)
  noteWaits(state, loading.waited, loading.wait?.kind === 'peers' ? loading.wait.waitsFor : [], now.monoMs)
  wakeAtMono(turn, now.monoMs + lookAgainMs)
  return loading.wait
}

/** Returns how long to wait for a peer that lacks the code. In a large network, peers announce a download up to a minute late (§13). */
function patienceOf({ state: { config, roster } }: Turn): number {
  return Math.min(patienceMs + 1000 * Math.min(roster.size, 60), config.timing.introduceGraceMs)
}

function decide(
  turn: Turn,
  progress: VersionProgress,
  { schedule, probationMs }: ClassUpgrade,
  { sinceMs, waited }: LoadingWait
): WaveWait | undefined {
  const { state, now } = turn
  const { version } = progress
  const own = selfFacts(state, { ...progress, freeSinceMs: sinceMs }, now)
  const { self, members } = schedulePeers(state, progress, { self: own, isWholeClass: true }, now)
  const serving = peersWhere(state, now, 'serving', version, peer => serves(peer.announcement, version))
  const pauses = hasWaves(schedule.strategy)

  function statusOf({ peer, phase = 'known', reachable, isBlocked }: PeerFacts): WaveStatus {
    // A schedule without waves does not pause. The next peer takes the place of a failed one, until the health gate closes.
    if (isFailurePhase(phase)) return !pauses ? 'gone' : isBlocked ? 'unfit' : 'failed'
    if (isStopped(phase) || phase === 'diverged') return 'gone'
    // A peer that has skipped its probation does not serve the version, and proves nothing.
    if (phase === 'committed' || (comparePhases(phase, 'introduced') >= 0 && serving.has(peer))) return 'passed'
    const hasCode = comparePhases(phase, 'rehearsing') >= 0
    const allowedMs = hasCode ? state.config.timing.introduceGraceMs + probationMs : patienceOf(turn)
    if (isBlocked || waitedMs(waited, peer, now.monoMs) > allowedMs) return 'gone'
    // A peer that goes silent during its probation keeps its place, because the version may be the cause (R18).
    if (phase === 'introducing' || phase === 'probation') return 'trying'
    // A probation is announced late (§13), so the version may also have killed a peer that still seems to rehearse.
    const entry = phase === 'rehearsing' ? state.roster.get(peer) : undefined
    const mayHaveBegun = entry !== undefined && isReachable(entry, now.monoMs, state.config.timing.introduceGraceMs)
    return reachable || mayHaveBegun ? 'waiting' : 'gone'
  }

  // A canary that never returns delays the others only until the deadline.
  const isOverdue = now.wallMs >= overdueFromMs(state, schedule, version)
  const order = isOverdue ? defaultOrder : introductionOrderOf(schedule.strategy)
  return waitForWave(
    order,
    self,
    members.map(each => ({ ...each, status: statusOf(each) }))
  )
}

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
import { serves } from '../../roster/entry.js'
import type { PeerFacts, WaveWait } from '../../state/schedule-inputs.js'
import type { LoadingWait, VersionProgress } from '../../state/state.js'
import { newWaited, wakeAtMono, type Turn } from '../../state/turn.js'
import { restMsOf, selfFacts } from '../upgrade/schedule-inputs.js'
import { schedulePeers } from '../upgrade/schedule-peers.js'
import { noteWaits, waitedMs } from '../upgrade/wait-times.js'

/**
 * Returns why this peer must not load a version yet, or undefined if its wave has begun (§2b). The waves are those of the upgrade, but
 * they wait only for probations. So a bad module is noticed before it runs in every host.
 */
export function waitToLoad(turn: Turn, progress: VersionProgress, upgrade: ClassUpgrade): WaveWait | undefined {
  const { state, now } = turn
  if (!isIntroducedInWaves(upgrade) || progress.goNow || progress.passesPause) return undefined
  const loading = (progress.loading ??= { since: now, waited: newWaited(), decidedMonoMs: -Infinity, wait: undefined })
  const isOutdated = progress.evaluating !== state.rosterRevision
  const dueMonoMs = loading.decidedMonoMs + (isOutdated ? restMsOf(state) : patienceOf(turn))
  if (loading.wait !== undefined && now.monoMs < dueMonoMs) {
    wakeAtMono(turn, dueMonoMs)
    return loading.wait
  }
  progress.evaluating = state.rosterRevision
  loading.decidedMonoMs = now.monoMs
  loading.wait = decide(turn, progress, upgrade, loading)
  noteWaits(state, loading.waited, loading.wait?.kind === 'peers' ? loading.wait.waitsFor : [], now.monoMs)
  wakeAtMono(turn, now.monoMs + patienceOf(turn))
  return loading.wait
}

function patienceOf({ state }: Turn): number {
  return Math.min(patienceMs, Math.max(1000, state.config.timing.introduceGraceMs))
}

function decide(
  turn: Turn,
  progress: VersionProgress,
  { schedule, probationMs }: ClassUpgrade,
  { since, waited }: LoadingWait
): WaveWait | undefined {
  const { state, now } = turn
  const { version } = progress
  const own = selfFacts(state, { ...progress, freeSinceMs: since.wallMs }, now)
  const { self, members } = schedulePeers(state, progress, { self: own, isWholeClass: true }, now)
  const serving = peersWhere(state, now, 'serving', version, peer => serves(peer.announcement, version))
  const isPatient = now.monoMs < since.monoMs + patienceOf(turn)
  const pauses = hasWaves(schedule.strategy)

  function statusOf({ peer, phase = 'known', reachable, isBlocked }: PeerFacts): WaveStatus {
    // A schedule without waves does not pause. The next peer takes the place of a failed one, until the health gate closes.
    if (isFailurePhase(phase)) return !pauses ? 'gone' : isBlocked ? 'unfit' : 'failed'
    if (isStopped(phase) || phase === 'diverged') return 'gone'
    // A peer that has skipped its probation does not serve the version, and proves nothing.
    if (phase === 'committed' || (comparePhases(phase, 'introduced') >= 0 && serving.has(peer))) return 'passed'
    const overstays = waitedMs(waited, peer, now.monoMs) > state.config.timing.introduceGraceMs + probationMs
    if (!reachable || isBlocked || overstays) return 'gone'
    if (phase === 'introducing' || phase === 'probation') return 'trying'
    return isPatient || comparePhases(phase, 'rehearsing') >= 0 ? 'waiting' : 'gone'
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

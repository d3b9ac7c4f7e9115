import { findClassUpgrade, isFailurePhase, type Phase } from '@instar/formats'
import { findHealthWait } from '../gates/health-gate.js'
import { findGroupLimitWait, findGroupLimitWaitForInstarUpdate } from '../gates/limit-gate.js'
import { findScheduleWait } from '../gates/schedule-gate.js'
import { findTrustWait } from '../gates/trust-gate.js'
import { findLoadingWaveWait } from '../lifecycle/introduce/introduce.js'
import { listPeersAwaitedBySchedule } from '../lifecycle/schedule/schedule-inputs.js'
import { findCatchUpWait } from '../lifecycle/upgrade/catch-up.js'
import type { Now } from '../now.js'
import { isNotYetInstalled } from '../state/roll-out-settings.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import type { GateName, Wait } from '../state/wait.js'

/** A gate, with its wait if it is closed. */
export interface NamedGate {
  readonly name: GateName
  readonly wait: Wait | undefined
  /** The wall clock time at which the peer evaluates the schedule again. */
  readonly lookAgainAtMs?: number | undefined
}

const gatedPhases: ReadonlySet<Phase> = new Set<Phase>(['introducing', 'introduced', 'waiting', 'halted', 'forked'])

/**
 * Returns the gates that apply to a version in its current phase, including those that the peer has not reached yet (§1). `instar why`
 * shows them, and `instar member revoke --blocking` revokes the peers for which they wait.
 */
export function listApplicableGates(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  now: Now
): readonly NamedGate[] {
  const { version, phase, isUpdate, schedule } = progress
  const isCovered = !isUpdate && phase !== 'superseded' && version <= (state.walk?.to ?? 0)
  const step = isCovered ? state.lineage && findClassUpgrade(state.log, state.lineage, version) : undefined
  const isGated = step !== undefined || gatedPhases.has(phase) || isFailurePhase(phase)
  if (!isNotYetInstalled(state, progress) || (!isGated && phase !== 'rehearsing')) return []
  const gates: NamedGate[] = [
    { name: 'trust', wait: findTrustWait(state, version, now) },
    { name: 'health', wait: findHealthWait(state, version, now, progress) }
  ]
  const wave = findLoadingWaveWait(progress)
  if (!isGated) return wave === undefined ? gates : [...gates, { name: 'schedule', wait: wave }]
  const limit = isUpdate ? findGroupLimitWaitForInstarUpdate(state, now) : findGroupLimitWait(state, version, now)
  const wait = step === undefined ? findScheduleWait(state, progress, now) : findCatchUpWait(state, progress, step, now)
  // The peer evaluates no schedule for a version that has failed here.
  if (wait?.code === 'evaluating' && isFailurePhase(phase)) return [...gates, { name: 'limit', wait: limit }]
  // A schedule's decision lists only a sample of the peers that it waits for. List all of them, so that one command can revoke them.
  const isDecided = wait?.code === 'strategy' || wait?.code === 'failures'
  // The peer polls a busy program more often than it evaluates the schedule.
  const isPolled = wait?.code === 'busy' || wait?.code === 'settled'
  return [
    ...gates,
    { name: 'limit', wait: limit },
    {
      name: 'schedule',
      wait: isDecided ? { ...wait, peers: listPeersAwaitedBySchedule(state, progress, now) } : wait,
      lookAgainAtMs: isPolled ? undefined : schedule?.lookAgainAtMs
    }
  ]
}

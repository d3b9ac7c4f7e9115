import { evaluateGatesForLoadingCode, evaluateUpgradeGates, type NamedGate } from '../gates/all-gates.js'
import type { Now } from '../now.js'
import { isFailurePhase, type Phase } from '../phase.js'
import { createClosedGate } from '../state/gate.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { evaluateScheduleInMultiVersionUpgrade } from './upgrade/catch-up.js'
import { isNotYetInstalled } from '../state/roll-out-settings.js'

const gatedPhases: ReadonlySet<Phase> = new Set<Phase>(['introducing', 'introduced', 'waiting', 'halted', 'forked'])

/** Returns the gates that apply to a version in its current phase. `instar member revoke --blocking` revokes the peers for which these gates wait. */
export function listApplicableGates(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  now: Now
): readonly NamedGate[] {
  const { version, phase } = progress
  if (!isNotYetInstalled(state, progress)) return []
  const multiVersionGate = progress.isUpdate ? undefined : evaluateScheduleInMultiVersionUpgrade(state, progress, now)
  if (multiVersionGate !== undefined)
    return evaluateUpgradeGates(state, progress, now).map(gate =>
      gate.name === 'schedule' ? { ...gate, state: multiVersionGate } : gate
    )
  const wait = progress.loading?.wait
  const wave = wait && createClosedGate('schedule', '§2b', wait.reason, wait.waitsFor, { kind: wait.kind })
  if (phase === 'rehearsing')
    return evaluateGatesForLoadingCode(state, version, now).concat(wave ? { name: 'schedule', state: wave } : [])
  return gatedPhases.has(phase) || isFailurePhase(phase) ? evaluateUpgradeGates(state, progress, now) : []
}

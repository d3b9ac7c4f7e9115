import { gatesOf, loadingGates, type NamedGate } from '../gates/all-gates.js'
import type { Now } from '../now.js'
import { isFailurePhase, type Phase } from '../phase.js'
import { closed } from '../state/gate.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { walkGate } from './upgrade/catch-up.js'
import { isAhead } from '../state/terms.js'

const gatedPhases: ReadonlySet<Phase> = new Set<Phase>(['introducing', 'introduced', 'waiting', 'halted', 'forked'])

/** Returns the gates that apply to a version in its current phase. `instar member revoke --blocking` revokes the peers for which these gates wait. */
export function gatesInForce(state: Readonly<PeerState>, progress: VersionProgress, now: Now): readonly NamedGate[] {
  const { version, phase } = progress
  if (!isAhead(state, progress)) return []
  const inWalk = progress.isUpdate ? undefined : walkGate(state, progress, now)
  if (inWalk !== undefined)
    return gatesOf(state, progress, now).map(gate => (gate.name === 'schedule' ? { ...gate, state: inWalk } : gate))
  const wait = progress.loading?.wait
  const wave = wait && closed('schedule', '§2b', wait.reason, wait.waitsFor, { kind: wait.kind })
  if (phase === 'rehearsing')
    return loadingGates(state, version, now).concat(wave ? { name: 'schedule', state: wave } : [])
  return gatedPhases.has(phase) || isFailurePhase(phase) ? gatesOf(state, progress, now) : []
}

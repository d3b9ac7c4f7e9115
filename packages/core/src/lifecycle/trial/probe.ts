import { classAt } from '../../version-log/version-log.js'
import { readyProbeMethod } from '../../health/policy.js'
import { nextVersion } from '../../hosting/goal.js'
import { countProbe, isEvidence, type ProbeOutcome } from '../../health/judge.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import { nextEffectId, progressOf, wakeAtMono, type Turn } from '../../state/turn.js'
import { trialPolicy } from '../../state/policy.js'
import { judgingPolicy } from '../../state/terms.js'

/**
 * Sends the health probe that the descriptor defines (§15). The probe's target depends on the phase:
 *
 * - Before the upgrade, the probe calls the running version, so that existing problems are not blamed on the new version.
 * - During probation, once that baseline is known, the probe calls the new version's simulation object.
 * - During the trial, the probe calls the new version.
 *
 * For an update of Instar, it calls the running version before the restart and during the trial.
 */
export function driveProbes(turn: Turn): void {
  for (const progress of probed(turn)) maybeProbe(turn, progress)
}

function maybeProbe(turn: Turn, progress: VersionProgress): void {
  const { state, now } = turn
  const { lineage, host } = state
  if (lineage === undefined) return
  const { probe } = judgingPolicy(state, progress)
  if (probe === undefined || progress.probe.effect !== undefined) return
  if (host.status !== 'up' || host.switching !== undefined) return
  if (now.monoMs < progress.probe.nextMonoMs) {
    wakeAtMono(turn, progress.probe.nextMonoMs)
    return
  }
  const asked = probesSimulation(state, progress) ? progress.version : state.running
  const { className, revision } = classAt(state.log, lineage, asked)
  const { method, args } = probe
  const timeoutMs = probe.timeoutMs * state.config.timing.limitFactor
  progress.probe.effect = nextEffectId(turn)
  progress.probe.nextMonoMs = now.monoMs + probe.everyMs
  turn.effects.push({
    effect: 'probe',
    id: progress.probe.effect,
    version: asked,
    className,
    revision,
    method,
    args,
    timeoutMs
  })
}

/**
 * Returns the versions whose probes are sent now: the version on trial or else the next version, and an update of Instar that is rehearsed
 * or on trial.
 */
function probed({ state }: Turn): readonly VersionProgress[] {
  const updates = [...state.update.versions.values()].filter(each => each.phase === 'trial' || each.isRehearsed)
  const running = state.versions.get(state.running)
  if (running?.phase === 'trial') return [running, ...updates]
  const version = nextVersion(state)
  const next = version === undefined ? undefined : state.versions.get(version)
  const isProbed = next?.phase === 'probation' || next?.phase === 'introduced' || next?.phase === 'waiting'
  return isProbed ? [next, ...updates] : updates
}

function probesSimulation(state: PeerState, { version, phase, probe }: VersionProgress): boolean {
  // A `ready` check always goes to the running program.
  if (trialPolicy(state, version).probe?.method === readyProbeMethod) return false
  const isLoaded = state.host.plan?.future.some(({ revision }) => revision === version) === true
  return phase === 'probation' && probe.before !== undefined && isLoaded
}

/**
 * Whether the upgrade must wait for a probe of the running version. Without that baseline, a probe that fails in both versions would roll
 * back a harmless version. Any outcome ends the wait.
 */
export function lacksProbeBaseline(turn: Turn, progress: VersionProgress): boolean {
  const { state } = turn
  if (progress.probe.before !== undefined || state.host.status !== 'up' || !probed(turn).includes(progress))
    return false
  return judgingPolicy(state, progress).probe !== undefined
}

/**
 * A repair of a version on trial gets no baseline probe of its own. If that trial ignores the same probe, because the version before it
 * missed the probe too, the repair's trial also ignores it.
 */
export function inheritProbeBaseline({ state }: Turn, repair: number): void {
  const methodOf = (version: number) => trialPolicy(state, version).probe?.method
  const isIgnored = state.versions.get(state.running)?.trial?.missedBefore === true
  if (isIgnored && methodOf(repair) === methodOf(state.running)) progressOf(state, repair).probe.before = 'missed'
}

export function probeAnswered({ state }: Turn, progress: VersionProgress, outcome: ProbeOutcome): void {
  const { probe, trial, probation } = progress
  probe.effect = undefined
  const signals = trial ?? (probesSimulation(state, progress) ? probation : undefined)
  if (signals === undefined) probe.before ??= 'unknown'
  if (!isEvidence(outcome, trial !== undefined)) return
  if (signals === undefined) {
    probe.before = outcome.ok ? 'answered' : 'missed'
    probation.missedBefore = !outcome.ok
  } else countProbe(signals.probes, outcome)
}

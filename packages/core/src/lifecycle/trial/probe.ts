import { classAtVersion, readyProbeMethod } from '@instar/formats'
import { nextUpgradeVersion } from '../../hosting/goal.js'
import { isProbeConclusive, type ProbeOutcome, recordProbeOutcome } from '../../health/evaluate-health.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import { allocateEffectId, progressOf, wakeAtMonotonicTime, type StepContext } from '../../state/step-context.js'
import { resolveTrialHealthPolicy } from '../../state/policy.js'
import { resolveHealthPolicyForVersionOrUpdate } from '../../state/roll-out-settings.js'
import type { Wait } from '../../state/wait.js'

/**
 * Sends the health probe that the descriptor defines (§15). The probe's target depends on the phase:
 *
 * - Before the upgrade, the probe calls the running version, so that existing problems are not blamed on the new version.
 * - During probation, once that baseline is known, the probe calls the new version's simulation object.
 * - During the trial, the probe calls the new version.
 *
 * For an update of Instar, it calls the running version before the restart and during the trial.
 */
export function sendDueProbes(context: StepContext): void {
  for (const progress of listProbedVersions(context.state)) maybeProbe(context, progress)
}

function maybeProbe(context: StepContext, progress: VersionProgress): void {
  const { state, now } = context
  const { lineage, host } = state
  if (lineage === undefined) return
  const { probe } = resolveHealthPolicyForVersionOrUpdate(state, progress)
  if (probe === undefined || progress.probe.effect !== undefined) return
  if (host.status !== 'up' || host.switching !== undefined) return
  if (now.monoMs < progress.probe.nextMonoMs) {
    wakeAtMonotonicTime(context, progress.probe.nextMonoMs)
    return
  }
  const target = probesSimulation(state, progress) ? progress.version : state.running
  const { className, revision } = classAtVersion(state.log, lineage, target)
  const { method, args } = probe
  const timeoutMs = probe.timeoutMs * state.config.timing.limitFactor
  progress.probe.effect = allocateEffectId(context)
  progress.probe.nextMonoMs = now.monoMs + probe.everyMs
  context.effects.push({
    effect: 'probe',
    id: progress.probe.effect,
    version: target,
    className,
    revision,
    method,
    args,
    timeoutMs
  })
}

/**
 * Returns the versions that the peer probes now:
 *
 * - the service's version on trial, or the next version if there is no trial
 * - each update of Instar that has passed its rehearsal or is on trial
 */
function listProbedVersions(state: PeerState): readonly VersionProgress[] {
  const updates = [...state.update.versions.values()].filter(each => each.phase === 'trial' || each.isRehearsed)
  const running = state.versions.get(state.running)
  if (running?.phase === 'trial') return [running, ...updates]
  const version = nextUpgradeVersion(state)
  const next = version === undefined ? undefined : state.versions.get(version)
  const isProbed = next?.phase === 'probation' || next?.phase === 'introduced' || next?.phase === 'waiting'
  return isProbed ? [next, ...updates] : updates
}

function probesSimulation(state: PeerState, { version, phase, probe }: VersionProgress): boolean {
  // A `ready` check always goes to the running program, and never to a simulation object.
  if (resolveTrialHealthPolicy(state, version).probe?.method === readyProbeMethod) return false
  const isLoaded = state.host.plan?.future.some(({ revision }) => revision === version) === true
  return phase === 'probation' && probe.before !== undefined && isLoaded
}

/**
 * Returns the wait until the peer has probed the running version. Without that baseline, a probe that fails in both versions
 * would roll back a harmless version. The wait ends when the probe has finished, even if the probe has failed.
 */
export function findProbeBaselineWait(state: PeerState, progress: VersionProgress): Wait | undefined {
  const isMissing =
    progress.probe.before === undefined &&
    state.host.status === 'up' &&
    listProbedVersions(state).includes(progress) &&
    resolveHealthPolicyForVersionOrUpdate(state, progress).probe !== undefined
  return isMissing
    ? { code: 'asking', reason: 'it probes the running version first, to compare the two versions' }
    : undefined
}

/**
 * A trial ignores a probe that was already failing before the upgrade. A repair that replaces a version on trial cannot test that, because
 * it sends no probe before its upgrade. So the repair inherits the result: if the replaced trial ignores its probe, and the repair has the
 * same probe, the repair's trial ignores it too.
 */
export function inheritProbeBaseline({ state }: StepContext, repair: number): void {
  const methodOf = (version: number) => resolveTrialHealthPolicy(state, version).probe?.method
  const isIgnored = state.versions.get(state.running)?.trial?.missedBefore === true
  if (isIgnored && methodOf(repair) === methodOf(state.running)) progressOf(state, repair).probe.before = 'missed'
}

export function handleProbeResult({ state }: StepContext, progress: VersionProgress, outcome: ProbeOutcome): void {
  const { probe, trial, probation } = progress
  probe.effect = undefined
  const signals = trial ?? (probesSimulation(state, progress) ? probation : undefined)
  if (signals === undefined) probe.before ??= 'unknown'
  if (!isProbeConclusive(outcome, trial !== undefined)) return
  if (signals === undefined) {
    probe.before = outcome.ok ? 'answered' : 'missed'
    probation.missedBefore = !outcome.ok
  } else recordProbeOutcome(signals.probes, outcome)
}

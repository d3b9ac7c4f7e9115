import type { CallErrorCode } from '../../call/call-error.js'
import { classAt, upgradeAt } from '../../version-log/version-log.js'
import { healthPolicyOf } from '../../descriptor/health.js'
import { nextVersion } from '../host/goal.js'
import type { ProbeOutcome } from '../input.js'
import { isLeftOut } from '../introduce/leave-out.js'
import type { VersionProgress } from '../state.js'
import { nextEffectId, progressOf, wakeAtMono, type Turn } from '../turn.js'
import { trialPolicy } from './trial-policy.js'

/**
 * Sends the health probe that the descriptor defines (§15). The probe's target depends on the phase:
 *
 * - During probation, the probe calls the new version's simulation object. If that call crashes the host, the version is blamed (§2c).
 * - After probation, the probe calls the running version, so that existing problems are not blamed on the new version.
 * - During the trial, the probe calls the new version.
 */
export function driveProbes(turn: Turn): void {
  const { state, now } = turn
  const { lineage, host } = state
  const progress = probed(turn)
  if (lineage === undefined || progress === undefined) return
  const { probe } = healthPolicyOf(upgradeAt(state.log, lineage, progress.version))
  if (probe === undefined || progress.probe.effect !== undefined) return
  if (host.status !== 'up' || host.switching !== undefined) return noteSkippedProbe(progress)
  if (now.monoMs < progress.probe.nextMonoMs) {
    wakeAtMono(turn, progress.probe.nextMonoMs)
    return
  }
  const asked = progress.phase === 'probation' ? progress.version : state.running
  const { className, revision } = classAt(state.log, lineage, asked)
  const { method, args, timeoutMs } = probe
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

/** Returns the version whose health probe settings apply now: the version on trial, or else the next version. */
function probed({ state }: Turn): VersionProgress | undefined {
  const running = state.versions.get(state.running)
  if (running?.phase === 'trial') return running
  const version = nextVersion(state)
  const next = version === undefined ? undefined : state.versions.get(version)
  const isProbed =
    next?.phase === 'probation' ? !isLeftOut(next) : next?.phase === 'introduced' || next?.phase === 'waiting'
  return isProbed ? next : undefined
}

/** These errors come from the peer rather than the object, so they do not count as missed probes. */
const saysNothing: ReadonlySet<CallErrorCode> = new Set(['Upgrading', 'Busy', 'NotYet', 'Unreachable'])
/** These errors do not show that the old version is unhealthy. That version may just lack the probe's method or expect other arguments. */
const notComparable: ReadonlySet<CallErrorCode> = new Set(['UnknownMethod', 'InvalidInput', 'Disallowed'])

/**
 * Whether the upgrade must wait for a probe of the running version. Without that baseline, a probe that fails in both versions would roll
 * back a harmless version. Any outcome ends the wait, so that callers cannot extend it.
 */
export function lacksProbeBaseline(turn: Turn, progress: VersionProgress): boolean {
  const { state } = turn
  if (progress.probe.before !== undefined || state.host.status !== 'up' || probed(turn) !== progress) return false
  return trialPolicy(state, progress.version).probe !== undefined
}

/** A repair of a version on trial gets no baseline probe. If that trial ignores the same probe, the trial of the repair does so too. */
export function inheritProbeBaseline({ state }: Turn, repair: number): void {
  const methodOf = (version: number) => trialPolicy(state, version).probe?.method
  const isIgnored = state.versions.get(state.running)?.trial?.missedBefore === true
  if (isIgnored && methodOf(repair) === methodOf(state.running)) progressOf(state, repair).probe.before = 'missed'
}

/** A skipped probe might have succeeded, and a caller can cause the skip. So the misses around it do not prove a lasting fault. */
function noteSkippedProbe({ trial }: VersionProgress): void {
  if (trial !== undefined && trial.probes.missed > 0) trial.probes.isUncertain = true
}

export function probeAnswered(turn: Turn, progress: VersionProgress, outcome: ProbeOutcome): void {
  progress.probe.effect = undefined
  if (progress.phase === 'probation') return
  if (progress.version > turn.state.running) progress.probe.before ??= 'unknown'
  if (!outcome.ok && saysNothing.has(outcome.code)) return noteSkippedProbe(progress)
  const { trial } = progress
  if (progress.phase !== 'trial' || trial === undefined || progress.version !== turn.state.running) {
    if (progress.version <= turn.state.running) return
    // One caller can make a probe late. That must neither turn off the probes of the trial, nor turn them on.
    if (!outcome.ok && outcome.isUncertain === true) return
    progress.probe.before = outcome.ok ? 'answered' : notComparable.has(outcome.code) ? 'unsupported' : 'missed'
    return
  }
  if (outcome.ok) {
    trial.probes.missed = 0
    trial.probes.answered++
    return
  }
  // One late probe makes the whole series uncertain. Otherwise a caller could add misses to a single real one.
  trial.probes.isUncertain = outcome.isUncertain === true || (trial.probes.missed > 0 && trial.probes.isUncertain)
  trial.probes.missed++
  trial.probes.cause = outcome.cause
}

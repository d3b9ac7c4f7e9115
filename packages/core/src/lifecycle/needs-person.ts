// No wait is silent (promise C). A wait ends by itself, or an operator or a schedule has chosen it, or it needs a person. This file lists
// the waits of the third kind. The peer announces them, its status reports them, and `instar release` ends by naming them.
//
// A halt, a fork, a doubt and a failure at this peer are not listed, because announcements already show them.
import { limitGate } from '../gates/limit-gate.js'
import { isPaused } from '../gates/pause.js'
import { contactGate, downtimeGate, policyGate, settledGate } from '../gates/schedule-gate.js'
import { healthGate } from '../gates/health-gate.js'
import { hasErrorsWithoutVerdict } from '../health/judge.js'
import { nextVersion } from '../hosting/goal.js'
import { bundlesToRun, refusedVersion } from '../hosting/programs.js'
import { canRun } from '../descriptor/runtime.js'
import type { Now } from '../now.js'
import { isFailurePhase, isStopped, isSwitching } from '../phase.js'
import { isLive } from '../roster/entry.js'
import { trialPolicy } from '../state/policy.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { stepPlanOf } from '../state/step-record.js'
import { termsOf } from '../state/terms.js'
import { entryOf, updateAt, upgradeAt, type VersionLog } from '../version-log/version-log.js'
import { isWaived } from '../state/approval.js'

/** What a person can do about each kind of wait. Each text is a sentence without a full stop, for the operator of the waiting peer. */
const remedies = {
  trust: () => 'Renew the trust documents with `instar network renew`',
  failures: (version: number, repair: string) => `Release ${repair}, or go on with \`instar resume ${version}\``,
  documents: () => 'Connect the peer to a member that has the newest trust documents',
  contact: (version: number) => `Connect the peer to another member, or run \`instar peer approve ${version} --now\``,
  machine: () => 'Give the machine what it lacks',
  steps: (_: number, repair: string) => `Release ${repair} that has or reads that step`,
  database: () => 'Bring its database back; the peer then goes on by itself',
  config: () => 'Set the values with `instar service config --set`',
  download: (version: number) =>
    `Give the code of version ${version} to the peer with \`instar peer add-bundle <path>\``,
  rehearsal: () => 'Remove the cause; the peer then tries again by itself',
  attempt: (_: number, repair: string) => `Remove the cause, or release ${repair}; the peer keeps trying`,
  schedule: (version: number, repair: string) =>
    `Choose another schedule and release ${repair}, or run \`instar peer approve ${version} --now\``,
  pause: (version: number) => `Allow the pause with \`instar peer approve ${version}\``,
  settled: (version: number) =>
    `Let the program finish its work, or interrupt it with \`instar peer approve ${version} --now\``,
  window: () => 'Set other windows with `instar peer policy windows`',
  group: () => 'Bring the missing members of its group back, or take them out with `instar member group`',
  verdict: (version: number) =>
    `Keep the version with \`instar peer approve ${version}\`, or roll it back with \`instar halt --local ${version}\``
} satisfies Record<string, (version: number, repair: string) => string>

/** The kind of a wait that needs a person. */
export type PersonNeeded = keyof typeof remedies

/** Returns the remedy for an announced kind of wait. A later release may announce a kind that this one does not know. */
export function remedyWords(kind: string, log: VersionLog, version: number): string {
  if (!Object.hasOwn(remedies, kind)) return 'Run `instar status` for the remedy'
  // A plain release does not supersede a version that only waits, and would wait behind it.
  const repair = updateAt(log, version) ? 'another update' : `a repair with \`--supersedes ${version}\``
  return remedies[kind as PersonNeeded](version, repair)
}

/** Returns why the trial or the next version of this peer cannot go on without a person. Undefined for any other version. */
export function personNeededFor(state: PeerState, progress: VersionProgress, now: Now): PersonNeeded | undefined {
  const { version, phase, trial } = progress
  if (phase === 'trial' && trial !== undefined)
    return (
      neededByNetwork(state, progress, now) ??
      (trial.outage === undefined ? neededByHost(state) : neededByOutage(trial.outage.sinceMonoMs, now)) ??
      (hasErrorsWithoutVerdict(trial, trialPolicy(state, version)) && !isWaived(progress, 'health')
        ? 'verdict'
        : undefined)
    )
  if (version !== nextVersion(state) || isStopped(phase) || isFailurePhase(phase) || isSwitching(phase))
    return undefined
  return (
    neededByMachine(state, progress, now) ?? neededByNetwork(state, progress, now) ?? neededByGate(state, progress, now)
  )
}

/** Like {@link personNeededFor}, for an update of Instar. Its trial ends by itself. */
export function personNeededForUpdate(state: PeerState, version: number, now: Now): PersonNeeded | undefined {
  const progress = state.update.versions.get(version)
  const archive = updateAt(state.log, version)?.files[state.config.updates?.platform ?? '']
  if (progress?.phase === 'fetching') return isStalled(state, archive ?? '', now) ? 'download' : undefined
  if (progress?.phase !== 'waiting') return undefined
  if (progress.attempt > 1 && progress.cause !== undefined) return 'attempt'
  return neededByNetwork(state, progress, now) ?? neededByGate(state, progress, now)
}

function neededByNetwork(state: PeerState, progress: VersionProgress, now: Now): PersonNeeded | undefined {
  if (now.wallMs >= state.freshUntilMs) return 'trust'
  if (isPaused(state, progress, now)) return 'failures'
  return healthGate(state, progress.version, now).open ? undefined : 'documents'
}

function neededByHost({ host }: PeerState): PersonNeeded | undefined {
  return host.status === 'down' && host.failures > 1 ? 'attempt' : undefined
}

/** A database that restarts comes back by itself, so a short outage needs no person. */
const outageMsMax = 60_000

function neededByOutage(sinceMonoMs: number, now: Now): PersonNeeded | undefined {
  return now.monoMs - sinceMonoMs > outageMsMax ? 'database' : undefined
}

/** A download ends after 20 seconds without a byte. So one that has run for longer than this is making progress. */
const stalledDownloadMs = 25_000

function isStalled({ bundles }: PeerState, bundle: string, now: Now): boolean {
  const { attempt = 0, retryMonoMs = 0 } = bundles.get(bundle) ?? {}
  return attempt > 1 && now.monoMs < retryMonoMs + stalledDownloadMs
}

/** One failed attempt needs no person, because the peer retries. */
function neededByMachine(state: PeerState, progress: VersionProgress, now: Now): PersonNeeded | undefined {
  const { log, lineage, config } = state
  const { version, phase, attempt, rehearsal } = progress
  const canRunHere = canRun(entryOf(log, version).descriptor.runtime, config.instar)
  if (stepPlanOf(state, version)?.obstacle !== undefined) return 'steps'
  if (!canRunHere || progress.lack !== undefined || refusedVersion(state)?.version === version) return 'machine'
  if (progress.neededConfig !== undefined) return 'config'
  const upgrade = lineage && upgradeAt(log, lineage, version)
  if (upgrade !== undefined && bundlesToRun(state, upgrade).some(id => isStalled(state, id, now))) return 'download'
  if ((phase === 'rehearsing' && attempt > 1) || (rehearsal.cause !== undefined && rehearsal.attempt > 1))
    return 'rehearsal'
  if (attempt > 1) return 'attempt'
  // A crash loop needs no person here, because the peer then upgrades without a running host.
  return state.host.loopCrashes > 0 ? undefined : neededByHost(state)
}

/** A job ends by itself, but a wrong check never passes. The peer cannot know which it is, so it reports a long wait. */
function isBusyForLong(state: PeerState, progress: VersionProgress, now: Now): boolean {
  const busyMs = now.monoMs - (state.settled.busySinceMonoMs ?? Infinity)
  return busyMs >= state.config.timing.introduceGraceMs && !settledGate(state, progress, now).open
}

function neededByGate(state: PeerState, progress: VersionProgress, now: Now): PersonNeeded | undefined {
  const { version, phase, isUpdate } = progress
  const schedule = termsOf(state, progress)?.schedule
  if (schedule === undefined || (phase !== 'introduced' && phase !== 'waiting')) return undefined
  const policy = policyGate(state, progress, schedule, now)
  if (!policy.open) return policy.cause.kind === 'time' && policy.cause.untilMs === undefined ? 'window' : undefined
  if (!downtimeGate(state, progress).open) return 'pause'
  if (isBusyForLong(state, progress, now)) return 'settled'
  if (!contactGate(state, progress, now).open) return 'contact'
  if ((progress.schedule?.failuresCount ?? 0) > 1) return 'schedule'
  const limit = limitGate(state, isUpdate ? 'restart' : version, now)
  const isMissing = (peer: string): boolean => {
    const entry = state.roster.get(peer)
    return entry === undefined || !isLive(entry) || entry.announcement.slot?.standing === 'behind'
  }
  return !limit.open && [...limit.waitsFor].some(isMissing) ? 'group' : undefined
}

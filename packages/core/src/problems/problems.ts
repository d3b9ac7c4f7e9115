// Finds the problems that keep a version from advancing. Every wait is reported as a problem, except for waits that end by themselves and
// waits that an operator or a schedule has chosen (promise C of docs/internals/rules.md). Gates, operator commands, announcements, the
// status and `instar release` all use these records. `advice.ts` has their messages.

import { reportsFailure, type Announcement } from '../announcement/announcement.js'
import { satisfiesInstarRequirement } from '../descriptor/runtime.js'
import { evaluateHealthGate, isRollOutPaused } from '../gates/health-gate.js'
import { evaluateGroupLimitGate } from '../gates/limit-gate.js'
import {
  evaluateConnectivityGate,
  evaluateDowntimeGate,
  evaluateOperatorPolicyGate,
  evaluateProgramSettledGate,
  isSwitchBlockedLocally
} from '../gates/schedule-gate.js'
import { describeCrashLoop, detectCrashLoop } from '../health/crashes.js'
import { hasManyErrorsButTooFewCalls } from '../health/evaluate-health.js'
import { hasAbandonedRollback, nextUpgradeVersion } from '../hosting/goal.js'
import {
  findFailureAfterCommit,
  findInconclusiveReason,
  hasRehearsalFoundDataLoss,
  hasRehearsalFoundRegression,
  shouldAnnounceRehearsalRegression
} from '../hosting/monitored-version.js'
import { findFaultThatRetiredVersion, findSimulationFault } from '../hosting/past-failures.js'
import { findUnavailableBundle, findUnrunnableVersion, listRequiredBundles } from '../hosting/programs.js'
import type { Now } from '../now.js'
import { describePhase, isFailurePhase, isStoppedPhase, isSwitchingPhase } from '../phase.js'
import { reasonCodeOf } from '../reason.js'
import { isLive } from '../roster/entry.js'
import { isCheckWaivedByOperator, type PeerState, type VersionProgress } from '../state/state.js'
import { resolveTrialHealthPolicy } from '../state/policy.js'
import { planMigrationStepsForPeer } from '../state/applied-migration-steps.js'
import { findHaltOrFork, findReasonNotToLoadCode } from '../state/stop.js'
import { findRollOutSettings, isNotYetInstalled } from '../state/roll-out-settings.js'
import { serviceTraitsOf } from '../service-traits.js'
import { classAtVersion, findClassUpgrade, findInstarUpdate, versionEntryOf } from '../version-log/version-log.js'
import { isLocalBlockerCode, isWaitCode, type Problem, type ProblemCode } from './advice.js'

type OptionalProblem = Omit<Problem, 'version'> | undefined

/** Lists the problems that keep versions of the service, or updates of Instar, from advancing at this peer. */
export function listLocalProblems(state: PeerState, now: Now): Problem[] {
  const bad = findFailureAfterCommit(state)
  const updates = state.config.updates === undefined ? [] : [...state.update.versions.values()]
  // An update of Instar no longer matters once the peer has begun to install a later update.
  const begun = updates.filter(({ phase }) => phase !== 'known' && !isStoppedPhase(phase))
  const current = updates.filter(({ version }) => begun.every(each => each.version <= version))
  return [
    ...findCrashProblems(state, now),
    ...findOldVersionProblems(state, now),
    ...(bad === undefined ? [] : [{ code: 'failsCalls', ...bad } as const]),
    ...[...state.versions.values(), ...current].flatMap(progress => {
      const { version, phase } = progress
      const found = [
        findFailureOrInconclusive(state, progress),
        findLeftOutProblem(state, progress),
        ...listWaits(state, progress, now)
      ]
      return found.flatMap(each => (each === undefined ? [] : { ...each, version, phase }))
    })
  ]
}

/** Returns the code of the first problem that blocks a version until a person acts. The peer announces this code in the field `needs`. */
export function findProblemNeedingIntervention(
  state: PeerState,
  progress: VersionProgress,
  now: Now
): ProblemCode | undefined {
  return listWaits(state, progress, now).find(each => each !== undefined && !each.endsByItself)?.code
}

/** Returns the problems that a peer has announced for a version, in this order: a failure, an inconclusive result, a wait. */
export function listAnnouncedProblems(
  announced: Omit<Announcement['versions'][number], 'chainId' | 'wait'>
): Problem[] {
  const { version, phase, reason, doubt, needs } = announced
  const problems: Problem[] = []
  if (reportsFailure(announced))
    problems.push({ code: 'failed', version, phase, cause: reason ?? describePhase(phase) })
  if (doubt !== undefined) problems.push({ code: classifyInconclusive(announced), version, cause: doubt })
  if (needs !== undefined) problems.push({ code: isWaitCode(needs) ? needs : 'unknown', version, phase, cause: reason })
  return problems
}

/**
 * Whether a local cause, such as a full disk or a hold, keeps this peer from upgrading to a version. The peer announces this, so that other
 * peers do not wait for it.
 */
export function isUpgradeBlockedLocally(state: PeerState, version: number, now: Now): boolean {
  if (version <= state.running || version > state.log.length) return false
  if ((findUnrunnableVersion(state)?.version ?? Infinity) <= version) return true
  return [...state.versions.values()].some(each => {
    if (each.version <= state.running || each.version > version || each.phase === 'superseded') return false
    if (isFailurePhase(each.phase)) return each.version < version || each.hasFailedEarly
    if (findReasonNotToLoadCode(state, each.version) !== undefined || each.isBuildSlow) return true
    const wait = findMachineWait(state, each, now)
    if (wait !== undefined && isLocalBlockerCode(wait.code)) return true
    // Do not report this peer as blocked if its rehearsal has found much worse responses or a loss of data in this version. Other peers do
    // not wait for a blocked peer, but here they should wait, as they do for an inconclusive trial.
    if (findInconclusiveReason(each) !== undefined)
      return !shouldAnnounceRehearsalRegression(state, each) || each.version < version
    // The operator's hold blocks only the switch, so the peer counts as blocked only once it is ready to switch. Before that, a peer on
    // hold still loads and serves the version, and other peers must wait for that.
    return each.version === version && isReadyToUpgrade(each) && isSwitchBlockedLocally(state, each, now)
  })
}

/** Returns the problem code for a version whose rehearsal or trial is inconclusive. */
export function toInconclusiveProblemCode(progress: VersionProgress): ProblemCode {
  return classifyInconclusive({
    phase: progress.phase,
    isCaught: hasRehearsalFoundRegression(progress),
    losesData: hasRehearsalFoundDataLoss(progress)
  })
}

function classifyInconclusive(
  marks: Pick<VersionProgress, 'phase'> & Partial<Record<'isCaught' | 'losesData', boolean | undefined>>
): ProblemCode {
  if (marks.losesData === true) return 'losesData'
  if (marks.isCaught === true) return 'caught'
  return marks.phase === 'trial' ? 'inconclusiveTrial' : 'inconclusiveRehearsal'
}

/** Whether the peer is ready for a version, and has not yet begun to upgrade to it. */
export function isReadyToUpgrade({ phase }: VersionProgress): boolean {
  return phase === 'introduced' || phase === 'waiting'
}

function findCrashProblems(state: PeerState, now: Now): Problem[] {
  const { log, lineage, running: version, joinedAt } = state
  const loop = detectCrashLoop(state, now.monoMs)
  if (loop === undefined) return []
  const phase = state.versions.get(version)?.phase === 'trial' ? 'trial' : 'committed'
  const mayBeAdopted =
    version === joinedAt && serviceTraitsOf(lineage && classAtVersion(log, lineage, version).upgrade).takesSnapshot
  return [{ code: mayBeAdopted ? 'firstVersionCrashes' : 'crashLoop', version, phase, cause: describeCrashLoop(loop) }]
}

function findOldVersionProblems(state: PeerState, now: Now): Problem[] {
  const failing = [...state.quiet.keys()].flatMap((version): Problem[] => {
    const fault = findSimulationFault(state, version, now)
    return fault === undefined ? [] : [{ code: 'simulationFails', version, cause: fault.cause }]
  })
  // Several versions may have been retired after a failure. Report only the newest, because versions retire in order.
  const version = Math.max(0, ...[...state.versions.keys()].filter(each => findFaultThatRetiredVersion(state, each)))
  const cause = findFaultThatRetiredVersion(state, version)
  return cause === undefined ? failing : [...failing, { code: 'retiredAfterFailure', version, cause }]
}

function findFailureOrInconclusive(state: PeerState, progress: VersionProgress): OptionalProblem {
  const { version, phase, cause = 'no cause is known', reason, attempt, trial, isUpdate } = progress
  if (isFailurePhase(phase)) return { code: 'failed', cause }
  if (phase === 'rollingBack' && !isUpdate && (attempt > 0 || reasonCodeOf(reason) === 'rollbackFailed')) {
    const endsByItself = !hasAbandonedRollback(state)
    return { code: endsByItself ? 'rollbackFailed' : 'rollbackGivenUp', cause: reason ?? cause, endsByItself }
  }
  if (phase === 'trial' && trial?.failure !== undefined) return { code: 'trialFailed', cause: trial.failure }
  const doubt = findInconclusiveReason(progress)
  // Do not report an inconclusive rehearsal of a halted or forked version. Whatever the operator decided about the rehearsal, the version
  // would stay stopped.
  if (doubt === undefined || (phase !== 'trial' && findHaltOrFork(state, version) !== undefined)) return undefined
  return { code: toInconclusiveProblemCode(progress), cause: doubt }
}

function findLeftOutProblem({ running }: PeerState, { version, leftOut }: VersionProgress): OptionalProblem {
  if (version <= running || leftOut !== 'untilUpgrade') return undefined
  return { code: 'leftOut', cause: 'its simulation object keeps failing', endsByItself: true }
}

/**
 * Returns what a version is waiting for, in the order in which a person must resolve these problems. The list is empty during the trial of
 * an update of Instar, because such a trial always ends by itself.
 */
function listWaits(state: PeerState, progress: VersionProgress, now: Now): OptionalProblem[] {
  const { version, phase, isUpdate } = progress
  if (phase === 'trial')
    return isUpdate ? [] : [findNetworkWait(state, progress, now), findTrialWait(state, progress, now)]
  if (!isNotYetInstalled(state, progress) || isStoppedPhase(phase) || isFailurePhase(phase) || isSwitchingPhase(phase))
    return []
  // Report no waits for a halted version, because resolving them would not let the version continue. Also report none for a version that is
  // not in the log yet. Such a version can get here because the journal contains an operator's command for it.
  if (state.halted.has(version) || version > state.log.length) return []
  const machine = isUpdate ? findUpdateWait(state, progress, now) : findMachineWait(state, progress, now)
  if (isUpdate ? phase !== 'waiting' : version !== nextUpgradeVersion(state)) return [machine]
  // A crash loop of the host is not reported as a wait, because the peer can upgrade without a running host.
  const own = isUpdate
    ? [machine]
    : [findCannotRunWait(state, version), machine, state.host.loopCrashes > 0 ? undefined : findHostWait(state)]
  const isGateNext = own.every(each => each === undefined || each.endsByItself)
  return [
    ...own,
    findNetworkWait(state, progress, now) ?? (isGateNext ? findGateWait(state, progress, now) : undefined)
  ]
}

function findNetworkWait(state: PeerState, progress: VersionProgress, now: Now): OptionalProblem {
  if (now.wallMs >= state.freshUntilMs) return { code: 'trust' }
  // Only an update of Instar needs the field `cause` here. For a version of the service, the status names the peers at which the version
  // has failed instead.
  if (isRollOutPaused(state, progress, now)) return { code: 'failures', cause: progress.isUpdate && progress.reason }
  const gate = evaluateHealthGate(state, progress.version, now)
  return gate.open ? undefined : { code: 'documents', cause: gate.why }
}

function findHostWait({ host }: PeerState): OptionalProblem {
  return host.status === 'down' && host.failures > 1 ? { code: 'attempt' } : undefined
}

/** A database outage needs a person only after this time. A shorter outage is probably a restart, which ends by itself. */
const outageMsMax = 60_000

function findTrialWait(state: PeerState, progress: VersionProgress, now: Now): OptionalProblem {
  const { version, trial, reason } = progress
  if (trial === undefined) return undefined
  const { outage } = trial
  if (outage !== undefined)
    return { code: 'database', cause: outage.silent, endsByItself: now.monoMs - outage.sinceMonoMs <= outageMsMax }
  const lacksVerdict =
    hasManyErrorsButTooFewCalls(trial, resolveTrialHealthPolicy(state, version)) &&
    !isCheckWaivedByOperator(progress, 'health')
  return findHostWait(state) ?? (lacksVerdict ? { code: 'verdict', cause: reason } : undefined)
}

/**
 * A download is aborted after 20 seconds without data. So an attempt that has run for longer than this limit must be receiving data, and is
 * not stalled.
 */
const stalledDownloadMs = 25_000

function isDownloadStalled({ bundles }: PeerState, bundle: string, now: Now): boolean {
  const { attempt = 0, retryMonoMs = 0 } = bundles.get(bundle) ?? {}
  return attempt > 1 && now.monoMs < retryMonoMs + stalledDownloadMs
}

function findCannotRunWait(state: PeerState, version: number): OptionalProblem {
  const cause = planMigrationStepsForPeer(state, version)?.obstacle
  if (cause !== undefined) return { code: 'steps', cause }
  const canRunHere = satisfiesInstarRequirement(
    versionEntryOf(state.log, version).descriptor.runtime,
    state.config.instar
  )
  return canRunHere && findUnrunnableVersion(state)?.version !== version ? undefined : { code: 'machine' }
}

/**
 * Returns the local problem that makes a version wait, such as missing resources or a failing download. A single failed attempt needs no
 * action from a person, because the peer retries.
 */
function findMachineWait(state: PeerState, progress: VersionProgress, now: Now): OptionalProblem {
  const { version, phase, attempt, rehearsal, lack, neededConfig, reason, cause } = progress
  const lost = state.lostCode?.bundle
  if (lost !== undefined && (state.bundles.get(lost)?.attempt ?? 0) > 0)
    return { code: 'lostCode', endsByItself: !isDownloadStalled(state, lost, now) }
  const upgrade = state.lineage && findClassUpgrade(state.log, state.lineage, version)
  const isUnavailable = upgrade !== undefined && findUnavailableBundle(state, upgrade) !== undefined
  // Test for a stalled download first. A missing bundle also appears as a shortage of the machine below, but the advice for a shortage
  // would not help.
  if (isUnavailable && listRequiredBundles(state, upgrade).some(id => isDownloadStalled(state, id, now)))
    return { code: 'download', endsByItself: false }
  if (lack !== undefined) return { code: 'machine', cause: lack.words }
  if (neededConfig !== undefined) return { code: 'config', cause: neededConfig }
  if (isUnavailable && phase === 'fetching') return { code: 'download', endsByItself: true }
  const failsOnCopy = isReadyToUpgrade(progress) && rehearsal.cause !== undefined && rehearsal.attempt > 1
  if (failsOnCopy || (phase === 'rehearsing' && attempt > 1))
    return { code: 'rehearsal', cause: reason ?? 'no cause is known' }
  const last = phase === 'waiting' ? cause : undefined
  return last !== undefined || attempt > 1 ? { code: 'attempt', cause: last, endsByItself: attempt <= 1 } : undefined
}

function findUpdateWait(
  state: PeerState,
  { version, phase, attempt, cause }: VersionProgress,
  now: Now
): OptionalProblem {
  const archive = findInstarUpdate(state.log, version)?.files[state.config.updates?.platform ?? '']
  if (phase === 'fetching' && isDownloadStalled(state, archive ?? '', now)) return { code: 'download' }
  return phase === 'waiting' && cause ? { code: 'attempt', cause, endsByItself: attempt <= 1 } : undefined
}

function findGateWait(state: PeerState, progress: VersionProgress, now: Now): OptionalProblem {
  const { version, isUpdate, reason: cause = 'no cause is known' } = progress
  const schedule = findRollOutSettings(state, progress)?.schedule
  if (schedule === undefined || !isReadyToUpgrade(progress)) return undefined
  const policy = evaluateOperatorPolicyGate(state, progress, schedule, now)
  if (!policy.open)
    return policy.cause.kind === 'time' && policy.cause.untilMs === undefined ? { code: 'window', cause } : undefined
  if (!evaluateDowntimeGate(state, progress).open) return { code: 'pause', cause }
  // The `settled` check fails while the program runs a job, which ends by itself. But a faulty check fails for ever. The peer cannot tell
  // the two apart, so it reports only a long wait.
  const busyMs = now.monoMs - (state.settled.busySinceMonoMs ?? Infinity)
  if (busyMs >= state.config.timing.introduceGraceMs && !evaluateProgramSettledGate(state, progress, now).open)
    return { code: 'settled', cause }
  const contact = evaluateConnectivityGate(state, progress, now)
  if (!contact.open) return { code: contact.rule === 'R21' ? 'lapsed' : 'contact' }
  if ((progress.schedule?.failuresCount ?? 0) > 1) return { code: 'schedule', cause }
  const limit = evaluateGroupLimitGate(state, isUpdate ? 'restart' : version, now)
  const isMissing = (peer: string): boolean => {
    const entry = state.roster.get(peer)
    return entry === undefined || !isLive(entry) || entry.announcement.slot?.standing === 'behind'
  }
  return !limit.open && [...limit.waitsFor].some(isMissing) ? { code: 'group' } : undefined
}

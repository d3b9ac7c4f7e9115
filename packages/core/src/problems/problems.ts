// Finds the problems that keep a version from advancing. Every wait is reported as a problem, unless it ends by itself, or an operator or a
// schedule has chosen it (promise C of docs/internals/rules.md). Gates, operator commands, announcements, the status and `instar release`
// all use these records. `advice.ts` has their messages.

import { reportsFailure, type Announcement } from '../announcement/announcement.js'
import { canRun } from '../descriptor/runtime.js'
import { healthGate, isPaused } from '../gates/health-gate.js'
import { limitGate } from '../gates/limit-gate.js'
import { cannotTakeTurn, contactGate, downtimeGate, policyGate, settledGate } from '../gates/schedule-gate.js'
import { crashLoopOf, crashLoopWords } from '../health/crashes.js'
import { hasErrorsWithoutVerdict } from '../health/judge.js'
import { isRollbackRefused, nextVersion } from '../hosting/goal.js'
import { badVerdictOf, isCaught, isCaughtForOthers, losesData, whyInconclusive } from '../hosting/judged-version.js'
import { findRetirementFault, findSimulationFault } from '../hosting/past-failures.js'
import { bundlesToRun, refusedVersion, unavailableBundle } from '../hosting/programs.js'
import type { Now } from '../now.js'
import { isFailurePhase, isStopped, isSwitching, phaseWords } from '../phase.js'
import { reasonCodeOf } from '../reason.js'
import { isLive } from '../roster/entry.js'
import { isWaived, type PeerState, type VersionProgress } from '../state/state.js'
import { trialPolicy } from '../state/policy.js'
import { stepPlanOf } from '../state/step-record.js'
import { haltOrForkOf, keptOutReason } from '../state/stop.js'
import { isAhead, termsOf } from '../state/terms.js'
import { traitsOf } from '../traits.js'
import { classAt, entryOf, updateAt, upgradeAt } from '../version-log/version-log.js'
import { isBlocking, isWait, type Problem, type ProblemCode } from './advice.js'

type Found = Omit<Problem, 'version'> | undefined

/** Lists the problems that keep versions of the service, or updates of Instar, from advancing at this peer. */
export function problemsHere(state: PeerState, now: Now): Problem[] {
  const bad = badVerdictOf(state)
  const updates = state.config.updates === undefined ? [] : [...state.update.versions.values()]
  // An update no longer matters once the peer has begun a later one.
  const begun = updates.filter(({ phase }) => phase !== 'known' && !isStopped(phase))
  const current = updates.filter(({ version }) => begun.every(each => each.version <= version))
  return [
    ...crashProblems(state, now),
    ...findOldVersionProblems(state, now),
    ...(bad === undefined ? [] : [{ code: 'failsCalls', ...bad } as const]),
    ...[...state.versions.values(), ...current].flatMap(progress => {
      const { version, phase } = progress
      const found = [troubleOf(state, progress), leftOutOf(state, progress), ...waitsOf(state, progress, now)]
      return found.flatMap(each => (each === undefined ? [] : { ...each, version, phase }))
    })
  ]
}

/** Returns the code of a version's first wait that only a person can end. The peer announces this code in the field `needs`. */
export function announcedNeed(state: PeerState, progress: VersionProgress, now: Now): ProblemCode | undefined {
  return waitsOf(state, progress, now).find(each => each !== undefined && !each.endsByItself)?.code
}

/** Reads the problems of a version from a peer's announcement. A failure comes before an inconclusive result, and an inconclusive result before a wait. */
export function announcedProblems(announced: Omit<Announcement['versions'][number], 'chainId' | 'wait'>): Problem[] {
  const { version, phase, reason, doubt, needs } = announced
  const problems: Problem[] = []
  if (reportsFailure(announced)) problems.push({ code: 'failed', version, phase, cause: reason ?? phaseWords(phase) })
  if (doubt !== undefined) problems.push({ code: classifyInconclusive(announced), version, cause: doubt })
  if (needs !== undefined) problems.push({ code: isWait(needs) ? needs : 'unknown', version, phase, cause: reason })
  return problems
}

/**
 * Whether a local cause, such as a full disk or a hold, keeps this peer from upgrading to a version. The peer announces this, so that other
 * peers do not wait for it.
 */
export function isBlockedHere(state: PeerState, version: number, now: Now): boolean {
  if (version <= state.running || version > state.log.length) return false
  if ((refusedVersion(state)?.version ?? Infinity) <= version) return true
  return [...state.versions.values()].some(each => {
    if (each.version <= state.running || each.version > version || each.phase === 'superseded') return false
    if (isFailurePhase(each.phase)) return each.version < version || each.hasFailedEarly
    if (keptOutReason(state, each.version) !== undefined || each.isBuildSlow) return true
    const wait = machineWait(state, each, now)
    if (wait !== undefined && isBlocking(wait.code)) return true
    // If the replay or the count has caught this version, the peer does not count as blocked. Later peers then keep waiting for it, as they
    // do for an inconclusive trial.
    if (whyInconclusive(each) !== undefined) return !isCaughtForOthers(state, each) || each.version < version
    // A peer on hold counts as blocked only after it has introduced the version. It still serves the version, and other peers must wait
    // until it does.
    return each.version === version && isReady(each) && cannotTakeTurn(state, each, now)
  })
}

/** Returns the problem code for a version whose rehearsal or trial is inconclusive. */
export function inconclusiveCode(progress: VersionProgress): ProblemCode {
  return classifyInconclusive({ phase: progress.phase, isCaught: isCaught(progress), losesData: losesData(progress) })
}

function classifyInconclusive(
  marks: Pick<VersionProgress, 'phase'> & Partial<Record<'isCaught' | 'losesData', boolean | undefined>>
): ProblemCode {
  if (marks.losesData === true) return 'losesData'
  if (marks.isCaught === true) return 'caught'
  return marks.phase === 'trial' ? 'inconclusiveTrial' : 'inconclusiveRehearsal'
}

/** Whether a version is introduced, and its upgrade has not begun. */
export function isReady({ phase }: VersionProgress): boolean {
  return phase === 'introduced' || phase === 'waiting'
}

function crashProblems(state: PeerState, now: Now): Problem[] {
  const { log, lineage, running: version, joinedAt } = state
  const loop = crashLoopOf(state, now.monoMs)
  if (loop === undefined) return []
  const phase = state.versions.get(version)?.phase === 'trial' ? 'trial' : 'committed'
  const mayBeAdopted = version === joinedAt && traitsOf(lineage && classAt(log, lineage, version).upgrade).takesSnapshot
  return [{ code: mayBeAdopted ? 'firstVersionCrashes' : 'crashLoop', version, phase, cause: crashLoopWords(loop) }]
}

function findOldVersionProblems(state: PeerState, now: Now): Problem[] {
  const failing = [...state.quiet.keys()].flatMap((version): Problem[] => {
    const fault = findSimulationFault(state, version, now)
    return fault === undefined ? [] : [{ code: 'simulationFails', version, cause: fault.cause }]
  })
  // Versions retire in order, so it is enough to report the newest one that was retired after a failure.
  const version = Math.max(0, ...[...state.versions.keys()].filter(each => findRetirementFault(state, each)))
  const cause = findRetirementFault(state, version)
  return cause === undefined ? failing : [...failing, { code: 'retiredAfterFailure', version, cause }]
}

function troubleOf(state: PeerState, progress: VersionProgress): Found {
  const { version, phase, cause = 'no cause is known', reason, attempt, trial, isUpdate } = progress
  if (isFailurePhase(phase)) return { code: 'failed', cause }
  if (phase === 'rollingBack' && !isUpdate && (attempt > 0 || reasonCodeOf(reason) === 'rollbackFailed')) {
    const endsByItself = !isRollbackRefused(state)
    return { code: endsByItself ? 'rollbackFailed' : 'rollbackGivenUp', cause: reason ?? cause, endsByItself }
  }
  if (phase === 'trial' && trial?.failure !== undefined) return { code: 'trialFailed', cause: trial.failure }
  const doubt = whyInconclusive(progress)
  // Do not report an inconclusive rehearsal of a halted or forked version, because no decision of the operator would let it continue.
  if (doubt === undefined || (phase !== 'trial' && haltOrForkOf(state, version) !== undefined)) return undefined
  return { code: inconclusiveCode(progress), cause: doubt }
}

function leftOutOf({ running }: PeerState, { version, leftOut }: VersionProgress): Found {
  if (version <= running || leftOut !== 'untilUpgrade') return undefined
  return { code: 'leftOut', cause: 'its simulation object keeps failing', endsByItself: true }
}

/**
 * Returns the waits of a version, in the order in which a person must resolve them. The trial of an update of Instar has none, because it
 * always ends by itself.
 */
function waitsOf(state: PeerState, progress: VersionProgress, now: Now): Found[] {
  const { version, phase, isUpdate } = progress
  if (phase === 'trial') return isUpdate ? [] : [networkWait(state, progress, now), trialWait(state, progress, now)]
  if (!isAhead(state, progress) || isStopped(phase) || isFailurePhase(phase) || isSwitching(phase)) return []
  // Report no waits for a halted version, because resolving them would not let it continue. Also skip a version that the log lacks, which
  // happens if the journal has an operator's command for it.
  if (state.halted.has(version) || version > state.log.length) return []
  const machine = isUpdate ? updateWait(state, progress, now) : machineWait(state, progress, now)
  if (isUpdate ? phase !== 'waiting' : version !== nextVersion(state)) return [machine]
  // A crash loop of the host is not reported as a wait, because the peer can upgrade without a running host.
  const own = isUpdate
    ? [machine]
    : [refusalWait(state, version), machine, state.host.loopCrashes > 0 ? undefined : hostWait(state)]
  const isGateNext = own.every(each => each === undefined || each.endsByItself)
  return [...own, networkWait(state, progress, now) ?? (isGateNext ? gateWait(state, progress, now) : undefined)]
}

function networkWait(state: PeerState, progress: VersionProgress, now: Now): Found {
  if (now.wallMs >= state.freshUntilMs) return { code: 'trust' }
  // Only an update of Instar needs a cause here. For a version of the service, the status names the failed peers instead.
  if (isPaused(state, progress, now)) return { code: 'failures', cause: progress.isUpdate && progress.reason }
  const gate = healthGate(state, progress.version, now)
  return gate.open ? undefined : { code: 'documents', cause: gate.why }
}

function hostWait({ host }: PeerState): Found {
  return host.status === 'down' && host.failures > 1 ? { code: 'attempt' } : undefined
}

/** A database outage needs a person only after this time. A shorter outage is probably a restart, which ends by itself. */
const outageMsMax = 60_000

function trialWait(state: PeerState, progress: VersionProgress, now: Now): Found {
  const { version, trial, reason } = progress
  if (trial === undefined) return undefined
  const { outage } = trial
  if (outage !== undefined)
    return { code: 'database', cause: outage.silent, endsByItself: now.monoMs - outage.sinceMonoMs <= outageMsMax }
  const lacksVerdict = hasErrorsWithoutVerdict(trial, trialPolicy(state, version)) && !isWaived(progress, 'health')
  return hostWait(state) ?? (lacksVerdict ? { code: 'verdict', cause: reason } : undefined)
}

/**
 * A download is aborted after 20 seconds without data. So an attempt that has run for longer than this limit must be receiving data, and is
 * not stalled.
 */
const stalledDownloadMs = 25_000

function isStalled({ bundles }: PeerState, bundle: string, now: Now): boolean {
  const { attempt = 0, retryMonoMs = 0 } = bundles.get(bundle) ?? {}
  return attempt > 1 && now.monoMs < retryMonoMs + stalledDownloadMs
}

function refusalWait(state: PeerState, version: number): Found {
  const cause = stepPlanOf(state, version)?.obstacle
  if (cause !== undefined) return { code: 'steps', cause }
  const canRunHere = canRun(entryOf(state.log, version).descriptor.runtime, state.config.instar)
  return canRunHere && refusedVersion(state)?.version !== version ? undefined : { code: 'machine' }
}

/**
 * Finds a wait with a local cause, such as missing resources or a failing download. A single failed attempt needs no person, because the
 * peer retries.
 */
function machineWait(state: PeerState, progress: VersionProgress, now: Now): Found {
  const { version, phase, attempt, rehearsal, lack, neededConfig, reason, cause } = progress
  const lost = state.lostCode?.bundle
  if (lost !== undefined && (state.bundles.get(lost)?.attempt ?? 0) > 0)
    return { code: 'lostCode', endsByItself: !isStalled(state, lost, now) }
  const upgrade = state.lineage && upgradeAt(state.log, state.lineage, version)
  const isUnavailable = upgrade !== undefined && unavailableBundle(state, upgrade) !== undefined
  // The check of the machine also finds a missing bundle, but its remedy would not help.
  if (isUnavailable && bundlesToRun(state, upgrade).some(id => isStalled(state, id, now)))
    return { code: 'download', endsByItself: false }
  if (lack !== undefined) return { code: 'machine', cause: lack.words }
  if (neededConfig !== undefined) return { code: 'config', cause: neededConfig }
  if (isUnavailable && phase === 'fetching') return { code: 'download', endsByItself: true }
  const failsOnCopy = isReady(progress) && rehearsal.cause !== undefined && rehearsal.attempt > 1
  if (failsOnCopy || (phase === 'rehearsing' && attempt > 1))
    return { code: 'rehearsal', cause: reason ?? 'no cause is known' }
  const last = phase === 'waiting' ? cause : undefined
  return last !== undefined || attempt > 1 ? { code: 'attempt', cause: last, endsByItself: attempt <= 1 } : undefined
}

function updateWait(state: PeerState, { version, phase, attempt, cause }: VersionProgress, now: Now): Found {
  const archive = updateAt(state.log, version)?.files[state.config.updates?.platform ?? '']
  if (phase === 'fetching' && isStalled(state, archive ?? '', now)) return { code: 'download' }
  return phase === 'waiting' && cause ? { code: 'attempt', cause, endsByItself: attempt <= 1 } : undefined
}

function gateWait(state: PeerState, progress: VersionProgress, now: Now): Found {
  const { version, isUpdate, reason: cause = 'no cause is known' } = progress
  const schedule = termsOf(state, progress)?.schedule
  if (schedule === undefined || !isReady(progress)) return undefined
  const policy = policyGate(state, progress, schedule, now)
  if (!policy.open)
    return policy.cause.kind === 'time' && policy.cause.untilMs === undefined ? { code: 'window', cause } : undefined
  if (!downtimeGate(state, progress).open) return { code: 'pause', cause }
  // The `settled` check fails while the program runs a job, which ends by itself. But a faulty check fails for ever. The peer cannot tell
  // the two apart, so it reports only a long wait.
  const busyMs = now.monoMs - (state.settled.busySinceMonoMs ?? Infinity)
  if (busyMs >= state.config.timing.introduceGraceMs && !settledGate(state, progress, now).open)
    return { code: 'settled', cause }
  const contact = contactGate(state, progress, now)
  if (!contact.open) return { code: contact.rule === 'R21' ? 'lapsed' : 'contact' }
  if ((progress.schedule?.failuresCount ?? 0) > 1) return { code: 'schedule', cause }
  const limit = limitGate(state, isUpdate ? 'restart' : version, now)
  const isMissing = (peer: string): boolean => {
    const entry = state.roster.get(peer)
    return entry === undefined || !isLive(entry) || entry.announcement.slot?.standing === 'behind'
  }
  return !limit.open && [...limit.waitsFor].some(isMissing) ? { code: 'group' } : undefined
}

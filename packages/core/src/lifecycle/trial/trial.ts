import { defined } from '../../defined.js'
import { durationWords } from '../../descriptor/duration-words.js'
import { healthPolicyOf } from '../../descriptor/health.js'
import { healthGate } from '../../gates/health-gate.js'
import { trustGate } from '../../gates/trust-gate.js'
import { upgradeAt } from '../../version-log/version-log.js'
import { hasTrialEvidence, isByDirectCall, mayBeByStranger } from './evidence.js'
import { isSuspect, noCalls, toBefore } from './error-rate.js'
import { countCrash, judgeTrial, type TrialWatch } from './health.js'
import { resetCrashCounts } from '../host/supervise.js'
import type { CausedBy, Fact } from '../input.js'
import { isSwitching } from '../phase.js'
import type { PeerState, VersionProgress } from '../state.js'
import { stopOf } from '../versions/stop.js'
import { note, rememberTrial } from './trial-journal.js'
import { trialPolicy } from './trial-policy.js'
import { setPhase, wakeAtMono, type Turn } from '../turn.js'

/**
 * Decides the outcome of the current trial (§15).
 *
 * - If the version is unhealthy, the peer rolls back or waits for the operator's decision.
 * - If the version is healthy, the peer commits it after `stableMs`, provided that the trust and health gates are open (P1). The commit
 *   also waits for enough successful calls, but at most for `idleCommitMs`.
 */
export function endTrials(turn: Turn): void {
  retryTrials(turn)
  const { state, now } = turn
  const progress = state.versions.get(state.running)
  if (progress?.phase !== 'trial' || progress.trial === undefined || state.lineage === undefined) return
  if (isSwitchingToLater(state)) return
  const missing = missingForCommit(turn, progress, progress.trial)
  if (missing === undefined) return setPhase(turn, state.running, 'committed')
  if (missing === '') return
  const { trial } = progress
  const { unreadable } = trial
  progress.reason = unreadable === undefined ? missing : `it does not roll back by itself: ${unreadable}; ${missing}`
  rememberTrial(turn, progress, trial)
  const policy = trialPolicy(state, progress.version)
  const { timeoutMs, idleCommitMs, waitMs } = policy
  // One caller can keep a trial from ending. Announce such a delay as local, so that it does not stop a rolling upgrade (decision 103).
  const stableMs = upgradeAt(state.log, state.lineage, progress.version)?.stableMs ?? 0
  const isLate = now.monoMs - trial.begunMonoMs > waitMs + stableMs + idleCommitMs
  const isDelayed = isLate && state.host.status === 'up' && !hasTrialEvidence(turn, trial, policy)
  progress.isLocal = (trial.failure === undefined ? isDelayed : !trial.isBlamed) || undefined
  for (const atMs of [timeoutMs, idleCommitMs].map(ms => trial.begunMonoMs + ms))
    if (atMs > now.monoMs) wakeAtMono(turn, atMs)
}

/** Explains why the version cannot be committed yet. Returns undefined if it is ready, or an empty string if the trial is over. */
function missingForCommit(turn: Turn, progress: VersionProgress, watch: TrialWatch): string | undefined {
  const { state, now } = turn
  const { version } = progress
  const upgrade = state.lineage === undefined ? undefined : upgradeAt(state.log, state.lineage, version)
  const policy = healthPolicyOf(upgrade)
  const elapsedMs = now.monoMs - watch.begunMonoMs
  // A version that does not change the class cannot be unhealthy.
  const judgement = upgrade === undefined ? ({ is: 'healthy' } as const) : judgeTrial(watch, policy, elapsedMs)
  if (judgement.is === 'unhealthy') {
    trialFailed(turn, progress, watch, judgement.cause)
    if (progress.phase !== 'trial') return ''
  }
  // A failed trial must not end in a commit, even if no rollback exists. Other peers would take that commit for a success.
  if (watch.failure !== undefined && !rollsBackByItself(state, version, watch))
    return heldWords(state, version, watch.failure)
  const missing = missingHere(turn, progress, (upgrade?.stableMs ?? 0) + policy.waitMs) ?? missingWords(judgement)
  if (missing === undefined) return missingWithoutTimeout(turn, version)
  const isByOne = watch.crashes.callers.size === 1 || (judgement.is === 'undecided' && judgement.byOne === true)
  if (policy.timeoutMs === 0 || elapsedMs < policy.timeoutMs || watch.approved || isByOne) return missing
  trialFailed(turn, progress, watch, `it could not be committed within ${durationWords(policy.timeoutMs)}: ${missing}`)
  return progress.phase === 'trial' ? missing : ''
}

function missingWords(judgement: ReturnType<typeof judgeTrial>): string | undefined {
  return judgement.is === 'undecided' ? `not committed yet: ${judgement.missing}` : undefined
}

function missingHere(turn: Turn, progress: VersionProgress, stableMs: number): string | undefined {
  const { state, now } = turn
  if (state.host.status !== 'up') return `host process is down: ${state.host.lastError ?? 'it is starting'}`
  const stableAt = progress.watchedMonoMs + stableMs
  if (now.monoMs < stableAt) {
    wakeAtMono(turn, stableAt)
    return `its trial must last ${durationWords(stableMs)} before the commit`
  }
  const gate = healthGate(state, progress.version, now)
  return gate.open || gate.cause.kind !== 'failures' ? undefined : `not committed yet: ${gate.reason}`
}

/**
 * Returns an obstacle to the commit that need not be the version's fault: expired trust metadata, or local failures at other peers. These
 * waits have no timeout, so that an attack on other peers cannot make this peer roll back (decision 103).
 */
function missingWithoutTimeout({ state, now }: Turn, version: number): string | undefined {
  const gate = [healthGate(state, version, now), trustGate(state, version, now)].find(each => !each.open)
  return gate === undefined ? undefined : `not committed yet: ${gate.reason}`
}

/**
 * Handles a failed trial. The peer either rolls back, or keeps the new version and reports the failure. If the old version cannot read
 * the current state, the peer leaves the decision to the operator, because a rollback would make even more calls fail.
 */
function trialFailed(turn: Turn, progress: VersionProgress, watch: TrialWatch, cause: string): void {
  const { state } = turn
  const { version } = progress
  const policy = trialPolicy(state, version)
  if (rollsBackByItself(state, version, watch)) {
    progress.returns++
    const mayRetry = progress.returns <= policy.retry
    progress.retryTrialMonoMs = mayRetry ? turn.now.monoMs + policy.retryAfterMs : undefined
    note(turn, version, {
      returns: progress.returns,
      ...defined({ retryAtMs: mayRetry ? turn.now.wallMs + policy.retryAfterMs : undefined })
    })
    rollBack(turn, version, cause, !hasTrialEvidence(turn, watch, policy))
    return
  }
  // The held version keeps running, so evidence against it can still arrive.
  const isBlamed = watch.isBlamed || hasTrialEvidence(turn, watch, policy)
  if (watch.failure !== undefined && isBlamed === watch.isBlamed) return
  watch.failure = progress.cause = cause
  watch.isBlamed = isBlamed
  note(turn, version, { failure: cause, ...defined({ isBlamed: isBlamed || undefined }) })
}

function rollsBackByItself(state: PeerState, version: number, { unreadable }: TrialWatch): boolean {
  return trialPolicy(state, version).onFailure === 'back' && unreadable === undefined && canRollBack(state, version)
}

function heldWords(state: PeerState, version: number, cause: string): string {
  const remedies = canRollBack(state, version)
    ? `\`instar upgrade back ${version}\` rolls it back, \`approve ${version}\` keeps it`
    : `it cannot be rolled back, so publish a repair; \`instar upgrade approve ${version}\` keeps it`
  return `it is held on trial because it failed: ${cause}; ${remedies}, \`resume ${version}\` checks again`
}

/** Starts to roll back from a trial if the upgrade allows it (§8). Otherwise the peer keeps the version and reports the failure. */
export function rollBack(turn: Turn, version: number, cause: string, mayBeByStrangers = false): void {
  const { state } = turn
  const progress = state.versions.get(version)
  if (progress?.phase !== 'trial' || version !== state.running || state.lineage === undefined) return
  // No rollback is needed if the peer is already upgrading to a later version with a fix (§4).
  if (isSwitchingToLater(state)) return
  // A version that did not change the class can always be rolled back, because only the version number changes.
  if (!canRollBack(state, version)) {
    progress.cause = cause
    progress.reason = `the upgrade cannot be rolled back, so it runs until another version replaces it: ${cause}`
    return
  }
  // A crash loop may keep the host down, and the rollback needs a host.
  if (state.host.keptDown !== undefined || progress.trial?.failure !== undefined) resetCrashCounts(turn)
  setPhase(turn, version, 'rollingBack', { cause, reason: cause, isLocal: mayBeByStrangers })
}

/**
 * Handles and reports a failed attempt to roll back (R18). The new version keeps serving until a retry succeeds. A failure caused by the
 * machine rather than the code does not increase the attempt count.
 */
export function rollbackFailed(turn: Turn, cause: string, isResourceShortage: boolean): void {
  const { state } = turn
  const progress = state.versions.get(state.running)
  if (progress?.phase !== 'rollingBack') return
  if (!isResourceShortage) progress.attempt++
  progress.reason = `${progress.cause ?? 'it rolls back'}; the rollback failed: ${cause}; it is retried`
}

/** Whether the peer has tried to roll back and failed. In that case, a later version with a fix may replace the running version. */
export function isStuckRollingBack({ versions, running }: PeerState): boolean {
  const progress = versions.get(running)
  return progress?.phase === 'rollingBack' && progress.attempt > 0
}

function isSwitchingToLater({ versions, running }: PeerState): boolean {
  return [...versions.values()].some(({ version, phase }) => version > running && isSwitching(phase))
}

/** Whether the upgrade to a version has a rollback. A version that does not change the class always has one. */
function canRollBack({ lineage, log }: PeerState, version: number): boolean {
  return lineage !== undefined && upgradeAt(log, lineage, version)?.back !== 'none'
}

/** Records that the version on trial has written data that the previous version cannot read (§8). */
export function recordUnreadableData(turn: Turn, plan: number, cause: string): void {
  const { versions, running, host } = turn.state
  const progress = versions.get(running)
  // The report can arrive before the host switch finishes and the trial begins. Keep it until then.
  if (host.switching?.plan.plan === plan) host.switching.unreadable = cause
  if (host.plan?.plan !== plan || progress?.phase !== 'trial' || progress.trial === undefined) return
  if (progress.trial.unreadable !== undefined) return
  progress.trial.unreadable = cause
  note(turn, running, { unreadable: cause })
}

/** Stores the latest call statistics. Also writes the pre-upgrade baseline to the journal, once per trial. */
export function recordCallFigures(turn: Turn, fact: Extract<Fact, { fact: 'health' }>): void {
  const { state } = turn
  const progress = state.versions.get(fact.version)
  const watch = progress?.trial
  if (progress?.phase !== 'trial' || fact.version !== state.running || watch === undefined) return
  if (watch.before === undefined) {
    // A peer that was killed during its switch has lost the baseline. Assume no errors, because a rollback is safer than a blind commit.
    watch.before = toBefore(fact.before ?? { ...noCalls, trusted: noCalls })
    note(turn, fact.version, { before: watch.before })
  }
  if (fact.round !== watch.round) return
  watch.figures = fact.figures
  watch.answered = fact.answered
  if (watch.wasSuspect || !isSuspect(watch, trialPolicy(state, fact.version))) return
  watch.wasSuspect = true
  note(turn, fact.version, { wasSuspect: true })
}

/**
 * Records that the object on trial crashed its host or failed to serve an older version (§15). The `stableMs` period restarts only if no
 * known caller triggered the failure. Otherwise a caller could delay the commit forever.
 */
export function failedOnTrial(turn: Turn, progress: VersionProgress, cause: string, by: CausedBy | undefined): void {
  const caller = by === 'unknown' ? undefined : by?.caller
  if (caller === undefined) progress.watchedMonoMs = turn.now.monoMs
  if (progress.trial === undefined || (progress.trial.strangersCrashedBefore && mayBeByStranger(turn, by))) return
  countCrash(progress.trial, cause, caller, by !== undefined && !isByDirectCall(by))
  if (by === undefined) progress.trial.crashes.isOutsideCalls = true
}

/** Restarts the trial's health checks after a `resume`. */
export function restartTrialChecks(turn: Turn, progress: VersionProgress): void {
  const { trial, version } = progress
  if (progress.phase !== 'trial' || trial === undefined) return
  trial.round++
  trial.figures = undefined
  trial.wasSuspect = false
  trial.answered = 0
  trial.crashes.own = 0
  trial.crashes.isOutsideCalls = false
  trial.crashes.callers.clear()
  trial.crashes.witnesses.clear()
  trial.probes.missed = 0
  trial.begunMonoMs = turn.now.monoMs
  trial.failure = undefined
  trial.isBlamed = false
  progress.cause = undefined
  progress.watchedMonoMs = turn.now.monoMs
  note(turn, version, { failure: '', lastedMs: 0, wasSuspect: false })
}

export function approveTrial(turn: Turn, progress: VersionProgress): void {
  const { trial, version } = progress
  if (progress.phase !== 'trial' || trial === undefined) return
  trial.approved = true
  trial.failure = undefined
  trial.isBlamed = false
  progress.cause = undefined
  note(turn, version, { approved: true, failure: '' })
}

/** Retries a version after a failed trial. The `retry` setting of its health policy limits the number of retries (§15). */
function retryTrials(turn: Turn): void {
  const { state, now } = turn
  for (const progress of [...state.versions.values()]) {
    const { version, phase, retryTrialMonoMs } = progress
    if (retryTrialMonoMs === undefined || phase !== 'rolledBack' || version <= state.running) continue
    if (stopOf(state, version) !== undefined) continue
    if (now.monoMs < retryTrialMonoMs) {
      wakeAtMono(turn, retryTrialMonoMs)
      continue
    }
    progress.retryTrialMonoMs = undefined
    progress.attempt = 0
    progress.retryMonoMs = 0
    setPhase(turn, version, 'known', { reason: `it is retried after ${progress.returns} failed trials` })
  }
}

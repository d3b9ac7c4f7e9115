import { isOnSameState, type ClassUpgrade } from '../../descriptor/descriptor.js'
import { raiseWords } from '../../time-limits.js'
import { durationWords, toClause } from '../../words.js'
import type { Now } from '../../now.js'
import { traitsOf } from '../../traits.js'
import { healthGate } from '../../gates/health-gate.js'
import { trustGate } from '../../gates/trust-gate.js'
import { chainIdPrefix, upgradeAt } from '../../version-log/version-log.js'
import {
  isSuspect,
  judgeHealth,
  keptCrashingBefore,
  missingEvidence,
  noCalls,
  restartCallCounts,
  type CallReport,
  type CallSignals,
  type FailedCall,
  type TrialWatch
} from '../../health/judge.js'
import { effectiveBack, isRollbackRefused } from '../../hosting/goal.js'
import { resetCrashCounts } from '../../hosting/supervise.js'
import type { Fact } from '../../state/input.js'
import { isSwitching } from '../../phase.js'
import { isWaived, type PeerState, type VersionProgress } from '../../state/state.js'
import { heldOnPathTo, localStopOf, stopOf } from '../../state/stop.js'
import { callNoteOf, compactTrial, note, rememberTrial } from './trial-journal.js'
import { trialPolicy } from '../../state/policy.js'
import { setPhase, wakeAtMono, type Turn } from '../../state/turn.js'
import { defined } from '../../primitives/defined.js'
import { badVerdictOf, judgedVersionOf, whyInconclusive } from '../../hosting/judged-version.js'
import { judgeAfterCommit, judgeAgain, keepJudging, stopJudging } from './after-commit.js'
import {
  inSentence,
  ownWords,
  reasonCodeOf,
  toStoredReason,
  wholeWords,
  type Reason,
  type Words
} from '../../reason.js'
import { judgingPolicy, termsOf } from '../../state/terms.js'
import { describeInterruptions, firstStartWait, recordFirstStart } from './first-start.js'
import { moveUpdate } from '../progress/update-progress.js'
import { inconclusiveWords } from '../../problems/obstacles.js'
import { judgeAnswers, judgeRoutes, longInconclusiveMs, type InconclusiveTrial } from '../../health/inconclusive.js'

/**
 * Decides the outcome of the current trial (§15).
 *
 * - If the version is unhealthy, the peer rolls back or waits for the operator's decision.
 * - If the trial is inconclusive, the peer neither commits nor rolls back.
 * - If the version is healthy, the peer commits it after `stableMs`, provided that the trust and health gates are open (P1). The commit
 *   also waits for enough successful calls, but at most for `idleCommitMs`.
 */
export function endTrials(turn: Turn): void {
  const { state, now } = turn
  const progress = state.versions.get(state.running)
  if (progress?.phase !== 'trial' || progress.trial === undefined || state.lineage === undefined) return
  if (isSwitchingToLater(state)) return
  const { trial } = progress
  countInconclusiveTime(turn, trial)
  judgeTrial(turn, progress, trial)
  if (progress.trial === trial && (progress.firstStart ?? 'running') !== 'running')
    handleInterruption(turn, progress, trial)
  if (progress.trial !== trial) return
  const missing = missingForCommit(state, progress, trial, now)
  if (missing === undefined) {
    setPhase(turn, state.running, 'committed')
    return keepJudging(turn, state.running, trial)
  }
  const obstacle = whyRollbackNeedsPerson(state, progress.version, trial)
  progress.reason = obstacle === undefined ? missing : withObstacle(obstacle, missing)
  rememberTrial(turn, progress, trial)
  const { timeoutMs, idleCommitMs } = trialPolicy(state, progress.version)
  for (const atMs of [timeoutMs, idleCommitMs].map(ms => trial.begunMonoMs + ms))
    if (atMs > now.monoMs) wakeAtMono(turn, atMs)
}

/** After an interrupted first start, rolls back to the snapshot, or leaves that decision to the operator (R25). */
function handleInterruption(turn: Turn, progress: VersionProgress, watch: TrialWatch): void {
  const { state } = turn
  const { version } = progress
  if (watch.failure !== undefined || watch.outage !== undefined) return
  const [back, cause] = [findBack(state, version), describeInterruptions(progress)]
  if (mayUndo(state, progress) && (back === 'none' || rollsBackByItself(state, version, watch)))
    rollBack(turn, version, cause)
  else holdTrial(turn, progress, watch, cause)
}

/**
 * Rolls back to the snapshot if a repair arrives during a first start, and a rollback is allowed (R25). The repair does not wait for the
 * first start to finish, but must not get half-migrated data. Returns whether the rollback has begun.
 */
export function maybeRollBackFirst(turn: Turn, repair: number): boolean {
  const { state } = turn
  const progress = state.versions.get(state.running)
  if (progress?.phase !== 'trial' || progress.firstStart !== 'running' || !mayUndo(state, progress)) return false
  recordFirstStart(turn, progress, 'undone')
  rollBack(turn, state.running, { code: 'replaced', words: `version ${repair} supersedes it during its first start` })
  return true
}

function mayUndo(state: PeerState, { version, undoNeedsOperator }: VersionProgress): boolean {
  const back = findBack(state, version)
  return undoNeedsOperator !== true && (back === 'copy' || back === 'none')
}

/** Returns how this peer rolls a version back. Undefined if the version does not change the class. */
export function findBack(state: PeerState, version: number): ClassUpgrade['back'] | undefined {
  const upgrade = state.lineage && upgradeAt(state.log, state.lineage, version)
  return upgrade && effectiveBack(state, version, upgrade)
}

function withObstacle(obstacle: Words, missing: Words): Words {
  const lead = 'it does not roll back by itself'
  const code = reasonCodeOf(missing) ?? reasonCodeOf(obstacle)
  const words = `${lead}: ${ownWords(obstacle)}; ${ownWords(missing)}`
  return code === undefined
    ? words
    : { code, words, withOutput: `${lead}: ${wholeWords(obstacle)}; ${wholeWords(missing)}` }
}

/** Fails a trial that is unhealthy or has timed out. That can start a rollback, so check the phase afterwards. */
export function judgeTrial(turn: Turn, progress: VersionProgress, watch: TrialWatch): void {
  const { state, now } = turn
  const policy = judgingPolicy(state, progress)
  const isKept = isWaived(progress, 'health')
  // A version that does not change the class cannot be unhealthy.
  const cause = termsOf(state, progress) === undefined || isKept ? undefined : judgeHealth(watch, policy)
  if (cause !== undefined) failTrial(turn, progress, cause)
  if (progress.phase !== 'trial' || whyInterrupted(state, progress, watch) !== undefined) return
  const stableMonoMs = progress.watchedMonoMs + stableMsOf(state, progress)
  if (now.monoMs < stableMonoMs) wakeAtMono(turn, stableMonoMs)
  const missing = missingHere(state, progress, watch, now)
  if (missing === undefined && whyInconclusive(progress) !== undefined && !watch.wasInTime) {
    watch.wasInTime = true
    note(turn, progress.version, { wasInTime: true })
  }
  const isLate = policy.timeoutMs > 0 && now.monoMs - watch.begunMonoMs >= policy.timeoutMs
  if (missing === undefined || !isLate || isKept || watch.wasInTime) return
  const words = `it could not be committed within ${durationWords(policy.timeoutMs)} ${raiseWords('limitFactor', 'the timeout of --health')}`
  failTrial(turn, progress, { code: 'trialTimeout', words, withOutput: `${words}: ${wholeWords(missing)}` })
}

/** Explains why a version on trial cannot be committed yet. Returns undefined if it is ready. */
export function missingForCommit(
  state: PeerState,
  progress: VersionProgress,
  watch: TrialWatch,
  now: Now
): Words | undefined {
  const doubt = inconclusiveWords(state, progress)
  return (
    whyInterrupted(state, progress, watch) ??
    (doubt && inSentence(doubt, clause => `it is ${clause}`)) ??
    missingHere(state, progress, watch, now) ??
    (progress.firstStart && inSentence(firstStartWait, clause => `not committed yet: ${clause}`)) ??
    missingWithoutTimeout(state, progress, now)
  )
}

/**
 * Returns why a failed trial waits: for a database, or for the operator. It must not be committed even if no rollback exists, because other
 * peers would count the commit as a success.
 */
function whyInterrupted(state: PeerState, { version }: VersionProgress, watch: TrialWatch): Words | undefined {
  if (watch.outage !== undefined) return outageWords(watch.outage.silent)
  return watch.failure === undefined || rollsBackByItself(state, version, watch)
    ? undefined
    : heldWords(state, version, watch.failure)
}

function outageWords(silent: string | undefined): string {
  return silent === undefined
    ? 'the peer checks whether its databases answer'
    : `it waits for its database ${silent}, which does not answer; its trial then begins afresh`
}

/** Returns which condition for the commit the version itself has not met yet, such as the minimum trial duration. */
function missingHere(state: PeerState, progress: VersionProgress, watch: TrialWatch, now: Now): Words | undefined {
  // An update of Instar is not required to fix a service that did not run before.
  if (state.host.status !== 'up' && !(progress.isUpdate && keptCrashingBefore(watch)))
    return inSentence(state.host.lastError ?? 'it is starting', clause => `host process is down: ${clause}`)
  const stableMs = stableMsOf(state, progress)
  if (now.monoMs < progress.watchedMonoMs + stableMs)
    return `its trial must last ${durationWords(stableMs)} before the commit`
  if (termsOf(state, progress) === undefined || isWaived(progress, 'health')) return undefined
  const evidence = missingEvidence(watch, judgingPolicy(state, progress), now.monoMs - watch.begunMonoMs)
  return evidence && inSentence(evidence, clause => `not committed yet: ${clause}`)
}

function stableMsOf(state: PeerState, progress: VersionProgress): number {
  return (termsOf(state, progress)?.stableMs ?? 0) + judgingPolicy(state, progress).waitMs
}

/**
 * Returns a reason outside the version that blocks the commit: a hold, expired trust metadata, or failures at other peers. These waits have
 * no timeout, because a peer never rolls back because of another peer's report.
 */
function missingWithoutTimeout(state: PeerState, progress: VersionProgress, now: Now): string | undefined {
  const { version } = progress
  const held = heldOnPathTo(state, version)
  if (held !== undefined) {
    const back = canRollBack(state, version) ? `, and \`instar halt --local ${version}\` rolls it back` : ''
    return `not committed yet: ${localStopOf(state, held)?.reason}${back}`
  }
  const gate = [healthGate(state, version, now, progress), trustGate(state, version, now)].find(each => !each.open)
  return gate === undefined ? undefined : `not committed yet: ${gate.reason}`
}

/**
 * Handles a failed trial. If the program has databases, the peer first checks whether they respond; see database-outage.ts.
 * @param isUnstarted whether the program does not start. The rollback is then cancelled if the old program does not start either
 */
export function failTrial(turn: Turn, progress: VersionProgress, cause: Reason, isUnstarted = false): void {
  const { log, lineage } = turn.state
  const { version, trial: watch } = progress
  if (watch === undefined || watch.outage !== undefined) return
  const { hasDatabases } = traitsOf(lineage && upgradeAt(log, lineage, version))
  if (!hasDatabases || watch.hadOutage === true || isWaived(progress, 'health') || watch.failure !== undefined)
    return endFailedTrial(turn, progress, cause, isUnstarted)
  watch.outage = { cause, isUnstarted, sinceMonoMs: turn.now.monoMs, step: 'asking', effect: undefined, nextMonoMs: 0 }
}

/**
 * Either rolls back, or keeps the new version and reports the failure. If the old version cannot read the current state, the peer leaves
 * the decision to the operator, because a rollback would make even more calls fail.
 */
export function endFailedTrial(turn: Turn, progress: VersionProgress, cause: Reason, isUnstarted: boolean): void {
  const { state } = turn
  const { version, trial: watch } = progress
  if (watch === undefined) return
  if (rollsBackByItself(state, version, watch)) {
    rollBack(turn, version, cause)
    if (isUnstarted && progress.phase === 'rollingBack') progress.unstartedTrial = watch
    return
  }
  if (watch.failure === undefined) holdTrial(turn, progress, watch, cause)
}

function holdTrial(turn: Turn, progress: VersionProgress, watch: TrialWatch, cause: Reason): void {
  watch.failure = progress.cause = cause
  note(turn, progress.version, defined({ failure: wholeWords(cause), reason: toStoredReason(cause) }))
}

function rollsBackByItself(state: PeerState, version: number, watch: TrialWatch): boolean {
  if (watch.failure?.code === 'interrupted' || whyRollbackNeedsPerson(state, version, watch) !== undefined) return false
  return trialPolicy(state, version).onFailure === 'back' && canRollBack(state, version)
}

function heldWords(state: PeerState, version: number, cause: Reason): Reason {
  const [rollsBack, again] =
    cause.code === 'interrupted'
      ? ["returns to the snapshot and sets the trial's writes aside", '']
      : ['rolls it back', `, \`resume ${version}\` checks again`]
  const remedies = canRollBack(state, version)
    ? `\`instar halt --local ${version}\` ${rollsBack}, \`instar peer approve ${version}\` keeps it`
    : `it cannot be rolled back, so publish a repair; \`instar peer approve ${version}\` keeps it`
  const withOutput = `it is held on trial because it failed: ${toClause(wholeWords(cause))}; it needs a person: ${remedies}${again}`
  return { code: cause.code, words: `${cause.words}; it needs a person`, withOutput }
}

/** The cause of a rollback that an operator has asked for. */
export const operatorRollback: Reason = { code: 'operator', words: 'an operator requested a rollback' }

/** Starts to roll back from a trial if the upgrade allows it (§8). Otherwise the peer keeps the version and reports the failure. */
export function rollBack(turn: Turn, version: number, cause: Reason): void {
  const { state } = turn
  const update = state.update.versions.get(version)
  if (update?.phase === 'trial') return moveUpdate(turn, update, 'rollingBack', cause)
  const progress = state.versions.get(version)
  if (progress?.phase !== 'trial' || version !== state.running || state.lineage === undefined) return
  // No rollback is needed if the peer is already upgrading to a later version with a fix (§4).
  if (isSwitchingToLater(state)) return
  // A rollback by the operator also undoes an interrupted first start. Only the operator may discard the writes that the authors have
  // promised to keep.
  const { code } = cause.code === 'operator' ? (progress.trial?.failure ?? cause) : cause
  if (code === 'interrupted') recordFirstStart(turn, progress, 'undone')
  // A version that did not change the class can always be rolled back, because only the version number changes.
  if (!canRollBack(state, version)) {
    progress.cause = cause
    progress.reason = inSentence(
      cause,
      clause => `the upgrade cannot be rolled back, so it runs until another version replaces it: ${clause}`
    )
    return
  }
  // The old version starts at once, even if crashes of the new one have delayed the next restart.
  resetCrashCounts(turn)
  setPhase(turn, version, 'rollingBack', { cause, reason: cause })
}

/**
 * Handles and reports a failed attempt to roll back (R18). The new version keeps serving until a retry succeeds. A failure caused by the
 * machine rather than the code does not increase the attempt count.
 */
export function rollbackFailed(turn: Turn, cause: Reason, isResourceShortage: boolean): void {
  const { state } = turn
  const progress = state.versions.get(state.running)
  if (progress?.phase !== 'rollingBack') return
  if (!isResourceShortage) progress.attempt++
  const first = progress.cause ?? 'it rolls back'
  const isRetried = !isRollbackRefused(state)
  const withOutput = `${toClause(wholeWords(first))}; the rollback failed: ${toClause(wholeWords(cause))}${isRetried ? '; it is retried' : ''}`
  const reason = { code: 'rollbackFailed', words: `${ownWords(first)}; the rollback failed` } as const
  progress.reason = { ...reason, withOutput }
  if (isRetried) return
  const { version, phase, attempt } = progress
  const chainId = chainIdPrefix(state.log, version) ?? ''
  turn.entries.push({ type: 'phase', version, chainId, phase, attempt, cause: withOutput, reason })
}

/** Cancels the rollback of a program that does not start, because the old program does not start either. Returns whether it did. */
export function maybeReturnToTrial(turn: Turn): boolean {
  const { state, now } = turn
  const progress = state.versions.get(state.running)
  const trial = progress?.unstartedTrial
  if (progress === undefined || trial === undefined || stopOf(state, state.running) !== undefined) return false
  setPhase(turn, state.running, 'trial')
  Object.assign(progress, { trial, cause: undefined, watchedMonoMs: now.monoMs })
  note(turn, state.running, compactTrial(trial, now, progress))
  state.host.startingMonoMs = now.monoMs
  state.host.downSince = state.running
  return true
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
function canRollBack(state: PeerState, version: number): boolean {
  return state.lineage !== undefined && findBack(state, version) !== 'none'
}

/** Records that the version on trial has written data that the previous version cannot read (§8). */
export function recordUnreadableData(turn: Turn, plan: number, cause: Reason): void {
  const { versions, running, host } = turn.state
  const progress = versions.get(running)
  // The report can arrive before the host switch finishes and the trial begins. Keep it until then.
  if (host.switching?.plan.plan === plan) host.switching.unreadable = cause
  if (host.plan?.plan !== plan || progress?.phase !== 'trial' || progress.trial === undefined) return
  if (progress.trial.unreadable !== undefined) return
  progress.trial.unreadable = cause
  note(turn, running, { unreadable: wholeWords(cause) })
}

/** Stores the latest call statistics of a version. Also writes the baseline of a trial to the journal, once. */
export function recordCallFigures(turn: Turn, fact: Extract<Fact, { fact: 'health' }>): void {
  const { state } = turn
  const { version, outgoing = { figures: noCalls } } = fact
  const progress = state.versions.get(version)
  if (progress !== undefined && version > state.running) {
    Object.assign(progress.probation, signalsOf(fact))
    Object.assign(progress.probation.outgoing, signalsOf(outgoing))
  }
  const watch = progress?.trial ?? state.afterCommit?.watch
  if (version !== judgedVersionOf(state)?.version || watch === undefined) return
  recordTrialCalls(turn, watch, fact)
  if (progress?.trial === undefined) judgeAfterCommit(turn, version, watch)
}

/** Stores a report on the calls of a trial. */
export function recordTrialCalls(turn: Turn, watch: TrialWatch, fact: Extract<Fact, { fact: 'health' }>): void {
  const { state } = turn
  const { version, round, outgoing = { figures: noCalls } } = fact
  /** Stores the report on incoming or outgoing calls, and returns whether the journal needs an update. */
  const record = <Call>(signals: CallSignals<Call>, report: CallReport<Call>): boolean => {
    const { before, wasSuspect } = signals
    // A peer that was killed during its switch has lost the baseline. Assume no errors, because a rollback is safer than a commit without
    // any comparison.
    signals.before ??= report.before ?? noCalls
    if (round === watch.round) {
      signals.figures = report.figures
      signals.lastError = report.lastError
      signals.wasSuspect ||= isSuspect(signals, trialPolicy(state, version))
    }
    return signals.before !== before || signals.wasSuspect !== wasSuspect
  }
  recordAnswers(turn, watch, fact)
  if (round === watch.round) watch.answered = fact.answered
  if ([record(watch, fact), record(watch.outgoing, outgoing)].includes(true)) note(turn, version, callNoteOf(watch))
}

function signalsOf<Call>({ figures, lastError, before = noCalls }: CallReport<Call>): Partial<CallSignals<Call>> {
  return { figures, lastError, before }
}

/** Counts a crash against the version on trial, and starts its `stableMs` period again. Does nothing if the trial ignores crashes. */
export function crashedOnTrial(turn: Turn, cause: Reason, call?: FailedCall, isFirstStart = false): void {
  const { state } = turn
  const trial = state.versions.get(state.running)?.trial
  if (trial === undefined || isWaived(state.versions.get(state.running), 'health') || trial.failure !== undefined)
    return
  if (keptCrashingBefore(trial) || trialPolicy(state, state.running).off) return
  trial.lastCrash = { cause, call, ...(isFirstStart && { isFirstStart }) }
  note(turn, state.running, { crashes: ++trial.crashes })
  restartStablePeriod(turn)
}

/**
 * Restarts the `stableMs` period of a trial. A machine fault does not count against the version, but the time before it does not count as
 * stable either.
 */
export function restartStablePeriod({ state, now }: Turn): void {
  const progress = state.versions.get(state.running)
  if (progress?.phase === 'trial') progress.watchedMonoMs = now.monoMs
}

/** Restarts the trial's health checks after a `resume`. */
export function restartTrialChecks(turn: Turn, progress: VersionProgress): void {
  const { trial, version } = progress
  if (progress.phase !== 'trial' || trial === undefined) return judgeAgain(turn, version)
  restartCallCounts(trial)
  acceptFailingRoute(turn, progress)
  trial.crashes = 0
  trial.probes.missed = 0
  trial.begunMonoMs = turn.now.monoMs
  trial.failure = undefined
  progress.cause = undefined
  progress.watchedMonoMs = turn.now.monoMs
  note(turn, version, { failure: '', lastedMs: 0, crashes: 0, ...callNoteOf(trial) })
}

/** Applies the operator's approval to a trial: clears its failure, and stops evaluating its health. */
export function approveTrial(turn: Turn, progress: VersionProgress): void {
  const { trial, version } = progress
  if (badVerdictOf(turn.state)?.version === version) stopJudging(turn)
  if (progress.phase !== 'trial' || trial === undefined) return
  progress.approval.add('keepTrial')
  if (progress.firstStart === 'interrupted') recordFirstStart(turn, progress, undefined)
  trial.failure = trial.outage = undefined
  progress.cause = undefined
  note(turn, version, { approved: true, failure: '' })
}

/** Decides whether a trial is inconclusive after a report on its responses. The journal stores the inconclusive result and its baseline. */
function recordAnswers(turn: Turn, trial: TrialWatch, report: Extract<Fact, { fact: 'health' }>): void {
  const { version, round, answers, answersBefore, failingRoutes = [] } = report
  const { off, minCalls } = trialPolicy(turn.state, version)
  if (trial.answersBefore === undefined && answersBefore !== undefined) {
    trial.answersBefore = answersBefore
    note(turn, version, { answersBefore })
  }
  if (off || round !== trial.round || answers === undefined || trial.answersBefore === undefined) return
  const failing = failingRoutes.filter(route => !isAccepted(turn.state, version, route))
  const doubt = judgeAnswers(answers, trial.answersBefore, minCalls, trial.doubt) ?? judgeRoutes(failing, trial.doubt)
  setInconclusive(turn, version, trial, doubt)
}

/** Whether a person has accepted that a route fails: the authors with a resume, or the operator after the replay. */
function isAccepted(state: Readonly<PeerState>, version: number, route: string): boolean {
  const replay = state.versions.get(version)?.rehearsal.passed?.replay
  return state.resumed.has(version) || replay?.differences.some(each => each.isCaught && each.route === route) === true
}

function setInconclusive(turn: Turn, version: number, trial: TrialWatch, doubt: InconclusiveTrial | undefined): void {
  if (doubt === trial.doubt) return
  countInconclusiveTime(turn, trial)
  trial.doubt = doubt
  note(turn, version, { doubt: doubt ?? false })
}

/** Brings `doubtedMs` up to date. */
function countInconclusiveTime({ now }: Turn, trial: TrialWatch): void {
  if (trial.doubt !== undefined) trial.doubtedMs += now.monoMs - trial.countedMonoMs
  trial.countedMonoMs = now.monoMs
}

/**
 * Returns why this trial must not roll back automatically, or undefined if it may. The limit on inconclusive time is needed, because a
 * caller could otherwise keep a trial open for days, and then make it fail to undo all its writes.
 */
function whyRollbackNeedsPerson(state: Readonly<PeerState>, version: number, trial: TrialWatch): Words | undefined {
  if (trial.unreadable !== undefined || trial.doubtedMs < longInconclusiveMs) return trial.unreadable
  const upgrade = state.lineage && upgradeAt(state.log, state.lineage, version)
  if (upgrade === undefined || upgrade.back === 'none') return undefined
  return effectiveBack(state, version, upgrade) !== 'exact' || !isOnSameState(upgrade)
    ? 'it was inconclusive for an hour, and a rollback would set writes aside'
    : undefined
}

/** Clears an inconclusive result about a single failing route after a resume. A rarely used route may not get its next call for days. */
function acceptFailingRoute(turn: Turn, { version, trial }: VersionProgress): void {
  if (trial?.doubt?.kind === 'failingRoute') setInconclusive(turn, version, trial, undefined)
}

/**
 * Marks an inconclusive trial as excused after a signed resume, so that it no longer blocks other peers. A later inconclusive result blocks
 * them again.
 */
export function excuseInconclusive(turn: Turn, progress: VersionProgress): void {
  const { version, trial } = progress
  acceptFailingRoute(turn, progress)
  if (trial?.doubt !== undefined) setInconclusive(turn, version, trial, { ...trial.doubt, isExcused: true })
}

import { baseOf } from '../descriptor/source-versions.js'
import { chainIdPrefix, entryOf, updateAt, upgradeAt } from '../version-log/version-log.js'
import type { JournalEntry, OperatorCommand } from '../state/journal-entries.js'
import { resumeMarksOf } from '../gates/count.js'
import { isDownWithOld, resetCrashCounts } from '../hosting/supervise.js'
import { crashLoopOf } from '../health/crashes.js'
import type { Now } from '../now.js'
import { conflictAt, divergedAt, removedFeatureAt, rollbackTargetOf, startAgain, stopWork } from '../state/history.js'
import { isFailurePhase, isStopped, isSwitching, occupiesLimit, type Phase } from '../phase.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import {
  decisionWords,
  divergedWords,
  isHeld,
  isLeftBehind,
  keptOutReason,
  lacksConsent,
  serviceHaltOf,
  snapshotRevertOf,
  stopOf,
  updateStopOf,
  type Stop
} from '../state/stop.js'
import { approveTrial, excuseInconclusive, operatorRollback, restartTrialChecks, rollBack } from './trial/trial.js'
import { badVerdictOf, isCaught, whyInconclusive } from '../hosting/judged-version.js'
import { newProgress, newWaited, progressOf, setPhase, type Turn } from '../state/turn.js'
import { defined } from '../primitives/defined.js'
import { approveLosses } from '../state/counts.js'
import { acceptReplay } from '../state/replays.js'
import { installationOf, isAhead } from '../state/terms.js'
import { ensureUpdateProgress, resumeUpdate, toUpdateEntry } from './progress/update-progress.js'
import { areSkipsFixed, planSkips, skipReason } from '../state/skips.js'
import { lacksApproval, policyGate } from '../gates/schedule-gate.js'
import { askForSlot } from '../gates/limit-gate.js'
import { trustGate } from '../gates/trust-gate.js'
import { lowestServable } from '../host-plan/servable.js'
import { isRevertibleTo } from '../version-log/layout.js'
import { nextVersion } from '../hosting/goal.js'
import { retireBelow } from './retire/retire.js'
import { inSentence, type Reason } from '../reason.js'
import { isPaused } from '../gates/health-gate.js'
import { holdAll } from '../state/policy.js'

/**
 * Stops work on halted, forked and superseded versions, and resumes the work once the cause is gone (P1). The result depends only on the
 * halts and forks that are known now, not on the order in which they arrived.
 */
export function applyStops(turn: Turn): void {
  const { state } = turn
  const skips = areSkipsFixed(state) ? undefined : planSkips(state)
  for (const progress of [...state.versions.values()]) {
    if (progress.version <= state.running || isSwitching(progress.phase)) continue
    const later = skips === undefined ? progress.skippedFor : skips.get(progress.version)
    if (later === undefined) stopOrRelease(turn, progress)
    else skip(turn, progress, later)
  }
  endTrial(turn)
  maybeRollBackForRepair(turn)
  markDiverged(turn)
}

function skip(turn: Turn, progress: VersionProgress, skippedFor: number): void {
  const { state } = turn
  if (progress.skippedFor === skippedFor) return
  stopWork(turn, progress)
  const reason = skipReason(skippedFor)
  setPhase(turn, progress.version, 'superseded', { reason, skippedFor, ...failureToKeep(state, progress) })
  // Discard an earlier `instar peer rehearse` of the later version, because it tested the upgrade path through the skipped version.
  const later = progressOf(state, skippedFor)
  if (later.rehearsal.passed === undefined) return
  stopWork(turn, later)
  startAgain(turn, later)
}

function stopOrRelease(turn: Turn, progress: VersionProgress): void {
  const { version, phase, cause, pastFailure } = progress
  const stop = stopOf(turn.state, version)
  // The repair was rejected by the root key holders, or the skip has ended. The version has still failed here, so restore its failure phase.
  if (pastFailure !== undefined && stop?.phase !== 'superseded')
    return setPhase(turn, version, pastFailure.phase, defined({ cause, reason: cause }))
  if (stop === undefined) {
    if (isStopped(phase)) startAgain(turn, progress)
    return
  }
  const reason = stop.code === undefined ? stop.reason : { code: stop.code, words: stop.reason }
  if (phase === stop.phase && progress.skippedFor === undefined) progress.reason = reason
  else if (appliesTo(turn.state, progress, stop)) {
    stopWork(turn, progress)
    setPhase(turn, version, stop.phase, { reason, ...failureToKeep(turn.state, progress) })
  }
}

function failureToKeep(state: PeerState, { version, phase, cause, pastFailure }: VersionProgress) {
  if (pastFailure !== undefined) return defined({ cause, pastFailure })
  return isFailurePhase(phase) ? defined({ cause, pastFailure: { phase, ...resumeMarksOf(state, version) } }) : {}
}

function appliesTo(state: PeerState, { version, phase }: VersionProgress, stop: Stop): boolean {
  if (stop.phase === 'superseded') return true
  // A version leaves a failure phase only when it is resumed (§4). A halt does not change that phase.
  if (isFailurePhase(phase)) return false
  // A halt without `unload` lets the peer keep serving a version that it has already loaded. The upgrade still cannot begin, because the
  // halt closes the trust gate.
  const isIntroduced = phase === 'introduced' || phase === 'waiting'
  const unloads =
    state.halted.get(version)?.unload === true ||
    keptOutReason(state, version) !== undefined ||
    isLeftBehind(state, version)
  return stop.phase !== 'halted' || !isIntroduced || unloads
}

/**
 * Rolls back from a trial if the version is halted or the root key holders have rejected it. During an unresolved fork, the trial continues
 * (R20).
 */
function endTrial(turn: Turn): void {
  const { state } = turn
  const { running } = state
  if (state.versions.get(running)?.phase !== 'trial') return
  const at = conflictAt(state)
  const halt = serviceHaltOf(state, running)
  if (at !== undefined && at <= running) rollBack(turn, running, { code: 'rejected', words: decisionWords(state, at) })
  else if (halt !== undefined) rollBack(turn, running, { code: 'halted', words: `it was halted: ${halt.reason}` })
}

/** Marks a committed version as `diverged` if the root key holders have rejected it. Clears the mark if they reverse their decision. */
function markDiverged(turn: Turn): void {
  const { state } = turn
  const at = divergedAt(state)
  for (const { version, phase } of [...state.versions.values()]) {
    if (phase === 'diverged' && version !== at) setPhase(turn, version, 'committed')
  }
  if (at === undefined) return
  const progress = state.versions.get(at) ?? newProgress(at, 'committed', turn.now.wallMs)
  state.versions.set(at, progress)
  setPhase(turn, at, 'diverged', { reason: divergedWords(state, at) })
}

/**
 * Applies signed resume orders (§4). The peer retries a failed version, checks a held trial again, and ignores earlier failures at other
 * peers (§1). Every start replays all orders, so this function skips the orders that it has already applied.
 */
export function applyResumeOrders(turn: Turn): void {
  const { state } = turn
  for (const [version, order] of state.resumed) {
    if (version > state.log.length || state.resumedHere.get(version)?.order === order) continue
    recordResume(turn, version, order)
  }
}

/** Resumes a version at this peer. Without `order`, the resume comes from the peer's own operator instead of a signed order. */
function recordResume(turn: Turn, version: number, order?: string): void {
  const { state, now } = turn
  const isExcused = (order !== undefined && hasFailedHere(turn, version)) || undefined
  const chainId = chainIdPrefix(state.log, version) ?? ''
  const entry = { type: 'resumed', version, chainId, atMs: now.wallMs, ...defined({ order, isExcused }) } as const
  turn.entries.push(entry)
  foldResumed(state, entry, now)
  const progress = installationOf(state, version)
  if (progress === undefined) return
  // The schedule no longer sees the failed peers, so its inputs have changed. Resetting `waited` also invalidates the cached list of members.
  state.rosterRevision++
  progress.waited = newWaited()
  if (order !== undefined) {
    excuseInconclusive(turn, progress)
    acceptReplay(turn, progress)
  }
  if (badVerdictOf(state)?.version === version || progress.trial?.failure !== undefined)
    restartTrialChecks(turn, progress)
  if (progress.isUpdate) resumeUpdate(turn, version)
  else if (version > state.running && isFailurePhase(phaseToResume(state, progress))) startAgain(turn, progress)
}

/** Returns the phase to which a resume applies. For a skipped version that is its earlier failure, until the switch to the later version begins. */
function phaseToResume(state: PeerState, { phase, skippedFor, pastFailure }: VersionProgress): Phase {
  return skippedFor === undefined || areSkipsFixed(state) ? phase : (pastFailure?.phase ?? phase)
}

/** Applies the journal entry of a resume to the state. */
export function foldResumed(state: PeerState, entry: Extract<JournalEntry, { type: 'resumed' }>, now: Now): void {
  const { version, order, atMs } = entry
  const before = state.resumedHere.get(version)
  state.resumedHere.set(version, {
    order: order ?? before?.order,
    isByOperator: order === undefined,
    isExcused: entry.isExcused ?? before?.isExcused ?? false,
    wallMs: atMs,
    monoMs: now.monoMs - Math.max(0, now.wallMs - atMs)
  })
}

function hasFailedHere({ state, now }: Turn, version: number): boolean {
  if (isDownWithOld(state, version)) return true
  if (version === state.running && crashLoopOf(state, now.monoMs) !== undefined) return true
  if (badVerdictOf(state)?.version === version) return true
  const { phase = 'known', cause, trial, skippedFor, pastFailure } = installationOf(state, version) ?? {}
  if (skippedFor !== undefined) return pastFailure !== undefined
  // A trial that was rolled back because of a halt does not count as a failure of the version.
  if (isFailurePhase(phase) || phase === 'rollingBack') return cause?.code !== 'halted'
  return trial?.failure !== undefined
}

/**
 * Rolls back the running version if its repair has no upgrade from it (§4). The peer then installs the repair from the version before.
 * A committed version rolls back only if the authors have signed a revert. It keeps the current data, unless the operator agrees.
 */
function maybeRollBackForRepair(turn: Turn): void {
  const { state, now } = turn
  const repair = nextVersion(state)
  if (repair === undefined || !isLeftBehind(state, repair) || !trustGate(state, repair, now).open) return
  const phase = state.versions.get(state.running)?.phase
  if (phase === 'trial')
    rollBack(turn, state.running, {
      code: 'replaced',
      words: `version ${repair} supersedes it, and has no upgrade from it`
    })
  else if (
    phase === 'committed' &&
    entryOf(state.log, repair).descriptor.reverts !== undefined &&
    !isRevertHeld(turn, repair)
  )
    maybeRevert(turn, repair)
}

/** Whether the operator's hold, maintenance windows or a missing approval block a revert. They apply as they do to an upgrade. */
function isRevertHeld({ state, now }: Turn, repair: number): boolean {
  const progress = progressOf(state, repair)
  return entryOf(state.log, repair).descriptor.classes.some(
    ({ schedule }) => !policyGate(state, progress, schedule, now).open || lacksApproval(state, progress, schedule)
  )
}

function maybeRevert(turn: Turn, repair: number): void {
  const { state, now } = turn
  const { log, lineage, running } = state
  if (lineage === undefined || running === state.joinedAt) return
  const upgrade = upgradeAt(log, lineage, running)
  const target = rollbackTargetOf(state, running)
  if (removedFeatureAt(state, running, target) !== undefined) return
  const base = baseOf(entryOf(log, repair).descriptor, lineage.channel)
  const toSnapshot = snapshotRevertOf(state, repair)
  if (toSnapshot !== undefined) {
    // A program that never starts has no host to list its snapshots. In a crash loop, try anyway: the rollback itself looks for the snapshot.
    if (!toSnapshot.isApproved || !(toSnapshot.hasSnapshot ?? crashLoopOf(state, now.monoMs) !== undefined)) return
  } else if (upgrade === undefined || !isRevertibleTo(log, upgrade, running, base)) return
  // The peer cannot roll back to a retired twin, because its state has missed commands.
  if (upgrade?.past === 'twin' && target < state.lowest) return
  const limit = askForSlot(turn, 'restart')
  if (!limit.open) {
    progressOf(state, repair).reason = inSentence(
      limit.why,
      clause => `version ${running} is rolled back first, but ${clause}`
    )
    return
  }
  const cause: Reason = { code: 'replaced', words: `version ${repair} reverts it` }
  // The commit has deleted the states of the simulation objects that the running version cannot serve.
  const lowestIntact = Math.min(target, lowestServable(log, lineage, running))
  retireBelow(turn, lowestIntact, { code: 'missedCommands', words: `it has missed the commands of version ${running}` })
  if (!state.versions.has(target)) state.versions.set(target, newProgress(target, 'retired', now.wallMs))
  setPhase(turn, target, 'committed')
  state.lowest = Math.min(state.lowest, target)
  turn.entries.push({ type: 'served', low: state.lowest })
  // Reset the restart delay of a crash loop, because the rollback needs a running host.
  resetCrashCounts(turn)
  setPhase(turn, running, 'rollingBack', { cause, reason: cause })
}

/**
 * Applies a command from this peer's operator. Commands override the schedule, but not a halt or the availability limit. They persist
 * across restarts.
 */
export function applyOperatorOrder(turn: Turn, word: OperatorCommand, version: number | undefined): void {
  const { state } = turn
  if (version === undefined) {
    if (word === 'hold' || word === 'resume') holdAll(turn, word === 'hold')
    return
  }
  if (word === 'approve' && lacksConsent(state, version)) return applyOperatorOrder(turn, 'consent', version)
  const wasHeld = isHeld(state, version)
  const isUpdate = updateAt(state.log, version) !== undefined
  const { phase = 'known' } = installationOf(state, version) ?? {}
  // Also hold the version, or a signed resume would install it again.
  if (word === 'rollBack' && occupiesLimit(phase)) applyOperatorOrder(turn, 'hold', version)
  if (word === 'hold') state.holds.set(version, { chainId: chainIdPrefix(state.log, version), isUpdate })
  if (word === 'resume') state.holds.delete(version)
  if (isUpdate) {
    const update = ensureUpdateProgress(turn, version)
    obey(turn, update, word, wasHeld)
    turn.entries.push(toUpdateEntry(state, update))
    return
  }
  turn.entries.push({ type: 'operator', word, version, ...defined({ chainId: chainIdPrefix(state.log, version) }) })
  const progress = state.versions.get(version)
  if (state.lineage === undefined) foldOrder(state, version, word, turn.now.wallMs)
  else if (progress !== undefined) obey(turn, progress, word, wasHeld)
}

function obey(turn: Turn, progress: VersionProgress, word: OperatorCommand, wasHeld: boolean): void {
  const { state } = turn
  const { version, phase } = progress
  // An approval overrides a paused roll-out or an inconclusive result only if that exists now, so that the operator can know of it.
  const isApproval = word === 'approve' || word === 'goNow'
  const isInconclusive = isApproval && whyInconclusive(progress) !== undefined
  if (isInconclusive && isCaught(progress)) {
    acceptReplay(turn, progress)
    approveLosses(turn, progress)
  } else if (isInconclusive && isAhead(state, progress)) applyOperatorOrder(turn, 'passDoubt', version)
  if (isApproval && isPaused(state, progress, turn.now)) applyOperatorOrder(turn, 'passPause', version)
  const endsOnlyHold = wasHeld && isAhead(state, progress) && !isFailurePhase(progress.pastFailure?.phase ?? phase)
  // Discard the result of any running schedule evaluation, because it predates the operator's command.
  state.rosterRevision++
  state.schedulesRestMonoMs = -Infinity
  progress.schedule = undefined
  applyOrder(progress, word)
  if (word === 'approve' || isInconclusive) approveTrial(turn, progress)
  if (word === 'rollBack') rollBack(turn, version, operatorRollback)
  if (word !== 'resume' || endsOnlyHold) return
  // During a rollback, `resume` means another attempt at that rollback, so the hold stays.
  if (wasHeld && phase === 'rollingBack') applyOperatorOrder(turn, 'hold', version)
  restartTrialChecks(turn, progress)
  progress.attempt = 0
  progress.retryMonoMs = progress.rehearsal.retryMonoMs = 0
  // A failed version is retried only after a `resume` (§4), and only if it is not halted.
  const stop = progress.isUpdate ? updateStopOf(state, version) : stopOf(state, version)
  if (isAhead(state, progress) && stop === undefined) recordResume(turn, version)
}

/**
 * Stores an operator's command for a version, even if the peer does not know the version yet. Used before the peer joins the network and
 * during journal replay.
 */
export function foldOrder({ versions }: PeerState, version: number, word: OperatorCommand, wallMs: number): void {
  // Holds and resumes are stored in `PeerState.holds` instead, which also covers versions that the peer has moved past.
  if (word === 'hold' || word === 'resume') return
  const progress = versions.get(version) ?? newProgress(version, 'known', wallMs)
  versions.set(version, progress)
  applyOrder(progress, word)
}

function applyOrder(progress: VersionProgress, word: OperatorCommand): void {
  if (word !== 'hold' && word !== 'resume' && word !== 'rollBack') progress.approval.add(word)
  // Rehearse once more. If the operator has fixed the cause, the peer would otherwise wrongly conclude that the rehearsal's isolation had
  // caused the failure.
  if (word === 'passDoubt') Object.assign(progress.rehearsal, { doubt: undefined, retryMonoMs: 0 })
}


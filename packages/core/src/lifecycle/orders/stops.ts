import { chainIdPrefix } from '../../version-log/version-log.js'
import type { JournalEntry } from '../../state/journal-entries.js'
import { resumeMarksOf } from '../../gates/failures.js'
import { isDownWithOld } from '../../hosting/supervise.js'
import { crashLoopOf } from '../../health/crashes.js'
import type { Now } from '../../now.js'
import { conflictAt, divergedAt, startAgain, stopWork } from '../../state/history.js'
import { isFailurePhase, isStopped, isSwitching, type Phase } from '../../phase.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import {
  decisionWords,
  divergedWords,
  isLeftBehind,
  keptOutReason,
  stopOf,
  type Stop,
  serviceHaltOf
} from '../../state/stop.js'
import { restartTrialChecks, rollBack } from '../trial/trial.js'
import { excuseInconclusive } from '../trial/inconclusive-trial.js'
import { badVerdictOf } from '../../hosting/judged-version.js'
import { newProgress, newWaited, progressOf, setPhase, type Turn } from '../../state/turn.js'
import { defined } from '../../primitives/defined.js'
import { maybeRollBackForRepair } from './revert.js'
import { acceptReplay } from '../../state/replays.js'
import { installationOf } from '../../state/terms.js'
import { resumeUpdate } from '../progress/update-progress.js'
import { areSkipsFixed, planSkips, skipReason } from '../../state/skips.js'

/** The phases after a failure. A version leaves them only when it is resumed (§4). A halt does not change them. */
const givenUp: ReadonlySet<Phase> = new Set<Phase>(['introduceFailed', 'failed', 'rolledBack'])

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
  // An earlier `instar peer rehearse` has tested the upgrade path through the skipped version.
  const later = progressOf(state, skippedFor)
  if (later.rehearsal.passed === undefined) return
  stopWork(turn, later)
  startAgain(turn, later)
}

function stopOrRelease(turn: Turn, progress: VersionProgress): void {
  const { version, phase, cause, pastFailure } = progress
  const stop = stopOf(turn.state, version)
  // The root key holders have rejected the repair, or a skip has ended. The version has still failed here.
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
  if (givenUp.has(phase)) return false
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

/** Resumes a version at this peer. Without `order`, the peer's own operator has asked for it. */
export function recordResume(turn: Turn, version: number, order?: string): void {
  const { state, now } = turn
  const isExcused = (order !== undefined && hasFailedHere(turn, version)) || undefined
  const chainId = chainIdPrefix(state.log, version) ?? ''
  const entry = { type: 'resumed', version, chainId, atMs: now.wallMs, ...defined({ order, isExcused }) } as const
  turn.entries.push(entry)
  foldResumed(state, entry, now)
  const progress = installationOf(state, version)
  if (progress === undefined) return
  // The failed peers leave the inputs of the schedule. New waiting times also make the roster list its members anew.
  state.rosterRevision++
  progress.waited = newWaited()
  if (order !== undefined) {
    excuseInconclusive(turn, progress)
    acceptReplay(turn, progress)
  }
  if (badVerdictOf(state)?.version === version || progress.trial?.failure !== undefined)
    restartTrialChecks(turn, progress)
  if (progress.isUpdate) resumeUpdate(turn, version)
  else if (version > state.running && givenUp.has(phaseToResume(state, progress))) startAgain(turn, progress)
}

/** A resume retries a skipped failure, until the switch to the later version begins. */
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
  // A trial that a halt has ended has not shown anything about the version.
  if (isFailurePhase(phase) || phase === 'rollingBack') return cause?.code !== 'halted'
  return trial?.failure !== undefined
}

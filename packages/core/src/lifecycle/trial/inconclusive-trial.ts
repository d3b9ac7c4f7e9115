import { judgeAnswers, judgeRoutes, longInconclusiveMs, type InconclusiveTrial } from '../../health/inconclusive.js'
import { effectiveBack } from '../../hosting/goal.js'
import type { TrialWatch } from '../../health/judge.js'
import type { Fact } from '../../state/input.js'
import { trialPolicy } from '../../state/policy.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import type { Turn } from '../../state/turn.js'
import { upgradeAt } from '../../version-log/version-log.js'
import { note } from './trial-journal.js'
import type { Words } from '../../reason.js'

/** Decides whether a trial is inconclusive after a report on its answers. The journal keeps the inconclusive result and its baseline. */
export function recordAnswers(turn: Turn, trial: TrialWatch, report: Extract<Fact, { fact: 'health' }>): void {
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
export function countInconclusiveTime({ now }: Turn, trial: TrialWatch): void {
  if (trial.doubt !== undefined) trial.doubtedMs += now.monoMs - trial.countedMonoMs
  trial.countedMonoMs = now.monoMs
}

/**
 * Returns why only a person may roll this trial back, if so. Without the limit on inconclusive time, a caller could keep a trial open for days, and then
 * make it fail.
 */
export function whyRollbackNeedsPerson(
  state: Readonly<PeerState>,
  version: number,
  trial: TrialWatch
): Words | undefined {
  if (trial.unreadable !== undefined || trial.doubtedMs < longInconclusiveMs) return trial.unreadable
  const upgrade = state.lineage && upgradeAt(state.log, state.lineage, version)
  if (upgrade === undefined || upgrade.back === 'none') return undefined
  return effectiveBack(state, version, upgrade) !== 'exact' || !upgrade.compatible
    ? 'it was inconclusive for an hour, and a rollback would set writes aside'
    : undefined
}

/** Ends an inconclusive result about a single route after a resume. A rare route may not get its next call for days. */
export function acceptFailingRoute(turn: Turn, { version, trial }: VersionProgress): void {
  if (trial?.doubt?.kind === 'failingRoute') setInconclusive(turn, version, trial, undefined)
}

/** Marks an inconclusive trial after a signed resume, so that it holds no other peer. A later inconclusive result holds them again. */
export function excuseInconclusive(turn: Turn, progress: VersionProgress): void {
  const { version, trial } = progress
  acceptFailingRoute(turn, progress)
  if (trial?.doubt !== undefined) setInconclusive(turn, version, trial, { ...trial.doubt, isExcused: true })
}

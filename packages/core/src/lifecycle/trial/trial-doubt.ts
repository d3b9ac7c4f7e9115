import { judgeAnswers, judgeRoutes, longDoubtMs, type TrialDoubt } from '../../health/doubt.js'
import { effectiveBack } from '../../hosting/goal.js'
import type { TrialWatch } from '../../health/judge.js'
import type { Fact } from '../../state/input.js'
import { trialPolicy } from '../../state/policy.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import type { Turn } from '../../state/turn.js'
import { upgradeAt } from '../../version-log/version-log.js'
import { note } from './trial-journal.js'
import type { Words } from '../../reason.js'

/** Begins or ends the doubt of a trial after a report on its answers. The journal keeps the doubt and its baseline. */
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
  setDoubt(turn, version, trial, doubt)
}

/** Whether a person has accepted that a route fails: the authors with a resume, or the operator after the replay. */
function isAccepted(state: Readonly<PeerState>, version: number, route: string): boolean {
  const replay = state.versions.get(version)?.rehearsal.passed?.replay
  return state.resumed.has(version) || replay?.differences.some(each => each.isCaught && each.route === route) === true
}

function setDoubt(turn: Turn, version: number, trial: TrialWatch, doubt: TrialDoubt | undefined): void {
  if (doubt === trial.doubt) return
  countTimeInDoubt(turn, trial)
  trial.doubt = doubt
  note(turn, version, { doubt: doubt ?? false })
}

/** Brings `doubtedMs` up to date. */
export function countTimeInDoubt({ now }: Turn, trial: TrialWatch): void {
  if (trial.doubt !== undefined) trial.doubtedMs += now.monoMs - trial.doubtCountedMonoMs
  trial.doubtCountedMonoMs = now.monoMs
}

/**
 * Returns why only a person may roll this trial back, if so. Without the limit on doubt, a caller could keep a trial open for days, and then
 * make it fail.
 */
export function whyRollbackNeedsPerson(
  state: Readonly<PeerState>,
  version: number,
  trial: TrialWatch
): Words | undefined {
  if (trial.unreadable !== undefined || trial.doubtedMs < longDoubtMs) return trial.unreadable
  const upgrade = state.lineage && upgradeAt(state.log, state.lineage, version)
  if (upgrade === undefined || upgrade.back === 'none') return undefined
  return effectiveBack(state, version, upgrade) !== 'exact' || !upgrade.compatible
    ? 'it was in doubt for an hour, and a rollback would set writes aside'
    : undefined
}

/** Ends a doubt about a single route after a resume. A rare route may not get its next call for days. */
export function endRouteDoubt(turn: Turn, { version, trial }: VersionProgress): void {
  if (trial?.doubt?.kind === 'failingRoute') setDoubt(turn, version, trial, undefined)
}

/** Marks the current doubt of a trial after a signed resume, so that it holds no other peer. A later doubt holds them again. */
export function excuseDoubt(turn: Turn, progress: VersionProgress): void {
  const { version, trial } = progress
  endRouteDoubt(turn, progress)
  if (trial?.doubt !== undefined) setDoubt(turn, version, trial, { ...trial.doubt, isExcused: true })
}

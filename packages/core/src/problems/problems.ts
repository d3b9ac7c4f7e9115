// Finds the failures and the inconclusive results that keep a version from advancing, and reads the problems that peers announce.
// `advice.ts` has their messages.

import {
  type Announcement,
  classAtVersion,
  describePhase,
  isFailurePhase,
  reportsFailure,
  serviceTraitsOf
} from '@instar/formats'
import { describeCrashLoop, detectCrashLoop } from '../health/crashes.js'
import { hasAbandonedRollback } from '../hosting/goal.js'
import {
  findFailureAfterCommit,
  findInconclusiveReason,
  hasRehearsalFoundDataLoss,
  hasRehearsalFoundRegression
} from '../hosting/monitored-version.js'
import { findFaultThatRetiredVersion, findSimulationFault } from '../hosting/past-failures.js'
import type { Now } from '../now.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { findHaltOrFork } from '../state/stop.js'
import { isWaitCode, type Problem, type ProblemCode } from './advice.js'

type OptionalProblem = Omit<Problem, 'version'> | undefined

/** Lists the problems of the versions that this peer runs or still serves. */
export function listServiceProblems(state: PeerState, now: Now): Problem[] {
  const bad = findFailureAfterCommit(state)
  return [
    ...findCrashProblems(state, now),
    ...findOldVersionProblems(state, now),
    ...(bad === undefined ? [] : [{ code: 'failsCalls', ...bad } as const])
  ]
}

/** Lists the failure or the inconclusive result of a version at this peer, and the problem of a simulation object that is left out. */
export function listVersionProblems(state: PeerState, progress: VersionProgress): Problem[] {
  const { version, phase } = progress
  const found = [findFailureOrInconclusive(state, progress), findLeftOutProblem(state, progress)]
  return found.flatMap(each => (each === undefined ? [] : { ...each, version, phase }))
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
  const { version, phase, cause = 'no cause is known', rollbackFailure, attempt, trial, isUpdate } = progress
  if (isFailurePhase(phase)) return { code: 'failed', cause }
  if (phase === 'rollingBack' && !isUpdate && (attempt > 0 || rollbackFailure !== undefined)) {
    const endsByItself = !hasAbandonedRollback(state)
    return { code: endsByItself ? 'rollbackFailed' : 'rollbackGivenUp', cause: rollbackFailure ?? cause, endsByItself }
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

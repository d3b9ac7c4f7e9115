import {
  chainIdPrefixOf,
  fullTextOf,
  invariant,
  isFailurePhase,
  isIntroducedPhase,
  isSwitchingOrOnTrial,
  omitUndefined,
  type PastFailure,
  type Phase,
  type Reason,
  toStoredReason
} from '@instar/formats'
import { explainBlockingFindings } from './rehearsal-summary.js'
import type { JournalEntry } from './journal-entries.js'
import type { Effect } from './effect.js'
import type { Now } from '../now.js'
import type { PeerState, PeerWaitTimes, VersionProgress, VersionRehearsalState } from './state.js'
import { createHealthSignals } from '../health/evaluate-health.js'

/** The initial fields of a task that can be retried, before its first attempt. */
export const initialRetryState = { effect: undefined, attempt: 0, retryMonoMs: 0 }

/**
 * The working context of one call of `step`. Lifecycle rules change `state` and append journal entries and effects, which `step` returns.
 */
export interface StepContext {
  readonly state: PeerState
  readonly now: Now
  readonly entries: JournalEntry[]
  readonly effects: Effect[]
  /** The monotonic time at which the lifecycle rules must next run. */
  wakeMonoMs: number
  /**
   * Counts how often a version's phase or the host's target state has changed in this step. Such a change can unblock a lifecycle rule. The
   * journal entries are not enough to detect it, because some changes write none.
   */
  changesCount: number
}

export function createStepContext(state: PeerState, now: Now): StepContext {
  return {
    state,
    now,
    entries: [],
    effects: [],
    wakeMonoMs: Number.POSITIVE_INFINITY,
    changesCount: 0
  }
}

export function allocateEffectId(context: StepContext): number {
  return ++context.state.lastEffect
}

/** Requests that the rules run again at this time of the monotonic clock. */
export function wakeAtMonotonicTime(context: StepContext, monoMs: number): void {
  context.wakeMonoMs = Math.min(context.wakeMonoMs, monoMs)
}

/**
 * Requests that the rules run again at this time of the wall clock. The rules repeat the request each time they run, which corrects for
 * clock jumps.
 */
export function wakeAtWallClockTime(context: StepContext, wallMs: number): void {
  wakeAtMonotonicTime(context, context.now.monoMs + Math.max(0, wallMs - context.now.wallMs))
}

export function progressOf(state: PeerState, version: number): VersionProgress {
  const progress = state.versions.get(version)
  invariant(progress !== undefined, `version ${version} has no phase here`)
  return progress
}

/** Creates the initial progress record of a version. */
export function createVersionProgress(version: number, phase: Phase, wallMs: number): VersionProgress {
  return {
    version,
    phase,
    sinceWallMs: wallMs,
    readyMs: undefined,
    standstill: undefined,
    freeSinceMs: undefined,
    isBuildSlow: false,
    pastFailure: undefined,
    cause: undefined,
    attempt: 0,
    interruptions: 0,
    retryMonoMs: 0,
    effect: undefined,
    approval: new Set(),
    evaluating: 0,
    evaluatingCounts: [],
    schedule: undefined,
    waited: createPeerWaitTimes(),
    isRehearsed: false,
    isSuspected: false,
    missedProbation: undefined,
    probation: createHealthSignals(),
    leftOut: undefined,
    loading: undefined,
    hasFailedEarly: false,
    lack: undefined,
    neededConfig: undefined,
    stableSinceMs: 0,
    rehearsal: createRehearsalState(),
    trial: undefined,
    probe: { effect: undefined, nextMonoMs: 0, before: undefined }
  }
}

export function createPeerWaitTimes(): PeerWaitTimes {
  return { endedMs: new Map(), sinceMonoMs: new Map() }
}

function createRehearsalState(): VersionRehearsalState {
  return { effect: undefined, attempt: 0, retryMonoMs: 0, cause: undefined, passed: undefined, doubt: undefined }
}

/**
 * Clears the result of a rehearsal, and the operator's approval of that result. If the rehearsal has found lost data or much worse
 * responses, the result is not cleared, because the next rehearsal may test less and miss the problem.
 */
export function resetRehearsal(progress: VersionProgress): void {
  const { effect, passed } = progress.rehearsal
  progress.rehearsal = { ...createRehearsalState(), effect, passed: explainBlockingFindings(passed) && passed }
  progress.approval.delete('passDoubt')
}

/** Phases that the journal does not contain, because a restart can derive them from other records. */
const transientPhases: ReadonlySet<Phase> = new Set<Phase>(['fetching', 'rehearsing', 'probation', 'waiting'])

/** Clears the record of an upgrade through several versions, once the target version is committed, has failed or was stopped. */
export function endMultiVersionUpgrade(state: PeerState, version: number, phase: Phase): void {
  if (state.walk?.isBegun === true && state.walk.to === version && !isSwitchingOrOnTrial(phase)) state.walk = undefined
}

/** Changes the phase of a version, and writes it to the journal if a restart needs it. */
export function setPhase(
  context: StepContext,
  version: number,
  phase: Phase,
  why: { cause?: Reason; pastFailure?: PastFailure; skippedFor?: number } = {}
): void {
  const progress = progressOf(context.state, version)
  if (why.cause !== undefined) progress.cause = why.cause
  if (progress.phase === phase && progress.skippedFor === why.skippedFor) return
  context.changesCount++
  progress.hasFailedEarly = isFailurePhase(phase) && ['rehearsing', 'introduced', 'waiting'].includes(progress.phase)
  progress.phase = phase
  progress.loading = undefined
  if (phase !== 'trial') progress.trial = undefined
  if (!isIntroducedPhase(phase)) progress.missedProbation = undefined
  progress.isSuspected = false
  progress.unstartedTrial = progress.rollbackFailure = undefined
  progress.isBuildSlow = false
  progress.pastFailure = why.pastFailure
  progress.skippedFor = why.skippedFor
  progress.neededConfig = undefined
  endMultiVersionUpgrade(context.state, version, phase)
  progress.sinceWallMs = context.now.wallMs
  if (phase === 'known') {
    progress.readyMs = progress.freeSinceMs = progress.standstill = progress.lack = undefined
    progress.probation = createHealthSignals()
  }
  if (phase === 'introduced') progress.readyMs ??= context.now.wallMs
  if (transientPhases.has(phase)) return
  context.entries.push({
    type: 'phase',
    version,
    chainId: chainIdPrefixOf(context.state.log, version) ?? '',
    phase,
    ...omitUndefined({
      cause: fullTextOf(why.cause),
      reason: toStoredReason(why.cause),
      attempt: progress.attempt === 0 ? undefined : progress.attempt,
      readyMs: progress.readyMs,
      pastFailure: progress.pastFailure,
      skippedFor: progress.skippedFor,
      missedProbation: progress.missedProbation,
      hasReadEntry: progress.hasReadEntry
    })
  })
}

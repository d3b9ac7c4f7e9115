// Each step of an upgrade has an ordered list of preconditions. The rule that takes the step and all reports read the same list. So a
// report names the precondition at which the rule has stopped.

import type { Now } from '../now.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { type StepContext, wakeAtMonotonicTime } from '../state/step-context.js'
import { isBriefWait, type Wait } from '../state/wait.js'

/** A condition that must hold before a version takes its next step. */
export interface Precondition {
  /** Returns the wait if the condition does not hold. It changes nothing. */
  readonly find?: (state: PeerState, progress: VersionProgress, now: Now) => Wait | undefined
  /** Starts the work that can fulfil the condition, such as a download. It runs once all earlier conditions hold, with the result of `find`. */
  readonly work?: (context: StepContext, progress: VersionProgress, wait: Wait | undefined) => void
}

/** Works on the preconditions in order, and returns the wait of the first one that does not hold. */
export function pursuePreconditions(
  context: StepContext,
  progress: VersionProgress,
  preconditions: readonly Precondition[]
): Wait | undefined {
  for (const { find, work } of preconditions) {
    const wait = find?.(context.state, progress, context.now)
    work?.(context, progress, wait)
    if (wait !== undefined) return wait
  }
  return undefined
}

/**
 * Returns the wait of the first precondition that does not hold, without starting any work. A brief wait yields to a later, lasting one.
 * Otherwise each repeated measurement would change the peer's announcement twice.
 */
export function findUnmetPrecondition(
  state: PeerState,
  progress: VersionProgress,
  now: Now,
  preconditions: readonly Precondition[]
): Wait | undefined {
  let brief: Wait | undefined
  for (const { find } of preconditions) {
    const wait = find?.(state, progress, now)
    if (wait !== undefined && !isBriefWait(wait)) return wait
    brief ??= wait
  }
  return brief
}

/** Returns the precondition that the delay after a version's failed attempt has passed. */
export function afterRetryDelay(createWait: (progress: VersionProgress, state: PeerState) => Wait): Precondition {
  return {
    find: (state, progress, now) => (now.monoMs < progress.retryMonoMs ? createWait(progress, state) : undefined),
    work: (context, { retryMonoMs }, wait) => wait && wakeAtMonotonicTime(context, retryMonoMs)
  }
}

/**
 * Reports the waits between a failed switch and its retry as one problem, so that the problem does not come and go. A single failed attempt
 * needs no person.
 */
export function withFailedAttempt(wait: Wait | undefined, { cause, attempt }: VersionProgress): Wait | undefined {
  if (wait === undefined || cause === undefined) return wait
  const isPartOfRetry = isBriefWait(wait) || ['retry', 'testing', 'host', 'attempt'].includes(wait.code)
  return isPartOfRetry
    ? { ...wait, code: 'attempt', cause, endsByItself: attempt <= 1 && wait.code !== 'attempt' }
    : wait
}

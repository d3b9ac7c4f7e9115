import type { HealthPolicy } from './policy.js'

/** The results of one version's recent incoming or outgoing calls. Only successes and errors are counted (§15). */
export interface CallFigures {
  /** The number of calls that ended with a result, with an error that the contract declares, or with an unexpected error. */
  readonly calls: number
  /** The number of calls that ended with an unexpected error. */
  readonly errors: number
}

/** The call in which code has failed. Messages name its caller, but no verdict depends on the caller. */
export interface FailedCall {
  readonly caller: string
  readonly method: string
  /** The contract revision at which the call was made. */
  readonly revision: number
}

/** An outgoing call that has ended with an error. */
export interface FailedOutgoingCall {
  readonly receiver: string
  readonly method: string
  readonly code: string
}

/** A report on the incoming or outgoing calls of a version. */
export interface CallReport<Call> {
  readonly figures: CallFigures
  /** The results of the previous version, if they were measured. */
  readonly before?: CallFigures | undefined
  readonly lastError?: Call | undefined
}

/** The results if there were no calls. */
export const noCalls: CallFigures = { calls: 0, errors: 0 }

/** Fewer errors than this never make a version fail. */
export const errorsMin = 5

/** How many standard deviations rule out chance. The usual two or three are too few, because the check runs after each error. */
const deviationsMin = 4

/** Whether the error rate has risen by the policy's `errorPercent` points, and by more than chance explains. Any number of calls will do. */
export function hasRisen(now: CallFigures, before: CallFigures, { errorPercent }: HealthPolicy): boolean {
  const usual = errorRate(before)
  if (100 * (errorRate(now) - usual) < errorPercent) return false
  if (usual === 0) return true
  // This is a z-test for two proportions. It takes the smaller variance, so that a short baseline cannot excuse any rate at all.
  const pooled = errorRate({ calls: now.calls + before.calls, errors: now.errors + before.errors })
  const variance = Math.min(usual * (1 - usual), pooled * (1 - pooled)) * (1 / now.calls + 1 / before.calls)
  // Leave out the error that has triggered this check.
  return (now.errors - 1) / now.calls - usual > deviationsMin * Math.sqrt(variance)
}

/** Returns the share of calls that failed, in percent with one decimal. */
export function errorPercentOf(figures: CallFigures): number {
  return Math.round(errorRate(figures) * 1000) / 10
}

function errorRate({ calls, errors }: CallFigures): number {
  return calls === 0 ? 0 : errors / calls
}

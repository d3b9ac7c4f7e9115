import type { Reason } from '../reason.js'
import { formatDuration } from '../format.js'

// A check ends as passed, failed or inconclusive (docs/concepts/health.md). If it is inconclusive, the peer changes nothing and asks its
// operator.
//
// Rejected calls, high latency and single failing routes cannot fail a trial, because any caller can cause them. They only delay its commit
// and the later waves.

/** Statistics on a version's responses to its recent calls. */
export interface ResponseStats {
  readonly count: number
  /** The number of responses that were neither a rejection nor an error. */
  readonly accepted: number
  /** The number of calls from which `medianMs` was computed. It includes slow calls whose callers gave up. */
  readonly timed: number
  readonly medianMs: number
}

/**
 * Why a trial is inconclusive. `evidence` holds the statistics from the moment when the trial became inconclusive. They are not updated, so
 * that announcements seldom change.
 */
export interface InconclusiveTrial {
  readonly kind: 'refusals' | 'slowness' | 'failingRoute'
  readonly evidence: string
  /** The route or method that fails. Only the operator and support members see it. */
  readonly route?: string
  /** Set if the authors have signed a resume since the trial became inconclusive. The result then no longer blocks other peers. */
  readonly isExcused?: true
}

/**
 * The cases in which a program may be correct although it did not become ready in a rehearsal:
 *
 * - `bothFail`: the running release also fails in the rehearsal's isolation.
 * - `writesOutside`: the new release writes outside its data folder.
 * - `failsOnOverlay`: the new release could only be tested on an overlay file system.
 */
export const inconclusiveRehearsalKinds = ['bothFail', 'writesOutside', 'failsOnOverlay'] as const
/** Why a rehearsal is inconclusive. */
export type InconclusiveRehearsalKind = (typeof inconclusiveRehearsalKinds)[number]

/** A median latency up to this value never makes a trial inconclusive. */
export const acceptableMedianLatencyMs = 1000
/**
 * After a trial has been inconclusive for this long, the peer no longer rolls back automatically if that would set the trial's writes
 * aside. Too many writes would leave the live state, so the operator must decide.
 */
export const inconclusiveAutoRollbackLimitMs = 3_600_000

/** A route that worked before the switch counts as failing once it has returned this many errors without a success. */
export const failingRouteErrorsMin = 5

/** Returns why a trial is inconclusive. The name of a failing route appears only in the text for the operator. */
export function describeInconclusiveTrial({ kind, evidence, route }: InconclusiveTrial): Reason {
  return { code: kind, words: evidence, ...(route !== undefined && { withOutput: describeFailingRoute(route) }) }
}

/** Returns an inconclusive result if any route is failing. Keeps the previous result `last` as long as its route still fails. */
export function evaluateFailingRoutes(
  failing: readonly string[],
  last: InconclusiveTrial | undefined
): InconclusiveTrial | undefined {
  const [route] = failing
  if (route === undefined) return undefined
  if (last?.route !== undefined && failing.includes(last.route)) return last
  return { kind: 'failingRoute', evidence: describeFailingRoute('a route or method'), route }
}

function describeFailingRoute(route: string): string {
  return `${route} worked before, and now has ${failingRouteErrorsMin} errors without one success`
}

/**
 * Whether a program's HTTP status counts as an error. 501 and 505 count as rejections, because any caller can provoke them with an unknown
 * method or protocol.
 */
export function isServerErrorStatus(status: number): boolean {
  return status >= 500 && status !== 501 && status !== 505
}

/**
 * Compares the responses of a trial with those of the previous version. Returns why the trial is inconclusive, or undefined if it is not.
 * @param last the previous inconclusive result. It is cleared only after `minCalls` good responses, because a restart resets the counts
 */
export function evaluateResponseStats(
  now: ResponseStats,
  before: ResponseStats,
  minCalls: number,
  last: InconclusiveTrial | undefined
): InconclusiveTrial | undefined {
  const enough = Math.max(1, minCalls)
  const doubt = detectRejectionSpike(now, before, enough) ?? detectLatencyRegression(now, before, enough)
  if (doubt === undefined) return now.count < enough && last?.kind !== 'failingRoute' ? last : undefined
  return doubt.kind === last?.kind ? last : doubt
}

function detectRejectionSpike(
  now: ResponseStats,
  before: ResponseStats,
  enough: number
): InconclusiveTrial | undefined {
  if (Math.min(now.count, before.count) < enough) return undefined
  if (4 * now.accepted * before.count >= before.accepted * now.count) return undefined
  const evidence = `it accepted only ${now.accepted} of ${now.count} calls (before: ${before.accepted} of ${before.count})`
  return { kind: 'refusals', evidence }
}

function detectLatencyRegression(
  now: ResponseStats,
  before: ResponseStats,
  enough: number
): InconclusiveTrial | undefined {
  if (Math.min(now.timed, before.timed) < enough) return undefined
  if (now.medianMs <= acceptableMedianLatencyMs || now.medianMs < 10 * before.medianMs) return undefined
  const evidence = `its median call took ${formatDuration(now.medianMs)} (before: ${formatDuration(before.medianMs)})`
  return { kind: 'slowness', evidence }
}

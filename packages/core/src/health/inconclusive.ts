import { formatDuration, isTopicLabel, type Reason } from '@instar/formats'

// A check ends as passed, failed or inconclusive (docs/concepts/health.md). If it is inconclusive, the peer changes nothing and asks its
// operator.
//
// Rejected calls, high latency and single failing routes cannot fail a trial, because any caller can cause them. They only make the trial
// inconclusive, which delays the commit and the later waves of the roll-out.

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
 * Why a trial is inconclusive. `evidence` holds the statistics from the moment when the trial became inconclusive. It is not updated later,
 * because each change would trigger a new announcement.
 */
export interface InconclusiveTrial {
  readonly kind: 'refusals' | 'slowness' | 'failingRoute'
  readonly evidence: string
  /** The route or method that fails. Its name is shown only to the operator, and to support members. */
  readonly route?: string
  /** Set if the route refuses calls as invalid, instead of returning errors. Instar 0.5.0 knows no other `kind` for a route. */
  readonly isRefusing?: true
  /**
   * Set if the authors have resumed the roll-out with a signed `resume` since the trial became inconclusive. This trial then no longer
   * blocks other peers.
   */
  readonly isExcused?: true
}

/**
 * The cases in which a program may be correct although it did not become ready in a rehearsal:
 *
 * - `bothFail`: the running release also fails in the isolated environment of the rehearsal.
 * - `writesOutside`: the new release writes outside its data folder.
 * - `noNetwork`: the new release or its migration needs the network.
 * - `failsOnOverlay`: the new release could only be tested on an overlay file system.
 */
export const inconclusiveRehearsalKinds = ['bothFail', 'writesOutside', 'noNetwork', 'failsOnOverlay'] as const
/** Why a rehearsal is inconclusive. */
export type InconclusiveRehearsalKind = (typeof inconclusiveRehearsalKinds)[number]

/** A median latency up to this value never makes a trial inconclusive. */
export const acceptableMedianLatencyMs = 1000
/**
 * Once a trial has been inconclusive for this long, the operator must decide on any rollback that would undo the trial's writes. By then,
 * an automatic rollback would remove too many writes from the live state.
 */
export const autoRollbackCutoffWhileInconclusiveMs = 3_600_000

/** A route that worked before the switch counts as failing once it has returned this many errors without a success. */
export const errorsToMarkRouteFailing = 5
/** A declared route that accepted most calls before the switch counts as failing once it has refused this many as invalid without a success. */
export const refusalsToMarkRouteFailing = 20

/** Returns why a trial is inconclusive. The name of a failing route appears only in the text for the operator. */
export function describeInconclusiveTrial({ kind, evidence, route, isRefusing }: InconclusiveTrial): Reason {
  return {
    code: kind,
    words: evidence,
    ...(route !== undefined && { withOutput: describeFailingRoute(route, isRefusing) })
  }
}

/**
 * Returns an inconclusive result that names a failing route, or undefined if no route fails. If the route of the previous result `last`
 * still fails, returns `last` unchanged.
 * @param refusing the routes in `failing` that refuse calls as invalid
 */
export function evaluateFailingRoutes(
  failing: readonly string[],
  refusing: readonly string[],
  last: InconclusiveTrial | undefined
): InconclusiveTrial | undefined {
  const [route] = failing
  if (route === undefined) return undefined
  if (last?.route !== undefined && failing.includes(last.route)) return last
  const isRefusing = refusing.includes(route) || undefined
  // The name of a route can contain secrets, but that of a topic is public.
  const evidence = describeFailingRoute(isTopicLabel(route) ? route : 'a route or method', isRefusing)
  return { kind: 'failingRoute', evidence, route, ...(isRefusing && { isRefusing }) }
}

function describeFailingRoute(route: string, isRefusing = false): string {
  if (isTopicLabel(route)) return `the ${route} accepted most messages before, and now refuses most of them`
  return isRefusing
    ? `${route} accepted most calls before, and now refuses ${refusalsToMarkRouteFailing} as invalid without one success, although its contract is the same`
    : `${route} worked before, and now has ${errorsToMarkRouteFailing} errors without one success`
}

/**
 * Whether a program's HTTP status indicates a fault of the server. That includes all 5xx statuses except 501 and 505, which any caller can
 * provoke with an unknown method or protocol version.
 */
export function isServerErrorStatus(status: number): boolean {
  return status >= 500 && status !== 501 && status !== 505
}

/**
 * Compares the response statistics of a trial with those of the previous version. Returns why the trial is inconclusive, or undefined if it
 * is not.
 * @param last the inconclusive result of the previous evaluation, if any. It stays in effect until at least `minCalls` responses show no
 *   problem. Otherwise a restart, which resets the counts, would clear it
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

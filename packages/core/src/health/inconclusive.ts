import type { Reason } from '../reason.js'
import { durationWords } from '../words.js'

// A check ends as passed, failed or inconclusive (docs/concepts/health.md). If it is inconclusive, the peer changes nothing and asks its operator.
//
// Refusals, slow answers and single failing routes cannot fail a trial, because any caller can cause them. They only delay its commit and the later waves.

/** How a version has answered its recent calls. */
export interface AnswerFigures {
  readonly count: number
  /** How many answers were neither a refusal nor an error. */
  readonly accepted: number
  /** The number of calls behind `medianMs`. It includes slow calls whose callers gave up. */
  readonly timed: number
  readonly medianMs: number
}

/** Why a trial is inconclusive. `evidence` has the figures with which the inconclusive result began, so that announcements seldom change. */
export interface InconclusiveTrial {
  readonly kind: 'refusals' | 'slowness' | 'failingRoute'
  readonly evidence: string
  /** The route or method that fails. Only the operator and support members learn it. */
  readonly route?: string
  /** Set once the authors have signed a resume during this inconclusive result. It then holds no other peer. */
  readonly isExcused?: true
}

/**
 * The reasons for which a program may be sound although it did not come up in a rehearsal. The running release fails in isolation too, or
 * the new release writes outside its data folder, or it could only be tried on an overlay.
 */
export const inconclusiveRehearsals = ['bothFail', 'writesOutside', 'failsOnOverlay'] as const
/** Why a rehearsal is inconclusive. */
export type InconclusiveRehearsal = (typeof inconclusiveRehearsals)[number]

/** A median up to this time makes no trial inconclusive. */
export const slowCallMs = 1000
/** A trial that was inconclusive for this long has too many writes to set them aside without a person. */
export const longInconclusiveMs = 3_600_000

/** A route that worked before the switch is failing after this many errors without a success. */
export const routeErrorsMin = 5

/** Returns the evidence of an inconclusive result, with its private part apart. */
export function evidenceOf({ kind, evidence, route }: InconclusiveTrial): Reason {
  return { code: kind, words: evidence, ...(route !== undefined && { withOutput: failingWords(route) }) }
}

/** Returns the verdict on failing routes. It stays the same while its route fails. */
export function judgeRoutes(
  failing: readonly string[],
  last: InconclusiveTrial | undefined
): InconclusiveTrial | undefined {
  const [route] = failing
  if (route === undefined) return undefined
  if (last?.route !== undefined && failing.includes(last.route)) return last
  return { kind: 'failingRoute', evidence: failingWords('a route or method'), route }
}

function failingWords(route: string): string {
  return `${route} worked before, and now has ${routeErrorsMin} errors without one success`
}

/** Whether a program's HTTP status is an error. Any caller can get 501 or 505 with an unknown method or protocol, so these are refusals. */
export function isErrorStatus(status: number): boolean {
  return status >= 500 && status !== 501 && status !== 505
}

/**
 * Compares the answers of a trial with those of the previous version, and returns why the trial is inconclusive.
 *
 * @param last the inconclusive result so far. Only `minCalls` good answers end it, because a restart resets the counts
 */
export function judgeAnswers(
  now: AnswerFigures,
  before: AnswerFigures,
  minCalls: number,
  last: InconclusiveTrial | undefined
): InconclusiveTrial | undefined {
  const enough = Math.max(1, minCalls)
  const doubt = refusals(now, before, enough) ?? slowness(now, before, enough)
  if (doubt === undefined) return now.count < enough && last?.kind !== 'failingRoute' ? last : undefined
  return doubt.kind === last?.kind ? last : doubt
}

function refusals(now: AnswerFigures, before: AnswerFigures, enough: number): InconclusiveTrial | undefined {
  if (Math.min(now.count, before.count) < enough) return undefined
  if (4 * now.accepted * before.count >= before.accepted * now.count) return undefined
  const evidence = `it accepted only ${now.accepted} of ${now.count} calls (before: ${before.accepted} of ${before.count})`
  return { kind: 'refusals', evidence }
}

function slowness(now: AnswerFigures, before: AnswerFigures, enough: number): InconclusiveTrial | undefined {
  if (Math.min(now.timed, before.timed) < enough) return undefined
  if (now.medianMs <= slowCallMs || now.medianMs < 10 * before.medianMs) return undefined
  const evidence = `its median call took ${durationWords(now.medianMs)} (before: ${durationWords(before.medianMs)})`
  return { kind: 'slowness', evidence }
}

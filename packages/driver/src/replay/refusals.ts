// A route that refuses strangers must keep doing so (docs/concepts/health.md#the-replay). This check needs no credentials, so it also works
// after a restart, and after the sampled sessions have ended.
//
// Without credentials, the private content is unknown. And a good release may refuse in another way: with a redirect, a login page, its
// empty shell, an error in JSON, or an empty list. So a route counts as exposed only if it shows content that is none of these, and that the
// running release shows to no stranger.

import { setTimeout as delay } from 'node:timers/promises'
import { createOmittedRoutesFinding, type ReplayResult } from '@instar/core'
import { sortFindings } from '@instar/formats'
import { digestResponseValue, isChecksumOfPhraseWithDigit } from './content-digest.js'
import { isAuthErrorOrRedirect, type ReadRequestBaseline } from './differences.js'
import { isHarmlessRoute, listPublicPhrases } from './private-content.js'
import { createReadSender, runPassAfterStart, runReplayPass, type ReplayPass, type ReplayTiming } from './replay.js'
import {
  hasSuccessStatus,
  parseResponseBody,
  summariseResponse,
  type ReplayResponse,
  type ReplayTarget,
  type ResponseSummary,
  type SampledRead
} from './response-summary.js'

/** A stranger's request for a route that a logged-in caller has read. */
export interface StrangerRead extends Pick<SampledRead, 'route' | 'follow' | 'send'> {
  /** Whether the request lacks only the credentials of the read that has succeeded. */
  readonly isExact: boolean
}

/** How the running release responds to strangers. */
export interface Refusals {
  readonly refused: readonly StrangerRead[]
  /** The checksums of the phrases that it shows to them, in any response. */
  readonly shown: ReadonlySet<number>
}

type Verdict = 'exposed' | 'refused' | 'silent'

const findingsMax = 50
/** A page that refuses a caller has at most this many phrases. So does such a JSON value. */
const refusalPhrasesMax = { page: 30, value: 4 }
const refusalWords =
  /\b(log|sign)[ _-]?(in|on)\b|continue with|authenticat|authori[sz]|forbidden|denied|not (logged|signed|allowed|found)|anonymous|guest/i
const pageFrame = /<(nav|header|footer|aside|script|style)\b[^]*?(?:<\/\1|$)/gi
const pageRedirect = /http-equiv=["']?refresh/i

/**
 * Finds out which of a stranger's requests the running release refuses.
 * @param isRepair set if the running release is broken. It may then fail a route for everyone, so only 401 and 403 count
 */
export async function recordRefusals(
  strangers: readonly StrangerRead[],
  target: ReplayTarget,
  pace: ReplayTiming,
  isRepair = false
): Promise<Refusals> {
  const asked = strangers.filter(each => !isHarmlessRoute(each.route))
  const responses = await runPassAfterStart(asked, pace, async (read, pass) =>
    summariseResponse(await createReadSender(target, pace.hangMs, pass)(read), 0)
  )
  const refused = asked.filter(each => isRefusal(each.isExact && !isRepair, responses.get(each)))
  return { refused, shown: new Set([...responses.values()].flatMap(each => [...(each.content?.phrases ?? [])])) }
}

/**
 * A class refuses a caller with the error `Failed`, whose status is 422. That error, a redirect and "not found" can also be due to a missing
 * parameter, so they count only for an exact request.
 */
function isRefusal(isExact: boolean, response: ResponseSummary | undefined): boolean {
  if (response === undefined) return false
  const { status } = response
  return isExact
    ? isAuthErrorOrRedirect(response) || status === 404 || status === 422
    : status === 401 || status === 403
}

/**
 * Sends the refused requests to the new release, and adds a finding for each route that shows content in both of two attempts. It skips the
 * routes whose private content `baselines` has, because the replay compares that content itself.
 */
export async function addExposedRoutesToResult(
  replay: ReplayResult,
  { refused, shown }: Refusals,
  baselines: readonly ReadRequestBaseline[],
  target: ReplayTarget,
  pace: ReplayTiming
): Promise<ReplayResult> {
  const compared = new Set(baselines.filter(each => each.stranger !== undefined).map(each => each.read.route))
  const reads = refused.filter(each => !compared.has(each.route))
  // A read with a token in its URL looks anonymous, but its content is not public.
  const others = baselines.filter(({ read }) => !reads.some(each => each.route === read.route))
  const open = new Set([...shown, ...listPublicPhrases(others)])
  const ask = async (read: StrangerRead, pass: ReplayPass) => {
    const send = createReadSender(target, pace.hangMs, pass)
    const response = await send(read)
    const verdict = await judgeResponse(response, open, async () => {
      const unknown = read.follow('instar-unknown-page', undefined)
      return unknown && send(unknown)
    })
    return { status: response?.status ?? 0, verdict }
  }
  const first = await runPassAfterStart(reads, pace, ask)
  const suspects = reads.filter(each => first.get(each)?.verdict !== 'refused')
  if (suspects.length === 0) return replay
  await delay(pace.settleMs, undefined, { signal: pace.signal })
  const second = await runReplayPass(suspects, pace, ask)
  const { exposed = [], silent = [] } = Object.groupBy(suspects, each => second.get(each)?.verdict ?? 'silent')
  const result = 'shows content to strangers, whom the running release refuses'
  const findings = exposed
    .slice(0, findingsMax)
    .map(({ route }) => ({ check: 'exposed', subject: route, result }) as const)
  const routes = silent.map(each => each.route)
  const undecided = routes.length === 0 ? [] : [createOmittedRoutesFinding('late', routes)]
  return { ...replay, findings: sortFindings([...replay.findings, ...findings, ...undecided]) }
}

/** @param askUnknownPage requests a page that does not exist, beside the requested one */
async function judgeResponse(
  response: ReplayResponse | undefined,
  open: ReadonlySet<number>,
  askUnknownPage: () => Promise<ReplayResponse | undefined>
): Promise<Verdict> {
  // These statuses say that the release is not ready, and nothing about the caller.
  if (response === undefined || [502, 503, 504].includes(response.status)) return 'silent'
  if (!hasSuccessStatus(response)) return 'refused'
  const { content } = summariseResponse(response, 0)
  if (content === undefined) return 'refused'
  if (content.page === undefined) return hasNewValues(response, [...content.phrases], open) ? 'exposed' : 'refused'
  const own = content.phrases.filter(each => !open.has(each))
  if (own.length === 0 || content.page === 'login' || content.page === 'shell') return 'refused'
  if (content.phrases.length <= refusalPhrasesMax.page && asksForLogin(response.body.toString())) return 'refused'
  // A site may show one page to strangers at every path.
  const generic = new Set(summariseResponse(await askUnknownPage(), 0).content?.phrases)
  return own.some(each => !generic.has(each)) ? 'exposed' : 'refused'
}

function asksForLogin(html: string): boolean {
  return pageRedirect.test(html) || refusalWords.test(html.replace(pageFrame, '').replace(/<[^<>]*>/g, ' '))
}

/** Whether a response that is no page has content beyond an error message, an empty list, and counts of zero. */
function hasNewValues(response: ReplayResponse, phrases: readonly number[], open: ReadonlySet<number>): boolean {
  const value = parseResponseBody(response)
  const text = value === undefined ? response.body.toString() : JSON.stringify(value)
  if (
    phrases.length <= refusalPhrasesMax.value &&
    (refusalWords.test(text) || /^\{.*"errors?":\s*["{[](?![\]"])/.test(text))
  )
    return false
  let [hasEmptyList, hasItems] = [false, false]
  const dropZero = (_: string, each: unknown): unknown => {
    if (Array.isArray(each)) [hasEmptyList, hasItems] = [hasEmptyList || each.length === 0, hasItems || each.length > 0]
    return each === 0 ? undefined : each
  }
  const values = value === undefined ? phrases : [...digestResponseValue(JSON.parse(text, dropZero)).phrases]
  const own = values.filter(each => !open.has(each))
  // An empty list often comes with page numbers and a status.
  return hasEmptyList && !hasItems ? own.filter(each => !isChecksumOfPhraseWithDigit(each)).length > 1 : own.length > 0
}

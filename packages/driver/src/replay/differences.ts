// The rules of a replay (docs/concepts/health.md#the-replay). Good releases often drop a route or a field, or end all sessions. So those
// differences are only reported. A release is caught only for differences that no author intends, such as server errors.

import { isServerErrorStatus } from '@instar/core'
import { formatDuration, ruleOf, sortFindings, type Check, type Finding } from '@instar/formats'
import { hasSuccessStatus, type ResponseSummary, type SampledRead } from './response-summary.js'
import { findChangedPath } from './result-digest.js'

/** A sampled request to which the running release has responded successfully twice, with those responses. */
export interface ReadRequestBaseline {
  readonly read: SampledRead
  readonly old: readonly ResponseSummary[]
  /** The running release's response to the same request without its credentials. */
  readonly stranger?: ResponseSummary | undefined
  /**
   * Whether the request has a key in a header, and the running release admits it without a cookie. The mere presence of such a header proves
   * nothing, because a CSRF token goes with a cookie, and a login at a proxy leaves an `Authorization` header.
   */
  readonly hasKey?: boolean
  /** Whether the new release has locked this request's caller out. `replayReads` sets it, so that the running release can try the key again. */
  isLockedOut?: boolean
  /** Set if the new release must return the same result, apart from these fields. */
  readonly preserves?: { readonly lossyFields: readonly string[] } | undefined
}

/** The running release's responses to a sampled request, together with the new release's response. */
export interface ComparedReadRequest extends ReadRequestBaseline {
  readonly next: ResponseSummary
  /** Whether the new release gives the private content of this read to an anonymous caller. */
  readonly isExposed?: boolean
}

type Difference = readonly [check: Check, result: string, hint?: string]

const slowMsMin = 250
const differencesMax = 50

/**
 * Lists the differences between the two releases' responses in a replay, the worst first.
 * @param hasNewContract if true, the release also fails the replay if a field is missing or has another type in a response that was
 *   translated to the old contract (R10)
 */
export function listReplayDifferences(all: readonly ComparedReadRequest[], hasNewContract: boolean): Finding[] {
  const loggedOut = all.filter(each => isLoggedOut(each, all))
  const found = new Map<string, Finding>()
  const add = ({ read: { route }, next }: ComparedReadRequest, [kind, result, hint]: Difference): void => {
    const check = kind === 'field' && hasNewContract && next.isTranslated === true ? 'translatedField' : kind
    found.set(`${check} ${route}`, { check, subject: route, result, ...(hint !== undefined && { hint }) })
  }
  for (const each of all) if (each.isExposed === true) add(each, ['exposed', 'shows private content without a login'])
  const lockedOut = findLockedOut(all)
  if (lockedOut[0] !== undefined)
    add(lockedOut[0], [
      'lockOut',
      `shows that callers with a key in a header are locked out (status ${lockedOut[0].next.status})`
    ])
  else if (loggedOut[0] !== undefined) add(loggedOut[0], ['logout', 'shows that callers are logged out'])
  const others = all.filter(each => !loggedOut.includes(each) && !lockedOut.includes(each))
  const routes = [...Map.groupBy(others, each => each.read.route).values()]
  const gone = routes.filter(reads => reads.every(each => isNotFound(each.next)))
  if (gone[0]?.[0] !== undefined && 2 * gone.length > routes.length)
    add(gone[0][0], ['mostRoutesGone', `is not found (routes gone: ${gone.length} of ${routes.length})`])
  for (const each of others) {
    const difference = findDifference(each)
    if (difference !== undefined) add(each, difference)
  }
  return sortFindings([...found.values()]).slice(0, differencesMax)
}

/** Returns the difference to report for one request. A changed result outranks a warning. */
export function findDifference(compared: ComparedReadRequest): Difference | undefined {
  const worst = findWorstDifference(compared.old, compared.next)
  return worst !== undefined && ruleOf({ check: worst[0] }).stops ? worst : (findChangedResult(compared) ?? worst)
}

/** Compares the results of a query that the new release must preserve. A result that varies at the running release proves nothing. */
function findChangedResult({ read, old, next, preserves }: ComparedReadRequest): Difference | undefined {
  const [first, second] = old.map(each => each.result)
  if (preserves === undefined || first === undefined || second === undefined || next.result === undefined)
    return undefined
  const { lossyFields } = preserves
  if ((findChangedPath(first, second, lossyFields) ?? findChangedPath(second, first, lossyFields)) !== undefined)
    return undefined
  const path = findChangedPath(first, next.result, lossyFields)
  if (path === undefined) return undefined
  const remedy = `if you intend that, add loses: { ${read.route}: '…' } to the upgrade`
  const result = `has another result after the conversion (${remedy})`
  return path === ''
    ? ['changedResult', result]
    : ['changedResult', result, `The results differ in ${path.slice(0, 200)}.`]
}

/**
 * Returns the most serious difference between the response `next` and the successful `old` responses. A difference is reported only if
 * `next` differs from all the `old` responses.
 */
export function findWorstDifference(old: readonly ResponseSummary[], next: ResponseSummary): Difference | undefined {
  const { status, missingAsset, elapsedMs } = next
  if (status === 0) return ['error', 'gets no answer']
  if (!hasSuccessStatus(next))
    return [
      isServerErrorStatus(status) ? 'error' : isNotFound(next) ? 'routeGone' : 'refused',
      `answers with status ${status}`
    ]
  // Report a truncated page only if it is also smaller than before. A page that has grown may have been cut by the replay's own size limit.
  if (next.breaksOff === true && old.every(each => each.breaksOff !== true && each.bytes > next.bytes))
    return ['error', 'answers with a page that breaks off']
  if (missingAsset !== undefined && old.every(each => each.missingAsset === undefined))
    return ['missingAsset', `needs a missing script or stylesheet (${missingAsset})`]
  const loss = findLostContent(old, next)
  if (loss !== undefined) return loss
  const oldMs = Math.max(1, Math.min(...old.map(each => each.elapsedMs)))
  if (elapsedMs > slowMsMin && elapsedMs >= 10 * oldMs)
    return ['slow', `takes ${formatDuration(elapsedMs)} instead of ${formatDuration(oldMs)}`]
  return findChangedField(old, next)
}

/** Whether a response demands a login (401 or 403), or redirects the caller. */
export function isAuthErrorOrRedirect({ status }: ResponseSummary): boolean {
  return status === 401 || status === 403 || (status >= 300 && status < 400)
}

function isNotFound({ status }: ResponseSummary): boolean {
  return status === 404 || status === 410
}

function findLostContent(old: readonly ResponseSummary[], next: ResponseSummary): Difference | undefined {
  // Look for a list that has become empty, but ignore lists nested in the items of another list. Null counts as empty, because Go encodes
  // an empty list that way.
  const emptied = commonPaths(old)
    .flatMap(path => /^([^[]*)\[\]$/.exec(path)?.[1] ?? [])
    .find(list => !next.fields.has(`${list}[]`) && ['list', 'null'].some(type => next.fields.get(list)?.has(type)))
  if (emptied !== undefined)
    return ['emptyList', `answers with an empty list${emptied && ` in ${describeField(emptied)}`}`]
  const bytes = Math.min(...old.map(each => each.bytes))
  return 10 * next.bytes < bytes ? ['shrunk', `answers with ${next.bytes} bytes instead of ${bytes}`] : undefined
}

function findChangedField(old: readonly ResponseSummary[], { fields }: ResponseSummary): Difference | undefined {
  for (const path of commonPaths(old)) {
    const before = old.flatMap(each => knownTypes(each.fields.get(path)))
    const after = knownTypes(fields.get(path))
    if (before.length > 0 && after.length > 0 && !after.some(type => before.includes(type)))
      return ['field', `has changed the type of ${describeField(path)} from ${before[0]} to ${after[0]}`]
    const parent = fields.get(path.replace(/\.[^.[]*$/, ''))
    if (!fields.has(path) && parent?.has('object') === true && !parent.has('unread'))
      return ['field', `has lost ${describeField(path)}`]
  }
  return undefined
}

function commonPaths([first, ...others]: readonly ResponseSummary[]): string[] {
  return [...(first?.fields.keys() ?? [])].filter(path => others.every(each => each.fields.has(path)))
}

function knownTypes(types: ReadonlySet<string> | undefined): string[] {
  return [...(types ?? [])].filter(type => type !== 'null' && type !== 'unread')
}

function describeField(path: string): string {
  return path === '' ? 'its answer' : `the field ${path.replace(/^\./, '').slice(0, 80)}`
}

/**
 * Whether a response differs only because the caller has lost its session. Without a session, applications redirect, return 404, or show a
 * login form with status 200. So this function compares the response with what an anonymous caller got from the running release.
 */
function isLoggedOut(compared: ComparedReadRequest, all: readonly ComparedReadRequest[]): boolean {
  if (!isPrivateReadRequest(compared) || !looksLikeStranger(compared)) return false
  const own = all.filter(each => each.read.hasSameCaller(compared.read) && isPrivateReadRequest(each))
  const isStillIn = own.some(each => areCredentialsStillAccepted(each, each.next))
  // Empty lists alone do not prove a logout, because data loss looks the same.
  return (
    !isStillIn &&
    own.some(each => looksLikeStranger(each) && findWorstDifference(each.old, each.next)?.[0] !== 'emptyList')
  )
}

/**
 * Detects a lock-out, in which the new release accepts no key in some header any more. Returns the rejected requests, or an empty list if
 * there is no lock-out. An upgrade may end sessions, but passwords and API keys must keep working.
 */
export function findLockedOut(all: readonly ComparedReadRequest[]): ComparedReadRequest[] {
  const keyed = all.filter(each => each.hasKey === true)
  const refused = keyed.filter(
    each =>
      [401, 403].includes(each.next.status) || (each.next.status === each.stranger?.status && isLoggedOut(each, all))
  )
  const accepted = keyed.filter(each => hasSuccessStatus(each.next) && !refused.includes(each))
  return refused.filter(lost => {
    // Judge each header by itself, because a release can break API keys while passwords still work.
    const names = lost.read.listKeyHeaders()
    const working = accepted.filter(each => each.read.listKeyHeaders().some(name => names.includes(name)))
    // Clients also send their key to public routes, which ignore it, so a success there does not prove that the key works. But a public route
    // that now returns 403 only needs a new permission.
    const arePublic = working.every(each => !isPrivateReadRequest(each) && each.stranger?.bytes === each.old[0]?.bytes)
    return working.length === 0 || (arePublic && (isPrivateReadRequest(lost) || lost.next.status === 401))
  })
}

/** Whether a later response shows that the release still accepts the request's credentials. */
export function areCredentialsStillAccepted({ old }: ReadRequestBaseline, later: ResponseSummary): boolean {
  return hasSuccessStatus(later) && findLostContent(old, later) === undefined
}

/** Whether the running release rejects an anonymous caller for this request, or returns much less data to it. */
export function isPrivateReadRequest({ old, stranger }: ReadRequestBaseline): boolean {
  return stranger !== undefined && (!hasSuccessStatus(stranger) || findLostContent(old, stranger) !== undefined)
}

function looksLikeStranger({ stranger, next }: ComparedReadRequest): boolean {
  if (isAuthErrorOrRedirect(next)) return true
  if (next.status !== stranger?.status) return false
  // Accept 422 too, because a class rejects an anonymous caller with the error `Failed`, which maps to that HTTP status.
  return hasSuccessStatus(next)
    ? findLostContent([stranger], next) === undefined
    : isNotFound(next) || next.status === 422
}

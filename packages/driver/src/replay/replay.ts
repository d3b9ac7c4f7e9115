// Replays the peer's recent read requests against two releases, sequentially, on the rehearsal's copy of the data:
//
// 1. The running release gets each request twice, which shows what varies between runs, and once without its credentials. If most
//    requests fail at first, that release gets ten seconds to finish its start.
// 2. After the migration, the new release gets the requests that succeeded both times.
// 3. Ten seconds later, the requests whose responses differed are retried, because many programs report ready while they still load data.
//    A slow request is measured several times, without the time that the release waits for a CPU.
// 4. The new release gets the requests with private content, without their credentials.
// 5. If it has locked callers out, the running release gets their requests once more, because their tokens may have expired meanwhile.
//
// A pass continues for as long as the release responds. So its work is bounded by the sample, and not by the machine's speed.

import { setTimeout as delay } from 'node:timers/promises'
import { createEmptyReplay, createOmittedRoutesFinding, type ReplayResult, type RouteOmissionCause } from '@instar/core'
import { sortFindings } from '@instar/formats'
import {
  hasSuccessStatus,
  sendAndSummarise,
  type ReplayTarget,
  type ResponseSummary,
  type SampledRead,
  type SendSampledRead
} from './response-summary.js'
import {
  areCredentialsStillAccepted,
  findDifference,
  findLockedOut,
  findWorstDifference,
  isAuthErrorOrRedirect,
  isPrivateReadRequest,
  listReplayDifferences,
  type ComparedReadRequest,
  type ReadRequestBaseline
} from './differences.js'
import { findPrivateContent, isPrivateContentExposed, type PrivateContent } from './private-content.js'

/** The time limits of a replay, and the signal that ends it. */
export interface ReplayTiming {
  readonly signal: AbortSignal
  /** A pass over the sampled requests ends early if the release sends no response for this long. */
  readonly passMs: number
  /** A request counts as hanging if the running release takes longer than this to respond. */
  readonly hangMs: number
  /** How long to wait for a response before sending the next request anyway. This keeps long polls from delaying a pass. */
  readonly headStartMs: number
  /** The delay before a request with a differing response is retried. Only a difference that persists counts. */
  readonly settleMs: number
}

export const defaultReplayTiming = { passMs: 7000, hangMs: 3000, headStartMs: 250, settleMs: 10_000 }

/**
 * A function that starts the currently deployed release on the rehearsal's copy of the data, and keeps it running until `work` ends. If
 * `isFresh` is true, the function first makes a new copy of the data.
 */
type WithRunningRelease = <T>(work: (target: ReplayTarget) => Promise<T>, isFresh: boolean) => Promise<T>

/**
 * Receives the cause under which a request is left out if the replay does not compare it. If it is called again for the same request, the
 * later cause replaces the earlier one.
 */
type OnLeftOut = (read: SampledRead, cause: RouteOmissionCause) => void

/** The requests of one pass share a signal, and report each response, which keeps the pass going. */
export interface ReplayPass {
  readonly signal: AbortSignal
  readonly onResponse?: () => void
}

const attemptsMax = 3
const latencySamplesMax = 5

/**
 * Records the running release's responses to the sampled requests. If a request has blocked the program or ended a session, the recording
 * starts over without that request.
 */
export async function recordReplayBaselines(
  sample: readonly SampledRead[],
  withRunning: WithRunningRelease,
  pace: ReplayTiming,
  onLeftOut?: OnLeftOut
): Promise<ReadRequestBaseline[]> {
  // If the running release stops responding, the pass ends, and its unsent requests keep this cause.
  for (const read of sample) onLeftOut?.(read, 'hangs')
  for (let [reads, attempt] = [sample, 1]; ; attempt++) {
    const { baselines, harmful } = await withRunning(
      target => queryRunningRelease(reads, target, pace, onLeftOut),
      attempt > 1
    )
    for (const read of harmful) onLeftOut?.(read, 'harmful')
    reads = reads.filter(each => !harmful.includes(each))
    if (harmful.length > 0 && reads.length > 0 && attempt < attemptsMax) continue
    for (const { read } of baselines) onLeftOut?.(read, 'late')
    return baselines
  }
}

async function queryRunningRelease(
  reads: readonly SampledRead[],
  target: ReplayTarget,
  pace: ReplayTiming,
  onLeftOut?: OnLeftOut
) {
  const served = new Set<string>()
  const ask = async (read: SampledRead | undefined, pass: ReplayPass) =>
    read && sendAndSummarise(read, createReadSender(target, pace.hangMs, pass), served)
  const listSuccessful = (responses: ReadonlyMap<SampledRead, ResponseSummary>) =>
    reads.filter(read => hasSuccessStatus(responses.get(read) ?? { status: 0 }))
  const first = await runPassAfterStart(reads, pace, ask)
  // Check whether a hanging request has blocked the whole server. A single-threaded server responds to nothing else while a request hangs.
  const hung = reads.find(read => first.get(read)?.status === 0)
  const other = listSuccessful(first)[0] ?? reads.find(read => read.route !== hung?.route)
  if (
    hung !== undefined &&
    other !== undefined &&
    (await createReadSender(target, pace.hangMs, pace)(other)) === undefined
  )
    return { baselines: [], harmful: reads.filter(read => read.route === hung.route) }
  const second = await runReplayPass(listSuccessful(first), pace, ask)
  for (const [read, response] of [...first, ...second])
    if (!hasSuccessStatus(response))
      onLeftOut?.(read, isAuthErrorOrRedirect(response) ? 'refused' : response.status === 0 ? 'hangs' : 'fails')
  const strangers = await runReplayPass(listSuccessful(second), pace, (read, pass) =>
    ask(read.withoutCredentials(), pass)
  )
  // Keep a request with credentials only if the response to the same request without credentials is known. Otherwise a logout could be
  // mistaken for data loss.
  const known = listSuccessful(second).filter(read => strangers.has(read) || read.withoutCredentials() === undefined)
  const withoutCookies = await runReplayPass(known, pace, async (read, pass) => {
    const bare = read.listKeyHeaders().length > 0 ? read.withoutCookies() : undefined
    return bare === read ? second.get(read) : ask(bare, pass)
  })
  const baselines = known.map(read => {
    const baseline = { read, old: [first, second].flatMap(each => each.get(read) ?? []), stranger: strangers.get(read) }
    const bare = withoutCookies.get(read)
    // A public route admits every request, so its success says nothing about a header that goes with a cookie.
    const isTelling = isPrivateReadRequest(baseline) || read.withoutCookies() === read
    return { ...baseline, hasKey: bare !== undefined && isTelling && areCredentialsStillAccepted(baseline, bare) }
  })
  return { baselines, harmful: findSuspectedLogouts(listSuccessful(first), second) }
}

/**
 * Runs the first pass at a release that has just started on the copy. If most requests fail, they are retried after `settleMs`,
 * because some programs report ready before they have mounted their routes.
 */
export async function runPassAfterStart<Item, Result extends { readonly status: number }>(
  items: readonly Item[],
  pace: ReplayTiming,
  ask: (item: Item, pass: ReplayPass) => Promise<Result | undefined>
): Promise<Map<Item, Result>> {
  const first = await runReplayPass(items, pace, ask)
  const failed = items.filter(item => {
    const status = first.get(item)?.status ?? 0
    return status === 404 || status >= 500
  })
  if (failed.length <= first.size / 2) return first
  await delay(pace.settleMs, undefined, { signal: pace.signal })
  return new Map([...first, ...(await runReplayPass(failed, pace, ask))])
}

/**
 * Finds the requests that may have logged their caller out. It applies when a session worked in the first pass over the sampled requests,
 * but not in the second. The suspects are the caller's requests that follow the last request that needed the session. If none follows, that
 * last request is the suspect.
 */
function findSuspectedLogouts(
  reads: readonly SampledRead[],
  second: ReadonlyMap<SampledRead, ResponseSummary>
): SampledRead[] {
  const lost = [...second].flatMap(([read, response]) => (isAuthErrorOrRedirect(response) ? read : []))
  return lost.flatMap(read => {
    const later = reads.slice(reads.indexOf(read) + 1).filter(each => each.hasSameCaller(read))
    if (later.some(each => lost.includes(each))) return []
    return later.length > 0 ? later : read
  })
}

/** Sends the sampled requests to the new release, and returns the differences that persist on a retry. */
export async function replayReads(
  baselines: readonly ReadRequestBaseline[],
  target: ReplayTarget,
  pace: ReplayTiming,
  hasNewContract: boolean
): Promise<ReplayResult> {
  const served = new Set<string>()
  const ask = async (
    baseline: ReadRequestBaseline,
    pass: ReplayPass,
    isMetered = false
  ): Promise<ComparedReadRequest> => {
    const slowMs = 10 * Math.min(...baseline.old.map(each => each.elapsedMs))
    // Cap the timeout at twice `hangMs`, because a longer wait would end the pass.
    const timeoutMs = Math.min(2 * pace.hangMs, Math.max(pace.hangMs, slowMs))
    const send = createReadSender(target, timeoutMs, pass)
    return {
      ...baseline,
      next: await (isMetered
        ? sendWithoutCpuWait(baseline.read, send, served, target)
        : sendAndSummarise(baseline.read, send, served))
    }
  }
  const first = [...(await runReplayPass(baselines, pace, ask)).values()]
  const differing = first.filter(each => findDifference(each) !== undefined)
  if (differing.length > 0) await delay(pace.settleMs, undefined, { signal: pace.signal })
  // Retry the differing requests strictly sequentially, so that they do not delay each other.
  const again = await runReplayPass(differing, { ...pace, headStartMs: pace.passMs }, async (each, pass) => {
    const repeated = await repeatWhileSlow(() => ask(each, pass, true), pace)
    // Two runs can agree by chance, so ask the release what the query has read.
    const mayVary =
      findDifference(repeated)?.[0] === 'changedResult' && (await each.read.mayVary?.(target, pass.signal))
    return mayVary === true ? { ...repeated, preserves: undefined } : repeated
  })
  const compared = [...first.filter(each => !differing.includes(each)), ...again.values()]
  if (compared.length === 0 && baselines.length > 0)
    return createEmptyReplay('undecided', 'the new release has stopped responding')
  const routes = [...new Set(compared.map(each => each.read.route))]
  const exposed = await findExposedReads(
    baselines,
    target,
    differing.length > 0 ? { ...pace, settleMs: 0 } : pace,
    served
  )
  const judged = compared.map(each => ({ ...each, isExposed: exposed.includes(each.read) }))
  const lockedOut = findLockedOut(judged).map(each => each.read)
  for (const each of baselines) each.isLockedOut = lockedOut.includes(each.read)
  return { reads: compared.length, routes, findings: listReplayDifferences(judged, hasNewContract) }
}

/** Sends a request like `sendAndSummarise`, but subtracts the time that the release has waited for a CPU from the latency. */
async function sendWithoutCpuWait(
  read: SampledRead,
  send: SendSampledRead,
  served: Set<string>,
  { startCpuMeter }: ReplayTarget
): Promise<ResponseSummary> {
  let elapsedMs = 0
  const sendMetered: SendSampledRead = async each => {
    if (each !== read) return send(each)
    const [endMeter, begunMs] = [startCpuMeter?.(), performance.now()]
    const response = await send(read)
    const totalMs = performance.now() - begunMs
    const { runMs = 0, waitMs = 0 } = endMeter?.() ?? {}
    // Several threads can wait at once, so their sum can exceed the latency. Never subtract the time in which the release has computed.
    elapsedMs = Math.min(totalMs, Math.max(totalMs - waitMs, runMs))
    return response
  }
  return { ...(await sendAndSummarise(read, sendMetered, served)), elapsedMs }
}

/**
 * Repeats a slow request, because noise only ever adds latency: one fast response proves that the release can be fast. A slow request is sent
 * at least twice, as it was to the running release, so that it meets warm caches.
 */
async function repeatWhileSlow(
  ask: () => Promise<ComparedReadRequest>,
  { hangMs }: ReplayTiming
): Promise<ComparedReadRequest> {
  const begunMs = performance.now()
  for (let count = 1; ; count++) {
    const compared = await ask()
    const isOver = count === latencySamplesMax || (count > 1 && performance.now() - begunMs > hangMs)
    if (isOver || findWorstDifference(compared.old, compared.next)?.[0] !== 'slow') return compared
  }
}

/**
 * Sends the requests with private content to the new release without credentials. Returns those for which the release exposes that content
 * in both of two attempts. This check runs last, because a program may ban a caller after rejected requests.
 */
async function findExposedReads(
  baselines: readonly ReadRequestBaseline[],
  target: ReplayTarget,
  pace: ReplayTiming,
  served: Set<string>
) {
  const ask = async (content: PrivateContent, pass: ReplayPass) => {
    const read = content.baseline.read.withoutCredentials()
    const response = read && (await sendAndSummarise(read, createReadSender(target, pace.hangMs, pass), served))
    return response !== undefined && isPrivateContentExposed(content, response) ? content.baseline.read : undefined
  }
  const first = await runReplayPass(findPrivateContent(baselines), pace, ask)
  if (first.size > 0) await delay(pace.settleMs, undefined, { signal: pace.signal })
  return [...(await runReplayPass([...first.keys()], pace, ask)).values()]
}

/**
 * A lock-out means that the new release rejects the keys in callers' headers. If the running release now rejects those callers too,
 * their tokens have merely expired, so this function reclassifies the lock-out as a harmless logout. Call it after the new release has
 * stopped.
 */
export async function reclassifyLockOutIfTokensExpired(
  replay: ReplayResult,
  baselines: readonly ReadRequestBaseline[],
  withRunning: WithRunningRelease,
  pace: ReplayTiming
): Promise<ReplayResult> {
  const lockOut = replay.findings.find(each => each.check === 'lockOut')
  if (lockOut === undefined) return replay
  const refused = baselines.filter(
    each => each.isLockedOut === true && (isPrivateReadRequest(each) || each.read.route === lockOut.subject)
  )
  const served = new Set<string>()
  const responses = await withRunning(
    target =>
      runPassAfterStart(refused, pace, ({ read }, pass) =>
        sendAndSummarise(read, createReadSender(target, pace.hangMs, pass), served)
      ),
    true
  )
  const answered = [...responses].filter(([, { status }]) => status > 0 && status < 500)
  if (answered.length === 0 || answered.some(([baseline, response]) => areCredentialsStillAccepted(baseline, response)))
    return replay
  const logout = { ...lockOut, check: 'logout', result: 'has credentials that expired during the rehearsal' } as const
  return { ...replay, findings: sortFindings(replay.findings.map(each => (each === lockOut ? logout : each))) }
}

/** Adds one finding for each cause under which routes were omitted. A sampled route is omitted if none of its requests was compared. */
export function addOmittedRoutesToResult(
  replay: ReplayResult,
  causes: ReadonlyMap<SampledRead, RouteOmissionCause>
): ReplayResult {
  const missing = [...causes].filter(([read]) => replay.routes?.includes(read.route) !== true)
  const byRoute = new Map(missing.map(([read, cause]) => [read.route, cause]))
  const omitted = [...Map.groupBy(byRoute, ([, cause]) => cause)].map(([cause, all]) =>
    createOmittedRoutesFinding(
      cause,
      all.map(([route]) => route)
    )
  )
  return { ...replay, findings: sortFindings([...replay.findings, ...omitted]) }
}

/** Runs `ask` for each item in order, until the release stays silent for `passMs`. @throws the reason of the signal */
export async function runReplayPass<Item, Result>(
  items: readonly Item[],
  pace: ReplayTiming,
  ask: (item: Item, pass: ReplayPass) => Promise<Result | undefined>
): Promise<Map<Item, Result>> {
  const results = new Map<Item, Result>()
  await runWithTimeout(pace.passMs, pace.signal, async (signal, onResponse) => {
    const running: Promise<unknown>[] = []
    for (const item of items) {
      if (signal.aborted) break
      const asked = ask(item, { signal, onResponse }).then(
        result => signal.aborted || result === undefined || results.set(item, result)
      )
      running.push(asked)
      await Promise.race([asked, delay(pace.headStartMs, undefined, { ref: false })])
    }
    await Promise.all(running)
  })
  pace.signal.throwIfAborted()
  return results
}

/** Returns a function that sends a request to the target with a timeout. It discards errors, because their messages could quote the request. */
export function createReadSender(target: ReplayTarget, timeoutMs: number, pass: ReplayPass): SendSampledRead {
  return async read => {
    const response = await runWithTimeout(timeoutMs, pass.signal, limited => read.send(target, limited)).catch(
      () => undefined
    )
    if (response !== undefined) pass.onResponse?.()
    return response
  }
}

async function runWithTimeout<T>(
  ms: number,
  signal: AbortSignal,
  work: (limited: AbortSignal, restartTimer: () => void) => Promise<T>
): Promise<T> {
  const late = new AbortController()
  const timer = setTimeout(() => late.abort(), ms)
  return work(AbortSignal.any([signal, late.signal]), () => timer.refresh()).finally(() => clearTimeout(timer))
}

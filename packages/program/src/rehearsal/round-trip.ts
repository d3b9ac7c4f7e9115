// Tests whether the old version can still use the files after the new version has opened them (`back: exact`). The test starts the program
// four times in sequence, on the same copy of the state:
//
// 1. The old version serves the queries of its contract, and the reads of the replay.
// 2. The old version serves them again. Values that differ after this restart, such as the time, are ignored from here on.
// 3. The new version serves them. Its results may differ: the calls only make it open, and perhaps convert, the files.
// 4. The old version must return the same results as in step 1.

import { hash } from 'node:crypto'
import type { RollbackTestPlans, RollbackTestResult } from '@instar/core'
import { CallError, type ErrorCode, type Finding, type HostPlan, InstarError, messageOf } from '@instar/formats'
import {
  createReadSender,
  defaultReplayTiming,
  hasSuccessStatus,
  type IsolatedHost,
  parseResponseBody,
  type ReplayTarget,
  runReplayPass,
  type SampledRead
} from '@instar/driver'
import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import { compareQueryResults, formatJsonExcerpt, isObjectOrArray, type QueryOutcome } from './query-results.js'

/** The failure message of a rollback test in which no query result could be compared. */
export const nothingComparedMessage = 'no query returned data that could be compared'

/** Starts the program of a plan on the rehearsal's copy of the data, runs `work`, and stops the program. */
export type RunWithProgram = <T>(plan: HostPlan, work: (target: ReplayTarget) => Promise<T>) => Promise<T>

const queryTimeoutMs = 30_000
const failuresMax = 5

/** Errors caused by the machine rather than by the old or new version. The peer repeats the rehearsal later. */
const machineErrors: ReadonlySet<ErrorCode> = new Set(['DiskFull', 'ProcessNotStarted', 'Stopped'])

/**
 * Runs the old, the new and again the old version on one copy of the data, and checks that the old version's results are unchanged.
 * @throws InstarError DiskFull, ProcessNotStarted, Stopped, or the reason of `signal`
 */
export async function testExactRollback(
  plans: RollbackTestPlans,
  reads: readonly SampledRead[],
  withProgram: RunWithProgram,
  signal: AbortSignal
): Promise<RollbackTestResult> {
  const { before, upgraded, back, probe } = plans
  const given = probe === undefined ? [] : [{ method: probe.method, args: JSON.parse(probe.args) as unknown[] }]
  let failure = `version ${before.object.version} does not run on the copy`
  try {
    const { queries, samples } = await withProgram(before, async target => {
      const { host } = target
      const methods = host?.facades.find(each => each.role === 'object')?.methods ?? []
      const queries = methods.filter(each => each.kind === 'query').map(each => each.name)
      const samples = host === undefined ? [] : await collectSamples(queries, given, createQuerySender(host, signal))
      for (const [read, response] of await sendReads(reads, target, signal))
        if ('value' in response) samples.push({ method: read.route, args: [], value: response.value, read })
      return { queries: [...new Set([...queries, ...samples.map(each => each.method)])], samples }
    })
    const repeatAll = (target: ReplayTarget) => repeatSamples(samples, target, signal)
    const controls = await withProgram(before, repeatAll)
    failure = `version ${upgraded.object.version} does not run on the copy`
    const newOutcomes = await withProgram(upgraded, repeatAll)
    failure = `version ${before.object.version} does not start again after version ${upgraded.object.version}`
    const result = evaluateRoundTrip(queries, samples, controls, await withProgram(back, repeatAll), reads.length > 0)
    const isDamaged = result.findings.length > 0 && result.unchecked.length < queries.length
    if (!isDamaged || evaluateRoundTrip(queries, samples, controls, newOutcomes).findings.length === 0) return result
    const warning = createFinding(
      `version ${upgraded.object.version}`,
      'also answers differently, so the upgrade itself may lose data'
    )
    return { ...result, findings: [...result.findings, warning] }
  } catch (thrown) {
    signal.throwIfAborted()
    if (thrown instanceof InstarError && machineErrors.has(thrown.code)) throw thrown
    return createUntestedRollback(`${failure}: ${messageOf(thrown, 400).replace(/\.$/, '')}`)
  }
}

/** Returns the result of a rollback test that has compared nothing. `cause` is a whole clause, so the finding has no subject. */
export function createUntestedRollback(cause: string): RollbackTestResult {
  return { calls: 0, unchecked: [], findings: [createFinding('', cause)] }
}

function createFinding(subject: string, result: string): Finding {
  return { check: 'roundTrip', subject, result }
}

/**
 * Repeats each sampled call, and returns the outcomes. An outcome is undefined if the time limit for replaying reads passed before that
 * read was sent.
 */
async function repeatSamples(
  samples: readonly Sample[],
  target: ReplayTarget,
  signal: AbortSignal
): Promise<QueryOutcomes> {
  const reads = await sendReads(
    samples.flatMap(each => each.read ?? []),
    target,
    signal
  )
  const sendQuery = target.host && createQuerySender(target.host, signal)
  const outcomes: QueryOutcomes = []
  for (const sample of samples) {
    // Stop after the first timeout, instead of waiting for hundreds of further queries to time out.
    const late = outcomes.find(each => each !== undefined && 'code' in each && each.code === 'DeadlineExceeded')
    outcomes.push(sample.read === undefined ? (late ?? (await sendQuery?.(sample))) : reads.get(sample.read))
  }
  return outcomes
}

/** If the response to a replayed read is larger than this, only the response's hash is kept. */
const readBytesMax = 32 * 1024

function sendReads(reads: readonly SampledRead[], target: ReplayTarget, signal: AbortSignal) {
  return runReplayPass(reads, { ...defaultReplayTiming, signal }, async (read, limited): Promise<QueryOutcome> => {
    const response = await createReadSender(target, defaultReplayTiming.hangMs, limited)(read)
    if (response === undefined || !hasSuccessStatus(response))
      return {
        code: 'Failed',
        error: response === undefined ? 'it gets no answer' : `its status is ${response.status}`
      }
    const { body } = response
    // Compare a web page line by line, so that one changing value, such as a token, does not exclude the whole page from the comparison.
    const lines = (): string[] => body.toString('latin1').split('\n').filter(Boolean)
    return {
      value: body.length > readBytesMax ? hash('sha256', body) : (parseResponseBody(response) ?? lines()),
      bytes: body.length
    }
  })
}

/**
 * Compares the results after the rollback with those from before the upgrade.
 * @param isPrivate whether read requests of real callers were replayed to the programs. Any later result can then contain those callers'
 *   credentials, and must not be quoted (R23)
 */
function evaluateRoundTrip(
  queries: readonly string[],
  samples: readonly Sample[],
  controls: QueryOutcomes,
  afters: QueryOutcomes,
  isPrivate = true
): RollbackTestResult {
  const unchecked = new Set(queries)
  const failures = new Map<string, Finding>()
  for (const [i, sample] of samples.entries()) {
    const [control, after] = [controls[i], afters[i]]
    if (control === undefined || after === undefined) continue
    const { values, difference } =
      'error' in after
        ? { values: 0, difference: ` fails after the rollback: ${after.error}` }
        : compareQueryResults(sample.value, 'error' in control ? sample.value : control.value, after.value)
    if (values > 0 || difference !== undefined) unchecked.delete(sample.method)
    if (difference === undefined || failures.has(sample.method)) continue
    const isQuery = sample.read === undefined
    // The error of a replayed read is safe to quote, because its text comes from the peer and not from the program's response.
    const mayQuote = !isPrivate || (!isQuery && 'error' in after)
    const description = mayQuote
      ? difference
      : ` ${'error' in after ? 'fails' : 'answers differently'} after the rollback`
    // A description begins with the path of the differing value, such as `.items[0]`, which may be empty.
    const [path = '', ...words] = description.split(' ')
    failures.set(sample.method, createFinding((isQuery ? formatCall(sample) : sample.method) + path, words.join(' ')))
  }
  const found = unchecked.size === queries.length ? [createFinding('', nothingComparedMessage)] : [...failures.values()]
  return { calls: samples.length, unchecked: [...unchecked], findings: found.slice(0, failuresMax) }
}

function formatCall({ method, args }: QueryCall): string {
  return `${method}(${args.map(formatJsonExcerpt).join(', ')})`
}

function createQuerySender(host: IsolatedHost, stopping: AbortSignal): SendQuery {
  const { plan } = host
  const { version, revision } = plan.object
  const header = { version, revision, className: plan.className, seq: 0, doneBelow: 0, remainingMs: queryTimeoutMs }
  return async ({ method, args }) => {
    // This timeout is only for a query that blocks the host's event loop. In all other cases, the host enforces the deadline itself.
    const late = AbortSignal.timeout(queryTimeoutMs + 1000)
    try {
      const signal = AbortSignal.any([stopping, late])
      const bytes = await host.call({ ...header, method, caller: 'rehearsal' }, encodeValue(args), signal)
      return { value: decodeValue(bytes), bytes: bytes.length }
    } catch (thrown) {
      stopping.throwIfAborted()
      const code = late.aborted ? 'DeadlineExceeded' : thrown instanceof CallError ? thrown.code : 'Failed'
      return { code, error: messageOf(thrown, 200) }
    }
  }
}

interface QueryCall {
  readonly method: string
  readonly args: readonly unknown[]
}

/** A call, and the result that the old version returned for it before the upgrade. */
interface Sample extends QueryCall {
  readonly value: unknown
  /** Set if this sample is a replayed read request instead of a query call. `method` is then the request's route. */
  readonly read?: SampledRead
}

type QueryOutcomes = Array<QueryOutcome | undefined>

type SendQuery = (call: QueryCall) => Promise<QueryOutcome>

/** Items of returned lists are tried as arguments for other queries. This many items are picked from each list, evenly spaced. */
const itemsMax = 20
const argumentsMax = 200
/** The maximum total size of the collected results, which are kept in memory. No further calls are made once it is reached. */
const bytesMax = 16 * 1024 * 1024

/**
 * Finds arguments with which the given queries succeed on the real data.
 *
 * Each query is first called without arguments. Queries that need an argument are then tried with parts of those results. For example, the
 * notes that `list()` returns provide the ids for `get(id)` and for `GET /notes/{id}`.
 *
 * @param given - calls whose arguments the author has specified
 */
async function collectSamples(
  queries: readonly string[],
  given: readonly QueryCall[],
  sendQuery: SendQuery
): Promise<Sample[]> {
  const samples: Sample[] = []
  const tooSlow = new Set<string>()
  let bytes = 0
  async function succeeds(call: QueryCall): Promise<boolean> {
    if (bytes > bytesMax || tooSlow.has(call.method)) return false
    const response = await sendQuery(call)
    if ('error' in response) {
      if (response.code === 'DeadlineExceeded') tooSlow.add(call.method)
      return false
    }
    bytes += response.bytes
    samples.push({ ...call, value: response.value })
    return true
  }

  const needArguments: string[] = []
  for (const method of queries) if (!(await succeeds({ method, args: [] }))) needArguments.push(method)
  for (const call of given) if (call.args.length > 0) await succeeds(call)
  const candidates = [...new Set(samples.flatMap(({ value }) => extractCandidateArguments(value)))]
  for (const argument of [{}, ...pickEvenly(candidates, argumentsMax)])
    for (const method of needArguments) await succeeds({ method, args: [argument] })
  return samples
}

function extractCandidateArguments(value: unknown): unknown[] {
  if (!isObjectOrArray(value)) return couldBeKey(value) ? [value] : []
  const entries = pickEvenly(Object.entries(value), itemsMax)
  const inside = entries.flatMap(([, each]) => extractCandidateArguments(each))
  if (Array.isArray(value)) return inside
  return [Object.fromEntries(entries.filter(([, each]) => couldBeKey(each))), ...inside]
}

function couldBeKey(value: unknown): boolean {
  return typeof value === 'number' || (typeof value === 'string' && value.length <= 256)
}

function pickEvenly<T>(items: readonly T[], count: number): readonly T[] {
  if (items.length <= count) return items
  return Array.from({ length: count }, (_, i) => items[Math.round((i * (items.length - 1)) / (count - 1))] as T)
}

// Tests whether the old version can still use the files after the new version has opened them (`back: exact`). Four programs run in
// sequence on the same copy of the state:
//
// 1. The old version serves the queries of its contract, and the reads of the replay.
// 2. The old version serves them again. Values that differ after this restart, such as the time, are ignored from here on.
// 3. The new version serves them. Its results may differ: the calls only make it open, and perhaps convert, the files.
// 4. The old version must return the same results as in step 1.

import { hash } from 'node:crypto'
import {
  CallError,
  InstarError,
  messageOf,
  type ErrorCode,
  type HostPlan,
  type RoundTrip,
  type RoundTripPlans,
  effectiveBack,
  needsRoundTrip,
  upgradeAt,
  type PeerState,
  type VersionProgress,
  followsSkip
} from '@instar/core'
import {
  type Visited,
  isSuccess,
  parseContent,
  type ReplayTarget,
  type SampledRead,
  defaultPace,
  runPass,
  senderOf
} from '@instar/driver'
import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import { compare, excerptOf, type Answer, isContainer } from './answers.js'

/** The failure message of a rollback test in which no query result could be compared. */
export const nothingCompared = 'no query returned data that could be compared'

/** Starts the program of a plan on the copy, runs `work`, and stops the program. */
export type WithProgram = <T>(plan: HostPlan, work: (target: ReplayTarget) => Promise<T>) => Promise<T>

const queryMs = 30_000
const failuresMax = 5

/** Errors caused by the machine rather than by the old or new version. The peer repeats the rehearsal later. */
const machineErrors: ReadonlySet<ErrorCode> = new Set(['DiskFull', 'ProcessNotStarted', 'Stopped'])

/**
 * Runs the old, the new and again the old version on one copy of the data, and checks that the old version's results are unchanged.
 * @throws InstarError DiskFull, ProcessNotStarted, Stopped, or the reason of `signal`
 */
export async function makeRoundTrip(
  plans: RoundTripPlans,
  reads: readonly SampledRead[],
  withProgram: WithProgram,
  signal: AbortSignal
): Promise<RoundTrip> {
  const { before, upgraded, back, probe } = plans
  const given = probe === undefined ? [] : [{ method: probe.method, args: JSON.parse(probe.args) as unknown[] }]
  let failure = `version ${before.object.version} does not run on the copy`
  try {
    const { queries, samples } = await withProgram(before, async target => {
      const { host } = target
      const methods = host?.facades.find(each => each.role === 'object')?.methods ?? []
      const queries = methods.filter(each => each.kind === 'query').map(each => each.name)
      const samples = host === undefined ? [] : await explore(queries, given, askerOf(host, signal))
      for (const [read, answer] of await askReads(reads, target, signal))
        if ('value' in answer) samples.push({ method: read.route, args: [], value: answer.value, read })
      return { queries: [...new Set([...queries, ...samples.map(each => each.method)])], samples }
    })
    const askAll = (target: ReplayTarget) => askAgain(samples, target, signal)
    const controls = await withProgram(before, askAll)
    failure = `version ${upgraded.object.version} does not run on the copy`
    const newAnswers = await withProgram(upgraded, askAll)
    failure = `version ${before.object.version} does not start again after version ${upgraded.object.version}`
    const result = judge(queries, samples, controls, await withProgram(back, askAll), reads.length > 0)
    const isDamaged = result.failures.length > 0 && result.unchecked.length < queries.length
    if (!isDamaged || judge(queries, samples, controls, newAnswers).failures.length === 0) return result
    const warning = `version ${upgraded.object.version} also answers differently, so the upgrade itself may lose data`
    return { ...result, failures: [...result.failures, warning] }
  } catch (thrown) {
    signal.throwIfAborted()
    if (thrown instanceof InstarError && machineErrors.has(thrown.code)) throw thrown
    return { calls: 0, unchecked: [], failures: [`${failure}: ${messageOf(thrown, 400).replace(/\.$/, '')}`] }
  }
}

/** Repeats each sampled call, and returns the outcomes. An outcome is undefined if the pass ran out of time before that read. */
async function askAgain(samples: readonly Sample[], target: ReplayTarget, signal: AbortSignal): Promise<Answers> {
  const reads = await askReads(
    samples.flatMap(each => each.read ?? []),
    target,
    signal
  )
  const ask = target.host && askerOf(target.host, signal)
  const answers: Answers = []
  for (const sample of samples) {
    // Stop after the first timeout, instead of waiting for hundreds of further queries to time out.
    const late = answers.find(each => each !== undefined && 'code' in each && each.code === 'DeadlineExceeded')
    answers.push(sample.read === undefined ? (late ?? (await ask?.(sample))) : reads.get(sample.read))
  }
  return answers
}

/** If the response to a read is larger than this, only its hash is kept. */
const readBytesMax = 32 * 1024

function askReads(reads: readonly SampledRead[], target: ReplayTarget, signal: AbortSignal) {
  return runPass(reads, { ...defaultPace, signal }, async (read, limited): Promise<Answer> => {
    const answer = await senderOf(target, defaultPace.hangMs, limited)(read)
    if (answer === undefined || !isSuccess(answer))
      return { code: 'Failed', error: answer === undefined ? 'it gets no answer' : `its status is ${answer.status}` }
    const { body } = answer
    // A page is compared line by line, so that one token in it does not hide the rest.
    const lines = (): string[] => body.toString('latin1').split('\n').filter(Boolean)
    return {
      value: body.length > readBytesMax ? hash('sha256', body) : (parseContent(answer) ?? lines()),
      bytes: body.length
    }
  })
}

/**
 * Compares the results after the rollback with those from before the upgrade.
 * @param isPrivate whether the programs have received reads of real callers. Any later result can then contain their credentials, and must
 *   not be quoted (R23)
 */
function judge(
  queries: readonly string[],
  samples: readonly Sample[],
  controls: Answers,
  afters: Answers,
  isPrivate = true
): RoundTrip {
  const unchecked = new Set(queries)
  const failures = new Map<string, string>()
  for (const [i, sample] of samples.entries()) {
    const [control, after] = [controls[i], afters[i]]
    if (control === undefined || after === undefined) continue
    const { values, difference } =
      'error' in after
        ? { values: 0, difference: ` fails after the rollback: ${after.error}` }
        : compare(sample.value, 'error' in control ? sample.value : control.value, after.value)
    if (values > 0 || difference !== undefined) unchecked.delete(sample.method)
    if (difference === undefined || failures.has(sample.method)) continue
    const isQuery = sample.read === undefined
    // The error of a replayed read is safe to quote, because the peer has written its text.
    const mayQuote = !isPrivate || (!isQuery && 'error' in after)
    const words = mayQuote ? difference : ` ${'error' in after ? 'fails' : 'answers differently'} after the rollback`
    failures.set(sample.method, (isQuery ? callText(sample) : sample.method) + words)
  }
  const found = unchecked.size === queries.length ? [nothingCompared] : [...failures.values()]
  return { calls: samples.length, unchecked: [...unchecked], failures: found.slice(0, failuresMax) }
}

function callText({ method, args }: QueryCall): string {
  return `${method}(${args.map(excerptOf).join(', ')})`
}

function askerOf(host: Visited, stopping: AbortSignal): Ask {
  const { plan } = host
  const { version, revision } = plan.object
  const header = { version, revision, className: plan.className, seq: 0, doneBelow: 0, remainingMs: queryMs }
  return async ({ method, args }) => {
    // This timeout is only for a query that blocks the host's event loop. In all other cases, the host enforces the deadline itself.
    const late = AbortSignal.timeout(queryMs + 1000)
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

/** A call, and the old version's result for it before the upgrade. */
interface Sample extends QueryCall {
  readonly value: unknown
  /** Set for a read of the replay. `method` is then its route. */
  readonly read?: SampledRead
}

type Answers = Array<Answer | undefined>

type Ask = (call: QueryCall) => Promise<Answer>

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
async function explore(queries: readonly string[], given: readonly QueryCall[], ask: Ask): Promise<Sample[]> {
  const samples: Sample[] = []
  const tooSlow = new Set<string>()
  let bytes = 0
  async function succeeds(call: QueryCall): Promise<boolean> {
    if (bytes > bytesMax || tooSlow.has(call.method)) return false
    const answer = await ask(call)
    if ('error' in answer) {
      if (answer.code === 'DeadlineExceeded') tooSlow.add(call.method)
      return false
    }
    bytes += answer.bytes
    samples.push({ ...call, value: answer.value })
    return true
  }

  const needArguments: string[] = []
  for (const method of queries) if (!(await succeeds({ method, args: [] }))) needArguments.push(method)
  for (const call of given) if (call.args.length > 0) await succeeds(call)
  const candidates = [...new Set(samples.flatMap(({ value }) => argumentsIn(value)))]
  for (const argument of [{}, ...spread(candidates, argumentsMax)])
    for (const method of needArguments) await succeeds({ method, args: [argument] })
  return samples
}

function argumentsIn(value: unknown): unknown[] {
  if (!isContainer(value)) return couldBeKey(value) ? [value] : []
  const entries = spread(Object.entries(value), itemsMax)
  const inside = entries.flatMap(([, each]) => argumentsIn(each))
  if (Array.isArray(value)) return inside
  return [Object.fromEntries(entries.filter(([, each]) => couldBeKey(each))), ...inside]
}

function couldBeKey(value: unknown): boolean {
  return typeof value === 'number' || (typeof value === 'string' && value.length <= 256)
}

function spread<T>(items: readonly T[], count: number): readonly T[] {
  if (items.length <= count) return items
  return Array.from({ length: count }, (_, i) => items[Math.round((i * (items.length - 1)) / (count - 1))] as T)
}

/**
 * Explains why a rollback at this peer would use a copy of the old state (`back: copy`), although the descriptor says `back: exact`.
 * Undefined if the peer uses `exact`, or has not rehearsed the upgrade yet.
 */
export function fallbackReason(state: Readonly<PeerState>, progress: VersionProgress): string | undefined {
  const { version, phase, rehearsal } = progress
  const upgrade = state.lineage && upgradeAt(state.log, state.lineage, version)
  if (upgrade === undefined || !needsRoundTrip(upgrade) || effectiveBack(state, version, upgrade) === 'exact')
    return undefined
  if (followsSkip(state, version)) return 'this peer skips the version before it'
  if (rehearsal.passed === undefined && phase !== 'trial') return undefined
  const failures = rehearsal.passed?.roundTrip?.failures ?? []
  return failures.length === 0
    ? 'the exact rollback was not tested here'
    : `the test of the exact rollback failed: ${failures.join('; ')}`
}

/** Warns about each pending version whose rollback would lose more data than its descriptor promises. */
export function fallbackProblems(state: Readonly<PeerState>): string[] {
  return [...state.versions.values()].flatMap(progress => {
    const reason = ['waiting', 'trial'].includes(progress.phase) ? fallbackReason(state, progress) : undefined
    if (reason === undefined) return []
    return `A rollback from version ${progress.version} restores a copy and sets the writes of the trial aside, because ${reason}.`
  })
}

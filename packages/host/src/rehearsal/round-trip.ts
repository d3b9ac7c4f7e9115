// Tests whether the old version can still use the files after the new version has opened them (`back: exact`). Four host processes run in
// sequence on the same copy of the state:
//
// 1. The old version answers the queries of its contract.
// 2. The old version answers them again. Values that differ after this restart, such as the time, are ignored from here on.
// 3. The new version answers them. Its answers may differ: the calls only make it open, and perhaps convert, the files.
// 4. The old version must give the same answers as in step 1.

import {
  CallError,
  InstarError,
  messageOf,
  type ErrorCode,
  type HostPlan,
  type RoundTrip,
  type RoundTripPlans
} from '@instar/core'
import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import type { HostProcess } from '../supervisor/host-process.js'
import { compare, excerptOf, type Answer } from './answers.js'
import { explore, type Ask, type QueryCall, type Sample } from './explore.js'

/** Opens the copy of the state in a new host, runs `work`, and ends the host. */
export type WithHost = <T>(plan: HostPlan, work: (host: HostProcess) => Promise<T>) => Promise<T>

const queryMs = 30_000
const failuresMax = 5

/** Errors caused by the machine rather than by the old or new version. The peer repeats the rehearsal later. */
const machineErrors: ReadonlySet<ErrorCode> = new Set(['DiskFull', 'ProcessNotStarted', 'Stopped'])

/** @throws InstarError DiskFull, ProcessNotStarted, Stopped, or the reason of `signal` */
export async function makeRoundTrip(
  plans: RoundTripPlans,
  withHost: WithHost,
  signal: AbortSignal
): Promise<RoundTrip> {
  const { before, upgraded, back, probe } = plans
  const given = probe === undefined ? [] : [{ method: probe.method, args: JSON.parse(probe.args) as unknown[] }]
  let failure = `version ${before.object.version} does not run on the copy`
  try {
    const { queries, samples } = await withHost(before, async host => {
      const methods = host.facades.find(each => each.role === 'object')?.methods ?? []
      const queries = methods.filter(each => each.kind === 'query').map(each => each.name)
      return { queries, samples: await explore(queries, given, askerOf(host, signal)) }
    })
    const askAll = async (host: HostProcess): Promise<Answer[]> => {
      const ask = askerOf(host, signal)
      const answers: Answer[] = []
      for (const sample of samples) {
        // Stop after the first timeout, instead of waiting for hundreds of further queries to time out.
        answers.push(answers.find(each => 'code' in each && each.code === 'DeadlineExceeded') ?? (await ask(sample)))
      }
      return answers
    }
    const controls = await withHost(before, askAll)
    failure = `version ${upgraded.object.version} does not run on the copy`
    const newAnswers = await withHost(upgraded, askAll)
    failure = `version ${before.object.version} does not start again after version ${upgraded.object.version}`
    const result = judge(queries, samples, controls, await withHost(back, askAll))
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

function judge(
  queries: readonly string[],
  samples: readonly Sample[],
  controls: readonly Answer[],
  afters: readonly Answer[]
): RoundTrip {
  const unchecked = new Set(queries)
  const failures = new Map<string, string>()
  for (const [i, sample] of samples.entries()) {
    const [control, after] = [controls[i], afters[i]] as [Answer, Answer]
    const { values, difference } =
      'error' in after
        ? { values: 0, difference: ` fails after the rollback: ${after.error}` }
        : compare(sample.value, 'error' in control ? sample.value : control.value, after.value)
    if (values > 0 || difference !== undefined) unchecked.delete(sample.method)
    if (difference !== undefined && !failures.has(sample.method))
      failures.set(sample.method, callText(sample) + difference)
  }
  const found =
    unchecked.size === queries.length ? ['no query returned data that could be compared'] : [...failures.values()]
  return { calls: samples.length, unchecked: [...unchecked], failures: found.slice(0, failuresMax) }
}

function callText({ method, args }: QueryCall): string {
  return `${method}(${args.map(excerptOf).join(', ')})`
}

function askerOf({ plan, channel }: HostProcess, stopping: AbortSignal): Ask {
  const { version, revision } = plan.object
  const header = { version, revision, className: plan.className, seq: 0, doneBelow: 0, remainingMs: queryMs }
  return async ({ method, args }) => {
    // This timeout is only for a query that blocks the host's event loop. In all other cases, the host enforces the deadline itself.
    const late = AbortSignal.timeout(queryMs + 1000)
    try {
      const signal = AbortSignal.any([stopping, late])
      const bytes = await channel.request({ ...header, method, caller: 'rehearsal' }, encodeValue(args), { signal })
      return { value: decodeValue(bytes), bytes: bytes.length }
    } catch (thrown) {
      stopping.throwIfAborted()
      const code = late.aborted ? 'DeadlineExceeded' : thrown instanceof CallError ? thrown.code : 'Failed'
      return { code, error: messageOf(thrown, 200) }
    }
  }
}

import { createViolationError } from '../violation.js'
import { areEqualValues, formatValueDifference, formatValueShort } from '../plain-values.js'
import type { ExecutedCommand } from './specification-runner.js'
import { hasFailed, resultOf, type ReferenceObject, type TestRequestContext } from './reference-object.js'
import type { MemoryState } from './memory-state.js'

/** A call at one version that reproduces the effect of a call at a different version. */
export type TranslatedCall = Pick<ExecutedCommand, 'method' | 'args' | 'result'>

export type SampleCallSource = (target: EquivalentCallSearchTarget) => readonly TranslatedCall[]

/**
 * Searches for calls at the target version that reproduce a state change made at another version. Normally the author's code supplies these
 * calls: a shadow method, such as `$post`, returns them. The search is needed for `direct` simulation objects, which have no shadow methods
 * and see only the calls of their own version.
 *
 * The search tries three candidates: no call at all, the original call, and some sample calls. If none reproduces the change, it returns
 * `undefined`. The responses of later versions then cannot be predicted.
 */
export async function findEquivalentCalls(
  target: EquivalentCallSearchTarget,
  samples: SampleCallSource
): Promise<readonly ExecutedCommand[] | undefined> {
  if (areEqualValues(await target.reads(target.object.state), target.value)) return []
  const methods = target.object.contract.methods
  const same = target.origin.filter(({ method }) => methods[method]?.kind === 'command')
  for (const calls of [same, ...[...same, ...samples(target)].map(each => [each])]) {
    const executed = await runCallsOnObjectCopy(target.object, calls, target.moment)
    const last = executed?.at(-1)
    if (last !== undefined && areEqualValues(await target.reads(last.after), target.value)) return executed
  }
  return undefined
}

/** Returns the validated arguments, as the method gets them. */
export async function toValidatedArguments(
  object: ReferenceObject,
  method: string,
  args: readonly unknown[]
): Promise<readonly unknown[]> {
  const checked = await object.contract.methods[method]?.input['~standard'].validate(args)
  return checked === undefined || checked.issues !== undefined ? args : checked.value
}

/** Runs calls on a copy of an object, sequentially. Returns `undefined` if one of them fails. */
export async function runCallsOnObjectCopy(
  from: ReferenceObject,
  calls: readonly TranslatedCall[],
  moment: TestRequestContext
): Promise<readonly ExecutedCommand[] | undefined> {
  const object = from.copy()
  const executed: ExecutedCommand[] = []
  for (const { method, args } of calls) {
    const before = object.state.copy()
    const response = await object.call(method, args, moment)
    if (hasFailed(response)) return undefined
    executed.push({
      method,
      args: await toValidatedArguments(object, method, args),
      givenArgs: args,
      result: resultOf(response),
      before,
      after: object.state.copy(),
      moment
    })
  }
  return executed
}

export interface EquivalentCallSearchTarget {
  readonly object: ReferenceObject
  readonly value: unknown
  readonly reads: (state: MemoryState) => Promise<unknown>
  readonly moment: TestRequestContext
  /** The calls that ran at the other version, and whose effect the search must reproduce. */
  readonly origin: readonly ExecutedCommand[]
}

/**
 * Checks that the calls returned by a shadow method have the effect that the specification requires (§7). A shadow method, such as `$post`,
 * translates another version's command into calls at its own version.
 */
export async function assertCallsHaveSpecifiedEffect(
  executed: readonly ExecutedCommand[] | undefined,
  calls: readonly TranslatedCall[],
  target: EquivalentCallSearchTarget,
  version: number
): Promise<void> {
  const what = `the code translates ${formatCallList(target.origin)} to ${formatCallList(calls) || 'no call'} at version ${version}`
  if (executed === undefined)
    throw createViolationError('shadow', `${what}, but these calls fail`, { expected: formatValueShort(target.value) })
  const actual = await target.reads(executed.at(-1)?.after ?? target.object.state)
  if (!areEqualValues(actual, target.value)) {
    throw createViolationError(
      'shadow',
      `${what}, but the specified shadow has another effect`,
      formatValueDifference(target.value, actual)
    )
  }
  assertShadowResultsMatch(calls, executed, what)
}

/**
 * Checks that calls return the results that a shadow method has predicted. A shadow method, such as `$post`, translates another version's
 * command into calls at its own version. It returns those calls together with their expected results.
 * @param what a description of the calls, for the error message
 */
export function assertShadowResultsMatch(
  calls: readonly TranslatedCall[],
  executed: readonly ExecutedCommand[],
  what: string
): void {
  for (const [i, { result, method }] of calls.entries()) {
    const real = executed[i]?.result
    if (areEqualValues(result, real)) continue
    throw createViolationError('shadow', `${what}, but ${method} returns another result`, {
      expected: formatValueShort(real),
      actual: formatValueShort(result)
    })
  }
}

export function formatCallList(calls: readonly TranslatedCall[]): string {
  return calls.map(({ method, args }) => `${method}(${args.map(formatValueShort).join(', ')})`).join('; ')
}

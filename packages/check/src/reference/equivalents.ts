import { flawed } from '../flaw.js'
import { areEqual, show, showDifference } from '../plain-values.js'
import type { Executed } from './link.js'
import { isError, type ReferenceObject, type RequestMoment } from './reference-object.js'
import type { MemoryState } from './memory-state.js'

/** A call at one version that reproduces the effect of a call at a different version. */
export type Equivalent = Pick<Executed, 'method' | 'args' | 'result'>

export type EquivalentSource = (target: EquivalentTarget) => readonly Equivalent[]

/**
 * Searches for calls at this version that reproduce a change made at another version. Shadow methods (`$m`) normally supply these calls,
 * but a `direct` simulation object has no shadow methods. The search tries making no call, the original call, and some sample calls. If
 * none fits, it returns `undefined`, and the responses of later versions cannot be predicted.
 */
export async function equivalentOf(
  target: EquivalentTarget,
  samples: EquivalentSource
): Promise<readonly Executed[] | undefined> {
  if (areEqual(await target.reads(target.object.state), target.value)) return []
  const methods = target.object.contract.methods
  const same = target.origin.filter(({ method }) => methods[method]?.kind === 'command')
  for (const calls of [same, ...[...same, ...samples(target)].map(each => [each])]) {
    const executed = await runAll(target.object, calls, target.moment)
    const last = executed?.at(-1)
    if (last !== undefined && areEqual(await target.reads(last.after), target.value)) return executed
  }
  return undefined
}

/** Returns the validated arguments, as the method gets them. */
export async function validated(
  object: ReferenceObject,
  method: string,
  args: readonly unknown[]
): Promise<readonly unknown[]> {
  const checked = await object.contract.methods[method]?.input['~standard'].validate(args)
  return checked === undefined || checked.issues !== undefined ? args : checked.value
}

/** Runs calls on a copy of an object, sequentially. Returns `undefined` if one of them fails. */
export async function runAll(
  from: ReferenceObject,
  calls: readonly Equivalent[],
  moment: RequestMoment
): Promise<readonly Executed[] | undefined> {
  const object = from.copy()
  const executed: Executed[] = []
  for (const { method, args } of calls) {
    const before = object.state.copy()
    const answer = await object.call(method, args, moment)
    if (isError(answer)) return undefined
    executed.push({
      method,
      args: await validated(object, method, args),
      givenArgs: args,
      result: answer.value,
      before,
      after: object.state.copy(),
      moment
    })
  }
  return executed
}

export interface EquivalentTarget {
  readonly object: ReferenceObject
  readonly value: unknown
  readonly reads: (state: MemoryState) => Promise<unknown>
  readonly moment: RequestMoment
  /** The calls at the other version that caused the change. */
  readonly origin: readonly Executed[]
}

/** Checks the calls that a real shadow method (`$m`) returned (§7). They must have the effect that the specification requires. */
export async function assertEquivalent(
  executed: readonly Executed[] | undefined,
  calls: readonly Equivalent[],
  target: EquivalentTarget,
  version: number
): Promise<void> {
  const what = `the code translates ${showCalls(target.origin)} to ${showCalls(calls) || 'no call'} at version ${version}`
  if (executed === undefined) throw flawed('shadow', `${what}, but these calls fail`, { expected: show(target.value) })
  const actual = await target.reads(executed.at(-1)?.after ?? target.object.state)
  if (!areEqual(actual, target.value)) {
    throw flawed('shadow', `${what}, but the specified shadow has another effect`, showDifference(target.value, actual))
  }
  assertResults(calls, executed, what)
}

/**
 * Checks that the results that a shadow method (`$m`) has declared for its calls equal their actual results.
 * @param what describes the calls for the message
 */
export function assertResults(calls: readonly Equivalent[], executed: readonly Executed[], what: string): void {
  for (const [i, { result, method }] of calls.entries()) {
    const real = executed[i]?.result
    if (areEqual(result, real)) continue
    throw flawed('shadow', `${what}, but ${method} returns another result`, {
      expected: show(real),
      actual: show(result)
    })
  }
}

export function showCalls(calls: readonly Equivalent[]): string {
  return calls.map(({ method, args }) => `${method}(${args.map(show).join(', ')})`).join('; ')
}

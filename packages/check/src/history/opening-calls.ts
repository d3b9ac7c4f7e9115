// Begins histories with the author's opening calls, such as a login, and passes the values from those calls to the random calls.
//
// The opening calls first run on the class alone, in memory. They then become the first steps of the history, where they run with the same
// times and seeds. So the real object returns the same tokens as the in-memory run.
//
// A contract does not say which argument takes a token. So the check tries every combination of an argument and a value from the opening
// calls. It runs this search only once. If the outcome of the call changes, the class has recognised the value. Such an argument is called
// a *slot* for that value.

import { messageOf } from '@instar/formats'
import { noteProgress } from '@instar/sandbox/confinement'
import { createContractStub, createSeededRandom } from '@instar/simulator-runtime/internal'
import { TestBrowser } from '@instar/simulator-runtime/testing'
import pLimit from 'p-limit'
import {
  listNestedValues,
  valueAtPath,
  withValueAtPath,
  type ArgumentList,
  type ArgumentsPredicate,
  type NestedValue
} from '../arguments/nested-values.js'
import { listMethodCallPools, type MethodCallPool, type VersionCallPool } from '../arguments/call-pools.js'
import { pickRandom, type Random } from '../random.js'
import { formatCallAndResponse, formatCallResponse, type CheckedCall } from '../reference/calls.js'
import {
  hasFailed,
  resultOf,
  isErrorResponse,
  ReferenceObject,
  type TestRequestContext
} from '../reference/reference-object.js'
import { classOfRevision, type VersionsUnderTest } from '../versions.js'
import { createRegularUtcClock } from './clock.js'
import { type CallStep, testCallerNames, type TestHistory } from './steps.js'

/** Thrown if the author's opening calls, such as a login, fail even on the class for which they were written. */
export class OpeningCallsError extends TypeError {}

/** The opening calls of one generated test (its first calls, such as a login), and the values from them that later calls reuse. */
export interface OpeningCallSequence
  extends Pick<TestHistory, 'withOpeningValues'>, Pick<TestRequestContext, 'headers'> {
  readonly steps: readonly CallStep[]
  /** The commands, such as a logout, that end a login session. They invalidate a cookie, or the token that is passed in their arguments. */
  readonly closingMethods: ReadonlySet<string>
}

interface OpeningRun extends Pick<TestRequestContext, 'headers'> {
  readonly steps: readonly CallStep[]
  /**
   * The strings and numbers in the arguments and results of the opening calls. They have the same order in each run, so an index identifies
   * a value.
   */
  readonly values: ReadonlyArray<{ readonly value: unknown; readonly isResult: boolean }>
  readonly object: ReferenceObject
}

/** An argument in which the class expects a value from the opening calls, such as a login token. */
interface ArgumentSlot {
  readonly path: NestedValue['path']
  readonly valueIndexes: readonly number[]
}

interface OpeningValueUsage {
  /**
   * For each method, the arguments that expect a value from the opening calls, such as a login token. They are listed in the order in which
   * the method checks them.
   */
  readonly slots: ReadonlyMap<string, readonly ArgumentSlot[]>
  readonly closingMethods: ReadonlySet<string>
}

/**
 * The probability that an argument receives a value from the opening calls, if it expects such a value. A method's first such argument
 * usually takes a token, so it is almost always filled. Later ones take ids, which random commands also create, so they are filled less
 * often.
 */
const slotFillShare = { first: 0.92, later: 0.4 } as const

/** Generates the opening calls (the first calls of a test, such as a login) that the author has defined for one version. */
export class OpeningCallsGenerator {
  readonly #lineage: VersionsUnderTest
  readonly #pool: VersionCallPool
  #usage: OpeningValueUsage | undefined

  constructor(
    readonly version: number,
    lineage: VersionsUnderTest,
    pool: VersionCallPool
  ) {
    this.#lineage = lineage
    this.#pool = pool
  }

  /** Returns the opening calls for a generated test that begins at the time `nowMs`. @throws OpeningCallsError */
  async generateSequence(nowMs: number, random: Random): Promise<OpeningCallSequence> {
    const { slots, closingMethods } = (this.#usage ??= await this.#findUsage())
    const { steps, values, headers } = await this.#run(nowMs, random)
    const firstSlots = [...slots.values()].flatMap(each => each.slice(0, 1))

    function withOpeningValues(call: CheckedCall, accepts: ArgumentsPredicate, random: Random): CheckedCall {
      // The arguments that expect a token are known only for the methods of the version that made the opening calls. For any other method,
      // sometimes guess that the token goes in the same position as in a known method.
      const own =
        slots.get(call.method) ?? (firstSlots.length === 0 || random() < 0.5 ? [] : [pickRandom(firstSlots, random)])
      let { args } = call
      for (const [i, { path, valueIndexes }] of own.entries()) {
        if (valueAtPath(args, path) === undefined || random() > slotFillShare[i === 0 ? 'first' : 'later']) continue
        const filled = withValueAtPath(args, path, values[pickRandom(valueIndexes, random)]?.value)
        if (accepts(filled)) args = filled
      }
      return { ...call, args }
    }

    return { steps, headers, closingMethods, withOpeningValues }
  }

  async #run(now: number, random: Random): Promise<OpeningRun> {
    const { version } = this
    const object = await ReferenceObject.create(classOfRevision(this.#lineage, version), version)
    const { contract } = object
    const steps: CallStep[] = []
    const values: Array<OpeningRun['values'][number]> = []
    const collect = (whole: unknown, isResult: boolean): void => {
      for (const { value } of listNestedValues([whole])) if (isScalar(value)) values.push({ value, isResult })
    }
    const browser = new TestBrowser()
    const inTurn = pLimit(1)
    const service = createContractStub(contract, (method, args) =>
      inTurn(async () => {
        if (contract.methods[method]?.kind === 'flow') throw new Error(`${method} is a flow, which needs a network`)
        const step = {
          call: { version, method, args },
          moment: { now, seed: random(), caller: testCallerNames[0], ...copyHeaders(browser) }
        }
        const response = await object.call(method, args, step.moment, browser)
        // A crash is a fault of the class and not of the opening calls, so the record of the progress must name its version.
        if (isErrorResponse(response) && response.code === 'OutOfContract') noteProgress(version)
        if (hasFailed(response)) throw new Error(formatCallAndResponse(step.call, response))
        steps.push({ ...structuredClone(step), isOpening: true })
        collect(args, false)
        collect(resultOf(response), true)
        return resultOf(response)
      })
    )
    try {
      await this.#lineage.calls.get(version)?.opening?.(service, browser)
    } catch (error) {
      throw new OpeningCallsError(
        `The opening calls of ${contract.name} failed: ${messageOf(error)}. Correct opening in defineCalls.`
      )
    }
    return { steps, values, object, ...copyHeaders(browser) }
  }

  async #findUsage(): Promise<OpeningValueUsage> {
    // Run the opening calls with a fixed time and seed. The result is cached, so it must not depend on which test a worker happens to run first.
    const now = createRegularUtcClock().firstMs
    const run = await this.#run(now, createSeededRandom(0))
    const moment = { now, seed: 0, caller: testCallerNames[0], headers: run.headers }
    const usage = { slots: new Map<string, readonly ArgumentSlot[]>(), closingMethods: new Set<string>() }
    for (const pool of listMethodCallPools([this.#pool])) {
      const { slots, isClosing } = await findSlots(pool, run, moment)
      usage.slots.set(pool.method, slots)
      if (isClosing || (await changesCookies(pool, run, moment))) usage.closingMethods.add(pool.method)
    }
    return usage
  }
}

function copyHeaders({ headers }: TestBrowser): Pick<TestRequestContext, 'headers'> {
  return [...headers].length === 0 ? {} : { headers: Object.fromEntries(headers) }
}

/** Whether a method replaces or deletes a cookie that the opening calls have set. */
async function changesCookies(
  { method, calls }: MethodCallPool,
  { object, headers }: OpeningRun,
  moment: TestRequestContext
): Promise<boolean> {
  const cookies = headers?.['cookie']?.split('; ')
  if (cookies === undefined) return false
  const browser = new TestBrowser(headers)
  await object.copy().call(method, calls[0]?.args ?? [], moment, browser)
  const left = browser.headers.get('cookie')?.split('; ') ?? []
  return cookies.some(each => !left.includes(each))
}

async function findSlots(
  { method, calls, accepts }: MethodCallPool,
  { object, values }: OpeningRun,
  moment: TestRequestContext
): Promise<{ readonly slots: readonly ArgumentSlot[]; readonly isClosing: boolean }> {
  async function tryCall(target: ReferenceObject, given: ArgumentList) {
    const before = target.state.copy()
    const response = await target.call(method, given, moment)
    return {
      text: formatCallResponse(response),
      isError: isErrorResponse(response),
      hasEffect: !target.state.equals(before)
    }
  }

  // Use the sample call with the most nested values, because it also includes the optional arguments.
  let { args } = calls.reduce((a, b) => (listNestedValues(b.args).length > listNestedValues(a.args).length ? b : a))
  const slots: ArgumentSlot[] = []
  let isClosing = false
  for (const { path, value: sample } of listNestedValues(args).filter(({ value }) => isScalar(value))) {
    const usual = await tryCall(object.copy(), args)
    const valueIndexes: number[] = []
    for (const [i, { value, isResult }] of values.entries()) {
      const filled = withValueAtPath(args, path, value)
      // If the call fails with the sample arguments, try every value. If it already succeeds, only a token, such as a login token, can
      // change its outcome. In that case, try only the strings that the opening calls have returned.
      const mayHelp = usual.isError || (isResult && typeof value === 'string')
      if (!mayHelp || values.findIndex(each => each.value === value) < i || !accepts(filled)) continue
      // If the response differs only by echoing the tried value, treat the response as unchanged. An echo does not show that the class
      // recognises the value.
      const isUsual = ({ text, hasEffect }: typeof usual): boolean =>
        hasEffect === usual.hasEffect && [text, text.replaceAll(String(value), String(sample))].includes(usual.text)
      const copy = object.copy()
      if (isUsual(await tryCall(copy, filled))) continue
      valueIndexes.push(i)
      if (slots.length === 0) isClosing ||= isUsual(await tryCall(copy, filled))
    }
    if (valueIndexes[0] === undefined) continue
    slots.push({ path, valueIndexes })
    args = withValueAtPath(args, path, values[valueIndexes[0]]?.value)
  }
  return { slots, isClosing }
}

function isScalar(value: unknown): boolean {
  return typeof value === 'string' || typeof value === 'number'
}

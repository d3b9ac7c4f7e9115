import type { CheckedCall } from '../reference/calls.js'
import { pickRandom, type Random } from '../random.js'
import { isErrorResponse, type CallResponse } from '../reference/reference-object.js'
import {
  isList,
  isPlainObject,
  listNestedValues,
  replaceNestedValues,
  type ArgumentList,
  type ArgumentsPredicate,
  type NestedValue
} from './nested-values.js'

interface CompletedCall {
  readonly args: ArgumentList
  readonly result: unknown
}

interface ReusableValues {
  readonly returned: readonly NestedValue[]
  readonly given: readonly NestedValue[]
}

const callsPerMethodMax = 8
/**
 * The largest number from a result that is reused as an argument. The limit prevents overflow in repeated sums, but allows timestamps in
 * milliseconds.
 */
const reusedNumberMax = 2 ** 41

/** Remembers the last calls of each method at all versions, so that later calls can use the ids and cursors in their results. */
export class RecentCallCache {
  readonly #byMethod = new Map<string, CompletedCall[]>()

  add({ version, method, args }: CheckedCall, answer: CallResponse, isCommand: boolean): void {
    if (isErrorResponse(answer) || !((isCommand && args.length > 0) || isReusable(answer.value))) return
    const key = `${version} ${method}`
    const calls = this.#byMethod.get(key) ?? []
    if (calls.push({ args, result: answer.value }) > callsPerMethodMax) calls.shift()
    this.#byMethod.set(key, calls)
  }

  /**
   * Replaces some arguments with results and arguments of earlier calls. Most replacements come from a single earlier call, so that related
   * values stay together, such as a job and its receipt.
   */
  reuseValues(args: ArgumentList, accepts: ArgumentsPredicate, random: Random): ArgumentList {
    if (this.#byMethod.size === 0) return args
    const main = this.#pickValues(random)
    const used = new Set<unknown>()
    const resultShare = pickRandom([0.4, 1], random)
    const replaced = replaceNestedValues(args, accepts, part => {
      const { returned, given } = random() < 0.8 ? main : this.#pickValues(random)
      const unused = (parts: readonly NestedValue[]): readonly NestedValue[] =>
        parts.filter(({ value }) => !used.has(value))
      const replacements = pickReplacements(
        part,
        { returned: unused(returned), given: unused(given) },
        resultShare,
        random
      )
      used.add(replacements[0])
      return replacements
    })
    if (main.returned.length === 0 || random() < 0.5) return replaced
    // Try appending an earlier result as an extra argument. A cursor is often an optional last argument, which the generated calls may
    // omit.
    const longer = [...replaced, pickRandom(main.returned, random).value]
    return accepts(longer) ? longer : replaced
  }

  #pickValues(random: Random): ReusableValues {
    const calls = pickRandom([...this.#byMethod.values()], random)
    const { args, result } = pickRandom(random() < 0.4 ? calls.slice(-1) : calls, random)
    const reusable = (parts: readonly NestedValue[]): readonly NestedValue[] =>
      parts.filter(({ value }) => isReusable(value))
    return { returned: reusable(sampleNestedValues(result, [], random)), given: listNestedValues(args) }
  }
}

function pickReplacements(
  { path, value }: NestedValue,
  { returned, given }: ReusableValues,
  resultShare: number,
  random: Random
): readonly unknown[] {
  const name = path.at(-1)
  const fits = (each: NestedValue): boolean =>
    value === null || value === undefined || typeof each.value === typeof value
  const isSamePlace = (each: NestedValue): boolean => each.path.at(-1) === name
  const choices: ReadonlyArray<readonly [chance: number, parts: readonly NestedValue[]]> = [
    [0.8, returned.filter(isSamePlace)],
    [resultShare, returned],
    [0.6, given.filter(isSamePlace)],
    [0.2, given]
  ]
  return choices.flatMap(([chance, parts]) => {
    const fitting = parts.filter(fits)
    return fitting.length > 0 && random() < chance ? [pickRandom(fitting, random).value] : []
  })
}

/** Returns a result and its nested values. From each list of objects, only one random object is included. */
function sampleNestedValues(value: unknown, path: NestedValue['path'], random: Random): readonly NestedValue[] {
  const whole = { path, value }
  if (isList(value)) {
    // A short list without objects may be a tuple, so keep its members together.
    const isTuple = value.length <= 3 && !value.some(isPlainObject)
    const items = isTuple ? value : [pickRandom(value, random)]
    return [{ path, value: value.slice(0, 3) }, ...items.flatMap(each => sampleNestedValues(each, path, random))]
  }
  if (!isPlainObject(value)) return [whole]
  // A key with a digit or a separator is more likely an id than the name of a property.
  const ids = Object.keys(value).filter(key => /[^a-z_]/i.test(key))
  const members = Object.entries(value).flatMap(([key, each]) => sampleNestedValues(each, [...path, key], random))
  return [whole, ...members, ...ids.map(id => ({ path, value: id }))]
}

function isReusable(value: unknown): boolean {
  if (typeof value === 'number' || typeof value === 'bigint') return Math.abs(Number(value)) < reusedNumberMax
  // Do not reuse long strings as arguments. If the class concatenates its arguments, the strings could double in length with each call.
  if (typeof value === 'string') return value.length <= 2000
  return isList(value) ? value.length > 0 : typeof value === 'object' && value !== null
}

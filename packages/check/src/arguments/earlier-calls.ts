import type { Call } from '../reference/calls.js'
import { pick, type Random } from '../random.js'
import { isError, type Answer } from '../reference/reference-object.js'
import { isList, isPlainObject, partsOf, replaceParts, type Accepts, type Arguments, type Part } from './parts.js'

interface Answered {
  readonly args: Arguments
  readonly result: unknown
}

interface Values {
  readonly returned: readonly Part[]
  readonly given: readonly Part[]
}

const callsPerMethodMax = 8
/**
 * The largest number from a result that is reused as an argument. The limit prevents overflow in repeated sums, but allows timestamps in
 * milliseconds.
 */
const numberMax = 2 ** 41

/** Remembers the last calls of each method at all versions, so that later calls can use the ids and cursors in their results. */
export class EarlierCalls {
  readonly #byMethod = new Map<string, Answered[]>()

  add({ version, method, args }: Call, answer: Answer, isCommand: boolean): void {
    if (isError(answer) || !((isCommand && args.length > 0) || isReusable(answer.value))) return
    const key = `${version} ${method}`
    const calls = this.#byMethod.get(key) ?? []
    if (calls.push({ args, result: answer.value }) > callsPerMethodMax) calls.shift()
    this.#byMethod.set(key, calls)
  }

  /**
   * Replaces some arguments with results and arguments of earlier calls. Most replacements come from a single earlier call, so that related
   * values stay together, such as a job and its receipt.
   */
  reuse(args: Arguments, accepts: Accepts, random: Random): Arguments {
    if (this.#byMethod.size === 0) return args
    const main = this.#pickValues(random)
    const used = new Set<unknown>()
    const resultShare = pick([0.4, 1], random)
    const replaced = replaceParts(args, accepts, part => {
      const { returned, given } = random() < 0.8 ? main : this.#pickValues(random)
      const unused = (parts: readonly Part[]): readonly Part[] => parts.filter(({ value }) => !used.has(value))
      const replacements = replacementsOf(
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
    const longer = [...replaced, pick(main.returned, random).value]
    return accepts(longer) ? longer : replaced
  }

  #pickValues(random: Random): Values {
    const calls = pick([...this.#byMethod.values()], random)
    const { args, result } = pick(random() < 0.4 ? calls.slice(-1) : calls, random)
    const reusable = (parts: readonly Part[]): readonly Part[] => parts.filter(({ value }) => isReusable(value))
    return { returned: reusable(samplePartsOf(result, [], random)), given: partsOf(args) }
  }
}

function replacementsOf(
  { path, value }: Part,
  { returned, given }: Values,
  resultShare: number,
  random: Random
): readonly unknown[] {
  const name = path.at(-1)
  const fits = (each: Part): boolean => value === null || value === undefined || typeof each.value === typeof value
  const isSamePlace = (each: Part): boolean => each.path.at(-1) === name
  const choices: ReadonlyArray<readonly [chance: number, parts: readonly Part[]]> = [
    [0.8, returned.filter(isSamePlace)],
    [resultShare, returned],
    [0.6, given.filter(isSamePlace)],
    [0.2, given]
  ]
  return choices.flatMap(([chance, parts]) => {
    const fitting = parts.filter(fits)
    return fitting.length > 0 && random() < chance ? [pick(fitting, random).value] : []
  })
}

/** Returns a result and its nested values. From each list of objects, only one random object is included. */
function samplePartsOf(value: unknown, path: Part['path'], random: Random): readonly Part[] {
  const whole = { path, value }
  if (isList(value)) {
    // A short list without objects may be a tuple, so keep its members together.
    const isTuple = value.length <= 3 && !value.some(isPlainObject)
    const items = isTuple ? value : [pick(value, random)]
    return [{ path, value: value.slice(0, 3) }, ...items.flatMap(each => samplePartsOf(each, path, random))]
  }
  if (!isPlainObject(value)) return [whole]
  // A key with a digit or a separator is more likely an id than the name of a property.
  const ids = Object.keys(value).filter(key => /[^a-z_]/i.test(key))
  const members = Object.entries(value).flatMap(([key, each]) => samplePartsOf(each, [...path, key], random))
  return [whole, ...members, ...ids.map(id => ({ path, value: id }))]
}

function isReusable(value: unknown): boolean {
  if (typeof value === 'number' || typeof value === 'bigint') return Math.abs(Number(value)) < numberMax
  // Do not reuse long strings as arguments. If the class concatenates its arguments, the strings could double in length with each call.
  if (typeof value === 'string') return value.length <= 2000
  return isList(value) ? value.length > 0 : typeof value === 'object' && value !== null
}

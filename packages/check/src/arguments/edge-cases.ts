// Replaces ordinary arguments with edge cases: "a" becomes "", "A" or "007", and 2 becomes 29 or 1001.
//
// Each generated test uses only one family of strings and one family of numbers (swarm testing). Most mistakes show only after calls with
// related arguments, such as `add("A")` and then `has("a")`. Such pairs would be rare if every test drew from all edge cases.

import { pickRandom, pickRandomInteger, type Random } from '../random.js'
import {
  isList,
  isPlainObject,
  listNestedValues,
  replaceNestedValues,
  withValueAtPath,
  type ArgumentList,
  type ArgumentsPredicate
} from './nested-values.js'

/** Returns arguments in which some values are replaced by edge cases that the validator accepts. */
export type EdgeCaseMutator = (args: ArgumentList, accepts: ArgumentsPredicate) => ArgumentList

type EdgeCaseFamily<T> = (value: T, limits: ValidatorLimits, random: Random) => readonly T[]

/** List the exact limit twice so that it is picked more often. Most mistakes occur exactly at a limit. */
const listValuesAround = (limits: readonly number[]): readonly number[] =>
  limits.flatMap(each => [each - 1, each, each, each + 1])

const textFamilies: Readonly<Record<string, EdgeCaseFamily<string>>> = {
  empty: () => [''],
  otherCase: text => [text.toUpperCase(), text.toLowerCase(), text.charAt(0).toUpperCase() + text.slice(1)],
  manyNames: text => ['z', 'm', 'e', 'k'].flatMap(letter => [letter + text, text + letter]),
  digits: () => ['7', '007', '10', '0', '9007199254740992', '9007199254740993'],
  // Appends "é" in both Unicode forms: as one character, and as "e" with a combining accent.
  accents: text => [`${text}\u00e9`, `${text}e\u0301`],
  separators: text => [':', '/', ',', '.', '-', '_', '|', '%', '"'].map(each => `${text}${each}b`),
  spaces: text => [` ${text}`, `${text} `, `${text} b c`, `${text}\nb`],
  long: (text, { textLengths }) => [...listValuesAround(textLengths), 300].map(length => padToLength(text, length)),
  // Both suffixes expose length bugs: the emoji has `length` 2, and "ß" becomes "SS" in upper case.
  unicode: text => [`${text}\u{1f600}`, `${text}\u00df`],
  unchanged: text => [text]
}

const numberFamilies: Readonly<Record<string, EdgeCaseFamily<number>>> = {
  // These numbers expose floating-point rounding: 29 / 100 * 100 is less than 29, and 7 / 100 * 100 is more than 7.
  uneven: (_number, _limits, random) => [
    7,
    29,
    57,
    1999,
    pickRandomInteger(4, 200, random),
    pickRandomInteger(200, 100_000, random)
  ],
  limits: (number, { numbers }) => listValuesAround(numbers.length > 0 ? numbers : [number]),
  signs: number => [0, 0 - number, number - 1, number + 1],
  round: () => listValuesAround([10, 100, 256, 1000]),
  fractions: number => [number + 0.5, 0.1, 0.29, 19.99],
  large: () => [2 ** 16, 2 ** 24 + 1, 2 ** 31, 2 ** 32 + 1],
  unchanged: number => [number]
}

const timeZones = ['America/Los_Angeles', 'Pacific/Kiritimati', 'Europe/Berlin', 'America/St_Johns']
/** These numbers have up to 14 digits. A history has at most 160 steps, and the sum of 160 such numbers is still an exact integer. */
const hugeNumbers = [10 ** 10, 1_767_225_600_123, 2 ** 45 + 1, -(2 ** 31) - 1]

/** Values that real callers often send. They are tested in separate histories, so that other edge cases cannot mask their failures. */
const commonFamilies: ReadonlyArray<readonly [EdgeCaseFamily<string>, EdgeCaseFamily<number>]> = [
  [text => [text === text.toUpperCase() ? text.toLowerCase() : text.toUpperCase()], () => hugeNumbers],
  [() => timeZones, number => [number]]
]

const dates = ['1969-12-31T23:59:59Z', '2026-10-25T01:30:00Z', '2026-12-31T23:59:59.999Z', '2028-02-29T12:00:00Z']
const replacedShare = 0.5
const attemptsPerValue = 3

/**
 * Chooses the edge cases for one generated test. Edge cases are grouped into families, and a test uses one family of strings and one of
 * numbers. As `turn` increases, the choice cycles through all pairs of families.
 */
export function createEdgeCaseMutator(turn: number, limits: ValidatorLimits, random: Random): EdgeCaseMutator {
  // Use the same counter for both lists of edge case families. The lengths of the lists are coprime, so every pair of a string family and a
  // number family eventually occurs.
  return createMutator(
    [pickRoundRobin(Object.values(textFamilies), turn), pickRoundRobin(Object.values(numberFamilies), turn)],
    limits,
    random
  )
}

/**
 * Like {@link createEdgeCaseMutator}, but for values that real callers often send: names in upper and lower case, very large numbers, and names
 * of time zones.
 */
export function createRealisticValueMutator(turn: number, limits: ValidatorLimits, random: Random): EdgeCaseMutator {
  return createMutator(pickRoundRobin(commonFamilies, turn), limits, random)
}

function createMutator(
  [texts, numbers]: readonly [EdgeCaseFamily<string>, EdgeCaseFamily<number>],
  limits: ValidatorLimits,
  random: Random
): EdgeCaseMutator {
  function listEdgeCases(value: unknown): readonly unknown[] {
    if (typeof value === 'string') return listDatesInSameFormat(value) ?? texts(value, limits, random)
    if (typeof value === 'number') return numbers(value, limits, random)
    if (typeof value === 'bigint') return [0n, -value, 2n ** 53n + 1n]
    if (value instanceof Date) return dates.map(each => new Date(each))
    // The second value is not valid UTF-8.
    if (value instanceof Uint8Array) return [new Uint8Array(), Uint8Array.of(0, 0xff, ...value)]
    if (!isList(value) || value.length === 0) return [value]
    const lengths = [0, value.length + 1, 11, pickRandom([5, ...listValuesAround(limits.listLengths)], random)]
    return [value.toReversed(), ...lengths.map(length => repeatToLength(value, length))]
  }

  return (args, accepts) => {
    const replaced = replaceNestedValues(args, accepts, ({ value }) => {
      if (random() > replacedShare) return []
      const cases = listEdgeCases(value)
      const attempts = Array.from({ length: attemptsPerValue }, () => pickRandom(cases, random))
      if (texts !== textFamilies['long'] || typeof value !== 'string') return attempts
      // Try the longest strings first, to get as close as possible to this argument's length limit.
      return attempts.sort((a, b) => String(b).length - String(a).length)
    })
    if (random() > replacedShare) return replaced
    return withRenamedKey(replaced, accepts, key => pickRandom(texts(key, limits, random), random))
  }
}

function pickRoundRobin<T>(all: readonly T[], turn: number): T {
  return all[turn % all.length] as T
}

/** If the string is a date, returns other dates in the same format. */
function listDatesInSameFormat(text: string): readonly string[] | undefined {
  if (/^\d{4}-\d\d-\d\d$/.test(text)) return dates.map(each => each.slice(0, text.length))
  return /^\d{4}-\d\d-\d\dT/.test(text) ? [...dates, '2026-01-01T00:30:00+05:45'] : undefined
}

/** Renames the first key of the first dictionary, such as a `z.record`. */
function withRenamedKey(
  args: ArgumentList,
  accepts: ArgumentsPredicate,
  rename: (key: string) => string
): ArgumentList {
  for (const { path, value } of listNestedValues(args)) {
    const [first, ...others] = isPlainObject(value) ? Object.entries(value) : []
    if (first === undefined) continue
    const key = rename(first[0])
    const withMember = (member: unknown): ArgumentList =>
      withValueAtPath(args, path, Object.fromEntries([[key, member], ...others]))
    // Use the renamed key only if the validator really checks the value under that key. Test this with a symbol as the value: a validator
    // that accepts a symbol does not check the value at all.
    if (accepts(withMember(first[1])) && !accepts(withMember(Symbol()))) return withMember(first[1])
  }
  return args
}

/**
 * The smallest and largest values that argument validators accept. The check tries these boundary values on every method of every version.
 */
export interface ValidatorLimits {
  readonly numbers: readonly number[]
  readonly textLengths: readonly number[]
  readonly listLengths: readonly number[]
}

/**
 * The search for a validator's limits stops at these sizes. Larger numbers would overflow sums, and longer values would slow down the
 * check.
 */
const limitSearchMax = { numbers: 2 ** 40, textLengths: 10_001, listLengths: 257 } as const

/** Finds the limits of validators by trying values. This works with every library, and also with refinements that no schema describes. */
export function findValidatorLimits(
  calls: ReadonlyArray<{ readonly args: ArgumentList; readonly accepts: ArgumentsPredicate }>
): ValidatorLimits {
  const found = { numbers: new Set<number>(), textLengths: new Set<number>(), listLengths: new Set<number>() }
  for (const { args, accepts } of calls) {
    for (const { path, value } of listNestedValues(args)) {
      const search = (kind: keyof ValidatorLimits, from: number, valueOf: (size: number) => unknown): void => {
        const isAccepted = (size: number): boolean => accepts(withValueAtPath(args, path, valueOf(size)))
        for (const end of [kind === 'numbers' ? -limitSearchMax.numbers : 0, limitSearchMax[kind]]) {
          if (Math.abs(from) > limitSearchMax[kind] || isAccepted(end)) continue
          const limit = bisectLastAccepted(from, end, isAccepted)
          // Skip the limit if it equals the sample value where the search began. That usually indicates a constant or an enum, not a range.
          if (limit !== from) found[kind].add(limit)
        }
      }
      if (typeof value === 'number' && Number.isFinite(value)) search('numbers', Math.round(value), size => size)
      if (typeof value === 'string') search('textLengths', value.length, size => padToLength(value, size))
      if (isList(value) && value.length > 0) search('listLengths', value.length, size => repeatToLength(value, size))
    }
  }
  return { numbers: [...found.numbers], textLengths: [...found.textLengths], listLengths: [...found.listLengths] }
}

function bisectLastAccepted(accepted: number, refused: number, isAccepted: (size: number) => boolean): number {
  if (Math.abs(refused - accepted) <= 1) return accepted
  const middle = Math.floor((accepted + refused) / 2)
  return isAccepted(middle)
    ? bisectLastAccepted(middle, refused, isAccepted)
    : bisectLastAccepted(accepted, middle, isAccepted)
}

/** Left-pads a string. Long strings then differ only at the end, which exposes code that truncates them. */
function padToLength(text: string, length: number): string {
  return text.padStart(length, 'a').slice(0, length)
}

function repeatToLength(list: readonly unknown[], length: number): readonly unknown[] {
  return Array.from({ length }, (_, i) => list[i % list.length])
}

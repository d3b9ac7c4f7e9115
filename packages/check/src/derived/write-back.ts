// Finds old clients that erase a new field by writing back a record that they have read.
//
// An old client may also delete or change data on purpose. So a command counts as an erasure only if all these conditions hold:
//
// 1. Its arguments contain a record as a query shows it to old clients. Each of the two may have fields that the other lacks.
// 2. Afterwards, that query and the state have lost a value that old clients cannot see.
// 3. The value would have stayed if a new client had sent the whole record.

import {
  isList,
  isPlainObject,
  listNestedValues,
  replaceNestedValues,
  valueAtPath,
  withValueAtPath,
  type ArgumentList,
  type ArgumentsPredicate,
  type NestedValue
} from '../arguments/nested-values.js'
import { acceptsArguments, type MethodCallPool } from '../arguments/call-pools.js'
import { createViolationError } from '../violation.js'
import {
  areEqualValues,
  differOnlyByRounding,
  formatValueDifference,
  formatValueInFull,
  formatValueShort
} from '../plain-values.js'
import { pickRandom, pickWeighted, type Random } from '../random.js'
import { formatCheckedCall, type CheckedCall } from '../reference/calls.js'
import { decodeStoredValue } from '../reference/memory-state.js'
import {
  hasFailed,
  isErrorResponse,
  type ReferenceObject,
  type TestRequestContext
} from '../reference/reference-object.js'
import { adviseToDeclareLoss, roundingAdvice } from '../remedies.js'
import type { DerivedUpgradeOrExtension } from '../versions.js'
import { runConverter } from '../reference/lookups.js'
import { findMethodPair, type ConverterDirection } from './round-trip.js'

/** A value that the running class returns, but that old clients cannot see. */
interface HiddenValue extends NestedValue {
  readonly query: CheckedCall
  /** The query's complete response. */
  readonly whole: unknown
  /** The query's complete response after a conversion to the old version and back. It contains only the data that an old client can see. */
  readonly known: unknown
  /** The upgrade whose `down` converter drops this value. */
  readonly step: DerivedUpgradeOrExtension
}

interface FieldErasureCheckerInit {
  /** The upgrades from the old client's version to the running one, oldest first. */
  readonly steps: readonly DerivedUpgradeOrExtension[]
  /** An instance of the running version's class, which holds the state from before the command. */
  readonly object: ReferenceObject
  /** Queries of the running version. */
  readonly queries: readonly CheckedCall[]
  readonly moment: TestRequestContext
  /** Whether the author accepts that this command of the old version erases fields. */
  readonly mayErase: (method: string) => boolean
}

const attemptsMax = 24
/** Limits the work per query. A large state can have thousands of values that old clients cannot see, and checking a few of them is enough. */
const hiddenValuesPerQueryMax = 8

/**
 * Checks whether an old client erases new fields when it reads a record and writes it back (read-modify-write). A checker covers one old
 * version. Create a new checker whenever the object's state changes.
 */
export class FieldErasureChecker {
  readonly #init: FieldErasureCheckerInit
  #hidden: Promise<readonly HiddenValue[]> | undefined

  constructor(init: FieldErasureCheckerInit) {
    this.#init = init
  }

  /**
   * Searches for a command of the old version that could erase a new field by overwriting a record. To avoid the erasure, the past
   * simulation object must merge the given record with the stored one.
   */
  async findErasingCall(
    commands: readonly MethodCallPool[],
    sample: (pool: MethodCallPool) => CheckedCall,
    random: Random
  ): Promise<CheckedCall | undefined> {
    const { steps, object, moment, mayErase } = this.#init
    const pools = commands.filter(
      ({ method, calls }) => !mayErase(method) && calls.some(({ args }) => listRecords(args).length > 0)
    )
    const hiddenValues = pools.length === 0 ? [] : await this.#listHidden()
    for (let i = 0; i < attemptsMax && hiddenValues.length > 0; i++) {
      const [pool, hidden] = [pickRandom(pools, random), pickRandom(hiddenValues, random)]
      const call = sample(pool)
      const next = await this.#convert(steps, 'up', 'args', call.method, call.args)
      const filled = next && withRecord(next.value as ArgumentList, hidden, this.#predicateOf(next.method), random)
      if (next === undefined || filled === undefined) continue
      const args = (await this.#convert(steps, 'down', 'args', next.method, filled))?.value
      if (!isList(args) || !pool.accepts(args)) continue
      const after = object.copy()
      await after.call(next.method, filled, moment)
      if (await this.#isErasedByCall({ ...call, args }, hidden, after)) return { ...call, args }
    }
    return undefined
  }

  /**
   * Throws if an old client's command has erased a value that the client cannot see.
   * @param after the running class, with the real state after the command
   * @throws ViolationError
   */
  async assertNothingErased(call: CheckedCall, after: ReferenceObject): Promise<void> {
    const { steps, mayErase } = this.#init
    if (listRecords(call.args).length === 0 || mayErase(call.method)) return
    for (const hidden of await this.#listHidden()) {
      if (!(await this.#isErasedByCall(call, hidden, after))) continue
      const { step, path, query, value } = hidden
      const field = path.findLast(key => typeof key === 'string')
      const values = formatValueDifference(value, await this.#queryHiddenValue(hidden, after))
      if (differOnlyByRounding(values))
        throw createViolationError(
          'converter',
          `\`down\` and then \`up\` of version ${step.version} change \`${field}\``,
          {
            ...values,
            remedy: roundingAdvice
          }
        )
      const earlier = steps.slice(0, steps.indexOf(step))
      const method = (await this.#convert(earlier, 'up', 'args', call.method, call.args))?.method
      const correction = step.isExtension
        ? `Let ${method} of the class keep the stored \`${field}\` if its argument has none.`
        : `Write \`past.${method}\` of version ${step.version} by hand, so that it merges the record with the stored one.`
      throw createViolationError(
        'erasure',
        `an old client erases the field \`${field}\` when it writes back a record with v${call.version}.${call.method}`,
        {
          expected: `${formatValueShort(value)} in ${formatCheckedCall(query)}`,
          actual: values.actual,
          remedy: `${correction} ${adviseToDeclareLoss(call.method)}`
        }
      )
    }
  }

  async #isErasedByCall(call: CheckedCall, hidden: HiddenValue, after: ReferenceObject): Promise<boolean> {
    const { steps, object, moment } = this.#init
    const next = await this.#convert(steps, 'up', 'args', call.method, call.args)
    if (next === undefined) return false
    const completed = listCompletedArguments(next.value as ArgumentList, hidden, this.#predicateOf(next.method))
    if (completed.length === 0) return false
    if (areEqualValues(await this.#queryHiddenValue(hidden, after), hidden.value)) return false
    for (const args of completed) {
      const control = object.copy()
      if (hasFailed(await control.call(next.method, args, moment))) continue
      const isKept = areEqualValues(await this.#queryHiddenValue(hidden, control), hidden.value)
      if (isKept && hasStateLost(hidden.value, object, after, control)) return true
    }
    return false
  }

  #predicateOf(method: string): ArgumentsPredicate {
    const declared = this.#init.object.contract.methods[method]
    return args => declared !== undefined && acceptsArguments(declared, args)
  }

  async #queryHiddenValue({ query, path }: HiddenValue, object: ReferenceObject): Promise<unknown> {
    const response = await object.call(query.method, query.args, this.#init.moment)
    return isErrorResponse(response) ? undefined : valueAtPath(response.value, path)
  }

  #listHidden(): Promise<readonly HiddenValue[]> {
    return (this.#hidden ??= Promise.all(this.#init.queries.map(each => this.#findHidden(each))).then(all =>
      all.flat()
    ))
  }

  async #findHidden(query: CheckedCall): Promise<readonly HiddenValue[]> {
    const { steps, object, moment } = this.#init
    const response = await object.call(query.method, query.args, moment)
    if (isErrorResponse(response)) return []
    const knownBefore = await Promise.all(
      steps.map(async (_, i) => {
        const old = await this.#convert(steps.slice(i), 'down', 'result', query.method, response.value)
        return old && (await this.#convert(steps.slice(i), 'up', 'result', old.method, old.value))?.value
      })
    )
    const [known] = knownBefore
    if (known === undefined) return []
    // Old clients can see a field that `up` shortens on purpose, and a peer refuses their call if it would lose a part of that field.
    const declared = steps.flatMap(listFieldsThatUpShortens)
    return listLostParts(response.value, known)
      .filter(({ path }) => !path.some(key => declared.includes(String(key))))
      .slice(0, hiddenValuesPerQueryMax)
      .map(part => {
        const step = steps.findLast(
          (_, i) => !areEqualValues(valueAtPath(knownBefore[i], part.path), part.value)
        ) as DerivedUpgradeOrExtension
        return { ...part, query, whole: response.value, known, step }
      })
  }

  /** Converts the arguments or the result of a method through several upgrades. Returns `undefined` if one of the upgrades cannot convert the value. */
  async #convert(
    steps: readonly DerivedUpgradeOrExtension[],
    direction: ConverterDirection,
    part: 'args' | 'result',
    method: string,
    value: unknown
  ): Promise<{ readonly method: string; readonly value: unknown } | undefined> {
    let translated = { method, value }
    for (const step of direction === 'up' ? steps : steps.toReversed()) {
      const pair = findMethodPair(step, direction, translated.method)
      if (pair === undefined) return undefined
      try {
        const converted = await runConverter(step, pair[part][direction], translated.value, this.#init.object)
        translated = { method: direction === 'up' ? pair.new : pair.old, value: converted }
      } catch {
        // Ignore the error, because the value may be an invalid guess. If a converter throws for a valid value, the separate round-trip check
        // reports that.
        return undefined
      }
    }
    return translated
  }
}

/** Returns the new names of the fields that the changes of an upgrade name in `loses`. */
function listFieldsThatUpShortens({ derivation }: DerivedUpgradeOrExtension): string[] {
  return (derivation.declared?.changes ?? []).flatMap(({ loses = {}, renamed = {} }) =>
    typeof loses === 'string' ? [] : Object.keys(loses).map(field => renamed[field] ?? field)
  )
}

function listLostParts(value: unknown, known: unknown, path: NestedValue['path'] = []): readonly NestedValue[] {
  const below = ([key, each]: readonly [string | number, unknown]) =>
    listLostParts(each, valueAtPath(known, [key]), [...path, key])
  if (isPlainObject(value) && isPlainObject(known)) return Object.entries(value).flatMap(below)
  if (isList(value) && isList(known) && value.length === known.length) return [...value.entries()].flatMap(below)
  return value === undefined || areEqualValues(value, known) ? [] : [{ path, value }]
}

function isContainer(value: unknown): boolean {
  return isPlainObject(value) || isList(value)
}

function listRecords(args: ArgumentList): readonly NestedValue[] {
  return listNestedValues(args).filter(({ value }) => isPlainObject(value) && Object.keys(value).length > 0)
}

/** A record in the arguments of a command that may be the same as a record in the response of a query. */
interface RecordMatch {
  /** The record's path in the arguments. */
  readonly path: NestedValue['path']
  /** The record from the response, as an old client sees it. */
  readonly known: unknown
  /** The record from the response, as a new client sees it. */
  readonly whole: unknown
}

/** Pairs the records in some arguments with the records that enclose a hidden value. The two records of a pair share a field. */
function listRecordMatches(args: ArgumentList, hidden: HiddenValue): readonly RecordMatch[] {
  return listRecords(args).flatMap(({ path, value }) =>
    hidden.path
      .map((_, depth) => hidden.path.slice(0, depth))
      .map(above => ({ path, known: valueAtPath(hidden.known, above), whole: valueAtPath(hidden.whole, above) }))
      .filter(({ known }) => isPlainObject(known) && Object.keys(value as object).some(key => known[key] !== undefined))
  )
}

/** Lists what a new client would send instead of an old client's arguments. Empty if they do not write back the hidden value's record. */
function listCompletedArguments(args: ArgumentList, hidden: HiddenValue, accepts: ArgumentsPredicate): ArgumentList[] {
  return listRecordMatches(args, hidden)
    .filter(({ path, known }) => isWrittenBack(args, path, known, accepts))
    .map(({ path, known, whole }) => {
      // Add only what the old client cannot see. It may have left out other fields on purpose.
      const parts = listLostParts(whole, known, path).filter(part =>
        isContainer(valueAtPath(args, part.path.slice(0, -1)))
      )
      const completed = parts.reduce((each, part) => withValueAtPath(each, part.path, part.value), args)
      return accepts(completed)
        ? completed
        : parts.reduce((each, part) => withFieldsOf(each, part.path, part.value, accepts), args)
    })
}

/** Whether the argument at `path` agrees with a value from a response. Ignores each field that only one of them has, or whose types differ. */
function isWrittenBack(
  args: ArgumentList,
  path: NestedValue['path'],
  read: unknown,
  accepts: ArgumentsPredicate
): boolean {
  const given = valueAtPath(args, path)
  if (given === undefined || read === undefined || areEqualValues(given, read)) return true
  if (isList(given) && isList(read))
    return given.length === read.length && read.every((each, i) => isWrittenBack(args, [...path, i], each, accepts))
  if (isPlainObject(given) && isPlainObject(read))
    return Object.entries(read).every(([key, each]) => isWrittenBack(args, [...path, key], each, accepts))
  return !accepts(withValueAtPath(args, path, read))
}

/** Copies a value from a response into the argument at `path`. Leaves out the fields that the argument does not accept. */
function withFieldsOf(
  args: ArgumentList,
  path: NestedValue['path'],
  read: unknown,
  accepts: ArgumentsPredicate
): ArgumentList {
  const given = valueAtPath(args, path)
  const areRecords = isPlainObject(given) && isPlainObject(read)
  const replaced = withValueAtPath(args, path, areRecords ? { ...given, ...read } : read)
  if (accepts(replaced)) return replaced
  if (areRecords)
    return Object.entries(read).reduce((each, [key, field]) => withFieldsOf(each, [...path, key], field, accepts), args)
  if (!isList(given) || !isList(read)) return args
  const resized = withValueAtPath(
    args,
    path,
    read.map((_, i) => given[i] ?? given[0])
  )
  if (!accepts(resized)) return args
  return read.reduce<ArgumentList>((each, item, i) => withFieldsOf(each, [...path, i], item, accepts), resized)
}

/**
 * Builds the arguments with which an old client writes back the record that contains a hidden value. A contract does not say which argument
 * takes the record's id. So each string or number either stays, as a token must, or becomes a guess of that id.
 */
function withRecord(
  args: ArgumentList,
  hidden: HiddenValue,
  accepts: ArgumentsPredicate,
  random: Random
): ArgumentList | undefined {
  const matches = listRecordMatches(args, hidden)
  if (matches.length === 0) return undefined
  const ids = listPossibleIds(hidden)
  const withIds = replaceNestedValues(args, accepts, ({ path, value }) => {
    const fitting = typeof value === 'object' ? [] : ids.filter(each => typeof each.value === typeof value)
    if (fitting.length === 0 || random() < 0.4) return []
    const weigh = (id: NestedValue): number =>
      id.path.at(-1) === path.at(-1) ? 6 : /^\d+$|(id|key|slug)$/i.test(String(id.path.at(-1))) ? 4 : 1
    return [
      pickWeighted(
        fitting.map(id => [weigh(id), id.value] as const),
        random
      )
    ]
  })
  const { path, known } = pickRandom(matches, random)
  return withFieldsOf(withIds, path, known, accepts)
}

/** Lists the values that may identify a hidden value's record: the query's arguments, and the keys and fields of the enclosing values. */
function listPossibleIds({ query, known, path }: HiddenValue): readonly NestedValue[] {
  const nearby = path.flatMap((key, depth) => {
    const outer = valueAtPath(known, path.slice(0, depth))
    // A list may be a pair of a key and a record.
    const members = isPlainObject(outer) ? Object.entries(outer) : [[0, valueAtPath(outer, [0])] as const]
    return [{ path: [], value: key }, ...members.map(([name, value]) => ({ path: [name], value }))]
  })
  return [...listNestedValues(query.args), ...nearby]
}

/**
 * Whether a command has removed a value from the state. A value that is missing from a query's result may still be stored. For example, the
 * command may have added an equal record, which now appears in the result in place of the original.
 *
 * @param control the object after a new client has sent the whole record instead
 */
function hasStateLost(
  value: unknown,
  before: ReferenceObject,
  after: ReferenceObject,
  control: ReferenceObject
): boolean {
  const [written, complete] = [after.state.entries(), control.state.entries()]
  const hasOverwritten = [...before.state.entries()].some(([key, bytes]) =>
    [bytes, complete.get(key)].every(each => each === undefined || written.get(key)?.equals(each) !== true)
  )
  // The state has no copy if the class stores the value in another form, such as a code. A counter can also be a copy by chance.
  const copies = countStoredCopies(before, value)
  return hasOverwritten && (copies === 0 || countStoredCopies(after, value) < copies)
}

/** Counts the copies of a value in a state. Quotes are ignored, because JSON stores a date as a string. */
function countStoredCopies({ state }: ReferenceObject, value: unknown): number {
  const toText = (each: unknown): string => formatValueInFull(each).replaceAll('"', '')
  const wanted = toText(value)
  return listNestedValues([...state.entries().values()].map(decodeStoredValue)).filter(
    part => toText(part.value) === wanted
  ).length
}

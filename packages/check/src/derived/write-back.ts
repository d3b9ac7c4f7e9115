// Finds old clients that erase a new field by writing back a record that they have read.
//
// An old client may also delete or change data on purpose. So a command counts as an erasure only if all these conditions hold:
//
// 1. Its arguments contain a record exactly as a query shows it to old clients.
// 2. Afterwards, that query and the state have lost a value that old clients cannot see.
// 3. The value would have stayed if a new client had sent the whole record.

import {
  isList,
  isPlainObject,
  listNestedValues,
  valueAtPath,
  withValueAtPath,
  type ArgumentList,
  type NestedValue
} from '../arguments/nested-values.js'
import type { MethodCallPool } from '../arguments/call-pools.js'
import { createViolationError } from '../violation.js'
import { areEqualValues, formatValueInFull, formatValueShort } from '../plain-values.js'
import { pickRandom, type Random } from '../random.js'
import { formatCheckedCall, type CheckedCall } from '../reference/calls.js'
import { decodeStoredValue } from '../reference/memory-state.js'
import { isErrorResponse, type ReferenceObject, type TestRequestContext } from '../reference/reference-object.js'
import type { DerivedUpgradeOrExtension } from '../versions.js'
import { findMethodPair, type ConverterDirection } from './round-trip.js'

/** A value that the running class returns, but that old clients cannot see. */
interface HiddenValue extends NestedValue {
  readonly query: CheckedCall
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
    const { steps, object, moment } = this.#init
    const pools = commands.filter(({ calls }) => calls.some(({ args }) => listRecords(args).length > 0))
    const hiddenValues = pools.length === 0 ? [] : await this.#listHidden()
    for (let i = 0; i < attemptsMax && hiddenValues.length > 0; i++) {
      const [pool, hidden] = [pickRandom(pools, random), pickRandom(hiddenValues, random)]
      const call = sample(pool)
      const next = convertAcrossUpgrades(steps, 'up', 'args', call.method, call.args)
      const filled = next && withRecord(next.value as ArgumentList, hidden, random)
      if (next === undefined || filled === undefined) continue
      const args = convertAcrossUpgrades(steps, 'down', 'args', next.method, filled)?.value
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
    if (listRecords(call.args).length === 0) return
    const { steps } = this.#init
    for (const hidden of await this.#listHidden()) {
      if (!(await this.#isErasedByCall(call, hidden, after))) continue
      const { step, path, query, value } = hidden
      const field = path.findLast(key => typeof key === 'string')
      const method = convertAcrossUpgrades(
        steps.slice(0, steps.indexOf(step)),
        'up',
        'args',
        call.method,
        call.args
      )?.method
      const remedy = step.isExtension
        ? `Let ${method} of the class keep the stored \`${field}\` if its argument has none`
        : `Write \`past.${method}\` of version ${step.version} by hand, so that it merges the record with the stored one`
      throw createViolationError(
        'erasure',
        `an old client erases the field \`${field}\` when it writes back a record with v${call.version}.${call.method}. ${remedy}`,
        {
          expected: `${formatValueShort(value)} in ${formatCheckedCall(query)}`,
          actual: formatValueShort(await this.#queryHiddenValue(hidden, after))
        }
      )
    }
  }

  async #isErasedByCall(call: CheckedCall, hidden: HiddenValue, after: ReferenceObject): Promise<boolean> {
    const { steps, object, moment } = this.#init
    const next = convertAcrossUpgrades(steps, 'up', 'args', call.method, call.args)
    const whole = next && withHiddenValue(next.value as ArgumentList, hidden)
    if (next === undefined || whole === undefined) return false
    if (areEqualValues(await this.#queryHiddenValue(hidden, after), hidden.value)) return false
    const control = object.copy()
    if (isErrorResponse(await control.call(next.method, whole, moment))) return false
    if (!areEqualValues(await this.#queryHiddenValue(hidden, control), hidden.value)) return false
    // Also check the stored state, because a value that is missing from the query's result may still be stored. For example, the command
    // may have added an equal record, which now appears in the result in place of the original.
    return countStoredCopies(after, hidden.value) < countStoredCopies(object, hidden.value)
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
    const knownBefore = steps.map((_, i) => {
      const old = convertAcrossUpgrades(steps.slice(i), 'down', 'result', query.method, response.value)
      return old && convertAcrossUpgrades(steps.slice(i), 'up', 'result', old.method, old.value)?.value
    })
    const [known] = knownBefore
    if (known === undefined) return []
    return listLostParts(response.value, known)
      .slice(0, hiddenValuesPerQueryMax)
      .map(part => {
        const step = steps.findLast(
          (_, i) => !areEqualValues(valueAtPath(knownBefore[i], part.path), part.value)
        ) as DerivedUpgradeOrExtension
        return { ...part, query, known, step }
      })
  }
}

/** Converts the arguments or the result of a method through several upgrades. Returns `undefined` if one of the upgrades cannot convert the value. */
function convertAcrossUpgrades(
  steps: readonly DerivedUpgradeOrExtension[],
  direction: ConverterDirection,
  part: 'args' | 'result',
  method: string,
  value: unknown
): { readonly method: string; readonly value: unknown } | undefined {
  let translated = { method, value }
  for (const step of direction === 'up' ? steps : steps.toReversed()) {
    const pair = findMethodPair(step, direction, translated.method)
    if (pair === undefined) return undefined
    try {
      translated = { method: direction === 'up' ? pair.new : pair.old, value: pair[part][direction](translated.value) }
    } catch {
      // Ignore the error, because the value may be an invalid guess. If a converter throws for a valid value, the separate round-trip check
      // reports that.
      return undefined
    }
  }
  return translated
}

function listLostParts(value: unknown, known: unknown, path: NestedValue['path'] = []): readonly NestedValue[] {
  const below = ([key, each]: readonly [string | number, unknown]) =>
    listLostParts(each, valueAtPath(known, [key]), [...path, key])
  if (isPlainObject(value) && isPlainObject(known)) return Object.entries(value).flatMap(below)
  if (isList(value) && isList(known) && value.length === known.length) return [...value.entries()].flatMap(below)
  return value === undefined || areEqualValues(value, known) ? [] : [{ path, value }]
}

function listRecords(args: ArgumentList): readonly NestedValue[] {
  return listNestedValues(args).filter(({ value }) => isPlainObject(value) && Object.keys(value).length > 0)
}

/**
 * Lists the records that contain a value that old clients cannot see, from the outermost to the innermost. Each record is returned as an
 * old client sees it. Its `path` leads from the record to the hidden value.
 */
function listEnclosingRecords({ known, path }: HiddenValue): readonly NestedValue[] {
  return path
    .map((_, depth) => ({ value: valueAtPath(known, path.slice(0, depth)), path: path.slice(depth) }))
    .filter(({ value }) => isPlainObject(value))
}

/**
 * Inserts a value that old clients cannot see into an old client's arguments. The result is what a new client would send. Returns
 * `undefined` if the arguments do not contain the record to which the value belongs.
 */
function withHiddenValue(args: ArgumentList, hidden: HiddenValue): ArgumentList | undefined {
  for (const { path, value } of listRecords(args)) {
    const fields = Object.entries(value as object)
    const owner = listEnclosingRecords(hidden).find(each =>
      fields.every(([key, field]) => areEqualValues(field, valueAtPath(each.value, [key])))
    )
    if (owner !== undefined) return withValueAtPath(args, [...path, ...owner.path], hidden.value)
  }
  return undefined
}

/**
 * Builds the arguments with which an old client writes back a record that it has read. The record is the one that contains the value
 * `hidden`, which old clients cannot see. Other arguments may be set to a guess of the record's id. The guesses come from the record's
 * fields, and from the arguments of the query that returned the record.
 */
function withRecord(args: ArgumentList, hidden: HiddenValue, random: Random): ArgumentList | undefined {
  const fitting = listRecords(args).flatMap(({ path, value }) =>
    listEnclosingRecords(hidden)
      .filter(owner => Object.keys(value as object).some(key => valueAtPath(owner.value, [key]) !== undefined))
      .map(owner => ({ path, value: owner.value }))
  )
  if (fitting.length === 0) return undefined
  const record = pickRandom(fitting, random)
  const ids = listNestedValues([hidden.query.args, record.value]).map(({ value }) => value)
  let filled = args
  for (const { path, value } of listNestedValues(args)) {
    const id = random() < 0.6 ? valueAtPath(hidden.query.args, path) : pickRandom(ids, random)
    if (typeof value !== 'object' && typeof id === typeof value) filled = withValueAtPath(filled, path, id)
  }
  return withValueAtPath(filled, record.path, record.value)
}

/** Counts the copies of a value in a state. Quotes are ignored, because JSON stores a date as a string. */
function countStoredCopies({ state }: ReferenceObject, value: unknown): number {
  const toText = (each: unknown): string => formatValueInFull(each).replaceAll('"', '')
  const wanted = toText(value)
  return listNestedValues([...state.entries().values()].map(decodeStoredValue)).filter(
    part => toText(part.value) === wanted
  ).length
}

// Finds old clients that erase a new field by writing back a record that they have read.
//
// An old client may also delete or change data on purpose. So a command counts only if all of this holds:
//
// 1. Its arguments contain a record exactly as a query shows it to old clients.
// 2. Afterwards, that query and the state have lost a value that old clients cannot see.
// 3. The value would have stayed if a new client had sent the whole record.

import { isList, isPlainObject, partAt, partsOf, withPart, type Arguments, type Part } from '../arguments/parts.js'
import type { MethodPool } from '../arguments/pools.js'
import { flawed } from '../flaw.js'
import { areEqual, show, showWhole } from '../plain-values.js'
import { pick, type Random } from '../random.js'
import { nameOf, type Call } from '../reference/calls.js'
import { valueOf } from '../reference/memory-state.js'
import { isError, type ReferenceObject, type RequestMoment } from '../reference/reference-object.js'
import type { DerivedStep } from '../versions.js'
import { findPair, type Direction } from './round-trip.js'

/** A value in an answer of the running class that old clients cannot see. */
interface HiddenValue extends Part {
  readonly query: Call
  /** The whole answer as an old client knows it, in the new types. */
  readonly known: unknown
  /** The upgrade whose `down` drops the value. */
  readonly step: DerivedStep
}

interface WriteBackInit {
  /** The upgrades from the old client's version to the running one, oldest first. */
  readonly steps: readonly DerivedStep[]
  /** The running class, with the state before the command. */
  readonly object: ReferenceObject
  /** Queries of the running version. */
  readonly queries: readonly Call[]
  readonly moment: RequestMoment
}

const attemptsMax = 24
/** A large state can have thousands of hidden values, and they are all alike. */
const hiddenValuesPerQueryMax = 8

/** Examines the commands of one old version, in one state. */
export class WriteBack {
  readonly #init: WriteBackInit
  #hidden: Promise<readonly HiddenValue[]> | undefined

  constructor(init: WriteBackInit) {
    this.#init = init
  }

  /** Searches for an old command that would erase a value unless its `past` method merges. */
  async findCall(
    commands: readonly MethodPool[],
    sample: (pool: MethodPool) => Call,
    random: Random
  ): Promise<Call | undefined> {
    const { steps, object, moment } = this.#init
    const pools = commands.filter(({ calls }) => calls.some(({ args }) => listRecords(args).length > 0))
    const hiddenValues = pools.length === 0 ? [] : await this.#listHidden()
    for (let i = 0; i < attemptsMax && hiddenValues.length > 0; i++) {
      const [pool, hidden] = [pick(pools, random), pick(hiddenValues, random)]
      const call = sample(pool)
      const next = translate(steps, 'up', 'args', call.method, call.args)
      const filled = next && withRecord(next.value as Arguments, hidden, random)
      if (next === undefined || filled === undefined) continue
      const args = translate(steps, 'down', 'args', next.method, filled)?.value
      if (!isList(args) || !pool.accepts(args)) continue
      const after = object.copy()
      await after.call(next.method, filled, moment)
      if (await this.#erases({ ...call, args }, hidden, after)) return { ...call, args }
    }
    return undefined
  }

  /** @param after the running class, with the real state after the command @throws Flawed */
  async assertNothingErased(call: Call, after: ReferenceObject): Promise<void> {
    if (listRecords(call.args).length === 0) return
    const { steps } = this.#init
    for (const hidden of await this.#listHidden()) {
      if (!(await this.#erases(call, hidden, after))) continue
      const { step, path, query, value } = hidden
      const field = path.findLast(key => typeof key === 'string')
      const method = translate(steps.slice(0, steps.indexOf(step)), 'up', 'args', call.method, call.args)?.method
      const remedy = step.isExtension
        ? `Let ${method} of the class keep the stored \`${field}\` if its argument has none`
        : `Write \`past.${method}\` of version ${step.version} by hand, so that it merges the record with the stored one`
      throw flawed(
        'erasure',
        `an old client erases the field \`${field}\` when it writes back a record with v${call.version}.${call.method}. ${remedy}`,
        { expected: `${show(value)} in ${nameOf(query)}`, actual: show(await this.#askFor(hidden, after)) }
      )
    }
  }

  async #erases(call: Call, hidden: HiddenValue, after: ReferenceObject): Promise<boolean> {
    const { steps, object, moment } = this.#init
    const next = translate(steps, 'up', 'args', call.method, call.args)
    const whole = next && withHiddenValue(next.value as Arguments, hidden)
    if (next === undefined || whole === undefined) return false
    if (areEqual(await this.#askFor(hidden, after), hidden.value)) return false
    const control = object.copy()
    if (isError(await control.call(next.method, whole, moment))) return false
    if (!areEqual(await this.#askFor(hidden, control), hidden.value)) return false
    // A command that adds an equal record can push the original out of an answer, but not out of the state.
    return countStored(after, hidden.value) < countStored(object, hidden.value)
  }

  async #askFor({ query, path }: HiddenValue, object: ReferenceObject): Promise<unknown> {
    const answer = await object.call(query.method, query.args, this.#init.moment)
    return isError(answer) ? undefined : partAt(answer.value, path)
  }

  #listHidden(): Promise<readonly HiddenValue[]> {
    return (this.#hidden ??= Promise.all(this.#init.queries.map(each => this.#findHidden(each))).then(all =>
      all.flat()
    ))
  }

  async #findHidden(query: Call): Promise<readonly HiddenValue[]> {
    const { steps, object, moment } = this.#init
    const answer = await object.call(query.method, query.args, moment)
    if (isError(answer)) return []
    const knownBefore = steps.map((_, i) => {
      const old = translate(steps.slice(i), 'down', 'result', query.method, answer.value)
      return old && translate(steps.slice(i), 'up', 'result', old.method, old.value)?.value
    })
    const [known] = knownBefore
    if (known === undefined) return []
    return listLostParts(answer.value, known)
      .slice(0, hiddenValuesPerQueryMax)
      .map(part => {
        const step = steps.findLast((_, i) => !areEqual(partAt(knownBefore[i], part.path), part.value)) as DerivedStep
        return { ...part, query, known, step }
      })
  }
}

/** Converts the arguments or the result of a method through several upgrades. Returns `undefined` if one of them cannot. */
function translate(
  steps: readonly DerivedStep[],
  direction: Direction,
  part: 'args' | 'result',
  method: string,
  value: unknown
): { readonly method: string; readonly value: unknown } | undefined {
  let translated = { method, value }
  for (const step of direction === 'up' ? steps : steps.toReversed()) {
    const pair = findPair(step, direction, translated.method)
    if (pair === undefined) return undefined
    try {
      translated = { method: direction === 'up' ? pair.new : pair.old, value: pair[part][direction](translated.value) }
    } catch {
      // The value may be a wrong guess. The round trips report a converter that throws for a valid value.
      return undefined
    }
  }
  return translated
}

function listLostParts(value: unknown, known: unknown, path: Part['path'] = []): readonly Part[] {
  const below = ([key, each]: readonly [string | number, unknown]) =>
    listLostParts(each, partAt(known, [key]), [...path, key])
  if (isPlainObject(value) && isPlainObject(known)) return Object.entries(value).flatMap(below)
  if (isList(value) && isList(known) && value.length === known.length) return [...value.entries()].flatMap(below)
  return value === undefined || areEqual(value, known) ? [] : [{ path, value }]
}

function listRecords(args: Arguments): readonly Part[] {
  return partsOf(args).filter(({ value }) => isPlainObject(value) && Object.keys(value).length > 0)
}

/** Lists the records that contain a hidden value, as an old client knows them. Each path leads from its record to that value. */
function listOwners({ known, path }: HiddenValue): readonly Part[] {
  return path
    .map((_, depth) => ({ value: partAt(known, path.slice(0, depth)), path: path.slice(depth) }))
    .filter(({ value }) => isPlainObject(value))
}

/** If the arguments contain the record of a hidden value, returns the arguments that a new client would send. */
function withHiddenValue(args: Arguments, hidden: HiddenValue): Arguments | undefined {
  for (const { path, value } of listRecords(args)) {
    const fields = Object.entries(value as object)
    const owner = listOwners(hidden).find(each =>
      fields.every(([key, field]) => areEqual(field, partAt(each.value, [key])))
    )
    if (owner !== undefined) return withPart(args, [...path, ...owner.path], hidden.value)
  }
  return undefined
}

/** Puts the record of a hidden value into arguments. Other arguments may get its id, which is a field or an argument of the query. */
function withRecord(args: Arguments, hidden: HiddenValue, random: Random): Arguments | undefined {
  const fitting = listRecords(args).flatMap(({ path, value }) =>
    listOwners(hidden)
      .filter(owner => Object.keys(value as object).some(key => partAt(owner.value, [key]) !== undefined))
      .map(owner => ({ path, value: owner.value }))
  )
  if (fitting.length === 0) return undefined
  const record = pick(fitting, random)
  const ids = partsOf([hidden.query.args, record.value]).map(({ value }) => value)
  let filled = args
  for (const { path, value } of partsOf(args)) {
    const id = random() < 0.6 ? partAt(hidden.query.args, path) : pick(ids, random)
    if (typeof value !== 'object' && typeof id === typeof value) filled = withPart(filled, path, id)
  }
  return withPart(filled, record.path, record.value)
}

/** Counts the copies of a value in a state. Quotes are ignored, because JSON stores a date as a text. */
function countStored({ state }: ReferenceObject, value: unknown): number {
  const toText = (each: unknown): string => showWhole(each).replaceAll('"', '')
  const wanted = toText(value)
  return partsOf([...state.entries().values()].map(valueOf)).filter(part => toText(part.value) === wanted).length
}

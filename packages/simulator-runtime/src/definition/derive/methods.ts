// Pairs the methods of two contracts, and derives the simulation objects from the methods' converters. These simulation objects are
// `direct`: each receives only the calls to its own version.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Contract } from '../../contract/contract.js'
import { Disallowed } from '../call-refusal.js'
import type { Convert, MethodsByHand } from '../change.js'
import type { SimulationContext } from '../context.js'
import type { SimulationDefinition } from '../simulation.js'
import { convertWithLookups, type QueryRunner } from './lookups.js'
import { identityConverter, type ConversionDirection, type ConverterPair } from './converters.js'
import {
  compareTopLevelTypes,
  type ContractDifference,
  type ContractTypeComparison,
  type TopLevelTypePair
} from './differences.js'
import { type OldAndNew, resolveNameInNewVersion, type ShapeLink, type ShapeLinker } from './link.js'
import type { ArgumentComparison } from './losses.js'
import { inspectContract, type ContractShape } from './shapes/inspect.js'
import type { ValidatorShape } from './shapes/shape.js'
import {
  andThen,
  createValidatorWithoutTransforms,
  findPathOfLostArrayItem,
  formatFirstIssue,
  type MaybePromise
} from './values.js'

type Role = 'past' | 'future'
type Validator = StandardSchemaV1['~standard']
type Inputs = ReadonlyMap<string, Validator>
type Arguments = readonly unknown[]

/** The author's options for the methods of a derived upgrade: renames, and methods written by hand. */
export interface DerivedMethodOptions extends Partial<Record<Role, MethodsByHand<Contract, Contract>>> {
  /** The new name of each renamed method, by its old name. */
  readonly renamed?: Readonly<Record<string, string>>
}

/**
 * A method that both versions have, with its old and its new name. `T` is the type of `args` and `result`. It is either a pair of the old
 * and the new type, or the converters that were compiled from such a pair.
 */
export interface MethodPair<T = ConverterPair> extends OldAndNew<string> {
  /** A bundle of Instar 0.5.0 lacks the comparison. */
  readonly args: T extends ConverterPair ? T & ArgumentComparison : T
  readonly result: T
  readonly byHand: Readonly<Record<Role, boolean>>
  readonly isTopic?: true
}

/**
 * Pairs the methods of two contracts, and compares them. Skips a method for which the author has written both the past and the future
 * simulation by hand.
 */
export function pairContractMethods(
  contracts: OldAndNew<ContractShape>,
  linker: ShapeLinker,
  { renamed = {}, past = {}, future = {} }: DerivedMethodOptions = {}
): ContractTypeComparison & { readonly methods: Array<MethodPair<ShapeLink>> } {
  const methods: Array<MethodPair<ShapeLink>> = []
  const differences: ContractDifference[] = []
  const unpaired = new Map(Object.entries(contracts.new))
  for (const [name, old] of Object.entries(contracts.old)) {
    const newName = resolveNameInNewVersion(renamed, name) ?? ''
    const next = unpaired.get(newName)
    unpaired.delete(newName)
    const byHand = { past: Object.hasOwn(past, name), future: Object.hasOwn(future, newName) }
    if (byHand.past && (byHand.future || next === undefined)) continue
    const differs = (what: string, stub: string) => differences.push({ path: name, what, stub, isUncertain: false })
    const byHandStub = `past: { ${name}: (args, ctx) => … }`
    if (next === undefined)
      differs('is gone', `renamed: { ${name}: '…' }, or ${byHandStub}, or past: { ${name}: 'the reason to refuse it' }`)
    else if (next.kind !== old.kind)
      differs(`was a ${old.kind} and is a ${next.kind}`, `${byHandStub}, future: { ${newName}: (args, ctx) => … }`)
    else {
      const [args, result] = [linker.link(old.input, next.input), linker.link(old.output, next.output)]
      methods.push({ old: name, new: newName, args, result, byHand, ...(old.isTopic && { isTopic: true }) })
    }
  }
  const types = compareTopLevelTypes(listTopLevelTypes(methods), linker.changes)
  return {
    methods,
    additions: [...[...unpaired.keys()].map(name => `the method ${name}`), ...types.additions],
    differences: [...differences, ...types.differences]
  }
}

/** Lists the arguments and the result of each method. */
export function listTopLevelTypes(methods: ReadonlyArray<MethodPair<ShapeLink>>): TopLevelTypePair[] {
  return methods.flatMap(({ old: name, args, result }): TopLevelTypePair[] => [
    { name, link: args, role: 'arguments' },
    { name, link: result, role: 'result' }
  ])
}

const roles = {
  past: { served: 'old', delegate: 'new', inward: 'up', outward: 'down' },
  future: { served: 'new', delegate: 'old', inward: 'down', outward: 'up' }
} as const

/**
 * Builds the past or the future simulation object. It refuses each method that has no counterpart in the other contract and is not written
 * by hand.
 */
export function deriveSimulationObject(
  role: Role,
  methods: readonly MethodPair[],
  inputs: OldAndNew<Inputs>,
  {
    convert,
    assertLookup,
    [role]: given = {}
  }: DerivedMethodOptions & { readonly convert: Convert; readonly assertLookup: (method: string) => void }
): SimulationDefinition {
  class Derived {
    constructor(readonly ctx: SimulationContext<Contract>) {}
  }
  const { served } = roles[role]
  const disallow: Record<string, string> = {}
  for (const name of inputs[served].keys()) {
    const pair = methods.find(each => each[served] === name)
    const method = Object.hasOwn(given, name) ? given[name] : pair && deriveMethod(role, pair, inputs, assertLookup)
    if (typeof method !== 'function') disallow[name] = method ?? `${formatRejectionPrefix(role)} lacks this method`
    else
      Object.defineProperty(Derived.prototype, name, {
        writable: true,
        value(this: Derived, ...args: unknown[]) {
          return method(args, this.ctx, convert)
        }
      })
  }
  return { model: 'direct', implementation: Derived, disallow, inputs: inputs[served] }
}

/** Returns the argument validator of each method, changed so that it does not apply transforms. */
export function collectArgumentValidators(contract: Contract): Inputs {
  const shapes = inspectContract(contract)
  return new Map(
    Object.entries(contract.methods).map(([name, { input }]) => [
      name,
      createValidatorWithoutTransforms(input, shapes[name]?.input as ValidatorShape)
    ])
  )
}

function formatRejectionPrefix(role: Role): string {
  return role === 'past' ? 'this peer has upgraded, and the new version' : 'this peer still runs the old version, which'
}

function deriveMethod(role: Role, pair: MethodPair, inputs: OldAndNew<Inputs>, assertLookup: (method: string) => void) {
  const { delegate, outward } = roles[role]
  const [name, convertResult] = [pair[delegate], pair.result[outward]]
  const convertArguments = createArgumentConverter(role, pair, inputs)
  return (args: Arguments, ctx: SimulationContext<Contract>): unknown => {
    const runQuery: QueryRunner = (method, given) => {
      assertLookup(method)
      return ctx.delegate[method]?.(...given)
    }
    return andThen(convertArguments(args, runQuery), converted => {
      const result = ctx.delegate[name]?.(...converted)
      if (convertResult === identityConverter) return result
      return result?.then(value => convertWithLookups(() => convertResult(value), runQuery))
    })
  }
}

/**
 * Returns a function that refuses a lookup, unless both versions have that query with the same name and types. A converter runs at peers of
 * either version, and must get the same result at both.
 */
export function createLookupGuard(old: Contract, methods: readonly MethodPair[]): (method: string) => void {
  const isUnchanged = ({ old: name, new: newName, args, result }: MethodPair): boolean =>
    name === newName &&
    old.methods[name]?.kind === 'query' &&
    [args, result].every(each => each.up === identityConverter)
  const allowed = new Set(methods.filter(isUnchanged).map(each => each.old))
  return method => {
    if (!allowed.has(method))
      throw new TypeError(
        `a converter looks up ${method}, which must be a query that both versions have with the same types`
      )
  }
}

/** Converts a call to another contract. It returns `undefined` or throws if that contract cannot express the call. */
export type CallConverter = (method: string, args: unknown) => Promise<{ method: string; args: Arguments } | undefined>

/**
 * Returns the function that converts a call as the past or the future simulation object would, but without running it.
 * @param isStored whether the call is a timer, a queued call or a dead letter. No caller can correct it, so a declared loss applies to it
 */
export function createCallConverter(
  role: Role,
  methods: readonly MethodPair[],
  inputs: OldAndNew<Inputs>,
  isStored = false
): CallConverter {
  const { served, delegate } = roles[role]
  return async (method, args) => {
    const pair = methods.find(each => each[served] === method && !each.byHand[role])
    const valid = await inputs[served].get(method)?.validate(args)
    if (pair === undefined || valid === undefined || valid.issues !== undefined) return undefined
    const refuseLookup = (query: string): never => {
      throw new Disallowed(`a waiting call cannot look up ${query}`)
    }
    const convertArguments = createArgumentConverter(role, pair, inputs, isStored)
    return { method: pair[delegate], args: await convertArguments(valid.value as Arguments, refuseLookup) }
  }
}

/**
 * Returns a function that converts a call's validated arguments to the other version's types. That function throws `Disallowed` if the
 * conversion would lose part of the arguments (R8).
 */
function createArgumentConverter(role: Role, pair: MethodPair, inputs: OldAndNew<Inputs>, isStored = false) {
  const { served, delegate, inward, outward } = roles[role]
  const [own, other] = [served, delegate].map(side => inputs[side].get(pair[side])) as [Validator, Validator]

  const comparison: Partial<ArgumentComparison> = pair.args
  // The sender of a message gets no response, and no later version could take the message instead. So it loses what stored data loses.
  const findLoss =
    (pair.isTopic || isStored ? comparison.findUndeclaredLoss : comparison.findLoss) ?? findPathOfLostArrayItem

  // Compares the arguments with the result of converting them and back. A lost value is always a difference. An added value is a difference
  // only if the caller uses the new version. For a caller of the old version, added values are fine, because the upgrade adds the same
  // values to old stored entries.
  const findDifference = (args: Arguments, returned: Arguments): string | undefined =>
    role === 'past'
      ? findLoss(args, returned)
      : (findPathOfLostArrayItem(args, returned) ?? findPathOfLostArrayItem(returned, args))

  function assertRoundTrip(args: Arguments, returned: Arguments): MaybePromise<void> {
    if (findDifference(args, returned) === undefined) return
    // The difference may be harmless: converting the arguments and back can drop a value that equals its default. So let the validator fill
    // in the defaults, and compare again.
    return andThen(own.validate(returned), valid =>
      assertNoLoss(findDifference(args, valid.issues ? returned : (valid.value as Arguments)))
    )
  }

  function assertNoLoss(path: string | undefined): void {
    if (path !== undefined)
      throw new Disallowed(
        `${formatRejectionPrefix(role)} cannot keep the value of ${pair.isTopic ? `message${path.slice('[0]'.length)}` : `arguments${path}`}`
      )
  }

  const findDroppedPart = role === 'future' ? pair.args.findDroppedPart : undefined

  return (args: Arguments, runQuery: QueryRunner): MaybePromise<Arguments> => {
    const convert = (direction: ConversionDirection, given: Arguments): MaybePromise<Arguments> =>
      convertWithLookups(() => pair.args[direction](given) as Arguments, runQuery)
    return andThen(
      andThen(convert(inward, args), inner => other.validate(inner)),
      valid => {
        if (valid.issues)
          throw new Disallowed(
            `${formatRejectionPrefix(role)} refuses the ${pair.isTopic ? 'message' : 'arguments'} (${formatFirstIssue(valid.issues)})`
          )
        const converted = valid.value as Arguments
        const checked = andThen(convert(outward, converted), returned => assertRoundTrip(args, returned))
        if (findDroppedPart === undefined) return andThen(checked, () => converted)
        const dropped = andThen(checked, () => findDroppedPart(converted))
        return andThen(andThen(dropped, assertNoLoss), () => converted)
      }
    )
  }
}

// Pairs the methods of two contracts, and derives the direct simulation objects from their converters.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Contract } from '../contract/contract.js'
import { Disallowed } from '../definition/call-refusal.js'
import type { Convert, MethodsByHand } from '../definition/change.js'
import type { SimulationContext } from '../definition/context.js'
import type { SimulationDefinition } from '../definition/define-upgrade.js'
import { unchanged, type Conversion } from './converters.js'
import { compareRoots, type Comparison, type Difference, type Root } from './differences.js'
import { findNewName, type Link, type Linker, type Pair } from './link.js'
import { inspectContract, type ContractShape } from './shapes/inspect.js'
import type { Shape } from './shapes/shape.js'
import { andThen, findLostItem, issueWords, withoutTransforms, type MaybePromise } from './values.js'

type Role = 'past' | 'future'
type Validator = StandardSchemaV1['~standard']
type Arguments = readonly unknown[]

/** What the author says about methods. */
export interface MethodOptions extends Partial<Record<Role, MethodsByHand<Contract, Contract>>> {
  /** The new name of each renamed method, by its old name. */
  readonly renamed?: Readonly<Record<string, string>>
}

/** The old and the new name of a method, with the links or converters of its types. */
export interface MethodPair<T = Conversion> extends Pair<string> {
  readonly args: T
  readonly result: T
  readonly byHand: Readonly<Record<Role, boolean>>
}

/** Pairs the methods of two contracts, and compares them. A method that is written by hand for both versions is not compared. */
export function linkMethods(
  contracts: Pair<ContractShape>,
  linker: Linker,
  { renamed = {}, past = {}, future = {} }: MethodOptions = {}
): Comparison & { readonly methods: Array<MethodPair<Link>> } {
  const methods: Array<MethodPair<Link>> = []
  const differences: Difference[] = []
  const unpaired = new Map(Object.entries(contracts.new))
  for (const [name, old] of Object.entries(contracts.old)) {
    const newName = findNewName(renamed, name) ?? ''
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
      methods.push({ old: name, new: newName, args, result, byHand })
    }
  }
  const roots = methods.flatMap(({ old: name, args, result }): Root[] => [
    { name, link: args, role: 'arguments' },
    { name, link: result, role: 'result' }
  ])
  const types = compareRoots(roots, linker.changes)
  return {
    methods,
    additions: [...[...unpaired.keys()].map(name => `the method ${name}`), ...types.additions],
    differences: [...differences, ...types.differences]
  }
}

const roles = {
  past: { served: 'old', delegate: 'new', inward: 'up', outward: 'down' },
  future: { served: 'new', delegate: 'old', inward: 'down', outward: 'up' }
} as const

/** Returns the simulation object of one role. It refuses each method that has neither a partner nor code by hand. */
export function deriveSimulation(
  role: Role,
  contracts: Pair<Contract>,
  methods: readonly MethodPair[],
  { convert, [role]: given = {} }: MethodOptions & { readonly convert: Convert }
): SimulationDefinition {
  class Derived {
    constructor(readonly ctx: SimulationContext<Contract>) {}
  }
  const { served, delegate } = roles[role]
  const [inputs, delegateInputs] = [listInputs(contracts[served]), listInputs(contracts[delegate])]
  const disallow: Record<string, string> = {}
  for (const [name, own] of inputs) {
    const pair = methods.find(each => each[served] === name)
    const method = Object.hasOwn(given, name)
      ? given[name]
      : pair && deriveMethod(role, pair, own, delegateInputs.get(pair[delegate]) as Validator)
    if (typeof method !== 'function') disallow[name] = method ?? `${refusalStart(role)} lacks this method`
    else
      Object.defineProperty(Derived.prototype, name, {
        writable: true,
        value(this: Derived, ...args: unknown[]) {
          return method(args, this.ctx, convert)
        }
      })
  }
  return { model: 'direct', implementation: Derived, disallow, inputs }
}

/** Returns the validator of the arguments of each method, without its transforms. */
export function listInputs(contract: Contract): Map<string, Validator> {
  const shapes = inspectContract(contract)
  return new Map(
    Object.entries(contract.methods).map(([name, { input }]) => [
      name,
      withoutTransforms(input, shapes[name]?.input as Shape)
    ])
  )
}

function refusalStart(role: Role): string {
  return role === 'past' ? 'this peer has upgraded, and the new version' : 'this peer still runs the old version, which'
}

/** @param own validates the caller's arguments @param other validates the delegate's arguments */
function deriveMethod(role: Role, pair: MethodPair, own: Validator, other: Validator) {
  const { delegate, inward, outward } = roles[role]
  const [name, convertResult] = [pair[delegate], pair.result[outward]]

  function convertArguments(args: Arguments): MaybePromise<Arguments> {
    return andThen(other.validate(pair.args[inward](args)), valid => {
      if (valid.issues)
        throw new Disallowed(`${refusalStart(role)} refuses the arguments (${issueWords(valid.issues)})`)
      return andThen(
        assertRoundTrip(args, pair.args[outward](valid.value) as Arguments),
        () => valid.value as Arguments
      )
    })
  }

  // R8: the delegate must get all that the caller has given.
  function assertRoundTrip(args: Arguments, returned: Arguments): MaybePromise<void> {
    if (findLostItem(args, returned) === undefined) return
    // The missing part may be a default, which the validator fills in again.
    return andThen(own.validate(returned), valid => {
      const lost = findLostItem(args, valid.issues ? returned : (valid.value as Arguments))
      if (lost !== undefined) throw new Disallowed(`${refusalStart(role)} cannot keep the value of arguments${lost}`)
    })
  }

  return (args: Arguments, ctx: SimulationContext<Contract>): unknown =>
    andThen(convertArguments(args), converted => {
      const result = ctx.delegate[name]?.(...converted)
      return convertResult === unchanged ? result : result?.then(convertResult)
    })
}

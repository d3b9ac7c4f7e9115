import type { StandardSchemaV1 } from '@standard-schema/spec'
import type * as fc from 'fast-check'
import type { ArgumentsOf } from '@instar/simulator-runtime/internal'
import type { Contract, UpgradeDefinition, CommandNames, ReadOnlyStateView, StateView } from '@instar/simulator-runtime'
import type { NetworkSpecification } from './network-specification.js'

// oxlint-disable-next-line typescript/no-explicit-any -- each lens gives this parameter its own type
type UntypedCollections = any

/**
 * Converts between the stored state of a class and a plain value. The value must capture all data that callers can observe.
 * To use `collections`, give that parameter the type `CollectionsOf<typeof collections>`.
 */
export interface Lens<T> {
  /** Reads a complete state as a plain value. */
  readonly read: (state: ReadOnlyStateView, collections?: UntypedCollections) => T | Promise<T>
  /** Writes a value into an empty state. */
  readonly write: (value: T, state: StateView, collections?: UntypedCollections) => void | Promise<void>
}

type ArgumentsGiven<C extends Contract, M extends keyof C['methods']> = ArgumentsOf<
  StandardSchemaV1.InferInput<C['methods'][M]['input']>
>

/**
 * Describes a command that ran at one version. The specification's `shadows` function for the command receives this description, and
 * applies the command's effect to the other version's state value.
 */
export interface SpecifiedCall<C extends Contract, M extends keyof C['methods'], Value> {
  /** The validated arguments of the command. */
  readonly args: ArgumentsOf<StandardSchemaV1.InferOutput<C['methods'][M]['input']>>
  /** The result, as the caller gets it. */
  readonly result: StandardSchemaV1.InferOutput<C['methods'][M]['output']>
  readonly before: Value
  readonly after: Value
  /** The time during the command, in milliseconds since 1970. `ctx.now()` returns the same. */
  readonly now: number
  /** The caller of the command, as in `ctx.caller`. */
  readonly caller: string
}

/**
 * Has one pure function for each command of one version. The function receives the other version's state as a plain value, applies the
 * command's effect, and returns the new value (R9).
 */
export type SpecifiedShadows<C extends Contract, Own, Other> = {
  readonly [M in CommandNames<C>]: (other: Other, call: SpecifiedCall<C, M, Own>) => Other
}

/**
 * The calls that a simulation object may refuse, by method (R8). A string is a reason to refuse every call to the method. A function
 * decides per call: it returns a reason, or `undefined` if the call must be served.
 */
export type SpecifiedRefusals<C extends Contract, Old, New> = {
  readonly [M in keyof C['methods']]?:
    | string
    | ((
        args: ArgumentsOf<StandardSchemaV1.InferOutput<C['methods'][M]['input']>>,
        states: { readonly old: Old; readonly new: New }
      ) => string | undefined)
}

/** Generates the arguments of a method. Keep the set of values small, because mistakes show only when several calls use the same value. */
export type ArgumentsArbitrary<Given> = (arbitraries: typeof fc) => fc.Arbitrary<Given>

/**
 * The functions that generate test arguments, keyed by method name. If both versions have a method with the same name, they share one
 * function. The check discards generated arguments that the method's validator rejects.
 */
export type SpecifiedArguments<From extends Contract, To extends Contract> = {
  readonly [M in keyof From['methods'] | keyof To['methods']]?: ArgumentsArbitrary<
    | (M extends keyof From['methods'] ? ArgumentsGiven<From, M> : never)
    | (M extends keyof To['methods'] ? ArgumentsGiven<To, M> : never)
  >
}

/** An optional filter for each method. The filter receives valid arguments, and returns false if the check must skip that call. */
export type SpecifiedAssumptions<C extends Contract> = {
  readonly [M in keyof C['methods']]?: (args: ArgumentsGiven<C, M>) => boolean
}

/** Defines how the states of two adjacent versions correspond (R9). */
export interface SpecificationInit<From extends Contract, To extends Contract, Old, New> {
  readonly views: { readonly old: Lens<Old>; readonly new: Lens<New> }
  /** Returns `true` if an old and a new state value are consistent, or else a description of the problem. Must handle all possible values. */
  readonly invariant: (old: Old, next: New) => true | string
  /**
   * Converts an old state value into a new one when a peer starts to serve the new version. It must handle every old value, and its result
   * must satisfy `invariant`.
   */
  readonly map: (old: Old) => New
  /**
   * For each command, a function that applies the command's effect to the other version's state value. The function must not throw if the
   * command succeeded.
   */
  readonly shadows: {
    /** How the old version's commands change the new version's state value. */
    readonly old: SpecifiedShadows<From, Old, New>
    /** How the new version's commands change the old version's state value. */
    readonly new: SpecifiedShadows<To, New, Old>
  }
  readonly disallow?: {
    /** The calls to the old version that the peer may refuse while it runs the new version. */
    readonly old?: SpecifiedRefusals<From, Old, New>
    /** The calls to the new version that the peer may refuse while it runs the old version. */
    readonly new?: SpecifiedRefusals<To, Old, New>
  }
  /** Functions that generate arguments. Without them, arguments are derived from the validators. */
  readonly arguments?: SpecifiedArguments<From, To>
  /**
   * Excludes calls that are valid but that no real caller makes, such as unrealistic edge cases. A stricter validator would have the same
   * effect, but the validators of a published version cannot be changed.
   */
  readonly assume?: { readonly old?: SpecifiedAssumptions<From>; readonly new?: SpecifiedAssumptions<To> }
  /** Makes the check also run tests with several nodes. If several specifications define a network, the check uses the last one. */
  readonly network?: NetworkSpecification
}

/** A specification with its contracts, as {@link defineSpecification} returns it. */
export interface Specification<From extends Contract = Contract, To extends Contract = Contract> {
  readonly instar: 'specification'
  readonly format: 1
  readonly from: From
  readonly to: To
  readonly init: SpecificationInit<Contract, Contract, unknown, unknown>
}

/**
 * Defines the default export of an upgrade's specification file. `shadows` must have exactly one function per command, or the file does not
 * compile.
 */
export function defineSpecification<From extends Contract, To extends Contract, Old, New>(
  upgrade: UpgradeDefinition<From, To>,
  init: SpecificationInit<From, To, Old, New>
): Specification<From, To> {
  return {
    instar: 'specification',
    format: 1,
    from: upgrade.from,
    to: upgrade.to.contract,
    // The cast is safe, because the specification's functions only receive state values that the same specification has produced.
    init: init as unknown as SpecificationInit<Contract, Contract, unknown, unknown>
  }
}

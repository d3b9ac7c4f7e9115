import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Contract, ObjectOf } from '../contract/contract.js'
import type { CollectionDefinitions } from './collection.js'
import type { ConfigOptions } from './config.js'
import type { SimulationContext } from './context.js'
import type { Initialize, ReadEntry } from './define-class.js'
import type { NoOtherShadows, ShadowsOf } from './shadow.js'

/** Methods that a simulation object always refuses. The value is the reason that callers see (R8). */
export type Disallow<C extends Contract> = { readonly [M in keyof C['methods']]?: string }

/** The class of a simulation object. It must implement every method (R6), except those in `disallow`. */
export type SimulationClass<Delegate extends Contract, Methods> = new (
  ctx: SimulationContext<Delegate, never>
) => Methods

/** Options of every simulation object. */
interface SimulationOptions<Serves extends Contract, Refused> {
  readonly disallow?: Refused & { readonly [M in Exclude<keyof Refused, keyof Serves['methods']>]: never }
  readonly initialize?: Initialize
  /** Checks the entries of the simulation object's own state. */
  readonly readEntry?: ReadEntry
}

/** A simulation object that handles only the calls of its own version, and is not notified of calls to other versions. This is the default model. */
export interface DirectInit<Delegate extends Contract, Serves extends Contract, Refused> extends SimulationOptions<
  Serves,
  Refused
> {
  readonly model?: 'direct'
  readonly implementation: SimulationClass<Delegate, Omit<ObjectOf<Serves>, keyof Refused>>
}

/**
 * A simulation object that mirrors its delegate's commands in its own state (R11, §7). For every command `m` of the delegate, the
 * simulation class needs a shadow method `$m`. The shadow method runs after the command, in the same atomic step.
 */
export interface ShadowedInit<
  Delegate extends Contract,
  Serves extends Contract,
  Refused,
  Instance
> extends SimulationOptions<Serves, Refused> {
  readonly model: 'shadowed'
  readonly implementation: SimulationClass<
    Delegate,
    Instance & NoOtherShadows<Instance, Delegate> & Omit<ObjectOf<Serves>, keyof Refused> & ShadowsOf<Delegate, Serves>
  >
}

/**
 * A simulation object that serves its own version, and also intercepts all calls to its delegate (R11).
 *
 * An interceptor has two classes that share one state. `implementation` handles the calls to the simulated version, and `instead` handles
 * the intercepted calls. `disallow` applies only to the simulated version, because an interceptor cannot refuse the delegate's methods.
 */
export interface InterceptorInit<Delegate extends Contract, Serves extends Contract, Refused> extends SimulationOptions<
  Serves,
  Refused
> {
  readonly model: 'interceptor'
  readonly implementation: SimulationClass<Delegate, Omit<ObjectOf<Serves>, keyof Refused>>
  /** The class that handles the calls addressed to the delegate's version, in place of the delegate. */
  readonly instead: SimulationClass<Delegate, ObjectOf<Delegate>>
}

/** A simulation class together with its options. If you need no options, pass the class directly. */
export type SimulationInit<Delegate extends Contract, Serves extends Contract, Refused, Instance> =
  | DirectInit<Delegate, Serves, Refused>
  | ShadowedInit<Delegate, Serves, Refused, Instance>
  | InterceptorInit<Delegate, Serves, Refused>

/** A simulation object, as the host reads it from a bundle. */
export interface SimulationDefinition {
  /** The validator of the configuration. Only the simulation objects of a twin upgrade have one. */
  readonly config?: NonNullable<ConfigOptions['config']>
  /** Only the simulation objects of a twin upgrade have collections. */
  readonly collections?: CollectionDefinitions
  readonly model: 'direct' | 'shadowed' | 'interceptor' | 'twin'
  readonly implementation: new (ctx: never) => object
  /** The class that handles the calls addressed to the delegate's version, in place of the delegate. Present only for the model `interceptor`. */
  readonly instead?: new (ctx: never) => object
  readonly disallow: Readonly<Record<string, string>>
  /**
   * The argument validators to use instead of the contract's own, by method. Present only if Instar has derived this simulation object from
   * the upgrade's changes.
   */
  readonly inputs?: ReadonlyMap<string, StandardSchemaV1['~standard']>
  readonly initialize?: Initialize
  readonly readEntry?: ReadEntry
}

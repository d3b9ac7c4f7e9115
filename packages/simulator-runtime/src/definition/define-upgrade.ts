import { omitUndefined } from '@instar/core/defined'
import type { Contract, DeclaredCall, ObjectOf } from '../contract/contract.js'
import { deriveUpgrade, type DerivedUpgradeMetadata, type DeriveOptions } from './derive/derive.js'
import { assertNoMisspeltStoredNames } from './derive/stored.js'
import { isObjectWithFields } from './derive/values.js'
import type { Change, MethodsByHand, StoredTypes } from './change.js'
import type { ReadOnlyStateView, StateView } from './state-view.js'
import type { ClassDefinition, Initialize, ReadEntry } from './define-class.js'
import type { EntriesTransform } from './entries.js'
import { type HealthDefinition, type HealthInit, toHealthDefinition } from './health.js'
import type { ReverseDefinition, ReverseInit } from './reverse.js'
import type { Disallow, SimulationClass, SimulationDefinition, SimulationInit } from './simulation.js'
import type { Mapping, TwinClass, TwinInit, TwinSideInit } from './twin.js'

/**
 * Builds the new state for an upgrade from the old one. It reads the states of the old object and of the future simulation object. It
 * writes the states of the new object and of the past simulation object.
 *
 * The host can stop the transform at any point and start it again. The input never changes, and the output is used only after the transform
 * has finished (R13). A transform must not call other peers (R14).
 */
export type Transform = (states: TransformStates) => void | Promise<void>

/** The states that a transform reads and builds. */
export interface TransformStates {
  readonly oldState: ReadOnlyStateView
  /** The state of the simulation object that has served the new version so far. Empty if there was none. */
  readonly futureState: ReadOnlyStateView
  readonly newState: StateView
  /** The state of the simulation object that will serve the old version. Discarded if the upgrade has no such object. */
  readonly pastState: StateView
  /** Aborted when the peer stops or the transform exceeds its time limit. */
  readonly signal: AbortSignal
}

/**
 * Checks the new state, and throws if that state is wrong, for example if entries are missing or sums differ. Before upgrading, each peer
 * runs this function on a copy of its real state (R13). The function has the same time limit as the transform, and cannot change anything.
 */
export type Verify = (states: VerifiedStates) => void | Promise<void>

/** The states before and after an upgrade. */
export interface VerifiedStates {
  readonly oldState: ReadOnlyStateView
  readonly futureState: ReadOnlyStateView
  readonly newState: ReadOnlyStateView
  /** The state of the simulation object that will serve the old version. Empty if the upgrade has no such object. */
  readonly pastState: ReadOnlyStateView
}

interface CommonUpgradeInit<From extends Contract, To extends Contract> {
  /**
   * The contract of the old class. In a twin upgrade, the old class may have an initial state, a configuration, `calls` or `headers`. If it
   * does, pass the class itself instead of its contract.
   */
  readonly from: From | ClassDefinition<From>
  readonly to: ClassDefinition<To>
  /**
   * Further contracts that the simulation objects call. You need not list `from`, `to`, or the contracts in the new class's `calls`. In a
   * twin upgrade, you need not list those in the old class's `calls` either.
   */
  readonly calls?: readonly DeclaredCall[]
  /** Checks the new state as a whole. The `readEntry` function of the new class checks only individual entries. */
  readonly verify?: Verify
  /** How the peer decides whether the trial is successful (§15). */
  readonly health?: HealthInit<To>
  /**
   * Names the data that the upgrade removes on purpose, like the command-line option `--drops`. If a peer detects any other data loss, it
   * does not switch to the release (R28).
   */
  readonly drops?: readonly string[]
  /**
   * The methods whose callers lose something on purpose, each with a description: `{ list: 'archived tasks' }`. `instar upgrade check` then
   * accepts other results of these methods, and the fields that they erase. The plan of the release shows the descriptions.
   */
  readonly loses?: Readonly<Record<string, string>>
}

/** An upgrade that lists only its changed types. From them, Instar derives the two simulation objects, the transform and the reverse transform. */
export interface DerivedUpgradeInit<From extends Contract, To extends Contract> extends CommonUpgradeInit<From, To> {
  /**
   * One `change(…)` for each type that differs. You need none for a new method, a new optional field, or an argument that accepts more
   * values than before.
   */
  readonly changes: readonly Change[]
  /**
   * The types of the stored entries. An upgrade of a class needs this option, even if no stored type changes. Entries that are not listed
   * here are copied unchanged.
   */
  readonly stored?: StoredTypes
  /** The new name of each renamed method, by its old name. */
  readonly renamed?: { readonly [M in keyof From['methods']]?: keyof To['methods'] }
  /** Hand-written methods of the new contract. They serve new callers on a peer that still runs the old class. */
  readonly future?: MethodsByHand<To, From>
  /** Hand-written methods of the old contract. They serve old callers on a peer that runs the new class. */
  readonly past?: MethodsByHand<From, To>
  /** A hand-written transform. Use it instead of `stored` if the layout of the state changes, or if `to` is a program. */
  readonly transform?: Transform | EntriesTransform
  /** The reverse of `transform`. */
  readonly reverse?: ReverseInit
  readonly twin?: never
}

/** An upgrade in which both classes run side by side (§8). Use it if the meaning of methods changes. */
interface TwinUpgradeInit<
  From extends Contract,
  To extends Contract,
  FutureRefuses extends Disallow<To>,
  PastRefuses extends Disallow<From>,
  Future,
  Past
> extends CommonUpgradeInit<From, To> {
  readonly twin: TwinInit<From, To, FutureRefuses, PastRefuses, Future, Past>
  readonly changes?: never
  readonly future?: never
  readonly past?: never
  readonly transform?: never
  /** A twin upgrade needs no reverse transform. It keeps the old state up to date, and a rollback returns to that state. */
  readonly reverse?: never
}

/**
 * An upgrade that uses simulation objects to serve the version that the peer does not run. They translate each call into calls to the
 * running object. A transform builds the new state during the upgrade.
 */
interface SimulatedUpgradeInit<
  From extends Contract,
  To extends Contract,
  FutureRefuses extends Disallow<To>,
  PastRefuses extends Disallow<From>,
  Future,
  Past
> extends CommonUpgradeInit<From, To> {
  readonly twin?: never
  readonly changes?: never
  /** Serves the new version on a peer that still runs the old class. */
  readonly future?: SimulationClass<From, ObjectOf<To>> | SimulationInit<From, To, FutureRefuses, Future>
  /** Serves the old version on a peer that runs the new class. */
  readonly past?: SimulationClass<To, ObjectOf<From>> | SimulationInit<To, From, PastRefuses, Past>
  /**
   * Converts the old state into the new state. Pass a function to convert the whole state while calls are paused. Pass an object to convert
   * entry by entry, mostly before the pause. Without a transform, the new class uses the old state unchanged.
   */
  readonly transform?: Transform | EntriesTransform
  /** Restores the old state if the trial fails (§8). */
  readonly reverse?: ReverseInit
}

/** All parts of a class upgrade. Only `from` and `to` are required. */
export type UpgradeInit<
  From extends Contract,
  To extends Contract,
  FutureRefuses extends Disallow<To>,
  PastRefuses extends Disallow<From>,
  Future,
  Past
> =
  | DerivedUpgradeInit<From, To>
  | TwinUpgradeInit<From, To, FutureRefuses, PastRefuses, Future, Past>
  | SimulatedUpgradeInit<From, To, FutureRefuses, PastRefuses, Future, Past>

/** The code of an upgrade, as the host reads it from a bundle. */
export interface UpgradeDefinition<From extends Contract = Contract, To extends Contract = Contract> {
  readonly instar: 'upgrade'
  readonly format: 1
  readonly from: From
  readonly to: ClassDefinition<To>
  readonly future?: SimulationDefinition
  readonly past?: SimulationDefinition
  /** All contracts that the simulation objects call, except for the upgrade's own old and new contract. */
  readonly calls?: readonly DeclaredCall[]
  /** Present if the simulation objects may use HTTP headers. They may if the old or the new class uses headers. */
  readonly headers?: true
  /** Converts the whole state at once. At most one of `transform`, `entries` and `map` is present. */
  readonly transform?: Transform
  readonly entries?: EntriesTransform
  /** In a twin upgrade, builds the new class's state from the old state, entry by entry (§8). */
  readonly map?: Mapping
  readonly verify?: Verify
  readonly reverse?: ReverseDefinition
  readonly health?: HealthDefinition
  readonly drops?: readonly string[]
  readonly loses?: Readonly<Record<string, string>>
  /** Present if the upgrade has `changes`. @hidden */
  readonly derivation?: DerivedUpgradeMetadata
}

/**
 * Defines an upgrade. Use the result as the default export of the upgrade's entry file.
 *
 * @throws TypeError if the options contradict each other, or if `changes` does not explain a difference between the contracts
 */
export function defineUpgrade<
  From extends Contract,
  To extends Contract,
  // oxlint-disable-next-line typescript/no-empty-object-type -- nothing is refused
  FutureRefuses extends Disallow<To> = {},
  // oxlint-disable-next-line typescript/no-empty-object-type -- nothing is refused
  PastRefuses extends Disallow<From> = {},
  Future = object,
  Past = object
>(init: UpgradeInit<From, To, FutureRefuses, PastRefuses, Future, Past>): UpgradeDefinition<From, To> {
  const { to, twin } = init
  if (to.program !== undefined && init.verify !== undefined)
    throw new TypeError("`verify` cannot read a program's files: check them in its migration, and exit with an error")
  assertCompatibleOptions(init)
  assertValidLosses(init.loses)
  const from = contractOf(init.from)
  const verify = init.verify === undefined ? {} : { verify: init.verify }
  const health = init.health === undefined ? {} : { health: toHealthDefinition(init.health) }
  const losses = omitUndefined({ drops: init.drops, loses: init.loses })
  const old = twin !== undefined && 'instar' in init.from ? init.from : undefined
  const calls = [...new Set([to, old, init].flatMap(each => each?.calls ?? []))]
  const headers = omitUndefined({ headers: to.headers ?? ('instar' in init.from ? init.from.headers : undefined) })
  const ends = { instar: 'upgrade', format: 1, from, to, calls, ...verify, ...health, ...losses, ...headers } as const
  if (twin !== undefined) {
    return {
      ...ends,
      future: toTwinDefinition(twin.future, to),
      past: toTwinDefinition(twin.past, 'instar' in init.from ? init.from : {}),
      map: twin.map
    }
  }
  return {
    ...ends,
    ...(init.changes === undefined
      ? omitUndefined({
          future: init.future && toSimulationDefinition(init.future),
          past: init.past && toSimulationDefinition(init.past)
        })
      : deriveCode(from, init)),
    ...toTransformFields(init.transform),
    ...omitUndefined({ reverse: init.reverse && toReverseDefinition(init.reverse, initializeOf(init.from)) })
  }
}

function deriveCode<From extends Contract, To extends Contract>(from: From, init: DerivedUpgradeInit<From, To>) {
  const code = deriveUpgrade({ old: from, new: init.to.contract }, init as DeriveOptions)
  const verify: Verify = async states => {
    await assertNoMisspeltStoredNames(code.derivation.stored, code.derivation.findStored, states.oldState)
    await init.verify?.(states)
  }
  return init.stored === undefined ? code : { ...code, verify }
}

type KindOption = 'changes' | 'stored' | 'renamed' | 'twin' | 'transform' | 'reverse'

/** Throws if an option would have no effect, or if a derived upgrade does not declare how its stored data is converted. */
function assertCompatibleOptions(init: { readonly to: ClassDefinition } & Partial<Record<KindOption, unknown>>): void {
  const { to, changes, stored, renamed, twin, transform, reverse } = init
  if (changes === undefined) {
    if ((stored ?? renamed) === undefined) return
    throw new TypeError('`stored` and `renamed` work only beside `changes`: add `changes: []` if no type has changed')
  }
  if (twin !== undefined) throw new TypeError('an upgrade has either `changes` or `twin`: remove one')
  if (stored !== undefined && to.program !== undefined)
    throw new TypeError("`stored` cannot convert a program's files: remove it, and give the program a migration")
  if (stored !== undefined && (transform ?? reverse) !== undefined)
    throw new TypeError('`stored` derives both transforms: remove it, or remove `transform` and `reverse`')
  if ((stored ?? transform ?? to.program) === undefined)
    throw new TypeError(
      'an upgrade with `changes` must say what is stored: add `stored: { <sublevel>: <old type> }`, or `stored: {}` if no entry has a changed type'
    )
}

function assertValidLosses(loses: unknown = {}): void {
  if (!isObjectWithFields(loses) || Object.values(loses).some(each => typeof each !== 'string' || each.trim() === ''))
    throw new TypeError("`loses` of an upgrade must name methods: write loses: { <method>: 'what its callers lose' }")
}

function toReverseDefinition(
  { transform, ...rest }: ReverseInit,
  initialize: Initialize | undefined
): ReverseDefinition {
  if (typeof transform === 'function') return { transform, ...rest }
  return { entries: transform, ...rest, ...omitUndefined({ initialize }) }
}

function initializeOf(from: Contract | ClassDefinition): Initialize | undefined {
  return 'instar' in from ? from.initialize : undefined
}

function toTransformFields(
  given: Transform | EntriesTransform | undefined
): Pick<UpgradeDefinition, 'transform' | 'entries'> {
  if (given === undefined) return {}
  return typeof given === 'function' ? { transform: given } : { entries: given }
}

function contractOf<C extends Contract>(from: C | ClassDefinition<C>): C {
  return 'instar' in from ? from.contract : from
}

function toTwinDefinition<Serves extends Contract, Other extends Contract, Instance, Refused>(
  given: TwinClass<Serves, Other, Instance, Refused> | TwinSideInit<Serves, Other, Instance, Refused>,
  { initialize, readEntry, config }: Pick<ClassDefinition, 'initialize' | 'readEntry' | 'config'>
): SimulationDefinition {
  const side = typeof given === 'function' ? { implementation: given } : given
  return {
    ...toSimulationDefinition({ ...side, model: 'twin', ...omitUndefined({ initialize, readEntry }) }),
    ...omitUndefined({ config })
  }
}

interface AnySimulationInit {
  readonly model?: SimulationDefinition['model']
  readonly implementation: new (ctx: never) => object
  readonly instead?: new (ctx: never) => object
  readonly disallow?: object
  readonly initialize?: Initialize
  readonly readEntry?: ReadEntry
}

function toSimulationDefinition(given: (new (ctx: never) => object) | AnySimulationInit): SimulationDefinition {
  if (typeof given === 'function') return { model: 'direct', implementation: given, disallow: {} }
  return {
    model: given.model ?? 'direct',
    implementation: given.implementation,
    ...omitUndefined({ instead: given.instead }),
    disallow: (given.disallow ?? {}) as Readonly<Record<string, string>>,
    ...omitUndefined({ initialize: given.initialize, readEntry: given.readEntry })
  }
}

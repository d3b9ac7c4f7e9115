import { omitUndefined } from '@instar/formats/defined'
import type { Contract, DeclaredCall, ObjectOf } from '../contract/contract.js'
import { deriveUpgrade, type DerivedUpgradeMetadata, type DeriveOptions } from './derive/derive.js'
import { isObjectWithFields } from './derive/values.js'
import type { CollectionDefinitions, CollectionsOf, NoCollections, ReadOnlyCollectionsOf } from './collection.js'
import type { Change, CollectionChanges, MethodsByHand, StoredTypes } from './change.js'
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
export type Transform<Old = NoCollections, New = NoCollections> = (
  states: TransformStates<Old, New>
) => void | Promise<void>

/** The states that a transform reads and builds. */
export interface TransformStates<Old = NoCollections, New = NoCollections> {
  readonly oldCollections: ReadOnlyCollectionsOf<Old>
  readonly newCollections: CollectionsOf<New>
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
export type Verify<Old = NoCollections, New = NoCollections> = (
  states: VerifiedStates<Old, New>
) => void | Promise<void>

/** The states before and after an upgrade. */
export interface VerifiedStates<Old = NoCollections, New = NoCollections> {
  readonly oldCollections: ReadOnlyCollectionsOf<Old>
  readonly newCollections: ReadOnlyCollectionsOf<New>
  readonly oldState: ReadOnlyStateView
  readonly futureState: ReadOnlyStateView
  readonly newState: ReadOnlyStateView
  /** The state of the simulation object that will serve the old version. Empty if the upgrade has no such object. */
  readonly pastState: ReadOnlyStateView
}

interface CommonUpgradeInit<From extends Contract, To extends Contract, Old, New> {
  /**
   * The old class, or its contract. Pass the class if it has collections. In a twin upgrade, also pass it if it has an initial state, a
   * configuration, `calls` or `headers`.
   */
  readonly from: From | ClassDefinition<From, Old>
  readonly to: ClassDefinition<To, New>
  /**
   * Further contracts that the simulation objects call. You need not list `from`, `to`, or the contracts in the new class's `calls`. In a
   * twin upgrade, you need not list those in the old class's `calls` either.
   */
  readonly calls?: readonly DeclaredCall[]
  /** Checks the new state as a whole. Collections and `readEntry` check only individual entries. */
  readonly verify?: Verify<NoInfer<Old>, NoInfer<New>>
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

type AnyTransform<Old, New> = Transform<NoInfer<Old>, NoInfer<New>> | EntriesTransform<NoInfer<Old>, NoInfer<New>>

/** An upgrade that lists only its changed types. From them, Instar derives the two simulation objects, the transform and the reverse transform. */
export interface DerivedUpgradeInit<
  From extends Contract,
  To extends Contract,
  Old = NoCollections,
  New = NoCollections
> extends CommonUpgradeInit<From, To, Old, New> {
  /**
   * One `change(…)` for each type that differs. You need none for a new method, a new optional field, or an argument that accepts more
   * values than before.
   */
  readonly changes: readonly Change[]
  /** The collections that are renamed, or that have a hand-written conversion. Instar derives the conversion of all others. */
  readonly collections?: CollectionChanges<NoInfer<Old>, NoInfer<New>>
  /** The types of the entries outside collections. `stored: {}` says that all of those entries keep their form. */
  readonly stored?: StoredTypes
  /**
   * The names of the data outside collections that keeps its form, written as in `stored`. A peer refuses the upgrade if it has data that
   * no option covers.
   */
  readonly unchanged?: readonly string[]
  /** The new name of each renamed method, by its old name. */
  readonly renamed?: { readonly [M in keyof From['methods']]?: keyof To['methods'] }
  /** Hand-written methods of the new contract. They serve new callers on a peer that still runs the old class. */
  readonly future?: MethodsByHand<To, From>
  /** Hand-written methods of the old contract. They serve old callers on a peer that runs the new class. */
  readonly past?: MethodsByHand<From, To>
  /** A hand-written transform. It replaces the derived conversion of all data. */
  readonly transform?: AnyTransform<Old, New>
  /** The reverse of `transform`. */
  readonly reverse?: ReverseInit<NoInfer<Old>, NoInfer<New>>
  readonly twin?: never
}

/** An upgrade in which both classes run side by side (§8). Use it if the meaning of methods changes. */
interface TwinUpgradeInit<
  From extends Contract,
  To extends Contract,
  FutureRefuses extends Disallow<To>,
  PastRefuses extends Disallow<From>,
  Future,
  Past,
  Old,
  New
> extends CommonUpgradeInit<From, To, Old, New> {
  readonly twin: TwinInit<From, To, FutureRefuses, PastRefuses, Future, Past, NoInfer<Old>, NoInfer<New>>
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
  Past,
  Old,
  New
> extends CommonUpgradeInit<From, To, Old, New> {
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
  readonly transform?: AnyTransform<Old, New>
  /** Restores the old state if the trial fails (§8). */
  readonly reverse?: ReverseInit<NoInfer<Old>, NoInfer<New>>
}

/** All parts of a class upgrade. Only `from` and `to` are required. */
export type UpgradeInit<
  From extends Contract,
  To extends Contract,
  FutureRefuses extends Disallow<To>,
  PastRefuses extends Disallow<From>,
  Future,
  Past,
  Old = NoCollections,
  New = NoCollections
> =
  | DerivedUpgradeInit<From, To, Old, New>
  | TwinUpgradeInit<From, To, FutureRefuses, PastRefuses, Future, Past, Old, New>
  | SimulatedUpgradeInit<From, To, FutureRefuses, PastRefuses, Future, Past, Old, New>

/** The code of an upgrade, as the host reads it from a bundle. */
export interface UpgradeDefinition<From extends Contract = Contract, To extends Contract = Contract> {
  readonly instar: 'upgrade'
  readonly format: 1
  readonly from: From
  /** The collections of the old class. Absent if it has none, or if the author has passed only its contract. */
  readonly oldCollections?: CollectionDefinitions
  readonly to: ClassDefinition<To>
  readonly future?: SimulationDefinition
  readonly past?: SimulationDefinition
  /** All contracts that the simulation objects call, except for the upgrade's own old and new contract. */
  readonly calls?: readonly DeclaredCall[]
  /** Present if the simulation objects may use HTTP headers. They may if the old or the new class uses headers. */
  readonly headers?: true
  /** See {@link ClassDefinition.endsAtRedirect}. */
  readonly endsAtRedirect?: true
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
  Past = object,
  Old extends CollectionDefinitions = NoCollections,
  New extends CollectionDefinitions = NoCollections
>(options: UpgradeInit<From, To, FutureRefuses, PastRefuses, Future, Past, Old, New>): UpgradeDefinition<From, To> {
  // Only the author's functions need the types of the collections. The host passes them whatever the classes declare.
  const init = options as unknown as UpgradeInit<From, To, FutureRefuses, PastRefuses, Future, Past>
  const { to, twin } = init
  if (to.program !== undefined && init.verify !== undefined)
    throw new TypeError("`verify` cannot read a program's files: check them in its migration, and exit with an error")
  if (twin !== undefined && init.verify !== undefined)
    throw new TypeError('peers do not run the `verify` of a twin: remove it, and throw in `map` instead')
  const oldClass: Partial<ClassDefinition> = 'instar' in init.from ? init.from : {}
  assertCompatibleOptions(init, oldClass)
  assertValidLosses(init.loses)
  const from = contractOf(init.from)
  const verify = init.verify === undefined ? {} : { verify: init.verify }
  const health = init.health === undefined ? {} : { health: toHealthDefinition(init.health) }
  const losses = omitUndefined({ drops: init.drops, loses: init.loses })
  const old = twin === undefined ? undefined : oldClass
  const calls = [...new Set([to, old, init].flatMap(each => each?.calls ?? []))]
  const { headers, endsAtRedirect } = to.headers ? to : oldClass
  const ofClasses = omitUndefined({ headers, endsAtRedirect, oldCollections: oldClass.collections })
  const ends = { instar: 'upgrade', format: 1, from, to, calls, ...verify, ...health, ...losses, ...ofClasses } as const
  if (twin !== undefined) {
    return {
      ...ends,
      future: toTwinDefinition(twin.future, to),
      past: toTwinDefinition(twin.past, oldClass),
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
      : deriveUpgrade({ old: from, new: to.contract }, init as DeriveOptions, { old: oldClass, new: to })),
    ...toTransformFields(init.transform),
    ...omitUndefined({ reverse: init.reverse && toReverseDefinition(init.reverse, oldClass.initialize) })
  }
}

const dataOptions = ['stored', 'unchanged', 'collections'] as const
type KindOption = 'changes' | 'renamed' | 'twin' | 'transform' | 'reverse' | (typeof dataOptions)[number]

/** Throws if an option would have no effect, or if a derived upgrade does not declare how its stored data is converted. */
function assertCompatibleOptions(
  init: { readonly to: ClassDefinition } & Partial<Record<KindOption, unknown>>,
  old: Partial<ClassDefinition>
): void {
  const { to, changes, renamed, twin, transform, reverse } = init
  const option = dataOptions.find(each => init[each] !== undefined)
  if (changes === undefined) {
    if ((option ?? renamed) === undefined) return
    throw new TypeError(
      `\`${option ?? 'renamed'}\` works only beside \`changes\`: add \`changes: []\` if no type has changed`
    )
  }
  if (twin !== undefined) throw new TypeError('an upgrade has either `changes` or `twin`: remove one')
  if (option !== undefined && to.program !== undefined)
    throw new TypeError(`\`${option}\` cannot convert a program's files: remove it, and give the program a migration`)
  if (option !== undefined && (transform ?? reverse) !== undefined)
    throw new TypeError(`\`${option}\` derives both transforms: remove it, or remove \`transform\` and \`reverse\``)
  if (transform === undefined && reverse !== undefined && old.collections !== undefined)
    throw new TypeError('Instar derives both transforms for collections: remove `reverse`, or also write `transform`')
  if ((init.stored ?? init.unchanged ?? old.collections ?? transform ?? to.program) === undefined)
    throw new TypeError(
      to.collections === undefined
        ? 'an upgrade with `changes` must say what is stored: add `stored: { <sublevel>: <old type> }`, or `stored: {}` if no entry has a changed type'
        : 'an upgrade with `changes` must say what is stored: pass the old class as `from`, or add `stored: { <sublevel>: <old type> }` if it has no collections'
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
  { initialize, readEntry, config, collections }: Partial<ClassDefinition>
): SimulationDefinition {
  const side = typeof given === 'function' ? { implementation: given } : given
  return {
    ...toSimulationDefinition({ ...side, model: 'twin', ...omitUndefined({ initialize, readEntry }) }),
    ...omitUndefined({ config, collections })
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

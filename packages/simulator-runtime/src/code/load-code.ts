import {
  canExtendSimulationChain,
  InstarError,
  messageOf,
  type CodeRef,
  type ConversionLayout,
  type HostPlan,
  type StateKeyPrefixes,
  type UpgradeStep
} from '@instar/formats'
import type { Initialize, ReadEntry } from '../definition/define-class.js'
import type { Transform, UpgradeDefinition, Verify } from '../definition/define-upgrade.js'
import type { EntriesTransform } from '../definition/entries.js'
import type { ReverseDefinition } from '../definition/reverse.js'
import type { Change } from '../definition/change.js'
import type { Mapping } from '../definition/twin.js'
import type { DerivedUpgradeMetadata } from '../definition/derive/derive.js'
import type { CallConverter } from '../definition/derive/methods.js'
import type { FacadeCode } from './facade.js'
import {
  addRoutesFromNextUpgrade,
  buildObjectCode,
  buildSimulationCode,
  type BundleDefinition,
  requireReverseTransform,
  requireTwinMapping,
  requireUpgradeDefinition,
  resolveClassDefinition,
  toBundleDefinition
} from './facade-code.js'
import { findDiskOrSystemError } from '../state/database.js'
import { compileCollections, type CollectionTypes } from '../collections/collection-type.js'
import type { Contract } from '../contract/contract.js'
import { compileInPlaceCode, type InPlaceCode } from '../conversion/layout.js'
import type { OldAndNew } from '../definition/derive/link.js'
import { addFailedVersionToError } from './upgrade-errors.js'

/** The validated code for all versions that a host serves, and for the upgrade steps that the host runs at startup. */
export interface LoadedCode {
  readonly object: FacadeCode
  /** Simulation objects for older versions. The one that is nearest to the object comes first. */
  readonly past: readonly FacadeCode[]
  readonly future: readonly FacadeCode[]
  /** The upgrade steps, keyed by the version that they lead to. */
  readonly steps: ReadonlyMap<number, UpgradeStepCode>
  /**
   * For twin upgrades, the functions that build the new version's state from the previous version's. The key is the new contract version.
   */
  readonly mappings: ReadonlyMap<number, Mapping>
  /** The reverse transforms, each of which converts a state back to the previous version. Each is keyed by the version that it undoes. */
  readonly reverse: ReadonlyMap<number, ReverseCode>
  /** The old class's function for validating a stored entry. Present if the old class would use the current state unchanged after a rollback (§8). */
  readonly readByOld: ReadEntry | undefined
  /**
   * The old class, if the peer can roll back to that class without data loss. The operator's configuration must stay valid for the old
   * class until the trial ends.
   */
  readonly old: Pick<FacadeCode, 'className' | 'version' | 'config'> | undefined
}

type ReverseCode = Omit<ReverseDefinition, 'loses'> & {
  readonly toOldCall: CallConverter | undefined
  /** The contract of the version that is rolled back. */
  readonly contract: Contract
  readonly collections: OldAndNew<CollectionTypes>
  readonly inPlace: InPlaceCode | undefined
}

/** An upgrade whose transform Instar has derived. */
export type DerivedConversion = UpgradeDefinition & { readonly derivation: DerivedUpgradeMetadata }

export interface UpgradeStepCode {
  /** At most one of `transform`, `entries` and `map` is defined. If none is, the new class uses the old state unchanged. */
  readonly transform?: Transform | undefined
  readonly entries?: EntriesTransform | undefined
  /** Builds the new class's state from the old state, entry by entry. Defined only for twin upgrades. */
  readonly map?: Mapping | undefined
  /** Creates the initial state of the new class. Twin upgrades and entry-by-entry transforms need it. */
  readonly initialize?: Initialize | undefined
  readonly initializePast?: Initialize | undefined
  readonly verify?: Verify | undefined
  /** The collections that the transform reads and writes. */
  readonly collections: OldAndNew<CollectionTypes>
  /** The changes of types that the upgrade declares, even if its transform is hand-written. */
  readonly changes?: readonly Change[] | undefined
  /** Present if `entries` is derived. */
  readonly derived?: DerivedConversion | undefined
  /** Present if that transform can leave some collections where they are. */
  readonly inPlace?: InPlaceCode | undefined
  /** The transforms that run before this step's own transform, in order. Each reads the result of the previous transform. */
  readonly earlier?: readonly UpgradeStepCode[]
}

/**
 * Imports all code that the host plan names, and checks that the code is complete. So missing code makes an upgrade fail early, before any
 * call is paused.
 *
 * @throws InstarError BundleLoadFailed, which names class, version and cause
 */
export async function loadHostPlanCode(plan: HostPlan, load: (ref: CodeRef) => Promise<unknown>): Promise<LoadedCode> {
  const read = createDefinitionLoader(load)

  let object = await read(plan.object, `${plan.className} version ${plan.object.version}`, definition =>
    buildObjectCode(definition, plan)
  )
  const [next] = plan.future
  if (plan.object.program !== undefined && object.methods.size === 0 && next !== undefined && next.isDerived !== true)
    object = await read(next, `The upgrade to version ${next.revision}`, definition =>
      addRoutesFromNextUpgrade(definition, object)
    )
  const past: FacadeCode[] = []
  for (const each of plan.past) {
    const name = `The past simulation object of version ${each.revision}`
    past.push(
      await read(each, name, definition => buildSimulationCode(definition, each, 'past', past.at(-1) ?? object))
    )
  }
  const future: FacadeCode[] = []
  const mappings = new Map<number, Mapping>()
  for (const each of plan.future) {
    const name = `The future simulation object of version ${each.revision}`
    future.push(
      await read(each, name, definition => buildSimulationCode(definition, each, 'future', future.at(-1) ?? object))
    )
    if (each.model === 'twin') mappings.set(each.revision, await read(each, name, requireTwinMapping))
  }
  // Import the old class now, because the rollback of a twin upgrade happens in this same process, which cannot import code later (§8).
  let readByOld: ReadEntry | undefined
  let old: LoadedCode['old']
  if (plan.rollback?.by === 'exact' && plan.rollback.isRepaired !== true && plan.rollback.isLost !== true) {
    const before = plan.rollback.object
    const {
      contract,
      config,
      readEntry,
      collections = {}
    } = await read(before, `${plan.className} version ${before.version}`, each => resolveClassDefinition(each, before))
    // A rollback fits the entries of collections to the old types, so only other entries can be unreadable.
    if (before.revision === plan.object.revision || plan.rollback.isExtended === true)
      readByOld =
        readEntry && (entry => (Object.hasOwn(collections, entry.sublevel[0] ?? '') ? undefined : readEntry(entry)))
    old = { className: contract.name, version: before.version, config }
  }
  // Check now that the reverse transform exists, rather than failing during a rollback.
  if (plan.rollback?.by === 'transform') {
    await read(plan.object, `The rollback from version ${plan.object.version}`, requireReverseTransform)
  }
  assertValidChainOrder(past, [], plan)
  assertValidChainOrder(future, past, plan)
  if (plan.object.program !== undefined) assertNoShadows([...past, ...future], plan)
  const steps = new Map<number, UpgradeStepCode>()
  for (const step of plan.steps)
    // Skip the upgrade steps of a program, because the peer runs a program's migrations outside the host process.
    if (step.isSkipped !== true && step.program === undefined)
      steps.set(
        step.to,
        await loadUpgradeStepCode(step, load).catch((error: unknown) =>
          Promise.reject(addFailedVersionToError(step.to, error))
        )
      )
  const reverse = new Map<number, ReverseCode>()
  for (const step of plan.reverse ?? [])
    if (step.program === undefined)
      reverse.set(step.from, await read(step, `The rollback from version ${step.from}`, buildReverseCode))
  // Import these modules now, because calls wait while the state is opened.
  for (const each of plan.conversions ?? []) await read(each, 'An unfinished conversion', () => undefined)
  return { object, past, future, steps, mappings, reverse, readByOld, old }
}

/**
 * Loads the converters of a derived upgrade. Returns `undefined` if it leaves no collection where it is.
 * @throws InstarError BundleLoadFailed
 */
export function loadInPlaceCode(
  upgrade: CodeRef & { readonly version: number; readonly layout?: ConversionLayout },
  load: (ref: CodeRef) => Promise<unknown>
): Promise<InPlaceCode | undefined> {
  return createDefinitionLoader(load)(upgrade, `The conversion to version ${upgrade.version}`, definition =>
    definition.instar === 'upgrade' ? compileInPlaceCode(definition, upgrade.layout) : undefined
  )
}

/** Maps each key space to the code of the object or simulation object that uses it. */
export function mapKeySpacesToCode(
  spaces: StateKeyPrefixes,
  { object, past, future }: LoadedCode
): Map<string, FacadeCode> {
  const owners = new Map<string, FacadeCode>()
  for (const facade of [object, ...past, ...future]) {
    const space = facade.role === 'object' ? spaces.object : spaces[facade.role][facade.revision]
    if (space !== undefined) owners.set(space, facade)
  }
  return owners
}

/** Loads the code of one upgrade step. @throws InstarError BundleLoadFailed */
export async function loadUpgradeStepCode(
  step: UpgradeStep,
  load: (ref: CodeRef) => Promise<unknown>
): Promise<UpgradeStepCode> {
  const read = createDefinitionLoader(load)
  const earlier: UpgradeStepCode[] = []
  const own = step.isOnlyIncluded === true ? [] : [{ ...step, version: step.to }]
  for (const each of step.included === undefined ? [] : [...step.included, ...own])
    earlier.push(
      await read(each, `The migration of version ${each.version}`, definition => buildMigrationCode(definition, step))
    )
  const last = earlier.pop()
  // Skip `verify` if earlier transforms run first. `verify` compares the new state with the input of the last transform. After earlier
  // transforms, that input is only an intermediate state, and not the old state.
  if (last !== undefined)
    return earlier.length === 0 ? last : { ...last, earlier, verify: undefined, inPlace: undefined }

  return read(step, `The upgrade to version ${step.to}`, definition => buildStepCode(definition, step))
}

function createDefinitionLoader(load: (ref: CodeRef) => Promise<unknown>) {
  return async <T>(ref: CodeRef, name: string, take: (definition: BundleDefinition) => T): Promise<T> => {
    try {
      return take(toBundleDefinition(await load(ref)))
    } catch (error) {
      const fault = findDiskOrSystemError(error)
      const from = `from ${ref.entry} of bundle ${ref.bundle.slice(0, 12)}`
      const options = { detail: { bundle: ref.bundle, entry: ref.entry }, cause: error }
      throw fault === undefined
        ? new InstarError('BundleLoadFailed', `${name} cannot be loaded ${from}: ${messageOf(error)}`, options)
        : new InstarError('BundleUnavailable', `${name} cannot be read ${from} now: ${messageOf(fault)}`, options)
    }
  }
}

/**
 * Checks that the order of the simulation objects lets each one mirror the commands of its neighbours (§7). A failure means that the peer
 * has given this host an invalid plan.
 */
function assertValidChainOrder(side: readonly FacadeCode[], across: readonly FacadeCode[], plan: HostPlan): void {
  const models = side.map(each => each.model)
  const other = across.map(each => each.model)
  for (const [i, { model, revision, role }] of side.entries()) {
    if (canExtendSimulationChain(model, models.slice(0, i), other)) continue
    throw new InstarError(
      'BundleLoadFailed',
      `The ${role} simulation object of version ${revision} of ${plan.className} (${model}) cannot have this place in the plan, because its shadows would not run.`
    )
  }
}

/**
 * Throws if a simulation object of a program mirrors the program's commands in a state of its own (§8). That is unsafe, because the
 * program's files and the simulation object's state cannot be changed in one atomic step.
 */
function assertNoShadows(simulations: readonly FacadeCode[], plan: HostPlan): void {
  const shadowing = simulations.find(each => each.model === 'shadowed' || each.model === 'twin')
  if (shadowing === undefined) return
  throw new InstarError(
    'BundleLoadFailed',
    `The ${shadowing.role} simulation object of version ${shadowing.revision} of ${plan.className} (${shadowing.model}) cannot be used with a program. Use a direct one or an interceptor.`
  )
}

function buildReverseCode(definition: BundleDefinition): ReverseCode {
  return {
    ...requireReverseTransform(definition),
    toOldCall: requireUpgradeDefinition(definition).derivation?.toOldCall,
    contract: requireUpgradeDefinition(definition).to.contract,
    collections: compileBothCollections(definition),
    inPlace: compileInPlaceCode(requireUpgradeDefinition(definition))
  }
}

function compileBothCollections(definition: BundleDefinition): OldAndNew<CollectionTypes> {
  const [old, next] =
    definition.instar === 'class' ? [undefined, definition] : [definition.oldCollections, definition.to]
  return { old: compileCollections(old), new: compileCollections(next.collections) }
}

function buildStepCode(definition: BundleDefinition, step: UpgradeStep): UpgradeStepCode {
  const collections = compileBothCollections(definition)
  // The upgrade only replaces the class, and the new class uses the old state unchanged. So there is no transform to run.
  if (definition.instar === 'class' && step.transform === 'none') return { collections }
  const upgrade = requireUpgradeDefinition(definition)
  const { transform, entries, map, to, past, verify, derivation } = upgrade
  const code: UpgradeStepCode = {
    initialize: to.initialize,
    initializePast: past?.initialize,
    verify,
    collections,
    changes: derivation?.declared?.changes
  }
  switch (step.transform) {
    case 'none': {
      // An upgrade without a transform can reuse the module of an earlier upgrade that had one. In that case, skip the module's `verify`,
      // because it checks the result of a transform that does not run now.
      const isReused = (transform ?? entries ?? map) !== undefined
      return isReused ? { ...code, verify: undefined } : code
    }
    case 'mapping':
      // A twin that Instar 0.5.0 has built can have `verify`. It would compare states that callers have changed since `map`.
      return { ...code, verify: undefined, map: requireTwinMapping(definition) }
    case 'whole':
      if (typeof transform === 'function') return { ...code, transform }
      throw new TypeError('the descriptor names a transform, but the upgrade has none')
    case 'entries':
      if (typeof entries?.entries !== 'function')
        throw new TypeError('the descriptor names a transform by entries, but the upgrade has none')
      return {
        ...code,
        entries,
        derived: derivation && !derivation.hasOwnTransform ? { ...upgrade, derivation } : undefined,
        inPlace: compileInPlaceCode(upgrade)
      }
  }
}

/**
 * Builds the code of a migration that was first released in another channel, and that this release includes. The signed upgrade does not
 * record whether that migration converts the whole state at once or entry by entry. So this function checks which kind the code defines.
 */
function buildMigrationCode(definition: BundleDefinition, step: UpgradeStep): UpgradeStepCode {
  return buildStepCode(definition, {
    ...step,
    transform: requireUpgradeDefinition(definition).entries === undefined ? 'whole' : 'entries'
  })
}

/** Caches the imported bundle modules. The host imports its modules when it starts. Later it may import one more: the upgrade whose pass it runs before the switch. */
export class ModuleCache {
  readonly #load: (ref: CodeRef) => Promise<unknown>
  readonly #imported = new Map<string, Promise<unknown>>()

  constructor(load: (ref: CodeRef) => Promise<unknown>) {
    this.#load = load
  }

  readonly importOnce = (ref: CodeRef): Promise<unknown> => {
    const found = this.#imported.get(keyOf(ref)) ?? this.#load(ref)
    this.#imported.set(keyOf(ref), found)
    return found
  }

  has(ref: CodeRef): boolean {
    return this.#imported.has(keyOf(ref))
  }
}

function keyOf({ bundle, entry }: CodeRef): string {
  return `${bundle}/${entry}`
}

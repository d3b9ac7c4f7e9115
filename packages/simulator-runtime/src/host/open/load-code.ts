import {
  canExtendChain,
  InstarError,
  messageOf,
  type CodeRef,
  type HostPlan,
  type SimulationPlan,
  type UpgradeStep
} from '@instar/core'
import type { Contract } from '../../contract/contract.js'
import type { ClassDefinition, Initialize, ReadEntry } from '../../definition/define-class.js'
import type { SimulationDefinition, Transform, UpgradeDefinition, Verify } from '../../definition/define-upgrade.js'
import type { EntriesTransform } from '../../definition/entries.js'
import type { ReverseDefinition } from '../../definition/reverse.js'
import type { Mapping } from '../../definition/twin.js'
import type { FacadeCode, FacadeMethod, ShadowMethod, ShadowCode } from '../call/facade.js'
import { machineFaultIn } from './machine-fault.js'
import { failedAt } from './failed-step.js'

/** The validated code for all versions that a host serves, and for the upgrade steps that the host runs at startup. */
export interface LoadedCode {
  readonly object: FacadeCode
  /** Simulation objects for older versions. The one that is nearest to the object comes first. */
  readonly past: readonly FacadeCode[]
  readonly future: readonly FacadeCode[]
  /** The upgrade steps, keyed by the version that they lead to. */
  readonly steps: ReadonlyMap<number, StepCode>
  /**
   * For twin upgrades, the functions that build the new version's state from the previous version's. The key is the new contract version.
   */
  readonly mappings: ReadonlyMap<number, Mapping>
  /** The functions that convert a state back to the version before, keyed by the version that they start from. */
  readonly reverse: ReadonlyMap<number, ReverseCode>
  /** The `readEntry` function of the old class. Present if a rollback would let the old class run on the current state (§8). */
  readonly readByOld: ReadEntry | undefined
  /** The old class, if the peer can roll back to it without data loss. Its configuration must stay valid until the trial ends. */
  readonly old: Pick<FacadeCode, 'className' | 'version' | 'config'> | undefined
}

export type ReverseCode = Omit<ReverseDefinition, 'loses'>

export interface StepCode {
  readonly className: string
  /** At most one of `transform`, `entries` and `map` is defined. If none is, the new class uses the old state unchanged. */
  readonly transform: Transform | undefined
  readonly entries: EntriesTransform | undefined
  /** Builds the new class's state from the old state, entry by entry. Defined only for twin upgrades. */
  readonly map: Mapping | undefined
  /** Creates the initial state of the new class. Twin upgrades and entry-by-entry transforms need it. */
  readonly initialize: Initialize | undefined
  readonly initializePast: Initialize | undefined
  readonly ownsFiles: boolean
  readonly verify: Verify | undefined
}

/**
 * Imports all code of a plan and checks that it is complete. If anything is missing, the upgrade fails before any call has to wait for it.
 *
 * @throws InstarError BundleLoadFailed, which names class, version and cause
 */
export async function loadCode(plan: HostPlan, load: (ref: CodeRef) => Promise<unknown>): Promise<LoadedCode> {
  const read = <T>(ref: CodeRef, name: string, take: (definition: Definition) => T): Promise<T> =>
    readModule(ref, name, take, load)

  const object = await read(plan.object, `${plan.className} version ${plan.object.version}`, definition =>
    objectCode(definition, plan)
  )
  const past: FacadeCode[] = []
  for (const each of plan.past) {
    const name = `The past simulation object of version ${each.revision}`
    past.push(await read(each, name, definition => simulationCode(definition, each, 'past', past.at(-1) ?? object)))
  }
  const future: FacadeCode[] = []
  const mappings = new Map<number, Mapping>()
  for (const each of plan.future) {
    const name = `The future simulation object of version ${each.revision}`
    future.push(
      await read(each, name, definition => simulationCode(definition, each, 'future', future.at(-1) ?? object))
    )
    if (each.model === 'twin') mappings.set(each.revision, await read(each, name, mappingOf))
  }
  // Import the old class now, because rolling back a twin upgrade reuses this process and needs the class to be loaded (§8).
  let readByOld: ReadEntry | undefined
  let old: LoadedCode['old']
  if (plan.rollback?.by === 'exact') {
    const before = plan.rollback.object
    const { contract, config, readEntry } = await read(before, `${plan.className} version ${before.version}`, classOf)
    if (before.revision === plan.object.revision) readByOld = readEntry
    old = { className: contract.name, version: before.version, config }
  }
  // Check now that the reverse transform exists, rather than failing during a rollback.
  if (plan.rollback?.by === 'transform') {
    await read(plan.object, `The rollback from version ${plan.object.version}`, reverseOf)
  }
  assertStands(past, [], plan)
  assertStands(future, past, plan)
  if (object.directory !== undefined) assertNoShadows([...past, ...future], plan)
  const steps = new Map<number, StepCode>()
  for (const step of plan.steps) steps.set(step.to, await loadStep(step, load).catch(failedAt(step.to)))
  const reverse = new Map<number, ReverseCode>()
  for (const step of plan.reverse ?? []) {
    const code = await read(step, `The rollback from version ${step.from}`, reverseOf)
    if (code.entries !== undefined && object.directory !== undefined)
      throw new InstarError(
        'BundleLoadFailed',
        `The rollback from version ${step.from} of ${plan.className} works by entries, but the old class keeps its state in files.`
      )
    reverse.set(step.from, code)
  }
  return { object, past, future, steps, mappings, reverse, readByOld, old }
}

/** Loads the code of one upgrade step. @throws InstarError BundleLoadFailed */
export function loadStep(step: UpgradeStep, load: (ref: CodeRef) => Promise<unknown>): Promise<StepCode> {
  return readModule(step, `The upgrade to version ${step.to}`, definition => stepCode(definition, step), load)
}

async function readModule<T>(
  ref: CodeRef,
  name: string,
  take: (definition: Definition) => T,
  load: (ref: CodeRef) => Promise<unknown>
): Promise<T> {
  try {
    return take(toDefinition(await load(ref)))
  } catch (error) {
    const fault = machineFaultIn(error)
    const from = `from ${ref.entry} of bundle ${ref.bundle.slice(0, 12)}`
    const options = { detail: { bundle: ref.bundle, entry: ref.entry }, cause: error }
    throw fault === undefined
      ? new InstarError('BundleLoadFailed', `${name} cannot be loaded ${from}: ${messageOf(error)}`, options)
      : new InstarError('BundleUnavailable', `${name} cannot be read ${from} now: ${messageOf(fault)}`, options)
  }
}

type Definition = ClassDefinition | UpgradeDefinition

/** Recognises a definition by its fields and not by `instanceof`, because each bundle contains its own copy of the authoring functions. */
function toDefinition(exported: unknown): Definition {
  const definition = exported as { instar?: unknown; format?: unknown } | null | undefined
  const instar = definition?.instar
  if (instar !== 'class' && instar !== 'upgrade') {
    throw new TypeError('its default export is neither a class (defineClass) nor an upgrade (defineUpgrade)')
  }
  if (definition?.format !== 1)
    throw new TypeError(
      `it uses format ${String(definition?.format)} of the authoring functions, but this release supports only format 1`
    )
  return exported as Definition
}

function classOf(definition: Definition): ClassDefinition {
  return definition.instar === 'class' ? definition : definition.to
}

function mappingOf(definition: Definition): Mapping {
  const { map, to } = upgradeOf(definition)
  if (to.directory !== undefined)
    throw new TypeError('the upgrade is a twin, but its new class keeps its state in files')
  if (typeof map !== 'function') throw new TypeError('the upgrade is a twin without a mapping function')
  return map
}

function objectCode(definition: Definition, plan: HostPlan): FacadeCode {
  const code = classOf(definition)
  if (code.contract.name !== plan.className) {
    throw new TypeError(
      `the class is called ${plan.className} in the descriptor, but ${code.contract.name} in the code`
    )
  }
  const { revision, version, contractIds } = plan.object
  const place = {
    revision,
    version,
    contractIds,
    role: 'object',
    model: 'direct',
    interceptorRevision: undefined
  } as const
  const facade = facadeCode(code.contract, { model: 'direct', disallow: {}, ...code }, place)
  return { ...facade, directory: code.directory }
}

function simulationCode(
  definition: Definition,
  { revision, model, contractIds }: SimulationPlan,
  role: 'past' | 'future',
  delegate: FacadeCode
): FacadeCode {
  const upgrade = upgradeOf(definition)
  const { from, to, [role]: code } = upgrade
  if (code === undefined) throw new TypeError(`the upgrade has no ${role} simulation object`)
  const [serves, delegateContract] = role === 'past' ? [from, to.contract] : [to.contract, from]
  if (code.model !== model)
    throw new TypeError(`its model is ${model} in the descriptor, but ${code.model} in the code`)
  assertServes(delegate, delegateContract)
  const place = { revision, version: revision, contractIds, role, model, interceptorRevision: undefined }
  const config = code.config ?? upgrade.to.config
  const facade = { ...facadeCode(serves, code, place), config }
  if (model === 'direct') return facade
  if (model === 'shadowed') return { ...facade, delegateShadows: shadowsOf(code, delegateContract) }
  if (model === 'twin') {
    const other = role === 'past' ? upgrade.future : upgrade.past
    if (other?.model !== 'twin') throw new TypeError('only one of its two simulation objects is a twin')
    return { ...facade, delegateShadows: shadowsOf(code, delegateContract), reverseShadows: shadowsOf(other, serves) }
  }
  if (code.instead === undefined) throw new TypeError('the interceptor has no `instead`')
  const instead = facadeCode(
    delegateContract,
    { model, implementation: code.instead, disallow: {} },
    {
      ...place,
      revision: delegate.revision,
      version: delegate.version,
      contractIds: delegate.contractIds,
      interceptorRevision: revision
    }
  )
  return { ...facade, instead: { ...instead, config } }
}

/**
 * Collects a class's shadow methods (`$m`), which mirror the commands of the neighbouring version (§7). Each of those commands needs one.
 */
function shadowsOf(code: SimulationDefinition, delegate: Contract): ShadowCode {
  const prototype = code.implementation.prototype as Record<string, unknown>
  const shadows = new Map<string, ShadowMethod>()
  for (const [name, { kind }] of Object.entries(delegate.methods)) {
    const shadow = prototype[`$${name}`]
    if (kind !== 'command') continue
    if (typeof shadow !== 'function') throw new TypeError(`its class lacks the shadow $${name}`)
    shadows.set(name, shadow as ShadowMethod)
  }
  return { implementation: code.implementation as unknown as ShadowCode['implementation'], shadows }
}

/**
 * Checks that every simulation object can mirror the commands of its neighbours (§7). A failure here means that the peer built an invalid
 * plan.
 */
function assertStands(side: readonly FacadeCode[], across: readonly FacadeCode[], plan: HostPlan): void {
  const models = side.map(each => each.model)
  const other = across.map(each => each.model)
  for (const [i, { model, revision, role }] of side.entries()) {
    if (canExtendChain(model, models.slice(0, i), other)) continue
    throw new InstarError(
      'BundleLoadFailed',
      `The ${role} simulation object of version ${revision} of ${plan.className} (${model}) cannot have this place in the plan, because its shadows would not run.`
    )
  }
}

/**
 * Refuses shadow methods (`$m`) if the object keeps its state in files (§8). Files and a simulation object's state cannot be updated in one
 * atomic step.
 */
function assertNoShadows(simulations: readonly FacadeCode[], plan: HostPlan): void {
  const shadowing = simulations.find(each => each.model === 'shadowed' || each.model === 'twin')
  if (shadowing === undefined) return
  throw new InstarError(
    'BundleLoadFailed',
    `The ${shadowing.role} simulation object of version ${shadowing.revision} of ${plan.className} (${shadowing.model}) cannot be used with a class that keeps its state in files. Use a direct one or an interceptor.`
  )
}

function stepCode(definition: Definition, step: UpgradeStep): StepCode {
  // This upgrade is a patch: the contract stays the same, and the new class uses the old state unchanged.
  if (definition.instar === 'class' && step.transform === 'none' && step.fromRevision === step.toRevision)
    return { ...carriedOver, className: definition.contract.name, ownsFiles: definition.directory !== undefined }
  const { transform, entries, to, past, verify } = upgradeOf(definition)
  const code: StepCode = {
    ...carriedOver,
    className: to.contract.name,
    initialize: to.initialize,
    initializePast: past?.initialize,
    ownsFiles: to.directory !== undefined,
    verify
  }
  switch (step.transform) {
    case 'none':
      return code
    case 'mapping':
      return { ...code, map: mappingOf(definition) }
    case 'whole':
      if (typeof transform === 'function') return { ...code, transform }
      throw new TypeError('the descriptor names a transform, but the upgrade has none')
    case 'entries':
      if (typeof entries?.entries !== 'function')
        throw new TypeError('the descriptor names a transform by entries, but the upgrade has none')
      if (code.ownsFiles)
        throw new TypeError('the transform works by entries, but the new class keeps its state in files')
      return { ...code, entries }
  }
}

function reverseOf(definition: Definition): ReverseCode {
  const { reverse } = upgradeOf(definition)
  if (typeof reverse?.transform === 'function' || typeof reverse?.entries?.entries === 'function') return reverse
  throw new TypeError('the descriptor names a reverse transform, but the upgrade has none')
}

const carriedOver = {
  transform: undefined,
  entries: undefined,
  map: undefined,
  initialize: undefined,
  initializePast: undefined,
  verify: undefined
}

function upgradeOf(definition: Definition): UpgradeDefinition {
  if (definition.instar !== 'upgrade') throw new TypeError('it defines a class, but an upgrade is needed')
  return definition
}

/** Checks that a simulation object's delegate has all methods that the simulation object was written against. */
function assertServes(delegate: FacadeCode, contract: Contract): void {
  for (const [name, method] of Object.entries(contract.methods)) {
    const served = delegate.methods.get(name)
    if (served === undefined) {
      throw new TypeError(
        `it was written for an adjacent version with the method ${name}, which ${delegate.className} version ${delegate.revision} does not have`
      )
    }
    if (served.kind !== method.kind) {
      throw new TypeError(
        `it expects ${name} to be a ${method.kind}, but it is a ${served.kind} in ${delegate.className} version ${delegate.revision}`
      )
    }
  }
}

function facadeCode(
  contract: Contract,
  code: SimulationDefinition,
  place: Pick<FacadeCode, 'revision' | 'version' | 'contractIds' | 'role' | 'model' | 'interceptorRevision'>
): FacadeCode {
  if (typeof code.implementation !== 'function') throw new TypeError('its implementation is not a class')
  const prototype = code.implementation.prototype as Record<string, unknown>
  const methods = new Map<string, FacadeMethod>()
  for (const [name, method] of Object.entries(contract.methods)) {
    // Names with `$` are reserved for shadow methods and for built-in methods of the runtime.
    if (name.startsWith('$'))
      throw new TypeError(
        `the contract ${contract.name} has the method ${name}, but method names must not begin with $`
      )
    const run = prototype[name]
    const disallowed = code.disallow[name]
    if (typeof run !== 'function' && disallowed === undefined) {
      throw new TypeError(`its class lacks the method ${name} of the contract ${contract.name} (R6)`)
    }
    methods.set(name, {
      name,
      kind: method.kind,
      input: method.input['~standard'],
      output: method.output['~standard'],
      http: method.http,
      disallowed,
      run: run as FacadeMethod['run']
    })
  }
  return {
    ...place,
    className: contract.name,
    implementation: code.implementation as unknown as FacadeCode['implementation'],
    methods,
    delegateShadows: undefined,
    reverseShadows: undefined,
    instead: undefined,
    initialize: code.initialize,
    readEntry: code.readEntry,
    config: code.config,
    directory: undefined
  }
}

import {
  listRequiredConfigNames,
  type CalledContract,
  type HostPlan,
  type ObjectPlan,
  type SimulationPlan
} from '@instar/formats'
import { getDeclaredContract, type Contract, type DeclaredCall } from '../contract/contract.js'
import { listCallableMethods } from '../contract/topic.js'
import type { ClassDefinition } from '../definition/define-class.js'
import { createProgramProxyClass, createRequiredConfigValidator } from '../definition/define-program.js'
import type { UpgradeDefinition } from '../definition/define-upgrade.js'
import type { SimulationDefinition } from '../definition/simulation.js'
import type { ReverseDefinition } from '../definition/reverse.js'
import type { Mapping } from '../definition/twin.js'
import { deriveExtension } from '../definition/derive/derive.js'
import type { FacadeCode, FacadeMethod, ShadowMethod, ShadowMethodTable } from './facade.js'
import { inspectArguments } from '../definition/derive/shapes/inspect.js'
import { unshareDefaults } from './unshared-defaults.js'
import { limitArgumentIssues, limitIssues, validateWithSchema } from './validate.js'
import { compileCollections, createEntryValidator } from '../collections/collection-type.js'

// The following functions each extract one part of a bundle's default export. They throw a TypeError if that part is missing.

/** The default export of a bundle's module. */
export type BundleDefinition = ClassDefinition | UpgradeDefinition

/**
 * Checks that a bundle's default export is a class or an upgrade. It looks at fields instead of using `instanceof`, because each bundle
 * contains its own copy of the authoring functions.
 */
export function toBundleDefinition(exported: unknown): BundleDefinition {
  const definition = exported as { instar?: unknown; format?: unknown } | null | undefined
  const instar = definition?.instar
  if (instar !== 'class' && instar !== 'upgrade') {
    throw new TypeError('its default export is neither a class (defineClass) nor an upgrade (defineUpgrade)')
  }
  if (definition?.format !== 1)
    throw new TypeError(
      `it uses format ${String(definition?.format)} of the authoring functions, but this release supports only format 1: update Instar`
    )
  return exported as BundleDefinition
}

/** Returns the class itself, or the class to which the upgrade leads. */
function classOf(definition: BundleDefinition): ClassDefinition {
  return definition.instar === 'class' ? definition : definition.to
}

/** Returns the definition as an upgrade. Throws if it is a plain class. */
export function requireUpgradeDefinition(definition: BundleDefinition): UpgradeDefinition {
  if (definition.instar !== 'upgrade') throw new TypeError('it defines a class, but an upgrade is needed')
  return definition
}

/** Returns the function that builds a twin's state. */
export function requireTwinMapping(definition: BundleDefinition): Mapping {
  const { map } = requireUpgradeDefinition(definition)
  if (typeof map !== 'function') throw new TypeError('the upgrade is a twin without a mapping function')
  return map
}

/** Returns the transform that converts a state back to the version before. */
export function requireReverseTransform(definition: BundleDefinition): ReverseDefinition {
  const { reverse } = requireUpgradeDefinition(definition)
  if (typeof reverse?.transform === 'function' || typeof reverse?.entries?.entries === 'function') return reverse
  throw new TypeError('the descriptor names a reverse transform, but the upgrade has none')
}

/** Builds the code that serves calls for the object in a host plan. @throws TypeError if the class does not match the plan or its contract */
export function buildObjectCode(definition: BundleDefinition, plan: HostPlan): FacadeCode {
  const code = resolveClassDefinition(definition, plan.object)
  if (code.contract.name !== plan.className) {
    throw new TypeError(
      `the class is called ${plan.className} in the descriptor, but ${code.contract.name} in the code`
    )
  }
  const { revision, version, contractId, isExtension } = plan.object
  const place = {
    usesHeaders: code.headers,
    endsAtRedirect: code.endsAtRedirect,
    hasUnsignedWatches: code.signsQueries !== true,
    isExtension,
    revision,
    version,
    contractId,
    calls: matchDeclaredCalls(code.calls, plan.object.calls).set(code.contract, { contractId, revision }),
    role: 'object',
    model: 'direct',
    interceptorRevision: undefined
  } as const
  const facade = buildFacadeCode(code.contract, { model: 'direct', disallow: {}, ...code }, place)
  return { ...facade, isProgram: plan.object.program !== undefined, onMembersChanged: resolveOnMembersChanged(code) }
}

function resolveOnMembersChanged({
  contract,
  calls = [],
  onMembersChanged: name
}: ClassDefinition): FacadeCode['onMembersChanged'] {
  if (name === undefined) return undefined
  const refusal = new TypeError(
    `its option onMembersChanged is ${name}, but must name a command or flow of ${contract.name} without arguments`
  )
  const method = contract.methods[name]
  if (method?.kind !== 'command' && method?.kind !== 'flow') throw refusal
  const valid = validateWithSchema(method.input['~standard'], [], () => refusal)
  // Do not wait for an asynchronous validator, because the arguments are validated again when the method runs.
  if (valid instanceof Promise) valid.catch(() => undefined)
  return {
    method: name,
    classNames: [contract, ...calls].map(each => getDeclaredContract(each).name)
  }
}

/**
 * Returns the class that a module defines. For a program, the names of the required configuration values are taken from the host plan. The
 * module's own list can be outdated, because a release that only replaces the program's files can reuse an earlier module.
 */
export function resolveClassDefinition(definition: BundleDefinition, { program }: ObjectPlan): ClassDefinition {
  return program === undefined
    ? classOf(definition)
    : {
        ...classOf(definition),
        config: createRequiredConfigValidator(listRequiredConfigNames(program), program.optionalConfig)
      }
}

/**
 * Adds HTTP routes to a program that was released without a contract. The next upgrade declares the program's routes in its `from`
 * contract, and its simulation object needs to call them.
 */
export function addRoutesFromNextUpgrade(next: BundleDefinition, object: FacadeCode): FacadeCode {
  const { from } = requireUpgradeDefinition(next)
  const code = { model: 'direct', disallow: {}, implementation: createProgramProxyClass(from) } as const
  const { methods, implementation } = buildFacadeCode(from, code, object)
  return { ...object, methods, implementation }
}

/** Returns the code of a simulation object. @throws TypeError if it does not fit the plan, its contract or its delegate */
export function buildSimulationCode(
  definition: BundleDefinition,
  plan: SimulationPlan,
  role: 'past' | 'future',
  delegate: FacadeCode
): FacadeCode {
  if (plan.isDerived === true) return deriveSimulation(classOf(definition).contract, plan, role, delegate)
  const { revision, model, contractId, isExtension, calls: planned, className, index } = plan
  const upgrade = requireUpgradeDefinition(
    index === undefined ? definition : toBundleDefinition(classOf(definition).simulations?.[index])
  )
  const { from, to, [role]: code } = upgrade
  if (code === undefined) throw new TypeError(`the upgrade has no ${role} simulation object`)
  const [serves, delegateContract] = role === 'past' ? [from, to.contract] : [to.contract, from]
  if (code.model !== model)
    throw new TypeError(`its model is ${model} in the descriptor, but ${code.model} in the code`)
  assertDelegateServesContract(delegate, delegateContract)
  const calls = matchDeclaredCalls(upgrade.calls, planned)
    .set(delegateContract, { contractId: delegate.contractId, revision: delegate.revision })
    .set(serves, { contractId, revision })
  const place = {
    revision,
    version: revision,
    contractId,
    calls,
    role,
    model,
    usesHeaders: upgrade.headers,
    endsAtRedirect: upgrade.endsAtRedirect,
    interceptorRevision: undefined
  }
  const config = code.config ?? upgrade.to.config
  const facade = { ...buildFacadeCode(serves, code, place), config, isExtension, className: className ?? serves.name }
  if (model === 'direct') return { ...facade, derivedMethods: upgrade.derivation?.methods }
  if (model === 'shadowed') return { ...facade, delegateShadows: collectShadowMethods(code, delegateContract) }
  if (model === 'twin') {
    const other = role === 'past' ? upgrade.future : upgrade.past
    if (other?.model !== 'twin') throw new TypeError('only one of its two simulation objects is a twin')
    return {
      ...facade,
      delegateShadows: collectShadowMethods(code, delegateContract),
      reverseShadows: collectShadowMethods(other, serves)
    }
  }
  if (code.instead === undefined) throw new TypeError('the interceptor has no `instead`')
  const instead = buildFacadeCode(
    delegateContract,
    { model, implementation: code.instead, disallow: {} },
    {
      ...place,
      revision: delegate.revision,
      version: delegate.version,
      contractId: delegate.contractId,
      interceptorRevision: revision
    }
  )
  return { ...facade, instead: { ...instead, config } }
}

/**
 * Derives the simulation object between two contracts, where the newer contract only adds to the older one. The derived simulation object
 * runs none of the author's code, so it needs neither `calls` nor a configuration.
 */
function deriveSimulation(
  serves: Contract,
  { revision, model, contractId }: SimulationPlan,
  role: 'past' | 'future',
  delegate: FacadeCode
): FacadeCode {
  const [old, next] = role === 'past' ? [serves, delegate.contract] : [delegate.contract, serves]
  const place = {
    revision,
    version: revision,
    contractId,
    calls: new Map(),
    role,
    model,
    interceptorRevision: undefined
  }
  const { [role]: simulation, derivation } = deriveExtension(old, next)
  const code = { ...buildFacadeCode(serves, simulation, place), derivedMethods: derivation.methods }
  return role === 'past' ? { ...code, extendedBy: delegate } : code
}

/** Pairs each contract in the code's `calls` option with the entry at the same position in the signed upgrade's list of calls. */
function matchDeclaredCalls(
  declared: readonly DeclaredCall[] = [],
  planned: readonly CalledContract[] = []
): Map<Contract, CalledContract> {
  if (declared.length !== planned.length)
    throw new TypeError(
      `its \`calls\` has ${declared.length} entries in the code, but ${planned.length} in the descriptor`
    )
  return new Map(declared.map((each, i) => [getDeclaredContract(each), planned[i] as CalledContract]))
}

/**
 * Collects a class's shadow methods for the commands of the neighbouring version (§7). Each of those commands needs one: for example,
 * `$post` mirrors the command `post`.
 */
function collectShadowMethods(code: SimulationDefinition, delegate: Contract): ShadowMethodTable {
  const prototype = code.implementation.prototype as Record<string, unknown>
  const shadows = new Map<string, ShadowMethod>()
  for (const [name, { kind }] of Object.entries(delegate.methods)) {
    const shadow = prototype[`$${name}`]
    if (kind !== 'command') continue
    if (typeof shadow !== 'function') throw new TypeError(`its class lacks the shadow $${name}`)
    shadows.set(name, shadow as ShadowMethod)
  }
  return { implementation: code.implementation as unknown as ShadowMethodTable['implementation'], shadows }
}

/** Checks that the code to which a simulation object forwards its calls has all the methods that the simulation object expects. */
function assertDelegateServesContract(delegate: FacadeCode, contract: Contract): void {
  for (const [name, method] of listCallableMethods(contract)) {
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

function buildFacadeCode(
  contract: Contract,
  code: SimulationDefinition,
  place: Pick<FacadeCode, 'revision' | 'version' | 'contractId' | 'calls' | 'role' | 'model' | 'interceptorRevision'>
): FacadeCode {
  if (typeof code.implementation !== 'function') throw new TypeError('its implementation is not a class')
  const prototype = code.implementation.prototype as Record<string, unknown>
  const methods = new Map<string, FacadeMethod>()
  for (const [name, method] of listCallableMethods(contract)) {
    // Names that begin with `$` are reserved for Instar's built-in methods, and for the methods that mirror another version's commands.
    if (name.startsWith('$'))
      throw new TypeError(
        `the contract ${contract.name} has the method ${name}, but method names must not begin with $`
      )
    const run = prototype[name]
    const disallowed = code.disallow[name]
    if (typeof run !== 'function' && disallowed === undefined) {
      throw new TypeError(`its class lacks the method ${name} of the contract ${contract.name}`)
    }
    methods.set(name, {
      name,
      kind: method.kind,
      input: unshareDefaults(
        limitArgumentIssues(contract, name, method, code.inputs?.get(name)),
        inspectArguments(method)
      ),
      output: limitIssues(method.output),
      http: method.http,
      grpc: method.grpc,
      disallowed,
      run: run as FacadeMethod['run']
    })
  }
  const collections = compileCollections(code.collections)
  return {
    ...place,
    contract,
    className: contract.name,
    implementation: code.implementation as unknown as FacadeCode['implementation'],
    methods,
    delegateShadows: undefined,
    reverseShadows: undefined,
    instead: undefined,
    initialize: code.initialize,
    collections,
    readEntry: createEntryValidator(collections, code.readEntry),
    config: code.config,
    isProgram: false
  }
}

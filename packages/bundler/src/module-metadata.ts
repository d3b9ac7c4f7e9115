import {
  type DeclaredHealthPolicy,
  type HostCapability,
  lossDescriptionLengthMax,
  omitUndefined,
  type SimulationModel,
  type StateKind,
  type TransformKind,
  validateDeclaredLosses,
  validateHealthPolicy
} from '@instar/formats'
import type {
  ClassDefinition,
  Contract,
  DeclaredCall,
  SimulationDefinition,
  UpgradeDefinition
} from '@instar/simulator-runtime'
import { diffDerivedUpgrade, type ContractDiffLine } from '@instar/simulator-runtime/derive'
import { compileInPlaceCode } from '@instar/simulator-runtime/shapes'
import { listCallableMethods } from '@instar/simulator-runtime/topics'
import { type CollectionsSummary, describeUnconvertedCollections, summarizeCollections } from './collection-facts.js'
import { compareContracts, type ContractSummary, summarizeContract } from './contract-facts.js'
import { assertGrpcChangesHandled } from './grpc-upgrade.js'
import { extractProgramMetadata, type ProgramMetadata } from './program-metadata.js'
import { assertTopicsAreConverted, assertValidTopics } from './topic-facts.js'
import { hashTransform } from './transform-hash.js'

/** Metadata about the class or upgrade that a module exports. The upgrade descriptor is built from it. */
export interface ModuleMetadata {
  readonly kind: 'class' | 'upgrade'
  readonly newClass: string
  /** The class that the upgrade replaces. Absent if the module defines a new class. */
  readonly oldClass?: string
  /** The contract that the upgrade starts from. */
  readonly oldContract?: ContractSummary
  readonly contract: ContractSummary
  /** The collections of the new class, if any. */
  readonly collections?: CollectionsSummary
  /** The collections that the upgrade starts from. Absent if its `from` has none, or is only a contract. */
  readonly oldCollections?: CollectionsSummary
  /** Set if a class with collections seems to use `ctx.state` too. It is found by a text search of the code. */
  readonly hasUntypedData?: true
  /** The contracts that the new class declares in `calls`, if any. */
  readonly calls?: readonly DeclaredCallSummary[]
  /** The contracts that the simulation objects call, if any. */
  readonly simulationCalls?: readonly DeclaredCallSummary[]
  /** The upgrades that the new class lists in `simulations`, if any. */
  readonly simulations?: readonly ModuleMetadata[]
  readonly future?: SimulationModel
  readonly past?: SimulationModel
  /** The commands that a peer may refuse until it has switched to the new version. Present only if the simulation objects are derived. */
  readonly refusable?: readonly string[]
  /** How the contracts, the collections and the stored types differ, and what the upgrade does about it. Present only for a derived upgrade. */
  readonly diff?: readonly ContractDiffLine[]
  /** The names in `stored` of a derived upgrade. Absent if the author has written the transform. */
  readonly stored?: readonly string[]
  /**
   * Present if a derived upgrade leaves some collections where they are. It converts those in `converted` at each read and write. A rollback
   * pauses calls for those in `reversed`.
   */
  readonly inPlace?: Readonly<Record<'converted' | 'reversed', readonly string[]>> & {
    readonly rebuildsUntyped: boolean
  }
  /** The lines of an error message, if a derived upgrade does not convert a collection whose defaults or options differ. */
  readonly unconverted?: readonly string[]
  /** Says which default or converter gives stored entries another value each time the module loads. */
  readonly loadTimeProblem?: string
  /** The methods of the old contract that a peer refuses after its upgrade. Absent if there are none. */
  readonly refused?: readonly string[]
  /** The options of the new class that decide how it behaves, by name. The value is a short text, or empty for a flag or a function. */
  readonly options?: Readonly<Record<string, string>>
  /** The options that the new class turns off by name, with `false` or an empty list. Absent if there are none. */
  readonly turnedOff?: readonly string[]
  /** The methods of the contract that the code may queue with `ctx.after`. They are found by a text search of the code. */
  readonly queued?: readonly string[]
  readonly transform: TransformKind
  /** Identifies the code that converts the state; see `hashTransform`. Absent if there is no such code, or if it is unknown. */
  readonly transformHash?: string
  /**
   * Present if the upgrade has a reverse transform, which lets a peer roll back a failed trial. `loses` describes the data lost in a
   * rollback.
   */
  readonly reverse?: { readonly loses: string }
  /** A class stores its state as keys and values, and a program as files. */
  readonly state: StateKind
  /** The names of the configuration values that the new class requires, if any. */
  readonly config?: string[]
  /** The capabilities of the runtime that the module needs, if any, sorted by name. */
  readonly uses?: HostCapability[] | undefined
  /**
   * What a method does after `ctx.redirect`. It continues if the module was built with the authoring functions of Instar 0.5.0. Absent if the
   * module does not redirect.
   */
  readonly afterRedirect?: 'ends' | 'continues' | undefined
  /** Whether a shared event stream may run unsigned queries. It may if the class is for browsers, and has the functions of Instar 0.5.0. */
  readonly hasUnsignedWatches?: true
  /** The folder of the new class's assets, and the file that defines that class. Both are relative to the module's folder. */
  readonly assets?: { readonly folder: string; readonly definedIn: string }
  /** How to run the class, if it is an external program. */
  readonly program?: ProgramMetadata
  /** The policy that decides whether a trial has failed (§15). */
  readonly health?: DeclaredHealthPolicy
  /** The methods whose callers lose something on purpose, each with the author's description. */
  readonly losses?: Readonly<Record<string, string>>
  /** The data that the transform removes on purpose. */
  readonly drops?: readonly string[]
  /**
   * Whether the new object can also serve calls to the old version (§6). True if the upgrade has no simulation objects and
   * {@link compareContracts} finds no difference between the contracts.
   */
  readonly compatible: boolean
  /** Forbidden operations that the module attempted while loading, such as reading a file. */
  readonly attempts?: readonly string[]
}

/** One contract that a class declares in its `calls` option. `version` is present if the author has specified one. */
export interface DeclaredCallSummary {
  readonly contract: ContractSummary
  readonly version?: number
}

export type ModuleInspectionReply = { readonly facts: ModuleMetadata } | { readonly flaw: string }

/**
 * Extracts the metadata from a module's default export. `instanceof` would not work here, because each bundle contains its own copy of
 * Instar's authoring functions.
 *
 * @throws TypeError if a required part is missing
 */
export function extractModuleMetadata(exported: unknown): ModuleMetadata {
  const definition = (exported ?? {}) as Partial<ClassDefinition> | Partial<UpgradeDefinition>
  if (definition.instar !== 'class' && definition.instar !== 'upgrade')
    throw new TypeError('its default export is neither a class (defineClass) nor an upgrade (defineUpgrade)')
  if ((definition.format as number) !== 1)
    throw new TypeError(
      `it uses format ${String(definition.format)} of the authoring functions, but this release supports only format 1`
    )
  if (definition.instar === 'class') {
    const contract = inspectClass(definition)
    const state = stateKindOf(definition)
    const optional = omitUndefined({
      program: extractProgramMetadata(definition),
      config: listRequiredConfig(definition),
      collections: summarizeCollections(definition.collections)
    })
    return {
      kind: 'class',
      newClass: contract.name,
      contract,
      transform: 'none',
      state,
      ...optional,
      ...extractCallsAndSimulations(definition),
      ...listCapabilities(definition),
      ...summarizeOptions(definition),
      compatible: false
    }
  }
  const upgrade = definition as Partial<UpgradeDefinition>
  const { from, to, calls } = upgrade
  if (from === undefined || to === undefined) throw new TypeError('the upgrade lacks its `from` or its `to`')
  const contract = inspectClass(to)
  const oldContract = summarizeContract(from)
  const keepsContract = compareContracts(oldContract, contract).difference === undefined
  // A derived upgrade that converts only stored data is a migration. With simulation objects, its contract would count as a new one.
  const { future, past } = keepsContract && convertsNoCalls(upgrade) ? ({} as typeof upgrade) : upgrade
  const refused = Object.keys(past?.disallow ?? {})
  assertGrpcChangesHandled(from, to.contract, upgrade)
  if (!keepsContract || (future ?? past) !== undefined) assertTopicsAreConverted(from, to.contract, upgrade)
  return {
    kind: 'upgrade',
    newClass: contract.name,
    oldClass: oldContract.name,
    oldContract,
    contract,
    ...extractCallsAndSimulations(to),
    ...omitUndefined({
      simulationCalls: (future ?? past) && summarizeDeclaredCalls(calls),
      program: extractProgramMetadata(to, upgrade),
      transformHash: hashTransform(upgrade),
      losses: upgrade.loses,
      config: listRequiredConfig(to),
      collections: summarizeCollections(to.collections),
      oldCollections: summarizeCollections(upgrade.oldCollections),
      future: future && inspectSimulation(future, to.contract, from),
      past: past && inspectSimulation(past, from, to.contract)
    }),
    transform: classifyTransform(upgrade),
    ...inspectReverse(upgrade),
    ...listCapabilities(to, upgrade),
    ...inspectHealth(upgrade),
    ...inspectDrops(upgrade),
    ...summarizeOptions(to),
    ...summarizeDerivation(from, to, upgrade),
    ...(refused.length > 0 && { refused }),
    state: stateKindOf(to),
    compatible: future === undefined && past === undefined && keepsContract
  }
}

/** Whether an upgrade is derived, and its simulation objects pass each call on as it is. */
function convertsNoCalls({ from, derivation }: Partial<UpgradeDefinition>): boolean {
  // Each bundle has its own copy of the converter that changes nothing. No other converter serves both directions.
  const unchanged = derivation?.methods.filter(
    ({ old, new: name, args, result, byHand }) =>
      old === name && args.up === args.down && result.up === result.down && !byHand.past && !byHand.future
  )
  return unchanged?.length === Object.keys(from?.methods ?? {}).length
}

function summarizeDerivation(
  old: Contract,
  next: ClassDefinition,
  upgrade: Partial<UpgradeDefinition>
): Pick<ModuleMetadata, 'refusable' | 'diff' | 'stored' | 'inPlace' | 'unconverted'> {
  const { derivation, oldCollections } = upgrade
  if (derivation === undefined) return {}
  const { refusable, stored, hasOwnTransform } = derivation
  const classes = { old: omitUndefined({ collections: oldCollections }), new: next }
  const diff = diffDerivedUpgrade({ old, new: next.contract }, derivation, classes)
  const { layout, reversible = [] } = compileInPlaceCode(upgrade) ?? {}
  const reversed = reversible.filter(name => layout?.rebuilt.includes(name))
  const inPlace = layout && { converted: layout.converted, reversed, rebuildsUntyped: layout.rebuildsUntyped }
  const unconverted = describeUnconvertedCollections(upgrade)
  return {
    refusable,
    diff,
    ...(!hasOwnTransform && { stored }),
    ...omitUndefined({ inPlace }),
    ...(unconverted.length > 0 && { unconverted })
  }
}

function summarizeOptions(
  code: Partial<ClassDefinition>
): Pick<ModuleMetadata, 'options' | 'turnedOff' | 'hasUnsignedWatches'> {
  const { onMembersChanged, calls = [] } = code
  const flags = (['assets', 'headers', 'initialize', 'readEntry'] as const).filter(name => code[name] !== undefined)
  const called = calls.map(each => ('contract' in each ? each.contract : each).name).join(', ') || undefined
  const options = {
    ...Object.fromEntries(flags.map(name => [name, ''])),
    ...omitUndefined({ onMembersChanged, calls: called, config: listRequiredConfig(code)?.join(', ') })
  }
  const turnedOff = [...(code.turnedOff ?? []), ...(code.calls?.length === 0 ? ['calls'] : [])]
  const isForBrowsers = flags.includes('assets') || flags.includes('headers')
  return {
    ...(Object.keys(options).length > 0 && { options }),
    ...(turnedOff.length > 0 && { turnedOff }),
    ...(isForBrowsers && code.signsQueries !== true && { hasUnsignedWatches: true })
  }
}

/** Lists the runtime capabilities that a class and its upgrade need because of their options. */
function listCapabilities(
  code: Partial<ClassDefinition>,
  upgrade: Partial<UpgradeDefinition> = {}
): Pick<ModuleMetadata, 'uses' | 'afterRedirect'> {
  const declared = [code.collections, ...[upgrade, ...(code.simulations ?? [])].flatMap(listCollectionsOfUpgrade)]
  const uses: HostCapability[] = declared.some(each => Object.keys(each ?? {}).length > 0) ? ['collections'] : []
  if (usesDerivation(upgrade)) uses.push('derivation')
  const withHeaders = [code, upgrade, ...(code.simulations ?? [])].filter(each => 'headers' in each)
  if (withHeaders.length === 0) return uses.length === 0 ? {} : { uses }
  // `addDetectedCapabilities` removes `afterRedirect` if the code has no redirect.
  const afterRedirect = withHeaders.some(each => 'endsAtRedirect' in each) ? 'ends' : 'continues'
  return { uses: [...uses, 'headers'], afterRedirect }
}

function listCollectionsOfUpgrade({ oldCollections, to }: Partial<UpgradeDefinition>): Array<object | undefined> {
  return [oldCollections, to?.collections]
}

function usesDerivation({ derivation, entries, reverse }: Partial<UpgradeDefinition>): boolean {
  return (derivation ?? entries?.startsEmpty ?? reverse?.entries?.setsAside) !== undefined
}

function extractCallsAndSimulations({
  calls,
  simulations = []
}: Partial<ClassDefinition>): Pick<ModuleMetadata, 'calls' | 'simulations'> {
  const listed: unknown = simulations
  if (!Array.isArray(listed) || listed.some((each?: Partial<UpgradeDefinition>) => each?.past === undefined))
    throw new TypeError(
      'its `simulations` must be a list of upgrades (defineUpgrade) that have a past simulation object'
    )
  return omitUndefined({
    calls: summarizeDeclaredCalls(calls),
    simulations: listed.length === 0 ? undefined : listed.map(extractModuleMetadata)
  })
}

function summarizeDeclaredCalls(calls: unknown = []): DeclaredCallSummary[] | undefined {
  const problem = 'its `calls` must be a list of contracts (defineContract), or of `{ contract, version }`'
  if (!Array.isArray(calls)) throw new TypeError(problem)
  const facts = calls.map((call: unknown) => {
    // An item of `calls` can be undefined because of a circular import.
    const { contract = call as Contract | undefined, version } = (call ?? {}) as Partial<
      Exclude<DeclaredCall, Contract>
    >
    if (contract?.methods === undefined) throw new TypeError(problem)
    return { contract: summarizeContract(contract), ...omitUndefined({ version }) }
  })
  return facts.length === 0 ? undefined : facts
}

function classifyTransform({ transform, entries, map }: Partial<UpgradeDefinition>): TransformKind {
  if (map !== undefined) return 'mapping'
  if (entries === undefined) return transform === undefined ? 'none' : 'whole'
  const functions = [entries.entries, entries.futureEntries ?? entries.entries] as readonly unknown[]
  if (functions.every(each => typeof each === 'function')) return 'entries'
  throw new TypeError('its transform is neither a function nor `{ entries, futureEntries? }` of functions')
}

/** Checks that a reverse transform declares which data a rollback loses. Signers see this declaration before they sign (R22). */
function inspectReverse({ reverse, map }: Partial<UpgradeDefinition>): Pick<ModuleMetadata, 'reverse'> {
  if (reverse === undefined) return {}
  if (map !== undefined)
    throw new TypeError('a twin cannot have a reverse transform: its rollback is exact without one')
  const { transform, entries, loses } = reverse as Partial<NonNullable<UpgradeDefinition['reverse']>>
  const functions: readonly unknown[] =
    entries === undefined ? [transform] : [entries.entries, entries.pastEntries ?? entries.entries]
  if (!functions.every(each => typeof each === 'function'))
    throw new TypeError('its reverse transform is neither a function nor `{ entries, pastEntries? }` of functions')
  if (typeof loses !== 'string' || loses.trim() === '' || loses.length > lossDescriptionLengthMax)
    throw new TypeError(
      `its reverse transform has to state what it loses (\`loses\`), in at most ${lossDescriptionLengthMax} characters`
    )
  return { reverse: { loses } }
}

function inspectDrops({ drops }: Partial<UpgradeDefinition>): Pick<ModuleMetadata, 'drops'> {
  if (drops === undefined) return {}
  const problem = validateDeclaredLosses(drops)
  if (problem !== undefined) throw new TypeError(`its list \`drops\` is not valid: ${problem}`)
  return { drops }
}

/** Validates the health policy at build time, so that mistakes are found before the trial (§15). */
function inspectHealth({ health }: Partial<UpgradeDefinition>): Pick<ModuleMetadata, 'health'> {
  if (health === undefined) return {}
  const problem = validateHealthPolicy(health)
  if (problem !== undefined) throw new TypeError(`its health policy is not valid: ${problem}`)
  return { health }
}

function stateKindOf({ directory }: Partial<ClassDefinition>): StateKind {
  return directory === undefined ? 'managed' : 'directory'
}

function inspectClass({
  contract,
  implementation,
  config,
  onMembersChanged,
  program
}: Partial<ClassDefinition>): ContractSummary {
  if (contract === undefined) throw new TypeError('the class has no contract')
  if (program !== undefined && 'collections' in program)
    throw new TypeError('a program keeps its data in files, so it cannot have `collections`: remove them')
  assertValidTopics(contract, program)
  const callable = listCallableMethods(contract)
  const misplaced = callable.find(
    ([, { grpc }]) => (grpc !== undefined) !== (program?.endpoints?.['port']?.kind === 'grpc')
  )
  if (misplaced !== undefined)
    throw new TypeError(
      misplaced[1].grpc === undefined
        ? `its main endpoint has the kind grpc, but ${misplaced[0]} is no gRPC method: remove it from the contract`
        : `the gRPC method ${misplaced[0]} needs a program (defineProgram) whose endpoint \`port\` has the kind grpc`
    )
  assertImplements({ ...contract, methods: Object.fromEntries(callable) }, implementation, {})
  if (onMembersChanged !== undefined && (contract.methods[onMembersChanged]?.kind ?? 'query') === 'query')
    throw new TypeError(
      `its \`onMembersChanged\` must name a command or flow of ${contract.name}, not ${onMembersChanged}`
    )
  if (config !== undefined) assertConfigValidator(config)
  return summarizeContract(contract)
}

/**
 * Checks that a class's configuration validator allows unknown keys. All versions share one configuration, so the configuration may already
 * hold keys for the next version.
 */
function assertConfigValidator(config: Partial<NonNullable<ClassDefinition['config']>>): void {
  const countIssues = (values: object): number => {
    const result = config['~standard']?.validate(values)
    if (result === undefined || result instanceof Promise)
      throw new TypeError('its `config` must be one synchronous validator for all values, such as z.object({ … })')
    return result.issues?.length ?? 0
  }
  if (countIssues({ NAME_OF_A_LATER_VERSION: 'value' }) > countIssues({}))
    throw new TypeError('its `config` must allow unknown names, because later versions can need more values')
}

/** Finds the values that a class requires, by validating an empty configuration. */
function listRequiredConfig({ config }: Partial<ClassDefinition>): string[] | undefined {
  const result = config?.['~standard'].validate({})
  const issues = result instanceof Promise ? [] : (result?.issues ?? [])
  const keys = issues.flatMap(({ path = [] }) => path.slice(0, 1))
  const names = new Set(keys.map(key => String(typeof key === 'object' ? key.key : key)))
  return names.size === 0 ? undefined : [...names].sort()
}

function inspectSimulation(simulation: SimulationDefinition, serves: Contract, delegate: Contract): SimulationModel {
  const { model, implementation, instead, disallow } = simulation
  assertImplements(serves, implementation, disallow)
  if (model === 'interceptor') assertImplements(delegate, instead, {})
  if (model === 'shadowed' || model === 'twin')
    assertShadows(delegate, implementation.prototype as Record<string, unknown>)
  return model
}

/**
 * Checks that a simulation object has exactly one shadow method, named `$<command>`, for each command of the version that it mirrors (§7).
 * TypeScript reports this mistake too, but the author may not have run the compiler.
 */
function assertShadows(delegate: Contract, prototype: Record<string, unknown>): void {
  const commands = Object.keys(delegate.methods).filter(name => delegate.methods[name]?.kind === 'command')
  for (const name of commands) {
    if (typeof prototype[`$${name}`] !== 'function')
      throw new TypeError(
        `a shadowed simulation object or a twin lacks the shadow $${name} for ${delegate.name}.${name}`
      )
  }
  for (const name of Object.getOwnPropertyNames(prototype)) {
    if (name.startsWith('$') && !commands.includes(name.slice(1)))
      throw new TypeError(`${delegate.name} has no command for the shadow ${name}`)
  }
}

/** Checks that the class implements each method of the contract or declares it as disallowed (R6). */
function assertImplements(
  contract: Contract,
  implementation: unknown,
  disallow: Readonly<Record<string, string>>
): void {
  const prototype = (implementation as { prototype?: Record<string, unknown> } | undefined)?.prototype
  for (const name of Object.keys(contract.methods)) {
    if (typeof prototype?.[name] !== 'function' && disallow[name] === undefined)
      throw new TypeError(`a class lacks the method ${name} of the contract ${contract.name}`)
  }
}

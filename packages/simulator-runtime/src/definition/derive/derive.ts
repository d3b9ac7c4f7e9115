// Derives the code of an upgrade from the types of two contracts:
//
// 1. `shapes/` reads the structure (the shape) of each validator.
// 2. `link.ts` pairs the old and new shapes into links, and finds where each change applies.
// 3. `differences.ts` lists the differences that no change covers.
// 4. `converters.ts` compiles the links into converter functions.
// 5. `methods.ts` builds two direct simulation objects from the converters.
// 6. `transform.ts` builds an entry-by-entry transform and its reverse, for the data in `collections.ts` and `stored.ts`.

import type { Contract } from '../../contract/contract.js'
import type { Change, StoredTypes } from '../change.js'
import type { EntriesTransform } from '../entries.js'
import type { ReverseDefinition } from '../reverse.js'
import type { SimulationDefinition } from '../simulation.js'
import type { MappedEntry } from '../twin.js'
import {
  CollectionConverter,
  inspectCollections,
  listCollectionTypes,
  pairCollections,
  type CollectionPair,
  type DerivedCollectionOptions
} from './collections.js'
import { ConverterCompiler, type ConverterPair } from './converters.js'
import { normaliseName, type EntryPlace } from './data-names.js'
import { diffContractShapes, type ContractDiffLine, type DeclaredChanges } from './diff.js'
import { compareTopLevelTypes, UnexplainedDifferencesError, type ContractTypeComparison } from './differences.js'
import { listLinksRecursively, ShapeLinker, type OldAndNew, type ShapeLink } from './link.js'
import { convertWithLookups } from './lookups.js'
import { createArgumentComparison, createDroppedPartFinder, describeDeclaredLosses } from './losses.js'
import {
  collectArgumentValidators,
  createLookupGuard,
  createCallConverter,
  deriveSimulationObject,
  pairContractMethods,
  type DerivedMethodOptions,
  type MethodPair,
  type CallConverter
} from './methods.js'
import { assertValidChanges, assertValidCollectionChanges, assertValidDeriveOptions } from './options.js'
import { isProvablyReversible } from './reversible.js'
import { inspectContract, type ContractShape } from './shapes/inspect.js'
import {
  customConditionDescription,
  isRevisionRule,
  listShapesRecursively,
  mapNestedShapes,
  mapValues,
  type ValidatorShape
} from './shapes/shape.js'
import { createUntypedDataRules, describeDataLostInRollback, linkStoredTypes, type StoredTypeLookup } from './stored.js'
import {
  deriveBackfill,
  deriveEntriesTransform,
  deriveReverseTransform,
  findUncoveredName,
  type ConvertedClass,
  type EntryBackfill
} from './transform.js'

export { listCollectionTypes, pairCollections, toCollectionContract } from './collections.js'
export { draftGapName, draftUpgradeOptions, type DraftedVersion } from './draft.js'
export type { ContractDiffLine } from './diff.js'
export { formatContractDifferences, UnexplainedDifferencesError, type ContractDifference } from './differences.js'

/** Metadata about how the code of an upgrade was derived. The build and `instar upgrade check` read it. */
export interface DerivedUpgradeMetadata {
  /** The methods that both versions have. A method is left out if the author has written both its past and its future simulation by hand. */
  readonly methods: readonly MethodPair[]
  readonly toOldCall: CallConverter
  /** Set if the author converts the state with a hand-written transform, instead of a derived one. */
  readonly hasOwnTransform?: true
  /** The names listed in the upgrade's `stored` option. */
  readonly stored: readonly string[]
  readonly findStored: StoredTypeLookup
  /** The collections whose conversion is derived. Absent if the bundle contains the authoring functions of Instar 0.5.0. */
  readonly collections?: readonly CollectionPair[]
  /** Returns the converters of the key or the value of one of `collections`. */
  readonly compileStored?: (link: ShapeLink) => ConverterPair
  /** Returns the name that `stored` or `unchanged` needs for an old entry that no option covers. Absent whenever `collections` is. */
  readonly findUncoveredName?: (entry: MappedEntry) => string | undefined
  /** Absent without a derived transform, and if the bundle contains the authoring functions of Instar 0.6.0 or older. */
  readonly backfill?: EntryBackfill
  /** Runs the converters of this upgrade. Each bundle has its own copy of that function. Absent in a bundle of Instar 0.5.0. */
  readonly convertWithLookups?: typeof convertWithLookups
  /** The old fields that the author drops on purpose. */
  readonly removed: readonly string[]
  /** The author's descriptions of the data that `up` functions drop on purpose. They come from the `loses` option of each `change(…)`. */
  readonly loses: readonly string[]
  /** Descriptions of the new contract's additions that need no `change(…)`, such as "the method get". */
  readonly additions: readonly string[]
  /** The commands of the new contract that a peer may refuse while it still runs the old version. */
  readonly refusable: readonly string[]
  /** The author's options. Absent if the bundle contains the authoring functions of Instar 0.5.0. */
  readonly declared?: DeclaredChanges
}

/** The past and future simulation objects that were derived for two contracts. */
export interface DerivedSimulations {
  readonly future: SimulationDefinition
  readonly past: SimulationDefinition
  readonly derivation: DerivedUpgradeMetadata
}

/** The options of `defineUpgrade` from which the upgrade's code is derived. */
export interface DeriveOptions extends DerivedMethodOptions, DerivedCollectionOptions {
  readonly changes: readonly Change[]
  readonly stored?: StoredTypes
  readonly unchanged?: readonly string[]
  readonly transform?: unknown
}

/**
 * Derives the simulation objects. Also derives the transform and its reverse, if the old class has collections or the options describe its
 * data, and the author has written no transform.
 * @throws TypeError that lists each difference between the types that no `change(…)` covers
 */
export function deriveUpgrade(
  contracts: OldAndNew<Contract>,
  options: DeriveOptions,
  classes: OldAndNew<ConvertedClass> = { old: {}, new: {} }
): DerivedSimulations & { readonly entries?: EntriesTransform; readonly reverse?: ReverseDefinition } {
  assertValidDeriveOptions(contracts, options)
  const { stored = {}, unchanged = [], drops = [], transform } = options
  const derivesTransform =
    transform === undefined && (options.stored ?? options.unchanged ?? classes.old.collections) !== undefined
  const linker = new ShapeLinker(options.changes)
  const shapes = { old: inspectContract(contracts.old), new: inspectContract(contracts.new) }
  const known = inspectCollections(classes)
  assertValidCollectionChanges(known, options)
  assertValidChanges(linker.changes, [shapes.old, known.old], stored)
  const linked = pairContractMethods(shapes, linker, options)
  const { pairs, ...compared } = pairCollections(derivesTransform ? known : { old: {}, new: {} }, linker, options)
  const links = listLinksRecursively(
    ...linked.methods.flatMap(each => [each.args, each.result]),
    ...pairs.map(each => each.value)
  )
  const roots = linkStoredTypes(stored, linker, links)
  const differences = [linked, compared, compareTopLevelTypes(roots, linker.changes)].flatMap(each => each.differences)
  if (differences.length > 0) throw new UnexplainedDifferencesError(differences)

  const derived = deriveSimulations(contracts, linker, linked, options)
  if (!derivesTransform) return { ...derived, derivation: { ...derived.derivation, hasOwnTransform: true } }
  const init = {
    classes,
    collections: new CollectionConverter(pairs, linker, options),
    ...createUntypedDataRules(roots, linker, {
      // An empty `stored` says that no entry has a changed type.
      unchanged: options.stored !== undefined && roots.length === 0 ? ['*', ...unchanged] : unchanged,
      drops
    }),
    assertLookup: createLookupGuard(contracts.old, derived.derivation.methods)
  }
  const unpaired = (side: keyof typeof known) =>
    Object.keys(known[side]).filter(name => !pairs.some(each => each[side] === name))
  const isByHand = (name: string): boolean => Object.hasOwn(options.collections ?? {}, name)
  const isAdopted = (entry: EntryPlace): boolean => init.findStored(entry) !== undefined || init.isUnchanged(entry)
  const loses = describeDataLostInRollback([...listCollectionTypes(pairs), ...roots], {
    added: unpaired('new').filter(name => !isByHand(name) && !isAdopted({ sublevel: [name], key: '' })),
    byHand: unpaired('new').filter(isByHand),
    dropped: drops
  })
  const derivation = {
    ...derived.derivation,
    stored: Object.keys(stored).map(normaliseName),
    findStored: init.findStored,
    collections: pairs,
    compileStored: (link: ShapeLink) => init.collections.compile(link),
    findUncoveredName: (entry: MappedEntry) => findUncoveredName(init, entry),
    backfill: deriveBackfill(init)
  }
  return {
    ...derived,
    derivation,
    entries: deriveEntriesTransform(init),
    reverse: { entries: deriveReverseTransform(init), loses }
  }
}

/**
 * Derives the simulation objects for a new contract that only adds to the old one. Never throws, because the build has already compared the
 * contracts.
 */
export function deriveExtension(old: Contract, next: Contract): DerivedSimulations {
  const linker = new ShapeLinker()
  const linked = pairContractMethods({ old: inspectContract(old), new: inspectContract(next) }, linker)
  return deriveSimulations({ old, new: next }, linker, linked, {})
}

function deriveSimulations(
  contracts: OldAndNew<Contract>,
  linker: ShapeLinker,
  linked: ReturnType<typeof pairContractMethods>,
  options: DerivedMethodOptions & DeclaredChanges
): DerivedSimulations {
  const converters = new ConverterCompiler(linker, 'calls')
  const changingConverters = new ConverterCompiler(linker, 'changedArguments')
  const plainConverters = new ConverterCompiler(linker, 'arguments')
  const compileArguments = (link: ShapeLink) =>
    listLinksRecursively(link).some(each => each.change !== undefined)
      ? changingConverters.compile(link)
      : { ...plainConverters.compile(link), ...createDroppedPartFinder(link) }
  const methods = linked.methods.map(each => ({
    ...each,
    args: { ...compileArguments(each.args), ...createArgumentComparison(each.args) },
    result: converters.compile(each.result)
  }))
  const inputs = { old: collectArgumentValidators(contracts.old), new: collectArgumentValidators(contracts.new) }
  const assertLookup = createLookupGuard(contracts.old, methods)
  const simulate = (role: 'past' | 'future') =>
    deriveSimulationObject(role, methods, inputs, { ...options, convert: converters.convert, assertLookup })
  const derivation = {
    methods,
    toOldCall: createCallConverter('future', methods, inputs),
    stored: [],
    findStored: () => undefined,
    convertWithLookups,
    removed: linker.changes.flatMap(each => Object.keys(each.removed ?? {})),
    loses: linker.changes.flatMap(describeDeclaredLosses),
    additions: linked.additions,
    refusable: listRefusableCommands(contracts.new.methods, linked.methods, options),
    declared: options
  }
  return { future: simulate('future'), past: simulate('past'), derivation }
}

function listRefusableCommands(
  next: Readonly<Record<string, { readonly kind: string }>>,
  methods: ReadonlyArray<MethodPair<ShapeLink>>,
  { future = {} }: DerivedMethodOptions = {}
): string[] {
  const canLose = (link: ShapeLink): boolean =>
    link.change?.added !== undefined ||
    ((link.notes.length > 0 || link.change?.down !== undefined) && !isProvablyReversible(link))
  return Object.keys(next).filter(name => {
    if (next[name]?.kind !== 'command') return false
    if (Object.hasOwn(future, name)) return typeof future[name] === 'string'
    const pair = methods.find(each => each.new === name)
    return pair === undefined || listLinksRecursively(pair.args).some(canLose)
  })
}

/**
 * The types of a contract as JSON, so that two processes can compare their contracts. `shapes` lists all types, and a number elsewhere
 * refers to the type at that index.
 */
export interface SerialisedContractTypes {
  readonly methods: ContractShape<number>
  readonly shapes: readonly object[]
}

/**
 * Returns the types of a contract in a form that can be sent as JSON. Never throws.
 * @param annotate returns further fields for a shape. A host passes none, so that it judges published code as its predecessor did
 */
export function serialiseContractTypes(
  contract: Contract,
  annotate?: (shape: ValidatorShape) => object
): SerialisedContractTypes {
  const methods = inspectContract(contract)
  const shapes = listShapesRecursively(...Object.values(methods).flatMap(each => [each.input, each.output]))
  const numbers = new Map(shapes.map((shape, i) => [shape, i]))
  const toNumber = (shape: ValidatorShape) => numbers.get(shape) as number & ValidatorShape
  return {
    methods: mapValues(methods, each => ({ ...each, input: toNumber(each.input), output: toNumber(each.output) })),
    shapes: shapes.map(shape => ({ ...mapNestedShapes(shape, toNumber), ...annotate?.(shape) }))
  }
}

/** Compares the methods of two contracts. If the result has additions and no differences, the new contract is an extension of the old one. */
export function compareContractTypes(
  old: SerialisedContractTypes,
  next: SerialisedContractTypes
): ContractTypeComparison & Pick<DerivedUpgradeMetadata, 'refusable'> {
  const shapes = { old: toContractShape(old), new: toContractShape(next) }
  const { methods, additions, differences } = pairContractMethods(shapes, new ShapeLinker())
  const moved = methods.filter(each => old.methods[each.old]?.route !== next.methods[each.new]?.route)
  return {
    additions,
    differences: [
      ...differences,
      ...moved.map(each => ({
        path: each.old,
        what: old.methods[each.old]?.isTopic ? 'has another name or revision of its topic' : 'has another HTTP route',
        stub: 'changes: []',
        isUncertain: false
      }))
    ],
    refusable: listRefusableCommands(next.methods, methods)
  }
}

/** Returns the diff of two contracts, and of the collections of their classes, that no upgrade explains. */
export function diffContractTypes(
  old: SerialisedContractTypes,
  next: SerialisedContractTypes,
  collections: Partial<OldAndNew<SerialisedContractTypes | undefined>> = {}
): ContractDiffLine[] {
  const restore = (types: SerialisedContractTypes | undefined) => (types === undefined ? {} : toContractShape(types))
  return diffContractShapes(
    { old: restore(old), new: restore(next) },
    { old: restore(collections.old), new: restore(collections.new) }
  )
}

/** Returns the diff of the two contracts of a derived upgrade, with its renamed and converted fields, its collections and its stored types. */
export function diffDerivedUpgrade(
  contracts: OldAndNew<Contract>,
  { declared }: DerivedUpgradeMetadata,
  classes: OldAndNew<ConvertedClass> = { old: {}, new: {} }
): ContractDiffLine[] {
  const lines = diffContractShapes(
    { old: inspectContract(contracts.old), new: inspectContract(contracts.new) },
    inspectCollections(classes),
    declared
  )
  if (declared !== undefined) return lines
  const text = 'A renamed or converted field shows as - and +, until you update @instar/simulator-runtime.'
  return [...lines, { text, methods: [], stored: [] }]
}

/** Whether a contract has a condition or a transform that is written as code, such as `refine`. No comparison sees a change of that code. */
export function hasConditionsInCode({ shapes }: SerialisedContractTypes): boolean {
  return (shapes as readonly ValidatorShape[]).some(
    each => each.transforms === true || each.rules?.includes(customConditionDescription) === true
  )
}

/** Whether a type of a contract has a revision. */
export function hasTypeRevisions({ shapes }: SerialisedContractTypes): boolean {
  return (shapes as readonly ValidatorShape[]).some(each => each.rules?.some(isRevisionRule))
}

/** Restores the shapes of a serialised contract. They have no validators. */
export function toContractShape({ methods, shapes }: SerialisedContractTypes): ContractShape {
  const made = shapes.map(() => ({}) as ValidatorShape)
  const toShape = (number: unknown) => made[number as number] as ValidatorShape
  for (const [i, shape] of shapes.entries())
    Object.assign(toShape(i), mapNestedShapes(shape as ValidatorShape, toShape))
  return mapValues(methods, each => ({ ...each, input: toShape(each.input), output: toShape(each.output) }))
}

import { omitUndefined } from '@instar/formats'
import { noteProgress } from '@instar/sandbox/confinement'
import type { Contract, ClassDefinition, UpgradeDefinition, ReverseDefinition } from '@instar/simulator-runtime'
import {
  compareContractTypes,
  deriveExtension,
  serialiseContractTypes,
  UnexplainedDifferencesError,
  type DerivedSimulations
} from '@instar/simulator-runtime/derive'
import {
  areSameContracts,
  compileCollections,
  computeContractRevisions,
  type CollectionTypes,
  isStatePreservingVersion,
  mergeExampleConfigs,
  placeholderPeerId,
  type TestVersions
} from '@instar/simulator-runtime/internal'
import type { CallsSpecification } from './calls-specification.js'
import type { NetworkSpecification } from './network-specification.js'
import type { Specification } from './specification.js'

export type VersionDefinitions = TestVersions

/**
 * A class definition, together with the member ids that `ctx.members` lists when a generated test runs on a single node. The first id is
 * that node's own id.
 */
export type ClassUnderTest = ClassDefinition & { readonly members: readonly string[] }

/** A derived upgrade, or an extension. Instar generates the simulation objects of both. */
export interface DerivedUpgradeOrExtension extends DerivedSimulations {
  /** The version that this upgrade or extension leads to. */
  readonly version: number
  readonly isExtension: boolean
  /** Absent for an extension. */
  readonly upgrade?: UpgradeDefinition
}

/** The versions to check. Versions with the same contract share a revision (§6). */
export interface VersionsUnderTest {
  readonly versions: VersionDefinitions
  /** The revision of each version. Index 0 is version 1. */
  readonly revisions: readonly number[]
  readonly classes: ReadonlyMap<number, ClassUnderTest>
  readonly network: NetworkSpecification | undefined
  /** The author's descriptions of how clients call each contract (from `defineCalls`), keyed by the version that introduced the contract. */
  readonly calls: ReadonlyMap<number, CallsSpecification>
  /** The specifications of the upgrades, keyed by the version that each upgrade leads to. */
  readonly specifications: ReadonlyMap<number, Specification>
  /**
   * The derived upgrades and extensions, by version. An upgrade with a specification is left out, because the check then uses the
   * specification instead.
   */
  readonly derived: ReadonlyMap<number, DerivedUpgradeOrExtension>
  /** The versions that need a specification and have none. */
  readonly unspecified: readonly number[]
}

/**
 * The id of an additional member that `ctx.members` lists in a test with a single node. This id sorts after the node's own id. So if a
 * class takes the first member as its leader, the tested node is the leader and accepts writes.
 */
export const secondMemberId = 'sibling'

/**
 * Prepares versions and specifications for a check.
 * @param areContractsCompared whether the build has already accepted the contracts, which may then differ in a declared narrowing
 * @throws TypeError if a specification belongs to no upgrade
 */
export function prepareVersionsUnderTest(
  versions: VersionDefinitions,
  given: ReadonlyArray<Specification | NetworkSpecification | CallsSpecification | undefined>,
  areContractsCompared = false
): VersionsUnderTest {
  const revisions = computeContractRevisions(versions)
  const network = given
    .map(each => (each?.instar === 'specification' ? each.init.network : each))
    .findLast(each => each?.instar === 'network')
  const members = network?.nodes ?? [placeholderPeerId, secondMemberId]
  const classes = new Map<number, ClassUnderTest>()
  for (const [i, definition] of versions.entries()) {
    if (i === 0 && definition.instar !== 'class') {
      throw new TypeError('Version 1 must be a class (defineClass), and the later versions upgrades.')
    }
    const code = definition.instar === 'class' ? definition : definition.to
    const { contract, program } = code
    if (program !== undefined)
      throw new TypeError(
        `${contract.name} is a program, and the check starts no programs. Test its translators with createTestObject, and its migration on a test network.`
      )
    if (i > 0 && definition.instar === 'class' && !areContractsCompared)
      assertNoChangedTypes(contractOfVersion({ versions }, i), contract)
    if (revisions[i] === i + 1) classes.set(i + 1, { ...code, members, exampleConfig: mergeConfigs(versions) })
  }
  const specifications = new Map<number, Specification>()
  for (const specification of given) {
    if (specification === undefined || specification.instar === 'network' || specification.instar === 'calls') continue
    const at = versions.findIndex(
      (each, i) =>
        each.instar === 'upgrade' &&
        !specifications.has(i + 1) &&
        areSameContracts(each.from, specification.from) &&
        // The contracts before and after a derived upgrade often have the same method names. So compare the types too. Otherwise the
        // specification of the next upgrade could be matched to the derived one.
        (each.derivation === undefined ? areSameContracts : haveSameContractTypes)(each.to.contract, specification.to)
    )
    if (at === -1) {
      throw new TypeError(
        `A specification from ${specification.from.name} to ${specification.to.name} fits none of the upgrades.`
      )
    }
    specifications.set(at + 1, specification)
  }
  const others = [...classes.keys()].filter(revision => revision !== 1 && !specifications.has(revision))
  const derived = new Map(others.flatMap(each => toDerivedStep(versions, each) ?? []).map(step => [step.version, step]))
  const unspecified = others.filter(revision => !derived.has(revision))
  const calls = new Map<number, CallsSpecification>()
  for (const each of given) if (each?.instar === 'calls') calls.set(findRevision(classes, each.contract), each)
  return { versions, revisions, classes, network, calls, specifications, derived, unspecified }
}

/** Merges the `exampleConfig` of all versions. If that fails, and version 1 lacks its values by itself too, the error counts as its own. */
function mergeConfigs(versions: VersionDefinitions): ReturnType<typeof mergeExampleConfigs> {
  try {
    return mergeExampleConfigs(versions)
  } catch (error) {
    noteProgress(1)
    mergeExampleConfigs([versions[0]])
    noteProgress()
    throw error
  }
}

/**
 * Throws if the new contract has the same method names as the old one, but different types. This applies to versions without upgrade code,
 * which `instar release` would refuse with the same list of differences. Differences in the method names are left to
 * `validateContractSequence`.
 */
function assertNoChangedTypes(old: Contract, next: Contract): void {
  const { differences } = compareContractTypes(serialiseContractTypes(old), serialiseContractTypes(next))
  if (areSameContracts(old, next) && differences.some(each => !each.isUncertain))
    throw new UnexplainedDifferencesError(differences)
}

function toDerivedStep(versions: VersionDefinitions, version: number): DerivedUpgradeOrExtension | undefined {
  const definition = versions[version - 1]
  if (definition?.instar === 'class')
    return {
      ...deriveExtension(contractOfVersion({ versions }, version - 1), definition.contract),
      version,
      isExtension: true
    }
  if (definition === undefined) return undefined
  const { derivation, past, future } = definition
  return derivation && past && future && { derivation, past, future, version, isExtension: false, upgrade: definition }
}

/** Returns whether two contracts have the same methods and types, as far as their validators can be inspected. */
export function haveSameContractTypes(a: Contract, b: Contract): boolean {
  const { additions, differences } = compareContractTypes(serialiseContractTypes(a), serialiseContractTypes(b))
  return areSameContracts(a, b) && additions.length === 0 && differences.every(each => each.isUncertain)
}

function findRevision(classes: VersionsUnderTest['classes'], contract: Contract): number {
  const [revision] = [...classes].find(([, each]) => haveSameContractTypes(each.contract, contract)) ?? []
  if (revision !== undefined) return revision
  throw new TypeError(
    `defineCalls names ${formatContract(contract)}, which no version has. Give it a checked version's contract.`
  )
}

/**
 * Returns a copy of the checked versions in which `ctx.members` lists only the node itself. If the author has defined a test network, the
 * members stay unchanged.
 */
export function withoutSecondMember(lineage: VersionsUnderTest): VersionsUnderTest {
  if (lineage.network !== undefined) return lineage
  const classes = [...lineage.classes].map(
    ([revision, each]) => [revision, { ...each, members: [placeholderPeerId] }] as const
  )
  return { ...lineage, classes: new Map(classes) }
}

export function revisionOfVersion(lineage: VersionsUnderTest, version: number): number {
  return lineage.revisions[version - 1] ?? version
}

export function classOfRevision(lineage: VersionsUnderTest, revision: number): ClassUnderTest {
  const found = lineage.classes.get(revision)
  if (found === undefined) throw new RangeError(`there is no revision ${revision}`)
  return found
}

/**
 * Returns whether the peer stores a complete state for the contract version `revision` while it runs version `current`. The running version
 * always has a complete state. Another version has one only in a twin upgrade.
 */
export function storesOwnCompleteState(lineage: VersionsUnderTest, revision: number, current: number): boolean {
  if (revision === current) return true
  const to = revision > current ? revision : (lineage.revisions.find(each => each > revision) ?? current)
  const upgrade = lineage.versions[to - 1]
  return upgrade?.instar === 'upgrade' && upgrade.map !== undefined
}

/** Returns the class that a peer runs at a version. */
export function classOfVersion(lineage: Pick<VersionsUnderTest, 'versions'>, version: number): ClassDefinition {
  const definition = lineage.versions[version - 1]
  if (definition === undefined) throw new RangeError(`there is no version ${version}`)
  return definition.instar === 'class' ? definition : definition.to
}

export function contractOfVersion(lineage: Pick<VersionsUnderTest, 'versions'>, version: number): Contract {
  return classOfVersion(lineage, version).contract
}

export function collectionsOfVersion(lineage: Pick<VersionsUnderTest, 'versions'>, version: number): CollectionTypes {
  return compileCollections(classOfVersion(lineage, version).collections)
}

const noCollections = {}

/** Like {@link classOfRevision}, but returns the code of a patch too. */
export function toClassUnderTest(lineage: VersionsUnderTest, version: number): ClassUnderTest {
  const revision = revisionOfVersion(lineage, version)
  const first = classOfRevision(lineage, revision)
  if (revision === version) return first
  const { implementation, config, collections = noCollections } = classOfVersion(lineage, version)
  return { ...first, implementation, ...omitUndefined({ config }), collections }
}

/** Returns an error message if an upgrade's old contract does not match the preceding version. Otherwise returns `undefined`. */
export function validateContractSequence(lineage: VersionsUnderTest): string | undefined {
  for (const [i, definition] of lineage.versions.entries()) {
    if (i === 0 || lineage.derived.get(i + 1)?.isExtension === true) continue
    const before = contractOfVersion(lineage, i)
    const from = definition.instar === 'class' ? definition.contract : definition.from
    if (!areSameContracts(from, before)) {
      return `version ${i + 1} is an upgrade of ${formatContract(from)}, but version ${i} is ${formatContract(before)}`
    }
  }
  return undefined
}

function formatContract(contract: Contract): string {
  return `${contract.name} (${Object.keys(contract.methods).join(', ')})`
}

/** Returns the methods whose callers lose something on purpose in the upgrade to a version, each with the author's description. */
export function declaredLossesOf(lineage: VersionsUnderTest, version: number): ReadonlyMap<string, string> {
  const definition = lineage.versions[version - 1]
  return new Map(Object.entries((definition?.instar === 'upgrade' ? definition.loses : undefined) ?? {}))
}

/** Returns the author's code that restores the old state after a failed trial (§8). Returns `undefined` if the upgrade has none. */
export function findReverseTransformDefinition(
  definition: ClassDefinition | UpgradeDefinition | undefined
): ReverseDefinition | undefined {
  return definition?.instar === 'upgrade' ? definition.reverse : undefined
}

/** Returns whether a peer can roll back an upgrade without losing data. True for twin upgrades and for patches (§8). */
export function hasLosslessRollback(definition: ClassDefinition | UpgradeDefinition | undefined): boolean {
  if (definition?.instar === 'upgrade' && definition.map !== undefined) return true
  return isStatePreservingVersion(definition) && findReverseTransformDefinition(definition) === undefined
}

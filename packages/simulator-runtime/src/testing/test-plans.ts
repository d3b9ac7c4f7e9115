import {
  type CodeRef,
  type HostPlan,
  type ObjectPlan,
  omitUndefined,
  type ReverseTransformStep,
  type Rollback,
  type SimulationModel,
  type SimulationPlan,
  type TransformKind,
  type UpgradeStep
} from '@instar/formats'
import { getDeclaredContract, type Contract, type DeclaredCall } from '../contract/contract.js'
import type { ClassDefinition } from '../definition/define-class.js'
import type { UpgradeDefinition } from '../definition/define-upgrade.js'
import { compareContractTypes, serialiseContractTypes } from '../definition/derive/derive.js'

/**
 * Version 1, followed by the upgrades to versions 2, 3 and so on. An entry may be a class instead of an upgrade. That version is a patch if
 * it keeps the previous contract, or an extension if it adds to that contract.
 */
export type TestVersions = readonly [ClassDefinition, ...Array<UpgradeDefinition | ClassDefinition>]

/** The versions that a test object runs and serves. */
export interface TestObjectServedVersions {
  /** The version that the object runs. */
  readonly current: number
  readonly lowest: number
  readonly highest: number
  readonly onTrial: boolean
  /** The version to which the object would roll back. */
  readonly before: number
}

/** Returns the versions that a test object runs and serves after its upgrade to `version`. */
export function computeServedVersionsAfterUpgrade(
  served: TestObjectServedVersions,
  version: number
): TestObjectServedVersions {
  const highest = Math.max(served.highest, version)
  return { ...served, current: version, highest, onTrial: true, before: served.current }
}

interface TestHostPlanBuilderInit {
  readonly versions: TestVersions
  readonly durability?: HostPlan['durability']
  readonly transformMs?: number
  /** Whether to keep a copy of the old state for a rollback. See `TestObjectInit`. */
  readonly keepBefore?: boolean | 'ifNeeded'
  readonly programPort?: number | undefined
}

/** Creates the plans that a peer would give to its host. A plan lists the versions to run and to serve. */
export class TestHostPlanBuilder {
  readonly #init: TestHostPlanBuilderInit
  readonly #revisions: readonly number[]
  readonly #distinctRevisions: number[]
  #planCount = 0

  constructor(init: TestHostPlanBuilderInit) {
    this.#init = init
    this.#revisions = computeContractRevisions(init.versions)
    this.#distinctRevisions = [...new Set(this.#revisions)]
  }

  /**
   * Builds the host plan for the given versions.
   * @param from in a rollback, the version that is being undone
   */
  buildPlan(served: TestObjectServedVersions, rollBack?: Rollback['by'], from = served.current + 1): HostPlan {
    const { current, lowest, highest } = served
    const undoneExtensions = rollBack === 'exact' ? this.#listExtensions(current, from) : []
    const undone = Array.from({ length: Math.max(1, from - current) }, (_, i) => current + 1 + i).reverse()
    const revision = this.revisionOf(current)
    const past = this.#distinctRevisions.filter(each => each < revision && each >= this.revisionOf(lowest)).reverse()
    const future = this.#distinctRevisions.filter(each => each > revision && each <= this.revisionOf(highest))
    return {
      format: 1,
      plan: ++this.#planCount,
      className: contractOf(this.#definitionOf(current)).name,
      object: this.#objectPlan(current),
      past: past.map(each => this.#pastPlan(each, current)),
      future: future.map(each => this.#futurePlan(each)),
      steps: Array.from({ length: current - 1 }, (_, i) => this.#stepTo(i + 2)),
      rollBack,
      ...(undoneExtensions.length > 0 && { undoneExtensions }),
      ...omitUndefined({ reverse: rollBack === 'transform' ? undone.map(each => this.#reverseStep(each)) : undefined }),
      ...this.#rollback(served),
      durability: this.#init.durability ?? 'os',
      limits: { loadMs: 10_000, drainMs: 1000, transformMs: this.#init.transformMs ?? 10_000, heapMiB: 512 }
    }
  }

  /** Returns the plan for rolling back the given version, if the author has written a reverse transform. */
  buildRollbackPlan(version: number, served: TestObjectServedVersions): { readonly back?: HostPlan } {
    const definition = this.#definitionOf(version)
    if (definition?.instar !== 'upgrade' || definition.reverse === undefined) return {}
    const current = version - 1
    return { back: this.buildPlan({ ...served, current, highest: current, onTrial: false }, 'transform') }
  }

  /**
   * Given the contract id in a call from another test object, returns the version of this class that introduced that contract. Returns
   * `undefined` if this class has no such contract.
   */
  findRevisionByContractId(contractId: string | undefined): number | undefined {
    const contract = contractsById[Number(contractId)]
    return contract && this.#distinctRevisions.find(each => this.#hasContract(each, contract))
  }

  revisionOf(version: number): number {
    return this.#revisions[version - 1] ?? 0
  }

  /**
   * Returns the rollback mode of this version if no reverse transform is used. `exact` loses no writes, and `copy` restores a copy of the
   * old state.
   */
  selectRollbackMode(version: number): 'exact' | 'copy' {
    const definition = this.#definitionOf(version)
    return isTwinUpgrade(definition) || (this.#init.keepBefore !== true && isStatePreservingVersion(definition))
      ? 'exact'
      : 'copy'
  }

  /** Whether an object that runs the previous version can serve this one. */
  canServeEarly(version: number): boolean {
    const definition = this.#definitionOf(version)
    return definition?.instar !== 'upgrade' || definition.future !== undefined || keepsContract(definition)
  }

  /** Returns the class or upgrade definition that a host plan refers to. */
  load({ entry }: CodeRef): Promise<unknown> {
    return Promise.resolve(this.#definitionOf(Number(entry)))
  }

  #definitionOf(version: number) {
    return this.#init.versions[version - 1]
  }

  /**
   * Returns the first version after `revision` that changes the contract. The upgrade to that version defines the past simulation object
   * for `revision`.
   */
  #nextRevision(revision: number): number {
    return this.#revisions.find(each => each > revision) ?? revision
  }

  #isExtension(revision: number): boolean {
    return revision > 1 && this.#definitionOf(revision)?.instar === 'class'
  }

  /** Returns the contract ids of the extensions after version `low`, up to and including version `high`. */
  #listExtensions(low: number, high: number): string[] {
    const revisions = this.#distinctRevisions.filter(each => each > low && each <= high)
    const extensions = revisions.filter(each => this.#isExtension(each))
    if (extensions.length > 0 && revisions.some(each => isTwinUpgrade(this.#definitionOf(each))))
      throw new RangeError('one switch cannot pass both a twin and an extension: upgrade one version at a time')
    return extensions.map(each => contractIdOf(contractOf(this.#definitionOf(each))))
  }

  #futurePlan(revision: number): SimulationPlan {
    if (this.#isExtension(revision)) return this.#derivedPlan(revision)
    const model = this.#modelOf(revision, 'future')
    return { ...toCodeRef(revision), ...this.#contracts(revision, this.#definitionOf(revision)?.calls), model }
  }

  #derivedPlan(revision: number): SimulationPlan {
    return { ...toCodeRef(revision), ...this.#contracts(revision), model: 'direct', isDerived: true }
  }

  /**
   * Returns the host plan's entry for a past simulation object. Its code normally comes from the upgrade that first defined it. If later
   * classes provide replacements for that code, the newest replacement is used.
   */
  #pastPlan(revision: number, current: number): SimulationPlan {
    const left = this.#nextRevision(revision)
    const model = this.#modelOf(left, 'past')
    for (let version = current; version > left; version--) {
      const replacements = (classOf(this.#definitionOf(version)).simulations ?? []) as readonly UpgradeDefinition[]
      const index = replacements.findIndex(
        ({ from, to }) => this.#hasContract(revision, from) && this.#hasContract(left, to.contract)
      )
      if (index >= 0)
        return { ...toCodeRef(version), ...this.#contracts(revision, replacements[index]?.calls), model, index }
    }
    if (this.#isExtension(left)) return this.#derivedPlan(revision)
    return { ...toCodeRef(left), ...this.#contracts(revision, this.#definitionOf(left)?.calls), model }
  }

  /** Returns the host plan's fields about contracts: the id of this revision's own contract, and the ids of the contracts that its code calls. */
  #contracts(
    revision: number,
    calls: readonly DeclaredCall[] = []
  ): Pick<ObjectPlan, 'revision' | 'contractId' | 'isExtension' | 'calls'> {
    const called = calls.map(call => {
      const alike = this.#distinctRevisions.filter(each => this.#hasContract(each, getDeclaredContract(call)))
      const own = alike.find(each => 'version' in call && each === this.revisionOf(call.version)) ?? alike[0]
      return omitUndefined({ revision: own, contractId: contractIdOf(getDeclaredContract(call)) })
    })
    const contractId = contractIdOf(contractOf(this.#definitionOf(revision)))
    return { revision, contractId, calls: called, ...(this.#isExtension(revision) && { isExtension: true }) }
  }

  #hasContract(version: number, contract: Contract): boolean {
    const all = this.#init.versions.map(contractOf)
    const own = contractOf(this.#definitionOf(version))
    return all.includes(contract)
      ? this.revisionOf(all.indexOf(contract) + 1) === version
      : areSameContracts(own, contract)
  }

  #objectPlan(version: number): ObjectPlan {
    return {
      ...toCodeRef(version),
      ...programOf(this.#definitionOf(version)),
      ...omitUndefined({ port: this.#init.programPort }),
      version,
      chainId: chainIdOf(version),
      ...this.#contracts(this.revisionOf(version), classOf(this.#definitionOf(version)).calls)
    }
  }

  #stepTo(version: number): UpgradeStep {
    const before = version - 1
    return {
      ...toCodeRef(version),
      from: before,
      to: version,
      chainId: chainIdOf(version),
      transform: transformOf(this.#definitionOf(version)),
      fromRevision: this.revisionOf(before),
      toRevision: this.revisionOf(version)
    }
  }

  #reverseStep(from: number): ReverseTransformStep {
    const { fromRevision, toRevision } = this.#stepTo(from)
    const to = from - 1
    const contractId = contractIdOf(contractOf(this.#definitionOf(from)))
    return {
      ...toCodeRef(from),
      from,
      to,
      chainId: chainIdOf(to),
      contractId,
      fromRevision: toRevision,
      toRevision: fromRevision
    }
  }

  #rollback({ current, onTrial, before }: TestObjectServedVersions): { rollback?: Rollback } {
    const definition = this.#definitionOf(current)
    if (!onTrial) return {}
    if (definition?.instar === 'upgrade' && definition.reverse !== undefined) return { rollback: { by: 'transform' } }
    if (this.selectRollbackMode(current) === 'exact') {
      const isExtended = this.#listExtensions(before, current).length > 0
      return { rollback: { by: 'exact', object: this.#objectPlan(before), ...(isExtended && { isExtended }) } }
    }
    return this.#init.keepBefore ? { rollback: { by: 'copy', to: before } } : {}
  }

  #modelOf(version: number, role: 'past' | 'future'): SimulationModel {
    const definition = this.#definitionOf(version)
    return (definition?.instar === 'upgrade' ? definition[role]?.model : undefined) ?? 'direct'
  }
}

/**
 * All contracts used in this process. A contract's index is its id. The list is global, so that test objects of different classes agree on
 * the ids. A version number cannot identify a contract across classes.
 */
const contractsById: Contract[] = []

function contractIdOf(contract: Contract): string {
  if (!contractsById.includes(contract)) contractsById.push(contract)
  return String(contractsById.indexOf(contract))
}

function programOf(definition: TestVersions[number] | undefined): Pick<ObjectPlan, 'program'> {
  const { program } = (definition?.instar === 'upgrade' ? definition.to : definition) ?? {}
  return omitUndefined({ program: program && { bundle: '', run: [...program.run], ready: 'port', config: [] } })
}

function toCodeRef(version: number): CodeRef {
  return { bundle: `${version}`.padStart(64, '0'), entry: `${version}` }
}

/** Derives a version's chain id from the version number. The number is enough, because it is unique in these tests. */
function chainIdOf(version: number): string {
  return version.toString(16).padStart(16, '0')
}

function classOf(definition: TestVersions[number] | undefined): ClassDefinition {
  if (definition === undefined) throw new RangeError('the test has no such version')
  return definition.instar === 'class' ? definition : definition.to
}

function contractOf(definition: TestVersions[number] | undefined): Contract {
  return classOf(definition).contract
}

/** Compares two contracts by their methods. Comparing the objects is not enough, because each bundle contains copies of the contracts. */
export function areSameContracts(a: Contract, b: Contract): boolean {
  const methods = (contract: Contract): string =>
    Object.entries(contract.methods)
      .map(([name, { kind }]) => `${name} ${kind}`)
      .sort()
      .join()
  return a === b || (a.name === b.name && methods(a) === methods(b))
}

/** Returns the revision of each version (§6). For example, a patch has the same revision as the version before it. */
export function computeContractRevisions(versions: TestVersions): readonly number[] {
  const revisions: number[] = []
  for (const [i, definition] of versions.entries()) {
    const compatible =
      definition.instar === 'class'
        ? i > 0 && !extendsContract(contractOf(versions[i - 1]), definition.contract)
        : keepsContract(definition)
    revisions.push(compatible ? (revisions[i - 1] ?? 1) : i + 1)
  }
  return revisions
}

/**
 * Whether an upgrade keeps its contract, as the build decides it. The two contracts may be equal copies, because the old class of an
 * upgrade that was edited in place has sources of its own.
 */
function keepsContract({ from, to: { contract }, future, past }: UpgradeDefinition): boolean {
  if (from === contract) return true
  if ((future ?? past) !== undefined || !areSameContracts(from, contract)) return false
  const { additions, differences } = compareContractTypes(
    serialiseContractTypes(from),
    serialiseContractTypes(contract)
  )
  return additions.length === 0 && differences.every(each => each.isUncertain)
}

function extendsContract(old: Contract, next: Contract): boolean {
  if (old === next || old.name !== next.name) return false
  const { additions, differences } = compareContractTypes(serialiseContractTypes(old), serialiseContractTypes(next))
  return additions.length > 0 && differences.length === 0
}

function transformOf(definition: TestVersions[number] | undefined): TransformKind {
  if (definition?.instar !== 'upgrade') return 'none'
  if (isTwinUpgrade(definition)) return 'mapping'
  if (definition.entries !== undefined) return 'entries'
  return definition.transform === undefined ? 'none' : 'whole'
}

/** Returns whether the upgrade to this version leaves the state as it is, like a patch or an extension (§8). */
export function isStatePreservingVersion(definition: TestVersions[number] | undefined): boolean {
  if (definition?.instar !== 'upgrade') return definition !== undefined
  return transformOf(definition) === 'none' && keepsContract(definition)
}

function isTwinUpgrade(definition: TestVersions[number] | undefined): boolean {
  return definition?.instar === 'upgrade' && definition.map !== undefined
}

import type { ContractSummary, DeclaredCallSummary, ModuleMetadata } from '@instar/bundler'
import { compareContracts } from '@instar/bundler/contracts'
import {
  buildPastSimulationChain,
  findCalledContractId,
  findClassLineage,
  findContractIdAtVersion,
  findSupersedingVersion,
  listVersionsWithContract,
  omitUndefined,
  sha256Hex,
  sourceVersionOf,
  toCanonicalJson,
  type ClassNameAndVersion,
  type ClassUpgrade,
  type Descriptor,
  type InstarError,
  type Json,
  type VersionLog
} from '@instar/formats'
import { type BuiltClass, createBadInputError, maybeLoadPublishedClass, type PlannerContext } from './inputs.js'

// A module contains copies of the contracts that it calls, but not their version numbers. These functions find the published contract for
// each copy, by comparing its hash with the hashes in the descriptors. As a result, the build rarely needs the code of other classes, and
// peers never have to compare types.

/** Returns the SHA-256 hash of a contract's name and methods. The release that introduces the contract stores it in `ClassUpgrade.contract`. */
export function hashContract({ name, methods }: ContractSummary): string {
  return sha256Hex(toCanonicalJson({ name, methods } as unknown as Json))
}

/** Returns the hash under which a contract is published. */
type ContractHashLookup = (contract: ContractSummary) => string

/**
 * Returns the hash under which a contract is published, or its own hash if it is not published. The two differ if Instar 0.5.0 has published
 * the contract, because that release hashed a library's JSON Schemas. The function then finds the contract in the published code.
 */
export async function findPublishedContractHash(contract: ContractSummary, context: PlannerContext): Promise<string> {
  const own = hashContract(contract)
  const newestByHash = new Map<string, number>()
  for (const { version, descriptor } of context.log)
    for (const each of descriptor.classes)
      if (each.newClass === contract.name && each.contract !== undefined) newestByHash.set(each.contract, version)
  if (newestByHash.has(own)) return own
  for (const [hash, version] of [...newestByHash].reverse()) {
    const code = await maybeLoadPublishedClass(context, contract.name, version)
    if (code !== undefined && compareContracts(code.facts.contract, contract).difference === undefined) return hash
  }
  return own
}

/**
 * Finds the published hashes of all contracts that {@link resolveCalledContracts} needs for a draft.
 * @param modules the module of each class upgrade in the draft
 */
export async function lookUpContractHashes(
  { classes }: Descriptor,
  modules: readonly BuiltClass[],
  context: PlannerContext
): Promise<ContractHashLookup> {
  const hashes = new Map(modules.map(({ facts }, i) => [hashContract(facts.contract), classes[i]?.contract]))
  const needed = modules.flatMap(({ facts }, i) => {
    const mended = [...(facts.simulations ?? []), ...(classes[i]?.compatible === true ? [facts] : [])]
    const calls = [facts.calls, ...[facts, ...mended].map(each => each.simulationCalls)].flatMap(each => each ?? [])
    return [...[...calls, ...mended].map(each => each.contract), ...mended.flatMap(each => each.oldContract ?? [])]
  })
  for (const contract of needed)
    if (!hashes.has(hashContract(contract)))
      hashes.set(hashContract(contract), await findPublishedContractHash(contract, context))
  return contract => hashes.get(hashContract(contract)) ?? hashContract(contract)
}

/**
 * Adds two things to a class upgrade: the contracts that its code calls, and the earlier simulation objects that the upgrade replaces.
 *
 * @param log all versions, with a draft of the new one as the last
 * @param lowestServed the lowest version that a peer of this class still serves
 * @throws InstarError BadInput if a contract is unknown or ambiguous
 */
export function resolveCalledContracts(
  log: VersionLog,
  upgrade: ClassUpgrade,
  module: BuiltClass,
  lowestServed: number,
  hashOf: ContractHashLookup
): ClassUpgrade {
  const { facts, source } = module
  const find = (calls: readonly DeclaredCallSummary[] | undefined) =>
    calls?.map(each => findCalledClass(log, each, hashOf(each.contract), source))
  const start = sourceVersionOf(upgrade, log.length)
  const replaced = (mended: ModuleMetadata): number[] =>
    findMatchingUpgrades(log, upgrade.oldClass, start, mended, hashOf)
  const listed = (facts.simulations ?? []).map((mended, index) => {
    const [version, ...others] = replaced(mended)
    if (version !== undefined && others.length === 0) return { version, index, mended }
    throw createBadInputError(
      `Entry ${index + 1} of \`simulations\` in ${source} matches ${version === undefined ? 'no upgrade' : 'several upgrades'} whose old version peers can serve. It needs the two contracts and the model of exactly one: correct or remove it.`
    )
  })
  // An upgrade that the author releases a second time is treated as a patch. Its simulation object then replaces the simulation object of
  // the first release.
  const own = upgrade.compatible
    ? replaced(facts)
        .slice(0, 1)
        .map(version => ({ version, mended: facts }))
    : []
  const simulations = [...own, ...listed]
    // The converters of topics outlive the retirement of their contract.
    .filter(({ version, mended }) => version > lowestServed || mended.oldContract?.topics !== undefined)
    .map(({ mended, ...place }) => ({ ...place, ...omitUndefined({ calls: find(mended.simulationCalls) }) }))
  return {
    ...upgrade,
    ...omitUndefined({
      calls: module.publishedCalls ?? find(facts.calls),
      simulationCalls: (upgrade.future ?? upgrade.past) && find(facts.simulationCalls),
      simulations: simulations.length === 0 ? undefined : simulations
    })
  }
}

/** Returns the error for a module that calls a contract which no version has. */
export function createUnknownContractError(
  source: string,
  { contract: { name }, version }: DeclaredCallSummary
): InstarError {
  return createBadInputError(
    `${source} calls a contract of ${name} that ${version === undefined ? 'no version of the network has' : `version ${version} does not have`}. Its methods and validators must be those of a published contract: import that contract, or publish its class too.`
  )
}

function findCalledClass(
  log: VersionLog,
  call: DeclaredCallSummary,
  hash: string,
  source: string
): ClassNameAndVersion {
  const { name } = call.contract
  const found = findMatchingContractIds(log, name, hash).flatMap(id => {
    const versions = listVersionsWithContract(log, name, id)
    if (call.version !== undefined && !versions.some(each => each.version === call.version)) return []
    return versions.findLast(each => findSupersedingVersion(log, each.version) === undefined) ?? []
  })
  const [first, ...others] = found
  if (first === undefined) throw createUnknownContractError(source, call)
  if (others.length === 0) return first
  throw createBadInputError(
    `${source} calls a contract of ${name}, and those of the versions ${found.map(each => each.version).join(' and ')} look the same. Say which one it means: calls: [{ contract, version: ${first.version} }].`
  )
}

/** Returns the ids of all published contracts that have this hash. */
function findMatchingContractIds(log: VersionLog, className: string, hash: string): Array<string | undefined> {
  const versions = log.filter(({ descriptor }) => descriptor.classes.some(each => each.contract === hash))
  return [...new Set(versions.map(({ version }) => findCalledContractId(log, { className, version })))]
}

/**
 * Finds the published upgrades that the corrected upgrade `mended` could replace. An upgrade matches if it has the same old contract, the
 * same new contract and the same model of past simulation object. Returns the matching versions up to `start`, newest first.
 */
function findMatchingUpgrades(
  log: VersionLog,
  className: string | undefined,
  start: number,
  mended: ModuleMetadata,
  hashOf: ContractHashLookup
): number[] {
  const lineage = className === undefined ? undefined : findClassLineage(log, className, start)
  if (lineage === undefined || mended.oldContract === undefined) return []
  const findIds = (contract: ContractSummary) => findMatchingContractIds(log, contract.name, hashOf(contract))
  const [from, to] = [findIds(mended.oldContract), findIds(mended.contract)]
  return buildPastSimulationChain(log, lineage, start, lineage.since)
    .found.filter(
      ({ version, upgrade }) =>
        upgrade.past === mended.past &&
        from.includes(findContractIdAtVersion(log, lineage, sourceVersionOf(upgrade, version))) &&
        to.includes(findContractIdAtVersion(log, lineage, version))
    )
    .map(each => each.version)
}

import type { ContractSummary, DeclaredCallSummary, ModuleMetadata } from '@instar/bundler'
import {
  buildPastSimulationChain,
  classesAtVersion,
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
  type InstarError,
  type Json,
  type VersionLog
} from '@instar/core'
import { type BuiltClass, createBadInputError } from './inputs.js'

// A module contains copies of the contracts that it calls, but not their version numbers. These functions find the published contract for
// each copy, by comparing its hash with the hashes in the descriptors. As a result, the build does not need the code of other classes, and
// peers never have to compare contracts.

/** Returns the SHA-256 hash of a contract's name and methods, as stored in `ClassUpgrade.contract`. */
export function hashContract({ name, methods }: ContractSummary): string {
  return sha256Hex(toCanonicalJson({ name, methods } as unknown as Json))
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
  lowestServed: number
): ClassUpgrade {
  const { facts, source } = module
  const find = (calls: readonly DeclaredCallSummary[] | undefined) =>
    calls?.map(each => findCalledClass(log, each, source))
  const start = sourceVersionOf(upgrade, log.length)
  const replaced = (mended: ModuleMetadata): number[] => findMatchingUpgrades(log, upgrade.oldClass, start, mended)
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
    .filter(({ version }) => version > lowestServed)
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

/**
 * Refuses a module that seems to repeat an already published upgrade, because its transform would convert the state a second time. The
 * contracts normally reveal such a repeat, but not if the upgrade's old and new contracts look the same. In that case, the only evidence is
 * that the module has the same file name.
 * @throws InstarError BadInput
 */
export function assertUpgradeNotRepeated(log: VersionLog, { facts, built, source }: BuiltClass, start: number): void {
  if (facts.transform === 'none') return
  const version = findMatchingUpgrades(log, facts.oldClass, start, facts).find(
    each =>
      findSupersedingVersion(log, each) === undefined &&
      classesAtVersion(log, each).get(facts.newClass)?.entry === built.entry
  )
  if (version === undefined) return
  throw createBadInputError(
    `${source} looks like the upgrade to version ${version}, and would convert the state a second time. To fix that upgrade, list it in the \`simulations\` of a patch. If it is a further upgrade, add --from ${start}=${source}.`
  )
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

function findCalledClass(log: VersionLog, call: DeclaredCallSummary, source: string): ClassNameAndVersion {
  const { name } = call.contract
  const found = findMatchingContractIds(log, call.contract).flatMap(id => {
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

/** Returns the ids of all published contracts that have these methods and JSON Schemas. */
function findMatchingContractIds(log: VersionLog, contract: ContractSummary): Array<string | undefined> {
  const hash = hashContract(contract)
  const versions = log.filter(({ descriptor }) => descriptor.classes.some(each => each.contract === hash))
  return [...new Set(versions.map(({ version }) => findCalledContractId(log, { className: contract.name, version })))]
}

/**
 * Finds the published upgrades that the corrected upgrade `mended` could replace. An upgrade matches if it has the same old contract, the
 * same new contract and the same model of past simulation object. Returns the matching versions up to `start`, newest first.
 */
function findMatchingUpgrades(
  log: VersionLog,
  className: string | undefined,
  start: number,
  mended: ModuleMetadata
): number[] {
  const lineage = className === undefined ? undefined : findClassLineage(log, className, start)
  if (lineage === undefined || mended.oldContract === undefined) return []
  const [from, to] = [findMatchingContractIds(log, mended.oldContract), findMatchingContractIds(log, mended.contract)]
  return buildPastSimulationChain(log, lineage, start, lineage.since)
    .found.filter(
      ({ version, upgrade }) =>
        upgrade.past === mended.past &&
        from.includes(findContractIdAtVersion(log, lineage, sourceVersionOf(upgrade, version))) &&
        to.includes(findContractIdAtVersion(log, lineage, version))
    )
    .map(each => each.version)
}

import type { CallFacts, ContractFacts, ModuleFacts } from '@instar/bundler'
import {
  classesAt,
  contractIdAt,
  contractIdOf,
  defined,
  findLineage,
  pastChain,
  sha256Hex,
  sourceVersionOf,
  supersederOf,
  toCanonicalJson,
  versionsWithContract,
  type CalledClass,
  type ClassUpgrade,
  type InstarError,
  type Json,
  type VersionLog
} from '@instar/core'
import { badInput, type BuiltClass } from './inputs.js'

// A module contains copies of the contracts that it calls, but no version numbers. These functions match each copy to a published contract,
// by the hashes in the descriptors. So the build needs no code of other classes, and peers never compare contracts.

/** Returns the SHA-256 hash of a contract's name and methods, as stored in `ClassUpgrade.contract`. */
export function contractHash({ name, methods }: ContractFacts): string {
  return sha256Hex(toCanonicalJson({ name, methods } as unknown as Json))
}

/**
 * Completes a class upgrade with the contracts that its code calls, and the simulation objects that it replaces.
 *
 * @param log all versions, with a draft of the new one as the last
 * @param lowestServed the lowest version that a peer of this class still serves
 * @throws InstarError BadInput if a contract is unknown or ambiguous
 */
export function linkContracts(
  log: VersionLog,
  upgrade: ClassUpgrade,
  module: BuiltClass,
  lowestServed: number
): ClassUpgrade {
  const { facts, source } = module
  const find = (calls: readonly CallFacts[] | undefined) => calls?.map(each => findCalled(log, each, source))
  const start = sourceVersionOf(upgrade, log.length)
  const replaced = (mended: ModuleFacts): number[] => upgradesLike(log, upgrade.oldClass, start, mended)
  const listed = (facts.simulations ?? []).map((mended, index) => {
    const [version, ...others] = replaced(mended)
    if (version !== undefined && others.length === 0) return { version, index, mended }
    throw badInput(
      `Entry ${index + 1} of \`simulations\` in ${source} matches ${version === undefined ? 'no upgrade' : 'several upgrades'} whose old version peers can serve. It needs the two contracts and the model of exactly one: correct or remove it.`
    )
  })
  // An upgrade that is released a second time becomes a patch, and its simulation object replaces that of its first release.
  const own = upgrade.compatible
    ? replaced(facts)
        .slice(0, 1)
        .map(version => ({ version, mended: facts }))
    : []
  const simulations = [...own, ...listed]
    .filter(({ version }) => version > lowestServed)
    .map(({ mended, ...place }) => ({ ...place, ...defined({ calls: find(mended.simulationCalls) }) }))
  return {
    ...upgrade,
    ...defined({
      calls: module.publishedCalls ?? find(facts.calls),
      simulationCalls: (upgrade.future ?? upgrade.past) && find(facts.simulationCalls),
      simulations: simulations.length === 0 ? undefined : simulations
    })
  }
}

/**
 * Refuses a module that looks like an upgrade that is already published. If the upgrade's old and new contracts look the same, the build
 * would treat the module as a new upgrade. Its transform would then convert the state a second time. Only the module's file name
 * distinguishes the two cases.
 * @throws InstarError BadInput
 */
export function assertNotRepeated(log: VersionLog, { facts, built, source }: BuiltClass, start: number): void {
  if (facts.transform === 'none') return
  const version = upgradesLike(log, facts.oldClass, start, facts).find(
    each => supersederOf(log, each) === undefined && classesAt(log, each).get(facts.newClass)?.entry === built.entry
  )
  if (version === undefined) return
  throw badInput(
    `${source} looks like the upgrade to version ${version}, and would convert the state a second time. To fix that upgrade, list it in the \`simulations\` of a patch. If it is a further upgrade, add --from ${start}=${source}.`
  )
}

/** Returns the error for a module that calls a contract which no version has. */
export function unknownContract(source: string, { contract: { name }, version }: CallFacts): InstarError {
  return badInput(
    `${source} calls a contract of ${name} that ${version === undefined ? 'no version of the network has' : `version ${version} does not have`}. Its methods and validators must be those of a published contract: import that contract, or publish its class too.`
  )
}

function findCalled(log: VersionLog, call: CallFacts, source: string): CalledClass {
  const { name } = call.contract
  const found = idsLike(log, call.contract).flatMap(id => {
    const versions = versionsWithContract(log, name, id)
    if (call.version !== undefined && !versions.some(each => each.version === call.version)) return []
    return versions.findLast(each => supersederOf(log, each.version) === undefined) ?? []
  })
  const [first, ...others] = found
  if (first === undefined) throw unknownContract(source, call)
  if (others.length === 0) return first
  throw badInput(
    `${source} calls a contract of ${name}, and those of the versions ${found.map(each => each.version).join(' and ')} look the same. Say which one it means: calls: [{ contract, version: ${first.version} }].`
  )
}

/** Returns the ids of all published contracts that have these methods and JSON Schemas. */
function idsLike(log: VersionLog, contract: ContractFacts): Array<string | undefined> {
  const hash = contractHash(contract)
  const versions = log.filter(({ descriptor }) => descriptor.classes.some(each => each.contract === hash))
  return [...new Set(versions.map(({ version }) => contractIdOf(log, { className: contract.name, version })))]
}

/**
 * Returns the versions up to `start` whose past simulation object has the same model and contracts as the corrected upgrade `mended`. The
 * newest comes first.
 */
function upgradesLike(log: VersionLog, className: string | undefined, start: number, mended: ModuleFacts): number[] {
  const lineage = className === undefined ? undefined : findLineage(log, className, start)
  if (lineage === undefined || mended.oldContract === undefined) return []
  const [from, to] = [idsLike(log, mended.oldContract), idsLike(log, mended.contract)]
  return pastChain(log, lineage, start, lineage.since)
    .found.filter(
      ({ version, upgrade }) =>
        upgrade.past === mended.past &&
        from.includes(contractIdAt(log, lineage, sourceVersionOf(upgrade, version))) &&
        to.includes(contractIdAt(log, lineage, version))
    )
    .map(each => each.version)
}

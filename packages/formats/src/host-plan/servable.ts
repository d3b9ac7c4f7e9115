import type { ClassUpgrade } from '../descriptor/descriptor.js'
import { sourceVersionOf } from '../descriptor/source-versions.js'
import { findCalledContractId } from '../version-log/contract-ids.js'
import {
  findClassUpgrade,
  findSupersedingVersion,
  listUpgradePathToVersion,
  type ClassLineage,
  type VersionLog
} from '../version-log/version-log.js'
import type { CodeRef, SimulationModel } from '../descriptor/fields.js'
import { channelOf } from '../version-log/channels.js'

// These functions determine which versions an object can serve besides its own (§7). Each contract change between the object's version and
// a served version needs a simulation object that fits into the host's chain of simulation objects.
//
// A twin also reads and writes the stored entries of the adjacent version, so it depends on their format. Therefore no upgrade between the
// twin and that version may have a transform, not even an upgrade that keeps the contract.

type Side = 'past' | 'future'

/** A class upgrade that has a past or a future simulation object, depending on `S`. */
export interface UpgradeWithSimulation<S extends Side> {
  readonly version: number
  readonly upgrade: ClassUpgrade & { readonly [Key in S]: SimulationModel }
}

/**
 * The past or the future simulation objects of a host, nearest to the object first. `endsAt` is the first upgrade whose simulation object
 * is missing or does not fit into the chain.
 */
export interface SimulationObjectChain<S extends Side> {
  readonly found: ReadonlyArray<UpgradeWithSimulation<S>>
  readonly endsAt: number | undefined
}

/** Returns the past simulation objects with which an object serves the versions down to `low`. */
export function buildPastSimulationChain(
  log: VersionLog,
  lineage: ClassLineage,
  object: number,
  low: number
): SimulationObjectChain<'past'> {
  const versions = listUpgradePathToVersion(log, lineage, object).filter(
    version => version > Math.max(low, lineage.since)
  )
  return buildSimulationChain(log, lineage, 'past', versions.reverse(), [])
}

/**
 * Returns the future simulation objects for these newer versions, in ascending order. Past simulation objects take priority in a conflict,
 * because a peer never drops an old version to serve a new one (P2).
 */
export function buildFutureSimulationChain(
  log: VersionLog,
  lineage: ClassLineage,
  versions: readonly number[],
  past: SimulationObjectChain<'past'>
): SimulationObjectChain<'future'> {
  return buildSimulationChain(
    log,
    lineage,
    'future',
    versions,
    past.found.map(({ upgrade }) => upgrade.past)
  )
}

/** Returns the lowest version that an object can serve. */
export function lowestServableVersion(log: VersionLog, lineage: ClassLineage, object: number): number {
  return buildPastSimulationChain(log, lineage, object, lineage.since).endsAt ?? lineage.since
}

/** The module that contains a simulation object's code, and the version in which that module was released. */
export interface SimulationCode extends CodeRef {
  readonly version: number
  /**
   * Set if a later version has replaced the simulation object's code. It is the index of the replacement in the `simulations` list of the
   * module's class; see `ClassUpgrade.simulations`. Absent for the original code, whose module is the upgrade itself.
   */
  readonly index?: number | undefined
  readonly calls?: ClassUpgrade['calls']
}

/**
 * Returns the code to use for a past simulation object while the object runs version `object`. A later version can replace the code of an
 * earlier simulation object. The result is the newest such replacement, or the original code if there is none. Replacements from versions
 * that a repair or a revert has superseded are ignored.
 */
export function resolvePastSimulationCode(
  log: VersionLog,
  lineage: ClassLineage,
  object: number,
  original: UpgradeWithSimulation<'past'>
): SimulationCode {
  for (const version of listUpgradePathToVersion(log, lineage, object).toReversed()) {
    if (version <= original.version) break
    const upgrade = findClassUpgrade(log, lineage, version)
    if (
      upgrade?.simulations === undefined ||
      (findSupersedingVersion(log, version, channelOf(lineage)) ?? Infinity) <= object
    )
      continue
    // After a repair, different versions can supply the same simulation object. So identify the simulation object by its model and its two
    // contracts, and not by its version.
    const found = upgrade.simulations.find(
      each =>
        pastSimulationKey(log, each.version, findClassUpgrade(log, { ...lineage, ran: [] }, each.version)) ===
        pastSimulationKey(log, original.version, original.upgrade)
    )
    if (found !== undefined) return { ...found, version, bundle: upgrade.bundle, entry: upgrade.entry }
  }
  const { bundle, entry, simulationCalls } = original.upgrade
  return { version: original.version, bundle, entry, calls: simulationCalls }
}

/** Returns a text that is equal for two past simulation objects with the same model and the same two contracts. */
function pastSimulationKey(log: VersionLog, version: number, upgrade: ClassUpgrade | undefined): string | undefined {
  if (upgrade?.oldClass === undefined) return undefined
  const from = findCalledContractId(log, { className: upgrade.oldClass, version: sourceVersionOf(upgrade, version) })
  return [upgrade.past, from, findCalledContractId(log, { className: upgrade.newClass, version })].join()
}

function buildSimulationChain<S extends Side>(
  log: VersionLog,
  lineage: ClassLineage,
  side: S,
  versions: readonly number[],
  across: readonly SimulationModel[]
): SimulationObjectChain<S> {
  const found: Array<UpgradeWithSimulation<S>> = []
  let hasTransform = false
  for (const version of versions) {
    const upgrade = findClassUpgrade(log, lineage, version)
    if (upgrade?.compatible === true && upgrade.transform !== 'none') hasTransform = true
    if (upgrade === undefined || upgrade.compatible) continue
    const model = upgrade[side]
    const inner = found.map(each => each.upgrade[side])
    if (model === undefined || !canExtendSimulationChain(model, inner, across) || (model === 'twin' && hasTransform))
      return { found, endsAt: version }
    found.push({ version, upgrade: upgrade as UpgradeWithSimulation<S>['upgrade'] })
  }
  return { found, endsAt: undefined }
}

/**
 * Whether a simulation object of this model can be added to a host's chain of simulation objects, at the end farthest from the object (R7,
 * §7).
 *
 * - A `direct` simulation object can always be added. Any other model needs a delegate that reports every change.
 * - The object, shadowed simulation objects and twins report their changes. The models `direct` and `interceptor` do not.
 * - A twin must also report its own changes to its delegate, so that delegate must be the object or another twin.
 *
 * @param inner the models between the new simulation object and the object, nearest to the object first
 * @param across the models on the other side of the object, nearest first
 */
export function canExtendSimulationChain(
  model: SimulationModel,
  inner: readonly SimulationModel[],
  across: readonly SimulationModel[]
): boolean {
  switch (model) {
    case 'direct':
      return true
    case 'shadowed':
      return inner.every(each => each === 'shadowed' || each === 'twin') && !across.includes('interceptor')
    case 'twin':
      return inner.every(each => each === 'twin') && !across.includes('interceptor')
    case 'interceptor':
      // An interceptor receives all calls meant for the object, so it must be next to the object in the chain. All simulation objects on
      // the object's other side must be `direct`, because any other model would miss calls.
      return inner.length === 0 && across.every(each => each === 'direct')
  }
}

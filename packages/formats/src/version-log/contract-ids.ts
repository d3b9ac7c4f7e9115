import { isExtension } from '../descriptor/descriptor.js'
import { sourceVersionOf } from '../descriptor/source-versions.js'
import {
  classAtVersion,
  classesAtVersion,
  type ClassLineage,
  classNameAtVersion,
  findClassLineage,
  findSupersedingVersion,
  listChannelUpgradePath,
  versionEntryOf,
  type VersionLog
} from './version-log.js'
import { channelOf, isVersionInChannel } from './channels.js'

/** The target of a call: a class name and a version. */
export interface ClassNameAndVersion {
  readonly className: string
  readonly version: number
}

/** Caches the versions of each contract, because every call between objects needs them. Logs are immutable, so the results stay valid. */
const versionsByLog = new WeakMap<VersionLog, Map<string, readonly ClassNameAndVersion[]>>()

/**
 * Returns all versions at which a class has the contract with this {@link findCalledContractId id}. Each entry includes the name of the
 * class at that version. The newest version comes first, so that callers use it and older versions can be retired. Superseded versions come
 * last, because most peers refuse calls to them.
 */
export function listVersionsWithContract(
  log: VersionLog,
  className: string,
  contractId: string | undefined
): readonly ClassNameAndVersion[] {
  return memoise(log, `${className} ${contractId}`, () => searchVersions(log, className, contractId))
}

/**
 * Like {@link listVersionsWithContract}, but then also lists the versions whose contract extends this one. They accept its calls as they are.
 * Their results may have further fields, so use them only for timers and queued calls.
 */
export function listVersionsAcceptingCalls(
  log: VersionLog,
  className: string,
  contractId: string | undefined
): readonly ClassNameAndVersion[] {
  return memoise(log, `+${className} ${contractId}`, () => {
    const found = [...listVersionsWithContract(log, className, contractId)]
    for (const { version, descriptor } of log)
      for (const upgrade of descriptor.classes) {
        const isSource = (each: ClassNameAndVersion): boolean =>
          each.className === upgrade.oldClass && each.version === sourceVersionOf(upgrade, version)
        if (!isExtension(upgrade) || !found.some(isSource)) continue
        const id = findCalledContractId(log, { className: upgrade.newClass, version })
        found.push(...listVersionsWithContract(log, upgrade.newClass, id).filter(each => !found.includes(each)))
      }
    return found
  })
}

function memoise(log: VersionLog, key: string, search: () => readonly ClassNameAndVersion[]) {
  let known = versionsByLog.get(log)
  if (known === undefined) versionsByLog.set(log, (known = new Map<string, readonly ClassNameAndVersion[]>()))
  let found = known.get(key)
  if (found === undefined) known.set(key, (found = search()))
  return found
}

function searchVersions(log: VersionLog, name: string, contractId: string | undefined): ClassNameAndVersion[] {
  const found = log.flatMap(({ version }) => {
    const lineage = findClassLineage(log, name, version) ?? findClassLineage(log, name)
    const className = lineage && version >= lineage.since ? classNameAtVersion(log, lineage, version) : undefined
    return className !== undefined && findCalledContractId(log, { className, version }) === contractId
      ? { className, version }
      : []
  })
  const rank = ({ version }: ClassNameAndVersion): number =>
    findSupersedingVersion(log, version) === undefined ? version : version - log.length
  return found.sort((a, b) => rank(b) - rank(a))
}

/**
 * Returns the id of the called contract, or undefined if the version or the class is unknown. The id comes from the bundle in which the
 * contract first appeared: it is the first 16 hexadecimal digits of that bundle's hash. A version number would not do, because after a fork
 * two different upgrades share a number (§6).
 */
export function findCalledContractId(log: VersionLog, called: ClassNameAndVersion): string | undefined {
  const found = findCalledClass(log, called)
  if (found === undefined) return undefined
  const { revision } = classAtVersion(log, found.lineage, found.named)
  const { className, upgrade } = classAtVersion(log, found.lineage, revision)
  // A version that supersedes a bad version can keep that version's contract. The contract then first appeared earlier, so continue the
  // search at the superseded version.
  const kept = versionEntryOf(log, revision).descriptor.classes.find(
    each => each.newClass === className && each.compatible
  )
  if (kept?.oldClass === undefined) return upgrade.bundle.slice(0, 16)
  return findCalledContractId(log, { className: kept.oldClass, version: sourceVersionOf(kept, revision) })
}

/** Returns the {@link findCalledContractId id} of the contract that a class has at a version. */
export function findContractIdAtVersion(log: VersionLog, lineage: ClassLineage, version: number): string | undefined {
  return findCalledContractId(log, { className: classAtVersion(log, lineage, version).className, version })
}

/**
 * Whether `version` has the contract of a superseded version, with the same meaning, so that it can serve that version's callers.
 *
 * Their ids differ if a repair introduces the contract again, and has no patch from the superseded version. The ids must stay as they are,
 * because timers, queued calls and peers of Instar 0.5.0 use them. So the hashes of the contracts decide in that case.
 */
export function hasContractOfSupersededVersion(
  log: VersionLog,
  lineage: ClassLineage,
  version: number,
  superseded: number
): boolean {
  if (findContractIdAtVersion(log, lineage, version) === findContractIdAtVersion(log, lineage, superseded)) return true
  const [repair, bad] = [classAtVersion(log, lineage, version), classAtVersion(log, lineage, superseded)]
  const { contract, program } = repair.upgrade
  // The hash of a program's contract rarely covers its types.
  if (contract === undefined || contract !== bad.upgrade.contract || program !== undefined) return false
  const { supersedes, classes } = versionEntryOf(log, repair.revision).descriptor
  // If the repair starts from a contract with this hash, then a conversion or a twin separates two contracts that look the same.
  const startsFromLookAlike = classes.some(
    each =>
      each.newClass === repair.className &&
      !each.compatible &&
      classesAtVersion(log, sourceVersionOf(each, repair.revision)).get(repair.className)?.contract === contract
  )
  return supersedes.includes(bad.revision) && !startsFromLookAlike
}

/**
 * Whether the code of the class `lineage` calls the given contract. Checks the version that a peer runs, and the versions to which it can
 * roll back or will upgrade.
 *
 * Calls made by simulation objects are ignored. Otherwise the old versions of two classes could keep calling each other, and neither could
 * ever be retired.
 */
export function doesClassCallContract(
  log: VersionLog,
  { lineage, floor, running }: { readonly lineage: ClassLineage; readonly floor: number; readonly running: number },
  contractId: string | undefined
): boolean {
  return log.slice(Math.max(lineage.since, Math.min(floor, log.length)) - 1).some(({ version }) => {
    if (version > running && !listChannelUpgradePath(log, channelOf(lineage), running).includes(version)) return false
    if (version < running && !isVersionInChannel(log, version, channelOf(lineage)) && version !== floor) return false
    const { className, codeVersion } = classAtVersion(log, lineage, version)
    // A version that supersedes bad versions can be installed from several earlier versions, and has a separate class upgrade for each.
    // Check all these upgrades, because the peer may have installed any of them.
    return versionEntryOf(log, codeVersion).descriptor.classes.some(
      ({ newClass, calls = [] }) =>
        newClass === className && calls.some(each => findCalledContractId(log, each) === contractId)
    )
  })
}

/**
 * Finds the class that a call targets. The caller's code may use a former name of the class. So the result also contains `named`, the last
 * version at which the class had the name used in the call.
 */
function findCalledClass(
  log: VersionLog,
  { className, version }: ClassNameAndVersion
): { lineage: ClassLineage; named: number } | undefined {
  const lineage = version <= log.length ? findClassLineage(log, className, version) : undefined
  if (lineage === undefined) return undefined
  let named = version
  while (named > lineage.since && classAtVersion(log, lineage, named).className !== className) named--
  return { lineage, named }
}

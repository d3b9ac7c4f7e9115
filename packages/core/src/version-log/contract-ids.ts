import { sourceVersionOf } from '../descriptor/source-versions.js'
import {
  classAtVersion,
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
export interface CalledClass {
  readonly className: string
  readonly version: number
}

/** Caches the versions of each contract, because every call between objects needs them. Logs are immutable, so the results stay valid. */
const versionsByLog = new WeakMap<VersionLog, Map<string, readonly CalledClass[]>>()

/**
 * Returns all versions at which a class has the contract with this {@link findCalledContractId id}. Each entry includes the name of the
 * class at that version. The newest version comes first, so that callers use it and older versions can be retired. Superseded versions come
 * last, because most peers refuse calls to them.
 */
export function listVersionsWithContract(
  log: VersionLog,
  className: string,
  contractId: string | undefined
): readonly CalledClass[] {
  let known = versionsByLog.get(log)
  if (known === undefined) versionsByLog.set(log, (known = new Map<string, readonly CalledClass[]>()))
  const key = `${className} ${contractId}`
  let found = known.get(key)
  if (found === undefined) known.set(key, (found = searchVersions(log, className, contractId)))
  return found
}

function searchVersions(log: VersionLog, name: string, contractId: string | undefined): CalledClass[] {
  const found = log.flatMap(({ version }) => {
    const lineage = findClassLineage(log, name, version) ?? findClassLineage(log, name)
    const className = lineage && version >= lineage.since ? classNameAtVersion(log, lineage, version) : undefined
    return className !== undefined && findCalledContractId(log, { className, version }) === contractId
      ? { className, version }
      : []
  })
  const rank = ({ version }: CalledClass): number =>
    findSupersedingVersion(log, version) === undefined ? version : version - log.length
  return found.sort((a, b) => rank(b) - rank(a))
}

/**
 * Returns the id of the called contract: the first 16 hexadecimal digits of the hash of the bundle in which the contract first appeared.
 * Unlike a version number, the id stays unambiguous after a fork, in which two different upgrades share a number (§6). Undefined if the
 * version or the class is unknown.
 */
export function findCalledContractId(log: VersionLog, called: CalledClass): string | undefined {
  const found = findCalledClass(log, called)
  if (found === undefined) return undefined
  const { revision } = classAtVersion(log, found.lineage, found.named)
  const { className, upgrade } = classAtVersion(log, found.lineage, revision)
  // A repair (a version that supersedes bad ones) can keep the contract of a superseded version. In that case, continue the search at the
  // superseded version, because the contract is older than the repair.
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
 * Whether a peer of the class `lineage` calls the given contract. This considers the code that the peer runs, can roll back to, or will
 * upgrade to. Calls made by simulation objects are ignored. Otherwise two classes could prevent each other's old versions from ever being
 * retired.
 */
export function isCallerOfContract(
  log: VersionLog,
  { lineage, floor, running }: { readonly lineage: ClassLineage; readonly floor: number; readonly running: number },
  contractId: string | undefined
): boolean {
  return log.slice(Math.max(lineage.since, Math.min(floor, log.length)) - 1).some(({ version }) => {
    if (version > running && !listChannelUpgradePath(log, channelOf(lineage), running).includes(version)) return false
    if (version < running && !isVersionInChannel(log, version, channelOf(lineage)) && version !== floor) return false
    const { className, codeVersion } = classAtVersion(log, lineage, version)
    // A repair (a version that supersedes bad ones) has one class upgrade for each version from which it can be installed. The peer may
    // have used any of these upgrades.
    return versionEntryOf(log, codeVersion).descriptor.classes.some(
      ({ newClass, calls = [] }) =>
        newClass === className && calls.some(each => findCalledContractId(log, each) === contractId)
    )
  })
}

/**
 * Finds the class that a call targets, and the last version at which the class had the name used in the call. The caller's code may use a
 * former name of the class.
 */
function findCalledClass(
  log: VersionLog,
  { className, version }: CalledClass
): { lineage: ClassLineage; named: number } | undefined {
  const lineage = version <= log.length ? findClassLineage(log, className, version) : undefined
  if (lineage === undefined) return undefined
  let named = version
  while (named > lineage.since && classAtVersion(log, lineage, named).className !== className) named--
  return { lineage, named }
}

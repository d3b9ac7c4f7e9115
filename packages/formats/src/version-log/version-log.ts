import { fromHex, sha256Hex } from '../codec/hash.js'
import {
  descriptorHash,
  toDescriptorOutline,
  type ClassUpgrade,
  type Descriptor,
  type InstarUpdate
} from '../descriptor/descriptor.js'
import {
  channelsOf,
  listParentVersions,
  previousVersionInChannel,
  sourceVersionOf,
  sourceVersionsOf
} from '../descriptor/source-versions.js'
import { invariant } from '../errors.js'
import { stableChannel } from '../descriptor/channel-name.js'
import { satisfiesInstarRequirement } from '../descriptor/runtime.js'

/** One trusted version of the network. Its chain id distinguishes it from other versions with the same number (§6). */
export interface VersionEntry {
  readonly version: number
  readonly chainId: string
  readonly descriptorHash: string
  readonly descriptor: Descriptor
}

/** All trusted versions, beginning with 1 and without a gap. Version v has the index v - 1. */
export type VersionLog = readonly VersionEntry[]

/** The number of hexadecimal digits of a chain id that calls, announcements and stored records contain (§6). */
export const chainIdPrefixLength = 16

/**
 * Computes the chain id of a version (§6). It is a hash of the previous chain id, the version number in four big-endian bytes, and the hash
 * of the descriptor.
 *
 * @param previous the chain id of the previous version. For version 1, this is the network id
 */
export function computeChainId(previous: string, version: number, hashOfDescriptor: string): string {
  const number = new Uint8Array(4)
  new DataView(number.buffer).setUint32(0, version)
  return sha256Hex(fromHex(previous), number, fromHex(hashOfDescriptor))
}

/** Adds one version to the log. The caller must have checked that the descriptor follows the newest version. */
export function appendVersion(log: VersionLog, descriptor: Descriptor): VersionLog {
  const newest = log.at(-1)
  const previous = newest?.chainId ?? descriptor.network
  invariant(
    descriptor.version === log.length + 1,
    `version ${descriptor.version} does not follow version ${log.length}`
  )
  invariant(descriptor.previous === previous, `descriptor ${descriptor.version} follows another chain`)
  const hash = descriptorHash(descriptor)
  return [
    ...log,
    {
      version: descriptor.version,
      chainId: computeChainId(previous, descriptor.version, hash),
      descriptorHash: hash,
      descriptor: toOutlineIfAncestorIsOutline(log, descriptor, hash)
    }
  ]
}

/**
 * Reduces a descriptor to its outline if it builds on a version that is itself only an outline (§16).
 *
 * The peer keeps only the outline of a descriptor that is too new for this release of Instar. Without the rest of that descriptor, the peer
 * would misread every later version of the service that builds on it.
 */
function toOutlineIfAncestorIsOutline(log: VersionLog, descriptor: Descriptor, hash: string): Descriptor {
  const { instar, outlineOf } = descriptor
  if (instar !== undefined || outlineOf !== undefined || log.every(each => each.descriptor.outlineOf === undefined))
    return descriptor
  const unread = listParentVersions(descriptor)
    .flatMap(parent => listUpgradePathToVersion(log, { since: 1, className: '' }, parent))
    .map(each => versionEntryOf(log, each).descriptor)
    .findLast(each => each.outlineOf !== undefined)
  return unread === undefined ? descriptor : toDescriptorOutline({ ...descriptor, runtime: unread.runtime }, hash)
}

/** Returns the entry of a version. The version must be in the log. */
export function versionEntryOf(log: VersionLog, version: number): VersionEntry {
  const entry = log[version - 1]
  // Build the error message only on failure, because this function is called in loops over the whole log.
  if (entry === undefined) invariant(false, `version ${version} is not in the log of ${log.length}`)
  return entry
}

/** Returns the chain id prefix used in messages and records, or undefined if the version is not in the log. */
export function chainIdPrefixOf(log: VersionLog, version: number): string | undefined {
  return log[version - 1]?.chainId.slice(0, chainIdPrefixLength)
}

/** The identity of a class across versions and renames: the version that created the class, and its original name. */
export interface ClassLineage {
  readonly since: number
  readonly className: string
  /**
   * The superseded versions that this peer's object has run. Absent if there are none. These versions stay on this object's upgrade path,
   * although other objects skip them (§4). In a network with channels, the list also contains the other versions that the object has run.
   */
  readonly ran?: readonly number[]
  /** The channel that the peer follows. Absent for the stable channel. */
  readonly channel?: string | undefined
}

// Objects can take different upgrade paths (§4). If version 4 supersedes versions 2 and 3, an object can reach version 4 directly from
// version 1, 2 or 3. So a path is computed backwards from its end. Each step leads to the nearest lower version, skipping superseded
// versions that this object never ran.
//
// A version with a `channels` field lists the versions from which it can be installed. If the object last ran one of the listed versions,
// the path goes back to that version. Otherwise the path goes back to the preceding version of the object's channel.

/** Returns the version before the given one on an object's upgrade path, or 0 if there is none. */
export function previousVersionOnUpgradePath(
  log: VersionLog,
  { ran, channel }: Pick<ClassLineage, 'ran' | 'channel'>,
  version: number
): number {
  if (version >= channelIndexOf(log).since) {
    const { descriptor } = versionEntryOf(log, version)
    if (descriptor.channels === undefined) return newestVersionInChannel(log.slice(0, version), stableChannel) ?? 0
    const last = ran?.findLast(each => each < version)
    return last !== undefined && sourceVersionsOf(descriptor).includes(last)
      ? last
      : previousVersionInChannel(descriptor, channel)
  }

  let lowest = version
  for (let v = version - 1; v >= 1; v--) {
    lowest = Math.min(lowest, v + 1 - versionEntryOf(log, v + 1).descriptor.supersedes.length)
    if (lowest > v || ran?.includes(v) === true) return v
  }
  return 0
}

/** Returns all versions on an object's upgrade path to the given version, in ascending order. Both ends are included. */
export function listUpgradePathToVersion(log: VersionLog, lineage: ClassLineage, version: number): readonly number[] {
  const path: number[] = []
  for (let v = version; v >= lineage.since; v = previousVersionOnUpgradePath(log, lineage, v)) path.push(v)
  return path.reverse()
}

/**
 * Returns the lowest later version that supersedes `version` (§4), or undefined. A version that is still on the upgrade path of `channel`
 * is not considered superseded. If `channel` is omitted, the upgrade paths of all channels are checked.
 */
export function findSupersedingVersion(log: VersionLog, version: number, channel?: string): number | undefined {
  for (let v = version + 1; v <= log.length; v++) {
    if (!versionEntryOf(log, v).descriptor.supersedes.includes(version)) continue
    const paths = hasChannels(log) ? (channel === undefined ? listReleasedChannels(log) : [channel]) : []
    return paths.some(each => listChannelUpgradePath(log, each).includes(version)) ? undefined : v
  }
  return undefined
}

/** The cached channel data of one version log. */
interface ChannelIndex {
  /** The first version whose descriptor has a `channels` field, or Infinity if there is none. */
  readonly since: number
  readonly newest: ReadonlyMap<string, number>
  /** The cached results of `listChannelUpgradePath`, keyed by channel and running version. */
  readonly paths: Map<string, readonly number[]>
}

const channelsByLog = new WeakMap<VersionLog, ChannelIndex>()

function channelIndexOf(log: VersionLog): ChannelIndex {
  const known = channelsByLog.get(log)
  if (known !== undefined) return known
  const since = log.find(each => each.descriptor.channels !== undefined)?.version ?? Infinity
  const newest = new Map<string, number>()
  for (const { version, descriptor } of log)
    if (version < since || descriptor.channels !== undefined)
      for (const each of channelsOf(descriptor)) newest.set(each, version)
  const channels = { since, newest, paths: new Map<string, readonly number[]>() }
  channelsByLog.set(log, channels)
  return channels
}

/** Whether the descriptor of any version has a `channels` field. */
export function hasChannels(log: VersionLog): boolean {
  return channelIndexOf(log).since !== Infinity
}

/** Returns the channels that have a release. The stable channel comes first. */
export function listReleasedChannels(log: VersionLog): readonly string[] {
  return [...channelIndexOf(log).newest.keys()]
}

/** Returns the newest version of a channel, or undefined if it has none. */
export function newestVersionInChannel(log: VersionLog, channel: string): number | undefined {
  return channelIndexOf(log).newest.get(channel)
}

/** Whether a version was released for a channel. In a network with channels, this is always false for an update of Instar itself. */
export function isReleasedForChannel(log: VersionLog, version: number, channel: string): boolean {
  const { descriptor } = versionEntryOf(log, version)
  return (
    (version < channelIndexOf(log).since || descriptor.channels !== undefined) &&
    channelsOf(descriptor).includes(channel)
  )
}

/**
 * Returns the versions that a peer of a channel installs after `running`, in order (§4). Without `running`, it is the whole upgrade path of the
 * channel. It is empty if no upgrades lead from `running` to the newest version of the channel.
 */
export function listChannelUpgradePath(log: VersionLog, channel: string, running = 0): readonly number[] {
  const { newest, paths } = channelIndexOf(log)
  let version = newest.get(channel) ?? 0
  // Return before using the cache. Other peers can announce any channel and version, and invented values must not fill the cache.
  if (version <= running) return []
  const key = `${channel} ${running}`
  const known = paths.get(key)
  if (known !== undefined) return known
  const path: number[] = []
  for (; version > running; version = previousVersionOnUpgradePath(log, { ran: [running], channel }, version))
    path.push(version)
  const found = version === running ? path.reverse() : []
  paths.set(key, found)
  return found
}

/** The name, the code and the contract that a class has at one version. */
export interface ResolvedClass {
  readonly className: string
  /** The newest version that changed the code of the class. */
  readonly codeVersion: number
  /** The newest version that changed the contract of the class (§6). */
  readonly revision: number
  readonly upgrade: ClassUpgrade
}

/**
 * Finds the class that has the given name at `version`, or had that name earlier. If several classes have had this name, the newest class
 * is returned.
 */
export function findClassLineage(
  log: VersionLog,
  className: string,
  version: number = log.length
): ClassLineage | undefined {
  const found = classLookupCacheOf(log).lineages
  const highest = Math.min(version, log.length)
  const known = found.get(className)?.[highest]
  if (known !== undefined) return known
  const lineage = searchLineage(log, className, highest)
  // Do not cache unknown class names, because other peers could invent any number of them.
  if (lineage !== undefined) found.set(className, Object.assign(found.get(className) ?? [], { [highest]: lineage }))
  return lineage
}

/** The cached class lookups for one version log. The arrays are indexed by version. */
interface ClassLookupCache {
  readonly lineages: Map<string, ClassLineage[]>
  readonly classes: WeakMap<ClassLineage, Array<ResolvedClass | undefined>>
}

/**
 * Caches class lookups, because each lookup scans the whole log and each announcement needs several lookups. Logs are immutable, so the
 * results stay valid.
 */
const classLookupsByLog = new WeakMap<VersionLog, ClassLookupCache>()

function classLookupCacheOf(log: VersionLog): ClassLookupCache {
  let found = classLookupsByLog.get(log)
  if (found === undefined) classLookupsByLog.set(log, (found = { lineages: new Map(), classes: new WeakMap() }))
  return found
}

function searchLineage(log: VersionLog, className: string, version: number): ClassLineage | undefined {
  for (let v = version; v >= 1; v--) {
    const upgrades = versionEntryOf(log, v).descriptor.classes.filter(each => each.newClass === className)
    // A descriptor can have two upgrades for one class. One has an `oldClass`. The other creates the class from scratch, for peers that
    // skipped the superseded version that introduced the class. Prefer the upgrade with an `oldClass`, because it leads back to the class's
    // first version.
    const upgrade = upgrades.find(each => each.oldClass !== undefined) ?? upgrades[0]
    if (upgrade !== undefined) return findClassOrigin(log, v, upgrade)
  }
  return undefined
}

/**
 * Returns the version that created a class, and the class's original name. Returns undefined if the upgrade changes a class that has never
 * existed.
 */
function findClassOrigin(log: VersionLog, version: number, upgrade: ClassUpgrade): ClassLineage | undefined {
  if (upgrade.oldClass === undefined) return { since: version, className: upgrade.newClass }
  return findClassLineage(log, upgrade.oldClass, sourceVersionOf(upgrade, version))
}

/** Returns the class upgrade at exactly this version, or undefined if the version does not change the class. */
export function findClassUpgrade(log: VersionLog, lineage: ClassLineage, version: number): ClassUpgrade | undefined {
  if (version < lineage.since) return undefined
  const at = findClass(log, lineage, version)
  return at?.codeVersion === version ? at.upgrade : undefined
}

/** Returns a class as it is at one version. The class must exist at this version. */
export function classAtVersion(log: VersionLog, lineage: ClassLineage, version: number): ResolvedClass {
  const at = findClass(log, lineage, version)
  invariant(at !== undefined, `class ${lineage.className} does not exist at version ${version}`)
  return at
}

/** Returns the name of a class at a version, or undefined if the class does not exist at that version. */
export function classNameAtVersion(log: VersionLog, lineage: ClassLineage, version: number): string | undefined {
  return findClass(log, lineage, version)?.className
}

function findClass(log: VersionLog, lineage: ClassLineage, version: number): ResolvedClass | undefined {
  const { classes } = classLookupCacheOf(log)
  let found = classes.get(lineage)
  if (found === undefined) classes.set(lineage, (found = []))
  return (found[version] ??= searchClass(log, lineage, version))
}

function searchClass(log: VersionLog, lineage: ClassLineage, version: number): ResolvedClass | undefined {
  const path = listUpgradePathToVersion(log, lineage, version)
  return resolveClassAlongPath(log, lineage, path) ?? resolveClassAlongPath(log, lineage, [lineage.since, ...path])
}

function resolveClassAlongPath(
  log: VersionLog,
  lineage: ClassLineage,
  path: readonly number[]
): ResolvedClass | undefined {
  let at: ResolvedClass | undefined
  let before: number | undefined
  for (const v of path) {
    const { descriptor } = versionEntryOf(log, v)
    const upgrade: ClassUpgrade | undefined =
      at === undefined
        ? findCreatingUpgrade(descriptor, lineage)
        : descriptor.classes.find(each => each.oldClass === at?.className && sourceVersionOf(each, v) === before)
    before = v
    if (upgrade === undefined) continue
    at = {
      className: upgrade.newClass,
      codeVersion: v,
      revision: upgrade.compatible && at !== undefined ? at.revision : v,
      upgrade
    }
  }
  return at
}

/**
 * Returns the class upgrade in this descriptor that creates the class from scratch, rather than from an older class. Pass either the
 * descriptor that first defined the class, or a later descriptor that supersedes that first one.
 */
function findCreatingUpgrade(
  { version, classes }: Descriptor,
  { since, className }: ClassLineage
): ClassUpgrade | undefined {
  const names =
    version === since ? [className] : classes.flatMap(each => (each.oldClass === className ? [each.newClass] : []))
  return classes.find(each => each.oldClass === undefined && names.includes(each.newClass))
}

/**
 * Returns all classes that exist at a version, keyed by name. Each value is the class upgrade that introduced the class's code. Superseded
 * versions are skipped.
 */
export function classesAtVersion(log: VersionLog, version: number): ReadonlyMap<string, ClassUpgrade> {
  const classes = new Map<string, ClassUpgrade>()
  let before = 0
  for (const v of listUpgradePathToVersion(log, { since: 1, className: '' }, version)) {
    const upgrades = versionEntryOf(log, v).descriptor.classes.filter(each => sourceVersionOf(each, v) === before)
    for (const { oldClass } of upgrades) if (oldClass !== undefined) classes.delete(oldClass)
    for (const each of upgrades) classes.set(each.newClass, each)
    before = v
  }
  return classes
}

/** Returns the update of Instar that a version delivers. Undefined for a version of the service, and for an unknown one. */
export function findInstarUpdate(log: VersionLog, version: number): InstarUpdate | undefined {
  return log[version - 1]?.descriptor.instar
}

/**
 * Whether `release`, a release of Instar, is too old to run a version (§16). This is always true if Instar could parse only the outline of
 * the version's descriptor.
 */
export function needsNewerInstar({ descriptor }: VersionEntry, release: string): boolean {
  return descriptor.outlineOf !== undefined || !satisfiesInstarRequirement(descriptor.runtime, release)
}

/** Returns the first version on a peer's upgrade path that needs a newer release of Instar than the peer has. */
export function findFirstUnsupportedVersion(
  log: VersionLog,
  running: number,
  release: string,
  channel = stableChannel
): VersionEntry | undefined {
  return listChannelUpgradePath(log, channel, running)
    .map(version => versionEntryOf(log, version))
    .find(each => needsNewerInstar(each, release))
}

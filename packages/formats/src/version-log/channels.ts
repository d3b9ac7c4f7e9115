// A channel is an upgrade path through the network's single signed list of versions (§4, decision 34). `listChannelUpgradePath` computes that path.
// The functions in this file determine which peers take part in a version's roll-out, and which migrations a version contains.
import { hasOwnMigration, type ClassUpgrade } from '../descriptor/descriptor.js'
import { stableChannel } from '../descriptor/channel-name.js'
import { isSameJson } from '../codec/json.js'
import { channelsOf, listParentVersions, sourceVersionOf } from '../descriptor/source-versions.js'
import {
  classesAtVersion,
  classNameAtVersion,
  findInstarUpdate,
  hasChannels,
  isReleasedForChannel,
  listChannelUpgradePath,
  newestVersionInChannel,
  versionEntryOf,
  type ClassLineage,
  type VersionLog
} from './version-log.js'

/** The channel that a peer follows, and the version that it runs. */
export interface ChannelAndRunningVersion {
  /** The channel that the peer follows. Absent for the stable channel. */
  readonly channel?: string | undefined
  readonly running: number
}

/** Returns the `channel` field of an announcement, a status or a `ClassLineage`. An absent field means the stable channel. */
export function channelOf({ channel = stableChannel }: { readonly channel?: string | undefined }): string {
  return channel
}

/** Whether a version is on the upgrade path of a channel, or was on that path until a later version superseded it. */
export function isVersionInChannel(log: VersionLog, version: number, channel: string): boolean {
  return isReleasedForChannel(log, version, channel) || listChannelUpgradePath(log, channel).includes(version)
}

/**
 * Whether a peer is stuck, because no release of its channel has an upgrade from its running version. The peer must then wait for such a
 * release. This can happen after the peer has changed its channel.
 */
export function lacksUpgradePathInChannel(log: VersionLog, peer: ChannelAndRunningVersion): boolean {
  const { running } = peer
  const channel = channelOf(peer)
  return (
    running <= log.length &&
    running !== newestVersionInChannel(log, channel) &&
    listChannelUpgradePath(log, channel, running).length === 0
  )
}

/**
 * Whether a peer takes part in the roll-out of a version. All peers take part in an update of Instar. In a network without channels, all
 * peers on the stable channel take part in every roll-out.
 */
export function takesPartInRollOut(log: VersionLog, peer: ChannelAndRunningVersion, version: number): boolean {
  const { running } = peer
  const channel = channelOf(peer)
  if (version > log.length || findInstarUpdate(log, version) !== undefined || version === running) return true
  if (!hasChannels(log)) return channel === stableChannel
  if (!isVersionInChannel(log, version, channel) || lacksUpgradePathInChannel(log, peer)) return false
  // The peer takes part even if the version has since been superseded and has left the upgrade path. Otherwise the failures of that version
  // would no longer be counted.
  return (
    version < running ||
    listChannelUpgradePath(log, channel, running).includes(version) ||
    !listChannelUpgradePath(log, channel).includes(version)
  )
}

/** Whether a peer cannot reach a version of its own channel, because no upgrade path leads there from the version that the peer runs. */
export function cannotReachVersionInChannel(log: VersionLog, peer: ChannelAndRunningVersion, version: number): boolean {
  if (peer.running >= version || takesPartInRollOut(log, peer, version)) return false
  return isVersionInChannel(log, version, channelOf(peer)) && lacksUpgradePathInChannel(log, peer)
}

/**
 * Returns the given versions and their ancestors, in ascending order. An earlier version is an ancestor of a later one if the later version
 * contains its changes. Superseding a version does not make it an ancestor.
 */
export function listVersionsWithAncestors(log: VersionLog, versions: readonly number[]): readonly number[] {
  const found = new Set(versions)
  for (const version of found)
    for (const parent of listParentVersions(versionEntryOf(log, version).descriptor)) if (parent > 0) found.add(parent)
  return [...found].sort((a, b) => a - b)
}

/**
 * A promotion publishes a release of one channel again in another channel, with the same code and settings. If `version` is a promotion,
 * returns the version of the original release.
 */
export function findReleasePromotedByVersion(log: VersionLog, version: number): number | undefined {
  const { descriptor } = versionEntryOf(log, version)
  if (descriptor.channels === undefined || (descriptor.reverts ?? descriptor.outlineOf) !== undefined) return undefined
  const codeAt = (each: number) =>
    Object.fromEntries(
      [...classesAtVersion(log, each)].map(([name, { bundle, program }]) => [
        name,
        { ...program, bundle, migrate: [], reverse: [] }
      ])
    )
  return listParentVersions(descriptor).findLast(
    parent =>
      channelsOf(descriptor).some(each => !isReleasedForChannel(log, parent, each)) &&
      isSameJson(codeAt(parent), codeAt(version))
  )
}

/**
 * Returns the class upgrade that contains a version's own migration, or undefined if the version introduces no migration.
 *
 * A version can contain several upgrades, each starting from a different earlier version. The migration is the version's own only if all
 * these upgrades run it. If only some do, they merely catch up on the migration of an earlier version.
 */
export function findMigrationIntroducedByVersion(
  log: VersionLog,
  lineage: ClassLineage,
  version: number
): ClassUpgrade | undefined {
  const { descriptor } = versionEntryOf(log, version)
  const [name, parents] = [
    version < lineage.since ? undefined : classNameAtVersion(log, lineage, version),
    listParentVersions(descriptor)
  ]
  const upgrades = descriptor.classes.filter(
    each => each.newClass === name && parents.includes(sourceVersionOf(each, version))
  )
  return upgrades.every(each => hasOwnMigration(each, version)) ? upgrades[0] : undefined
}

/** Returns the versions whose migrations must still run on a state of version `start`, so that the code of all `versions` can use that state. */
export function listMissingMigrations(
  log: VersionLog,
  lineage: ClassLineage,
  start: number,
  versions: readonly number[]
): number[] {
  const has = new Set(listVersionsWithAncestors(log, [start]))
  return listVersionsWithAncestors(log, versions).filter(
    each => !has.has(each) && findMigrationIntroducedByVersion(log, lineage, each) !== undefined
  )
}

/**
 * Returns the migrations of earlier versions that a class upgrade also runs, in order. Each entry contains the earlier version, and that
 * version's class upgrade, which holds the migration's code.
 */
export function listIncludedMigrations(
  log: VersionLog,
  lineage: ClassLineage,
  including: ClassUpgrade
): Array<{ readonly version: number; readonly upgrade: ClassUpgrade }> {
  return (including.migrations ?? []).flatMap(each => {
    const isOwn = log[each - 1]?.descriptor.classes.includes(including) ?? true
    const upgrade = isOwn ? undefined : findMigrationIntroducedByVersion(log, lineage, each)
    return upgrade === undefined ? [] : { version: each, upgrade }
  })
}

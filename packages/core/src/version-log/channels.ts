// A channel is an upgrade path through the network's single signed list of versions (§4, decision 34). `upgradePathOf` computes that path.
// The functions in this file determine which peers take part in a version's roll-out, and which migrations a version contains.
import { hasOwnMigration, type ClassUpgrade } from '../descriptor/descriptor.js'
import { stableChannel } from '../descriptor/channel-name.js'
import { isSameJson } from '../codec/json.js'
import { channelsOf, parentsOf, sourceVersionOf } from '../descriptor/source-versions.js'
import {
  classesAt,
  classNameAt,
  entryOf,
  hasChannels,
  isOfferedTo,
  newestOf,
  updateAt,
  upgradePathOf,
  type Lineage,
  type VersionLog
} from './version-log.js'

/** The channel that a peer follows, and the version that it runs. */
export interface Position {
  /** Absent for the stable channel. */
  readonly channel?: string | undefined
  readonly running: number
}

/** Returns the channel that an announcement, a status or a lineage names. */
export function channelOf({ channel = stableChannel }: { readonly channel?: string | undefined }): string {
  return channel
}

/** Whether a version is on the upgrade path of a channel, or was so before a repair superseded it. */
export function belongsTo(log: VersionLog, version: number, channel: string): boolean {
  return isOfferedTo(log, version, channel) || upgradePathOf(log, channel).includes(version)
}

/**
 * Whether no release of a peer's channel has an upgrade from the peer's running version, so that the peer must wait for one. This can
 * happen after the peer has changed its channel.
 */
export function hasNoPath(log: VersionLog, peer: Position): boolean {
  const { running } = peer
  const channel = channelOf(peer)
  return (
    running <= log.length && running !== newestOf(log, channel) && upgradePathOf(log, channel, running).length === 0
  )
}

/** Whether a peer counts in the roll-out of a version. All peers count for an update of Instar, and in a network without channels. */
export function getsVersion(log: VersionLog, peer: Position, version: number): boolean {
  const { running } = peer
  const channel = channelOf(peer)
  if (version > log.length || updateAt(log, version) !== undefined || version === running) return true
  if (!hasChannels(log)) return channel === stableChannel
  if (!belongsTo(log, version, channel) || hasNoPath(log, peer)) return false
  // A peer also counts for a version that a repair has removed from the upgrade path, so that failures of that version are still counted.
  return (
    version < running ||
    upgradePathOf(log, channel, running).includes(version) ||
    !upgradePathOf(log, channel).includes(version)
  )
}

/** Whether a version is for the channel of a peer, but no upgrade path leads there from the version that the peer runs. */
export function missesVersion(log: VersionLog, peer: Position, version: number): boolean {
  if (peer.running >= version || getsVersion(log, peer, version)) return false
  return belongsTo(log, version, channelOf(peer)) && hasNoPath(log, peer)
}

/**
 * Returns these versions and their ancestors, in ascending order. An ancestor is an earlier version whose changes they contain, which
 * excludes the versions that they supersede.
 */
export function ancestryOf(log: VersionLog, versions: readonly number[]): readonly number[] {
  const found = new Set(versions)
  for (const version of found)
    for (const parent of parentsOf(entryOf(log, version).descriptor)) if (parent > 0) found.add(parent)
  return [...found].sort((a, b) => a - b)
}

/**
 * If a version promotes a release from another channel, returns the version of that release. A promotion has the same code and settings as
 * its source.
 */
export function promotedVersionOf(log: VersionLog, version: number): number | undefined {
  const { descriptor } = entryOf(log, version)
  if (descriptor.channels === undefined || (descriptor.reverts ?? descriptor.outlineOf) !== undefined) return undefined
  const codeAt = (each: number) =>
    Object.fromEntries(
      [...classesAt(log, each)].map(([name, { bundle, program }]) => [
        name,
        { ...program, bundle, migrate: [], reverse: [] }
      ])
    )
  return parentsOf(descriptor).findLast(
    parent =>
      channelsOf(descriptor).some(each => !isOfferedTo(log, parent, each)) &&
      isSameJson(codeAt(parent), codeAt(version))
  )
}

/**
 * Returns the class upgrade that contains a version's own migration, or undefined if the version has none. If only the upgrades from some
 * source versions migrate, they merely catch up on an earlier migration, and do not count.
 */
export function migrationAt(log: VersionLog, lineage: Lineage, version: number): ClassUpgrade | undefined {
  const { descriptor } = entryOf(log, version)
  const [name, parents] = [
    version < lineage.since ? undefined : classNameAt(log, lineage, version),
    parentsOf(descriptor)
  ]
  const upgrades = descriptor.classes.filter(
    each => each.newClass === name && parents.includes(sourceVersionOf(each, version))
  )
  return upgrades.every(each => hasOwnMigration(each, version)) ? upgrades[0] : undefined
}

/** Returns the versions whose migrations the code of `versions` needs, but which have not run on the state of `start`. */
export function missingMigrations(
  log: VersionLog,
  lineage: Lineage,
  start: number,
  versions: readonly number[]
): number[] {
  const has = new Set(ancestryOf(log, [start]))
  return ancestryOf(log, versions).filter(each => !has.has(each) && migrationAt(log, lineage, each) !== undefined)
}

/** Returns the earlier migrations that a class upgrade includes, in order, each with the class upgrade that has its code. */
export function includedMigrations(
  log: VersionLog,
  lineage: Lineage,
  including: ClassUpgrade
): Array<{ readonly version: number; readonly upgrade: ClassUpgrade }> {
  return (including.migrations ?? []).flatMap(each => {
    const isOwn = log[each - 1]?.descriptor.classes.includes(including) ?? true
    const upgrade = isOwn ? undefined : migrationAt(log, lineage, each)
    return upgrade === undefined ? [] : { version: each, upgrade }
  })
}

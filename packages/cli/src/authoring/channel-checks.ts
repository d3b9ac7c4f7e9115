// What the commands ask and refuse in a network with channels (§4). Instar cannot know from which sources an author has built a release.
// So it asks once where a wrong guess would skip a migration, or run older code on newer data.
import {
  ancestryOf,
  channelOf,
  channelsOf,
  channelsOfLog,
  classesAt,
  entryOf,
  filesOfProgram,
  findLineage,
  hasNoWay,
  hasOwnMigration,
  InstarError,
  isSameJson,
  layoutOf,
  migrationAt,
  missingMigrations,
  namePeers,
  newestOf,
  shortPeer,
  stableChannel,
  startOf,
  updateAt,
  wayOf,
  type ClassUpgrade,
  type VersionLog
} from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import type { RepairOptions } from '../options/upgrade.js'
import {
  admittedPeersOf,
  badVersionsOf,
  isWithoutUpgrade,
  newestStableOf,
  type PeerProgress,
  serviceVersionAt
} from '../trust/roll-out.js'
import { builtOn, parentsOfPlace, type PlaceOnWay } from './place-on-way.js'

/** Returns what identifies the code of a class upgrade. */
export function codeOf(upgrade: ClassUpgrade | undefined): unknown[] {
  return [upgrade?.bundle, filesOfProgram(upgrade?.program)]
}

/** Whether two versions have the same classes with the same contracts. */
export function hasSameContracts(log: VersionLog, a: number, b: number): boolean {
  const contractsAt = (version: number) =>
    [...classesAt(log, version)].map(([name, each]) => `${name} ${each.contract}`).sort()
  return isSameJson(contractsAt(a), contractsAt(b))
}

/** Returns the versions whose migrations the code of `versions` needs, and which the state of `start` lacks, for all classes. */
function migrationsAfter(log: VersionLog, start: number, versions: readonly number[]): number[] {
  const lineages = [...classesAt(log, start).keys()].flatMap(name => findLineage(log, name, start) ?? [])
  return [...new Set(lineages.flatMap(lineage => missingMigrations(log, lineage, start, versions)))]
}

/** Whether code that contains the changes of `parents` can take over the state of `start`, once that has got the missing migrations. */
export function canTakeOver(log: VersionLog, parents: readonly number[], start: number): boolean {
  const ancestry = ancestryOf(log, parents)
  if (parents.some(each => migrationsAfter(log, each, [start]).some(version => !ancestry.includes(version))))
    return false
  return [...classesAt(log, start)].every(([name, upgrade]) =>
    ancestry.some(
      each =>
        layoutOf(log, name, each) === layoutOf(log, name, start) ||
        isSameJson(codeOf(classesAt(log, each).get(name)), codeOf(upgrade))
    )
  )
}

/**
 * Returns further versions from which the next version upgrades without a word of the author, so that their peers can change to its channels.
 * A version that has a way already keeps that way.
 */
export function furtherStartsOf(log: VersionLog, place: PlaceOnWay, status: PeerStatus): readonly number[] {
  const parents = parentsOfPlace(place)
  const channels = Object.keys(place.channels ?? {})
  const hasWay = (channel: string, start: number): boolean =>
    leadsTo(log, channel, start, place.channels?.[channel] ?? 1)
  const places = admittedPeersOf(status).flatMap(each =>
    channels.includes(channelOf(each)) ? [each.floor, each.running].filter(at => !hasWay(channelOf(each), at)) : []
  )
  // A peer that stays on an old version may have passed the numbers of updates.
  const passed = log
    .map(each => each.version)
    .filter(
      each =>
        updateAt(log, each) !== undefined &&
        wayOf(log, stableChannel).includes(each) &&
        parents.includes(serviceVersionAt(log, each))
    )
  const others = [...passed, ...channelsOfLog(log).flatMap(each => newestOf(log, each) ?? [])].filter(
    start => !channels.some(each => hasWay(each, start))
  )
  return [...new Set([...places, ...others])].filter(
    start =>
      channels.length > 0 &&
      start <= log.length &&
      ![...parents, ...place.supersedes].includes(start) &&
      hasSameContracts(log, start, place.mainBase) &&
      canTakeOver(log, parents, start)
  )
}

/** Whether a peer of a channel gets from `start` to `base`. A new channel has the way of the version from which it starts. */
function leadsTo(log: VersionLog, channel: string, start: number, base: number): boolean {
  const before = log.slice(0, base)
  const { descriptor } = entryOf(log, base)
  const names = channelsOf(descriptor)
  return (
    wayOf(
      before,
      names.includes(channel) ? channel : (names.find(each => each === stableChannel) ?? names[0] ?? channel),
      start
    ).length > 0
  )
}

/** Asks whether a release for other channels is built on the newest stable version, if that is open. @throws InstarError BadInput */
export function assertBaseIsKnown(
  log: VersionLog,
  place: PlaceOnWay,
  status: PeerStatus,
  options: RepairOptions
): void {
  const stable = newestStableOf(log, status)
  const { channels = {}, supersedes } = place
  if (Object.hasOwn(channels, stableChannel) || builtOn(options).length > 0) return
  for (const [channel, base] of Object.entries(channels)) {
    const ask = (cause: string, own: number): never => {
      throw new InstarError(
        'BadInput',
        `${cause} Say on which version your code is built: add --from ${own} or --from ${stable}.`
      )
    }
    const newest = newestOf(log, channel)
    if (newest === undefined) {
      const members = admittedPeersOf(status).filter(each => [channel, stableChannel].includes(channelOf(each)))
      const behind = members.find(
        each =>
          serviceVersionAt(log, Math.min(each.floor, log.length)) < serviceVersionAt(log, stable) &&
          wayOf(log, stableChannel).includes(each.floor)
      )
      const bad = badVersionsOf(log, status).find(each => each.version <= stable)
      if (behind !== undefined)
        ask(
          `This is the first release of the channel ${channel}, and peer ${shortPeer(behind.peer)} still has version ${behind.floor}.`,
          behind.floor
        )
      if (bad !== undefined) ask(`${bad.cause}.`, wayOf(log, stableChannel).findLast(each => each < bad.version) ?? 1)
      continue
    }
    if (supersedes.length > 0) continue
    const [migration] = migrationsAfter(log, base, [stable]).filter(each => each > newest)
    if (migration !== undefined)
      ask(
        `The channel ${channel} lacks the migration of version ${migration}, which came after its last release.`,
        base
      )
    if (ancestryOf(log, [stable]).includes(base) && !canTakeOver(log, [base], stable))
      ask(`The channel ${stableChannel} has moved on since it got version ${base} of the channel ${channel}.`, base)
  }
}

/**
 * Refuses a migration that looks like one of another channel. Peers would get it twice, now or when the channels meet.
 *
 * @param log all versions, with the new one as the last
 * @param decided the starts for which the author has named the migration
 * @throws InstarError BadInput
 */
export function assertNoMigrationTwice(log: VersionLog, decided: readonly number[]): void {
  const { version, classes, supersedes } = entryOf(log, log.length).descriptor
  const newest = channelsOfLog(log).flatMap(each => newestOf(log.slice(0, -1), each) ?? [])
  const contained = ancestryOf(log, [version])
  for (const upgrade of classes.filter(each => each.compatible && !decided.includes(startOf(each, version)))) {
    const [start, lineage] = [startOf(upgrade, version), findLineage(log, upgrade.newClass)]
    if (lineage === undefined || supersedes.includes(start)) continue
    for (const other of missingMigrations(log, lineage, start, newest).filter(each => !supersedes.includes(each))) {
      const known = migrationAt(log, lineage, other)
      const channel = channelsOf(entryOf(log, other).descriptor).join(' and ')
      const isCopy =
        hasOwnMigration(upgrade, version) &&
        isSameJson(known?.program?.migrate ?? known?.entry, upgrade.program?.migrate ?? upgrade.entry)
      const include = contained.includes(other) ? '' : `add --from ${other}, and `
      const starts = classes.map(each => `--migrate "${startOf(each, version)}=<command>"`).join(' ')
      if (isCopy)
        throw new InstarError(
          'BadInput',
          `This release has the migration of version ${other} (${channel}), so peers could run it twice. To run it only where it is missing, ${include}${upgrade.program === undefined ? 'release only the class. If it is a further migration, rename its module' : `leave --migrate out. If it is a further migration, name its versions: ${starts}`}.`
        )
      if (
        !contained.includes(other) &&
        isSameJson(codeOf(classesAt(log, other).get(upgrade.newClass)), codeOf(upgrade))
      )
        throw new InstarError(
          'BadInput',
          `This is the code of version ${other} (${channel}), which needs a migration: use instar promote ${other} <channel>.`
        )
    }
  }
}

/** Names the migrations that a release includes, and those of other channels that it does not. @param log ends with the release */
export function migrationHints(log: VersionLog): string[] {
  const { descriptor } = entryOf(log, log.length)
  const { version, classes, channels } = descriptor
  if (channels === undefined) return []
  const included = classes.flatMap(upgrade =>
    (upgrade.migrations ?? [])
      .filter(each => each < version)
      .map(
        each =>
          `Peers with version ${startOf(upgrade, version)} lack the migration of version ${each}, so this release includes it.`
      )
  )
  const others = channelsOf(descriptor).includes(stableChannel) ? channelsOfLog(log) : []
  const left = others.flatMap(channel => {
    const newest = newestOf(log, channel) ?? 1
    return migrationsAfter(log, version, [newest])
      .slice(0, 1)
      .map(
        each =>
          `This release does not run the migration of version ${each} (${channel}). If its code needs that, add --from ${newest}.`
      )
  })
  return [...included, ...left]
}

/**
 * Refuses a release that takes the way from a member of its channels, live or absent. Returns notes on the members that had none before.
 * Their operators have changed the channel, which must not block a fix for all others.
 *
 * @param log all versions, with the new one as the last
 * @throws InstarError BadInput
 */
export function checkWays(log: VersionLog, status: PeerStatus, { from = [] }: RepairOptions): string[] {
  const { descriptor } = entryOf(log, log.length)
  const before = log.slice(0, -1)
  const isLeft = (peer: PeerProgress): boolean => hasNoWay(log, peer) || isWithoutUpgrade(log, peer, log.length)
  const members = admittedPeersOf(status).filter(
    each => each.running < log.length && channelsOf(descriptor).includes(channelOf(each))
  )
  const left = descriptor.channels === undefined ? [] : members.filter(isLeft)
  return [...Map.groupBy(left, each => each.running)].map(([running, peers]) => {
    const names = namePeers(peers.map(each => each.peer))
    const module = `--from ${running}=<module or folder> with code that reads or converts that state`
    const remedy = descriptor.supersedes.includes(running)
      ? module
      : `--from ${running} if your code is built on that version, or ${module}`
    const hadWay = peers.some(each => newestOf(before, channelOf(each)) === undefined || !hasNoWay(before, each))
    if (hadWay && !from.some(each => each.version === running && each.entry === 'none'))
      throw new InstarError(
        'BadInput',
        `This release has no way from version ${running}, which runs at ${names}. Add ${remedy}. To leave those peers there, add --from ${running}=none.`
      )
    return `This release has no way from version ${running}, so ${names} will stay there. To change that, add ${remedy}.`
  })
}

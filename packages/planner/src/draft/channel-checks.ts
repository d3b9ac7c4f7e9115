// Checks that each member has an upgrade path to a release, and asks where a wrong guess would run older code on newer data (§4).
import {
  ancestryOf,
  baseOf,
  channelOf,
  channelsOf,
  channelsOfLog,
  classesAt,
  entryOf,
  getsVersion,
  hasNoPath,
  isSameJson,
  layoutOf,
  namePeers,
  newestOf,
  promotedVersionOf,
  shortPeer,
  stableChannel,
  updateAt,
  upgradePathOf,
  type VersionLog
} from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import { parentsOfPlace, type PlaceOnPath } from './place-on-path.js'
import {
  admittedPeersOf,
  badVersionsOf,
  whyInconclusiveAt,
  haltOf,
  isWithoutUpgrade,
  livePeersOf,
  newestStableOf,
  peersGetting,
  serviceVersionAt,
  troubleAt
} from '../roll-out/roll-out.js'
import { badInput, type RepairOptions } from './inputs.js'
import { OpenQuestions, type Question } from './questions.js'
import { codeOf, transformsAfter } from './superseding.js'

/** Whether two versions have the same classes with the same contracts. */
export function hasSameContracts(log: VersionLog, a: number, b: number): boolean {
  const contractsAt = (version: number) =>
    [...classesAt(log, version)].map(([name, each]) => `${name} ${each.contract}`).sort()
  return isSameJson(contractsAt(a), contractsAt(b))
}

/** Whether code that contains the changes of `parents` can take over the state of `sourceVersion` without a transform. */
export function canTakeOver(log: VersionLog, parents: readonly number[], sourceVersion: number): boolean {
  const ancestry = ancestryOf(log, parents)
  const unknown = parents
    .flatMap(each => transformsAfter(log, each, [sourceVersion]))
    .filter(each => !ancestry.includes(each))
  if (unknown.length + transformsAfter(log, sourceVersion, parents).length > 0) return false
  return [...classesAt(log, sourceVersion)].every(([name, upgrade]) =>
    ancestry.some(
      each =>
        layoutOf(log, name, each) === layoutOf(log, name, sourceVersion) ||
        isSameJson(codeOf(classesAt(log, each).get(name)), codeOf(upgrade))
    )
  )
}

/**
 * Returns further versions from which the next version upgrades without a word of the author, so that their peers can change to its channels.
 * A version that has an upgrade path already keeps it.
 */
export function furtherSourceVersionsOf(log: VersionLog, place: PlaceOnPath, status: PeerStatus): readonly number[] {
  const parents = parentsOfPlace(place)
  const channels = Object.keys(place.channels ?? {})
  const hasPath = (channel: string, sourceVersion: number): boolean =>
    leadsTo(log, channel, sourceVersion, place.channels?.[channel] ?? 1)
  const places = admittedPeersOf(status).flatMap(each =>
    channels.includes(channelOf(each)) ? [each.floor, each.running].filter(at => !hasPath(channelOf(each), at)) : []
  )
  // A peer that stays on an old version may have passed the numbers of updates.
  const passed = log
    .map(each => each.version)
    .filter(
      each =>
        updateAt(log, each) !== undefined &&
        upgradePathOf(log, stableChannel).includes(each) &&
        parents.includes(serviceVersionAt(log, each))
    )
  const others = [...passed, ...channelsOfLog(log).flatMap(each => newestOf(log, each) ?? [])].filter(
    sourceVersion => !channels.some(each => hasPath(each, sourceVersion))
  )
  return [...new Set([...places, ...others])].filter(
    sourceVersion =>
      channels.length > 0 &&
      sourceVersion <= log.length &&
      ![...parents, ...place.supersedes].includes(sourceVersion) &&
      hasSameContracts(log, sourceVersion, place.mainBase) &&
      canTakeOver(log, parents, sourceVersion)
  )
}

/** Whether a peer of a channel gets from `sourceVersion` to `base`. A new channel has the upgrade path of the version from which it starts. */
function leadsTo(log: VersionLog, channel: string, sourceVersion: number, base: number): boolean {
  const before = log.slice(0, base)
  const { descriptor } = entryOf(log, base)
  const names = channelsOf(descriptor)
  const followed = [channel, stableChannel].find(each => names.includes(each)) ?? names[0] ?? channel
  return upgradePathOf(before, followed, sourceVersion).length > 0
}

/** Asks whether a release for other channels is built on the newest stable version, if that is open. */
export function baseQuestions(
  log: VersionLog,
  { channels = {}, supersedes }: PlaceOnPath,
  status: PeerStatus
): Question[] {
  const stable = newestStableOf(log, status)
  const ask = (cause: string, version: number, other: number): Question => ({
    text: `${cause}. Is your code built on version ${version}? If it is built on version ${other}, write --from ${other} instead.`,
    answer: { from: [{ version }] }
  })
  return Object.entries(Object.hasOwn(channels, stableChannel) ? {} : channels).flatMap(([channel, base]) => {
    const newest = newestOf(log, channel)
    if (newest === undefined) {
      const behind = admittedPeersOf(status).find(
        each =>
          [channel, stableChannel].includes(channelOf(each)) &&
          serviceVersionAt(log, Math.min(each.floor, log.length)) < serviceVersionAt(log, stable) &&
          upgradePathOf(log, stableChannel).includes(each.floor)
      )
      const bad = badVersionsOf(log, status).find(each => each.version <= stable)
      if (bad !== undefined)
        return ask(bad.cause, upgradePathOf(log, stableChannel).findLast(each => each < bad.version) ?? 1, stable)
      if (behind === undefined) return []
      return ask(
        `This is the first release of the channel ${channel}, and peer ${shortPeer(behind.peer)} still has version ${behind.floor}`,
        stable,
        behind.floor
      )
    }
    const hasMovedOn = ancestryOf(log, [stable]).includes(base)
      ? !canTakeOver(log, [base], stable)
      : transformsAfter(log, base, [stable]).some(each => each > newest)
    return hasMovedOn && supersedes.length === 0
      ? ask(
          `The channel ${stableChannel} has had further changes since version ${base} of the channel ${channel}`,
          stable,
          base
        )
      : []
  })
}

/** Asks for a repair, if the last version of the log would wait behind a bad one. */
export function repairQuestions(log: VersionLog, status: PeerStatus): Question[] {
  const next = log.length
  const getting = peersGetting(log, status, next)
  const bad = channelsOf(entryOf(log, next).descriptor).flatMap(channel => badVersionsOf(log, status, channel))
  for (const { version, channel, cause, isResumed } of bad.filter(each => each.version < next)) {
    const peers = getting.filter(each => channelOf(each) === channel && getsVersion(log, each, version))
    const behind = peers.filter(each => each.floor < version)
    const troubled = behind.filter(each => troubleAt(each, version) !== undefined)
    // The authors may go on without the peers that have failed: after a resume, or once all other peers have committed.
    if (
      troubled.length < peers.length &&
      (isResumed || (behind.length < peers.length && troubled.length === behind.length))
    )
      continue
    const goOn = peers.some(each => whyInconclusiveAt(each, version) === cause) ? 'peer approve' : 'resume'
    const text = `${cause}. Version ${next} would wait behind it. Does your code replace version ${version}? If not, first finish its roll-out with instar ${goOn} ${version}.`
    return [{ text, answer: { supersedes: version } }]
  }
  return []
}

/**
 * Asks about each version whose members would lose their upgrade path. Members that had none before only get a note, because the change of their
 * channel must not block a fix for all others. Without channels, only live members count.
 *
 * @param log all versions, with the new one as the last
 */
export function checkPaths(
  log: VersionLog,
  status: PeerStatus,
  { from = [] }: RepairOptions
): { questions: Question[]; hints: string[] } {
  const { descriptor } = entryOf(log, log.length)
  const { channels, supersedes, classes } = descriptor
  const before = log.slice(0, -1)
  const left = (channels === undefined ? livePeersOf(status) : admittedPeersOf(status))
    .filter(each => each.running < log.length && channelsOf(descriptor).includes(channelOf(each)))
    .filter(each => (channels !== undefined && hasNoPath(log, each)) || isWithoutUpgrade(log, each, log.length))
  const found = { questions: new Array<Question>(), hints: new Array<string>() }
  for (const [version, peers] of Map.groupBy(left, each => each.running)) {
    const facts = `This release has no upgrade path from version ${version}, which runs at ${namePeers(peers.map(each => each.peer))}.`
    const hadPath = peers.some(each => newestOf(before, channelOf(each)) === undefined || !hasNoPath(before, each))
    const isLeft =
      !hadPath || (channels !== undefined && from.some(each => each.version === version && each.entry === 'none'))
    const mayRead =
      [baseOf(descriptor), log.length].some(each => hasSameContracts(log, each, version)) &&
      peers.every(peer => classes.some(each => [each.oldClass, each.newClass].includes(peer.class))) &&
      !classes.some(each => each.compatible && each.transform !== 'none')
    const others = `${supersedes.includes(version) ? '' : ` If it is built on that version, write --from ${version}.`}${channels === undefined ? '' : ` To leave those peers there, write --from ${version}=none.`}`
    if (isLeft)
      found.hints.push(
        `${facts} Those peers stay there, unless you add ${mayRead ? `--reads ${version}` : `--from ${version}=<module>`}.`
      )
    else if (mayRead)
      found.questions.push({
        text: `${facts} That version may have converted their data. Does your code read the data of version ${version}? If not, write --from ${version}=<module> with an upgrade that converts it.${others}`,
        answer: { reads: [version] }
      })
    else
      found.questions.push({
        text: `${facts} Which module reads or converts their state?${others}`,
        answer: { from: [{ version, entry: '<module>' }] }
      })
  }
  return found
}

/** Checks that nothing known keeps the live peers from installing the last version of the log. @throws InstarError BadInput */
export function assertNotBlocked(log: VersionLog, status: PeerStatus): void {
  const { reverts, channels } = entryOf(log, log.length).descriptor
  const halt = haltOf(status, promotedVersionOf(log, log.length) ?? 0)
  if (halt !== undefined) throw badInput(`${halt}. Version ${log.length} has the same code: release a repair instead.`)
  // With channels, the author may leave members behind.
  const [first] = [
    ...repairQuestions(log, status),
    ...((reverts ?? channels) ? [] : checkPaths(log, status, {}).questions)
  ]
  if (first !== undefined)
    throw badInput(`${first.text} Otherwise build again with ${new OpenQuestions([first]).options.join(' ')}.`)
}

// Checks that each member has an upgrade path to a new release. Asks the author wherever a wrong guess would run older code on newer data (§4).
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

/** Whether code that contains the changes of the versions in `parents` can use the state of `sourceVersion` without a transform. */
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
 * Returns additional source versions from which the new release can upgrade although the author has not named them. They let peers at those
 * versions move to the release's channels. Versions that already have an upgrade path are left out.
 */
export function furtherSourceVersionsOf(log: VersionLog, place: PlaceOnPath, status: PeerStatus): readonly number[] {
  const parents = parentsOfPlace(place)
  const channels = Object.keys(place.channels ?? {})
  const hasPath = (channel: string, sourceVersion: number): boolean =>
    leadsTo(log, channel, sourceVersion, place.channels?.[channel] ?? 1)
  const places = admittedPeersOf(status).flatMap(each =>
    channels.includes(channelOf(each)) ? [each.floor, each.running].filter(at => !hasPath(channelOf(each), at)) : []
  )
  // An update of Instar has its own version number. A peer that stays on an old release of the service may have advanced to such a number.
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

/**
 * Whether a peer of `channel` has an upgrade path from `sourceVersion` to `base`. A new channel uses the upgrade path of the version from
 * which it starts.
 */
function leadsTo(log: VersionLog, channel: string, sourceVersion: number, base: number): boolean {
  const before = log.slice(0, base)
  const { descriptor } = entryOf(log, base)
  const names = channelsOf(descriptor)
  const followed = [channel, stableChannel].find(each => names.includes(each)) ?? names[0] ?? channel
  return upgradePathOf(before, followed, sourceVersion).length > 0
}

/** For a release outside the stable channel, asks the author on which version the code is built, if that is ambiguous. */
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

/**
 * Asks the author whether the new release supersedes a bad version (halted, failed or inconclusive) that would otherwise block it. The new
 * release is the last version of the log.
 */
export function repairQuestions(log: VersionLog, status: PeerStatus): Question[] {
  const next = log.length
  const getting = peersGetting(log, status, next)
  const bad = channelsOf(entryOf(log, next).descriptor).flatMap(channel => badVersionsOf(log, status, channel))
  for (const { version, channel, cause, isResumed } of bad.filter(each => each.version < next)) {
    const peers = getting.filter(each => channelOf(each) === channel && getsVersion(log, each, version))
    const behind = peers.filter(each => each.floor < version)
    const troubled = behind.filter(each => troubleAt(each, version) !== undefined)
    // Do not ask if only some peers have failed, and either the authors have resumed the version or all other peers have committed it.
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
 * Returns a question for each running version whose members would lose their upgrade path through the new release. Members that had no path
 * before cause only a hint, because their change of channel must not block a fix for all other members. In a network without channels, only
 * live members count.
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

/**
 * Throws if a known problem, such as a halt or a missing upgrade path, keeps live peers from installing the last version of the log.
 * @throws InstarError BadInput
 */
export function assertNotBlocked(log: VersionLog, status: PeerStatus): void {
  const { reverts, channels } = entryOf(log, log.length).descriptor
  const halt = haltOf(status, promotedVersionOf(log, log.length) ?? 0)
  if (halt !== undefined) throw badInput(`${halt}. Version ${log.length} has the same code: release a repair instead.`)
  // Skip the check of upgrade paths for a revert, and in a network with channels, where the author may leave members on an old version.
  const [first] = [
    ...repairQuestions(log, status),
    ...((reverts ?? channels) ? [] : checkPaths(log, status, {}).questions)
  ]
  if (first !== undefined)
    throw badInput(`${first.text} Otherwise build again with ${new OpenQuestions([first]).options.join(' ')}.`)
}

import {
  baseOf,
  channelOf,
  channelsOf,
  channelsOfLog,
  classesAt,
  entryOf,
  findLineage,
  hasChannels,
  hasNoPath,
  lacksUpgrade,
  newestOf,
  upgradePathOf,
  type VersionLog
} from '@instar/core'
import type { PeerProgress } from '../roll-out/roll-out.js'

/** The upgrade path of the members of one channel that run the same version. A channel without members has the upgrade path of a newcomer. */
export interface PathPlan {
  readonly channel: string
  readonly running: number
  readonly peersCount: number
  /** The versions to come. */
  readonly versions: readonly number[]
  /** Set if no upgrades lead to the newest version of the channel. */
  readonly hasNoPath?: true
}

type Member = Pick<PeerProgress, 'channel' | 'running'>

/** Lists the upgrade paths in all channels. Undefined for a network without channels, and for an update of Instar. @param log ends with the release */
export function planPaths(log: VersionLog, members: readonly Member[]): PathPlan[] | undefined {
  const { descriptor } = entryOf(log, log.length)
  const channels = new Set([...channelsOfLog(log), ...members.map(channelOf)])
  if (descriptor.instar !== undefined || (!hasChannels(log) && channels.size === 1)) return undefined
  return [...channels].flatMap(channel => {
    const own = members.filter(each => channelOf(each) === channel && each.running <= log.length)
    const start = channelsOf(descriptor).includes(channel) ? baseOf(descriptor, channel) : (newestOf(log, channel) ?? 1)
    const places = own.length === 0 ? [start] : [...new Set(own.map(each => each.running))].sort((a, b) => a - b)
    return places.map(running => ({
      channel,
      running,
      peersCount: own.filter(each => each.running === running).length,
      ...pathFrom(log, channel, running)
    }))
  })
}

function pathFrom(log: VersionLog, channel: string, running: number): Pick<PathPlan, 'versions' | 'hasNoPath'> {
  const lineages = [...classesAt(log, running).keys()]
    .flatMap(name => findLineage(log, name, running) ?? [])
    .map(each => ({ ...each, ran: [running], channel }))
  const path = upgradePathOf(log, channel, running)
  const isLeft = path.some(
    version =>
      entryOf(log, version).descriptor.reverts === undefined &&
      lineages.some(each => lacksUpgrade(log, each, running, version))
  )
  if (isLeft || (newestOf(log, channel) !== undefined && hasNoPath(log, { channel, running })))
    return { versions: [], hasNoPath: true }
  return { versions: path }
}

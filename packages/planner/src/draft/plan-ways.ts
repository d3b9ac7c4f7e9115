import {
  baseOf,
  channelOf,
  channelsOf,
  channelsOfLog,
  classesAt,
  entryOf,
  findLineage,
  hasChannels,
  hasNoWay,
  lacksUpgrade,
  newestOf,
  wayOf,
  type VersionLog
} from '@instar/core'

/** The way of the members of one channel that run the same version. A channel without members has the way of a newcomer. */
export interface WayPlan {
  readonly channel: string
  readonly running: number
  readonly peersCount: number
  /** The versions to come. */
  readonly versions: readonly number[]
  /** Set if no upgrades lead to the newest version of the channel. */
  readonly hasNoWay?: true
}

interface Member {
  readonly channel?: string | undefined
  readonly running: number
}

/** Lists the ways in all channels. Undefined for a network without channels, and for an update of Instar. @param log ends with the release */
export function planWays(log: VersionLog, members: readonly Member[]): WayPlan[] | undefined {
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
      ...wayFrom(log, channel, running)
    }))
  })
}

function wayFrom(log: VersionLog, channel: string, running: number): Pick<WayPlan, 'versions' | 'hasNoWay'> {
  const lineages = [...classesAt(log, running).keys()]
    .flatMap(name => findLineage(log, name, running) ?? [])
    .map(each => ({ ...each, ran: [running], channel }))
  const way = wayOf(log, channel, running)
  const isLeft = way.some(
    version =>
      entryOf(log, version).descriptor.reverts === undefined &&
      lineages.some(each => lacksUpgrade(log, each, running, version))
  )
  if (isLeft || (newestOf(log, channel) !== undefined && hasNoWay(log, { channel, running })))
    return { versions: [], hasNoWay: true }
  return { versions: way }
}

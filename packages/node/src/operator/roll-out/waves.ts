import {
  defined,
  caughtUpMsOf,
  comparePhases,
  entryOf,
  findLineage,
  introductionMs,
  limitedGroups,
  placeOf,
  sortIntoWaves,
  upgradeAt,
  upgradeOrderOf,
  waveOverheadMs,
  type AnnouncementContent,
  type ClassUpgrade,
  type Group,
  type PeerState,
  type VersionState,
  updateAt,
  traitsOf,
  channelOf
} from '@instar/core'

/** A member, and where a version stands there. */
export interface Participant {
  readonly peer: string
  readonly announced: AnnouncementContent
  readonly reachable: boolean
  readonly state: VersionState
  /** When the peer has entered its state, if that is known. */
  readonly sinceMs: number | undefined
}

/** The end is unknown if more than this share of a class waits for something other than a time or other peers. */
const openEndedShare = 0.1

/**
 * Returns the index of each peer's wave within its class, and when the last wave should end. That time is Infinity if it depends on people.
 */
export function wavesOf(
  { log, slots }: Readonly<PeerState>,
  version: number,
  participants: readonly Participant[],
  nowMs: number
) {
  const { chainId } = entryOf(log, version)
  const indexes = new Map<string, number>()
  let endMs = nowMs
  const update = updateAt(log, version)
  if (update !== undefined) {
    const peers = participants.filter(each => each.state !== 'stopped').map(each => toShownPeer(each, version, chainId))
    const waves = sortIntoWaves(upgradeOrderOf(update.schedule.strategy), peers)
    for (const [index, wave] of waves.entries()) for (const { peer } of wave) indexes.set(peer, index)
    return { indexes, endMs: endOf(waves, update, slots.signed, nowMs) }
  }
  const byUpgrade = Map.groupBy(participants, ({ announced }) => {
    const lineage = findLineage(log, announced.class, announced.running.version)
    return lineage && upgradeAt(log, { ...lineage, ...defined({ channel: announced.channel }) }, version)
  })
  // Each channel has its own waves.
  const rollOuts = [...byUpgrade].flatMap(([upgrade, all]) =>
    [...Map.groupBy(all, each => channelOf(each.announced)).values()].map(members => ({ upgrade, members }))
  )
  for (const { upgrade, members } of rollOuts) {
    if (upgrade?.oldClass === undefined) continue
    const peers = members.map(each => toShownPeer(each, version, chainId))
    const waves = sortIntoWaves(upgradeOrderOf(upgrade.schedule.strategy), peers)
    for (const [index, wave] of waves.entries()) for (const { peer } of wave) indexes.set(peer, index)
    const groups = limitedGroups(slots.signed, traitsOf(upgrade).isReplicated ? members.map(each => each.peer) : [])
    const punctual = peers.filter(each => each.status !== 'late')
    endMs = Math.max(endMs, endOf(waves, upgrade, groups, nowMs + introductionMs(upgrade, punctual)))
  }
  return { indexes, endMs }
}

type ShownPeer = ReturnType<typeof toShownPeer>

function toShownPeer({ announced, ...member }: Participant, version: number, chainId: string) {
  const { labels = {}, groups, versions } = announced
  const { wait, isBlocked = false, phase = 'known' } = versions.find(each => each.version === version) ?? {}
  const isWaiting = member.state === 'waiting'
  const isLoaded = !isWaiting || comparePhases(phase, 'introduced') >= 0
  const isInLine = !isBlocked && comparePhases(phase, 'rehearsing') >= 0 && (wait?.kind ?? 'peers') === 'peers'
  return {
    ...{ ...member, labels, groups, place: placeOf(member.peer, chainId) },
    status: isWaiting && (isBlocked || !member.reachable) ? 'late' : isLoaded ? 'passed' : 'waiting',
    earliestMs: wait?.untilMs ?? (isInLine ? 0 : Infinity)
  } as const
}

/** Adds one trial for each wave that is left, or more if the limit of a group lets only a part of the wave go at once. */
function endOf(
  waves: readonly ShownPeer[][],
  { stableMs, program, schedule }: Pick<ClassUpgrade, 'stableMs' | 'program' | 'schedule'>,
  groups: readonly Group[],
  fromMs: number
): number {
  const trialMs = Math.max(stableMs, caughtUpMsOf({ program })) + waveOverheadMs
  const peers = waves.flat()
  const isLeft = ({ reachable, state }: ShownPeer): boolean => reachable && state === 'waiting'
  const left = peers.filter(isLeft)
  if (left.filter(each => each.earliestMs === Infinity).length > openEndedShare * peers.length) return Infinity
  const silent = new Set(peers.filter(each => !each.reachable).map(each => each.peer))
  let endMs = fromMs
  for (const wave of waves) {
    const ids = new Set(wave.filter(isLeft).map(each => each.peer))
    const rounds = groups.map(({ members, limit }) => {
      const { length } = members.filter(peer => ids.has(peer))
      return length && Math.ceil(length / Math.max(0, limit - members.filter(peer => silent.has(peer)).length))
    })
    const [startMs, waveMs] = [endMs, Math.max(1, ...rounds) * trialMs]
    for (const { state, sinceMs = fromMs, earliestMs } of wave.filter(each => each.reachable)) {
      if (state === 'trial' || state === 'upgrading') endMs = Math.max(endMs, sinceMs + trialMs)
      if (state === 'waiting' && earliestMs < Infinity) endMs = Math.max(endMs, Math.max(startMs, earliestMs) + waveMs)
    }
  }
  const { beforeLast = 0 } = groups.length > 0 && left.length > 0 ? schedule : {}
  return beforeLast === 'approval' ? Infinity : endMs + beforeLast
}

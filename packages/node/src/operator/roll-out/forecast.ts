import {
  caughtUpMsOf,
  entryOf,
  findLineage,
  introduceOverMsDefault,
  limitedGroups,
  placeOf,
  upgradeAt,
  type AnnouncementContent,
  type ClassUpgrade,
  type Group,
  type PeerState,
  type VersionLog,
  type VersionState
} from '@instar/core'
import { forecastWaves, waveOverheadMs } from '@instar/scheduler/forecast'

/** A member, and where a version stands there. */
export interface Participant {
  readonly peer: string
  readonly announced: AnnouncementContent
  readonly reachable: boolean
  readonly state: VersionState
  /** When the peer has entered its state, if that is known. */
  readonly sinceMs: number | undefined
}

export interface Forecast {
  /** The index of each peer's wave. Each class has waves of its own. */
  readonly waves: ReadonlyMap<string, number>
  /** When the reachable peers will have committed the version. Infinity if that cannot be foreseen. */
  readonly endMs: number
}

/** The end cannot be foreseen if more than this share of a class waits for something other than a time or other peers. */
const openEndedShare = 0.1

/** Foresees the order and the end of a roll-out, from its schedule and the announcements so far. */
export function forecastOf(
  { log, slots }: Readonly<PeerState>,
  version: number,
  participants: readonly Participant[],
  nowMs: number
): Forecast {
  const { chainId, descriptor } = entryOf(log, version)
  const waves = new Map<string, number>()
  let endMs = nowMs
  for (const [upgrade, members] of byUpgrade(log, version, participants)) {
    const placed = members.map(member => {
      const { peer, announced, state, reachable } = member
      // A peer that is silent or on hold gives its place to the next.
      const isPassed = state === 'waiting' && (!reachable || progressOf(member, version)?.isBlocked === true)
      return {
        peer,
        labels: announced.labels ?? {},
        groups: announced.groups,
        place: placeOf(peer, chainId) + Number(isPassed)
      }
    })
    const { future, introduceOverMs = introduceOverMsDefault, program, schedule } = upgrade
    const stableMs = Math.max(upgrade.stableMs, program === undefined ? 0 : caughtUpMsOf(program))
    const limits = limitedGroups(slots.signed, program?.replicated === true ? members.map(each => each.peer) : [])
    for (const [index, wave] of forecastWaves(schedule.strategy, placed, limits).entries())
      for (const peer of wave) waves.set(peer, index)
    const hasBegun = members.some(each => each.state !== 'waiting')
    const readyMs = hasBegun || future === undefined ? nowMs : Date.parse(descriptor.createdAt) + introduceOverMs
    const inWaves = Object.values(Object.groupBy(members, each => waves.get(each.peer) ?? 0)) as Participant[][]
    const { beforeLast = 0 } = limits.length > 0 && members.some(each => each.state === 'waiting') ? schedule : {}
    const extraMs = beforeLast === 'approval' || limits.some(each => isStopped(each, members)) ? Infinity : beforeLast
    endMs = Math.max(endMs, endOf(inWaves, version, stableMs, Math.max(nowMs, readyMs)) + extraMs)
  }
  return { waves, endMs }
}

/** Whether silent members use up the limit of a group in which another member still waits. */
function isStopped({ members, limit }: Group, participants: readonly Participant[]): boolean {
  const live = participants.filter(each => each.reachable && members.includes(each.peer))
  const silent = participants.filter(each => !each.reachable && members.includes(each.peer))
  return silent.length >= limit && live.some(each => each.state === 'waiting')
}

/** Groups the peers by the upgrade of their class. Leaves out the classes that the version does not change. */
function byUpgrade(
  log: VersionLog,
  version: number,
  participants: readonly Participant[]
): Map<ClassUpgrade, Participant[]> {
  const groups = new Map<ClassUpgrade, Participant[]>()
  for (const [name, members] of Map.groupBy(participants, each => each.announced.class)) {
    const lineage = findLineage(log, name, members[0]?.announced.running.version)
    const upgrade = lineage && upgradeAt(log, lineage, version)
    if (upgrade?.oldClass !== undefined) groups.set(upgrade, [...(groups.get(upgrade) ?? []), ...members])
  }
  return groups
}

function endOf(waves: readonly Participant[][], version: number, stableMs: number, fromMs: number): number {
  let [endMs, openEnded] = [fromMs, 0]
  for (const wave of waves) {
    const startMs = endMs
    for (const member of wave.filter(each => each.reachable)) {
      const { state, sinceMs = fromMs } = member
      if (state === 'trial' || state === 'upgrading')
        endMs = Math.max(endMs, Math.max(fromMs, sinceMs + stableMs) + waveOverheadMs)
      if (state !== 'waiting') continue
      const { wait, isBlocked = false, phase = 'known' } = progressOf(member, version) ?? {}
      const waitsForOthers =
        !isBlocked && phase !== 'known' && phase !== 'fetching' && (wait?.kind ?? 'peers') === 'peers'
      if (wait?.untilMs === undefined && !waitsForOthers) openEnded++
      else endMs = Math.max(endMs, Math.max(startMs, wait?.untilMs ?? 0) + stableMs + waveOverheadMs)
    }
  }
  return openEnded > openEndedShare * waves.flat().length ? Infinity : endMs
}

function progressOf({ announced }: Participant, version: number) {
  return announced.versions.find(each => each.version === version)
}

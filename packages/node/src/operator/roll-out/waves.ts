import { type AvailabilityGroup, listAvailabilityGroups, type PeerState } from '@instar/core'
import {
  buildUpgradeWaveOrder,
  channelOf,
  type ClassUpgrade,
  comparePhases,
  estimateIntroductionMs,
  findClassLineage,
  findClassUpgrade,
  findInstarUpdate,
  omitUndefined,
  requiredHealthyDurationMs,
  serviceTraitsOf,
  sortIntoWaves,
  toPeerWithRollOutPosition,
  versionEntryOf,
  waveOverheadMs,
  type WavePeer
} from '@instar/formats'
import { countCohortPeers } from '../status/cohorts.js'
import type { CohortMember, ParticipantCohort } from './participants.js'

/**
 * The end of a roll-out is not estimated if more than this fraction of a class's peers are in a wait with no predictable end. A wait for an
 * approval is such a wait. A wait for a set time or for other peers counts as predictable.
 */
const openEndedShareMax = 0.1

/** Returns the time at which a peer entered its current state in the roll-out, or undefined if that time is unknown. */
type StateSinceLookup = (peer: string) => number | undefined

/** The members of one cohort in one wave. */
export interface CohortInWave {
  readonly cohort: ParticipantCohort
  /** The index of the wave. Each class has its own sequence of waves. The index is 0 for members that are in no wave. */
  readonly wave: number
  readonly entries: readonly CohortMember[]
}

/**
 * Assigns the members to their waves, and estimates when the last wave ends. The estimate is Infinity if it depends on a person, such as
 * for an approval.
 */
export function forecastWaves(
  { log, slots }: Readonly<PeerState>,
  version: number,
  participants: readonly ParticipantCohort[],
  nowMs: number,
  sinceMs: StateSinceLookup
): { parts: CohortInWave[]; endMs: number } {
  const { chainId } = versionEntryOf(log, version)
  const divided = new Map<ParticipantCohort, CohortInWave[]>()
  const divide = (cohorts: readonly ParticipantCohort[], { strategy }: ClassUpgrade['schedule']) => {
    const peers: ForecastPeer[] = []
    for (const cohort of cohorts) addForecastPeers(peers, cohort, chainId, version === log.length)
    const waves = sortIntoWaves(buildUpgradeWaveOrder(strategy), peers).map(splitByCohort)
    for (const [cohort, parts] of Map.groupBy(waves.flat(), each => each.cohort)) divided.set(cohort, parts)
    return { peers, waves }
  }
  const listParts = () =>
    participants.flatMap(cohort => divided.get(cohort) ?? { cohort, wave: 0, entries: cohort.entries })
  const update = findInstarUpdate(log, version)
  if (update !== undefined) {
    const cohorts = participants.filter(each => each.state !== 'stopped')
    const { waves } = divide(cohorts, update.schedule)
    return { parts: listParts(), endMs: estimateEndMs(waves, update, slots.signed, nowMs, sinceMs) }
  }
  const reached = participants.filter(each => each.missesVersion === undefined)
  const byUpgrade = Map.groupBy(reached, ({ announced }) => {
    const lineage = findClassLineage(log, announced.class, announced.running.version)
    return lineage && findClassUpgrade(log, { ...lineage, ...omitUndefined({ channel: announced.channel }) }, version)
  })
  // Each release channel, such as `beta`, has its own waves.
  const rollOuts = [...byUpgrade].flatMap(([upgrade, all]) =>
    [...Map.groupBy(all, each => channelOf(each.announced)).values()].map(members => ({ upgrade, members }))
  )
  let endMs = nowMs
  for (const { upgrade, members } of rollOuts) {
    if (upgrade?.oldClass === undefined) continue
    const { peers, waves } = divide(members, upgrade.schedule)
    const groups = listAvailabilityGroups(slots.signed, serviceTraitsOf(upgrade).isReplicated ? listIds(members) : [])
    const isIntroduced = members.every(each => toWaveStatus(each) !== 'waiting')
    const punctual = isIntroduced ? [] : peers.filter(each => each.status !== 'late')
    endMs = Math.max(
      endMs,
      estimateEndMs(waves, upgrade, groups, nowMs + estimateIntroductionMs(upgrade, punctual), sinceMs)
    )
  }
  return { parts: listParts(), endMs }
}

interface ForecastPeer extends WavePeer {
  readonly cohort: ParticipantCohort
  readonly entry: CohortMember
}

function addForecastPeers(peers: ForecastPeer[], cohort: ParticipantCohort, chainId: string, isNewest: boolean): void {
  const status = toWaveStatus(cohort)
  cohort.entries.forEach(entry => {
    const { peer, labels = {}, groups } = entry.announcement
    const placed = toPeerWithRollOutPosition(peer, chainId, entry.placed)
    // Cache a peer's position in the order of the waves only for the newest version. The core uses the same cache to decide when to
    // upgrade, so a report on an older version must not overwrite it.
    if (isNewest && placed !== entry.placed) entry.placed = placed
    peers.push({ peer, place: placed.place, labels, groups, status, cohort, entry })
  })
}

function toWaveStatus({ state, listed, reachable }: ParticipantCohort): WavePeer['status'] {
  if (state !== 'waiting') return 'passed'
  if (listed?.isBlocked || !reachable) return 'late'
  return comparePhases(listed?.phase ?? 'known', 'introduced') >= 0 ? 'passed' : 'waiting'
}

function splitByCohort(peers: readonly ForecastPeer[], wave: number): CohortInWave[] {
  const byCohort = Map.groupBy(peers, each => each.cohort)
  return [...byCohort].map(([cohort, some]) => ({ cohort, wave, entries: some.map(each => each.entry) }))
}

function listIds(parts: ReadonlyArray<Pick<CohortInWave, 'entries'>>): string[] {
  return parts.flatMap(part => part.entries.map(each => each.announcement.peer))
}

/** Returns when a waiting member can start at the earliest, or Infinity if that is unknown. */
function earliestStartMs({ listed }: ParticipantCohort): number {
  const { wait, isBlocked = false, phase = 'known' } = listed ?? {}
  const isInLine = !isBlocked && comparePhases(phase, 'rehearsing') >= 0 && (wait?.kind ?? 'peers') === 'peers'
  return wait?.untilMs ?? (isInLine ? 0 : Infinity)
}

/**
 * Estimates when the last wave ends. Each remaining wave normally takes as long as one trial. A wave takes several trials if a group's
 * limit forbids its members to be down all at the same time.
 */
function estimateEndMs(
  waves: readonly CohortInWave[][],
  { stableMs, program, schedule }: Pick<ClassUpgrade, 'stableMs' | 'program' | 'schedule'>,
  groups: readonly AvailabilityGroup[],
  fromMs: number,
  sinceMs: StateSinceLookup
): number {
  const trialMs = Math.max(stableMs, requiredHealthyDurationMs({ program })) + waveOverheadMs
  const parts = waves.flat()
  const isLeft = ({ cohort }: CohortInWave): boolean => cohort.reachable && cohort.state === 'waiting'
  const left = parts.filter(isLeft)
  const openEnded = left.filter(each => earliestStartMs(each.cohort) === Infinity)
  if (countCohortPeers(openEnded) > openEndedShareMax * countCohortPeers(parts)) return Infinity
  // Peer ids are needed only to apply the limits of groups, so do not collect them if there are no groups.
  const toIds = (some: readonly CohortInWave[]) => new Set(groups.length === 0 ? [] : listIds(some))
  const silent = toIds(parts.filter(each => !each.cohort.reachable))
  let endMs = fromMs
  for (const wave of waves) {
    const ids = toIds(wave.filter(isLeft))
    const rounds = groups.map(({ members, limit }) => {
      const { length } = members.filter(peer => ids.has(peer))
      return length && Math.ceil(length / Math.max(0, limit - members.filter(peer => silent.has(peer)).length))
    })
    const [startMs, waveMs] = [endMs, Math.max(1, ...rounds) * trialMs]
    for (const { cohort, entries } of wave.filter(each => each.cohort.reachable)) {
      const [{ state }, earliestMs] = [cohort, earliestStartMs(cohort)]
      if (state === 'trial' || state === 'upgrading')
        for (const { announcement } of entries)
          endMs = Math.max(endMs, (sinceMs(announcement.peer) ?? fromMs) + trialMs)
      if (state === 'waiting' && earliestMs < Infinity) endMs = Math.max(endMs, Math.max(startMs, earliestMs) + waveMs)
    }
  }
  const { beforeLast = 0 } = groups.length > 0 && left.length > 0 ? schedule : {}
  return beforeLast === 'approval' ? Infinity : endMs + beforeLast
}

// The phrases for parts of a status. The command line prints them, and the dashboard gets them through the control API.
import {
  downloadWords,
  durationWords,
  entryOf,
  phaseWords,
  shortPeer,
  sizeWords,
  stateOf,
  supersederOf,
  type Announcement,
  type PeerState,
  type Phase,
  type VersionLog
} from '@instar/core'
import type { PeerStatus, VersionStatus } from '../schema/status.js'

/** Describes a committed version that the peer still judges. */
export const untestedWords = 'no call has tested it yet, or too few for a verdict'

/** Describes the progress of a version at this peer, and why it waits. Empty if its state says it all. */
export function versionWords({ phase, reason, code, progress, trial }: VersionStatus): string {
  const parts = [progressWords(progress), trial && trialSummary(trial), detailOf({ phase, reason, code })]
  return parts.filter(text => text !== undefined).join(': ')
}

/** The core stops a version that waits for an approval like a halted one. Users see it as waiting. */
export function phaseForUsers({ phase, code }: { readonly phase: Phase; readonly code?: string | undefined }): Phase {
  if (phase === 'halted' && code === 'skipped') return 'superseded'
  return phase === 'halted' && code === 'approval' ? 'waiting' : phase
}

type AnnouncedWait = Pick<Announcement['versions'][number], 'version' | 'reason' | 'wait'>

/** Whether a member's last announcement names a wave that has passed since. In a large network, members do not announce each new wait. */
export function isWaitOutdated(
  { roster, announced, config }: Readonly<PeerState>,
  { version, reason, wait }: AnnouncedWait
): boolean {
  if (wait?.kind !== 'peers' || wait.for === undefined || !/^(wave|peers go) \d/.test(reason ?? '')) return false
  return wait.for.some(
    peer => ((peer === config.peer ? announced : roster.get(peer)?.announcement)?.floor ?? 0) >= version
  )
}

/** Returns the reason that a member has announced, or general words if that reason is outdated. */
export function currentReason(state: Readonly<PeerState>, announced: AnnouncedWait): string | undefined {
  return isWaitOutdated(state, announced) ? 'it waits for its wave' : announced.reason
}

/** Returns the text beside a state. Undefined if the state says it all. */
export function detailOf({
  phase,
  reason,
  code
}: Pick<VersionStatus, 'phase' | 'reason' | 'code'>): string | undefined {
  if (phase === 'rollingBack' && code === 'rollbackFailed') return `not rolled back: ${reason}`
  const state = stateOf(phase)
  if (reason !== undefined) return state === 'failed' ? `${phaseWords(phase)}: ${reason}` : reason
  return state === 'upgrading' || phase === 'trial' || phase === 'committed' ? undefined : phaseWords(phase)
}

/** Completes the sentence "The version is …" for a version that a later one has replaced. Undefined for all other versions. */
export function supersededWords(log: VersionLog, version: number, channel?: string): string | undefined {
  const by = supersederOf(log, version, channel)
  if (by === undefined) return undefined
  return `${entryOf(log, by).descriptor.reverts === undefined ? 'superseded' : 'reverted'} by version ${by}`
}

function progressWords(progress: VersionStatus['progress']): string | undefined {
  // The stages of a switch or a rehearsal are internal names, so they appear only with a count.
  if (progress?.done === undefined) return progress?.stage === 'downloading' ? progress.stage : undefined
  const { stage, done, total, bytes, share, leftMs } = progress
  if (stage === 'downloading') return downloadWords(progress)
  if (stage === 'copying') return `${stage}, ${sizeWords(done)} so far`
  if (total !== undefined) return `${stage} ${done}/${total}`
  return [
    `${stage} ${done} entries`,
    ...(bytes === undefined ? [] : [sizeWords(bytes)]),
    ...(share === undefined ? [] : [`${Math.floor(share * 100)} %`]),
    ...(leftMs === undefined || share === 1 ? [] : [`about ${durationWords(leftMs)} left`])
  ].join(', ')
}

/** Counts the calls and errors of a trial. */
export function trialSummary({ calls, errors, answered, answeredMin }: NonNullable<VersionStatus['trial']>): string {
  if (calls === 0) return 'no calls yet'
  const enough = answered >= answeredMin ? '' : ` (${answered} of ${answeredMin} required successes)`
  return `${errors} errors in ${calls} calls${enough}`
}

/** Completes the sentence "This peer is reached …". */
export function reachWords(reach: PeerStatus['reach']): string {
  if (reach === undefined) return 'only from its own machine'
  const { direct, isConfirmed, relays } = reach
  const places = direct.map(address => address.replace(/\/p2p\/.*/, '')).join(', ')
  const ways = []
  if (direct.length > 0) ways.push(`directly at ${places}${isConfirmed ? '' : ' (no other network has connected yet)'}`)
  if (relays.length > 0)
    ways.push(`through the relay${relays.length === 1 ? '' : 's'} ${relays.map(shortPeer).join(' and ')}`)
  return ways.join(', or ') || 'only from its local network: it has no public address and no relay'
}

// Formats parts of a peer's status as text. The command line prints these texts, and the dashboard gets them through the control API.
import type { PeerState } from '@instar/core'
import {
  describeDownloadProgress,
  describePhase,
  findSupersedingVersion,
  formatDuration,
  formatSize,
  shortenPeerId,
  toVersionState,
  versionEntryOf,
  type Announcement,
  type Phase,
  type VersionLog
} from '@instar/formats'
import type { PeerStatus, VersionStatus } from '../schema/status.js'

/** The text for a version that is committed, but has received too few calls to show whether it works. The peer keeps monitoring such a version. */
export const untestedVersionText = 'no call has tested it yet, or too few for a verdict'

/**
 * Describes the progress of a version at this peer, and why the version is waiting. Returns an empty string if the name of the version's
 * state already says everything.
 */
export function describeVersionProgress({ phase, reason, code, progress, trial }: VersionStatus): string {
  const parts = [
    formatProgress(progress),
    trial && formatTrialCounts(trial),
    describeVersionStateDetail({ phase, reason, code })
  ]
  return parts.filter(text => text !== undefined).join(': ')
}

/**
 * Returns the phase to show to users. The core uses `halted` also for a version that is skipped or awaits approval; users see `superseded`
 * or `waiting` instead.
 */
export function toDisplayPhase({ phase, code }: { readonly phase: Phase; readonly code?: string | undefined }): Phase {
  if (phase === 'halted' && code === 'skipped') return 'superseded'
  return phase === 'halted' && code === 'approval' ? 'waiting' : phase
}

type AnnouncedWait = Pick<Announcement['versions'][number], 'version' | 'reason' | 'wait'>

/**
 * Whether a member's last announcement is outdated: it says that the member is waiting for an earlier wave, but a peer of that wave has
 * since committed the version. This can happen in a large network, where members do not announce each new wait.
 */
export function isAnnouncedWaitOutdated(
  { roster, announced, config }: Readonly<PeerState>,
  { version, reason, wait }: AnnouncedWait
): boolean {
  if (wait?.kind !== 'peers' || wait.for === undefined || !/^(wave|peers go) \d/.test(reason ?? '')) return false
  return wait.for.some(
    peer => ((peer === config.peer ? announced : roster.get(peer)?.announcement)?.floor ?? 0) >= version
  )
}

/** Returns the reason that a member has announced, or a generic text if that reason is outdated. */
export function resolveAnnouncedWaitReason(state: Readonly<PeerState>, announced: AnnouncedWait): string | undefined {
  return isAnnouncedWaitOutdated(state, announced) ? 'it waits for its wave' : announced.reason
}

/** Returns the detail that is shown next to a version's state, such as the reason for a wait. Undefined if there is nothing to add. */
export function describeVersionStateDetail({
  phase,
  reason,
  code
}: Pick<VersionStatus, 'phase' | 'reason' | 'code'>): string | undefined {
  if (phase === 'rollingBack' && code === 'rollbackFailed') return `not rolled back: ${reason}`
  const state = toVersionState(phase)
  if (reason !== undefined) return state === 'failed' ? `${describePhase(phase)}: ${reason}` : reason
  return state === 'upgrading' || phase === 'trial' || phase === 'committed' ? undefined : describePhase(phase)
}

/** Completes the sentence "The version is …" for a version that a later one has replaced. Undefined for all other versions. */
export function describeSupersededVersion(log: VersionLog, version: number, channel?: string): string | undefined {
  const by = findSupersedingVersion(log, version, channel)
  if (by === undefined) return undefined
  return `${versionEntryOf(log, by).descriptor.reverts === undefined ? 'superseded' : 'reverted'} by version ${by}`
}

function formatProgress(progress: VersionStatus['progress']): string | undefined {
  // Show the stage of a switch or a rehearsal only if it has a progress count, because the stage's internal name alone means nothing to users.
  if (progress?.done === undefined) return progress?.stage === 'downloading' ? progress.stage : undefined
  const { stage, done, total, bytes, share, leftMs } = progress
  if (stage === 'downloading') return describeDownloadProgress(progress)
  if (stage === 'copying') return `${stage}, ${formatSize(done)} so far`
  if (total !== undefined) return `${stage} ${done}/${total}`
  return [
    `${stage} ${done} entries`,
    ...(bytes === undefined ? [] : [formatSize(bytes)]),
    ...(share === undefined ? [] : [`${Math.floor(share * 100)} %`]),
    ...(leftMs === undefined || share === 1 ? [] : [`about ${formatDuration(leftMs)} left`])
  ].join(', ')
}

/** Formats the numbers of calls and errors in a trial. */
export function formatTrialCounts({
  calls,
  errors,
  answered,
  answeredMin
}: NonNullable<VersionStatus['trial']>): string {
  if (calls === 0) return 'no calls yet'
  const enough = answered >= answeredMin ? '' : ` (${answered} of ${answeredMin} required successes)`
  return `${errors} errors in ${calls} calls${enough}`
}

/** Completes the sentence "This peer is reached …". */
export function describeReachability(reach: PeerStatus['reach']): string {
  if (reach === undefined) return 'only from its own machine'
  const { direct, isConfirmed, relays } = reach
  const places = direct.map(address => address.replace(/\/p2p\/.*/, '')).join(', ')
  const ways = []
  if (direct.length > 0) ways.push(`directly at ${places}${isConfirmed ? '' : ' (no other network has connected yet)'}`)
  if (relays.length > 0)
    ways.push(`through the relay${relays.length === 1 ? '' : 's'} ${relays.map(shortenPeerId).join(' and ')}`)
  return ways.join(', or ') || 'only from its local network: it has no public address and no relay'
}

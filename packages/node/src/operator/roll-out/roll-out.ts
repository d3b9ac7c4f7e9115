import {
  describeWaitForVersion,
  effectiveRunningVersion,
  findHaltOrFork,
  followsSameChannel,
  hasService,
  isVersionOfOtherChannel,
  type Now,
  type PeerState,
  usesChannels
} from '@instar/core'
import {
  channelsOf,
  describeClassUpgrade,
  splitReleaseNotes,
  describeInstarUpdate,
  describePhase,
  type Descriptor,
  findInstarUpdate,
  formatCount,
  formatDuration,
  isFailedOrInconclusive,
  omitUndefined,
  type Schedule,
  shortenPeerId,
  sourceVersionOf,
  type UpgradeDescription,
  versionEntryOf,
  type VersionState,
  versionStates
} from '@instar/formats'
import { describeStrategy } from '@instar/signer/internal'
import type { NetworkOverview, RollOut, RollOutPeer } from '../schema/roll-out.js'
import type { PeerStatus } from '../schema/status.js'
import {
  describeReachability,
  describeSupersededVersion,
  describeVersionProgress,
  describeVersionStateDetail,
  isAnnouncedWaitOutdated,
  resolveAnnouncedWaitReason,
  toDisplayPhase,
  untestedVersionText
} from '../status/format-status.js'
import { countCohortPeers } from '../status/cohorts.js'
import { selectSmallestItems } from '../status/select-first.js'
import { narrowAnnouncementToInstarUpdate } from '../status/update-progress.js'
import { readVersionStatus, type RollOutHistoryRecorder } from './history.js'
import { listOperatorActions, suggestRollOutCommands } from './next-steps.js'
import {
  listMemberCohorts,
  toParticipantCohorts,
  type CohortMember,
  type MemberCohort,
  type ParticipantCohort
} from './participants.js'
import { type CohortInWave, forecastWaves } from './waves.js'

/** The peer's state, status and roll-out history at one moment. The reports on roll-outs are built from it. */
export interface PeerStateSnapshot {
  readonly state: Readonly<PeerState>
  readonly now: Now
  readonly status: PeerStatus
  readonly history: RollOutHistoryRecorder
}

type RollOutSnapshot = Omit<PeerStateSnapshot, 'status'> & { readonly status: Pick<PeerStatus, 'versions'> }

/**
 * A roll-out's estimated end is shown only if it is at most this far in the future. The limit is needed because any peer can announce that
 * it will wait for centuries.
 */
const forecastHorizonMs = 400 * 86_400_000

const statesByUrgency: readonly VersionState[] = ['failed', 'upgrading', 'trial', 'waiting', 'stopped', 'committed']

/**
 * Describes a known version and the progress of its roll-out. It counts all members, but lists only this peer and the `peersMax` members
 * that most need attention.
 */
export function buildRollOutReport(snapshot: RollOutSnapshot, version: number, peersMax = Infinity): RollOut {
  const { state, now, history } = snapshot
  const { descriptor } = versionEntryOf(state.log, version)
  const { text, source } = splitReleaseNotes(descriptor.notes)
  const rows = toParticipantCohorts(state.log, listMemberCohorts(state, now), version)
  const { outcome, summary } = summariseRollOut(state, rows, version)
  const { parts, endMs } = forecastWaves(state, version, rows, now.wallMs, peer => history.lastStepAtMs(peer, version))
  const counts = versionStates.map(each => [each, countCohortPeers(rows.filter(row => row.state === each))])
  return {
    version,
    title: descriptor.title,
    notes: text,
    ...omitUndefined({ source }),
    createdAt: descriptor.createdAt,
    ...toChannelsField(descriptor),
    signedBy: history.signersOf(version),
    upgrades: describeUpgradeTerms(descriptor),
    outcome,
    summary,
    ...(outcome === 'underWay' &&
      endMs < now.wallMs + forecastHorizonMs && { expectedEnd: new Date(endMs).toISOString() }),
    states: Object.fromEntries(counts) as RollOut['states'],
    waves: countByWave(parts),
    peers: selectUrgentMembers(parts, state.config.peer, peersMax).map(each => describeMember(snapshot, each, version)),
    actions: listOperatorActions(state, version, now),
    commands: suggestRollOutCommands(state, version, outcome)
  }
}

/** Sums up the state of the network, and lists its releases. */
export function buildNetworkOverview(snapshot: PeerStateSnapshot): NetworkOverview {
  const { state, status } = snapshot
  const members = listMemberCohorts(snapshot.state, snapshot.now)
  const runners = Map.groupBy(
    members.filter(each => hasService(each.announced)),
    ({ announced }) => announced.running.version
  )
  const releases = state.log.toReversed().map(({ version, descriptor, descriptor: { title, createdAt, instar } }) => ({
    ...toChannelsField(descriptor),
    version,
    title,
    createdAt,
    runBy: countCohortPeers(
      instar ? members.filter(each => each.announced.instar === instar.release) : (runners.get(version) ?? [])
    ),
    ...omitUndefined({ stop: describeStop(state, version) })
  }))
  const isOwn = ({ version }: { version: number }): boolean =>
    findInstarUpdate(state.log, version) !== undefined || !isVersionOfOtherChannel(state, version)
  const newest = usesChannels(state) ? releases.find(isOwn)?.version : undefined
  const rest = { releases, reached: describeReachability(status.reach), ...omitUndefined({ newest }) }
  if (!status.joined) return { summary: 'This peer has not joined the network yet.', level: 'bad', ...rest }
  const version = newest ?? status.newest
  const { outcome, summary } = summariseOwnChannel(snapshot, members, version)
  if (outcome === 'paused' || outcome === 'stopped') return { summary, level: 'bad', ...rest }
  const { length } = status.problems
  if (length === 0) return { summary, level: outcome === 'complete' ? 'good' : 'busy', ...rest }
  const suffix = `, but this peer reports ${formatCount(length, 'problem')}.`
  return { summary: summary.replace(/\.$/, suffix), level: 'bad', ...rest }
}

/** Returns the versions whose roll-out is paused because of failures or inconclusive results. */
export function listPausedVersions(snapshot: PeerStateSnapshot): number[] {
  const members = listMemberCohorts(snapshot.state, snapshot.now)
  const { state, status } = snapshot
  const floor = hasService(status)
    ? status.floor
    : members.reduce((low, each) => Math.min(low, each.announced.floor), status.floor)
  return state.log
    .slice(Math.max(1, floor - 1))
    .map(({ version }) => version)
    .filter(version => summariseOwnChannel(snapshot, members, version).outcome === 'paused')
}

function toChannelsField(descriptor: Descriptor): { channels?: string[] } {
  return descriptor.channels === undefined ? {} : { channels: [...channelsOf(descriptor)] }
}

/** Summarises a roll-out among the members of this peer's channel. Failures in another channel must not alarm this peer's operator. */
function summariseOwnChannel(snapshot: PeerStateSnapshot, members: readonly MemberCohort[], version: number) {
  const { state } = snapshot
  const isUpdate = findInstarUpdate(state.log, version) !== undefined
  const own = members.filter(({ announced }) => isUpdate || followsSameChannel(state, announced))
  return summariseRollOut(state, toParticipantCohorts(state.log, own, version), version)
}

function countByWave(parts: readonly CohortInWave[]): NonNullable<RollOut['waves']> {
  const waves: RollOut['waves'] = []
  for (const { wave, cohort, entries } of parts) {
    const counts = (waves[wave] ??= {})
    counts[cohort.state] = (counts[cohort.state] ?? 0) + entries.length
  }
  return waves
}

interface SelectedMember {
  readonly part: CohortInWave
  readonly entry: CohortMember
}

/**
 * Selects the first `countMax` members, sorted by the urgency of their state, then by wave, then by id. This peer is always included, and
 * comes first among the members with the same state and wave.
 */
function selectUrgentMembers(parts: readonly CohortInWave[], self: string, countMax: number): SelectedMember[] {
  const select = (part: CohortInWave): SelectedMember[] => part.entries.map(entry => ({ part, entry }))
  const sortKey = ({ entry: { announcement } }: SelectedMember): string =>
    announcement.peer === self ? '' : announcement.peer
  const byRank = Map.groupBy(parts, ({ cohort, wave }) => statesByUrgency.indexOf(cohort.state) * parts.length + wave)
  const selected: SelectedMember[] = []
  for (const [, equals] of [...byRank].sort(([a], [b]) => a - b)) {
    const remaining = countMax - selected.length
    if (remaining <= 0) break
    for (const each of selectSmallestItems(equals.flatMap(select), remaining, (a, b) =>
      sortKey(a) < sortKey(b) ? -1 : 1
    ))
      selected.push(each)
  }
  const own = parts.find(each => each.entries[0]?.announcement.peer === self)
  return own === undefined || selected.some(each => each.part === own) ? selected : [...selected, ...select(own)]
}

function describeMember(
  { state: peerState, status, history }: RollOutSnapshot,
  { entry, part }: SelectedMember,
  version: number
): RollOutPeer {
  const { log, config } = peerState
  const announced = narrowAnnouncementToInstarUpdate(log, entry.announcement, version)
  const { peer } = announced
  const { state, detail = history.failureAt(peer, version) ?? '' } = part.cohort.missesVersion
    ? { state: part.cohort.state, detail: `it has no upgrade path from version ${announced.running.version}` }
    : readVersionStatus(log, announced, version)
  const listed = announced.versions.find(each => each.version === version)
  // For this peer, use its own status, which has more detail than its announcement, such as the progress of a download.
  const knowsMore =
    peer === config.peer && state !== 'committed' && describeSupersededVersion(log, version) === undefined
  const here = knowsMore && status.versions.find(each => each.version === version)
  const reason =
    (here && describeVersionProgress(here)) ||
    (state === 'waiting' && listed && resolveAnnouncedWaitReason(peerState, listed))
  const first = state === 'waiting' ? findBlockingVersion(announced, version) : undefined
  const behind =
    first && `version ${first.version} comes first (${describeVersionStateDetail(first) ?? describePhase(first.phase)})`
  return {
    peer,
    class: announced.class,
    running: effectiveRunningVersion(log, announced.running.version, announced.instar),
    state,
    reachable: part.cohort.reachable,
    wave: part.wave,
    ...omitUndefined({
      channel: announced.channel,
      detail:
        behind || reason || detail || (state === 'committed' ? describeCommitCaveat(announced, version) : undefined),
      waitsFor: first
        ? `version ${first.version}`
        : state === 'waiting'
          ? describeWaitTarget(peerState, listed)
          : undefined
    })
  }
}

/** Returns the earlier version that a peer must finish upgrading to before it can continue with `version`, if there is one (R4). */
function findBlockingVersion({ versions, running }: ParticipantCohort['announced'], version: number) {
  const { phase, reason } = versions.find(each => each.version === version) ?? {}
  if (phase === undefined) return undefined
  const first = versions.find(
    each => each.version > running.version && each.version < version && toDisplayPhase(each) !== 'superseded'
  )
  // Instar 0.5.0 announces no reason for such a wait.
  const isBehind =
    first && (phase === 'known' || reason === undefined || reason === describeWaitForVersion(first.version))
  return isBehind ? first : undefined
}

function describeCommitCaveat(
  { differences, untested }: ParticipantCohort['announced'],
  version: number
): string | undefined {
  if (differences?.version === version) return differences.text
  return untested === version ? untestedVersionText : undefined
}

const waitTargetLabels = {
  time: 'its time',
  peers: 'other peers',
  failures: 'a decision',
  load: 'less load',
  approval: 'its operator',
  condition: undefined
}

function describeWaitTarget(state: Readonly<PeerState>, listed: ParticipantCohort['listed']): string | undefined {
  if (listed !== undefined && isAnnouncedWaitOutdated(state, listed)) return 'its wave'
  const { phase = 'known', wait, code } = listed ?? {}
  if (code === 'approval') return waitTargetLabels.approval
  if (wait === undefined) return phase === 'known' || phase === 'fetching' ? 'the download' : undefined
  const [first, second] = wait.kind === 'peers' ? (wait.for ?? []) : []
  return first === undefined
    ? waitTargetLabels[wait.kind]
    : `${shortenPeerId(first)}${second === undefined ? '' : ' and others'}`
}

function describeStop(state: Readonly<PeerState>, version: number): string | undefined {
  return (
    describeSupersededVersion(state.log, version) ?? findHaltOrFork(state, version, state.halted.get(version))?.phase
  )
}

function summariseRollOut(
  state: Readonly<PeerState>,
  rows: readonly ParticipantCohort[],
  version: number
): Pick<RollOut, 'outcome' | 'summary'> {
  const update = findInstarUpdate(state.log, version)
  const { channels } = toChannelsField(versionEntryOf(state.log, version).descriptor)
  const name = update
    ? `Instar ${update.release} (version ${version})`
    : `Version ${version}${channels === undefined ? '' : ` (${channels.join(', ')})`}`
  const total = countCohortPeers(rows)
  const of = (some: readonly ParticipantCohort[]): string =>
    `${countCohortPeers(some)} of ${formatCount(total, 'peer')}`
  const stop = describeStop(state, version)
  if (stop !== undefined) {
    const running = rows.filter(({ announced: { instar, running } }) =>
      update ? instar === update.release : effectiveRunningVersion(state.log, running.version, instar) === version
    )
    const where = running.length === 0 ? 'no peer runs it' : `it still runs at ${of(running)}`
    return { outcome: 'stopped', summary: `${name} is ${stop}, and ${where}.` }
  }
  if (rows.length === 0)
    return { outcome: 'complete', summary: `${name} is published, and no member has a service yet.` }
  const committed = rows.filter(each => each.state === 'committed')
  const failed = rows.filter(each => each.state === 'failed')
  const failedAt = formatPeerNames(failed)
  // For an update of Instar, do not count the peers that have not opted in to updates. Their state is `stopped`. Do count an unreachable
  // peer whose state is past `waiting`, because it may be restarting for the update.
  const isCounted = (row: ParticipantCohort): boolean =>
    update ? row.state !== 'stopped' && (row.reachable || row.state !== 'waiting') : row.reachable && !row.missesVersion
  const isOver = rows.every(each => !isCounted(each) || each.state === 'committed' || each.state === 'failed')
  // Report the roll-out as paused only if the version has failed at one peer, and a second peer announces that failures make it wait.
  // Requiring two peers keeps a single lying peer from causing a false alarm.
  const waitsForFailures = ({ announced, reachable, state }: ParticipantCohort): boolean =>
    reachable &&
    state !== 'failed' &&
    announced.versions.some(each => each.version === version && each.wait?.kind === 'failures')
  if (failed.length > 0 && rows.some(waitsForFailures))
    return { outcome: 'paused', summary: `${name} has failed at ${failedAt}, so its roll-out is paused.` }
  const inconclusive = rows.filter(
    each =>
      each.state !== 'failed' &&
      each.announced.versions.some(one => one.version === version && isFailedOrInconclusive(one))
  )
  const waiting = rows.filter(each => each.state === 'waiting')
  // The roll-out is also paused if every waiting peer has had a rehearsal that neither passed nor failed. `waitsForFailures` does not
  // detect this case, because each of these peers waits because of its own result, not because of another peer's.
  const areAllCaught =
    waiting.length > 0 && inconclusive.filter(each => each.state === 'waiting').length === waiting.length
  if (areAllCaught || (inconclusive.length > 0 && waiting.some(waitsForFailures)))
    return {
      outcome: 'paused',
      summary: `${name} is inconclusive at ${formatPeerNames(inconclusive)}, so its roll-out is paused.`
    }
  const failures = failed.length === 0 ? '' : `, and has failed at ${failedAt}`
  const left = rows.filter(each => each.missesVersion)
  const missed = left.length === 0 ? '' : `, and does not reach ${formatPeerNames(left)}`
  const asking = waiting.filter(
    ({ announced, listed }) =>
      announced.asks &&
      !findBlockingVersion(announced, version) &&
      describeWaitTarget(state, listed) === waitTargetLabels.approval
  )
  const approvals = asking.length === 0 ? '' : `, and waits for an approval at ${formatPeerNames(asking)}`
  const undecided = rows.filter(({ announced }) =>
    announced.versions.some(each => each.version === version && each.doubt !== undefined)
  )
  const statusText = undecided.length === 0 ? 'rolling out' : `inconclusive at ${formatPeerNames(undecided)}`
  if (!isOver)
    return {
      outcome: 'underWay',
      summary: `${name} is ${statusText}: it is committed at ${of(committed)}${failures}${approvals}${missed}.`
    }
  if (countCohortPeers(failed) > countCohortPeers(committed))
    return { outcome: 'paused', summary: `${name} has failed at ${failedAt}.` }
  const where = committed.length === rows.length && total > 1 ? `all ${total} peers` : of(committed)
  return { outcome: 'complete', summary: `${name} is committed at ${where}${failures}${missed}.` }
}

function formatPeerNames(rows: readonly ParticipantCohort[]): string {
  const count = countCohortPeers(rows)
  if (count > 2) return formatCount(count, 'peer')
  return rows
    .flatMap(row => row.entries.map(each => each.announcement.peer))
    .sort()
    .map(shortenPeerId)
    .join(' and ')
}

function describeUpgradeTerms({ classes, version, createdAt, instar }: Descriptor): RollOut['upgrades'] {
  const row = (
    name: string,
    { strategy, deadline }: Schedule,
    description: Pick<UpgradeDescription, 'health' | 'back'>
  ) => ({
    class: name,
    schedule: describeStrategy(strategy),
    deadline: `${formatDuration(Math.max(0, Date.parse(deadline) - Date.parse(createdAt)))} after a peer is ready`,
    trial: description.health,
    back: description.back
  })
  if (instar !== undefined) return [row('Instar', instar.schedule, describeInstarUpdate(instar))]
  return classes
    .filter(each => each.oldClass !== undefined)
    .map(upgrade => {
      const names = { old: `version ${sourceVersionOf(upgrade, version)}`, new: `version ${version}` }
      return row(upgrade.newClass, upgrade.schedule, describeClassUpgrade(upgrade, names))
    })
}

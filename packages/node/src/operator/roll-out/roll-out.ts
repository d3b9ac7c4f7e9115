import {
  reportsTrouble,
  defined,
  entryOf,
  haltOrForkOf,
  plural,
  shortPeer,
  sourceVersionOf,
  durationWords,
  upgradeWords,
  versionStates,
  updateAt,
  updateWords,
  versionInUse,
  hasService,
  type Descriptor,
  type Now,
  type PeerState,
  type VersionState,
  type Schedule,
  type UpgradeWords,
  channelsOf,
  isOfOtherChannel,
  usesChannels,
  isOfOwnChannel,
  phaseWords
} from '@instar/core'
import { strategyWords } from '@instar/signer'
import type { Overview, RollOut, RollOutPeer } from '../schema/roll-out.js'
import type { PeerStatus } from '../schema/status.js'
import {
  reachWords,
  supersededWords,
  untestedWords,
  versionWords,
  detailOf,
  phaseForUsers,
  currentReason,
  isWaitOutdated
} from '../status/status-words.js'
import { countEntries } from '../status/cohorts.js'
import { selectFirst } from '../status/select-first.js'
import { withUpdate } from '../status/updates-shown.js'
import { standingIn, type HistoryRecorder } from './history.js'
import { actionsFor, commandsFor } from './next-steps.js'
import { listMembers, toParticipants, type MemberEntry, type Members, type Participants } from './participants.js'
import { forecastWaves, type WavePart } from './waves.js'

/** The peer's state, status and roll-out history at one moment. The reports on roll-outs are built from it. */
export interface Knowledge {
  readonly state: Readonly<PeerState>
  readonly now: Now
  readonly status: PeerStatus
  readonly history: HistoryRecorder
}

type OwnKnowledge = Omit<Knowledge, 'status'> & { readonly status: Pick<PeerStatus, 'versions'> }

/** A roll-out's expected end is not shown if it is further away than this, because any peer can announce a wait of centuries. */
const foreseenMsMax = 400 * 86_400_000

const byUrgency: readonly VersionState[] = ['failed', 'upgrading', 'trial', 'waiting', 'stopped', 'committed']

/**
 * Describes a known version and the progress of its roll-out. It counts all members, but lists only this peer and the `peersMax` members
 * that most need attention.
 */
export function rollOutOf(knowledge: OwnKnowledge, version: number, peersMax = Infinity): RollOut {
  const { state, now, history } = knowledge
  const { descriptor } = entryOf(state.log, version)
  const rows = toParticipants(state.log, listMembers(state, now), version)
  const { outcome, summary } = outcomeOf(state, rows, version)
  const { parts, endMs } = forecastWaves(state, version, rows, now.wallMs, peer => history.movedMs(peer, version))
  const counts = versionStates.map(each => [each, countEntries(rows.filter(row => row.state === each))])
  return {
    version,
    title: descriptor.title,
    notes: descriptor.notes,
    createdAt: descriptor.createdAt,
    ...channelsShown(descriptor),
    signedBy: history.signersOf(version),
    upgrades: termsOf(descriptor),
    outcome,
    summary,
    ...(outcome === 'underWay' && endMs < now.wallMs + foreseenMsMax && { expectedEnd: new Date(endMs).toISOString() }),
    states: Object.fromEntries(counts) as RollOut['states'],
    waves: countByWave(parts),
    peers: selectUrgent(parts, state.config.peer, peersMax).map(each => describeMember(knowledge, each, version)),
    actions: actionsFor(state, version, now),
    commands: commandsFor(state, version, outcome)
  }
}

/** Sums up the state of the network, and lists its releases. */
export function overviewOf(knowledge: Knowledge): Overview {
  const { state, status } = knowledge
  const members = listMembers(knowledge.state, knowledge.now)
  const runners = Map.groupBy(
    members.filter(each => hasService(each.announced)),
    ({ announced }) => announced.running.version
  )
  const releases = state.log.toReversed().map(({ version, descriptor, descriptor: { title, createdAt, instar } }) => ({
    ...channelsShown(descriptor),
    version,
    title,
    createdAt,
    runBy: countEntries(
      instar ? members.filter(each => each.announced.instar === instar.release) : (runners.get(version) ?? [])
    ),
    ...defined({ stop: stopWords(state, version) })
  }))
  const isOwn = ({ version }: { version: number }): boolean =>
    updateAt(state.log, version) !== undefined || !isOfOtherChannel(state, version)
  const newest = usesChannels(state) ? releases.find(isOwn)?.version : undefined
  const rest = { releases, reached: reachWords(status.reach), ...defined({ newest }) }
  if (!status.joined) return { summary: 'This peer has not joined the network yet.', level: 'bad', ...rest }
  const version = newest ?? status.newest
  const { outcome, summary } = outcomeInOwnChannel(knowledge, members, version)
  if (outcome === 'paused' || outcome === 'stopped') return { summary, level: 'bad', ...rest }
  const { length } = status.problems
  if (length === 0) return { summary, level: outcome === 'complete' ? 'good' : 'busy', ...rest }
  const ending = `, but this peer reports ${plural(length, 'problem')}.`
  return { summary: summary.replace(/\.$/, ending), level: 'bad', ...rest }
}

/** Returns the versions whose roll-out is paused because of failures or inconclusive results. */
export function pausedVersions(knowledge: Knowledge): number[] {
  const members = listMembers(knowledge.state, knowledge.now)
  const { state, status } = knowledge
  const floor = hasService(status)
    ? status.floor
    : members.reduce((low, each) => Math.min(low, each.announced.floor), status.floor)
  return state.log
    .slice(Math.max(1, floor - 1))
    .map(({ version }) => version)
    .filter(version => outcomeInOwnChannel(knowledge, members, version).outcome === 'paused')
}

function channelsShown(descriptor: Descriptor): { channels?: string[] } {
  return descriptor.channels === undefined ? {} : { channels: [...channelsOf(descriptor)] }
}

/** Summarises a roll-out among the members of this peer's channel. Failures in another channel must not alarm this peer's operator. */
function outcomeInOwnChannel(knowledge: Knowledge, members: readonly Members[], version: number) {
  const { state } = knowledge
  const isUpdate = updateAt(state.log, version) !== undefined
  const own = members.filter(({ announced }) => isUpdate || isOfOwnChannel(state, announced))
  return outcomeOf(state, toParticipants(state.log, own, version), version)
}

function countByWave(parts: readonly WavePart[]): NonNullable<RollOut['waves']> {
  const waves: RollOut['waves'] = []
  for (const { wave, cohort, entries } of parts) {
    const counts = (waves[wave] ??= {})
    counts[cohort.state] = (counts[cohort.state] ?? 0) + entries.length
  }
  return waves
}

interface Selected {
  readonly part: WavePart
  readonly entry: MemberEntry
}

/**
 * Selects the first `countMax` members, sorted by the urgency of their state, then by wave and id. This peer comes first within its state
 * and wave, and is always included.
 */
function selectUrgent(parts: readonly WavePart[], self: string, countMax: number): Selected[] {
  const select = (part: WavePart): Selected[] => part.entries.map(entry => ({ part, entry }))
  const sortKey = ({ entry: { announcement } }: Selected): string =>
    announcement.peer === self ? '' : announcement.peer
  const byRank = Map.groupBy(parts, ({ cohort, wave }) => byUrgency.indexOf(cohort.state) * parts.length + wave)
  const selected: Selected[] = []
  for (const [, equals] of [...byRank].sort(([a], [b]) => a - b)) {
    const room = countMax - selected.length
    if (room <= 0) break
    for (const each of selectFirst(equals.flatMap(select), room, (a, b) => (sortKey(a) < sortKey(b) ? -1 : 1)))
      selected.push(each)
  }
  const own = parts.find(each => each.entries[0]?.announcement.peer === self)
  return own === undefined || selected.some(each => each.part === own) ? selected : [...selected, ...select(own)]
}

function describeMember(
  { state: peerState, status, history }: OwnKnowledge,
  { entry, part }: Selected,
  version: number
): RollOutPeer {
  const { log, config } = peerState
  const announced = withUpdate(log, entry.announcement, version)
  const { peer } = announced
  const { state, detail = history.failureAt(peer, version) ?? '' } = part.cohort.missesVersion
    ? { state: part.cohort.state, detail: `it has no upgrade path from version ${announced.running.version}` }
    : standingIn(log, announced, version)
  const listed = announced.versions.find(each => each.version === version)
  // For this peer, use its own status, which has more detail than its announcement, such as the progress of a download.
  const knowsMore = peer === config.peer && state !== 'committed' && supersededWords(log, version) === undefined
  const here = knowsMore && status.versions.find(each => each.version === version)
  const reason = (here && versionWords(here)) || (state === 'waiting' && listed && currentReason(peerState, listed))
  const first = state === 'waiting' ? versionInFront(announced, version) : undefined
  const behind = first && `version ${first.version} comes first (${detailOf(first) ?? phaseWords(first.phase)})`
  return {
    peer,
    class: announced.class,
    running: versionInUse(log, announced.running.version, announced.instar),
    state,
    reachable: part.cohort.reachable,
    wave: part.wave,
    ...defined({
      channel: announced.channel,
      detail: behind || reason || detail || (state === 'committed' ? committedWords(announced, version) : undefined),
      waitsFor: first ? `version ${first.version}` : state === 'waiting' ? waitWords(peerState, listed) : undefined
    })
  }
}

/** Returns the earlier version that a peer must finish before it continues with this one, if there is any (R4). */
function versionInFront({ versions, running }: Participants['announced'], version: number) {
  const { phase, reason } = versions.find(each => each.version === version) ?? {}
  if (phase === undefined || (phase !== 'known' && reason !== undefined)) return undefined
  return versions.find(
    each => each.version > running.version && each.version < version && phaseForUsers(each) !== 'superseded'
  )
}

function committedWords({ differences, untested }: Participants['announced'], version: number): string | undefined {
  if (differences?.version === version) return differences.text
  return untested === version ? untestedWords : undefined
}

const awaited = {
  time: 'its time',
  peers: 'other peers',
  failures: 'a decision',
  load: 'less load',
  approval: 'its operator',
  condition: undefined
}

function waitWords(state: Readonly<PeerState>, listed: Participants['listed']): string | undefined {
  if (listed !== undefined && isWaitOutdated(state, listed)) return 'its wave'
  const { phase = 'known', wait, code } = listed ?? {}
  if (code === 'approval') return awaited.approval
  if (wait === undefined) return phase === 'known' || phase === 'fetching' ? 'the download' : undefined
  const [first, second] = wait.kind === 'peers' ? (wait.for ?? []) : []
  return first === undefined ? awaited[wait.kind] : `${shortPeer(first)}${second === undefined ? '' : ' and others'}`
}

function stopWords(state: Readonly<PeerState>, version: number): string | undefined {
  return supersededWords(state.log, version) ?? haltOrForkOf(state, version, state.halted.get(version))?.phase
}

function outcomeOf(
  state: Readonly<PeerState>,
  rows: readonly Participants[],
  version: number
): Pick<RollOut, 'outcome' | 'summary'> {
  const update = updateAt(state.log, version)
  const { channels } = channelsShown(entryOf(state.log, version).descriptor)
  const name = update
    ? `Instar ${update.release} (version ${version})`
    : `Version ${version}${channels === undefined ? '' : ` (${channels.join(', ')})`}`
  const total = countEntries(rows)
  const of = (some: readonly Participants[]): string => `${countEntries(some)} of ${plural(total, 'peer')}`
  const stop = stopWords(state, version)
  if (stop !== undefined) {
    const running = rows.filter(({ announced: { instar, running } }) =>
      update ? instar === update.release : versionInUse(state.log, running.version, instar) === version
    )
    const where = running.length === 0 ? 'no peer runs it' : `it still runs at ${of(running)}`
    return { outcome: 'stopped', summary: `${name} is ${stop}, and ${where}.` }
  }
  if (rows.length === 0)
    return { outcome: 'complete', summary: `${name} is published, and no member has a service yet.` }
  const committed = rows.filter(each => each.state === 'committed')
  const failed = rows.filter(each => each.state === 'failed')
  const failedAt = namesOf(failed)
  // For an update of Instar, skip the peers that have not opted in, which count as stopped. Still count a silent peer that is past waiting,
  // because it may be restarting.
  const isCounted = (row: Participants): boolean =>
    update ? row.state !== 'stopped' && (row.reachable || row.state !== 'waiting') : row.reachable && !row.missesVersion
  const isOver = rows.every(each => !isCounted(each) || each.state === 'committed' || each.state === 'failed')
  // Report a pause only if one peer has failed and another peer waits because of failures. A single lying peer then cannot raise the alarm.
  const waitsForFailures = ({ announced, reachable, state }: Participants): boolean =>
    reachable &&
    state !== 'failed' &&
    announced.versions.some(each => each.version === version && each.wait?.kind === 'failures')
  if (failed.length > 0 && rows.some(waitsForFailures))
    return { outcome: 'paused', summary: `${name} has failed at ${failedAt}, so its roll-out is paused.` }
  const inconclusive = rows.filter(
    each =>
      each.state !== 'failed' && each.announced.versions.some(one => one.version === version && reportsTrouble(one))
  )
  const waiting = rows.filter(each => each.state === 'waiting')
  // If the rehearsals of all waiting peers have caught the version, none of them announces a wait for the others. The roll-out is still paused.
  const areAllCaught =
    waiting.length > 0 && inconclusive.filter(each => each.state === 'waiting').length === waiting.length
  if (areAllCaught || (inconclusive.length > 0 && waiting.some(waitsForFailures)))
    return {
      outcome: 'paused',
      summary: `${name} is inconclusive at ${namesOf(inconclusive)}, so its roll-out is paused.`
    }
  const failures = failed.length === 0 ? '' : `, and has failed at ${failedAt}`
  const left = rows.filter(each => each.missesVersion)
  const missed = left.length === 0 ? '' : `, and does not reach ${namesOf(left)}`
  const asking = waiting.filter(
    ({ announced, listed }) =>
      announced.asks && !versionInFront(announced, version) && waitWords(state, listed) === awaited.approval
  )
  const approvals = asking.length === 0 ? '' : `, and waits for an approval at ${namesOf(asking)}`
  const undecided = rows.filter(({ announced }) =>
    announced.versions.some(each => each.version === version && each.doubt !== undefined)
  )
  const standing = undecided.length === 0 ? 'rolling out' : `inconclusive at ${namesOf(undecided)}`
  if (!isOver)
    return {
      outcome: 'underWay',
      summary: `${name} is ${standing}: it is committed at ${of(committed)}${failures}${approvals}${missed}.`
    }
  if (countEntries(failed) > countEntries(committed))
    return { outcome: 'paused', summary: `${name} has failed at ${failedAt}.` }
  const where = committed.length === rows.length && total > 1 ? `all ${total} peers` : of(committed)
  return { outcome: 'complete', summary: `${name} is committed at ${where}${failures}${missed}.` }
}

function namesOf(rows: readonly Participants[]): string {
  const count = countEntries(rows)
  if (count > 2) return plural(count, 'peer')
  return rows
    .flatMap(row => row.entries.map(each => each.announcement.peer))
    .sort()
    .map(shortPeer)
    .join(' and ')
}

function termsOf({ classes, version, createdAt, instar }: Descriptor): RollOut['upgrades'] {
  const row = (name: string, { strategy, deadline }: Schedule, words: Pick<UpgradeWords, 'health' | 'back'>) => ({
    class: name,
    schedule: strategyWords(strategy),
    deadline: `${durationWords(Math.max(0, Date.parse(deadline) - Date.parse(createdAt)))} after a peer is ready`,
    trial: words.health,
    back: words.back
  })
  if (instar !== undefined) return [row('Instar', instar.schedule, updateWords(instar))]
  return classes
    .filter(each => each.oldClass !== undefined)
    .map(upgrade => {
      const names = { old: `version ${sourceVersionOf(upgrade, version)}`, new: `version ${version}` }
      return row(upgrade.newClass, upgrade.schedule, upgradeWords(upgrade, names))
    })
}

import {
  reportsTrouble,
  admittedPeers,
  defined,
  entryOf,
  haltOrForkOf,
  plural,
  shortPeer,
  sourceVersionOf,
  durationWords,
  upgradeWords,
  versionStates,
  isLive,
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
  phaseForUsers
} from '../status/status-words.js'
import { withUpdate, takesPart } from '../status/updates-shown.js'
import { standingIn, type HistoryRecorder } from './history.js'
import { actionsFor, commandsFor } from './next-steps.js'
import { wavesOf, type Participant } from './waves.js'

/** All that a peer knows at one moment. */
export interface Knowledge {
  readonly state: Readonly<PeerState>
  readonly now: Now
  readonly status: PeerStatus
  readonly history: HistoryRecorder
}

type Member = Pick<Participant, 'peer' | 'announced' | 'reachable'>
type Row = Participant & Omit<RollOutPeer, 'wave'>

/** Any peer can announce that it waits for centuries. An end beyond this time is not shown. */
const foreseenMsMax = 400 * 86_400_000

const byUrgency: readonly VersionState[] = ['failed', 'upgrading', 'trial', 'waiting', 'stopped', 'committed']

/** Describes a known version, and how far it has come at this peer and at all members. */
export function rollOutOf(knowledge: Knowledge, version: number): RollOut {
  const { state, now, history } = knowledge
  const { descriptor } = entryOf(state.log, version)
  const members = membersOf(knowledge)
  const rows = rowsOf(knowledge, members, version)
  const { outcome, summary } = outcomeOf(state, rows, version)
  const { indexes, endMs } = wavesOf(state, version, rows, now.wallMs)
  const counts = versionStates.map(each => [each, rows.filter(row => row.state === each).length])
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
    peers: rows
      .map(({ announced: _, sinceMs: _since, ...row }) => ({ ...row, wave: indexes.get(row.peer) ?? 0 }))
      .sort((a, b) => byUrgency.indexOf(a.state) - byUrgency.indexOf(b.state) || a.wave - b.wave),
    actions: actionsFor(state, version, now),
    commands: commandsFor(state, version, outcome)
  }
}

/** Sums up the state of the network, and lists its releases. */
export function overviewOf(knowledge: Knowledge): Overview {
  const { state, status } = knowledge
  const members = membersOf(knowledge)
  const runners = Map.groupBy(
    members.filter(each => hasService(each.announced)),
    ({ announced }) => announced.running.version
  )
  const releases = state.log.toReversed().map(({ version, descriptor, descriptor: { title, createdAt, instar } }) => ({
    ...channelsShown(descriptor),
    version,
    title,
    createdAt,
    runBy: instar
      ? members.filter(each => each.announced.instar === instar.release).length
      : (runners.get(version)?.length ?? 0),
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
  const members = membersOf(knowledge)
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

/** The trouble of another channel is no alarm for this peer's operator. */
function outcomeInOwnChannel(knowledge: Knowledge, members: readonly Member[], version: number) {
  const { state } = knowledge
  const isUpdate = updateAt(state.log, version) !== undefined
  const own = members.filter(({ announced }) => isUpdate || isOfOwnChannel(state, announced))
  return outcomeOf(state, rowsOf(knowledge, own, version), version)
}

/** Returns this peer and the admitted peers. Announcements of other peers do not count (R21). */
function membersOf({ state, now }: Knowledge): Member[] {
  const others = admittedPeers(state, now).map(entry => ({
    peer: entry.announcement.peer,
    announced: entry.announcement,
    reachable: isLive(entry)
  }))
  const { announcedWithOutput: announced, config } = state
  return announced === undefined ? others : [{ peer: config.peer, announced, reachable: true }, ...others]
}

function rowsOf({ state: { log }, status, history }: Knowledge, members: readonly Member[], version: number): Row[] {
  const here = status.versions.find(each => each.version === version && supersededWords(log, version) === undefined)
  return members
    .filter(each => takesPart(log, each.announced, version))
    .map(({ peer, reachable, ...member }) => {
      const announced = withUpdate(log, member.announced, version)
      const { state, detail = history.failureAt(peer, version) ?? '' } = standingIn(log, announced, version)
      // This peer knows more about itself than it announces, such as the progress of a download.
      const own = peer === status.peer && here !== undefined && state !== 'committed' ? versionWords(here) : ''
      const first = state === 'waiting' ? versionInFront(announced, version) : undefined
      const behind = first && `version ${first.version} comes first (${detailOf(first) ?? phaseWords(first.phase)})`
      return {
        peer,
        announced,
        class: announced.class,
        running: versionInUse(log, announced.running.version, announced.instar),
        state,
        reachable,
        sinceMs: history.movedMs(peer, version),
        ...defined({
          channel: announced.channel,
          detail: behind || own || detail || (state === 'committed' ? committedWords(announced, version) : undefined),
          waitsFor: first ? `version ${first.version}` : state === 'waiting' ? waitWords(announced, version) : undefined
        })
      }
    })
}

/** Returns the earlier version because of which a peer does not go on with this one (R4). */
function versionInFront({ versions, running }: Row['announced'], version: number) {
  const { phase, reason } = versions.find(each => each.version === version) ?? {}
  if (phase === undefined || (phase !== 'known' && reason !== undefined)) return undefined
  return versions.find(
    each => each.version > running.version && each.version < version && phaseForUsers(each) !== 'superseded'
  )
}

function committedWords({ differences, untested }: Row['announced'], version: number): string | undefined {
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

function waitWords({ versions }: Member['announced'], version: number): string | undefined {
  const { phase = 'known', wait, code } = versions.find(each => each.version === version) ?? {}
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
  rows: readonly Row[],
  version: number
): Pick<RollOut, 'outcome' | 'summary'> {
  const update = updateAt(state.log, version)
  const { channels } = channelsShown(entryOf(state.log, version).descriptor)
  const name = update
    ? `Instar ${update.release} (version ${version})`
    : `Version ${version}${channels === undefined ? '' : ` (${channels.join(', ')})`}`
  const of = (some: readonly Row[]): string => `${some.length} of ${plural(rows.length, 'peer')}`
  const stop = stopWords(state, version)
  if (stop !== undefined) {
    const running = rows.filter(each => (update ? each.announced.instar === update.release : each.running === version))
    const where = running.length === 0 ? 'no peer runs it' : `it still runs at ${of(running)}`
    return { outcome: 'stopped', summary: `${name} is ${stop}, and ${where}.` }
  }
  if (rows.length === 0)
    return { outcome: 'complete', summary: `${name} is published, and no member has a service yet.` }
  const committed = rows.filter(each => each.state === 'committed')
  const failed = rows.filter(each => each.state === 'failed')
  const failedAt = namesOf(failed)
  // In an update, a peer that has not opted in counts as stopped, and one that restarts is silent for a while.
  const isCounted = (row: Row): boolean =>
    update ? row.state !== 'stopped' && (row.reachable || row.state !== 'waiting') : row.reachable
  const isOver = rows.every(each => !isCounted(each) || each.state === 'committed' || each.state === 'failed')
  // The failure and the pause must come from different peers, so that one liar cannot raise the alarm.
  const waitsForFailures = ({ announced, reachable, state }: Row): boolean =>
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
  // Peers that have all caught the version do not wait for each other.
  const areAllCaught = waiting.length > 0 && waiting.every(each => inconclusive.includes(each))
  if (areAllCaught || (inconclusive.length > 0 && waiting.some(waitsForFailures)))
    return {
      outcome: 'paused',
      summary: `${name} is inconclusive at ${namesOf(inconclusive)}, so its roll-out is paused.`
    }
  const failures = failed.length === 0 ? '' : `, and has failed at ${failedAt}`
  const asking = rows.filter(each => each.announced.asks && each.waitsFor === awaited.approval)
  const approvals = asking.length === 0 ? '' : `, and waits for an approval at ${namesOf(asking)}`
  const undecided = rows.filter(({ announced }) =>
    announced.versions.some(each => each.version === version && each.doubt !== undefined)
  )
  const standing = undecided.length === 0 ? 'rolling out' : `inconclusive at ${namesOf(undecided)}`
  if (!isOver)
    return {
      outcome: 'underWay',
      summary: `${name} is ${standing}: it is committed at ${of(committed)}${failures}${approvals}.`
    }
  if (failed.length > committed.length) return { outcome: 'paused', summary: `${name} has failed at ${failedAt}.` }
  const where = committed.length === rows.length && rows.length > 1 ? `all ${rows.length} peers` : of(committed)
  return { outcome: 'complete', summary: `${name} is committed at ${where}${failures}.` }
}

function namesOf(rows: readonly Row[]): string {
  return rows.length > 2 ? plural(rows.length, 'peer') : rows.map(each => shortPeer(each.peer)).join(' and ')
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

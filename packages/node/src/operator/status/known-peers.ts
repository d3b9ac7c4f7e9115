import {
  defined,
  extraStepsOf,
  prefixLength,
  announcesCrashLoop,
  occupiesLimit,
  reportsFailure,
  serves,
  supersederOf,
  exclusionReason,
  isLive,
  silentForMs,
  canRun,
  updateAt,
  hasService,
  type Announcement,
  type Now,
  type PeerState,
  type RosterEntry,
  channelOf,
  isOfOwnChannel
} from '@instar/core'
import type { Contacts } from '@instar/network'
import { certificateStatus } from './admission-status.js'
import { countEntries, splitIntoCohorts, type Cohort } from './cohorts.js'
import type { MemberDetails } from './member-details.js'
import type { PeerQuery } from '../schema/control-types.js'
import type { NeighbourStatus, PeerCounts, PeerPage, VersionStatus } from '../schema/status.js'
import { announcedVersions, runsShown, shownVersions, takesPart } from './updates-shown.js'
import { currentReason, phaseForUsers } from './status-words.js'

/** The maximum number of peers listed in the status. The rest are only counted, to keep the status small. */
const namedMax = 40
/** The number of status entries reserved for each category of peer, so that many fake failing peers cannot hide the silent peers. */
const namedOfEach = 5
/** The maximum total length of the explanations (`reason`) shown for one peer. An announcement can contain up to 16 KiB of such text. */
const reasonCharactersMax = 300

const kinds = ['failing', 'waitedFor', 'upgrading', 'silent', 'neighbour', 'other', 'stranger'] as const
type Kind = (typeof kinds)[number]

type Spread = VersionStatus['spread']

/** The parts of the status that describe other peers. */
export interface PeerSurvey {
  readonly peerCounts: PeerCounts
  readonly peers: NeighbourStatus[]
  /** The number of peers for each version. Old versions that this peer no longer serves are left out. */
  readonly spread: ReadonlyMap<number, Spread>
}

/**
 * Counts all known peers, and selects the peers to list in the status.
 *
 * @param awaited - the peers that this peer must wait for before it can upgrade (§1) or stop serving an old version (§14)
 */
export function surveyPeers(
  state: Readonly<PeerState>,
  now: Now,
  contacts: Contacts,
  awaited: ReadonlySet<string>,
  cohorts: readonly Cohort[] = splitIntoCohorts(state, now)
): PeerSurvey {
  const { roster } = state
  const { connected } = contacts
  const isWaitedFor = waitedFor(state, awaited)
  const isFailing = ({ announcement }: Cohort | RosterEntry): boolean =>
    versionsShown(state, announcement).some(reportsFailure) || announcesCrashLoop(announcement)
  const lookUp = (peers: readonly string[]) => peers.flatMap(peer => roster.get(peer) ?? [])
  const neighbours = lookUp([...connected])

  // In a small network, list the peers in the roster's order, so that the order stays stable when the cohorts change.
  const candidates = new Set([
    ...(roster.size <= namedMax ? roster.values() : []),
    ...lookUp([...awaited].slice(0, namedMax)),
    ...neighbours,
    ...cohorts.flatMap(each => each.entries.slice(0, namedMax))
  ])
  const byKind = Map.groupBy(candidates, (entry): Kind => {
    const { announcement } = entry
    if (exclusionReason(state, entry, now) !== undefined) return 'stranger'
    if (isFailing(entry)) return 'failing'
    if (isWaitedFor(entry)) return 'waitedFor'
    if (versionsShown(state, announcement).some(({ phase }) => occupiesLimit(phase))) return 'upgrading'
    if (!isLive(entry)) return 'silent'
    return connected.has(announcement.peer) ? 'neighbour' : 'other'
  })
  const peers = pick(byKind).map(entry => briefly(neighbourStatus(state, entry, now, contacts)))

  const members = cohorts.filter(each => each.isAdmitted)
  const live = members.filter(each => each.isLive)
  const spread = new Map<number, Spread>()
  for (const { version, phase } of shownVersions(state))
    if (phase !== 'retired') spread.set(version, { known: 0, running: 0, failing: 0 })
  for (const cohort of live) addTo(spread, state, cohort)
  const countLive = (isCounted: (announcement: Announcement) => boolean) =>
    countEntries(live.filter(each => isCounted(each.announcement))) || undefined
  const peerCounts = {
    known: roster.size,
    admitted: countEntries(members),
    failing: countEntries(members.filter(isFailing)),
    silent: countEntries(members) - countEntries(live),
    connected: neighbours.length,
    ...defined({
      withoutService: countLive(each => !hasService(each)),
      inOtherChannels: countLive(each => hasService(each) && !isOfOwnChannel(state, each))
    })
  }
  return { peerCounts, peers, spread }
}

/**
 * Returns a function that tests whether this peer is waiting for another peer. That is true if the other peer is in `awaited`, or does not
 * serve the next version yet (§1).
 */
function waitedFor(
  { versions, running, lineage }: Readonly<PeerState>,
  awaited: ReadonlySet<string>
): (entry: RosterEntry) => boolean {
  const [next] = [...versions.values()]
    .filter(({ version, phase }) => version > running && (phase === 'introduced' || phase === 'waiting'))
    .sort((a, b) => a.version - b.version)
  const isLate = (announcement: Announcement): boolean =>
    next !== undefined &&
    hasService(announcement) &&
    channelOf(announcement) === channelOf(lineage ?? {}) &&
    announcement.floor < next.version &&
    !serves(announcement, next.version)
  return entry => awaited.has(entry.announcement.peer) || (isLate(entry.announcement) && isLive(entry))
}

type ShownVersion = Omit<Announcement['versions'][number], 'chainId'>

/** Returns the versions that a peer announces. Its past failures are included as long as they can block an upgrade or a commit here. */
function versionsShown({ log, running }: Readonly<PeerState>, announcement: Announcement): readonly ShownVersion[] {
  const { pastFailures } = announcement
  const versions = announcedVersions(log, announcement)
  if (pastFailures === undefined) return versions
  const failures = pastFailures.filter(
    ({ version }) => version === running || (version > running && supersederOf(log, version) === undefined)
  )
  const others = versions.filter(({ version }) => !failures.some(each => each.version === version))
  const skipOf = (version: number) => versions.find(each => each.version === version && each.code === 'skipped')
  return [...failures.map(each => ({ ...skipOf(each.version), ...each })), ...others].sort(
    (a, b) => a.version - b.version
  )
}

function addTo(
  spread: ReadonlyMap<number, Spread>,
  state: Readonly<PeerState>,
  { announcement, entries }: Cohort
): void {
  const [{ running }, versions] = [announcement, versionsShown(state, announcement)]
  for (const [version, counts] of spread) {
    const isOwn = isOfOwnChannel(state, announcement) || updateAt(state.log, version) !== undefined
    if (!isOwn || !takesPart(state.log, announcement, version)) continue
    const progress = versions.find(each => each.version === version)
    const update = updateAt(state.log, version)
    const isRun = update ? canRun(`>=${update.release}`, announcement.instar) : running.version >= version
    if (isRun && progress?.code !== 'skipped') counts.running += entries.length
    if (isRun || running.version >= version || progress !== undefined) counts.known += entries.length
    if (progress !== undefined && reportsFailure(progress)) counts.failing += entries.length
  }
}

/** Selects a few peers from each category, then fills the remaining slots from the most important categories. */
function pick(byKind: ReadonlyMap<Kind, readonly RosterEntry[]>): readonly RosterEntry[] {
  const groups = kinds.map(kind => byKind.get(kind) ?? [])
  let room = namedMax - groups.reduce((sum, { length }) => sum + Math.min(length, namedOfEach), 0)
  return groups.flatMap(entries => {
    const few = Math.min(entries.length, namedOfEach)
    const more = Math.min(entries.length - few, room)
    room -= more
    return entries.slice(0, few + more)
  })
}

/** Returns one page of the known peers, sorted by id. */
export function pageOfPeers(
  state: Readonly<PeerState>,
  contacts: Contacts,
  now: Now,
  { after = '', limit }: PeerQuery
): PeerPage {
  const ids = listSortedIds(state.roster, now, after === '')
  const start = prefixLength(ids, peer => peer <= after)
  const page = ids.slice(start, start + limit)
  const peers = page
    .flatMap(peer => state.roster.get(peer) ?? [])
    .map(entry => neighbourStatus(state, entry, now, contacts))
  return { peers, ...defined({ next: start + limit < ids.length ? page.at(-1) : undefined }) }
}

/** Caches the sorted peer ids between the pages of one listing. Sorting again for each page would take quadratic time. */
const lastSorts = new WeakMap<PeerState['roster'], { readonly ids: readonly string[]; readonly untilMonoMs: number }>()
const sortKeptMs = 2000

function listSortedIds(roster: PeerState['roster'], { monoMs }: Now, isFirstPage: boolean): readonly string[] {
  const last = isFirstPage ? undefined : lastSorts.get(roster)
  if (last?.ids.length === roster.size && monoMs < last.untilMonoMs) return last.ids
  const ids = Array.from(roster.values(), ({ announcement }) => announcement.peer).sort()
  lastSorts.set(roster, { ids, untilMonoMs: monoMs + sortKeptMs })
  return ids
}

type Names = Pick<MemberDetails, 'nameOf'>

/** Adds the members' names to a list of peers. In a private network, announcements contain no names, and only support members can request them. */
export function withNames<List extends { peers: NeighbourStatus[] }>(list: List, names: Names): List {
  return { ...list, peers: list.peers.map(each => ({ ...each, ...defined({ name: names.nameOf(each.peer) }) })) }
}

/** Shortens the reasons that a peer has announced. `GET /v1/peers` returns the complete text. */
function briefly(peer: NeighbourStatus): NeighbourStatus {
  let left = reasonCharactersMax
  const versions = peer.versions.map(({ reason = '', ...each }) => {
    const shown = reason.slice(0, left)
    left -= shown.length
    return shown === '' ? each : { ...each, reason: shown }
  })
  return { ...peer, versions }
}

/**
 * Returns the failure and wait flags of an announced version. A failure counts as excused if a signed resume covers it, even if the
 * announcing peer has not received that resume yet.
 */
export function marksOf(
  { resumed }: Readonly<PeerState>,
  announced: ShownVersion
): Pick<VersionStatus, 'hasFailed' | 'isCaught' | 'losesData' | 'isExcused' | 'isUnrehearsed' | 'needs'> {
  const { version, hasFailed, isCaught, losesData, isUnrehearsed, needs, doubt, afterResume } = announced
  const isOld = losesData === undefined && resumed.has(version) && afterResume !== resumed.get(version)
  const isExcused = announced.isExcused ?? ((isOld && (reportsFailure(announced) || doubt !== undefined)) || undefined)
  return defined({ hasFailed, isCaught, losesData, isExcused, isUnrehearsed, needs })
}

function neighbourStatus(
  state: Readonly<PeerState>,
  entry: RosterEntry,
  now: Now,
  contacts: Contacts
): NeighbourStatus {
  const { announcement, admission } = entry
  const strange = exclusionReason(state, entry, now)
  return {
    peer: announcement.peer,
    ...defined({ name: announcement.name }),
    class: announcement.class,
    groups: [...announcement.groups],
    labels: { ...announcement.labels },
    ...defined({ channel: announcement.channel }),
    instar: announcement.instar,
    ...(announcement.updates && { selfUpdate: true }),
    ...defined({ asks: announcement.asks }),
    epoch: announcement.epoch,
    running: announcement.running.version,
    ...runsShown(state.log, announcement.running.version, announcement.instar),
    floor: announcement.floor,
    ...defined({ extraSteps: extraStepsOf(state.log, announcement), coverage: announcement.coverage }),
    ...defined({ served: announcement.served, untested: announcement.untested, differences: announcement.differences }),
    versions: versionsShown(state, announcement).map(each => {
      const { version, code, doubt, failsCalls } = each
      const reason = currentReason(state, each)
      const phase = phaseForUsers(each)
      return { version, phase, ...defined({ reason, code, doubt, failsCalls }), ...marksOf(state, each) }
    }),
    lastHeardMs: silentForMs(entry, now.monoMs),
    reachable: isLive(entry),
    connected: contacts.connected.has(announcement.peer),
    admitted: strange === undefined,
    ...defined({
      notAdmitted: strange,
      certificate: admission.by === 'certificate' ? certificateStatus(admission) : undefined
    })
  }
}

import {
  announcesCrashLoop,
  explainWhyNotAdmitted,
  followsSameChannel,
  hasService,
  isLive,
  isServingVersion,
  listAppliedOptionalSteps,
  type Now,
  type PeerState,
  type RosterEntry,
  silenceDurationMs
} from '@instar/core'
import {
  type Announcement,
  channelOf,
  countMatchingPrefix,
  findInstarUpdate,
  findSupersedingVersion,
  isSwitchingOrOnTrial,
  omitUndefined,
  reportsFailure,
  satisfiesInstarRequirement
} from '@instar/formats'
import type { PeerConnectivity } from '@instar/network'
import { toCertificateStatus } from './admission-status.js'
import { countCohortPeers, splitIntoCohorts, type PeerCohort } from './cohorts.js'
import type { MemberDetailsFetcher } from './member-details.js'
import type { PeerListPageQuery } from '../schema/control-types.js'
import type { NeighbourStatus, PeerCounts, PeerListPage, VersionStatus } from '../schema/status.js'
import {
  isRollOutParticipant,
  listAnnouncedVersionsAndUpdates,
  listDisplayedVersions,
  toVersionInUseField
} from './update-progress.js'
import { resolveAnnouncedWaitReason, toDisplayPhase } from './format-status.js'

/** The maximum number of peers listed in the status. The rest are only counted, to keep the status small. */
const listedPeersMax = 40
/**
 * The number of entries in the status's peer list that are reserved for each category of peer. Without this reservation, many fake failing
 * peers could push the silent peers off the list.
 */
const reservedPerCategory = 5
/** The maximum total length of the explanations (`reason`) shown for one peer. An announcement can contain up to 16 KiB of such text. */
const reasonCharactersMax = 300

const categories = ['failing', 'waitedFor', 'upgrading', 'silent', 'neighbour', 'other', 'stranger'] as const
type PeerCategory = (typeof categories)[number]

type Spread = VersionStatus['spread']

/** The parts of the status that describe other peers. */
export interface KnownPeersSummary {
  readonly peerCounts: PeerCounts
  readonly peers: NeighbourStatus[]
  /**
   * For each version, the numbers of peers that have reached each stage of its roll-out. Old versions that this peer no longer serves are
   * left out.
   */
  readonly spread: ReadonlyMap<number, Spread>
}

/**
 * Counts all known peers, and selects the peers to list in the status.
 *
 * @param awaited - the peers that this peer must wait for before it can upgrade (§1) or stop serving an old version (§14)
 */
export function summariseKnownPeers(
  state: Readonly<PeerState>,
  now: Now,
  contacts: PeerConnectivity,
  awaited: ReadonlySet<string>,
  cohorts: readonly PeerCohort[] = splitIntoCohorts(state, now)
): KnownPeersSummary {
  const { roster } = state
  const { connected } = contacts
  const isWaitedFor = createIsAwaited(state, awaited)
  const isFailing = ({ announcement }: PeerCohort | RosterEntry): boolean =>
    listAnnouncedVersions(state, announcement).some(reportsFailure) || announcesCrashLoop(announcement)
  const lookUp = (peers: readonly string[]) => peers.flatMap(peer => roster.get(peer) ?? [])
  const neighbours = lookUp([...connected])

  // In a small network, list the peers in the roster's order, so that the order stays stable when the cohorts change.
  const candidates = new Set([
    ...(roster.size <= listedPeersMax ? roster.values() : []),
    ...lookUp([...awaited].slice(0, listedPeersMax)),
    ...neighbours,
    ...cohorts.flatMap(each => each.entries.slice(0, listedPeersMax))
  ])
  const byKind = Map.groupBy(candidates, (entry): PeerCategory => {
    const { announcement } = entry
    if (explainWhyNotAdmitted(state, entry, now) !== undefined) return 'stranger'
    if (isFailing(entry)) return 'failing'
    if (isWaitedFor(entry)) return 'waitedFor'
    if (listAnnouncedVersions(state, announcement).some(({ phase }) => isSwitchingOrOnTrial(phase))) return 'upgrading'
    if (!isLive(entry)) return 'silent'
    return connected.has(announcement.peer) ? 'neighbour' : 'other'
  })
  const peers = selectListedPeers(byKind).map(entry => truncateReasons(toNeighbourStatus(state, entry, now, contacts)))

  const members = cohorts.filter(each => each.isAdmitted)
  const live = members.filter(each => each.isLive)
  const spread = new Map<number, Spread>()
  for (const { version, phase } of listDisplayedVersions(state))
    if (phase !== 'retired') spread.set(version, { known: 0, running: 0, failing: 0 })
  for (const cohort of live) addCohortToSpread(spread, state, cohort)
  const countLive = (isCounted: (announcement: Announcement) => boolean) =>
    countCohortPeers(live.filter(each => isCounted(each.announcement))) || undefined
  const peerCounts = {
    known: roster.size,
    admitted: countCohortPeers(members),
    failing: countCohortPeers(members.filter(isFailing)),
    silent: countCohortPeers(members) - countCohortPeers(live),
    connected: neighbours.length,
    ...omitUndefined({
      withoutService: countLive(each => !hasService(each)),
      inOtherChannels: countLive(each => hasService(each) && !followsSameChannel(state, each))
    })
  }
  return { peerCounts, peers, spread }
}

/**
 * Returns a function that tests whether this peer is waiting for a given peer. This peer waits for the peers in `awaited`. It also waits
 * for live peers that do not serve the next version yet (§1).
 */
function createIsAwaited(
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
    !isServingVersion(announcement, next.version)
  return entry => awaited.has(entry.announcement.peer) || (isLate(entry.announcement) && isLive(entry))
}

type ShownVersion = Omit<Announcement['versions'][number], 'chainId'>

/**
 * Returns the versions that another peer announces. The list also includes the versions that failed at that peer earlier, if those failures
 * can still block an upgrade or a commit at this peer.
 */
function listAnnouncedVersions(
  { log, running }: Readonly<PeerState>,
  announcement: Announcement
): readonly ShownVersion[] {
  const { pastFailures } = announcement
  const versions = listAnnouncedVersionsAndUpdates(log, announcement)
  if (pastFailures === undefined) return versions
  const failures = pastFailures.filter(
    ({ version }) => version === running || (version > running && findSupersedingVersion(log, version) === undefined)
  )
  const others = versions.filter(({ version }) => !failures.some(each => each.version === version))
  const skipOf = (version: number) => versions.find(each => each.version === version && each.code === 'skipped')
  return [...failures.map(each => ({ ...skipOf(each.version), ...each })), ...others].sort(
    (a, b) => a.version - b.version
  )
}

function addCohortToSpread(
  spread: ReadonlyMap<number, Spread>,
  state: Readonly<PeerState>,
  { announcement, entries }: PeerCohort
): void {
  const [{ running }, versions] = [announcement, listAnnouncedVersions(state, announcement)]
  for (const [version, counts] of spread) {
    const isOwn = followsSameChannel(state, announcement) || findInstarUpdate(state.log, version) !== undefined
    if (!isOwn || !isRollOutParticipant(state.log, announcement, version)) continue
    const progress = versions.find(each => each.version === version)
    const update = findInstarUpdate(state.log, version)
    const isRun = update
      ? satisfiesInstarRequirement(`>=${update.release}`, announcement.instar)
      : running.version >= version
    if (isRun && progress?.code !== 'skipped') counts.running += entries.length
    if (isRun || running.version >= version || progress !== undefined) counts.known += entries.length
    if (progress !== undefined && reportsFailure(progress)) counts.failing += entries.length
  }
}

/**
 * Selects the peers to list in the status. It takes a few peers from each category, and then fills the rest of the list from the most
 * important categories.
 */
function selectListedPeers(byKind: ReadonlyMap<PeerCategory, readonly RosterEntry[]>): readonly RosterEntry[] {
  const groups = categories.map(kind => byKind.get(kind) ?? [])
  let remaining = listedPeersMax - groups.reduce((sum, { length }) => sum + Math.min(length, reservedPerCategory), 0)
  return groups.flatMap(entries => {
    const few = Math.min(entries.length, reservedPerCategory)
    const more = Math.min(entries.length - few, remaining)
    remaining -= more
    return entries.slice(0, few + more)
  })
}

/** Returns one page of the known peers, sorted by id. */
export function buildPeerListPage(
  state: Readonly<PeerState>,
  contacts: PeerConnectivity,
  now: Now,
  { after = '', limit }: PeerListPageQuery
): PeerListPage {
  const ids = listSortedIds(state.roster, now, after === '')
  const start = countMatchingPrefix(ids, peer => peer <= after)
  const page = ids.slice(start, start + limit)
  const peers = page
    .flatMap(peer => state.roster.get(peer) ?? [])
    .map(entry => toNeighbourStatus(state, entry, now, contacts))
  return { peers, ...omitUndefined({ next: start + limit < ids.length ? page.at(-1) : undefined }) }
}

/** Caches the sorted peer ids between the pages of one listing. Sorting again for each page would take quadratic time. */
const sortedIdsCache = new WeakMap<
  PeerState['roster'],
  { readonly ids: readonly string[]; readonly untilMonoMs: number }
>()
const sortedIdsTtlMs = 2000

function listSortedIds(roster: PeerState['roster'], { monoMs }: Now, isFirstPage: boolean): readonly string[] {
  const last = isFirstPage ? undefined : sortedIdsCache.get(roster)
  if (last?.ids.length === roster.size && monoMs < last.untilMonoMs) return last.ids
  const ids = Array.from(roster.values(), ({ announcement }) => announcement.peer).sort()
  sortedIdsCache.set(roster, { ids, untilMonoMs: monoMs + sortedIdsTtlMs })
  return ids
}

type Names = Pick<MemberDetailsFetcher, 'nameOf'>

/** Adds the members' names to a list of peers. In a private network, announcements contain no names, and only support members can request them. */
export function withMemberNames<List extends { peers: NeighbourStatus[] }>(list: List, names: Names): List {
  return { ...list, peers: list.peers.map(each => ({ ...each, ...omitUndefined({ name: names.nameOf(each.peer) }) })) }
}

/** Shortens the reasons that a peer has announced. `GET /v1/peers` returns the complete text. */
function truncateReasons(peer: NeighbourStatus): NeighbourStatus {
  let left = reasonCharactersMax
  const versions = peer.versions.map(({ reason = '', ...each }) => {
    const shown = reason.slice(0, left)
    left -= shown.length
    return shown === '' ? each : { ...each, reason: shown }
  })
  return { ...peer, versions }
}

/**
 * Returns the flags that describe the failures and waits of a version that another peer announces. The authors can sign an `instar resume`,
 * which lets a roll-out continue despite earlier failures. `isExcused` is set for those failures, even if the announcing peer has not
 * received the signed document yet.
 */
export function extractVersionFlags(
  { resumed }: Readonly<PeerState>,
  announced: ShownVersion
): Pick<VersionStatus, 'hasFailed' | 'isCaught' | 'losesData' | 'isExcused' | 'isUnrehearsed' | 'needs'> {
  const { version, hasFailed, isCaught, losesData, isUnrehearsed, needs, doubt, afterResume } = announced
  const isOld = losesData === undefined && resumed.has(version) && afterResume !== resumed.get(version)
  const isExcused = announced.isExcused ?? ((isOld && (reportsFailure(announced) || doubt !== undefined)) || undefined)
  return omitUndefined({ hasFailed, isCaught, losesData, isExcused, isUnrehearsed, needs })
}

function toNeighbourStatus(
  state: Readonly<PeerState>,
  entry: RosterEntry,
  now: Now,
  contacts: PeerConnectivity
): NeighbourStatus {
  const { announcement, admission } = entry
  const exclusion = explainWhyNotAdmitted(state, entry, now)
  return {
    peer: announcement.peer,
    ...omitUndefined({ name: announcement.name }),
    class: announcement.class,
    groups: [...announcement.groups],
    labels: { ...announcement.labels },
    ...omitUndefined({ channel: announcement.channel }),
    instar: announcement.instar,
    ...(announcement.updates && { selfUpdate: true }),
    ...omitUndefined({ asks: announcement.asks }),
    epoch: announcement.epoch,
    running: announcement.running.version,
    ...toVersionInUseField(state.log, announcement.running.version, announcement.instar),
    floor: announcement.floor,
    ...omitUndefined({
      extraSteps: listAppliedOptionalSteps(state.log, announcement),
      coverage: announcement.coverage
    }),
    ...omitUndefined({
      served: announcement.served,
      untested: announcement.untested,
      differences: announcement.differences
    }),
    versions: listAnnouncedVersions(state, announcement).map(each => {
      const { version, code, doubt, failsCalls } = each
      const reason = resolveAnnouncedWaitReason(state, each)
      const phase = toDisplayPhase(each)
      return {
        version,
        phase,
        ...omitUndefined({ reason, code, doubt, failsCalls }),
        ...extractVersionFlags(state, each)
      }
    }),
    lastHeardMs: silenceDurationMs(entry, now.monoMs),
    reachable: isLive(entry),
    connected: contacts.connected.has(announcement.peer),
    admitted: exclusion === undefined,
    ...omitUndefined({
      notAdmitted: exclusion,
      certificate: admission.by === 'certificate' ? toCertificateStatus(admission) : undefined
    })
  }
}

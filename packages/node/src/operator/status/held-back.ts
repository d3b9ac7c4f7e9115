import {
  pausingPeers,
  alarmingFailures,
  deadlineOf,
  stuckPeers,
  type PeerWait,
  firstOf,
  firstClosed,
  haltOrForkOf,
  overdueVersions,
  toIsoTime,
  updateAt,
  type Now,
  type PeerState,
  type VersionProgress,
  toClause,
  bundlesOfVersion,
  wholeWords,
  isOffPath,
  adviceHere,
  byPeer,
  type Announcement,
  announcedProblems,
  isOfOwnChannel,
  isBlocking,
  problemsHere,
  type Problem
} from '@instar/core'
import type { FetchProgress } from '@instar/network'
import { countEntries, splitIntoCohorts, type Cohort } from './cohorts.js'
import { revokeCommand, noticeableShare } from './silent-peers.js'
import type { ProblemRecord } from '../schema/problem.js'

/** The status may start warning about a pending upgrade this long before the upgrade's deadline. */
const warningMs = 86_400_000

/** Lists the problems that keep versions from advancing. With `isOwnOnly`, it leaves out those at other peers. */
export function heldBackProblems(state: Readonly<PeerState>, now: Now, { isOwnOnly = false } = {}): ProblemRecord[] {
  const versions = [...state.versions.values(), ...state.update.versions.values()]
  const problems = [
    ...problemsHere(state, now).filter(({ code }) => !isOwnOnly || (code !== 'failures' && code !== 'documents')),
    ...versions.flatMap(progress => deadlineNear(state, progress, now, isOwnOnly)),
    ...overdueVersions(state, now)
      .filter(({ version }) => !isOwnOnly || isHeldBackHere(state, version, now))
      .map(({ version, sinceMs, reason }): Problem => ({
        code: 'overdue',
        version,
        at: toIsoTime(sinceMs),
        cause: reason
      }))
  ]
  const shared = isOwnOnly ? [] : state.log.slice(Math.max(0, state.running - 1))
  return [
    ...problems.filter(each => each.cause !== undefined).map(each => toRecord(state, each)),
    ...shared.flatMap(({ version }) => troubleElsewhere(state, version, now))
  ]
}

/** Converts a problem of the core to a record for the status, with its message and its remedies. */
export function toRecord(state: Readonly<PeerState>, problem: Problem): ProblemRecord {
  const { code, version, endsByItself = false } = problem
  const { text, remedies } = adviceHere(state, problem)
  return { code, version, endsByItself, text, remedies }
}

/** Whether the cause of a wait lies at this peer, for example in its operator's policy. */
function isHeldBackHere(state: Readonly<PeerState>, version: number, now: Now): boolean {
  const progress = state.versions.get(version)
  const gate = progress && firstClosed(state, progress, now)
  return gate?.gate === 'schedule' && gate.cause.kind !== 'failures' && gate.cause.kind !== 'peers'
}

/** Reports each bundle whose download makes no progress, with the command that uploads it by hand. */
export function bundleProblems(
  state: Readonly<PeerState>,
  fetches: ReadonlyMap<string, FetchProgress>
): ProblemRecord[] {
  return [...state.bundles].flatMap(([bundle, { status, cause }]) => {
    const fetch = fetches.get(bundle)
    const isArriving = fetch !== undefined && fetch.done > 0 && fetch.reason === undefined
    const reason = fetch?.isStalled === true ? fetch.reason : wholeWords(cause)
    if (status !== 'fetching' || isArriving || reason === undefined) return []
    const missing = `Bundle ${bundle.slice(0, 12)}… is not here yet: ${toClause(reason)}.`
    const user = state.log.find(({ descriptor }) => bundlesOfVersion(descriptor).includes(bundle))
    if (user === undefined) return { code: 'download', text: missing }
    return toRecord(state, { code: 'download', version: user.version, cause: missing })
  })
}

/** Reports live peers that make no progress: those that this peer waits for, or else those with a local problem that their operator must fix. */
export function stuckPeerProblems(
  state: Readonly<PeerState>,
  now: Now,
  waits: readonly PeerWait[],
  cohorts: readonly Cohort[] = splitIntoCohorts(state, now)
): ProblemRecord[] {
  const stuck = stuckPeers(state, now, waits).map(({ version, peer }) => {
    const { reason } = state.roster.get(peer)?.announcement.versions.find(each => each.reason !== undefined) ?? {}
    return { version, peer, cause: reason }
  })
  const found = stuck.length > 0 ? stuck : findBlockedMembers(state, cohorts)
  return found.slice(0, 1).map(({ version, cause }) => {
    const code = found === stuck ? 'stuckElsewhere' : 'blockedElsewhere'
    const peers = found.flatMap(each => (each.version === version ? each.peer : []))
    return toRecord(state, { code, version, peers, cause: announcedClause(wholeWords(cause)) })
  })
}

/**
 * Returns the live members of this channel that a local problem blocks, such as a full disk, sorted by id. Returns none if they are fewer
 * than `noticeableShare` of the members.
 */
function findBlockedMembers(state: Readonly<PeerState>, cohorts: readonly Cohort[]) {
  const members = cohorts.filter(each => each.isAdmitted && each.isLive && isOfOwnChannel(state, each.announcement))
  const blocked = members.filter(each => findBlock(each.announcement) !== undefined).flatMap(each => each.entries)
  if (blocked.length < noticeableShare * countEntries(members)) return []
  return blocked.sort(byPeer).flatMap(each => findBlock(each.announcement) ?? [])
}

function findBlock({ peer, versions }: Announcement) {
  // Skip versions that wait at a gate. For those, the announced reason describes the gate, and not a local problem.
  const problems = versions.filter(each => each.wait === undefined).flatMap(announcedProblems)
  const problem = problems.find(each => isBlocking(each.code))
  return problem && { ...problem, peer }
}

/**
 * Reports a roll-out that has failed at other peers, or that an inconclusive result has paused. Every peer reports it, even one that has
 * committed the version.
 */
function troubleElsewhere(state: Readonly<PeerState>, version: number, now: Now): ProblemRecord[] {
  // Skip updates of Instar here, because the peers that wait for an update already report its failures.
  if (isOffPath(state, version) || updateAt(state.log, version) !== undefined) return []
  const failed = alarmingFailures(state, version, now)
  const inconclusive = haltOrForkOf(state, version) === undefined ? pausingPeers(state, version, now) : []
  return [failed, inconclusive].flatMap(peers =>
    firstOf(peers, 1).map(first => {
      const there = state.roster.get(first)?.announcement.versions.find(each => each.version === version)
      if (peers === inconclusive)
        return toRecord(state, { code: 'inconclusiveElsewhere', version, peers, cause: announcedClause(there?.doubt) })
      const code = there?.failsCalls === true ? 'failsCallsElsewhere' : 'failedElsewhere'
      const record = toRecord(state, { code, version, peers, cause: announcedClause(there?.reason) })
      const text = `${record.text} If the reports are false, ${revokeCommand(version, [...peers])} excludes all of them.`
      return record.remedies?.length === 0 ? record : { ...record, text }
    })
  )
}

/**
 * Removes backticks and sentence breaks from another peer's reason. Otherwise that peer could forge text that looks like this peer's own
 * advice and commands.
 */
function announcedClause(reason = 'no cause is known'): string {
  return toClause(reason).replaceAll('`', "'").replaceAll('. ', '; ')
}

/** Warns that a pending upgrade is near its deadline, and explains what will happen at the deadline (R16). */
function deadlineNear(state: Readonly<PeerState>, progress: VersionProgress, now: Now, isOwnOnly: boolean): Problem[] {
  const deadline = deadlineOf(state, progress, now)
  if (deadline === undefined) return []
  const { version, atMs, then, needsApproval } = deadline
  const leftMs = atMs - now.wallMs
  // After the deadline, `overdueVersions` reports the upgrade.
  if (leftMs <= 0 || leftMs > warningMs) return []
  const details = { version, at: toIsoTime(atMs), cause: then }
  if (needsApproval) return [{ code: 'due', ...details }]
  const { phase, readyMs = now.wallMs } = progress
  // Warn only after half of the time until the deadline has passed, so that a short deadline does not cause an immediate warning.
  if (phase !== 'waiting' || now.wallMs - readyMs < leftMs) return []
  const gate = firstClosed(state, progress, now)
  // The deadline overrides only the schedule, so warn only if the schedule would block the upgrade past the deadline.
  if (gate?.gate !== 'schedule' || (gate.cause.untilMs ?? Infinity) <= atMs) return []
  if (isOwnOnly && !isHeldBackHere(state, version, now)) return []
  return [{ code: 'deadlineNear', ...details, endsByItself: true }]
}

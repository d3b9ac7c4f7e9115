import {
  buildOperatorAdvice,
  compareByPeerId,
  findHaltOrFork,
  followsSameChannel,
  isLocalBlockerCode,
  isOffUpgradePath,
  listAnnouncedProblems,
  listInconclusivePeersCausingPause,
  listLocalProblems,
  listPeersWithAlarmingFailures,
  type Now,
  type PeerState,
  type Problem,
  selectWaitsForStuckPeers,
  type WaitForPeer
} from '@instar/core'
import {
  type Announcement,
  findInstarUpdate,
  fullTextOf,
  listVersionBundles,
  stripFullStop,
  takeFirst
} from '@instar/formats'
import type { BundleFetchProgress } from '@instar/network'
import { countCohortPeers, splitIntoCohorts, type PeerCohort } from './cohorts.js'
import { formatRevokeFailedPeersCommand, peerFractionWarningThreshold } from './silent-peers.js'
import type { ProblemRecord } from '../schema/problem.js'

/** Lists the problems that keep upgrades from progressing. With `isOwnOnly`, problems at other peers are left out. */
export function listRollOutProblems(state: Readonly<PeerState>, now: Now, { isOwnOnly = false } = {}): ProblemRecord[] {
  const problems = listLocalProblems(state, now, isOwnOnly)
  const shared = isOwnOnly ? [] : state.log.slice(Math.max(0, state.running - 1))
  return [
    ...problems.filter(each => each.cause !== undefined).map(each => toProblemRecord(state, each)),
    ...shared.flatMap(({ version }) => listRemoteFailureProblems(state, version, now))
  ]
}

/** Converts a problem of the core to a record for the status, with its message and its remedies. */
export function toProblemRecord(state: Readonly<PeerState>, problem: Problem): ProblemRecord {
  const { code, version, endsByItself = false } = problem
  const { text, remedies } = buildOperatorAdvice(state, problem)
  return { code, version, endsByItself, text, remedies }
}

/** Reports each bundle whose download makes no progress, with the command that uploads it by hand. */
export function listBundleDownloadProblems(
  state: Readonly<PeerState>,
  fetches: ReadonlyMap<string, BundleFetchProgress>
): ProblemRecord[] {
  return [...state.bundles].flatMap(([bundle, { status, cause }]) => {
    const fetch = fetches.get(bundle)
    const isArriving = fetch !== undefined && fetch.done > 0 && fetch.reason === undefined
    const reason = fetch?.isStalled === true ? fetch.reason : fullTextOf(cause)
    if (status !== 'fetching' || isArriving || reason === undefined) return []
    const missing = `Bundle ${bundle.slice(0, 12)}… is not here yet: ${stripFullStop(reason)}.`
    const user = state.log.find(({ descriptor }) => listVersionBundles(descriptor).includes(bundle))
    if (user === undefined) return { code: 'download', text: missing }
    return toProblemRecord(state, { code: 'download', version: user.version, cause: missing })
  })
}

/**
 * Reports live peers that make no progress. If this peer is waiting for stuck peers, it reports those. Otherwise it reports the peers that
 * have a local problem which their operator must fix.
 */
export function listStuckPeerProblems(
  state: Readonly<PeerState>,
  now: Now,
  waits: readonly WaitForPeer[],
  cohorts: readonly PeerCohort[] = splitIntoCohorts(state, now)
): ProblemRecord[] {
  const stuck = selectWaitsForStuckPeers(state, now, waits).map(({ version, peer }) => {
    const { reason } = state.roster.get(peer)?.announcement.versions.find(each => each.reason !== undefined) ?? {}
    return { version, peer, cause: reason }
  })
  const found = stuck.length > 0 ? stuck : findBlockedMembers(state, cohorts)
  return found.slice(0, 1).map(({ version, cause }) => {
    const code = found === stuck ? 'stuckElsewhere' : 'blockedElsewhere'
    const peers = found.flatMap(each => (each.version === version ? each.peer : []))
    return toProblemRecord(state, { code, version, peers, cause: sanitiseAnnouncedReason(fullTextOf(cause)) })
  })
}

/**
 * Returns the live members in this peer's channel that cannot upgrade because of a local problem, such as a full disk. They are sorted by
 * id. The list is empty if they make up less than the fraction `peerFractionWarningThreshold` of the channel's live members.
 */
function findBlockedMembers(state: Readonly<PeerState>, cohorts: readonly PeerCohort[]) {
  const members = cohorts.filter(each => each.isAdmitted && each.isLive && followsSameChannel(state, each.announcement))
  const blocked = members
    .filter(each => findAnnouncedBlocker(each.announcement) !== undefined)
    .flatMap(each => each.entries)
  if (blocked.length < peerFractionWarningThreshold * countCohortPeers(members)) return []
  return blocked.sort(compareByPeerId).flatMap(each => findAnnouncedBlocker(each.announcement) ?? [])
}

function findAnnouncedBlocker({ peer, versions }: Announcement) {
  // Skip versions that wait at a gate. Instar 0.5.0 can announce a local problem for them, together with the reason of that gate.
  const problems = versions.filter(each => each.wait === undefined).flatMap(listAnnouncedProblems)
  const problem = problems.find(each => isLocalBlockerCode(each.code))
  return problem && { ...problem, peer }
}

/**
 * Reports a roll-out that has failed at other peers. Also reports a roll-out that is paused because a test at another peer neither passed
 * nor failed. Every peer reports these problems, even a peer that has committed the version.
 */
function listRemoteFailureProblems(state: Readonly<PeerState>, version: number, now: Now): ProblemRecord[] {
  // Skip updates of Instar here, to avoid a duplicate report. A peer that is waiting to install an update already reports that update's
  // failures at other peers.
  if (isOffUpgradePath(state, version) || findInstarUpdate(state.log, version) !== undefined) return []
  const failed = listPeersWithAlarmingFailures(state, version, now)
  const inconclusive =
    findHaltOrFork(state, version) === undefined ? listInconclusivePeersCausingPause(state, version, now) : []
  return [failed, inconclusive].flatMap(peers =>
    takeFirst(peers, 1).map(first => {
      const there = state.roster.get(first)?.announcement.versions.find(each => each.version === version)
      if (peers === inconclusive)
        return toProblemRecord(state, {
          code: 'inconclusiveElsewhere',
          version,
          peers,
          cause: sanitiseAnnouncedReason(there?.doubt)
        })
      const code = there?.failsCalls === true ? 'failsCallsElsewhere' : 'failedElsewhere'
      const record = toProblemRecord(state, { code, version, peers, cause: sanitiseAnnouncedReason(there?.reason) })
      const text = `${record.text} If the reports are false, ${formatRevokeFailedPeersCommand(version, [...peers])} excludes all of them.`
      return record.remedies?.length === 0 ? record : { ...record, text }
    })
  )
}

/**
 * Removes backticks and sentence breaks from another peer's reason. Otherwise that peer could forge text that looks like this peer's own
 * advice and commands.
 */
function sanitiseAnnouncedReason(reason = 'no cause is known'): string {
  return stripFullStop(reason).replaceAll('`', "'").replaceAll('. ', '; ')
}

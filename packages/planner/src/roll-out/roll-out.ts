import {
  describeRemoteProblem,
  hasService,
  isInconclusiveCode,
  listAnnouncedProblems,
  type Problem
} from '@instar/core'
import {
  channelOf,
  findClassLineage,
  findInstarUpdate,
  isRevertHalt,
  lacksUpgradePathInChannel,
  isRepairUnreachable,
  listChannelUpgradePath,
  newestVersionInChannel,
  stableChannel,
  takesPartInRollOut,
  type VersionLog
} from '@instar/formats'
import type { NeighbourStatus, PeerStatus } from '@instar/node/control'

// These functions derive from a peer's status how far the published versions have rolled out, and what that means for the next version.

/** The progress of one peer, in the form in which peers announce it. */
export type PeerProgress = Omit<NeighbourStatus, 'lastHeardMs' | 'connected' | 'admitted'> & {
  readonly lastHeardMs?: number
}

/**
 * Whether the local peer is a member that runs a service. This is not always so, because an author may publish through a temporary peer or
 * through a member without a service.
 */
export function isLocalPeerMemberWithService(status: PeerStatus): boolean {
  return status.joined && hasService(status)
}

/** Returns the members that take part in the roll-outs of the service. */
export function listServiceMembers(status: PeerStatus): readonly PeerProgress[] {
  return listAllMembers(status).filter(hasService)
}

/**
 * Returns all members, with or without a service, including the local peer if it has joined. Announcements of peers that are not admitted
 * are ignored (R21).
 */
export function listAllMembers(status: PeerStatus): readonly PeerProgress[] {
  const running = status.running.version
  const { crashLoop } = status.host
  const versions = status.versions.flatMap((each): PeerProgress['versions'] => {
    const { version, phase, trial, isExcused } = each
    const failure = trial?.failure ?? (phase === 'committed' && version === running ? crashLoop : undefined)
    if (failure !== undefined) return [{ version, phase, reason: failure, hasFailed: true, isExcused }]
    return phase === 'committed' ? [] : [each]
  })
  const bad = status.failsCalls
  const isExcused = status.versions.find(each => each.version === bad?.version)?.isExcused
  if (bad !== undefined && !versions.some(each => each.version === bad.version))
    versions.unshift({
      version: bad.version,
      phase: 'committed',
      reason: bad.cause,
      hasFailed: true,
      failsCalls: true,
      isExcused
    })
  const self = { ...status, running, versions, reachable: true }
  return [...(status.joined ? [self] : []), ...status.peers.filter(each => each.admitted)]
}

/** Like {@link listServiceMembers}, but without silent peers. */
export function listLiveServiceMembers(status: PeerStatus): readonly PeerProgress[] {
  return listServiceMembers(status).filter(each => each.reachable)
}

/** Returns the live peers that will install a version. These peers follow one of the version's channels, and have an upgrade path to the version. */
export function listLiveRollOutParticipants(
  log: VersionLog,
  status: PeerStatus,
  version: number
): readonly PeerProgress[] {
  return listLiveServiceMembers(status).filter(each => takesPartInRollOut(log, each, version))
}

/** Returns the problems that a peer announces for a version. */
export function listVersionProblemsAtPeer({ versions }: PeerProgress, version: number): Problem[] {
  return versions.filter(each => each.version === version).flatMap(listAnnouncedProblems)
}

/** Describes how a version has failed at a peer, or returns undefined. */
export function describeVersionFailureAtPeer(at: PeerProgress, version: number): string | undefined {
  const failure = listVersionProblemsAtPeer(at, version).find(each => each.code === 'failed')
  return failure && describeRemoteProblem(failure, at.peer)
}

/** Describes why a version is inconclusive at a peer, or returns undefined. */
export function describeInconclusiveResultAtPeer(at: PeerProgress, version: number): string | undefined {
  const inconclusive = listVersionProblemsAtPeer(at, version).find(each => isInconclusiveCode(each.code))
  return inconclusive && describeRemoteProblem(inconclusive, at.peer)
}

/**
 * Whether a peer cannot install `version` until its operator approves. The pending approval may be for `version` itself or for an earlier
 * version that must be installed first. Only peers with the policy `ask` wait for approval.
 */
export function isAwaitingOperatorApproval(
  log: VersionLog,
  { asks, versions }: PeerProgress,
  version: number
): boolean {
  const isOnTheWay = (other: number): boolean =>
    other === version ||
    (other < version && (findInstarUpdate(log, version) ?? findInstarUpdate(log, other)) === undefined)
  return asks === true && versions.some(each => each.code === 'approval' && isOnTheWay(each.version))
}

/** Whether a peer is rolling back, and no attempt at this rollback has failed so far. */
export function isPeerRollingBack({ versions }: PeerProgress): boolean {
  return versions.some(each => each.phase === 'rollingBack' && each.code !== 'rollbackFailed')
}

/** Describes the halt of a version, or returns undefined. */
export function describeVersionHalt({ trust }: PeerStatus, version: number): string | undefined {
  const halt = trust.halts.find(each => each.version === version)
  return halt && `Version ${version} is halted: ${halt.reason}`
}

/** Returns the newest version of the service that is not above `version`. Versions that only update Instar itself are skipped. */
export function findLastServiceVersionUpTo(log: VersionLog, version: number): number {
  return findInstarUpdate(log, version) === undefined ? version : findLastServiceVersionUpTo(log, version - 1)
}

/** Whether `instar revert` has halted a version. */
export function isReverted({ trust }: PeerStatus, version: number): boolean {
  return trust.halts.some(each => each.version === version && isRevertHalt(each))
}

/** Describes how a version has failed or is inconclusive at a peer, or returns undefined. */
export function describeFailedOrInconclusiveResult(peer: PeerProgress, version: number): string | undefined {
  return describeVersionFailureAtPeer(peer, version) ?? describeInconclusiveResultAtPeer(peer, version)
}

/** A version that is halted, has failed or is inconclusive. `cause` is a sentence without a full stop. */
export interface BadVersion {
  readonly version: number
  readonly channel: string
  readonly cause: string
  /**
   * Whether the authors have run `instar resume` since the version last failed or was inconclusive. If so, a new release does not supersede
   * the version by default.
   */
  readonly isResumed: boolean
}

/**
 * Returns the halted, failed and inconclusive versions on the upgrade path of a channel, lowest first. A version is left out once the local
 * peer has committed a later version.
 */
export function listBadVersions(log: VersionLog, status: PeerStatus, channel = stableChannel): readonly BadVersion[] {
  const members = listServiceMembers(status).filter(
    each => channelOf(each) === channel && !lacksUpgradePathInChannel(log, each)
  )
  const live = members.filter(each => each.reachable)
  const newest = newestVersionInChannel(log, channel) ?? 1
  // A peer may report a start failure for an older, committed version, although a later version is the cause. Ignore such a failure if all
  // live peers have committed the older version.
  const isPassed = (version: number): boolean =>
    version < findLastServiceVersionUpTo(log, newest) && live.every(each => each.floor >= version)
  // Count the failures of unreachable peers too, because the version may be the reason why they are unreachable. Do not count calls that
  // fail after the commit, because any caller can provoke such failures.
  const peers = members.map(peer => ({
    ...peer,
    versions: peer.versions.filter(each => !each.failsCalls && !(each.phase === 'committed' && isPassed(each.version)))
  }))
  const unresumed = peers.map(peer => ({ ...peer, versions: peer.versions.filter(each => each.isExcused !== true) }))
  const highest = peers.reduce(
    (high, each) => Math.max(high, each.floor),
    peers.length === 0 && channel !== stableChannel ? newest : 0
  )
  const floor = members.find(each => each.peer === status.peer)?.floor ?? highest
  return listChannelUpgradePath(log, channel).flatMap(version => {
    if (version < Math.max(2, findLastServiceVersionUpTo(log, floor)) || findInstarUpdate(log, version) !== undefined)
      return []
    const findProblemAmong = (some: readonly PeerProgress[]) =>
      [describeVersionFailureAtPeer, describeInconclusiveResultAtPeer]
        .flatMap(at => some.map(each => at(each, version)))
        .find(Boolean)
    const open = describeVersionHalt(status, version) ?? findProblemAmong(unresumed)
    const cause = open ?? findProblemAmong(peers)
    return cause === undefined ? [] : [{ version, channel, cause, isResumed: open === undefined }]
  })
}

/** Returns the newest version of the stable channel that `instar revert` has not taken back. */
export function findNewestStableVersion(log: VersionLog, status: PeerStatus): number {
  const reverted = listBadVersions(log, status).find(each => isReverted(status, each.version))?.version ?? Infinity
  return listChannelUpgradePath(log, stableChannel).findLast(each => each < reverted) ?? 1
}

/** Whether a peer cannot install `version`, because that version has no upgrade from the class and version that the peer runs. */
export function lacksUpgradeFromPeerVersion(log: VersionLog, peer: PeerProgress, version: number): boolean {
  const lineage = findClassLineage(log, peer.class, peer.running)
  return lineage !== undefined && isRepairUnreachable(log, lineage, peer.running, version)
}

import {
  entryOf,
  findLineage,
  InstarError,
  lacksUpgrade,
  reportsFailure,
  supersederOf,
  type VersionLog
} from '@instar/core'
import type { NeighbourStatus, PeerStatus } from '@instar/node/control'
import { shortPeer } from '../output/peer-name.js'

// These functions read from a peer's status how far the published versions have come, and what that means for the next version.

/** The progress of one peer, in the form in which peers announce it. */
export type PeerProgress = Pick<
  NeighbourStatus,
  'peer' | 'class' | 'running' | 'floor' | 'served' | 'versions' | 'reachable'
>

/** Returns the local peer and all admitted peers. Announcements of other peers do not count (R21). */
export function admittedPeersOf(status: PeerStatus): readonly PeerProgress[] {
  const running = status.running.version
  const { crashLoop } = status.host
  const versions = status.versions.flatMap(({ version, phase, reason, trial }): PeerProgress['versions'] => {
    if (trial?.failure !== undefined) return [{ version, phase, reason: trial.failure, hasFailed: true }]
    if (phase !== 'committed') return [{ version, phase, reason }]
    return version === running && crashLoop !== undefined
      ? [{ version, phase, reason: crashLoop, hasFailed: true }]
      : []
  })
  const self = { ...status, running, versions, reachable: true }
  return [...(status.joined ? [self] : []), ...status.peers.filter(each => each.admitted)]
}

/** Like {@link admittedPeersOf}, but without silent peers. */
export function livePeersOf(status: PeerStatus): readonly PeerProgress[] {
  return admittedPeersOf(status).filter(each => each.reachable)
}

/** Describes how a version has failed at a peer, or returns undefined. */
export function failureAt({ peer, versions }: PeerProgress, version: number): string | undefined {
  const failed = versions.find(each => each.version === version && reportsFailure(each))
  if (failed === undefined) return undefined
  return `Version ${version} failed at peer ${shortPeer(peer)}: ${(failed.reason ?? failed.phase).replace(/\.$/, '')}`
}

/** Whether a peer is rolling back, and no attempt has failed so far. */
export function isRollingBack({ versions }: PeerProgress): boolean {
  return versions.some(({ phase, reason = '' }) => phase === 'rollingBack' && !reason.includes('the rollback failed'))
}

/** Describes the halt of a version, or returns undefined. */
export function haltOf({ trust }: PeerStatus, version: number): string | undefined {
  const halt = trust.halts.find(each => each.version === version)
  return halt && `Version ${version} is halted: ${halt.reason}`
}

/** A version that is halted or has failed. `cause` is a sentence without a full stop. */
export interface BadVersion {
  readonly version: number
  readonly cause: string
}

/** Returns the bad versions that no version supersedes, lowest first. A version no longer counts once the local peer is past it. */
export function badVersionsOf(log: VersionLog, status: PeerStatus): readonly BadVersion[] {
  // A failure still counts if its peer has gone silent, because the version may be the cause.
  const peers = admittedPeersOf(status)
  return log.slice(Math.max(1, status.floor - 1)).flatMap(({ version }) => {
    const cause = haltOf(status, version) ?? peers.map(each => failureAt(each, version)).find(Boolean)
    return cause === undefined || supersederOf(log, version) !== undefined ? [] : [{ version, cause }]
  })
}

/** Whether the last version of the log has no upgrade for this peer. */
export function isWithoutUpgrade(log: VersionLog, peer: PeerProgress): boolean {
  const lineage = findLineage(log, peer.class, peer.running)
  return lineage !== undefined && lacksUpgrade(log, lineage, peer.running, log.length)
}

/**
 * Checks that nothing known keeps the live peers from installing a new version.
 *
 * @param log all versions, with the new one as the last
 * @throws InstarError BadInput
 */
export function assertNotBlocked(log: VersionLog, status: PeerStatus): void {
  const { version: next, supersedes, reverts } = entryOf(log, log.length).descriptor
  const peers = livePeersOf(status)
  for (const { version, cause } of badVersionsOf(log, status).filter(each => each.version < next)) {
    const behind = peers.filter(each => each.floor < version)
    // The authors may go on without the peers that have failed, once all other peers have committed.
    if (behind.length < peers.length && behind.every(each => failureAt(each, version) !== undefined)) continue
    throw new InstarError(
      'BadInput',
      `${cause}. Version ${next} would wait behind it: build again with --supersedes ${version}, or first finish the roll-out with instar resume ${version}.`
    )
  }
  const left = reverts ? undefined : peers.find(each => isWithoutUpgrade(log, each))
  if (left === undefined) return
  const before = next - supersedes.length - 1
  throw new InstarError(
    'BadInput',
    `Peer ${shortPeer(left.peer)} runs ${left.class} at version ${left.running}, whose state may have another layout than at version ${before}. Add --from ${left.running}=<module or folder> with code that reads or converts that state. If your code already expects that state, add --from ${before}=<module> instead.`
  )
}

import { reportsFailure } from '../announcement/announcement.js'
import { defined } from '../primitives/defined.js'
import type { PastFailure } from '../phase.js'
import type { PeerState } from '../state/state.js'
import { upgradeAt } from '../version-log/version-log.js'
import type { CountedPeer } from '../roster/counted-peer.js'
import { announcedProgress } from '../roster/entry.js'
import { byId, type RosterQuery } from '../roster/tally.js'

/** Says which reported failures of one version count. The health gate, the schedules and the status all use it. */
export interface Failures {
  /** Changes whenever the answers can change. Use it as the `parameter` of a roster query. */
  readonly parameter: unknown
  /** Whether the peer reports a failure that counts. */
  readonly hasFailed: (peer: CountedPeer) => boolean
  /** Whether the peer reports a failure, but a resume has taken the peer out of the count. */
  readonly isExcused: (peer: CountedPeer) => boolean
}

export function failuresOf({ log, resumedHere }: Readonly<PeerState>, version: number): Failures {
  const resumed = resumedHere.get(version)
  const order = resumed?.isByOperator === false ? resumed.order : undefined
  const reportOf = ({ entry, announcement, objectsAs }: CountedPeer) => {
    const progress = announcedProgress(announcement, version)
    if (progress === undefined || !reportsFailure(progress)) return 'none'
    // A version has no code that could fail at a class that it does not change.
    if (objectsAs === undefined || upgradeAt(log, objectsAs, version) === undefined) return 'none'
    if (progress.isExcused === true) return 'excused'
    // A peer that was offline learns of a resume late, possibly after the failures that have followed that resume.
    if (resumed === undefined || (order !== undefined && progress.afterResume === order)) return 'failed'
    return (entry.troubleMonoMs.get(version) ?? Infinity) > resumed.monoMs ? 'failed' : 'excused'
  }
  return {
    parameter: resumed,
    hasFailed: peer => reportOf(peer) === 'failed',
    isExcused: peer => reportOf(peer) === 'excused'
  }
}

/** Selects the peers at which a version has failed, by class. */
export function whoFailed(state: Readonly<PeerState>, version: number): RosterQuery<string> {
  const { parameter, hasFailed } = failuresOf(state, version)
  return {
    name: 'failed',
    version,
    parameter,
    keyOf: peer => (hasFailed(peer) ? peer.objectsIn : undefined),
    listing: byId
  }
}

/** Returns the fields by which other peers know whether a resume order covers a failure at this peer. */
export function resumeMarksOf({ resumedHere }: PeerState, version: number): Omit<PastFailure, 'phase'> {
  const { order, isExcused } = resumedHere.get(version) ?? {}
  return defined({ afterResume: order, isExcused: isExcused === true || undefined })
}

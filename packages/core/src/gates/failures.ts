import { reportsFailure, reportsTrouble } from '../announcement/announcement.js'
import { defined } from '../primitives/defined.js'
import type { PastFailure } from '../phase.js'
import type { PeerState } from '../state/state.js'
import { updateAt } from '../version-log/version-log.js'
import { classKey, type CountedPeer } from '../roster/counted-peer.js'
import type { InconclusiveTrial } from '../health/inconclusive.js'
import type { Now } from '../now.js'
import type { Sequence, SortedList } from '../roster/sorted-list.js'
import { countInRollOut, ownClassKey } from './count.js'
import { announcedProgress, announcesSkip } from '../roster/entry.js'
import { byId, type RosterQuery } from '../roster/tally.js'
import { termsAt } from '../state/terms.js'

/** Says which reported failures and inconclusive results of one version count. The health gate, the schedules and the status all use it. */
export interface Failures {
  /** Changes whenever the answers can change. Use it as the `parameter` of a roster query. */
  readonly parameter: unknown
  /** Whether the peer reports a failure that counts. */
  readonly hasFailed: (peer: CountedPeer) => boolean
  /** Whether the peer is live, and reports an inconclusive trial that counts. */
  readonly isInconclusive: (peer: CountedPeer) => boolean
  /** Whether the peer reports a failure or an inconclusive result, but a resume has taken the peer out of the count. */
  readonly isExcused: (peer: CountedPeer) => boolean
}

export function failuresOf({ log, resumedHere }: Readonly<PeerState>, version: number): Failures {
  const resumed = resumedHere.get(version)
  const order = resumed?.isByOperator === false ? resumed.order : undefined
  const reportOf = ({ entry, announcement, objectsAs }: CountedPeer) => {
    const progress = announcedProgress(announcement, version)
    if (progress === undefined || !reportsTrouble(progress)) return 'none'
    // A version has no code that could fail at a class that it does not change.
    if (termsAt(log, objectsAs, version) === undefined) return 'none'
    // The resume will also reach a peer that has caught the version. That peer then upgrades, so it must stay in its wave.
    if (progress.isCaught === true) return resumed?.order === undefined ? 'inconclusive' : 'none'
    if (progress.isExcused === true) return 'excused'
    const report = reportsFailure(progress) ? 'failed' : 'inconclusive'
    // An operator's resume does not end the wait for an inconclusive result, because only the authors can (promise E).
    if (report === 'inconclusive' && resumed?.isByOperator === true && progress.afterResume === resumed.order)
      return report
    // A peer that was offline learns of a resume late, possibly after the failures that have followed that resume.
    if (resumed === undefined || (order !== undefined && progress.afterResume === order)) return report
    return (entry.troubleMonoMs.get(version) ?? Infinity) > resumed.monoMs ? report : 'excused'
  }
  return {
    parameter: resumed,
    hasFailed: peer => reportOf(peer) === 'failed',
    isInconclusive: peer => peer.isReachable && reportOf(peer) === 'inconclusive',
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

/** Returns the live peers whose trial of a version is inconclusive, by class. It omits a class in which a peer has passed with real calls. */
export function inconclusivePeers(
  state: Readonly<PeerState>,
  version: number,
  now: Now
): Map<string, SortedList<string>> {
  const { parameter, isInconclusive, hasFailed } = failuresOf(state, version)
  const select = (name: string, matches: (peer: CountedPeer) => boolean) =>
    countInRollOut(state, now, {
      name,
      version,
      parameter,
      keyOf: peer => (matches(peer) ? peer.objectsIn : undefined),
      listing: byId
    })
  const inconclusive = new Map(select('inconclusive', isInconclusive))
  // No peer announces whether calls have tested an update of Instar.
  if (inconclusive.size === 0 || updateAt(state.log, version) !== undefined) return inconclusive
  const passed = select(
    'tested',
    peer =>
      Math.min(peer.announcement.tested ?? 0, peer.committed) >= version &&
      !hasFailed(peer) &&
      !announcesSkip(peer.announcement, version)
  )
  for (const key of passed.keys()) inconclusive.delete(key)
  if (state.lineage !== undefined && (state.tested ?? 0) >= version) inconclusive.delete(classKey(state.lineage))
  return inconclusive
}

/** Returns the peers of this peer's class whose inconclusive trial holds the later waves. */
export function inconclusiveInOwnClass(state: Readonly<PeerState>, version: number, now: Now): Sequence<string> {
  return inconclusivePeers(state, version, now).get(ownClassKey(state, version) ?? '') ?? []
}

/** Returns the fields by which other peers know whether a resume order covers a failure at this peer, or else this `doubt`. */
export function resumeMarksOf(
  { resumedHere }: PeerState,
  version: number,
  doubt?: InconclusiveTrial
): Omit<PastFailure, 'phase'> {
  const { order, isExcused } = resumedHere.get(version) ?? {}
  return defined({ afterResume: order, isExcused: isExcused === true || doubt?.isExcused })
}

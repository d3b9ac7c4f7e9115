import { isProvisionalRevision } from '../call/call-error.js'
import { chainIdPrefix, classAt } from '../version-log/version-log.js'
import { divergedAt, isSkipped } from '../state/history.js'
import { isLeftOut } from './probation.js'
import { keptOutReason } from '../state/stop.js'
import { comparePhases, isFailurePhase, occupiesLimit } from '../phase.js'
import { newestKnown, type PeerState } from '../state/state.js'
import { defined } from '../primitives/defined.js'
import { ownWords } from '../reason.js'
import { isOfOtherChannel, isSkippedHere, supersederHere } from '../state/upgrade-path.js'
import { contractIdAt } from '../version-log/same-contract.js'

/** How the peer handles calls at one version (R2, R3). */
export interface VersionRoute {
  readonly version: number
  readonly chainId: string
  readonly className: string
  readonly state: 'served' | 'notYet' | 'retired' | 'superseded' | 'forked' | 'halted'
  /** The contract revision with which this peer serves the calls. Set only if the version is `served`. */
  readonly revision?: number
  /**
   * Set if other code may serve this version soon. The peer is then switching, is on trial, runs superseded code, or has not upgraded to
   * this contract yet.
   */
  readonly isProvisional?: true
  /** The version that superseded this one. Only with `superseded`. */
  readonly by?: number
  /** Why the version is halted or retired. Callers get this text, so it must not quote the service's output. */
  readonly cause?: string
}

/** The routing table of a peer: how it handles calls at each version. */
export interface Routes {
  /** One entry for each trusted version of this class, ascending. */
  readonly entries: readonly VersionRoute[]
  readonly served: readonly [low: number, high: number] | undefined
  readonly newest: number
  /**
   * The peer refuses calls to this version and later ones. The peer committed the version, but the root key holders later rejected it (§6).
   */
  readonly divergedAt?: number
}

/** The lowest and highest version whose calls this peer serves. */
export function servedRange(state: PeerState): readonly [number, number] | undefined {
  const { goal } = state.host
  if (goal === undefined) return undefined
  let high = state.running
  for (let version = high + 1; version <= goal.high; version++) {
    const progress = state.versions.get(version)
    const phase = progress?.phase
    if (phase === 'superseded') continue
    // Calls to a new version get the error `NotYet` until the version reaches the phase `introduced` (§2d).
    if (progress === undefined || phase === undefined || comparePhases(phase, 'introduced') < 0) break
    // Stop accepting calls to a failed or stopped version at once, even if the host process still has its code loaded.
    if (isFailurePhase(phase) || phase === 'halted' || phase === 'forked' || isLeftOut(progress)) break
    high = version
  }
  const low = Math.max(state.lowest, goal.low)
  high = Math.min(high, (divergedAt(state) ?? Infinity) - 1)
  return low <= high ? [low, high] : undefined
}

/** Creates the routing table for calls. Runs after each step that changed the state. */
export function routesOf(state: PeerState): Routes {
  const { lineage, log } = state
  const served = servedRange(state)
  const newest = newestKnown(state)
  const diverged = divergedAt(state)
  if (lineage === undefined) return { entries: [], served: undefined, newest }
  // Superseded code counts as provisional. It may never have passed a trial: a repair can end that trial, and then be rolled back.
  const awaitsRepair =
    state.running < log.length &&
    (supersederHere(state, classAt(log, lineage, state.running).codeVersion) ?? 0) > state.running
  const isChanging = awaitsRepair || [...state.versions.values()].some(({ phase }) => occupiesLimit(phase))
  const entries = log
    .filter(({ version }) => version >= lineage.since)
    .map(({ version }): VersionRoute => {
      const at = classAt(log, lineage, version)
      const base = { version, chainId: chainIdPrefix(log, version) ?? '', className: at.className }
      const phase = state.versions.get(version)?.phase
      if (version > state.running && phase === 'forked') return { ...base, state: 'forked' }
      // A caller may have got its version from a peer of another channel. If the contract is the same, the running version serves the call.
      if (
        isOfOtherChannel(state, version) &&
        contractIdAt(log, lineage, version) === contractIdAt(log, lineage, state.running)
      ) {
        if (served === undefined) return { ...base, state: 'notYet' }
        const { revision } = classAt(log, lineage, state.running)
        return { ...base, state: 'served', revision, ...(isChanging && { isProvisional: true }) }
      }
      if ((phase === 'superseded' && !isSkippedHere(state, version)) || isSkipped(state, version)) {
        const by = supersederHere(state, version)
        return { ...base, state: 'superseded', ...defined({ by }) }
      }
      if (version > state.running && phase === 'halted') {
        const reason = keptOutReason(state, version) ?? state.halted.get(version)?.reason
        return { ...base, state: 'halted', ...defined({ cause: reason }) }
      }
      if (served === undefined || version > served[1])
        return { ...base, state: version < state.lowest ? 'retired' : 'notYet' }
      if (version < served[0]) {
        const cause = ownWords(state.versions.get(version)?.cause)
        return { ...base, state: 'retired', ...defined({ cause }) }
      }
      const isProvisional =
        isProvisionalRevision(at.revision, classAt(log, lineage, state.running).revision, isChanging) || undefined
      return { ...base, state: 'served', revision: at.revision, ...defined({ isProvisional }) }
    })
  return { entries, served, newest, ...defined({ divergedAt: diverged }) }
}

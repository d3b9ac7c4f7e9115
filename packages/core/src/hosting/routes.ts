import {
  chainIdPrefixOf,
  classAtVersion,
  type ClassLineage,
  comparePhases,
  findContractIdAtVersion,
  hasContractOfSupersededVersion,
  isFailurePhase,
  isRevisionServedByTemporaryCode,
  isSwitchingOrOnTrial,
  omitUndefined,
  publicTextOf,
  type VersionLog
} from '@instar/formats'
import { findDivergedVersion, wasVersionSkipped } from '../state/history.js'
import { isSimulationUnloaded } from './probation.js'
import { findReasonNotToLoadCode } from '../state/stop.js'
import { newestKnownVersion, type PeerState } from '../state/state.js'
import {
  findSupersedingVersionInOwnChannel,
  isVersionOfOtherChannel,
  isVersionSkippedByThisPeer
} from '../state/upgrade-path.js'

/** How the peer handles calls at one version (R2, R3). */
export interface VersionRoute {
  readonly version: number
  readonly chainId: string
  readonly className: string
  readonly state: 'served' | 'notYet' | 'retired' | 'superseded' | 'forked' | 'halted'
  /** Identifies the contract with which this peer serves the calls, by the version that introduced that contract. Set only if `state` is `served`. */
  readonly revision?: number
  /**
   * Set if different code may soon serve this version. That is so in each of these cases:
   *
   * - The peer is switching versions, or is on trial.
   * - The peer runs superseded code.
   * - The peer has not yet upgraded to this version's contract.
   */
  readonly isProvisional?: true
  /** Set if this version is superseded, but another version has its contract. That version serves the calls, and they count as its calls. */
  readonly servedAs?: number
  /** The version that superseded this one. Set only if `state` is `superseded`. */
  readonly by?: number
  /** Why the version is halted, retired or not served yet. Callers get this text, so it must not quote the service's output. */
  readonly cause?: string
}

/** The routing table of a peer: how it handles calls at each version. */
export interface RoutingTable {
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
export function servedVersionRange(state: PeerState): readonly [number, number] | undefined {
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
    if (isFailurePhase(phase) || phase === 'halted' || phase === 'forked' || isSimulationUnloaded(progress)) break
    high = version
  }
  const low = Math.max(state.lowest, goal.low)
  high = Math.min(high, (findDivergedVersion(state) ?? Infinity) - 1)
  return low <= high ? [low, high] : undefined
}

/** Creates the routing table for calls. Runs after each step that changed the state. */
export function buildRoutingTable(state: PeerState): RoutingTable {
  const { lineage, log } = state
  const served = servedVersionRange(state)
  const newest = newestKnownVersion(state)
  const diverged = findDivergedVersion(state)
  if (lineage === undefined) return { entries: [], served: undefined, newest }
  // If the running code is superseded, mark its responses as provisional, because that code may never have passed a trial. This happens if
  // a repair ends the trial early, and the repair is then rolled back.
  const awaitsRepair =
    state.running < log.length &&
    (findSupersedingVersionInOwnChannel(state, classAtVersion(log, lineage, state.running).codeVersion) ?? 0) >
      state.running
  const isChanging = awaitsRepair || [...state.versions.values()].some(({ phase }) => isSwitchingOrOnTrial(phase))
  const entries = log
    .filter(({ version }) => version >= lineage.since)
    .map(({ version }): VersionRoute => {
      const at = classAtVersion(log, lineage, version)
      const base = { version, chainId: chainIdPrefixOf(log, version) ?? '', className: at.className }
      const phase = state.versions.get(version)?.phase
      if (version > state.running && phase === 'forked') return { ...base, state: 'forked' }
      // The version belongs to another channel, so the caller may have learnt its number from a peer of that channel. Serve the call with
      // the running version, provided that both versions have the same contract.
      if (
        isVersionOfOtherChannel(state, version) &&
        findContractIdAtVersion(log, lineage, version) === findContractIdAtVersion(log, lineage, state.running)
      ) {
        if (served === undefined) return { ...base, state: 'notYet' }
        const { revision } = classAtVersion(log, lineage, state.running)
        return { ...base, state: 'served', revision, ...(isChanging && { isProvisional: true }) }
      }
      if (
        (phase === 'superseded' && !isVersionSkippedByThisPeer(state, version)) ||
        wasVersionSkipped(state, version)
      ) {
        const by = findSupersedingVersionInOwnChannel(state, version)
        return { ...base, state: 'superseded', ...omitUndefined({ by }) }
      }
      if (version > state.running && phase === 'halted') {
        const restriction = findReasonNotToLoadCode(state, version)
        if (restriction !== undefined) return { ...base, state: 'notYet', cause: restriction }
        return { ...base, state: 'halted', ...omitUndefined({ cause: state.halted.get(version)?.reason }) }
      }
      if (served === undefined || version > served[1])
        return { ...base, state: version < state.lowest ? 'retired' : 'notYet' }
      if (version < served[0]) {
        const cause = publicTextOf(state.versions.get(version)?.cause)
        return { ...base, state: 'retired', ...omitUndefined({ cause }) }
      }
      const isProvisional =
        isRevisionServedByTemporaryCode(
          at.revision,
          classAtVersion(log, lineage, state.running).revision,
          isChanging
        ) || undefined
      return { ...base, state: 'served', revision: at.revision, ...omitUndefined({ isProvisional }) }
    })
  return {
    entries: entries.map(each => (each.state === 'superseded' ? redirectRoute(each, entries, log, lineage) : each)),
    served,
    newest,
    ...omitUndefined({ divergedAt: diverged })
  }
}

/**
 * Routes the calls of a superseded version like those of the newest version with the same contract, so that a repair keeps its callers.
 * They wait if the peer has yet to serve that version.
 */
function redirectRoute(
  superseded: VersionRoute,
  entries: readonly VersionRoute[],
  log: VersionLog,
  lineage: ClassLineage
): VersionRoute {
  const { version, chainId, className } = superseded
  const findIn = (...states: Array<VersionRoute['state']>) =>
    entries.findLast(
      each => states.includes(each.state) && hasContractOfSupersededVersion(log, lineage, each.version, version)
    )
  const other = findIn('served') ?? findIn('notYet', 'halted')
  return other === undefined ? superseded : { ...other, version, chainId, className, servedAs: other.version }
}

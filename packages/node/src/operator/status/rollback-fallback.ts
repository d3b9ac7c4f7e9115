import {
  effectiveRollbackMode,
  needsRoundTripTest,
  type PeerState,
  skipsEarlierVersion,
  type VersionProgress
} from '@instar/core'
import { describeFinding, findClassUpgrade } from '@instar/formats'

/**
 * Explains why a rollback at this peer would restore a copy of the old state (`back: copy`), although the upgrade's descriptor says that
 * the old version can keep the current files (`back: exact`). Returns undefined if the peer uses `exact`, or has not rehearsed the upgrade
 * yet.
 */
export function explainRollbackFallback(state: Readonly<PeerState>, progress: VersionProgress): string | undefined {
  const { version, phase, rehearsal } = progress
  const upgrade = state.lineage && findClassUpgrade(state.log, state.lineage, version)
  if (
    upgrade === undefined ||
    !needsRoundTripTest(upgrade) ||
    effectiveRollbackMode(state, version, upgrade) === 'exact'
  )
    return undefined
  if (skipsEarlierVersion(state, version)) return 'this peer skips the version before it'
  if (rehearsal.passed === undefined && phase !== 'trial') return undefined
  const failures = rehearsal.passed?.roundTrip?.findings.map(describeFinding) ?? []
  return failures.length === 0
    ? 'the exact rollback was not tested here'
    : `the test of the exact rollback failed: ${failures.join('; ')}`
}

/**
 * Returns a warning for each version, waiting or on trial, whose rollback at this peer would lose more data than the upgrade's descriptor
 * promises.
 */
export function listRollbackFallbackWarnings(state: Readonly<PeerState>): string[] {
  return [...state.versions.values()].flatMap(progress => {
    const reason = ['waiting', 'trial'].includes(progress.phase) ? explainRollbackFallback(state, progress) : undefined
    if (reason === undefined) return []
    return `A rollback from version ${progress.version} restores a copy and sets the writes of the trial aside, because ${reason}.`
  })
}

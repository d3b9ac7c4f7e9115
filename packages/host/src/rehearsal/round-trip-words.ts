import { effectiveBack, needsRoundTrip, upgradeAt, type PeerState, type VersionProgress } from '@instar/core'

/**
 * Explains why a rollback at this peer would use a copy of the old state (`back: copy`), although the descriptor says `back: exact`.
 * Undefined if the peer uses `exact`, or has not rehearsed the upgrade yet.
 */
export function fallbackReason(state: Readonly<PeerState>, progress: VersionProgress): string | undefined {
  const { version, phase, rehearsal } = progress
  const upgrade = state.lineage && upgradeAt(state.log, state.lineage, version)
  if (upgrade === undefined || !needsRoundTrip(upgrade) || effectiveBack(state, version, upgrade) === 'exact')
    return undefined
  if (rehearsal.passed === undefined && phase !== 'trial') return undefined
  const failures = rehearsal.passed?.roundTrip?.failures ?? []
  return failures.length === 0
    ? 'the exact rollback was not tested here'
    : `the test of the exact rollback failed: ${failures.join('; ')}`
}

/** Warns about each pending version whose rollback would lose more data than its descriptor promises. */
export function fallbackProblems(state: Readonly<PeerState>): string[] {
  return [...state.versions.values()].flatMap(progress => {
    const reason = ['waiting', 'trial'].includes(progress.phase) ? fallbackReason(state, progress) : undefined
    if (reason === undefined) return []
    return `A rollback from version ${progress.version} restores a copy and sets the writes of the trial aside, because ${reason}.`
  })
}

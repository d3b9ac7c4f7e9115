// Instar does not know the file format of a class that keeps its state in a directory. New code may convert the files when it opens them,
// and after a rollback the old code may misread them.
//
// So each peer tests a lossless rollback (`back: exact`) with a *round trip* on a copy of its state. It runs the old version, the new
// version, and then the old version again. Unless this test has passed, the peer rolls back from a copy of the old state (`back: copy`,
// §8).

import type { ClassUpgrade } from '../../descriptor/descriptor.js'
import { classAt } from '../../version-log/version-log.js'
import type { PeerState } from '../state.js'
import { rollbackTargetOf } from '../versions/history.js'

/** Whether a rehearsal must show that the old version can still read its files after the new version has opened them. */
export function needsRoundTrip({ back, state, program }: Pick<ClassUpgrade, 'back' | 'state' | 'program'>): boolean {
  // Replicated programs skip the test. A failed test makes the peer roll back from an old copy of the state, and a cluster member would
  // then forget its votes and acknowledged entries.
  return back === 'exact' && state === 'directory' && program?.replicated !== true
}

/**
 * Returns the rollback mode that this peer uses for the upgrade to `version`. This is the descriptor's `back`, except that `exact` becomes
 * `copy` if a required rollback test has not passed.
 */
export function effectiveBack(
  state: Readonly<PeerState>,
  version: number,
  upgrade: ClassUpgrade
): ClassUpgrade['back'] {
  if (!needsRoundTrip(upgrade) || state.lineage === undefined) return upgrade.back
  const passed = state.versions.get(version)?.rehearsal.passed
  const before = classAt(state.log, state.lineage, rollbackTargetOf(state, version))
  return passed?.stateVersion === before.codeVersion && passed.roundTrip?.failures.length === 0 ? 'exact' : 'copy'
}

// Instar does not know the format of the files of a directory class or a program. New code may convert the files when it opens them, and the
// old code may then start and give wrong answers. So each peer tests `back: exact` with a *round trip*: it runs the old, the new and again
// the old version on a copy of its state. Unless the round trip has passed, the peer uses `back: copy` (§8).

import type { ClassUpgrade } from '../../descriptor/descriptor.js'
import { classAt } from '../../version-log/version-log.js'
import type { PeerState } from '../state.js'
import { beforeIn } from '../versions/history.js'

/** Whether a rehearsal must show that the old version can still read its files after the new version has opened them. */
export function needsRoundTrip({ back, state, program }: Pick<ClassUpgrade, 'back' | 'state' | 'program'>): boolean {
  // A member of a cluster must not fall back to `copy`, because it would forget its votes and the entries that it has acknowledged.
  return back === 'exact' && state === 'directory' && program?.replicated !== true
}

/** Returns how this peer rolls the upgrade to `version` back. The result can be weaker than the descriptor's `back`. */
export function effectiveBack(
  state: Readonly<PeerState>,
  version: number,
  upgrade: ClassUpgrade
): ClassUpgrade['back'] {
  if (!needsRoundTrip(upgrade) || state.lineage === undefined) return upgrade.back
  const passed = state.versions.get(version)?.rehearsal.passed
  const before = classAt(state.log, state.lineage, beforeIn(state, version))
  return passed?.stateVersion === before.codeVersion && passed.roundTrip?.failures.length === 0 ? 'exact' : 'copy'
}

import { isAdmitted, type PeerState } from '@instar/core'
import { readNow } from '../clock.js'

/**
 * Returns the neighbours from which this peer may download code. The list is empty while no neighbour is admitted.
 *
 * Otherwise strangers could deliver a new version, and withhold all announcements and halts. This peer would take the other peers for silent,
 * and would run the version before its turn (docs/protocol/claims.md).
 */
export function bundleSources(state: Readonly<PeerState>, neighbours: readonly string[]): readonly string[] {
  const now = readNow()
  const entries = neighbours.flatMap(peer => state.roster.get(peer) ?? [])
  return entries.some(entry => isAdmitted(state, entry, now)) ? neighbours : []
}

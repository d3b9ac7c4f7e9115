import { bundlesOfUpgrade, isAdmitted, type Now, type PeerState } from '@instar/core'

/**
 * Returns the neighbours from which this peer may download a bundle. The code of a new version must wait until this peer has synced with an
 * admitted neighbour.
 *
 * Otherwise strangers could deliver a new version, and withhold all announcements and halts. This peer would take the other peers for
 * silent, and would run the version before its turn (docs/internals/protocol/claims.md).
 */
export function bundleSources(
  state: Readonly<PeerState>,
  neighbours: readonly string[],
  bundle: string,
  now: Now
): readonly string[] {
  const reached = state.log.slice(0, state.running).flatMap(({ descriptor }) => descriptor.classes)
  if (reached.flatMap(bundlesOfUpgrade).includes(bundle)) return neighbours
  const entries = neighbours.filter(peer => state.asked.has(peer)).flatMap(peer => state.roster.get(peer) ?? [])
  return entries.some(entry => isAdmitted(state, entry, now)) ? neighbours : []
}

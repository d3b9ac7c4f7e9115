import { findAnnouncedPhase, getAnnouncedUpdateProgress, isAdmitted, type Now, type PeerState } from '@instar/core'
import { comparePhases, listUpgradeBundles, listVersionBundles } from '@instar/formats'

/**
 * Returns the neighbours from which this peer may download a bundle. For a new version's bundle, the list is empty until this peer has
 * synced with an admitted neighbour.
 *
 * Without this rule, strangers could deliver a new version while they withhold all announcements and halts. This peer would consider the
 * other peers silent, and would run the version ahead of the schedule (docs/internals/protocol/claims.md).
 */
export function listBundleSources(
  state: Readonly<PeerState>,
  neighbours: readonly string[],
  bundle: string,
  now: Now
): readonly string[] {
  const reached = state.log.slice(0, state.running).flatMap(({ descriptor }) => descriptor.classes)
  if (reached.flatMap(listUpgradeBundles).includes(bundle)) return neighbours
  const entries = neighbours.filter(peer => state.asked.has(peer)).flatMap(peer => state.roster.get(peer) ?? [])
  return entries.some(entry => isAdmitted(state, entry, now)) ? neighbours : []
}

/**
 * Whether most admitted neighbours are still waiting for the code of the bundle's version. The bundle is then still propagating, and a
 * search for other sources would only slow it down. Each new connection costs both ends a handshake and a sync, and all waiting peers would
 * search at the same time.
 */
export function isBundleStillPropagating(
  state: Readonly<PeerState>,
  neighbours: readonly string[],
  bundle: string,
  now: Now
): boolean {
  const user = state.log.find(({ descriptor }) => listVersionBundles(descriptor).includes(bundle))
  if (user === undefined) return false
  const members = neighbours
    .flatMap(peer => state.roster.get(peer) ?? [])
    .filter(entry => isAdmitted(state, entry, now))
  const { version, instar } = user.descriptor
  const waiting = members.filter(({ announcement }) => {
    const phase = instar
      ? getAnnouncedUpdateProgress(announcement, { ...instar, version }).phase
      : findAnnouncedPhase(announcement, version)
    return comparePhases(phase ?? 'known', 'fetching') <= 0
  })
  return 2 * waiting.length > members.length
}

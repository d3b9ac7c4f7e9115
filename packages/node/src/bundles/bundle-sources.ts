import { admittedPeers, isAdmitted, type PeerState } from '@instar/core'
import { readNow } from '../clock.js'

/**
 * Returns the neighbours from which this peer may download code. The list is empty while strangers are the only link to the admitted peers.
 *
 * Such strangers could deliver a new version, and withhold all announcements and halts. This peer would take the other peers for silent,
 * and would run the version before its turn (docs/protocol/claims.md).
 */
export function bundleSources(state: Readonly<PeerState>, neighbours: readonly string[]): readonly string[] {
  const now = readNow()
  const entries = neighbours.flatMap(peer => state.roster.get(peer) ?? [])
  const isCutOff = !entries.some(entry => isAdmitted(state, entry, now)) && admittedPeers(state, now).length > 0
  return isCutOff ? [] : neighbours
}

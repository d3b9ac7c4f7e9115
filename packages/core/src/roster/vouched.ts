import type { PeerConfig } from '../config.js'
import type { RosterEntry } from './entry.js'

// Anyone can create identities, so another peer is trusted only if a certificate or the operator *vouches* for it. All rules that use other
// peers' announcements follow two principles (docs/internals/protocol/claims.md):
//
// - Starting: only trusted peers can make this peer load or run a version earlier than it would alone.
// - Stopping: every admitted peer can object to an upgrade. The more trusted peers there are, the more objections are needed to stop it.

/** How many peers must report a problem to stop an upgrade, as a fraction of the trusted peers. Each class is counted separately. */
export const stoppingShare = 0.05

/**
 * Whether this peer trusts another one. In a network with certificates, the other peer needs a certificate. In an open network, this peer's
 * operator must have listed it in the ticket or in the configuration.
 */
export function isVouchedFor(
  { namedPeers }: Pick<PeerConfig, 'namedPeers'>,
  { admission, announcement }: Pick<RosterEntry, 'admission' | 'announcement'>
): boolean {
  return admission.by === 'certificate' || (admission.by === 'policy' && namedPeers.has(announcement.peer))
}

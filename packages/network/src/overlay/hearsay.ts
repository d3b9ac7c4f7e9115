import { isAlone, waitsForTicketPeer, type PeerState } from '@instar/core'

// A neighbour can pass on the announcements of other peers (§13). It cannot forge them, but it can select them, and lie about their age.
// This file decides which neighbours may pass on which announcements.

/**
 * Whether this peer takes any announcement from a neighbour. A newcomer listens only to the peers of its ticket at first, and chooses its
 * version from their random sample (§14). Any other neighbour may be revoked, and hide that by old documents. And a minority could
 * outvote the sample, if each of its peers introduced itself.
 */
export function listensTo(state: Readonly<PeerState>, neighbour: string): boolean {
  return state.lineage !== undefined || !waitsForTicketPeer(state) || state.config.namedPeers.has(neighbour)
}

/** A neighbour that passes on another peer's announcement. */
export interface Relayer {
  /** Whether the neighbour is admitted now (R21). */
  readonly isAdmitted: boolean
  /** Whether the neighbour is trusted: it is admitted, and has a certificate or is in the operator's bootstrap list. */
  readonly isVouched: boolean
}

/**
 * Whether a neighbour may gossip another peer's announcement. After its start, a peer knows only a sample of a large network, and a stranger
 * must not choose that sample. So only admitted neighbours may do so, and only trusted ones until this peer has joined (§14).
 */
export function mayGossip(state: Readonly<PeerState>, relayer: Relayer): boolean {
  if (state.lineage !== undefined || isAlone(state)) return relayer.isAdmitted
  // Gossip is no random sample, even from a peer of the ticket: it brings the peers that announce most often.
  return relayer.isVouched && !waitsForTicketPeer(state)
}

/**
 * Returns the age at which this peer accepts another peer's announcement in a sync, or undefined if it ignores the announcement. A false
 * age could make that peer look offline, so only trusted neighbours are believed. Other admitted neighbours may pass on recent
 * announcements, which count as new, but none of a peer in the bootstrap list.
 */
export function believedAgeMs(
  state: Readonly<PeerState>,
  relayer: Relayer,
  { ageMs, isOfNamedPeer }: { readonly ageMs: number; readonly isOfNamedPeer: boolean }
): number | undefined {
  if (!relayer.isAdmitted) return undefined
  if (relayer.isVouched) return ageMs
  return ageMs <= state.config.timing.unreachableAfterMs / 2 && !isOfNamedPeer ? 0 : undefined
}

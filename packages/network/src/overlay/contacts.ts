import type { AddressFailure } from '@instar/rpc'

/** Which other peers are connected, and which are lost. Times are by the wall clock. */
export interface Contacts {
  readonly connected: ReadonlySet<string>
  /**
   * Peers that seem to be down: they have disconnected, and redialling them has failed. Maps each peer to the time of its disconnection.
   * Banned peers are left out.
   */
  readonly lost: ReadonlyMap<string, number>
  /** The addresses of members that this peer could not reach, with their last errors. The peers of its ticket come first. */
  readonly failures?: readonly AddressFailure[]
  /** When this peer lost its last neighbour. Absent while it has a neighbour. */
  readonly aloneSinceMs?: number
}

import type { AddressFailure } from '@instar/rpc'

/** This peer's connectivity: which peers are connected, and which dials have failed. Times are by the wall clock. */
export interface PeerConnectivity {
  readonly connected: ReadonlySet<string>
  /** The addresses of members that this peer could not reach, with their last errors. The peers of its ticket come first. */
  readonly failures?: readonly AddressFailure[]
  /** When this peer lost its last neighbour. Absent while it has a neighbour. */
  readonly aloneSinceMs?: number
}

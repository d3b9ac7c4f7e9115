/** Which other peers are connected, and which are lost. Times are by the wall clock. */
export interface Contacts {
  readonly connected: ReadonlySet<string>
  /**
   * Peers that seem to be down: their connection has ended, and dialling them has failed since then. The value is the time when the
   * connection ended. Banned peers are left out.
   */
  readonly lost: ReadonlyMap<string, number>
  /** When this peer lost its last neighbour. Absent while it has a neighbour. */
  readonly aloneSinceMs?: number
}

/** Decides who may learn about the members of the network. Each protocol asks here before it sends or believes such data. */
export interface Privacy {
  /** False until the peer has the network's first root, which says whether the network is private. */
  isPrivate(): boolean
  /**
   * Whether a connected peer may learn about members. In an open network, all may. In a private one, only members and authors may. A
   * newcomer that does not know the kind of its network yet accepts no peer.
   */
  mayKnow(peer: string): boolean
}

/** The rule of an open network. */
export const noPrivacy: Privacy = { isPrivate: () => false, mayKnow: () => true }

/** Decides which peers may receive data about the network's members. Each protocol checks it before sending or accepting such data. */
export interface MembershipPrivacy {
  /** Whether the network is private. It is false until the peer has the network's first root document, which holds that setting. */
  isPrivate(): boolean
  /**
   * Whether a connected peer may receive data about members. In an open network, all peers may. In a private one, only members and authors
   * may. A newcomer that does not yet know whether its network is private allows no peer.
   */
  maySeeMembers(peer: string): boolean
}

/** The privacy rules of an open network, in which every peer may see the members. */
export const openNetworkPrivacy: MembershipPrivacy = { isPrivate: () => false, maySeeMembers: () => true }

import { setAndEvictOldest } from '@instar/formats'

const peersMax = 256
const callTargetsMax = 1024
const addressesPerPeerMax = 8

/** A bounded store of peer addresses, learned from tickets and from other peers. Addresses are unverified until the client connects. */
export class ClientAddressBook {
  readonly #addresses = new Map<string, string[]>()
  /**
   * The addresses of the peers that this client has called. They come from the caller or from a lookup. They are stored apart from
   * `#addresses`, so that these peers stay reachable when that map is full.
   */
  readonly #callTargets = new Map<string, readonly string[]>()
  readonly #members = new Set<string>()
  /** For each member, the peers that it last reported as revoked. */
  readonly #revocationReports = new Map<string, readonly string[]>()
  #revoked = new Set<string>()

  /** Adds a multiaddr and returns its peer id, or undefined if the multiaddr does not end in `/p2p/<peer id>`. */
  addAddress(address: string): string | undefined {
    const peer = extractPeerId(address)
    if (peer === undefined) return undefined
    const known = this.#addresses.get(peer)
    if (known === undefined) {
      if (this.#addresses.size < peersMax) this.#addresses.set(peer, [address])
    } else if (!known.includes(address)) {
      // Put the newest address first, because the peer may have moved.
      known.unshift(address)
      known.length = Math.min(known.length, addressesPerPeerMax)
    }
    return peer
  }

  /** Records a peer as the target of a call, and stores those addresses that end in its peer id. */
  addCallTarget(peer: string, addresses: readonly string[]): void {
    const all = new Set([
      ...addresses.filter(each => extractPeerId(each) === peer),
      ...(this.#callTargets.get(peer) ?? [])
    ])
    setAndEvictOldest(this.#callTargets, peer, [...all].slice(0, addressesPerPeerMax), callTargetsMax)
  }

  /** Marks a peer as a member, because the ticket or another member lists it. Does nothing if `addAddress` has stored no address for the peer. */
  markAsMember(peer: string): void {
    if (this.#addresses.has(peer)) this.#members.add(peer)
  }

  /**
   * Records the peers that a member reports as revoked. A client cannot verify the report, and a revoked peer may retaliate by reporting
   * honest members. So the client treats a peer as revoked only if most of the other connected members report that peer.
   */
  recordRevocations(from: string, revoked: readonly string[], isConnected: (peer: string) => boolean): void {
    if (!this.#members.has(from)) return
    this.#revocationReports.set(from, revoked)
    const reports = [...this.#revocationReports].filter(([peer]) => peer === from || isConnected(peer))
    const accused = new Set([...this.#revoked, ...reports.flatMap(([, named]) => named)])
    const isRevoked = (peer: string): boolean => {
      const others = reports.filter(([reporter]) => reporter !== peer)
      if (others.length === 0) return this.#revoked.has(peer)
      return others.filter(([, named]) => named.includes(peer)).length > others.length / 2
    }
    this.#revoked = new Set([...accused].filter(isRevoked))
  }

  isCallTarget(peer: string): boolean {
    return this.#callTargets.has(peer)
  }

  isMember(peer: string): boolean {
    return this.#members.has(peer) && !this.#revoked.has(peer)
  }

  addressesOf(peer: string): readonly string[] {
    return [...new Set([...(this.#callTargets.get(peer) ?? []), ...(this.#addresses.get(peer) ?? [])])]
  }

  get peers(): readonly string[] {
    return [...this.#addresses.keys()]
  }
}

function extractPeerId(address: string): string | undefined {
  return /\/p2p\/([1-9A-HJ-NP-Za-km-z]{32,128})$/.exec(address)?.[1]
}

import { setNewest } from '@instar/core'

const peersMax = 256
const namedMax = 1024
const addressesPerPeerMax = 8

/** A bounded store of peer addresses, learned from tickets and from other peers. Addresses are unverified until the client connects. */
export class AddressBook {
  readonly #book = new Map<string, string[]>()
  /**
   * The peers that calls have targeted, with their addresses from the caller or from a lookup. They are stored apart, so that they stay
   * reachable when the main map is full.
   */
  readonly #named = new Map<string, readonly string[]>()
  readonly #members = new Set<string>()
  /** For each member, the peers that it last reported as revoked. */
  readonly #reports = new Map<string, readonly string[]>()
  #revoked = new Set<string>()

  /** Adds a multiaddr and returns its peer id, or undefined if the multiaddr does not end in `/p2p/<peer id>`. */
  learn(address: string): string | undefined {
    const peer = peerOf(address)
    if (peer === undefined) return undefined
    const known = this.#book.get(peer)
    if (known === undefined) {
      if (this.#book.size < peersMax) this.#book.set(peer, [address])
    } else if (!known.includes(address)) {
      // Put the newest address first, because the peer may have moved.
      known.unshift(address)
      known.length = Math.min(known.length, addressesPerPeerMax)
    }
    return peer
  }

  /** Records a peer as the target of a call, and stores those addresses that end in its peer id. */
  name(peer: string, addresses: readonly string[]): void {
    const all = new Set([...addresses.filter(each => peerOf(each) === peer), ...(this.#named.get(peer) ?? [])])
    setNewest(this.#named, peer, [...all].slice(0, addressesPerPeerMax), namedMax)
  }

  /** Marks a peer as a member, because the ticket or another member lists it. Ignores a peer that was never added by its address. */
  admit(peer: string): void {
    if (this.#book.has(peer)) this.#members.add(peer)
  }

  /**
   * Records the peers that a member reports as revoked. A client cannot verify the report, and a revoked peer may report the others in
   * return. So a peer counts as revoked only if most of the other connected members report it.
   */
  report(from: string, revoked: readonly string[], isConnected: (peer: string) => boolean): void {
    if (!this.#members.has(from)) return
    this.#reports.set(from, revoked)
    const reports = [...this.#reports].filter(([peer]) => peer === from || isConnected(peer))
    const accused = new Set([...this.#revoked, ...reports.flatMap(([, named]) => named)])
    const isRevoked = (peer: string): boolean => {
      const others = reports.filter(([reporter]) => reporter !== peer)
      if (others.length === 0) return this.#revoked.has(peer)
      return others.filter(([, named]) => named.includes(peer)).length > others.length / 2
    }
    this.#revoked = new Set([...accused].filter(isRevoked))
  }

  isNamed(peer: string): boolean {
    return this.#named.has(peer)
  }

  isMember(peer: string): boolean {
    return this.#members.has(peer) && !this.#revoked.has(peer)
  }

  of(peer: string): readonly string[] {
    return [...new Set([...(this.#named.get(peer) ?? []), ...(this.#book.get(peer) ?? [])])]
  }

  get peers(): readonly string[] {
    return [...this.#book.keys()]
  }
}

function peerOf(address: string): string | undefined {
  return /\/p2p\/([1-9A-HJ-NP-Za-km-z]{32,128})$/.exec(address)?.[1]
}

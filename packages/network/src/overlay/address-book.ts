import { multiaddr } from '@multiformats/multiaddr'
import type { KnownPeer } from '../store/store.js'

const peersMax = 1000
const addressesPerPeerMax = 8
const addressCharactersMax = 256
const backoffFirstMs = 1000
const backoffMaxMs = 60_000

interface Entry extends KnownPeer {
  /** Whether this peer has ever connected to the listed peer. If not, the addresses are unconfirmed and are evicted first. */
  readonly met: boolean
  readonly failures: number
  /** When the last connection to the peer ended. Undefined if it is connected now, or has not connected since this process started. */
  readonly leftMs?: number | undefined
  readonly notBeforeMs: number
}

/**
 * The known addresses of other peers, with the results of earlier dials. The number of entries is limited. A wrong address does no harm
 * beyond a failed dial.
 */
export class AddressBook {
  readonly #self: string
  readonly #now: () => number
  readonly #random: () => number
  readonly #isMember: (peer: string) => boolean
  readonly #entries = new Map<string, Entry>()

  /** @param isMember - selects the peers that are evicted last, so that strangers with many identities cannot displace them */
  constructor(self: string, now: () => number, random: () => number, isMember = (_peer: string): boolean => false) {
    this.#isMember = isMember
    this.#self = self
    this.#now = now
    this.#random = random
  }

  /**
   * Adds addresses from third parties or from the configuration. They never replace addresses that a peer has reported for itself. @returns
   * whether an unknown peer was added
   */
  hear(peers: readonly KnownPeer[]): boolean {
    let added = false
    for (const { peer, addresses, lastSeenMs } of peers) {
      const known = this.#entries.get(peer)
      if (peer === this.#self || known?.met === true) continue
      const dialable = addresses.filter(address => isDialable(address, peer))
      if (dialable.length === 0) continue
      // Keep all unconfirmed addresses, because it is unknown which ones are current.
      const all = [...new Set([...dialable, ...(known?.addresses ?? [])])].slice(0, addressesPerPeerMax)
      const heard = { peer, addresses: all, lastSeenMs: Math.min(lastSeenMs, this.#now()), met: false }
      this.#entries.set(peer, { failures: 0, notBeforeMs: 0, ...known, ...heard })
      added ||= known === undefined
    }
    this.#forgetSurplus()
    return added
  }

  meet(peer: string, addresses: readonly string[]): void {
    const dialable = addresses
      .map(address => (address.includes('/p2p/') ? address : `${address}/p2p/${peer}`))
      .filter(address => isDialable(address, peer))
      .slice(0, addressesPerPeerMax)
    if (peer === this.#self || dialable.length === 0) return
    this.#entries.set(peer, {
      peer,
      addresses: dialable,
      lastSeenMs: this.#now(),
      met: true,
      failures: 0,
      notBeforeMs: 0
    })
    this.#forgetSurplus()
  }

  addressesOf(peer: string): readonly string[] {
    return this.#entries.get(peer)?.addresses ?? []
  }

  /** Whether this peer has ever connected to the other peer. */
  hasMet(peer: string): boolean {
    return this.#entries.get(peer)?.met === true
  }

  /** Whether the last dial of the peer has failed. */
  hasFailed(peer: string): boolean {
    return (this.#entries.get(peer)?.failures ?? 0) > 0
  }

  failed(peer: string): void {
    const entry = this.#entries.get(peer)
    if (entry === undefined) return
    const backoffMs = Math.min(backoffMaxMs, backoffFirstMs * 2 ** entry.failures) * (0.75 + this.#random() / 2)
    this.#entries.set(peer, { ...entry, failures: entry.failures + 1, notBeforeMs: this.#now() + backoffMs })
  }

  reached(peer: string): void {
    const entry = this.#entries.get(peer)
    if (entry !== undefined)
      this.#entries.set(peer, {
        ...entry,
        ...{ met: true, failures: 0, notBeforeMs: 0, lastSeenMs: this.#now(), leftMs: undefined }
      })
  }

  left(peer: string): void {
    const entry = this.#entries.get(peer)
    if (entry !== undefined) this.#entries.set(peer, { ...entry, leftMs: this.#now() })
  }

  /**
   * Returns the peers that seem to be down: they have disconnected, and redialling them has failed. Maps each peer to the time of its
   * disconnection.
   */
  lost(): ReadonlyMap<string, number> {
    const lost = new Map<string, number>()
    for (const { peer, leftMs, failures } of this.#entries.values())
      if (leftMs !== undefined && failures > 0) lost.set(peer, leftMs)
    return lost
  }

  /** Returns a disconnected peer that has not been redialled yet, and so may still be running. */
  unsure(): KnownPeer | undefined {
    const nowMs = this.#now()
    for (const { peer, addresses, lastSeenMs, leftMs, failures, notBeforeMs } of this.#entries.values())
      if (leftMs !== undefined && failures === 0 && notBeforeMs <= nowMs) return { peer, addresses, lastSeenMs }
    return undefined
  }

  /** Returns the peers that can be dialled now, in random order so that connections spread evenly across the network. */
  candidates(connected: ReadonlySet<string>): readonly KnownPeer[] {
    const nowMs = this.#now()
    return this.#shuffled(
      [...this.#entries.values()].filter(each => !connected.has(each.peer) && each.notBeforeMs <= nowMs)
    )
  }

  /** Returns random peers whose addresses are confirmed, so that this peer can tell others about them. */
  sample(countMax: number): readonly KnownPeer[] {
    return this.#shuffled([...this.#entries.values()].filter(each => each.met && each.failures < 3)).slice(0, countMax)
  }

  all(): readonly KnownPeer[] {
    return [...this.#entries.values()]
      .filter(each => each.met)
      .map(({ peer, addresses, lastSeenMs }) => ({ peer, addresses, lastSeenMs }))
  }

  #forgetSurplus(): void {
    const surplus = this.#entries.size - peersMax
    if (surplus <= 0) return
    const byWorth = [...this.#entries.values()].sort(
      (a, b) => Number(a.met) - Number(b.met) || b.failures - a.failures || a.lastSeenMs - b.lastSeenMs
    )
    const { others = [], members = [] } = Object.groupBy(byWorth, ({ peer }) =>
      this.#isMember(peer) ? 'members' : 'others'
    )
    for (const { peer } of [...others, ...members].slice(0, surplus)) this.#entries.delete(peer)
  }

  #shuffled(entries: readonly Entry[]): readonly KnownPeer[] {
    return entries
      .map(entry => ({ entry, at: this.#random() }))
      .sort((a, b) => a.at - b.at)
      .map(({ entry: { peer, addresses, lastSeenMs } }) => ({ peer, addresses, lastSeenMs }))
  }
}

/** Returns the peer id in an address. Undefined if the address cannot be dialled or names no peer. */
export function peerOf(address: string): string | undefined {
  if (address.length > addressCharactersMax) return undefined
  try {
    const components = multiaddr(address).getComponents()
    if (!components.some(each => each.name === 'tcp')) return undefined
    return components.findLast(each => each.name === 'p2p')?.value
  } catch {
    // Skip text that is not a multiaddr, without penalizing the sender.
    return undefined
  }
}

function isDialable(address: string, peer: string): boolean {
  return peerOf(address) === peer
}

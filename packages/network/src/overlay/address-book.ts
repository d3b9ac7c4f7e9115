import { computeBackoffMs } from '@instar/formats'
import type { AddressFailure } from '@instar/rpc'
import { multiaddr } from '@multiformats/multiaddr'
import type { KnownPeerAddresses } from '../store/store.js'

const peersMax = 1000
/** The maximum number of addresses of one peer that are stored per source, or sent to other peers. */
export const addressesPerPeerMax = 8
/**
 * The size limit of one address. It applies to the JSON encoding, in which one character can take six bytes. Without the limit, a
 * stranger's addresses could make this peer's `hello` sync message too large.
 */
const addressBytesMax = 256
const retryMinMs = 1000
const backoffMaxMs = 60_000
/**
 * The maximum dial backoff for a member. It is short, so that a peer reconnects quickly when its link returns. `NeighbourManager` limits
 * the total dial rate.
 */
const memberBackoffMaxMs = 1000

/** A known peer. Its `addresses` are those that it has reported itself. */
interface Entry extends KnownPeerAddresses {
  /** Addresses from the ticket or the configuration. They are kept, because a peer may not know its own DNS name. */
  readonly configured: readonly string[]
  /**
   * Addresses that third parties have reported for the entry's peer. Once a connection to that peer has succeeded, these addresses are used
   * only after a failed dial.
   */
  readonly heard: readonly string[]
  readonly errors: readonly AddressFailure[]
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
export class PeerAddressBook {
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
   * Adds addresses that no connection has confirmed yet. They never replace addresses from another source.
   * @param source - where the addresses come from. The value `'addresses'` means that they were stored before a restart
   * @returns whether an unknown peer was added
   */
  addUnconfirmed(
    peers: readonly KnownPeerAddresses[],
    source: 'heard' | 'configured' | 'addresses' = 'heard'
  ): boolean {
    let added = false
    for (const { peer, addresses, lastSeenMs } of peers) {
      const known = this.#entries.get(peer)
      const fresh = addresses.filter(each => known?.[source].includes(each) !== true && peerIdOfAddress(each) === peer)
      if (peer === this.#self || fresh.length === 0) continue
      const entry = known ?? createEntry(peer, Math.min(lastSeenMs, this.#now()))
      // Keep earlier addresses too, because it is unknown which ones are current.
      this.#entries.set(peer, { ...entry, [source]: [...fresh, ...entry[source]].slice(0, addressesPerPeerMax) })
      added ||= known === undefined
    }
    this.#evictExcess()
    return added
  }

  /** Stores the addresses that a connected peer reports for itself. @returns whether they have changed */
  setSelfReported(peer: string, reported: readonly string[]): boolean {
    const addresses = reported
      .map(address => (address.endsWith(`/p2p/${peer}`) ? address : `${address}/p2p/${peer}`))
      .filter(address => peerIdOfAddress(address) === peer)
      .slice(0, addressesPerPeerMax)
    if (peer === this.#self || addresses.length === 0) return false
    const { configured = [], addresses: before = [] } = this.#entries.get(peer) ?? {}
    this.#entries.set(peer, { ...createEntry(peer, this.#now()), addresses, configured, met: true })
    this.#evictExcess()
    return addresses.join() !== before.join()
  }

  /** Returns the addresses to dial, in order. */
  addressesOf(peer: string): readonly string[] {
    const entry = this.#entries.get(peer)
    if (entry === undefined) return []
    const isSure = entry.met && entry.addresses.length > 0 && entry.errors.length === 0
    return [...new Set([...this.listTrustedAddresses(peer), ...(isSure ? [] : entry.heard)])]
  }

  /** Returns the addresses that come from the operator or from the peer itself. */
  listTrustedAddresses(peer: string): readonly string[] {
    const { configured = [], addresses = [] } = this.#entries.get(peer) ?? {}
    return [...configured, ...addresses]
  }

  /** Records why the last dial has failed. @returns whether the errors have changed */
  recordDialErrors(peer: string, errors: readonly AddressFailure[]): boolean {
    const entry = this.#entries.get(peer)
    if (entry === undefined) return false
    this.#entries.set(peer, { ...entry, errors })
    return JSON.stringify(errors) !== JSON.stringify(entry.errors)
  }

  /** Returns the errors of each member whose last dial has failed. */
  listDialErrors(): ReadonlyArray<readonly AddressFailure[]> {
    return [...this.#entries.values()]
      .filter(({ peer, errors }) => errors.length > 0 && this.#isMember(peer))
      .map(({ errors }) => errors)
  }

  /** Whether this peer has ever connected to the other peer. */
  hasEverConnected(peer: string): boolean {
    return this.#entries.get(peer)?.met === true
  }

  /** Whether the last dial of the peer has failed. */
  hasFailed(peer: string): boolean {
    return (this.#entries.get(peer)?.failures ?? 0) > 0
  }

  recordDialFailure(peer: string): void {
    const entry = this.#entries.get(peer)
    if (entry === undefined) return
    const retryMaxMs = this.#isMember(peer) ? memberBackoffMaxMs : backoffMaxMs
    const delayMs = computeBackoffMs({ retryMinMs, retryMaxMs }, entry.failures + 1) * (0.75 + this.#random() / 2)
    this.#entries.set(peer, { ...entry, failures: entry.failures + 1, notBeforeMs: this.#now() + delayMs })
  }

  recordConnection(peer: string): void {
    const entry = this.#entries.get(peer)
    if (entry !== undefined)
      this.#entries.set(peer, {
        ...entry,
        met: true,
        failures: 0,
        errors: [],
        notBeforeMs: 0,
        lastSeenMs: this.#now(),
        leftMs: undefined
      })
  }

  recordDisconnect(peer: string): void {
    const entry = this.#entries.get(peer)
    if (entry !== undefined) this.#entries.set(peer, { ...entry, leftMs: this.#now() })
  }

  /** Returns a disconnected peer that has not been redialled yet, and so may still be running. */
  findPeerToRedial(): KnownPeerAddresses | undefined {
    const nowMs = this.#now()
    for (const { peer, addresses, lastSeenMs, leftMs, failures, notBeforeMs } of this.#entries.values())
      if (leftMs !== undefined && failures === 0 && notBeforeMs <= nowMs) return { peer, addresses, lastSeenMs }
    return undefined
  }

  /** Returns the peers that can be dialled now, in random order so that connections spread evenly across the network. */
  listDialCandidates(connected: ReadonlySet<string>): readonly KnownPeerAddresses[] {
    const nowMs = this.#now()
    return this.#shuffled(
      [...this.#entries.values()].filter(each => !connected.has(each.peer) && each.notBeforeMs <= nowMs)
    )
  }

  /** Returns random peers whose addresses are confirmed, so that this peer can tell others about them. */
  sample(countMax: number): readonly KnownPeerAddresses[] {
    return this.#shuffled([...this.#entries.values()].filter(each => each.met && each.failures < 3)).slice(0, countMax)
  }

  all(): readonly KnownPeerAddresses[] {
    return [...this.#entries.values()]
      .filter(each => each.addresses.length > 0)
      .map(({ peer, addresses, lastSeenMs }) => ({ peer, addresses, lastSeenMs }))
  }

  #evictExcess(): void {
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

  #shuffled(entries: readonly Entry[]): readonly KnownPeerAddresses[] {
    return entries
      .map(entry => ({ entry, at: this.#random() }))
      .sort((a, b) => a.at - b.at)
      .map(({ entry: { peer, addresses, lastSeenMs } }) => ({ peer, addresses, lastSeenMs }))
  }
}

/** Returns the peer id in an address. Undefined if the address cannot be dialled or names no peer. */
export function peerIdOfAddress(address: string): string | undefined {
  if (Buffer.byteLength(JSON.stringify(address)) > addressBytesMax) return undefined
  try {
    const components = multiaddr(address).getComponents()
    if (!components.some(each => each.name === 'tcp')) return undefined
    return components.findLast(each => each.name === 'p2p')?.value
  } catch {
    // Skip text that is not a multiaddr, without penalizing the sender.
    return undefined
  }
}

function createEntry(peer: string, lastSeenMs: number): Entry {
  return {
    peer,
    lastSeenMs,
    addresses: [],
    configured: [],
    heard: [],
    errors: [],
    met: false,
    failures: 0,
    notBeforeMs: 0
  }
}

import { omitUndefined } from '@instar/formats'
import {
  buildRelayedAddress,
  circuitsPerRelayConnectionMax,
  classifyAddressScope,
  relayProtocols,
  sortByReachability
} from '@instar/rpc'
import type { Connection } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { addressesPerPeerMax, peerIdOfAddress } from './address-book.js'
import { relayLimits } from './limits.js'
import type { OverlayInit, OverlayParts } from './overlay-parts.js'
import type { PortMapping } from './port-mapping.js'
import { Relay, type RelayLoad } from './relay.js'
import { RelayReservations } from './reservations.js'

/** How other machines reach a peer. */
export interface ReachabilityStatus {
  /** The addresses that other networks may be able to dial: announced, mapped with UPnP, or public. */
  readonly direct: string[]
  /** Whether a direct connection from another network has arrived since these addresses last changed. */
  readonly isConfirmed: boolean
  /** The peers that relay for this peer. */
  readonly relays: string[]
  /** The load that this peer carries as a relay for others. Absent if it does not act as a relay. */
  readonly relaying?: RelayLoad
  /** Why UPnP has mapped no port. */
  readonly upnpError?: string
}

export interface ReachabilityManagerInit
  extends Pick<OverlayInit, 'announce' | 'relay' | 'upnp' | 'log'>, Pick<OverlayParts, 'node' | 'refusals' | 'now'> {
  readonly isAdmitted: (peer: string) => boolean
  /** Returns one direct connection to each admitted neighbour that might offer a relay. */
  readonly candidates: () => readonly Connection[]
  readonly onAddresses: () => void
}

/** Makes this peer reachable, and keeps the list of its addresses. A peer that other networks reach directly also runs a relay. */
export class ReachabilityManager {
  readonly reservations: RelayReservations
  readonly #init: ReachabilityManagerInit
  readonly #relay: Relay | undefined
  #mapping: PortMapping | undefined
  #addresses: readonly string[] = []
  #direct: readonly string[] = []
  #isConfirmed = false

  constructor(init: ReachabilityManagerInit) {
    this.#init = init
    this.reservations = new RelayReservations({ ...init, onChange: () => this.#update() })
    const limits = { ...relayLimits, ...(init.relay || {}) }
    this.#relay =
      init.relay === false ? undefined : new Relay({ ...init, limits, addresses: () => this.#relayAddresses() })
  }

  /** Starts the relay and the UPnP port mapping, if they are enabled. Call it once the libp2p node is listening. */
  async start(): Promise<void> {
    const { node, upnp } = this.#init
    this.#update()
    node.addEventListener('connection:open', ({ detail }) => void (this.#isConfirmed ||= this.#isFromOutside(detail)))
    const relay = this.#relay
    const streams = {
      maxInboundStreams: circuitsPerRelayConnectionMax,
      maxOutboundStreams: circuitsPerRelayConnectionMax
    }
    if (relay !== undefined) await node.handle(relayProtocols.hop, (...request) => relay.serve(...request), streams)
    if (upnp !== true) return
    const { PortMapping } = await import('./port-mapping.js')
    this.#mapping = new PortMapping(() => node.services.listening.addresses())
  }

  async stop(): Promise<void> {
    await this.#mapping?.stop()
  }

  /** Returns this peer's multiaddrs, each with `/p2p/<peer id>`. Announced addresses come first, then those with the widest scope. */
  addresses(): readonly string[] {
    return this.#init.node.status === 'stopped' ? [] : this.#addresses
  }

  /** Whether this peer holds a relay reservation at the other peer, or the other way round. */
  holdsReservation(peer: string): boolean {
    return this.reservations.has(peer) || this.#relay?.has(peer) === true
  }

  /** Returns how other machines reach this peer. Undefined if only programs on this machine can reach it. */
  status(): ReachabilityStatus | undefined {
    if (this.#mapping === undefined && this.#addresses.every(each => classifyAddressScope(each) === 'loopback'))
      return undefined
    const relays = [...new Set(this.reservations.relayAddresses().flatMap(address => peerIdOfAddress(address) ?? []))]
    const relaying = this.#relayAddresses().length === 0 ? undefined : this.#relay?.load()
    const optional = omitUndefined({ relaying, upnpError: this.#mapping?.error })
    return { direct: [...this.#direct], isConfirmed: this.#isConfirmed, relays, ...optional }
  }

  /**
   * Refreshes this peer's addresses and relay reservations. Call it every few seconds, because the operating system does not report a
   * changed interface address.
   */
  maintain(): void {
    this.#update()
    this.reservations.maintain()
    this.#relay?.pruneReservations()
  }

  #update(): void {
    const { node, announce = [], onAddresses } = this.#init
    if (node.status !== 'started') return
    const self = node.peerId.toString()
    const named = (address: string): string => `${address}/p2p/${self}`
    const announced = announce.map(address => named(multiaddr(address).toString()))
    const own = [...(this.#mapping?.addresses ?? []), ...node.services.listening.addresses()].map(named)
    const relayed = this.reservations
      .relayAddresses()
      .map(relay => buildRelayedAddress(relay, self))
      .filter(address => peerIdOfAddress(address) === self)
    const all = [...new Set([...announced, ...sortByReachability([...own, ...relayed])])]
    if (all.join() === this.#addresses.join()) return
    const direct = all.filter(
      each =>
        classifyAddressScope(each) === 'public' || (classifyAddressScope(each) === 'local' && announced.includes(each))
    )
    if (!direct.some(each => this.#direct.includes(each))) this.#isConfirmed = false
    this.#direct = direct.slice(0, addressesPerPeerMax)
    this.#addresses = all
    onAddresses()
  }

  /**
   * Returns the addresses at which this peer offers to relay. The list is empty until an inbound connection has proved the peer reachable,
   * or the operator has set `--announce`. A public address alone is no proof, because home routers block inbound connections even to public
   * IPv6 addresses.
   */
  #relayAddresses(): readonly string[] {
    return this.#isConfirmed || (this.#init.announce ?? []).length > 0 ? this.#direct : []
  }

  #isFromOutside({ direction, remoteAddr }: Connection): boolean {
    if (direction === 'outbound' || classifyAddressScope(remoteAddr.toString()) !== 'public') return false
    const network = extractNetworkPrefix(remoteAddr.toString())
    return this.#direct.length > 0 && !this.#direct.some(own => extractNetworkPrefix(own) === network)
  }
}

/** Returns the part of an address that all machines in one home network share: the whole IPv4 address, or the first 64 bits of an IPv6 address. */
function extractNetworkPrefix(address: string): string {
  const bytesWithCode = address.startsWith('/ip6/') ? 9 : 5
  return multiaddr(address).bytes.subarray(0, bytesWithCode).join()
}

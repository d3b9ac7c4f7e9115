import {
  buildRelayedAddress,
  DialFailure,
  relayAddressOf,
  relayProtocols,
  waitAtMost,
  type Connector
} from '@instar/rpc'
import type { Connection } from '@libp2p/interface'
import { peerIdOfAddress, type PeerAddressBook } from './address-book.js'
import type { RelayReservations } from './reservations.js'

export interface PeerDiallerInit {
  readonly self: string
  readonly connector: Pick<Connector, 'findBestConnection' | 'connect'>
  readonly book: PeerAddressBook
  readonly reservations: Pick<RelayReservations, 'relayAddresses'>
  readonly isAdmitted: (peer: string) => boolean
  readonly connections: () => readonly Connection[]
  readonly holdsReservation: (peer: string) => boolean
  readonly outboundMax: number
  /** Runs when a dial to a peer has failed, and the errors differ from those of the previous attempt. */
  readonly onUnreachable: (peer: string) => void
}

/**
 * If a dial has not succeeded after this time, the peer's addresses are looked up in parallel. Waiting for the dial to fail would be slow,
 * because a dial to an outdated address often hangs until its timeout.
 */
const lookUpAfterMs = 1500
/**
 * When there are too many outbound connections, this many of the oldest ones always stay open. They lead to the peer's long-term
 * neighbours, and carry its gossip.
 */
const protectedOldestCount = 16

/** Connects to a peer by its id. */
export class PeerDialler {
  /** Looks up a peer's addresses, and returns whether the peer is connected afterwards. Set it before the overlay starts. It must never reject. */
  lookUp = (_peer: string): Promise<boolean> => Promise.resolve(false)
  readonly #init: PeerDiallerInit

  constructor(init: PeerDiallerInit) {
    this.#init = init
  }

  /** Returns a connection to a peer. Looks the peer up if the known addresses fail. @throws DialFailure */
  async connect(peer: string): Promise<Connection> {
    const { connector } = this.#init
    const open = connector.findBestConnection(peer)
    if (open !== undefined) return open
    const dialled = this.dialKnown(peer)
    await waitAtMost(lookUpAfterMs, Promise.allSettled([dialled]))
    if (connector.findBestConnection(peer) === undefined) await Promise.any([dialled, this.lookUp(peer)])
    this.#closeExcessOutbound()
    return connector.findBestConnection(peer) ?? dialled
  }

  /** Like {@link connect}, but does not look up new addresses for the peer. */
  async dialKnown(peer: string): Promise<Connection> {
    const { book, connector, reservations, isAdmitted, onUnreachable } = this.#init
    const known = this.#withoutOwnRelay(book.addressesOf(peer))
    // A member's known addresses may be missing or outdated. So also try to reach it through this peer's relays, because members often use
    // the same ones.
    const relays = isAdmitted(peer) ? reservations.relayAddresses() : []
    const guessed = relays
      .filter(relay => peerIdOfAddress(relay) !== peer)
      .map(relay => buildRelayedAddress(relay, peer))
    try {
      return await connector.connect(peer, [...known, ...guessed])
    } catch (thrown) {
      const errors = thrown instanceof DialFailure ? thrown.failures.filter(each => known.includes(each.address)) : []
      if (book.recordDialErrors(peer, errors)) onUnreachable(peer)
      throw thrown
    }
  }

  /** Dials addresses without storing them, and returns whether the peer is connected. */
  async tryAddresses(peer: string, addresses: readonly string[]): Promise<boolean> {
    const { connector } = this.#init
    await Promise.allSettled([connector.connect(peer, this.#withoutOwnRelay(addresses))])
    return connector.findBestConnection(peer) !== undefined
  }

  /**
   * Removes the addresses that use this peer as their relay. A relay cannot dial through itself, and the attempt would fail with the
   * misleading error "another identity".
   */
  #withoutOwnRelay(addresses: readonly string[]): string[] {
    return addresses.filter(each => relayAddressOf(each)?.endsWith(this.#init.self) !== true)
  }

  /**
   * Closes outbound connections above `outboundMax`. The overall connection limit never closes outbound connections. Without this method,
   * calls to many members would use up that limit, and block all new connections.
   */
  #closeExcessOutbound(): void {
    const { connections, outboundMax, holdsReservation } = this.#init
    const outbound = connections().filter(({ direction }) => direction === 'outbound')
    const surplus = outbound.length - outboundMax
    if (surplus <= 0) return
    const closable = outbound
      .filter(({ remotePeer }) => !holdsReservation(remotePeer.toString()))
      // Keep connections to relays that are in use. Closing one would end all connections that are relayed through it.
      .filter(({ streams }) => !streams.some(({ protocol }) => protocol === relayProtocols.hop))
      .sort((a, b) => a.timeline.open - b.timeline.open)
    for (const each of closable.slice(protectedOldestCount, protectedOldestCount + surplus))
      each.abort(new Error('too many connections'))
  }
}

import { DialFailure, relayAddressOf, relayedAddress, relayProtocols, waitAtMost, type Connector } from '@instar/rpc'
import type { Connection } from '@libp2p/interface'
import { peerOf, type AddressBook } from './address-book.js'
import type { Reservations } from './reservations.js'

export interface PeerDiallerInit {
  readonly self: string
  readonly connector: Pick<Connector, 'best' | 'connect'>
  readonly book: AddressBook
  readonly reservations: Pick<Reservations, 'relayAddresses'>
  readonly isAdmitted: (peer: string) => boolean
  readonly connections: () => readonly Connection[]
  readonly holdsReservation: (peer: string) => boolean
  readonly outboundMax: number
  /** Runs if a peer cannot be dialled, for another reason than before. */
  readonly onUnreachable: (peer: string) => void
}

/** An outdated address often gives no error until its timeout, so the lookup begins after this time. */
const lookUpAfterMs = 1500
/** The oldest connections lead to the peer's lasting neighbours, and carry its gossip. */
const keptCount = 16

/** Connects to a peer by its id. */
export class PeerDialler {
  /** Looks a peer up, and returns whether it is connected then. Set it before the start. It must never reject. */
  lookUp = (_peer: string): Promise<boolean> => Promise.resolve(false)
  readonly #init: PeerDiallerInit

  constructor(init: PeerDiallerInit) {
    this.#init = init
  }

  /** Returns a connection to a peer. Looks the peer up if the known addresses fail. @throws DialFailure */
  async connect(peer: string): Promise<Connection> {
    const { connector } = this.#init
    const open = connector.best(peer)
    if (open !== undefined) return open
    const dialled = this.dialKnown(peer)
    await waitAtMost(lookUpAfterMs, Promise.allSettled([dialled]))
    if (connector.best(peer) === undefined) await Promise.any([dialled, this.lookUp(peer)])
    this.#closeSurplus()
    return connector.best(peer) ?? dialled
  }

  /** Like {@link connect}, but without a lookup. */
  async dialKnown(peer: string): Promise<Connection> {
    const { book, connector, reservations, isAdmitted, onUnreachable } = this.#init
    const known = this.#withoutOwnRelay(book.addressesOf(peer))
    // A member's addresses may be unknown or outdated here, but it often uses the same relays as this peer.
    const relays = isAdmitted(peer) ? reservations.relayAddresses() : []
    const guessed = relays.filter(relay => peerOf(relay) !== peer).map(relay => relayedAddress(relay, peer))
    try {
      return await connector.connect(peer, [...known, ...guessed])
    } catch (thrown) {
      const errors = thrown instanceof DialFailure ? thrown.failures.filter(each => known.includes(each.address)) : []
      if (book.noteErrors(peer, errors)) onUnreachable(peer)
      throw thrown
    }
  }

  /** Dials addresses without storing them, and returns whether the peer is connected. */
  async tryAddresses(peer: string, addresses: readonly string[]): Promise<boolean> {
    const { connector } = this.#init
    await Promise.allSettled([connector.connect(peer, this.#withoutOwnRelay(addresses))])
    return connector.best(peer) !== undefined
  }

  /** A relay cannot dial through itself. The attempt would be reported as "another identity". */
  #withoutOwnRelay(addresses: readonly string[]): string[] {
    return addresses.filter(each => relayAddressOf(each)?.endsWith(this.#init.self) !== true)
  }

  /** Outbound connections are exempt from the connection limit. Calls to many members would leave no room for any new connection. */
  #closeSurplus(): void {
    const { connections, outboundMax, holdsReservation } = this.#init
    const outbound = connections().filter(({ direction }) => direction === 'outbound')
    const surplus = outbound.length - outboundMax
    if (surplus <= 0) return
    const closable = outbound
      .filter(({ remotePeer }) => !holdsReservation(remotePeer.toString()))
      // Closing the connection to a relay would end all connections through it.
      .filter(({ streams }) => !streams.some(({ protocol }) => protocol === relayProtocols.hop))
      .sort((a, b) => a.timeline.open - b.timeline.open)
    for (const each of closable.slice(keptCount, keptCount + surplus)) each.abort(new Error('too many connections'))
  }
}

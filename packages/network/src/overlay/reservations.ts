import { messageOf } from '@instar/formats'
import { relayProtocols } from '@instar/rpc'
import type { Connection } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import type { Logger } from 'pino'
import { peerIdOfAddress } from './address-book.js'
import {
  decodeRelayMessage,
  hasRelayFieldValue,
  listBinaryFieldValues,
  relayFields,
  relayMessageTypes,
  relayStatuses,
  sendRelayRequest
} from './relay-messages.js'

const relaysWanted = 2
/** The maximum number of addresses stored for one relay, which is enough for IPv4 and IPv6. */
const addressesPerRelayMax = 2
/**
 * The delay before requesting a reservation from the same neighbour again. It is short if the relay does not know yet that this peer is
 * admitted. It is long if the neighbour's relay has no free capacity, or if the neighbour runs no relay.
 */
const retryMs = { soon: 1500, late: 60_000, full: 60_000 }

export interface RelayReservationsInit {
  /** One direct connection to each admitted neighbour that may be a relay. */
  readonly candidates: () => readonly Connection[]
  readonly onChange: () => void
  readonly log: Logger
}

/**
 * Holds reservations at two relays, through which others can reach this peer. Every peer does so, because it cannot know whether a firewall
 * blocks some machines from dialling it. libp2p's own relay discovery is not used, because it would accept strangers as relays, and never
 * retries after a rejection.
 */
export class RelayReservations {
  readonly #init: RelayReservationsInit
  /** The addresses of each relay, by its peer id. The list is empty while the request is under way. */
  readonly #relays = new Map<string, readonly string[]>()
  readonly #notBeforeMs = new WeakMap<Connection, number>()
  #fullAtMs = -Infinity

  constructor(init: RelayReservationsInit) {
    this.#init = init
  }

  /** Returns the addresses of the relays themselves. */
  relayAddresses(): readonly string[] {
    return [...this.#relays.values()].flat()
  }

  has(relay: string): boolean {
    return this.#relays.has(relay)
  }

  needsMoreRelays(): boolean {
    return this.#relays.size < relaysWanted
  }

  /** Whether this peer has no relay, and a relay without free capacity has recently refused it a reservation. */
  wasRefusedByFullRelay(): boolean {
    return this.relayAddresses().length === 0 && performance.now() < this.#fullAtMs + 2 * retryMs.full
  }

  /** Requests relay reservations from neighbours if this peer has too few. */
  maintain(): void {
    if (!this.needsMoreRelays()) return
    for (const connection of this.#init.candidates()) {
      const isDue = performance.now() >= (this.#notBeforeMs.get(connection) ?? 0)
      if (isDue && this.needsMoreRelays() && !this.has(connection.remotePeer.toString())) void this.#reserve(connection)
    }
  }

  async #reserve(connection: Connection): Promise<void> {
    const { onChange, log } = this.#init
    const relay = connection.remotePeer.toString()
    this.#relays.set(relay, [])
    const outcome = await requestReservation(connection).catch((thrown: unknown) => {
      log.debug({ relay, cause: messageOf(thrown) }, 'could not get a reservation at a relay')
      return (thrown as Error).name === 'UnsupportedProtocolError' ? ('late' as const) : ('soon' as const)
    })
    if (typeof outcome === 'string' || connection.status !== 'open') {
      this.#relays.delete(relay)
      if (outcome === 'full') this.#fullAtMs = performance.now()
      this.#notBeforeMs.set(connection, performance.now() + retryMs[typeof outcome === 'string' ? outcome : 'late'])
      this.maintain()
      return
    }
    this.#relays.set(relay, outcome)
    const release = (): void => {
      this.#relays.delete(relay)
      onChange()
    }
    connection.addEventListener('close', release, { once: true })
    onChange()
  }
}

/**
 * Requests a relay reservation, and returns the relay's addresses. If the relay refuses, returns a key of `retryMs`, which selects the
 * delay before the next attempt.
 */
async function requestReservation(connection: Connection): Promise<readonly string[] | keyof typeof retryMs> {
  const { stream, answer } = await sendRelayRequest(connection, relayProtocols.hop, [
    [relayFields.hop.type, relayMessageTypes.hop.reserve]
  ])
  await stream.close()
  if (hasRelayFieldValue(answer, relayFields.hop.status, relayStatuses.denied)) return 'soon'
  if (hasRelayFieldValue(answer, relayFields.hop.status, relayStatuses.full)) return 'full'
  const reservation = decodeRelayMessage(listBinaryFieldValues(answer, relayFields.hop.reservation)[0])
  const addresses = listBinaryFieldValues(reservation, relayFields.reservation.addresses)
    .map(bytes => multiaddr(bytes).toString())
    .filter(address => peerIdOfAddress(address) === connection.remotePeer.toString())
  return addresses.length === 0 ? 'late' : addresses.slice(0, addressesPerRelayMax)
}

// The relay of a publicly reachable peer. A member that others cannot dial makes a relay reservation here, and keeps its connection open.
// Any program can then connect to that member through this peer. The connection is encrypted end to end, so the relay cannot read or change
// what it forwards.
//
// The protocol is libp2p's circuit relay v2. The library's own server is made for short connections: it has no backpressure and no rate
// limit, and its reservations outlast their connections.

import { TokenBucket } from '@instar/formats'
import {
  circuitsPerRelayConnectionMax,
  Libp2pTransport,
  limitStreamWindow,
  relayProtocols,
  type FrameTransport
} from '@instar/rpc'
import type { Connection, Stream } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { toString } from 'uint8arrays'
import { identifyRemoteMachine } from './connection-limiter.js'
import type { relayLimits } from './limits.js'
import type { RejectionCounter } from './rejection-counter.js'
import {
  decodeRelayMessage,
  encodeRelayMessage,
  hasRelayFieldValue,
  listBinaryFieldValues,
  receiveRelayMessage,
  relayFields,
  relayMessageTypes,
  relayStatuses,
  sendRelayMessage,
  sendRelayRequest,
  type RelayMessage
} from './relay-messages.js'

export interface RelayInit {
  readonly limits: typeof relayLimits
  readonly isAdmitted: (peer: string) => boolean
  /** The addresses at which other networks reach this peer. Without one, the relay takes no reservations. */
  readonly addresses: () => readonly string[]
  readonly refusals: RejectionCounter
  readonly now: () => number
}

/** The current load of a peer's relay. `bytes` is the total that it has forwarded since startup. */
export interface RelayLoad {
  readonly members: number
  readonly connections: number
  readonly bytes: number
}

/** A relayed connection. */
interface Circuit {
  readonly stream: Stream
  readonly target: Connection
  /** If a stranger opened this relayed connection, the stranger's IP address. Undefined if a member opened it. */
  readonly stranger: string | undefined
}

/** The flow-control window of a relayed stream. It allows 5 MB/s at a round-trip time of 100 ms. */
const windowBytesMax = 512 * 1024
const unreadBytesMax = 4096
/**
 * The lifetime that the relay reports for a reservation, because the protocol requires one. In fact, a reservation lasts as long as its
 * connection.
 */
const reservationTtlSeconds = 3600

/** Forwards connections to the members that have a reservation. */
export class Relay {
  readonly #init: RelayInit
  readonly #reservations = new Map<string, Connection>()
  readonly #circuits = new Set<Circuit>()
  readonly #rate: TokenBucket
  #bytes = 0

  constructor(init: RelayInit) {
    this.#init = init
    const bytesPerSecond = init.limits.mbits * 125_000
    this.#rate = new TokenBucket(bytesPerSecond, bytesPerSecond, init.now())
  }

  load(): RelayLoad {
    return { members: this.#reservations.size, connections: this.#circuits.size, bytes: this.#bytes }
  }

  has(member: string): boolean {
    return this.#reservations.has(member)
  }

  /** Handles a stream of the `hop` protocol. @throws Error if the request is malformed or late */
  async serve(stream: Stream, connection: Connection): Promise<void> {
    // Keep the read buffer small: until a circuit exists, the other end should send only its request.
    stream.maxReadBufferLength = unreadBytesMax
    const request = await receiveRelayMessage(stream)
    if (!connection.direct) sendStatus(stream, relayStatuses.refused)
    else if (hasRelayFieldValue(request, relayFields.hop.type, relayMessageTypes.hop.reserve))
      this.#reserve(stream, connection)
    else {
      const [id = new Uint8Array()] = listBinaryFieldValues(
        decodeRelayMessage(listBinaryFieldValues(request, relayFields.hop.peer)[0]),
        relayFields.peer.id
      )
      const status = await this.#connect(stream, connection, toString(id, 'base58btc'))
      if (status === relayStatuses.ok) return
      sendStatus(stream, status)
    }
    await stream.close()
  }

  /** Removes the relay reservations of peers that have disconnected or are no longer admitted. */
  pruneReservations(): void {
    for (const [peer, connection] of this.#reservations) {
      // Closing the connection notifies the peer that its relay reservation is revoked.
      if (!this.#init.isAdmitted(peer)) connection.abort(new Error('the peer is no longer admitted'))
      if (connection.status !== 'open') this.#reservations.delete(peer)
    }
  }

  #reserve(stream: Stream, connection: Connection): void {
    const { limits, isAdmitted, refusals, now } = this.#init
    const peer = connection.remotePeer.toString()
    const addresses = this.#init.addresses()
    if (addresses.length === 0) return sendStatus(stream, relayStatuses.refused)
    if (!isAdmitted(peer)) return sendStatus(stream, relayStatuses.denied)
    const before = this.#reservations.get(peer)
    if (before === undefined && this.#reservations.size >= limits.members) {
      refusals.count('connection', 'RelayFull', peer)
      return sendStatus(stream, relayStatuses.full)
    }
    this.#reservations.set(peer, connection)
    // If the member has reconnected, its earlier connection is dead. Abort the circuits (relayed connections) that still use it, so that
    // the programs at their other ends reconnect.
    for (const each of this.#circuits)
      if (each.target === before && before !== connection) each.stream.abort(new Error('the peer has reconnected'))
    const reservation = encodeRelayMessage([
      [relayFields.reservation.expire, Math.floor(now() / 1000) + reservationTtlSeconds],
      ...addresses.map(address => [relayFields.reservation.addresses, multiaddr(address).bytes] as const)
    ])
    sendStatus(stream, relayStatuses.ok, [[relayFields.hop.reservation, reservation]])
  }

  /**
   * Connects a stream to a member, and returns the relay protocol's status code. This method sends the response for `ok`. For any other
   * status, the caller must send it.
   */
  async #connect(stream: Stream, { remotePeer, remoteAddr }: Connection, member: string): Promise<number> {
    const target = this.#reservations.get(member)
    if (target?.status !== 'open' || stream.status !== 'open') return relayStatuses.noReservation
    const stranger = this.#init.isAdmitted(remotePeer.toString()) ? undefined : identifyRemoteMachine(remoteAddr)
    const circuit = { stream, target, stranger }
    if (!this.#hasCapacityFor(circuit)) {
      this.#init.refusals.count('connection', 'RelayFull', remotePeer.toString())
      return relayStatuses.full
    }
    this.#circuits.add(circuit)
    let far: Stream | undefined
    try {
      const asked = await sendRelayRequest(target, relayProtocols.stop, [
        [relayFields.stop.type, relayMessageTypes.stop.connect],
        [relayFields.stop.peer, encodeRelayMessage([[relayFields.peer.id, remotePeer.toMultihash().bytes]])]
      ])
      far = asked.stream
      if (!hasRelayFieldValue(asked.answer, relayFields.stop.status, relayStatuses.ok))
        throw new Error('the member refuses the connection')
      sendStatus(stream, relayStatuses.ok)
    } catch (thrown) {
      far?.abort(thrown as Error)
      this.#circuits.delete(circuit)
      return relayStatuses.failed
    }
    stream.addEventListener('close', () => void this.#circuits.delete(circuit))
    this.#join(stream, far)
    return relayStatuses.ok
  }

  /**
   * Whether the limits allow one more relayed connection. Clients and other non-members may together use half of each limit, so that
   * capacity remains for members. Non-members on one machine may use a quarter of each limit.
   */
  #hasCapacityFor({ target, stranger }: Circuit): boolean {
    const fits = (circuits: readonly Circuit[], limit: number): boolean => {
      const strangers = circuits.filter(each => each.stranger !== undefined)
      const ofMachine = strangers.filter(each => each.stranger === stranger)
      const hasShare = stranger === undefined || (strangers.length < limit / 2 && ofMachine.length < limit / 4)
      return circuits.length < limit && hasShare
    }
    const all = [...this.#circuits]
    const toTarget = all.filter(each => each.target === target)
    return fits(all, this.#init.limits.connections) && fits(toTarget, circuitsPerRelayConnectionMax)
  }

  #join(near: Stream, far: Stream): void {
    const spend = (bytes: number): number => {
      this.#bytes += bytes
      return this.#rate.spend(bytes, this.#init.now())
    }
    const [one, other] = [new CircuitEnd(near, spend), new CircuitEnd(far, spend)]
    one.forwardTo(other)
    other.forwardTo(one)
  }
}

/** One of the two streams of a circuit. It is read only while the other stream accepts bytes and the rate limit allows it. */
class CircuitEnd {
  readonly #transport: FrameTransport
  readonly #spend: (bytes: number) => number
  readonly #waitsFor = new Set<'drain' | 'rate'>()

  /** @param spend - counts forwarded bytes, and returns how many milliseconds to pause */
  constructor(stream: Stream, spend: (bytes: number) => number) {
    limitStreamWindow(stream, windowBytesMax)
    this.#transport = new Libp2pTransport(stream)
    this.#spend = spend
  }

  forwardTo(other: CircuitEnd): void {
    const out = other.#transport
    this.#transport.listen({
      data: chunk => {
        if (!out.send(chunk instanceof Uint8Array ? [chunk] : [...chunk])) this.#pause('drain')
        const waitMs = this.#spend(chunk.byteLength)
        if (waitMs === 0) return
        this.#pause('rate')
        setTimeout(() => this.#resume('rate'), waitMs).unref()
      },
      drain: () => other.#resume('drain'),
      end: error => {
        for (const each of [out, this.#transport]) {
          if (error === undefined) each.close().catch((thrown: unknown) => each.abort(thrown as Error))
          else each.abort(error)
        }
      }
    })
  }

  #pause(reason: 'drain' | 'rate'): void {
    this.#waitsFor.add(reason)
    this.#transport.pause()
  }

  #resume(reason: 'drain' | 'rate'): void {
    if (this.#waitsFor.delete(reason) && this.#waitsFor.size === 0) this.#transport.resume()
  }
}

function sendStatus(stream: Stream, status: number, more: RelayMessage = []): void {
  sendRelayMessage(stream, [
    [relayFields.hop.type, relayMessageTypes.hop.status],
    ...more,
    [relayFields.hop.status, status]
  ])
}

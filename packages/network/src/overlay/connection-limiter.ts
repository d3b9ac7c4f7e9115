import { messageOf, TokenBuckets } from '@instar/formats'
import { relayAddressOf } from '@instar/rpc'
import type { Connection, ConnectionGater, MultiaddrConnection } from '@libp2p/interface'
import { getNetConfig, isNetworkAddress } from '@libp2p/utils'
import type { Multiaddr } from '@multiformats/multiaddr'
import { BanList } from './ban-list.js'
import { HandshakeLimiter, type OpenConnection, selectConnectionsToClose } from './excess-connections.js'
import { connectionLimits } from './limits.js'
import type { RejectionCounter } from './rejection-counter.js'

export interface ConnectionLimiterInit {
  /** Whether all peers run on one machine. In that case, the per-machine limits would treat them all as a single source. */
  readonly sameMachine: boolean
  readonly limits?: Partial<typeof connectionLimits>
  readonly isNeighbour: (peer: string) => boolean
  readonly holdsReservation?: (peer: string) => boolean
  readonly refusals: RejectionCounter
  readonly now: () => number
}

/**
 * Refuses or closes connections that exceed a limit. The checks run cheapest first: the remote machine's connection rate and pending
 * handshakes, then bans, then the number of open connections.
 */
export class ConnectionLimiter {
  readonly #init: ConnectionLimiterInit
  readonly limits: typeof connectionLimits
  readonly bans: BanList
  readonly #handshakes: HandshakeLimiter
  readonly #newPerMachine: TokenBuckets
  readonly #open = new Map<string, Connection>()

  constructor(init: ConnectionLimiterInit) {
    this.#init = init
    this.limits = Object.freeze({ ...connectionLimits, ...init.limits })
    const { sameMachine, pendingPerMachineMax, perMachinePerSecond, perMachineAtOnce } = this.limits
    const perSecond = init.sameMachine ? sameMachine.perMachinePerSecond : perMachinePerSecond
    this.bans = new BanList(init.now)
    this.#handshakes = new HandshakeLimiter(init.sameMachine ? sameMachine.pendingMax : pendingPerMachineMax)
    this.#newPerMachine = new TokenBuckets({
      perSecond,
      atOnce: init.sameMachine ? perSecond : perMachineAtOnce,
      now: init.now,
      keysMax: 10_000
    })
  }

  /** The functions that libp2p calls at each step of a new connection. If one returns true, the connection is refused. */
  readonly gater: ConnectionGater = {
    denyDialPeer: peer => this.bans.has(peer.toString()),
    denyInboundConnection: connection => this.#isOverHostLimit(connection),
    denyInboundEncryptedConnection: peer => this.#isBanned(peer.toString()),
    denyInboundUpgradedConnection: (_peer, connection) => {
      this.#handshakes.end(identifyRemoteMachine(connection.remoteAddr), connection)
      return false
    }
  }

  /** Counts a new connection. If that exceeds a limit, closes either the new connection or other connections. */
  handleOpened(connection: Connection): void {
    this.#open.set(connection.id, connection)
    connection.addEventListener('close', () => void this.#open.delete(connection.id))
    if (connection.status !== 'open') this.#open.delete(connection.id)
    const { openMax, perPeerMax } = this.limits
    const peer = connection.remotePeer.toString()
    const all = [...this.#open.values()].map(each => this.#describe(each))
    if (all.length <= openMax && all.filter(each => each.peer === peer).length <= perPeerMax) return
    for (const { connection: excess, reason } of selectConnectionsToClose(all, this.limits)) {
      this.#init.refusals.count('connection', reason, excess.peer, excess.machine)
      this.#open.get(excess.id)?.abort(new Error(reason))
    }
  }

  #isOverHostLimit(connection: MultiaddrConnection): boolean {
    const machine = identifyRemoteMachine(connection.remoteAddr)
    const reason = !this.#newPerMachine.take(machine)
      ? 'ConnectionRateExceeded'
      : this.#handshakes.begin(machine, connection)
        ? undefined
        : 'TooManyHandshakes'
    if (reason !== undefined) this.#init.refusals.count('connection', reason, undefined, machine)
    else connection.addEventListener('close', () => this.#handshakes.end(machine, connection))
    return reason !== undefined
  }

  #isBanned(peer: string): boolean {
    if (!this.bans.has(peer)) return false
    this.#init.refusals.count('connection', 'Banned', peer)
    return true
  }

  #describe({ id, remotePeer, remoteAddr, direction, timeline }: Connection): OpenConnection {
    const peer = remotePeer.toString()
    return {
      id,
      peer,
      machine: identifyRemoteMachine(remoteAddr),
      inbound: direction === 'inbound',
      openedAtMs: timeline.open,
      holdsReservation: this.#init.holdsReservation?.(peer) === true,
      neighbour: this.#init.isNeighbour(peer)
    }
  }
}

/**
 * Returns the key for per-machine limits: the IP address of the other end. All connections that pass through the same relay share one key.
 * A direct connection to that relay has a different key.
 */
export function identifyRemoteMachine(address: Multiaddr): string {
  try {
    const machine = isNetworkAddress(address) ? getNetConfig(address).host : address.toString()
    return relayAddressOf(address.toString()) === undefined ? machine : `behind ${machine}`
  } catch (thrown) {
    return messageOf(thrown)
  }
}

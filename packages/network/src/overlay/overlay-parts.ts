import { omitUndefined } from '@instar/formats'
import type { PrivateKey } from '@libp2p/interface'
import type { Logger } from 'pino'
import type { PeerDatabase } from '../store/store.js'
import { ConnectionLimiter } from './connection-limiter.js'
import { createNode, type Libp2pNode, type Libp2pNodeInit } from './libp2p-node.js'
import type { connectionLimits, pingLimits, relayLimits } from './limits.js'
import { RejectionCounter } from './rejection-counter.js'
import { announcementTopicName, trustHeadsTopicName } from './topics.js'

export interface OverlayInit {
  readonly identity: PrivateKey
  /** The network id. The names of the gossip topics contain it. */
  readonly network: string
  /** The multiaddrs to listen on. With port 0, the system chooses a free port. */
  readonly listen: readonly string[]
  readonly announce?: readonly string[]
  /** The limits for relaying the connections of other peers. `false` turns relaying off. A peer relays only if it is publicly reachable. */
  readonly relay?: Partial<typeof relayLimits> | false
  /** Whether to request a forwarded port from the router with UPnP. */
  readonly upnp?: boolean
  /** Whether to look for peers in the local network. */
  readonly mdns?: boolean
  /** Multiaddrs with `/p2p/<peer id>` to dial at startup. The peer redials them with backoff while it has too few neighbours. */
  readonly bootstrap: readonly string[]
  /**
   * A protocol that only peers of this network support. The other end of a connection is treated as a neighbour if it supports this
   * protocol, and as a client otherwise.
   */
  readonly peerProtocol: string
  /**
   * Whether a peer is admitted to the network. While none of its neighbours is admitted, this peer keeps dialling admitted peers. Default:
   * all peers are admitted.
   */
  readonly isAdmitted?: (peer: string) => boolean
  /** Lifts the connection limits for peers that share one IP address. Default: true if the peer listens only on loopback. */
  readonly sameMachine?: boolean
  /** The interval and timeouts of the pings that detect dead connections. `false` turns them off. */
  readonly pings?: typeof pingLimits | false
  /** Stores the addresses of known peers, so that they survive a restart. */
  readonly store?: Pick<PeerDatabase, 'readKnownPeers' | 'writeKnownPeers'>
  readonly connections?: Partial<typeof connectionLimits>
  /** Counts refused connections and messages. Default: a new counter. */
  readonly refusals?: RejectionCounter
  readonly now?: () => number
  readonly random?: () => number
  readonly log: Logger
}

/** The libp2p node, and the parts that it shares with the overlay. */
export interface OverlayParts {
  readonly node: Libp2pNode
  readonly limiter: ConnectionLimiter
  /** The peer ids of the current neighbours. The overlay keeps this set up to date, and the connection limiter reads it. */
  readonly neighbourIds: Set<string>
  readonly refusals: RejectionCounter
  readonly now: () => number
}

/** Creates the libp2p node with its connection limits. The node is not started yet. */
export async function createOverlayParts(
  init: OverlayInit,
  own: Pick<Libp2pNodeInit, 'addresses' | 'isOwnRelay' | 'getsGossip'> & { holdsReservation(peer: string): boolean }
): Promise<OverlayParts> {
  const now = init.now ?? Date.now
  const neighbourIds = new Set<string>()
  const sameMachine = init.sameMachine ?? init.listen.every(address => /^\/(ip4\/127\.|ip6\/::1\/)/.test(address))
  const refusals = init.refusals ?? new RejectionCounter({ log: init.log, now })
  const limiter = new ConnectionLimiter({
    sameMachine,
    ...omitUndefined({ limits: init.connections }),
    holdsReservation: peer => own.holdsReservation(peer),
    isNeighbour: peer => neighbourIds.has(peer),
    refusals,
    now
  })
  const node = await createNode({
    identity: init.identity,
    listen: init.listen,
    ...own,
    isAdmitted: init.isAdmitted,
    links: true,
    topics: [trustHeadsTopicName(init.network), announcementTopicName(init.network)],
    sameMachine,
    connectionGater: limiter.gater,
    connections: limiter.limits,
    now
  })
  return { node, limiter, neighbourIds, refusals, now }
}

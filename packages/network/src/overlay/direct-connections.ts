import { messageOf } from '@instar/formats'
import { type Connector, pingAndAwaitResponse } from '@instar/rpc'
import type { Connection, Stream } from '@libp2p/interface'
import type { Logger } from 'pino'
import type { PeerAddressBook } from './address-book.js'
import { gossipLinkProtocol } from './gossip-link.js'
import type { Libp2pNode } from './libp2p-node.js'

export interface DirectConnectionUpgraderInit {
  readonly node: Libp2pNode
  readonly connector: Connector
  readonly book: PeerAddressBook
  readonly neighbours: ReadonlySet<string>
  /** Runs when the gossip stream to a neighbour is reopened. Messages may have been lost in the meantime. */
  readonly onRepair: (peer: string) => void
  readonly log: Logger
}

const retryMs = 5 * 60_000
const pingTimeoutMs = 10_000
const isOutboundGossipStream = ({ direction, writeStatus, protocol }: Stream): boolean =>
  direction === 'outbound' && writeStatus === 'writable' && protocol === gossipLinkProtocol

/** Replaces relayed connections with direct ones where possible, and moves gossip to the connection that remains. */
export class DirectConnectionUpgrader {
  readonly #init: DirectConnectionUpgraderInit
  /**
   * The last attempt to replace each relayed connection with a direct one. `ways` holds the peer's best connection and addresses at that
   * attempt, and `atMs` is its time.
   */
  readonly #tried = new WeakMap<Connection, { readonly ways: string; readonly atMs: number }>()
  /** Counts the consecutive calls of `maintain` that found no gossip stream to a neighbour. The key is the best connection to that neighbour. */
  readonly #roundsWithoutGossip = new WeakMap<Connection, number>()

  constructor(init: DirectConnectionUpgraderInit) {
    this.#init = init
  }

  /**
   * Repairs gossip streams, and tries to replace relayed connections with direct ones. Call it every few seconds. Both ends of a relayed
   * connection try to replace it, because often only one end can be dialled.
   */
  maintain(): void {
    const { node, book, connector, neighbours, log } = this.#init
    const connections = node.getConnections()
    const byPeer = Map.groupBy(connections, ({ remotePeer }) => remotePeer.toString())
    for (const peer of neighbours) this.#maybeRepairGossip(peer, byPeer.get(peer) ?? [])
    for (const relayed of connections.filter(({ direct }) => !direct)) {
      const peer = relayed.remotePeer.toString()
      if (!neighbours.has(peer)) continue
      const ways = [connector.findBestConnection(peer)?.id, ...book.addressesOf(peer)].join()
      const last = this.#tried.get(relayed)
      if (last?.ways === ways && performance.now() < last.atMs + retryMs) continue
      this.#tried.set(relayed, { ways, atMs: performance.now() })
      this.#replace(relayed, peer).catch((thrown: unknown) => {
        log.debug({ peer, cause: messageOf(thrown) }, 'found no direct connection')
      })
    }
  }

  /**
   * Reopens the gossip stream to a neighbour if it is missing. Gossipsub does not replace a stream that has failed or lost its connection,
   * but running libp2p's identify makes it open a new one.
   */
  #maybeRepairGossip(peer: string, connections: readonly Connection[]): void {
    const { node, connector, onRepair, log } = this.#init
    if (connections.some(({ streams }) => streams.some(isOutboundGossipStream))) {
      for (const each of connections) this.#roundsWithoutGossip.delete(each)
      return
    }
    const best = connector.findBestConnection(peer)
    if (best === undefined) return
    const rounds = (this.#roundsWithoutGossip.get(best) ?? 0) + 1
    this.#roundsWithoutGossip.set(best, rounds)
    // Retry with exponential backoff, in rounds 2, 4, 8 and so on. Skip the first round, because the stream may still be opening.
    if (rounds < 2 || !Number.isInteger(Math.log2(rounds))) return
    node.services.identify.identify(best).then(
      ({ protocols }) => (protocols.includes(gossipLinkProtocol) ? onRepair(peer) : undefined),
      (thrown: unknown) => log.debug({ peer, cause: messageOf(thrown) }, 'could not identify a neighbour again')
    )
  }

  async #replace(relayed: Connection, peer: string): Promise<void> {
    const { connector, book } = this.#init
    const direct = await connector.connectDirectly(peer, book.addressesOf(peer))
    // Ping the direct connection before closing the relayed one, because it may be an old connection that has died unnoticed.
    if (await pingAndAwaitResponse(direct, pingTimeoutMs)) await relayed.close()
  }
}

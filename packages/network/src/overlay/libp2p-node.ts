import { messageOf } from '@instar/formats'
import { gossipsub, StrictNoSign, type GossipSub, type GossipSubComponents } from '@chainsafe/libp2p-gossipsub'
import { createTopicScoreParams } from '@chainsafe/libp2p-gossipsub/score'
import {
  createConnectionModules,
  createListenAddressService,
  dialTimeoutMs,
  disableGossipDeliveryRecords,
  evictSeenGossipMessage,
  restrictGossipRecipients,
  throttleIHaveMessages,
  waitAtMost
} from '@instar/rpc'
import { identify, type Identify } from '@libp2p/identify'
import type { ConnectionGater, Libp2p, PeerId, PrivateKey } from '@libp2p/interface'
import { ping } from '@libp2p/ping'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import type { Logger } from 'pino'
import {
  computeGossipMessageId,
  computeGossipMessageIdBytes,
  gossipMessageIdToString,
  installGossipLinks
} from './gossip-link.js'
import { connectionLimits, gossipLimits } from './limits.js'
import { withGossipRateLimit } from './gossip-rate-limit.js'

export interface Libp2pNodeInit {
  readonly identity: PrivateKey
  readonly listen: readonly string[]
  /** Returns the addresses that this node reports as its own. Default: those that libp2p has confirmed. */
  readonly addresses?: () => readonly string[]
  readonly isOwnRelay?: (relay: string) => boolean
  /** Selects the neighbours that get gossip. Default: all. */
  readonly getsGossip?: (peer: string) => boolean
  /** Selects the neighbours whose gossip is read at the full rate. Default: all. */
  readonly isAdmitted?: ((peer: string) => boolean) | undefined
  /** Whether gossip is batched for each neighbour; see {@link installGossipLinks}. Attackers in tests leave it off, to send any frame. */
  readonly links?: boolean
  readonly topics: readonly string[]
  readonly sameMachine: boolean
  readonly connectionGater: ConnectionGater
  readonly connections?: Pick<typeof connectionLimits, 'openMax' | 'pendingMax' | 'handshakeMs' | 'sameMachine'>
  readonly now?: () => number
}

export type Libp2pNode = Libp2p<{ pubsub: GossipSub; identify: Identify; listening: ListenAddressService }>

/** Lists all addresses on which the node listens. libp2p's own `getMultiaddrs` leaves out the public addresses. */
interface ListenAddressService {
  addresses(): readonly string[]
}

/** gossipsub gives each neighbour a score, and ignores neighbours below these limits. Only rejected messages lower a score. */
const scoreThresholds = { gossipThreshold: -100, publishThreshold: -200, graylistThreshold: -300 }

const topicScore = createTopicScoreParams({
  topicWeight: 1,
  timeInMeshWeight: 0.01,
  timeInMeshQuantum: 1000,
  timeInMeshCap: 100,
  firstMessageDeliveriesWeight: 0.1,
  firstMessageDeliveriesDecay: 0.9,
  firstMessageDeliveriesCap: 50,
  // Do not penalize neighbours that deliver no messages, because a topic can be quiet for hours.
  meshMessageDeliveriesWeight: 0,
  meshFailurePenaltyWeight: 0,
  // The penalty is the square of the number of rejected messages, and decays over time. gossipsub stops gossiping with a peer after 4
  // rejections, and ignores the peer after 6.
  invalidMessageDeliveriesWeight: -10,
  invalidMessageDeliveriesDecay: 0.98
})

/**
 * The margin between `openMax` and libp2p's own, higher connection limit. The margin lets `ConnectionLimiter` choose which connection to
 * close. Without it, libp2p would always refuse the newest connection.
 */
const spareConnections = 64

/** The maximum number of entries of each kind in one gossipsub frame. Instar needs only two topics. */
const decodeRpcLimits = {
  maxSubscriptions: 64,
  maxMessages: 5000,
  maxIhaveMessageIDs: 5000,
  maxIwantMessageIDs: 5000,
  maxIdontwantMessageIDs: 512,
  maxControlMessages: 512,
  maxPeerInfos: 16
}

const stopTimeoutMs = 5000

/** The delay before a disconnected peer's data is deleted. libp2p still uses the data briefly after the disconnection. */
const peerRecordRetentionMs = 10_000

/** Creates the libp2p node of a peer, but does not start it. */
export async function createNode(init: Libp2pNodeInit): Promise<Libp2pNode> {
  const { openMax, pendingMax, handshakeMs, sameMachine } = init.connections ?? connectionLimits
  const now = init.now ?? Date.now
  return createLibp2p({
    start: false,
    privateKey: init.identity,
    nodeInfo: { name: 'instar', version: '1' },
    addresses: {
      listen: [...init.listen],
      announceFilter: confirmed => init.addresses?.().map(address => multiaddr(address)) ?? confirmed
    },
    ...createConnectionModules(init.isOwnRelay),
    connectionGater: init.connectionGater,
    // `ConnectionMonitor` replaces libp2p's monitor.
    connectionMonitor: { enabled: false },
    connectionManager: {
      maxConnections: openMax + spareConnections,
      maxIncomingPendingConnections: init.sameMachine ? sameMachine.pendingMax : pendingMax,
      inboundUpgradeTimeout: handshakeMs,
      addressDialTimeout: dialTimeoutMs,
      // Effectively disables libp2p's per-machine rate limit. `ConnectionLimiter` enforces its own limit, and counts the refusals.
      inboundConnectionThreshold: 10_000
    },
    services: {
      // Use a long timeout to allow for slow links. A peer whose identify request times out never becomes a neighbour.
      identify: identify({ timeout: 60_000 }),
      listening: createListenAddressService,
      ping: ping(),
      pubsub: createRateLimitedGossipsub(init, now)
    }
  })
}

/** Stops the node, but waits at most a few seconds. libp2p waits for the remote end of each connection, and that end may be dead. */
export async function stopLibp2pNode(node: Libp2p, log: Logger): Promise<void> {
  if (!(await waitAtMost(stopTimeoutMs, Promise.resolve(node.stop()))))
    log.warn({ stopTimeoutMs }, 'libp2p did not stop in time; the process ends without waiting for it')
}

/**
 * Deletes libp2p's records of a disconnected peer. libp2p would keep them forever, so an attacker could fill the memory by connecting with
 * new peer ids.
 */
export function schedulePeerRecordDeletion(node: Libp2pNode, peer: PeerId, log: Logger): void {
  setTimeout(() => {
    if (node.status !== 'started' || node.getConnections(peer).length > 0) return
    node.peerStore.delete(peer).catch((thrown: unknown) => {
      log.debug({ peer: peer.toString(), cause: messageOf(thrown) }, 'could not remove a peer from the peer store')
    })
  }, peerRecordRetentionMs).unref()
}

/** Creates gossipsub with a rate limit on reading from each neighbour; see {@link withGossipRateLimit}. */
function createRateLimitedGossipsub(
  init: Libp2pNodeInit,
  now: () => number
): (components: GossipSubComponents) => GossipSub {
  const create = gossipsub({
    // Do not let gossipsub sign messages. Their content is already signed, and a second signature would give identical messages different
    // ids.
    globalSignaturePolicy: StrictNoSign,
    msgIdFn: computeGossipMessageIdBytes,
    msgIdToStrFn: gossipMessageIdToString,
    allowedTopics: [...init.topics],
    maxTopicBytesPerPeer: 64 * 1024,
    maxInboundDataLength: gossipLimits.rpcBytesMax,
    maxOutboundBufferSize: gossipLimits.unsentBytesMax,
    decodeRpcLimits,
    // Never send IDONTWANT, which asks neighbours not to send further copies of a message. gossipsub would send it before the first copy is
    // validated. If that copy were then dropped, no other copy would arrive.
    idontwantMinDataSize: Infinity,
    // Send IHAVE offers to all neighbours outside gossipsub's mesh, and not only to a random subset. Strangers can fill the mesh, and they
    // would also make up most of a random subset.
    gossipFactor: 1,
    // Use a smaller mesh than gossipsub's default of 4 to 12 peers. That suffices, because a peer receives each message from most of its
    // mesh, and IHAVE offers fill any gap. Keep the maximum `Dhi` above twice the minimum `Dlo`. Otherwise all meshes fill up as peers
    // join, and no mesh accepts the next peer.
    D: 3,
    Dlo: 2,
    Dhi: 5,
    Dscore: 2,
    Dout: 1,
    mcacheGossip: heartbeatsPerOfferMax,
    mcacheLength: 2 * heartbeatsPerOfferMax,
    floodPublish: false,
    // Gossipsub's batch publishing would bypass `restrictGossipRecipients`.
    batchPublish: false,
    fallbackToFloodsub: false,
    allowPublishToZeroTopicPeers: true,
    ignoreDuplicatePublishError: true,
    scoreThresholds,
    scoreParams: {
      topics: Object.fromEntries(init.topics.map(topic => [topic, topicScore])),
      // Disable the penalty for peers that share an IP address, as all peers behind one router or relay do. With the penalty, gossipsub
      // would ignore them if there were more than 15.
      IPColocationFactorWeight: 0
    }
  })
  return components => {
    const pubsub = withFewerOffers(create(withGossipRateLimit(components, now, init.isAdmitted)))
    disableGossipDeliveryRecords(pubsub)
    if (init.getsGossip !== undefined) restrictGossipRecipients(pubsub, init.getsGossip)
    // Install the links, which queue outgoing gossip, after the recipient filter. The filter then applies when a message leaves the queue,
    // so a neighbour that was revoked meanwhile receives no queued message.
    installGossipLinks(pubsub, init.links === true)
    return pubsub
  }
}

/**
 * The maximum number of gossipsub heartbeats (one per second) between two IHAVE offers. Each offer lists the messages from this same number
 * of past heartbeats, so no message is left out.
 */
const heartbeatsPerOfferMax = 6
const offersPerHeartbeat = 3

/**
 * Makes gossipsub send IHAVE offers less often as the number of neighbours grows. Sending each neighbour an offer every second would cost
 * more than the messages themselves.
 */
function withFewerOffers(pubsub: GossipSub): GossipSub {
  let heartbeats = 0
  throttleIHaveMessages(pubsub, () => {
    const isDue = ++heartbeats >= Math.min(heartbeatsPerOfferMax, pubsub.getPeers().length / offersPerHeartbeat)
    if (isDue) heartbeats = 0
    return isDue
  })
  return pubsub
}

/** Removes a message from gossipsub's cache of seen messages, so that gossipsub validates the next copy again. */
export function markGossipUnseen(pubsub: GossipSub, topic: string, data: Uint8Array): void {
  evictSeenGossipMessage(pubsub, computeGossipMessageId(topic, data))
}

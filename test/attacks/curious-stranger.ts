// An attacker that is not a member, and has only the public ticket. It requests data over every protocol, and tries to make the members
// connect to it.

import { parseTicket } from '@instar/formats'
import { exchangeHellos, Libp2pTransport, rpcProtocol } from '@instar/rpc'
import { createEmptyTrustState, summariseTrustHeads } from '@instar/signer/internal'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { lpStream } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { onTestFinished } from 'vitest'
import { encodeRollCall } from '../../packages/network/src/liveness/roll-call-streams.js'
import { sealAnnouncement } from '../../packages/network/src/overlay/announcement-envelope.js'
import { createNode } from '../../packages/network/src/overlay/libp2p-node.js'
import { announcementTopicName, trustHeadsTopicName } from '../../packages/network/src/overlay/topics.js'
import { SyncMessageStream } from '../../packages/network/src/sync/message-stream.js'
import {
  encodeSyncMessage,
  syncProtocol,
  type SyncHello,
  type SyncMessage
} from '../../packages/network/src/sync/messages.js'
import { createAnnouncementContent } from '../../packages/network/test/peers.js'

const rollCallProtocol = '/instar/roll-call/1'

/** Starts the attacker. It connects to the ticket's first address, and stays connected until the test ends. */
export async function startProbingStranger(ticket: string) {
  const { network, addresses } = parseTicket(ticket)
  const identity = await generateKeyPair('Ed25519')
  const topics = [trustHeadsTopicName(network), announcementTopicName(network)]
  const node = await createNode({
    identity,
    topics,
    listen: ['/ip4/127.0.0.1/tcp/0'],
    sameMachine: true,
    connectionGater: {}
  })
  onTestFinished(() => node.stop())
  const peer = node.peerId.toString()
  const received: Uint8Array[] = []
  const callers = new Set<string>()
  const heads = summariseTrustHeads(createEmptyTrustState(network))
  const announcement = await sealAnnouncement(
    { ...createAnnouncementContent(1), format: 1, network, peer, epoch: 1, seq: 1 },
    identity
  )
  const hello = (): SyncHello => ({
    type: 'hello',
    network,
    version: 0,
    chainId: network,
    clockMs: Date.now(),
    heads,
    peers: [{ peer, addresses: node.getMultiaddrs().map(String), lastSeenMs: Date.now() }],
    digest: ['other'],
    known: [],
    announcements: [announcement],
    certificates: []
  })
  const signal = AbortSignal.timeout(300_000)
  const record = (message: SyncMessage | undefined) => message && received.push(encodeSyncMessage(message))

  node.addEventListener('peer:connect', ({ detail }) => callers.add(detail.toString()))
  node.addEventListener('peer:identify', ({ detail }) => received.push(Buffer.from(detail.listenAddrs.join())))
  node.services.pubsub.addEventListener('message', ({ detail }) => received.push(detail.data))
  await node.handle(rollCallProtocol, stream =>
    stream.addEventListener('message', ({ data }) => received.push(data.subarray()))
  )
  await node.handle(syncProtocol, async stream => {
    const frames = new SyncMessageStream(stream, 10_000, signal)
    record(await frames.receive())
    // Claim to have a newer root document. The peer then sends a request for it, which could leak the peer's certificate.
    await frames.send({ ...hello(), heads: { ...heads, root: { version: 9, hash: 'ab'.repeat(32) } } })
    record(await frames.receive())
    await frames.send({ type: 'documents', documents: [] })
    frames.close()
  })
  await node.start()
  for (const topic of topics) node.services.pubsub.subscribe(topic)
  // Dial for each stream, because the peer drops the connection if this process is too busy to respond to a ping.
  const open = (protocol: string) => node.dialProtocol(multiaddr(addresses[0]), protocol)

  async function sync(...requests: SyncMessage[]): Promise<void> {
    const frames = new SyncMessageStream(await open(syncProtocol), 10_000, signal)
    for (const request of requests) {
      await frames.send(request)
      record(await frames.receive())
    }
    frames.close()
  }

  async function ask(): Promise<void> {
    await lpStream(await open(rollCallProtocol)).write(encodeRollCall({ asks: true, present: [] }))
    await node.services.pubsub.publish(announcementTopicName(network), announcement)
    await sync(hello(), { type: 'pull', heads }, { type: 'compare', bucketCount: 1, buckets: [0], known: [] })
    await sync({ type: 'askOutput', credential: {} })
    const keep = (theirs: object) => received.push(Buffer.from(JSON.stringify(theirs)))
    const greeted = await exchangeHellos({
      transport: new Libp2pTransport(await open(rpcProtocol)),
      hello: { format: { min: 1, max: 1 }, network, role: 'peer', versions: [], instar: '0.3.0' },
      onUpdate: keep
    })
    keep(greeted.hello)
  }

  await ask()
  return {
    /** Sends all requests once more, and returns all data that the stranger has received since it connected. */
    async learnt(): Promise<string> {
      await ask()
      return Buffer.concat(received).toString('latin1')
    },
    /** Returns the ids of all peers that have been connected to the stranger. */
    callers: () => [...callers]
  }
}

// The parts of the application that do not depend on the format of a post: its connections, its sync and its HTTP interface.

import { createServer, type IncomingMessage } from 'node:http'
import { json } from 'node:stream/consumers'
import type { GossipSub } from '@libp2p/gossipsub'
import type { Libp2p, PeerId } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { friends, httpPort } from './settings.ts'
import { listPosts, storePost } from './store.ts'

interface PostFormat {
  /** Signs and broadcasts a post, and returns its bytes. */
  readonly publish: (post: never) => Promise<Uint8Array>
  /** Verifies and decodes a post. Rejects if this node cannot use it. */
  readonly open: (bytes: Uint8Array) => Promise<object>
}

type FeedNode = Libp2p<{ pubsub: GossipSub }>

const syncProtocol = '/feed/sync/1.0.0'
const redialMs = 500

export async function runFeed(node: FeedNode, format: PostFormat): Promise<void> {
  // The sync also ends with an exception after the last post. The next connection repeats a sync that has failed.
  node.addEventListener('peer:identify', ({ detail }) => void sync(node, detail.peerId, format).catch(() => undefined))
  await node.handle(syncProtocol, async stream => {
    const frames = lpStream(stream)
    for (const { bytes } of listPosts()) await frames.write(bytes)
    await stream.close()
  })
  const redial = setInterval(() => {
    // A friend may be down, so try it again later.
    for (const friend of friends) node.dial(multiaddr(friend)).catch(() => undefined)
  }, redialMs)
  const server = createServer((request, response) => {
    void respond(node, format, request).then(
      body => response.setHeader('content-type', 'application/json').end(JSON.stringify(body)),
      (error: unknown) => response.writeHead(400).end(String(error))
    )
  }).listen(Number(httpPort), '127.0.0.1')
  process.once('SIGTERM', () => {
    clearInterval(redial)
    server.close()
    void node.stop()
  })
}

/** Fetches the posts that this node has missed, for example during its restart. */
async function sync(node: FeedNode, neighbour: PeerId, { open }: PostFormat): Promise<void> {
  const frames = lpStream(await node.dialProtocol(neighbour, syncProtocol))
  for (;;) {
    const bytes = (await frames.read()).subarray()
    // Skip a post that this version cannot hold. The sync after the next upgrade fetches it again.
    if (await open(bytes).catch(() => false)) storePost(bytes, 'sync')
  }
}

async function respond(node: FeedNode, { publish, open }: PostFormat, request: IncomingMessage): Promise<unknown> {
  if (request.method === 'POST') {
    storePost(await publish((await json(request)) as never), 'own')
    return 'sent'
  }
  if (request.url === '/neighbours') return listNeighbours(node.services.pubsub)
  const posts = await Promise.allSettled(
    listPosts().map(async ({ bytes, source }) => ({ ...(await open(bytes)), source }))
  )
  // After a rollback, the store can have posts that this version cannot hold.
  return posts.flatMap(each => (each.status === 'fulfilled' ? each.value : []))
}

function listNeighbours(pubsub: GossipSub): object[] {
  // Gossipsub has these methods, but its type omits them.
  const router = pubsub as unknown as { getScore(id: string): number; getMeshPeers(topic: string): string[] }
  const mesh = router.getMeshPeers('/feed/posts')
  return pubsub
    .getSubscribers('/feed/posts')
    .map(each => each.toString())
    .map(id => ({ id, score: router.getScore(id), isInMesh: mesh.includes(id) }))
}

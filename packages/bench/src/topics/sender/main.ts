import { setTimeout as sleep } from 'node:timers/promises'
import { topics } from '@instar/topics'
import { multiaddr } from '@multiformats/multiaddr'
import { hasValidSize, jsonCodec, OldPost, oldPosts, Post, posts } from '../../fixtures/posts.js'
import { serveParentRequests } from '../../processes/serve-parent-requests.js'
import { createGossipNode } from '../gossip-node.js'

/** Either an address to connect to, or the messages to send. The sender pauses after each `burst` of messages. */
export type SenderRequest = string | { readonly kind: MessageKind; readonly count: number; readonly burst: number }
export type MessageKind = keyof typeof publishers

const pauseMs = 2
const text = 'x'.repeat(200)
const node = await createGossipNode()
const { pubsub } = node.services
const oldService = topics({ verify: hasValidSize })({ pubsub })
// A node that only publishes never connects to its peer, so these settings can stand in for one.
const released = { [posts.topic]: { first: 1, fingerprint: posts.fingerprint } }
process.env['INSTAR_TOPICS'] = JSON.stringify({ version: 2, contract: 2, topics: released })
const service = topics({ verify: hasValidSize })({ pubsub })

const publishers = {
  plain: (id: number) => pubsub.publish('plain', jsonCodec.encode(Post.parse({ id, body: text, tags: [] }))),
  same: (id: number) => service.publish(posts, { id, body: text, tags: [] }),
  old: (id: number) => oldService.publish(oldPosts, { id, text }),
  http: (id: number) => pubsub.publish('http', jsonCodec.encode(OldPost.parse({ id, text })))
}

serveParentRequests<SenderRequest, null>(async request => {
  if (typeof request === 'string') {
    await node.dial(multiaddr(request))
    while (pubsub.getSubscribers('http').length === 0 || pubsub.getPeers().length === 0) await sleep(50)
    return null
  }
  for (let id = 1; id <= request.count; id++) {
    await publishers[request.kind](id)
    if (id % request.burst === 0) await sleep(pauseMs * request.burst)
  }
  return null
})

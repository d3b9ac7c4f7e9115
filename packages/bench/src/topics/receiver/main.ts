// The program that receives the broadcasts of all subjects. Each subject has a topic. It decodes and validates each message once.

import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { TopicValidatorResult } from '@chainsafe/libp2p-gossipsub'
import { topics } from '@instar/topics'
import { hasValidSize, jsonCodec, oldPosts, Post, posts } from '../../fixtures/posts.js'
import { createGossipNode } from '../gossip-node.js'

const { Accept, Ignore, Reject } = TopicValidatorResult
const node = await createGossipNode()
const { pubsub } = node.services
let peerUrl = ''
let received = 0
let waiting: { readonly count: number; readonly resolve: () => void } | undefined

function receive(): void {
  if (++received === waiting?.count) waiting.resolve()
}

pubsub.topicValidators.set('plain', (_, { data }) =>
  hasValidSize(data) && Post.safeParse(jsonCodec.decode(data)).success ? Accept : Reject
)
pubsub.addEventListener('message', ({ detail }) => detail.topic === 'plain' && receive())
pubsub.subscribe('plain')

// Both versions run this file. Only version 2 is measured.
const service = topics({ verify: hasValidSize })({ pubsub })
if (service.version === 1) service.subscribe(oldPosts, receive)
else service.subscribe(posts, receive)

// This needs no topics: the message goes to the peer as a call of version 1, and returns translated at the route /inbox.
pubsub.topicValidators.set('http', async (_, { data }) => {
  const headers = { 'instar-version': '1', 'content-type': 'application/json' }
  const response = await fetch(`${peerUrl}/inbox`, { method: 'POST', headers, body: Buffer.from(data) })
  await response.arrayBuffer()
  return hasValidSize(data) && response.ok ? Accept : Ignore
})
pubsub.subscribe('http')

const routes: Record<string, (body: unknown) => unknown> = {
  '/inbox': body => Post.safeParse(body).success && (receive(), true),
  '/connect': body => ((peerUrl = body as string), node.getMultiaddrs().join()),
  '/await': body =>
    received >= (body as number) || new Promise<void>(resolve => (waiting = { count: body as number, resolve }))
}
createServer((request, response) => {
  void json(request)
    .then(body => routes[request.url ?? '']?.(body))
    .then(result => response.setHeader('content-type', 'application/json').end(JSON.stringify(result ?? true)))
}).listen(Number(process.argv[2]), '127.0.0.1')

import { topics } from '@instar/topics'
import { createLibp2p } from 'libp2p'
import { sign, verify } from '../lib/identity.ts'
import { nodeOptions, services } from '../lib/network.ts'
import { runFeed } from '../lib/run-feed.ts'
import { storePost } from '../lib/store.ts'
import { posts } from './posts.ts'

const node = await createLibp2p({ ...nodeOptions, services: { ...services, topics: topics({ sign, verify }) } })
node.services.topics.subscribe(posts, ({ bytes }) => storePost(bytes, 'broadcast'))

await runFeed(node, {
  open: async bytes => (await node.services.topics.open(posts, bytes)).value,
  publish: post => node.services.topics.publish(posts, post)
})

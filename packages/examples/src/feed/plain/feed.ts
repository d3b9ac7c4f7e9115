import { TopicValidatorResult } from '@libp2p/gossipsub'
import * as cbor from 'cborg'
import { createLibp2p } from 'libp2p'
import * as z from 'zod'
import { sign, verify } from '../lib/identity.ts'
import { nodeOptions, services } from '../lib/network.ts'
import { runFeed } from '../lib/run-feed.ts'
import { storePost } from '../lib/store.ts'

const Post = z.object({ id: z.string(), text: z.string() })
const node = await createLibp2p({ ...nodeOptions, services })
const { pubsub } = node.services

const open = async (bytes: Uint8Array) => Post.parse(cbor.decode((await verify(bytes)) || new Uint8Array()))
pubsub.topicValidators.set('/feed/posts', (_, { data }) =>
  open(data).then(
    () => TopicValidatorResult.Accept,
    () => TopicValidatorResult.Reject
  )
)
pubsub.addEventListener('message', ({ detail }) => storePost(detail.data, 'broadcast'))
pubsub.subscribe('/feed/posts')

await runFeed(node, {
  open,
  async publish(post) {
    const bytes = await sign(cbor.encode(Post.parse(post)))
    await pubsub.publish('/feed/posts', bytes)
    return bytes
  }
})

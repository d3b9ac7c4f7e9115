// The behaviour of the service on real gossipsub nodes. Each supported release of libp2p runs this suite.

import type * as Gossipsub from '@libp2p/gossipsub'
import type * as Identify from '@libp2p/identify'
import type * as Noise from '@libp2p/noise'
import type * as Tcp from '@libp2p/tcp'
import type * as Yamux from '@libp2p/yamux'
import type * as Libp2p from 'libp2p'
import { expect, onTestFinished, test } from 'vitest'
import { encodeEnvelope } from '../src/envelope.js'
import type { RefusalCode, Topic } from '../src/index.js'
import { json, newPosts, oldPosts, signing, startFakePeer } from './fake-peer.js'

/** The exports of libp2p and its modules. Those of libp2p 2 have the same names. */
export type Libp2pModules = Pick<typeof Libp2p, 'createLibp2p'> &
  Pick<typeof Gossipsub, 'gossipsub'> &
  Pick<typeof Identify, 'identify'> &
  Pick<typeof Noise, 'noise'> &
  Pick<typeof Tcp, 'tcp'> &
  Pick<typeof Yamux, 'yamux'>

const patiently = { timeout: 30_000 }
/** Only invalid messages change a score. */
const scoring = {
  topicWeight: 1,
  timeInMeshWeight: 0,
  firstMessageDeliveriesWeight: 0,
  meshMessageDeliveriesWeight: 0,
  meshFailurePenaltyWeight: 0,
  invalidMessageDeliveriesWeight: -1,
  invalidMessageDeliveriesDecay: 0.99
}

async function startNode(modules: Libp2pModules, version: 1 | 2, options: Partial<Gossipsub.GossipsubOpts>) {
  const peer = await startFakePeer(version)
  const [values, refusals] = [new Array<unknown>(), new Array<RefusalCode>()]
  const node = await modules.createLibp2p({
    addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
    transports: [modules.tcp()],
    connectionEncrypters: [modules.noise()],
    streamMuxers: [modules.yamux()],
    services: {
      identify: modules.identify(),
      pubsub: modules.gossipsub({
        heartbeatInterval: 100,
        scoreParams: { topics: { posts: scoring as never } },
        ...options
      }),
      topics: peer.topics({ onRefused: ({ error }) => refusals.push(error.code) })
    }
  })
  onTestFinished(() => node.stop())
  const { pubsub, topics } = node.services
  const posts: Topic = version === 1 ? oldPosts : newPosts
  topics.subscribe(posts, ({ value }) => {
    if (JSON.stringify(value).includes('fatal')) throw new Error('the handler dislikes it')
    values.push(value)
  })
  // Gossipsub has these methods, but its type omits them.
  const router = pubsub as unknown as { getScore(id: string): number; getMeshPeers(topic: string): string[] }
  return { node, pubsub, topics, peer, values, refusals, router, id: node.peerId.toString() }
}

/** Two new nodes that reach each other only through an old one. */
async function startLine(modules: Libp2pModules, options: Partial<Gossipsub.GossipsubOpts> = {}) {
  const [first, old, last] = await Promise.all([
    startNode(modules, 2, options),
    startNode(modules, 1, options),
    startNode(modules, 2, options)
  ])
  for (const each of [first, last]) await each.node.dial(old.node.getMultiaddrs())
  await expect
    .poll(() => [first, old, last].map(each => each.router.getMeshPeers('posts').length), patiently)
    .toEqual([1, 2, 1])
  return { first, old, last }
}

const seal = (version: number, value: unknown) =>
  signing.sign(encodeEnvelope({ version, encoded: json.encode(value) }, 1))

/** Defines the tests. */
export function testTopicsOnGossipsub(load: () => Libp2pModules): void {
  test.for([
    ['signed by gossipsub', {}],
    ['without a signature of gossipsub', { globalSignaturePolicy: 'StrictNoSign' }],
    ['with asynchronous validation', { asyncValidation: true }]
  ] as const)('an old node relays new messages without waiting for its peer, %s', async ([, options]) => {
    const { first, old, last } = await startLine(load(), options)
    const { promise, resolve } = Promise.withResolvers<undefined>()
    old.peer.responding = promise
    const sent = [
      { body: 'tagged', tags: ['x'] },
      { body: 'plain', tags: [] }
    ]
    for (const each of sent) await first.topics.publish(newPosts, each)
    await expect.poll(() => last.values, patiently).toEqual(sent)
    expect([old.values, last.peer.requests]).toEqual([[], []])

    resolve(undefined)
    await old.topics.publish(oldPosts, { text: 'old' })
    await expect.poll(() => [old.values, old.refusals], patiently).toEqual([[{ text: 'plain' }], ['Disallowed']])
    await expect.poll(() => first.values, patiently).toEqual([{ body: 'old', tags: [] }])
    expect([last.router.getScore(old.id), old.router.getScore(first.id)]).toEqual([0, 0])
  })

  test('only a message that fails `verify` costs score, and only its sender loses it', async () => {
    const { first, old, last } = await startLine(load())
    // The old node ignores the first message. It relays the next two, although the last node can use neither.
    for (const bytes of [seal(1, { text: 7 }), seal(2, { body: 7, tags: ['x'] }), seal(999, 'unknown')])
      await first.pubsub.publish('posts', bytes)
    await expect.poll(() => last.refusals, patiently).toEqual(['InvalidInput', 'NotYet'])
    await expect.poll(() => old.refusals, patiently).toEqual(['InvalidInput', 'Disallowed', 'NotYet'])
    expect([last.router.getScore(old.id), old.router.getScore(first.id)]).toEqual([0, 0])

    const relabelled = seal(2, { body: 'a', tags: [] }).with(10, 3)
    await first.pubsub.publish('posts', relabelled)
    await expect.poll(() => old.router.getScore(first.id), patiently).toBeLessThan(0)
    expect([last.router.getScore(old.id), last.refusals.length]).toEqual([0, 2])
  })

  test("the peer gets the counts of received messages, without the node's own", async () => {
    const { first, old } = await startLine(load(), { emitSelf: true })
    await old.topics.publish(oldPosts, { text: 'own' })
    for (const body of ['a', 'b', 'fatal']) await first.topics.publish(newPosts, { body, tags: [] })
    for (const version of [77, 78]) await first.pubsub.publish('posts', seal(version, 0))
    await expect.poll(() => old.refusals.toSorted(), patiently).toEqual(['Failed', 'NotYet', 'NotYet'])
    expect(old.values).toEqual([{ text: 'own' }, { text: 'a' }, { text: 'b' }])
    await old.node.stop()
    const sum = (version: number, outcome: string) =>
      (old.peer.counts as Array<{ version: number; outcome: string; count: number }>)
        .filter(each => each.version === version && each.outcome === outcome)
        .reduce((total, each) => total + each.count, 0)
    await expect
      .poll(() => [sum(2, 'ok'), sum(2, 'Failed'), sum(0, 'NotYet'), sum(1, 'ok')], patiently)
      .toEqual([2, 1, 2, 0])
  })
}

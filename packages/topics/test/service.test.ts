import { expect, onTestFinished, test, vi } from 'vitest'
import * as z from 'zod'
import { topic, topics, type PubSub } from '../src/index.js'
import { json, newPosts, oldPosts, signing, startFakePeer } from './fake-peer.js'

const toHex = (bytes: Uint8Array) => Buffer.from(bytes).toString('hex')
const unsigned = { verify: () => true, sign: (bytes: Uint8Array) => bytes }

function createPubSub() {
  const [subscribe, unsubscribe, publish] = [vi.fn(), vi.fn(), vi.fn()]
  const listeners = { addEventListener: vi.fn(), removeEventListener: vi.fn() }
  return { pubsub: { topicValidators: new Map(), subscribe, unsubscribe, publish, ...listeners } satisfies PubSub }
}

test("a message of the first contract is the codec's output, and a later one names its contract", async () => {
  const [old, next] = [await startFakePeer(1), await startFakePeer(2)]
  expect(await old.topics(unsigned)(createPubSub()).seal(oldPosts, { text: 'a' })).toEqual(json.encode({ text: 'a' }))
  const post = { body: 'a', tags: [] }
  const bytes = await next.topics(unsigned)(createPubSub()).seal(newPosts, post)
  expect(toHex(bytes)).toBe(`ff696e7374617200000002${toHex(json.encode(post))}`)
})

test('a first message that looks like an envelope gets one', async () => {
  const raw = topic('posts', z.instanceof(Uint8Array), { encode: bytes => bytes, decode: bytes => bytes })
  const service = topics(signing)(createPubSub())
  const value = new Uint8Array(Buffer.from('ff696e7374617200000002aa', 'hex'))
  expect(await service.open(raw, await service.seal(raw, value))).toMatchObject({ value, version: 1 })
})

test('`open` returns the original bytes and their version, and asks the peer only about other contracts', async () => {
  const [old, next] = [await startFakePeer(1), await startFakePeer(2)]
  const service = next.topics()(createPubSub())
  const own = await service.seal(newPosts, { body: 'a', tags: ['x'] })
  expect(await service.open(newPosts, own)).toEqual({ value: { body: 'a', tags: ['x'] }, bytes: own, version: 2 })
  expect(next.requests).toEqual([])

  const bytes = await old.topics()(createPubSub()).seal(oldPosts, { text: 'b' })
  expect(await service.open(newPosts, bytes)).toEqual({ value: { body: 'b', tags: [] }, bytes, version: 1 })
  expect(next.requests).toMatchObject([{ topic: 'posts', version: 1, isBroadcast: false }])
  await expect(old.topics()(createPubSub()).open(oldPosts, own)).rejects.toMatchObject({ code: 'Disallowed' })
  await expect(service.open(newPosts, own.with(10, 1))).rejects.toMatchObject({ code: 'InvalidInput' })
})

test('a lost connection refuses the waiting messages, and the next message opens a new one', async () => {
  const peer = await startFakePeer(2)
  const [service, bytes] = [peer.topics()(createPubSub()), signing.sign(json.encode({ text: 'a' }))]
  peer.responding = new Promise(() => undefined)
  const opened = service.open(newPosts, bytes)
  await expect.poll(() => peer.requests.length).toBe(1)
  peer.disconnect()
  await expect(opened).rejects.toMatchObject({ code: 'Busy' })
  peer.responding = Promise.resolve()
  expect((await service.open(newPosts, bytes)).value).toEqual({ body: 'a', tags: [] })
})

test('without a peer, the service knows only its own contract', async () => {
  const service = topics(signing)(createPubSub())
  const post = { body: 'a', tags: [] }
  expect(service.version).toBeUndefined()
  expect(await service.open(newPosts, await service.seal(newPosts, post))).toMatchObject({ value: post, version: 1 })
  const other = await (await startFakePeer(2)).topics()(createPubSub()).seal(newPosts, post)
  await expect(service.open(newPosts, other)).rejects.toMatchObject({ code: 'NotYet' })
})

test('a suffix selects another topic in gossipsub', async () => {
  const { pubsub } = createPubSub()
  const service = topics(signing)({ pubsub })
  const unsubscribe = service.subscribe(oldPosts, () => undefined, { suffix: '/room' })
  const bytes = await service.publish(oldPosts, { text: 'a' }, { suffix: '/room' })
  expect([pubsub.publish.mock.calls, [...pubsub.topicValidators.keys()]]).toEqual([
    [['posts/room', bytes]],
    ['posts/room']
  ])
  unsubscribe()
  expect([pubsub.unsubscribe.mock.calls, pubsub.topicValidators.size]).toEqual([[['posts/room']], 0])
})

test('refuses a topic that differs from the released one, and one that the release lacks', async () => {
  const [service, post] = [(await startFakePeer(2)).topics()(createPubSub()), { body: 'a', tags: [] }]
  expect(() => service.subscribe(oldPosts, () => undefined)).toThrow('build the application again')
  const revised = topic('posts', newPosts.message, json, { revision: 2 })
  await expect(service.publish(revised, post)).rejects.toThrow('other fields or another revision')

  vi.stubEnv('INSTAR_TOPICS', '{ "topics": {} }')
  onTestFinished(() => void vi.unstubAllEnvs())
  await expect(topics(signing)(createPubSub()).publish(newPosts, post)).rejects.toThrow('lacks the topic posts')
})

class Row {
  readonly text = 'a'
  readonly password = 'secret'
}
const Text = z.object({ text: z.string() })

test.for([
  ['a field that the validator drops', Text, { text: 'a', password: 'secret' }, { text: 'a' }],
  ['a nested one', z.object({ all: z.array(Text) }), { all: [new Row()] }, { all: [{ text: 'a' }] }],
  [
    'one beside a transformed field',
    z.object({ text: z.string().transform(each => each.length) }),
    new Row(),
    { text: 'a' }
  ],
  ['no field of a loose object', Text.loose(), { text: 'a', more: 1 }, { text: 'a', more: 1 }],
  ['no source of a transform', Text.partial().transform(({ text }) => ({ body: text })), { text: 'a' }, { text: 'a' }]
] as const)('`seal` leaves out %s', async ([, validator, value, expected]) => {
  const bytes = await topics(unsigned)(createPubSub()).seal<z.ZodType>(topic('posts', validator, json), value)
  expect(json.decode(bytes)).toEqual(expected)
})

test('a node sends no message that its neighbours would reject', async () => {
  const { pubsub } = createPubSub()
  const service = topics({ verify: bytes => bytes.length < 20 })({ pubsub })
  await expect(service.publish(oldPosts, { text: 'a'.repeat(20) })).rejects.toThrow('`verify` has rejected the message')
  expect(pubsub.publish).not.toHaveBeenCalled()
})

test('reports an exception that cannot be converted to a string', async () => {
  const verify = () => Promise.reject(Object.create(null) as Error)
  await expect(topics({ verify })(createPubSub()).open(oldPosts, Uint8Array.of())).rejects.toMatchObject({
    code: 'InvalidInput'
  })
})

test("explains an author's mistakes", async () => {
  const service = (await startFakePeer(1)).topics()(createPubSub())
  await expect(service.publish(oldPosts, { text: 7 } as never)).rejects.toThrow('the message is not valid (text: ')
  expect(() => service.subscribe(topic('likes', z.int(), json), () => undefined)).toThrow('lacks the topic likes')
  service.subscribe(oldPosts, () => undefined)
  expect(() => service.subscribe(oldPosts, () => undefined)).toThrow('already has a validator')
  expect(() => topics({} as never)).toThrow('needs `verify`')
  expect(() => topic('two words', z.int(), json)).toThrow('needs a name')
  expect(() => topic('posts', z.int(), JSON as never)).toThrow('needs a codec')
})

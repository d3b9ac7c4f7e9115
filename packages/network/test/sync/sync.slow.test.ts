import { toHex, type Json } from '@instar/formats'
import { generateKeyPair } from '@libp2p/crypto/keys'
import type { Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { afterEach, expect, test } from 'vitest'
import { decompress } from '../../src/overlay/compression.js'
import { createDescriptor, makeNetwork } from '../authors.js'
import { createAnnouncementContent, startPeer, stopPeers, until, type TestPeer } from '../peers.js'
import { decodeMessageContainer, encodeMessageContainer, type MessageContainer } from '../../src/overlay/container.js'
import { createNode, type Libp2pNode } from '../../src/overlay/libp2p-node.js'
import { trustHeadsTopicName } from '../../src/overlay/topics.js'
import { openNetworkPrivacy } from '../../src/overlay/privacy.js'
import { pullDocumentsFromNeighbours } from '../../src/sync/pull-from-neighbours.js'
import { decodeSyncMessage, encodeSyncMessage, syncProtocol } from '../../src/sync/messages.js'

afterEach(stopPeers)

async function startNetwork(count: number, documents: readonly Uint8Array[], network: string): Promise<TestPeer[]> {
  const first = await startPeer({ network, documents })
  const rest = Array.from({ length: count - 1 }, () => startPeer({ network, bootstrap: [first.address] }))
  return [first, ...(await Promise.all(rest))]
}

const allAt = (peers: readonly TestPeer[], version: number) =>
  peers.every(each => each.trust.newest().version === version)

test('a version that is published at one peer reaches all peers', async () => {
  const { network, documents, next } = await makeNetwork()
  const peers = await startNetwork(5, documents, network)
  await until(() => allAt(peers, 1), 'everyone learns version 1 from the first peer')
  await until(() => peers.every(each => each.overlay.neighbours().size === 4), 'everyone meets everyone')
  for (const document of await next()) await peers[3]!.trust.submit(document, 'the operator')
  await until(() => allAt(peers, 2), 'everyone learns version 2')
  for (const peer of peers) expect(peer.versions()).toEqual([1, 2])
  expect(new Set(peers.map(each => each.trust.newest().chainId)).size).toBe(1)
})

test('a peer that joins late receives all versions in order', async () => {
  const { network, documents, next } = await makeNetwork({ notes: 'x'.repeat(4000) })
  const first = await startPeer({ network, documents })
  for (let version = 2; version <= 5; version++) {
    for (const document of await next({ notes: 'y'.repeat(4000) })) await first.trust.submit(document, 'the operator')
  }
  const late = await startPeer({ network, bootstrap: [first.address] })
  await until(() => late.versions().length === 5, 'the late joiner has all versions')
  expect(late.versions()).toEqual([1, 2, 3, 4, 5])
})

test('a peer that was stopped learns of missed versions after its restart', async () => {
  const { network, documents, next } = await makeNetwork()
  const [first, second] = await startNetwork(2, documents, network)
  await until(() => second!.versions().length === 1, 'both know version 1')
  await second!.stop()
  for (let i = 0; i < 2; i++) {
    for (const document of await next()) await first!.trust.submit(document, 'the operator')
  }
  const back = await startPeer({ network, root: second!.directory.paths.root })
  await until(() => back.versions().length === 3, 'it is up to date')
  expect(back.versions()).toEqual([1, 2, 3])
})

test('a peer finds new versions through periodic syncs and through announcements that mention them', async () => {
  const { network, documents, next } = await makeNetwork()
  const first = await startPeer({ network, documents })
  const second = await startPeer({ network, bootstrap: [first.address], syncEveryMs: 100 })
  await until(() => second.versions().length === 1, 'both know version 1')
  // From now on, the first peer does not send new documents by gossip.
  first.heads.stop()
  for (const document of await next()) await first.trust.submit(document, 'the operator')
  await until(() => second.versions().length === 2, 'the second one finds it in a regular exchange')
  const third = await startPeer({ network, bootstrap: [first.address] })
  await until(() => third.versions().length === 2 && first.overlay.neighbours().has(third.id), 'a third one is there')
  for (const document of await next()) await first.trust.submit(document, 'the operator')
  await until(() => {
    first.announcements.announce(createAnnouncementContent(2, { newest: 3 }))
    return third.versions().length === 3
  }, 'the third one asks because of an announcement')
})

test('bans a peer that sends invalid documents, and asks another one', async () => {
  const { network, documents } = await makeNetwork()
  const good = await startPeer({ network, documents })
  const liar = await startPeer({ network })
  // This peer claims to have all documents, but sends invalid data.
  await liar.overlay.handle(
    syncProtocol,
    async (stream: Stream) => {
      const frames = lpStream(stream)
      const read = decodeSyncMessage(decompress((await frames.read()).subarray(), Infinity))
      if (read.verdict !== 'accept' || read.value.type !== 'hello') return
      await frames.write(
        encodeSyncMessage({ ...read.value, known: [], heads: good.trust.heads(), version: 1, announcements: [] })
      )
      await frames.read()
      await frames.write(encodeSyncMessage({ type: 'documents', documents: [Buffer.from('garbage')] }))
    },
    { force: true }
  )
  const peer = await startPeer({ network, bootstrap: [liar.address] })
  await until(() => peer.overlay.connected().size === 0 && peer.versions().length === 0, 'the liar is disconnected')
  await peer.overlay.connect(good.address)
  await until(() => peer.versions().length === 1, 'another one is asked')
  await expect(peer.overlay.connect(liar.address)).rejects.toMatchObject({ code: 'Unreachable' })
})

test('bans and disconnects a peer that does not answer', async () => {
  const { network, documents } = await makeNetwork()
  const stalled = await startPeer({ network, documents })
  await stalled.overlay.handle(syncProtocol, () => new Promise(() => undefined), { force: true })
  const peer = await startPeer({ network, bootstrap: [stalled.address], messageTimeoutMs: 200 })
  await until(() => peer.overlay.banned().some(ban => ban.peer === stalled.id), 'the stalled one is banned')
  await until(() => !peer.overlay.connected().has(stalled.id), 'the stalled one is disconnected')
})

test('catchUp pulls from all neighbours, and returns the documents or the error of each', async () => {
  const { network, documents, next } = await makeNetwork()
  const [good, broken] = [await startPeer({ network, documents }), await startPeer({ network, documents })]
  await broken.overlay.handle(syncProtocol, stream => stream.abort(new Error('broken')), { force: true })
  const peer = await startPeer({ network, documents, bootstrap: [good.address] })
  await until(() => peer.overlay.neighbours().has(good.id), 'it meets the one that knows more')
  for (const document of await next()) await good.trust.submit(document, 'the operator')
  await peer.overlay.connect(broken.address)
  await until(() => peer.overlay.neighbours().size === 2, 'it has two neighbours')
  const asked = await pullDocumentsFromNeighbours(peer, new AbortController().signal)
  expect(peer.versions()).toHaveLength(2)
  const { targets } = good.trust.heads()
  expect(asked.find(each => each.peer === good.id)?.heads).toMatchObject({ targets })
  expect(asked.find(each => each.peer === broken.id)).toMatchObject({ failure: expect.any(String) as string })
  await expect(pullDocumentsFromNeighbours(peer, AbortSignal.abort(new Error('the caller has gone')))).rejects.toThrow(
    'the caller has gone'
  )
})

test('catchUp does not wait for a frozen neighbour', async () => {
  const overlay = { neighbours: () => new Set(['frozen']), privacy: openNetworkPrivacy }
  const sync = { pullFrom: () => new Promise<never>(() => undefined) }
  const asked = await pullDocumentsFromNeighbours({ overlay, sync }, new AbortController().signal, 1)
  expect(asked).toEqual([{ peer: 'frozen', failure: expect.any(String) as string }])
})

test('does not ban a peer that stops during a sync', async () => {
  const { network, documents } = await makeNetwork()
  const [good, leaving] = [await startPeer({ network, documents }), await startPeer({ network, documents })]
  let asked = 0
  const leave = async (stream: Stream) => {
    asked++
    await lpStream(stream).read()
    await stream.close()
  }
  await leaving.overlay.handle(syncProtocol, leave, { force: true })
  const peer = await startPeer({ network, bootstrap: [leaving.address] })
  await until(() => asked > 0, 'it asks the one that leaves')
  await peer.overlay.connect(good.address)
  await until(() => peer.versions().length === 1, 'another one is asked')
  await expect(peer.sync.pullFrom(leaving.id)).rejects.toMatchObject({ code: 'Unreachable' })
  expect(peer.overlay.connected()).toContain(leaving.id)
})

test('does not ban a member whose sync has a newer format, and asks for an update', async () => {
  const { network, documents } = await makeNetwork()
  const [peer, newer] = [await startPeer({ network, documents }), await startPeer({ network, documents })]
  const answer = (stream: Stream) =>
    lpStream(stream).write(encodeMessageContainer({ type: 'novel', formats: [2, 3] }, []))
  await newer.overlay.handle(syncProtocol, answer, { force: true })
  await peer.overlay.connect(newer.address)
  await until(() => peer.unreadable.length > 0, 'it notices the newer format')
  expect(peer.overlay.banned()).toEqual([])
})

test('a peer without the root document pulls it from the sender of a gossiped message', async () => {
  const { network, documents } = await makeNetwork()
  const [first, ...others] = await startNetwork(4, [], network)
  await until(() => others.every(each => each.overlay.neighbours().size === 3), 'everyone meets everyone')
  await until(() => others.every(each => each.heads.listSubscribers().length === 3), 'everyone follows the topic')
  // Only the first peer gets the root document. Root documents are never gossiped, so the other peers must fetch it.
  for (const document of documents) await first!.trust.submit(document, 'the operator')
  await until(() => allAt(others, 1), 'everyone has pulled what was missing')
})

test('a descriptor that is too large for gossip reaches all peers', async () => {
  const { network, documents, next } = await makeNetwork()
  const peers = await startNetwork(4, documents, network)
  await until(() => allAt(peers, 1), 'everyone knows version 1')
  await until(() => peers.every(each => each.heads.listSubscribers().length === 3), 'everyone follows the topic')
  const [old] = createDescriptor(network, 2, network).classes
  const { oldClass: _, ...added } = old!
  const classes = Array.from({ length: 60 }, (_, i) => ({ ...added, newClass: `Class${i}` }))
  const second = await next({ classes: [old!, ...classes] })
  expect(second.at(-1)!.length).toBeGreaterThan(16 * 1024)
  for (const document of second) await peers[2]!.trust.submit(document, 'the operator')
  await until(() => allAt(peers, 2), 'everyone has pulled it')
})

test('a new timestamp reaches all peers and extends how long their metadata are fresh', async () => {
  const { network, documents, refresh } = await makeNetwork()
  const peers = await startNetwork(3, documents, network)
  await until(() => allAt(peers, 1), 'everyone knows version 1')
  await until(() => peers.every(each => each.heads.listSubscribers().length === 2), 'everyone follows the topic')
  const before = peers[1]!.trust.freshUntilMs()
  for (const document of await refresh()) await peers[0]!.trust.submit(document, 'the operator')
  await until(() => peers.every(each => each.trust.freshUntilMs() > before), 'everyone trusts for longer')
  expect(peers[2]!.facts.at(-1)).toMatchObject({ fact: 'freshUntil', untilMs: peers[0]!.trust.freshUntilMs() })
})

test('does not relay refused messages', async () => {
  const { network, documents, next } = await makeNetwork()
  const stranger = await makeNetwork()
  const peer = await startPeer({ network, documents })
  const topic = trustHeadsTopicName(network)
  const attacker = await startProgram(topic, peer)
  const [friend, witness] = [await startProgram(topic, peer), await startProgram(topic, peer)]
  const witnessed: Uint8Array[] = []
  witness.services.pubsub.addEventListener('message', ({ detail }) => void witnessed.push(detail.data))
  const heads = JSON.parse(JSON.stringify(peer.trust.heads())) as Json
  const bad = [
    Buffer.from('garbage'),
    encodeMessageContainer({ format: 1, heads }, [Buffer.from('garbage')]),
    encodeMessageContainer({ format: 1, heads }, await stranger.next()),
    encodeMessageContainer({ format: 1, heads }, stranger.documents.slice(1)),
    encodeMessageContainer({ format: 2, heads }, []),
    encodeMessageContainer({ format: 1, heads }, [new Uint8Array(20_000)])
  ]
  for (const message of bad) await attacker.services.pubsub.publish(topic, message)
  const good = await next()
  await friend.services.pubsub.publish(topic, encodeMessageContainer({ format: 1, heads }, [...good]))
  await until(() => peer.versions().length === 2, 'the valid message is accepted')
  const partsOf = (message: Uint8Array) =>
    (decodeMessageContainer(message) as { value: MessageContainer }).value.parts.map(toHex)
  const relayed = () => witnessed.map(partsOf)
  await until(() => relayed().some(parts => parts.at(-1) === toHex(good.at(-1)!)), 'the valid message is relayed')
  // The third peer has received only documents of this network, and none of the attacker's.
  const genuine = new Set([...documents, ...good].map(toHex))
  for (const parts of relayed()) expect(parts.filter(part => !genuine.has(part))).toEqual([])
})

const programs: Libp2pNode[] = []
afterEach(() => Promise.all(programs.splice(0).map(async program => program.stop())))

/** Starts a program that takes part in gossip, although it is not a peer. */
async function startProgram(topic: string, peer: TestPeer): Promise<Libp2pNode> {
  const program = await createNode({
    identity: await generateKeyPair('Ed25519'),
    listen: [],
    topics: [topic],
    sameMachine: true,
    connectionGater: {}
  })
  programs.push(program)
  await program.start()
  program.services.pubsub.subscribe(topic)
  await program.dial(multiaddr(peer.address))
  await until(() => program.services.pubsub.getSubscribers(topic).length > 0, 'it sees that the peer has subscribed')
  return program
}

import { afterEach, expect, test } from 'vitest'
import type { Json, Verdict } from '@instar/formats'
import {
  effectiveHaltOrders,
  listDocumentsToStore,
  listUnresolvedForks,
  summariseTrustHeads
} from '@instar/signer/internal'
import { pino } from 'pino'
import { createDescriptor, makeNetwork, type TestNetwork } from '../authors.js'
import { signForkedVersion, signHaltDocument } from '../orders.js'
import { startPeer, stopPeers, until, type TestPeer } from '../peers.js'
import { decodeMessageContainer, encodeMessageContainer } from '../../src/overlay/container.js'
import { buildTrustUpdateMessage } from '../../src/overlay/head-message.js'
import { TrustUpdateTopic } from '../../src/overlay/head-topic.js'

afterEach(stopPeers)

/** Starts peers that know version 1. Once connected, they stop syncing, so that documents spread only by gossip. */
async function startGossiping(count: number, network: TestNetwork): Promise<TestPeer[]> {
  const init = {
    network: network.network,
    documents: network.documents,
    syncEveryMs: 3_600_000,
    canPull: () => pulling
  }
  let pulling = true
  const first = await startPeer(init)
  const rest = await Promise.all(
    Array.from({ length: count - 1 }, () => startPeer({ ...init, bootstrap: [first.address] }))
  )
  const peers = [first, ...rest]
  await until(() => peers.every(each => each.overlay.neighbours().size === count - 1), 'everyone meets everyone')
  await until(
    () => peers.every(each => each.heads.listSubscribers().length === count - 1),
    'everyone follows the topic'
  )
  pulling = false
  return peers
}

const isHalted = ({ facts }: TestPeer, version: number) =>
  facts.some(each => each.fact === 'halt' && each.version === version)
const isForked = ({ facts }: TestPeer, version: number) =>
  facts.some(each => each.fact === 'forked' && each.version === version)

test('every peer that receives a halt obeys it, even with expired metadata and without pulling other documents', async () => {
  const network = await makeNetwork()
  const peers = await startGossiping(5, network)
  const next = await network.next()
  // Deliver version 2 without its snapshot and timestamp, so that the peers cannot confirm that their documents are current.
  for (const peer of peers) for (const document of [next[0]!, next.at(-1)!]) await peer.trust.submit(document, 'x')
  await until(() => peers.every(each => each.versions().length === 2), 'everyone knows version 2')
  for (const peer of peers) expect(peer.trust.freshUntilMs()).toBe(0)
  await peers[3]!.trust.submit(await signHaltDocument(network, 2, { expiresMs: Date.now() - 1000 }), 'the operator')
  await until(() => peers.every(each => isHalted(each, 2)), 'everyone halts')
  expect(effectiveHaltOrders(peers[0]!.trust.state()).get(2)).toMatchObject({ order: 'halt', reason: 'it loses data' })
})

test('evidence of a fork reaches all peers, also one that joins later', async () => {
  const network = await makeNetwork()
  const peers = await startGossiping(4, network)
  for (const document of await network.next()) await peers[0]!.trust.submit(document, 'the author')
  await until(() => peers.every(each => each.versions().length === 2), 'everyone knows version 2')
  const { targets } = await signForkedVersion(network)
  await peers[2]!.trust.submit(targets, 'the same author')
  await until(() => peers.every(each => isForked(each, 2)), 'everyone knows of the fork')
  const late = await startPeer({ network: network.network, bootstrap: [peers[1]!.address] })
  await until(() => isForked(late, 2), 'a late one learns it')
  expect(listUnresolvedForks(late.trust.state())).toEqual(listUnresolvedForks(peers[0]!.trust.state()))
})

test('a peer that lacks the targets document for a halt pulls it from the sender, and then obeys the halt', async () => {
  const network = await makeNetwork()
  const init = { network: network.network, syncEveryMs: 3_600_000 }
  const knows = await startPeer(init)
  const lacks = await startPeer({ ...init, bootstrap: [knows.address] })
  await until(
    () => knows.heads.listSubscribers().length + lacks.heads.listSubscribers().length === 2,
    'they follow the topic'
  )
  // Root documents are never gossiped, and the periodic sync is an hour away. The second peer gets them only if the gossiped halt order
  // triggers a sync.
  const documents = [...network.documents, ...(await network.next()), await signHaltDocument(network, 2)]
  for (const document of documents) await knows.trust.submit(document, 'the operator')
  await until(() => isHalted(lacks, 2) && lacks.versions().length === 2, 'it has pulled what it lacked')
})

test('a message that cannot fit all documents carries halts and fork evidence, and its document summary stays below 1 KiB', async () => {
  const network = await makeNetwork({ notes: 'x'.repeat(4000) })
  for (let i = 0; i < 4; i++) await network.next({ notes: 'y'.repeat(4000) })
  const big = await network.next({ notes: 'z'.repeat(4000), title: 'w'.repeat(100) })
  expect(big.length).toBeGreaterThan(0)
  const halt = await signHaltDocument(network, 3)
  const { targets: twin } = await signForkedVersion(network)
  const message = buildTrustUpdateMessage(network.state())
  const container = decodeMessageContainer(message)
  if (container.verdict !== 'accept') throw new Error('not a container')
  const parts = container.value.parts.map(each => Buffer.from(each).toString())
  expect(parts).toContain(Buffer.from(halt).toString())
  const evidence = listDocumentsToStore(network.state()).filter(({ info }) => info.as === 'evidence')
  expect(evidence).toHaveLength(1)
  expect(parts).toContain(Buffer.from(evidence[0]!.bytes).toString())
  expect(twin.length).toBeLessThan(4096)
  expect(Buffer.from(message).readUInt32BE(0)).toBeLessThan(1024 + 100)
  expect(message.length).toBeLessThanOrEqual(16 * 1024)
})

test('limits how many messages of one neighbour can wait for documents, to leave room for other neighbours', async () => {
  const network = await makeNetwork()
  const [root, ...rest] = network.documents
  const { trust } = await startPeer({ network: network.network })
  let validate: ((data: Uint8Array, from: string) => Promise<Verdict<unknown>>) | undefined
  const pulled = Promise.withResolvers<undefined>()
  const heads = new TrustUpdateTopic({
    overlay: {
      topic(init) {
        validate = async (data, from) => init.receive(data, from)!.validate()
        return { publish: async () => 0, subscribers: () => [] }
      },
      neighbours: () => new Set<string>()
    },
    network: network.network,
    trust,
    pullFrom: () => pulled.promise,
    log: pino({ level: 'silent' })
  })
  const message = encodeMessageContainer(
    { format: 1, heads: JSON.parse(JSON.stringify(summariseTrustHeads(network.state()))) as Json },
    rest
  )
  const ofOne = Array.from({ length: 6 }, () => validate!(message, 'one'))
  const ofAnother = validate!(message, 'another')
  const refused = await Promise.race(ofOne)
  expect(refused).toMatchObject({ verdict: 'ignore', code: 'TooManyHeld' })
  await trust.submit(root!, 'a neighbour')
  pulled.resolve(undefined)
  const verdicts = await Promise.all(ofOne)
  expect(verdicts.filter(each => each.verdict === 'ignore' && each.code === 'TooManyHeld')).toHaveLength(2)
  expect(verdicts.some(each => each.verdict === 'accept')).toBe(true)
  expect(await ofAnother).not.toMatchObject({ code: 'TooManyHeld' })
  heads.stop()
})

test('gossip leaves out the descriptor of a program, and a peer fetches it before it relays the message', async () => {
  const upgrade = createDescriptor('', 1, '').classes[0]!
  const program = { files: { any: upgrade.bundle }, run: ['./serve', '--private-word'], ready: 'port', config: [] }
  const network = await makeNetwork({ classes: [{ ...upgrade, state: 'directory', program }] })
  const message = buildTrustUpdateMessage(network.state())
  expect(Buffer.from(message).toString()).not.toContain('--private-word')

  const { trust } = await startPeer({ network: network.network, documents: network.documents.slice(0, -1) })
  let validate: (() => Promise<Verdict<unknown>>) | undefined
  const heads = new TrustUpdateTopic({
    overlay: {
      topic(init) {
        validate = async () => init.receive(message, 'a member')!.validate()
        return { publish: async () => 0, subscribers: () => [] }
      },
      neighbours: () => new Set<string>()
    },
    network: network.network,
    trust,
    pullFrom: async peer => {
      await trust.submit(network.documents.at(-1)!, peer)
    },
    log: pino({ level: 'silent' })
  })
  expect([(await validate!()).verdict, trust.newest().version]).toEqual(['accept', 1])
  heads.stop()
})

import type { Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { afterEach, expect, test } from 'vitest'
import { decompress } from '../../src/overlay/compression.js'
import type { Libp2pNode } from '../../src/overlay/libp2p-node.js'
import {
  decodeSyncMessage,
  encodeSyncMessage,
  syncMessageBytesMax,
  syncProtocol,
  type SyncHello
} from '../../src/sync/messages.js'
import { countRejectionsByReason, startAttacker } from '../attackers.js'
import { makeNetwork } from '../authors.js'
import { startPeer, stopPeers, until, type TestPeer } from '../peers.js'

afterEach(stopPeers)

const boast = {
  targets: { version: 99, hash: 'cd'.repeat(32) },
  timestamp: { version: 99, hash: 'ab'.repeat(32) },
  descriptors: 99
}

function helloOf(network: string, victim: TestPeer): SyncHello {
  const heads = { ...victim.trust.heads(), ...boast }
  return {
    type: 'hello',
    network,
    version: 99,
    chainId: 'ef'.repeat(32),
    clockMs: Date.now(),
    heads,
    peers: [],
    known: [],
    announcements: [],
    digest: [],
    certificates: []
  }
}

/**
 * Makes the attacker answer sync exchanges. It sends `hello` as its first message, and answers each request for documents with `onPull`.
 * Returns a function that counts these requests.
 */
async function serveSync(
  attacker: Libp2pNode,
  hello: SyncHello,
  onPull: (frames: ReturnType<typeof lpStream>) => Promise<void>
) {
  let pulls = 0
  await attacker.handle(syncProtocol, async (stream: Stream) => {
    const frames = lpStream(stream)
    for (;;) {
      const read = await frames.read().catch(() => undefined)
      if (read === undefined) return
      const message = decodeSyncMessage(decompress(read.subarray(), Infinity))
      if (message.verdict !== 'accept') return
      if (message.value.type === 'hello') await frames.write(encodeSyncMessage(hello))
      else {
        pulls++
        await onPull(frames)
      }
    }
  })
  return () => pulls
}

/** Starts a sync with the victim, and sends a hello that makes false claims. Does nothing if the victim has closed the connection. */
async function claim(attacker: Libp2pNode, hello: SyncHello): Promise<void> {
  try {
    const [connection] = attacker.getConnections()
    const frames = lpStream(await connection!.newStream(syncProtocol))
    await frames.write(encodeSyncMessage(hello))
    await frames.read()
    await frames.unwrap().close()
  } catch {
    // The victim has closed the connection.
  }
}

test('a peer that claims documents that it does not have is asked once, and not again for each claim', async () => {
  const { network, documents, next } = await makeNetwork()
  const nowMs = Date.now()
  const victim = await startPeer({ network, documents, now: () => nowMs })
  const attacker = await startAttacker(network, victim)
  const pulls = await serveSync(attacker, helloOf(network, victim), async frames =>
    frames.write(encodeSyncMessage({ type: 'documents', documents: [] }))
  )
  const passedOver = () => countRejectionsByReason(victim, 'sync')['EmptyClaim'] ?? 0
  for (let i = 0; i < 50 && passedOver() < 10; i++) await claim(attacker, helloOf(network, victim))
  expect(passedOver()).toBe(10)
  expect(pulls()).toBeGreaterThan(0)
  // Allow for an extra sync, because a claim that arrives during a running sync queues another sync.
  expect(pulls()).toBeLessThanOrEqual(3)
  // A false claim is no reason for a ban, and the victim still reacts to the claims of correct peers.
  expect(victim.overlay.banned()).toEqual([])
  const friend = await startPeer({ network, documents })
  for (const document of await next()) await friend.trust.submit(document, 'the operator')
  await victim.overlay.connect(friend.address)
  await until(() => victim.versions().length === 2, 'the victim learns from an honest peer')
})

test('a peer cannot evade the limit on exchanges by sending many hellos in one exchange', async () => {
  const { network, documents } = await makeNetwork()
  const victim = await startPeer({ network, documents })
  const attacker = await startAttacker(network, victim)
  const hello = encodeSyncMessage({ ...helloOf(network, victim), heads: victim.trust.heads() })
  const frames = lpStream(await attacker.getConnections()[0]!.newStream(syncProtocol))
  await frames.write(hello)
  await frames.read()
  await frames.write(hello)
  await expect(frames.read()).rejects.toThrow()
})

test('a sync peer that sends gigabytes is disconnected after a few megabytes', async () => {
  const { network, documents } = await makeNetwork()
  const victim = await startPeer({ network })
  const attacker = await startAttacker(network, victim)
  let streams = 0
  let cut = 0
  let bytes = 0
  const megabyte = Buffer.alloc(1024 * 1024)
  await attacker.handle(syncProtocol, async (stream: Stream) => {
    streams++
    stream.addEventListener('close', () => cut++)
    try {
      // Send a valid length prefix, so that only the data after it is invalid.
      stream.send(Uint8Array.of(0x80, 0x80, 0x40))
      for (let i = 0; i < 2048 && stream.status === 'open'; i++) {
        if (!stream.send(megabyte)) await stream.onDrain({ signal: AbortSignal.timeout(5000) })
        await new Promise(resolve => setImmediate(resolve))
        bytes += megabyte.length
      }
    } catch {
      // The victim has closed the stream.
    }
  })
  await claim(attacker, helloOf(network, victim))
  const friend = await startPeer({ network, documents })
  await victim.overlay.connect(friend.address)
  await until(() => streams > 0 && cut === streams, 'every flood is cut')
  await until(() => victim.versions().length === 1, 'an honest peer is asked meanwhile')
  expect(bytes).toBeLessThan(64 * 1024 * 1024)
  // The size of the first message determines which of the two errors is detected first. Either error causes a ban.
  expect(victim.overlay.banned()[0]?.reason).toMatch(/^(it sent more than was asked for|NotJson: .*)$/)
})

test('a sync peer that announces a huge message is banned at its first bytes', async () => {
  const { network, documents } = await makeNetwork()
  const victim = await startPeer({ network, documents })
  const attacker = await startAttacker(network, victim)
  const [connection] = attacker.getConnections()
  const stream = await connection!.newStream(syncProtocol)
  // A length of 2^31, without any data.
  stream.send(Uint8Array.of(0x80, 0x80, 0x80, 0x80, 0x08))
  await until(() => countRejectionsByReason(victim, 'sync')['Lied'] === 1, 'it has lied')
  expect(victim.overlay.banned().map(({ peer }) => peer)).toEqual([attacker.peerId.toString()])
})

test.each([
  ['deeply nested', `{"type":"hello","heads":${'['.repeat(50_000)}${']'.repeat(50_000)},"parts":[]}`],
  ['many-keyed', `{${Array.from({ length: 30_000 }, (_, i) => `"${i}":1`).join()},"parts":[]}`]
])('a %s hello is refused without parsing', async (_what, json) => {
  const { network, documents } = await makeNetwork()
  const victim = await startPeer({ network, documents })
  const attacker = await startAttacker(network, victim)
  const [connection] = attacker.getConnections()
  const frames = lpStream(await connection!.newStream(syncProtocol))
  const length = Buffer.alloc(4)
  length.writeUInt32BE(json.length)
  const bytes = Buffer.concat([length, Buffer.from(json)])
  expect(bytes.length).toBeLessThan(syncMessageBytesMax)
  await frames.write(bytes)
  await until(() => countRejectionsByReason(victim, 'sync')['Lied'] === 1, 'it has lied')
})

test('a forged document ends the sync, and its sender is refused', async () => {
  const { network } = await makeNetwork()
  const victim = await startPeer({ network })
  const attacker = await startAttacker(network, victim)
  const forged = Buffer.from(`{"signed":{"_type":"root"},"signatures":[],"more":"${'x'.repeat(60 * 1024)}"}`)
  await serveSync(attacker, helloOf(network, victim), async frames =>
    frames.write(encodeSyncMessage({ type: 'documents', documents: Array.from({ length: 15 }, () => forged) }))
  )
  await claim(attacker, helloOf(network, victim))
  await until(() => countRejectionsByReason(victim, 'sync')['Lied'] === 1, 'it has lied')
  expect(victim.facts.filter(fact => fact.fact === 'versionTrusted')).toEqual([])
})

test('many sync peers that never answer do not keep a peer from learning from others', async () => {
  const { network, documents } = await makeNetwork()
  const victim = await startPeer({ network, messageTimeoutMs: 300, syncLimits: { pullsMax: 2 } })
  const crowd = await Promise.all(Array.from({ length: 4 }, () => startAttacker(network, victim)))
  for (const attacker of crowd) {
    await attacker.handle(syncProtocol, () => new Promise(() => undefined))
    await claim(attacker, helloOf(network, victim))
  }
  // On a slow machine, an honest peer can miss the short timeout too. Another one then takes its place.
  while (victim.versions().length === 0) {
    const friend = await startPeer({ network, documents })
    await victim.overlay.connect(friend.address)
    const isBanned = () => victim.overlay.banned().some(({ peer }) => peer === friend.id)
    await until(() => victim.versions().length === 1 || isBanned(), 'the victim asks the one that answers')
  }
  await until(() => (countRejectionsByReason(victim, 'sync')['Stalled'] ?? 0) > 0, 'those that do not are noticed')
})

test('strangers that never answer do not delay the sync with an admitted neighbour', async () => {
  const { network, documents } = await makeNetwork()
  const friend = await startPeer({ network, documents })
  const limits = { messageTimeoutMs: 60_000, syncLimits: { pullsMax: 1 } }
  const victim = await startPeer({ network, documents, isStranger: (peer: string) => peer !== friend.id, ...limits })
  const attacker = await startAttacker(network, victim)
  const asked = Promise.withResolvers<undefined>()
  await attacker.handle(syncProtocol, () => asked.resolve(undefined))
  await asked.promise
  const synced = new Promise(resolve => victim.sync.onSynced(resolve))
  await victim.overlay.connect(friend.address)
  expect(await synced).toBe(friend.id)
})

test('a peer keeps syncing with an admitted neighbour, even if its random choice is always a stranger', async () => {
  const { network, documents } = await makeNetwork()
  const [stranger, friend] = [await startPeer({ network, documents }), await startPeer({ network, documents })]
  const options = { isStranger: (peer: string) => peer !== friend.id, syncEveryMs: 100, syncRandom: () => 0 }
  const victim = await startPeer({ network, documents, bootstrap: [stranger.address], ...options })
  await until(() => victim.overlay.neighbours().has(stranger.id), 'the stranger is the first neighbour')
  const synced: string[] = []
  victim.sync.onSynced(peer => synced.push(peer))
  await victim.overlay.connect(friend.address)
  await until(() => synced.filter(peer => peer === friend.id).length > 5, 'the friend is asked again and again')
})

test('slow readers keep their slots in the sync server only until another peer needs one', async () => {
  const { network, documents } = await makeNetwork()
  const syncLimits = { servedMax: 4, servedDialledMax: 1, servedLongMs: 0 }
  const victim = await startPeer({ network, documents, syncLimits })
  const crowd = await Promise.all(Array.from({ length: 3 }, () => startAttacker(network, victim)))
  const { network: id, format } = victim.trust.heads()
  const nothing = { format, network: id, freshUntilMs: 0, descriptors: 0 }
  for (const attacker of crowd) {
    const [connection] = attacker.getConnections()
    for (let i = 0; i < 2; i++) {
      try {
        const stream = await connection!.newStream(syncProtocol)
        // The attacker requests everything and reads nothing.
        stream.pause()
        const frames = lpStream(stream)
        await frames.write(encodeSyncMessage(helloOf(network, victim)))
        await frames.write(encodeSyncMessage({ type: 'pull', heads: nothing }))
      } catch {
        // The victim has given this sync slot to another attacker.
      }
    }
  }
  await until(() => (countRejectionsByReason(victim, 'sync')['Slow'] ?? 0) > 0, 'slow ones lose their places')
  const friend = await startPeer({ network, bootstrap: [victim.address] })
  await until(() => friend.versions().length === 1, 'an honest one is answered')
})

test('strangers that hold all slots of the sync server do not keep an admitted peer from syncing', async () => {
  const { network, documents } = await makeNetwork()
  const friend = await startPeer({ network })
  const syncLimits = { servedMax: 2, servedDialledMax: 1, servedLongMs: Infinity }
  const server = await startPeer({ network, documents, syncLimits, isStranger: (peer: string) => peer !== friend.id })
  const [connection] = (await startAttacker(network, server)).getConnections()
  for (let i = 0; i < 2; i++) await connection!.newStream(syncProtocol).catch(() => undefined)
  await until(() => countRejectionsByReason(server, 'sync')['Busy'] === 1, 'all slots are taken')
  await friend.overlay.connect(server.address)
  await friend.sync.pullFrom(server.id)
  expect(friend.versions()).toEqual([1])
})

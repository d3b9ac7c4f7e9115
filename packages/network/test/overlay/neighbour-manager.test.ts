import { setImmediate } from 'node:timers/promises'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { pino } from 'pino'
import { expect, it, onTestFinished } from 'vitest'
import { PeerAddressBook } from '../../src/overlay/address-book.js'
import { NeighbourManager } from '../../src/overlay/neighbour-manager.js'

it('a search reaches every known peer, keeps the old neighbours, and adds at most 12 connections', async () => {
  const keys = await Promise.all(Array.from({ length: 40 }, () => generateKeyPair('Ed25519')))
  const peers = keys.map(key => peerIdFromPrivateKey(key).toString())
  const old = peers.slice(0, 16)
  const connected = new Set(old)
  const reached = new Set(old)
  let nowMs = 0
  const neighbours = new NeighbourManager({
    book: new PeerAddressBook('self', () => nowMs, Math.random),
    bootstrap: peers.map(peer => `/ip4/127.0.0.1/tcp/1/p2p/${peer}`),
    log: pino({ enabled: false }),
    now: () => nowMs,
    random: Math.random,
    connected: () => connected,
    neighbours: () => connected,
    dial: async ({ peer }) => void connected.add(peer),
    hangUp: peer => connected.delete(peer)
  })
  neighbours.start()
  onTestFinished(() => neighbours.stop())
  for (let round = 0; round < 100; round++, nowMs += 5000) {
    neighbours.search()
    await setImmediate()
    for (const peer of connected) reached.add(peer)
  }
  expect(reached.size).toBe(peers.length)
  expect(old.filter(peer => !connected.has(peer))).toEqual([])
  expect(connected.size).toBe(old.length + 12)
})

it('redials invented peers at a limited rate, and still redials the peers that it has met', async () => {
  const keys = await Promise.all(Array.from({ length: 202 }, () => generateKeyPair('Ed25519')))
  const peers = keys.map(key => peerIdFromPrivateKey(key).toString())
  const [named, met, ...invented] = peers as [string, string, ...string[]]
  const addressOf = (peer: string) => `/ip4/127.0.0.1/tcp/1/p2p/${peer}`
  let nowMs = 0
  let dialled: string[] = []
  const book = new PeerAddressBook('self', () => nowMs, Math.random)
  book.setSelfReported(met, [addressOf(met)])
  book.addUnconfirmed(invented.map(peer => ({ peer, addresses: [addressOf(peer)], lastSeenMs: 0 })))
  const neighbours = new NeighbourManager({
    book,
    bootstrap: [addressOf(named)],
    log: pino({ enabled: false }),
    now: () => nowMs,
    random: Math.random,
    connected: () => new Set(),
    neighbours: () => new Set(),
    dial: ({ peer }) => {
      dialled.push(peer)
      return Promise.reject(new Error('refused'))
    },
    hangUp: () => undefined
  })
  neighbours.start()
  onTestFinished(() => neighbours.stop())
  for (; nowMs < 380_000; nowMs += 2000) {
    if (nowMs === 300_000) dialled = []
    neighbours.maintain()
    await setImmediate()
  }
  expect(dialled.length).toBeLessThan(45)
  expect(dialled).toEqual(expect.arrayContaining([named, met]))
})

it('redials a member within seconds after an outage of an hour', async () => {
  const member = peerIdFromPrivateKey(await generateKeyPair('Ed25519')).toString()
  let nowMs = 0
  const dialledMs: number[] = []
  const neighbours = new NeighbourManager({
    book: new PeerAddressBook(
      'self',
      () => nowMs,
      Math.random,
      () => true
    ),
    bootstrap: [`/ip4/127.0.0.1/tcp/1/p2p/${member}`],
    log: pino({ enabled: false }),
    now: () => nowMs,
    random: Math.random,
    connected: () => new Set(),
    neighbours: () => new Set(),
    dial: () => {
      dialledMs.push(nowMs)
      return Promise.reject(new Error('timed out'))
    },
    hangUp: () => undefined
  })
  neighbours.start()
  onTestFinished(() => neighbours.stop())
  for (; nowMs < 3_600_000; nowMs += 2000) {
    neighbours.maintain()
    await setImmediate()
  }
  const gapsMs = dialledMs.map((atMs, i) => (dialledMs[i + 1] ?? nowMs) - atMs)
  expect(dialledMs[0]).toBe(0)
  expect(Math.max(...gapsMs)).toBeLessThan(5000)
})

it('dials one admitted peer if all its many neighbours are strangers', async () => {
  const keys = await Promise.all(Array.from({ length: 25 }, () => generateKeyPair('Ed25519')))
  const peers = keys.map(key => peerIdFromPrivateKey(key).toString())
  const members = peers.slice(-3)
  const connected = new Set(peers.slice(0, 16))
  const book = new PeerAddressBook('self', () => 0, Math.random)
  for (const peer of peers) book.setSelfReported(peer, ['/ip4/127.0.0.1/tcp/1'])
  const neighbours = new NeighbourManager({
    book,
    bootstrap: [],
    log: pino({ enabled: false }),
    now: () => 0,
    random: Math.random,
    isAdmitted: peer => members.includes(peer),
    connected: () => connected,
    neighbours: () => connected,
    dial: async ({ peer }) => void connected.add(peer),
    hangUp: () => undefined
  })
  neighbours.start()
  onTestFinished(() => neighbours.stop())
  await setImmediate()
  expect([...connected].slice(16).map(peer => members.includes(peer))).toEqual([true])
})

it("a thousand strangers do not displace a member's address", async () => {
  const keys = await Promise.all(Array.from({ length: 1002 }, () => generateKeyPair('Ed25519')))
  const peers = keys.map(key => peerIdFromPrivateKey(key).toString())
  const [member, stranger] = peers as [string, string]
  let nowMs = 0
  const book = new PeerAddressBook(
    'self',
    () => nowMs++,
    Math.random,
    peer => peer === member
  )
  for (const peer of peers) book.setSelfReported(peer, ['/ip4/127.0.0.1/tcp/1'])
  expect([book.hasEverConnected(member), book.hasEverConnected(stranger)]).toEqual([true, false])
})

it.for([true, false])(
  'looks beyond 32 neighbours for a relay only if full ones have refused it (%s)',
  async isRefused => {
    const keys = await Promise.all(Array.from({ length: 80 }, () => generateKeyPair('Ed25519')))
    const [connected, asked] = [new Set<string>(), new Set<string>()]
    let nowMs = 0
    const neighbours = new NeighbourManager({
      book: new PeerAddressBook('self', () => nowMs, Math.random),
      bootstrap: keys.map(key => `/ip4/203.0.113.7/tcp/1/p2p/${peerIdFromPrivateKey(key).toString()}`),
      log: pino({ enabled: false }),
      now: () => nowMs,
      random: Math.random,
      wantsRelay: () => true,
      isTurnedAway: () => isRefused,
      connected: () => connected,
      neighbours: () => connected,
      dial: async ({ peer }) => [connected.add(peer), asked.add(peer)],
      hangUp: peer => connected.delete(peer)
    })
    neighbours.start()
    onTestFinished(() => neighbours.stop())
    for (let round = 0; round < 200; round++, nowMs += 15_000) {
      neighbours.maintain()
      await setImmediate()
    }
    expect([asked.size, connected.size]).toEqual(isRefused ? [80, 44] : [32, 32])
  }
)

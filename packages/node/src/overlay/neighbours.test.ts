import { setImmediate } from 'node:timers/promises'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { pino } from 'pino'
import { expect, it, onTestFinished } from 'vitest'
import { AddressBook } from './address-book.js'
import { Neighbours } from './neighbours.js'

it('a search reaches every known peer, keeps the old neighbours, and adds at most 12 connections', async () => {
  const keys = await Promise.all(Array.from({ length: 40 }, () => generateKeyPair('Ed25519')))
  const peers = keys.map(key => peerIdFromPrivateKey(key).toString())
  const old = peers.slice(0, 16)
  const connected = new Set(old)
  const reached = new Set(old)
  let nowMs = 0
  const neighbours = new Neighbours({
    book: new AddressBook('self', () => nowMs, Math.random),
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

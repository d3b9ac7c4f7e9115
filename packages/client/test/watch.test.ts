import { expect, onTestFinished, test } from 'vitest'
import * as z from 'zod'
import { command, connect, defineContract, query } from '../src/index.js'
import { network, startFakePeer } from './fake-peer.js'

const set = defineContract('set', {
  insert: command(z.tuple([z.int()]), z.void()),
  home: query(z.tuple([]), z.string())
})

async function start(peerCount = 1) {
  const peers = await Promise.all(Array.from({ length: peerCount }, () => startFakePeer()))
  const client = await connect({ network, addresses: peers.map(each => each.address) })
  onTestFinished(async () => {
    await client.close()
    await Promise.all(peers.map(each => each.stop()))
  })
  return { peers, client, stub: client.any(set, { version: 1 }) }
}

test('a subscription of client.any moves on when its peer ends', async () => {
  const { peers, stub } = await start(2)
  const seen: string[] = []
  for await (const { value } of stub.home.watch()) {
    if (seen.push(value) === 2) break
    const peer = peers.find(each => each.peerId === value)!
    peer.cut()
    await peer.stop()
  }
  expect(new Set(seen)).toEqual(new Set(peers.map(each => each.peerId)))
})

test.each(['return', 'client.close'])('%s ends a wait for the next result', async how => {
  const { client, stub } = await start()
  const events = stub.home.watch()
  await events.next()
  const waiting = events.next()
  await (how === 'return' ? events.return?.() : client.close())
  expect(await waiting).toMatchObject({ done: true })
})

test('only a query has watch, which refuses bad input with a remedy', async () => {
  const { stub } = await start()
  expect(stub).not.toHaveProperty('insert.watch')
  await expect(stub.home.watch({} as never).next()).rejects.toThrow('takes the arguments as an array')
  await expect(stub.home.watch([], { lastEventId: '?' }).next()).rejects.toThrow('pass the id of an earlier event')
})

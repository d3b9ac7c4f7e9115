import { cachedDataVersionTag } from 'node:v8'
import { CallError, encodeTicket } from '@instar/formats'
import { command, defineContract, flow, query, type StubOf } from '@instar/simulator-runtime'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { afterEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { failFirstCalls, network, startFakePeer, type FakePeer } from './fake-peer.js'
import type { Client } from '../src/client.js'
import { connect } from '../src/client.js'
import type { ConnectOptions } from '../src/connect-options.js'

const contract = defineContract('set', {
  insert: command(z.tuple([z.number()]), z.array(z.number()), { anyPeer: true }),
  clear: command(z.tuple([]), z.void()),
  move: flow(z.tuple([]), z.void()),
  contains: query(z.tuple([z.number()]), z.array(z.number()))
})

const running: (() => Promise<void>)[] = []
afterEach(async () => {
  for (const stop of running.splice(0).reverse()) await stop()
})

async function peer(...init: Parameters<typeof startFakePeer>): Promise<FakePeer> {
  const started = await startFakePeer(...init)
  running.push(() => started.stop())
  return started
}

async function clientOf(peers: readonly FakePeer[], options: ConnectOptions = {}): Promise<Client> {
  const addresses = peers.map(each => each.address)
  const client = await connect({ network, addresses, timeouts: { reconnectMs: 30 }, ...options })
  running.push(() => client.close())
  return client
}

async function knowsAll(client: Client, count: number): Promise<void> {
  await expect.poll(() => client.peers().filter(each => each.connected)).toHaveLength(count)
}

describe('a client', () => {
  it("leaves V8's flags unchanged while bytes flow and buffers grow", async () => {
    const flags = cachedDataVersionTag()
    const client = await clientOf([await peer()])
    const kept: Buffer[] = []
    for (let i = 0; i < 8; i++) {
      kept.push(Buffer.alloc(8 * 1024 * 1024))
      await client.call(client.peers()[0]!.peer, { version: 1, method: 'contains', args: [Buffer.alloc(262_144)] })
      expect(cachedDataVersionTag()).toBe(flags)
    }
  })

  it('connects with a ticket and calls an object through its contract', async () => {
    const one = await peer()
    const client = await connect({ ticket: encodeTicket({ network, addresses: [one.address] }) })
    running.push(() => client.close())
    const set = client.object(contract, one.peerId, { version: 1 })
    expect(await set.insert(7)).toEqual([7])
    expect(await set.contains(8)).toEqual([8])
    expect(one.executed).toMatchObject([
      { header: { version: 1, className: 'set', method: 'insert', seq: 1, doneBelow: 1 }, args: [7] },
      { header: { method: 'contains', seq: 0 }, args: [8] }
    ])
    expect(one.executed[1]?.header.session).toBeUndefined()
    expect(client.counters).toMatchObject({ calls: 2, answered: 2, retries: 0 })
  })

  it('retries until the version is introduced, and counts the retries', async () => {
    const one = await peer()
    one.refuse = failFirstCalls(3, ['NotYet', { message: 'not yet', retryAfterMs: 5 }])
    const client = await clientOf([one])
    expect(await client.object(contract, one.address, { version: 2 }).insert(1)).toEqual([1])
    expect(client.counters).toMatchObject({ retries: 3, byCode: { NotYet: 3 } })
  })

  it('runs a command only once, even if its answers are lost', async () => {
    const one = await peer()
    const client = await clientOf([one])
    const set = client.object(contract, one.peerId, { version: 1 })
    one.loseAnswer = failFirstCalls(2, ['Upgrading', { message: 'killed', executed: 'unknown' }])
    expect(await set.insert(1)).toEqual([1])
    expect(one.executed).toHaveLength(1)
  })

  it('reconnects when a stream breaks during a call', async () => {
    const one = await peer()
    const client = await clientOf([one])
    const set = client.object(contract, one.peerId, { version: 1 })
    await set.insert(0)
    one.loseAnswer = () => {
      one.loseAnswer = () => undefined
      one.cut()
      return undefined
    }
    expect(await set.insert(1)).toEqual([1])
    expect(one.executed).toHaveLength(2)
    expect(client.counters.byCode.Unreachable).toBeGreaterThan(0)
  })

  it('reconnects to a peer that was killed and restarted at the same address', async () => {
    const identity = await generateKeyPair('Ed25519')
    const first = await startFakePeer({ identity })
    const client = await clientOf([first])
    const set = client.object(contract, first.peerId, { version: 1 })
    await set.insert(0)
    await first.stop()
    const call = set.insert(1)
    const again = await peer({ identity, port: Number(/tcp\/(\d+)/.exec(first.address)?.[1]) })
    expect(await call).toEqual([1])
    expect(again.executed).toHaveLength(1)
  })

  it('reports one clear error if the network is a different one or does not answer', async () => {
    const one = await peer()
    const other = { network: 'cd'.repeat(32), addresses: [one.address] }
    await expect(connect(other)).rejects.toMatchObject({ code: 'WrongNetwork' })
    const nowhere = `/ip4/127.0.0.1/tcp/1/p2p/${one.peerId}`
    await expect(connect({ network, addresses: [nowhere] })).rejects.toMatchObject({ code: 'Unreachable' })
    await expect(connect({ network, addresses: ['/ip4/127.0.0.1/tcp/1'] })).rejects.toMatchObject({ code: 'BadInput' })
    await expect(connect({ ticket: 'instar1nonsense' })).rejects.toMatchObject({ code: 'BadTicket' })
    await expect(connect({})).rejects.toMatchObject({ code: 'BadInput' })
  })

  it('learns the addresses of further peers from connected ones', async () => {
    const far = await peer()
    const near = await peer({ addresses: [far.address] })
    const client = await clientOf([near])
    await knowsAll(client, 2)
    expect(await client.object(contract, far.peerId, { version: 1 }).insert(1)).toEqual([1])
  })

  it('makes untyped calls in one session, with the class and version that the peer runs', async () => {
    const one = await peer({ class: 'set', running: 3 })
    const client = await clientOf([one])
    expect(await client.call(one.peerId, { method: 'insert', args: [1, 'x'] })).toEqual([1, 'x'])
    await client.call(one.peerId, { method: 'insert', args: [2] })
    const headers = one.executed.map(({ header }) => header)
    expect(headers).toMatchObject([
      { version: 3, className: 'set', seq: 1 },
      { seq: 2, session: headers[0]?.session }
    ])
    one.refuse = failFirstCalls(1, ['NotYet', { message: 'not yet', served: [1, 3] }])
    const once = client.call(one.peerId, { method: 'insert', args: [], version: 9, retry: false })
    await expect(once).rejects.toMatchObject({ code: 'NotYet', detail: { served: [1, 3] } })
  })

  it('rejects arguments that cannot be encoded', async () => {
    const one = await peer()
    const client = await clientOf([one])
    const call = client.call(one.peerId, { method: 'insert', args: [() => 1] })
    await expect(call).rejects.toMatchObject({ code: 'InvalidInput' })
  })
})

describe('a call that any live peer may answer', () => {
  it('goes neither to a stranger nor to a peer that only a stranger names', async () => {
    const accomplice = await peer()
    const [stranger, member] = [await peer({ addresses: [accomplice.address] }), await peer()]
    const first = await peer({ addresses: [stranger.address, member.address], strangers: [stranger.peerId] })
    const client = await clientOf([first])
    for (const { address } of [stranger, member, accomplice]) await client.hello(address)
    const set = client.any(contract, { version: 1 })
    for (let i = 0; i < 4; i++) await set.contains(i)
    expect([first, member, stranger, accomplice].map(each => each.executed.length)).toEqual([2, 2, 0, 0])
  })

  it('rotates among the peers that serve the version', async () => {
    const peers = [await peer({ served: [1, 1] }), await peer({ served: [1, 2] }), await peer({ served: [2, 2] })]
    const client = await clientOf(peers)
    await knowsAll(client, 3)
    const set = client.any(contract, { version: 2 })
    for (let i = 0; i < 4; i++) await set.contains(i)
    expect(peers.map(each => each.executed.length)).toEqual([0, 2, 2])
    peers[0]?.tell({ served: [1, 2] })
    await expect.poll(() => client.peers().filter(each => each.hello?.served?.[1] === 2)).toHaveLength(3)
  })

  it.each(['clear', 'move'] as const)(
    'is not sent for %s, which the contract does not mark with anyPeer',
    async method => {
      const one = await peer()
      const client = await clientOf([one])
      // @ts-expect-error -- the type of the stub lacks these methods
      const set: StubOf<typeof contract> = client.any(contract, { version: 1 })
      await expect(set[method]()).rejects.toMatchObject({ code: 'InvalidInput', detail: { executed: 'no' } })
      expect(one.executed).toEqual([])
    }
  )

  it('goes to another peer if the first one has not run it', async () => {
    const [one, two] = [await peer(), await peer()]
    const client = await clientOf([one, two])
    await knowsAll(client, 2)
    one.refuse = two.refuse = failFirstCalls(1, ['Retired', { message: 'gone' }])
    expect(await client.any(contract, { version: 1 }).insert(1)).toEqual([1])
    expect(one.executed.length + two.executed.length).toBe(1)
  })

  it('is retried on another peer if it is a query, but not if it is a command that may have run', async () => {
    const [one, two] = [await peer(), await peer()]
    const client = await clientOf([one, two])
    await knowsAll(client, 2)
    const set = client.any(contract, { version: 1 })
    one.loseAnswer = two.loseAnswer = failFirstCalls(1, ['Upgrading', { message: 'killed', executed: 'unknown' }])
    await set.insert(1)
    expect(one.executed.length + two.executed.length).toBe(1)
    one.loseAnswer = two.loseAnswer = failFirstCalls(1, ['Upgrading', { message: 'killed', executed: 'unknown' }])
    await set.contains(1)
    expect([one.executed.length, two.executed.length].every(count => count > 0)).toBe(true)
  })

  it('is never sent to another peer if the command may have run, even if the first peer refuses the retry', async () => {
    const [one, two] = [await peer(), await peer()]
    const client = await clientOf([one, two])
    await knowsAll(client, 2)
    for (const each of [one, two]) {
      each.loseAnswer = () => {
        each.refuse = () => new CallError('Retired', { message: 'gone' })
        return new CallError('Upgrading', { message: 'killed', executed: 'unknown' })
      }
    }
    const call = client.any(contract, { version: 1 }).insert(1)
    await expect(call).rejects.toMatchObject({ code: 'Retired', detail: { executed: 'unknown' } })
    expect(one.executed.length + two.executed.length).toBe(1)
  })

  it('opens a new session if the peer has forgotten the old one', async () => {
    const one = await peer()
    const client = await clientOf([one])
    const set = client.any(contract, { version: 1 })
    await set.insert(1)
    const lost = one.executed[0]?.header.session
    one.refuse = ({ session }) =>
      session === lost ? new CallError('SessionLost', { message: 'unknown here' }) : undefined
    expect(await set.insert(2)).toEqual([2])
    expect(one.executed[1]?.header).toMatchObject({ seq: 1 })
  })

  it('fails with the reason if no peer serves the version', async () => {
    const one = await peer()
    one.refuse = failFirstCalls(99, ['Retired', { message: 'version 1 is retired here' }])
    const client = await clientOf([one])
    const call = client.any(contract, { version: 1, deadlineMs: 3_600_000 }).insert(1)
    await expect(call).rejects.toMatchObject({ code: 'Retired', detail: { executed: 'no' } })
  })
})

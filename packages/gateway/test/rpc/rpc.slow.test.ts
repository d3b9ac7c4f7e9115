import { CallError } from '@instar/formats'
import { Channel, Libp2pTransport, rpcProtocol, type CallHandler, type RpcHello } from '@instar/rpc'
import { createTokenProof } from '@instar/rpc/token'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { createAccess } from '../access-kit.js'
import { chainId, createOutgoingCall, network, startCaller as start, stopCallers } from '../callers.js'

afterEach(stopCallers)

describe('calls between peers', () => {
  it('pass the version and the authenticated caller to the host of the other peer', async () => {
    const [a, b] = [await start(), await start()]
    expect(Buffer.from(await a.rpc.call(createOutgoingCall(b.id))).toString()).toBe('x')
    expect(b.seen).toMatchObject([{ version: 1, chainId, revision: 1, className: 'set', caller: a.id, seq: 1 }])
    expect(b.seen).toMatchObject([{ hops: 1, trail: `set.ask at …${a.id.slice(-8)}` }])
    // Two calls are counted, because the first call also opened a session.
    expect(b.rpc.received.countPerVersion()).toEqual({ 1: { calls: 2, disallowed: 0, errors: 0 } })
  })

  it('wait for the newest revocations of a restarted peer if the caller has a token', async () => {
    const { access, tokens } = await createAccess()
    const { secret } = await tokens.create({ name: 'shop' })
    const { rpc } = await start({ access })
    const { channel } = await rpc.connectClient('client', { token: createTokenProof(secret, network, 'client') })
    const header = { version: 1, className: 'set', method: 'has', seq: 0, doneBelow: 0, remainingMs: 600_000 }
    await channel.request(header, new Uint8Array())
    tokens.revokeDuringDowntime('shop')
    await expect(channel.request(header, new Uint8Array())).rejects.toMatchObject({ code: 'NotAdmitted' })
  })

  it('use one stream for each pair of peers, in both directions', async () => {
    const [a, b] = [await start(), await start()]
    await a.rpc.call(createOutgoingCall(b.id))
    await b.rpc.call(createOutgoingCall(a.id))
    const streams = a.node
      .getConnections()
      .flatMap(({ streams }) => streams.filter(({ protocol }) => protocol === rpcProtocol))
    expect(streams).toHaveLength(1)
  })

  it('work if both peers connect at the same time', async () => {
    const [a, b] = [await start(), await start()]
    const both = Array.from({ length: 20 }, () => [
      a.rpc.call(createOutgoingCall(b.id)),
      b.rpc.call(createOutgoingCall(a.id))
    ]).flat()
    expect(await Promise.all(both)).toHaveLength(40)
  })

  it('do not use the network if a peer calls itself', async () => {
    const a = await start()
    await a.rpc.call(createOutgoingCall(a.id))
    expect(a.seen).toMatchObject([{ caller: a.id, revision: 1 }])
    expect(a.node.getConnections()).toEqual([])
  })

  it('are retried until the other peer has introduced the version, and make that peer fetch it', async () => {
    const onHigherVersion = vi.fn(() => {
      b.routes = a.routes
    })
    const [a, b] = [await start(), await start({ onHigherVersion, notYetRetryAfterMs: 10 })]
    b.routes = { entries: [], served: undefined, newest: 0 }
    await a.rpc.call(createOutgoingCall(b.id))
    expect(onHigherVersion).toHaveBeenCalledExactlyOnceWith(a.id, 1)
    expect(a.rpc.counters).toMatchObject({ retries: 1, byCode: { NotYet: 1 } })
  })

  it('are not retried if they open a session, because the outbox has its own pace', async () => {
    const [a, b] = [await start(), await start({ notYetRetryAfterMs: 10 })]
    b.routes = { entries: [], served: undefined, newest: 0 }
    const opening = a.rpc.call({ ...createOutgoingCall(b.id), method: '$open', kind: 'query' })
    await expect(opening).rejects.toMatchObject({ code: 'NotYet' })
    expect(a.rpc.counters.retries).toBe(0)
  })

  it('send a new hello after the served versions have changed', async () => {
    const [a, b] = [await start(), await start()]
    expect(await a.rpc.fetchHello(b.id)).toMatchObject({ served: [1, 1] })
    await expect.poll(() => b.rpc.connectedPeers()).toEqual([a.id])
    b.routes = { ...b.routes, served: [1, 2] }
    b.rpc.helloChanged()
    b.rpc.helloChanged()
    await expect
      .poll(() => a.hellos)
      .toEqual([
        [b.id, [1, 1]],
        [b.id, [1, 2]]
      ])
    expect(await a.rpc.fetchHello(b.id)).toMatchObject({ served: [1, 2] })
  })

  it('send no new hello if its content has not changed', async () => {
    const hello = vi.fn((): RpcHello => ({
      format: { min: 1, max: 1 },
      network,
      role: 'peer',
      versions: [],
      instar: release
    }))
    let release = 'one'
    const [a, b] = [await start(), await start({ hello })]
    await a.rpc.fetchHello(b.id)
    await expect.poll(() => b.rpc.connectedPeers()).toEqual([a.id])
    for (const word of ['two', 'two', 'two', 'three']) {
      release = word
      hello.mockClear()
      b.rpc.helloChanged()
      await expect.poll(() => hello).toHaveBeenCalled()
    }
    await expect.poll(async () => await a.rpc.fetchHello(b.id)).toMatchObject({ instar: 'three' })
    expect(a.hellos).toHaveLength(3)
  })

  it('are refused between peers of different networks', async () => {
    const [a, b] = [await start(), await start({ network: 'cd'.repeat(32) })]
    // On a slow machine, a short deadline passes before the peers have exchanged their hellos.
    let remainingMs = 150
    const call = () =>
      a.rpc.call(createOutgoingCall(b.id, Buffer.alloc(1), (remainingMs *= 2))).catch((thrown: unknown) => thrown)
    await expect.poll(call, { timeout: 120_000 }).toMatchObject({
      code: 'Unreachable',
      detail: { executed: 'no' },
      message: expect.stringContaining('network') as string
    })
    expect(b.seen).toEqual([])
  })

  it('fail with the error of the host, and are not retried if that cannot help', async () => {
    const host = {
      call: vi.fn(async () => Promise.reject(new CallError('Disallowed', { message: 'no', reason: 'red' })))
    }
    const [a, b] = [await start(), await start({ host })]
    await expect(a.rpc.call(createOutgoingCall(b.id))).rejects.toMatchObject({
      code: 'Disallowed',
      detail: { reason: 'red' }
    })
    expect(host.call).toHaveBeenCalledOnce()
  })
})

describe('a channel over libp2p', () => {
  it('limits the buffered bytes for a slow reader, and loses nothing', async () => {
    const [a, b] = [await start(), await start()]
    const resultBytes = 400_000
    const limits = { queuedBytesMax: 1_000_000 }
    const accepted = Promise.withResolvers<Channel>()
    await b.node.handle('/slow/1', stream => {
      const onCall: CallHandler = async () => Buffer.alloc(resultBytes)
      accepted.resolve(new Channel({ transport: new Libp2pTransport(stream), limits, onCall }))
    })
    const stream = await a.node.dialProtocol(b.node.getMultiaddrs(), '/slow/1')
    const transport = new Libp2pTransport(stream)
    const caller = new Channel({ transport, limits: { queuedBytesMax: 100_000_000 } })
    const header = { version: 1, className: 'set', method: 'get', seq: 0, doneBelow: 0, remainingMs: 600_000 }
    await caller.request(header, new Uint8Array(0))
    transport.pause()
    const server = await accepted.promise
    const calls = Array.from({ length: 100 }, () => caller.request(header, new Uint8Array(200_000)))
    // The answers total 40 MB. Once the server's send queue is full, the server stops reading requests, which blocks the caller too.
    await expect.poll(() => server.counters().bytesQueued).toBeGreaterThan(limits.queuedBytesMax)
    expect(server.counters().bytesQueued).toBeLessThan(5_000_000)
    expect(caller.counters().bytesQueued).toBeGreaterThan(1_000_000)
    transport.resume()
    for (const result of await Promise.all(calls)) expect(result.byteLength).toBe(resultBytes)
    await caller.close()
  })
})

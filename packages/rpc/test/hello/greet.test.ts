import { describe, expect, it } from 'vitest'
import { createMemoryTransportPair } from '../memory-transport.js'
import { Channel } from '../../src/channel/channel.js'
import { encodeHello, exchangeHellos, parseHello, type RpcHello } from '../../src/hello/hello.js'

const hello: RpcHello = {
  format: { min: 1, max: 1 },
  network: 'ab'.repeat(32),
  role: 'peer',
  versions: [[1, '0123456789abcdef']],
  instar: '0.1.0'
}
const request = { version: 1, className: 'set', method: 'size', seq: 0, doneBelow: 0, remainingMs: 1000 }

describe('the hello exchange', () => {
  it('gives each end the hello of the other one, and its later changes', async () => {
    const [a, b] = createMemoryTransportPair()
    const updates: RpcHello[] = []
    const [left, right] = await Promise.all([
      exchangeHellos({ transport: a, hello, onUpdate: update => updates.push(update) }),
      exchangeHellos({ transport: b, hello: { ...hello, role: 'client' }, onCall: async (_, body) => body })
    ])
    expect([left.hello.role, right.hello.role, left.format]).toEqual(['client', 'peer', 1])
    right.channel.sendHello(encodeHello({ ...hello, served: [1, 2] }))
    await left.channel.request(request, new Uint8Array(1))
    expect(updates).toMatchObject([{ served: [1, 2] }])
    expect(left.hello.served).toEqual([1, 2])
  })

  it('fails at both ends if the networks differ', async () => {
    const [a, b] = createMemoryTransportPair()
    const outcomes = await Promise.allSettled([
      exchangeHellos({ transport: a, hello }),
      exchangeHellos({ transport: b, hello: { ...hello, network: 'cd'.repeat(32) } })
    ])
    const wrong = {
      status: 'rejected',
      reason: { code: 'WrongNetwork', message: expect.stringMatching(/network/) as string }
    }
    expect(outcomes).toMatchObject([wrong, wrong])
  })

  it('chooses the highest common format, and fails if there is none', async () => {
    const [a, b] = createMemoryTransportPair()
    const wide = exchangeHellos({ transport: a, hello: { ...hello, format: { min: 1, max: 3 } } })
    const narrow = exchangeHellos({ transport: b, hello: { ...hello, format: { min: 2, max: 2 } } })
    expect([(await wide).format, (await narrow).format]).toEqual([2, 2])

    const [c, d] = createMemoryTransportPair()
    const old = exchangeHellos({ transport: c, hello })
    const recent = exchangeHellos({ transport: d, hello: { ...hello, format: { min: 2, max: 3 } } })
    const outcomes = await Promise.allSettled([old, recent])
    expect(outcomes).toMatchObject([{ status: 'rejected' }, { status: 'rejected' }])
  })

  it('refuses a call that arrives before the hello', async () => {
    const [a, b] = createMemoryTransportPair()
    const rude = new Channel({ transport: a })
    void exchangeHellos({ transport: b, hello, onCall: async (_, body) => body }).catch(() => undefined)
    await expect(rude.request(request, new Uint8Array(0))).rejects.toMatchObject({ code: 'UnknownVersion' })
    rude.abort('done')
  })

  it('fails after a timeout if the other end sends no hello', async () => {
    const [a] = createMemoryTransportPair()
    await expect(exchangeHellos({ transport: a, hello, timeoutMs: 5 })).rejects.toMatchObject({ code: 'Timeout' })
    const [b] = createMemoryTransportPair()
    await expect(exchangeHellos({ transport: b, hello, signal: AbortSignal.abort() })).rejects.toMatchObject({
      code: 'Stopped'
    })
  })
})

describe('a hello', () => {
  it('is rejected if a field is invalid, and accepted if a field is unknown', () => {
    const text = (fields: object): Uint8Array => Buffer.from(JSON.stringify({ ...hello, ...fields }))
    expect(parseHello(text({ network: 'x' })).verdict).toBe('reject')
    expect(parseHello(text({ versions: Array.from({ length: 65 }, () => [1, '0123456789abcdef']) })).verdict).toBe(
      'reject'
    )
    expect(parseHello(Buffer.alloc(20_000, 0x20)).verdict).toBe('reject')
    expect(parseHello(text({ colour: 'red' }))).toMatchObject({ verdict: 'accept', value: { network: hello.network } })
  })
})

import { CallError } from '@instar/formats'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { createMemoryTransportPair, type MemoryTransport } from '../memory-transport.js'
import type { CallHeader } from '../../src/call/call-header.js'
import { frameKind } from '../../src/frame/frame.js'
import { encodeFrame } from '../frame/encode-frame.js'
import type { CallHandler, IncomingCall } from '../../src/channel/calls.js'
import { Channel } from '../../src/channel/channel.js'
import { defaultChannelLimits, type ChannelLimits } from '../../src/channel/limits.js'

const header: CallHeader = { version: 2, className: 'set', method: 'insert', seq: 0, doneBelow: 0, remainingMs: 60_000 }
const noBytes = new Uint8Array(0)
const echo: CallHandler = async (_, body) => body

interface Pair {
  caller: Channel
  server: Channel
  wires: [MemoryTransport, MemoryTransport]
}

function pair(onCall: CallHandler, limits: Partial<ChannelLimits> = {}, windowBytes?: number): Pair {
  const wires = createMemoryTransportPair(windowBytes)
  const caller = new Channel({ transport: wires[0], limits, name: 'server' })
  const server = new Channel({ transport: wires[1], limits, onCall, name: 'caller' })
  return { caller, server, wires }
}

/** Creates a handler that records its calls and answers them when the test calls `answer`. */
function held(): { onCall: CallHandler; calls: IncomingCall[]; answer: () => void; arrived: () => Promise<void> } {
  const calls: IncomingCall[] = []
  const gate = Promise.withResolvers<Uint8Array>()
  const arrival = Promise.withResolvers<undefined>()
  const onCall: CallHandler = (_, __, call) => {
    calls.push(call)
    arrival.resolve(undefined)
    return gate.promise
  }
  return {
    onCall,
    calls,
    answer: () => gate.resolve(noBytes),
    arrived: () => arrival.promise
  }
}

afterEach(() => void vi.useRealTimers())

describe('a channel', () => {
  it('answers each of many calls with its own result', async () => {
    const { caller } = pair(echo)
    const results = await Promise.all(
      Array.from({ length: 500 }, (_, i) => caller.request(header, Buffer.from(`${i}`)))
    )
    expect(results.map(result => Buffer.from(result).toString())).toEqual(Array.from({ length: 500 }, (_, i) => `${i}`))
  })

  it('combines the frames of one tick into a few writes', async () => {
    const { caller } = pair(echo)
    await Promise.all(Array.from({ length: 200 }, () => caller.request(header, Buffer.alloc(100))))
    expect(caller.counters()).toMatchObject({ framesSent: 200, framesReceived: 200 })
    expect(caller.counters().sends).toBeLessThan(5)
  })

  it('splits a large body into writes of limited size', async () => {
    const { caller, wires } = pair(echo)
    const send = vi.spyOn(wires[0], 'send')
    const body = Buffer.alloc(3_000_000, 7)
    expect(Buffer.compare(await caller.request(header, body), body)).toBe(0)
    const sizes = send.mock.calls.map(([pieces]) => pieces.reduce((sum, piece) => sum + piece.byteLength, 0))
    expect(Math.max(...sizes)).toBe(defaultChannelLimits.sendBytes)
  })

  it('passes call errors to the caller unchanged, and reports other errors as Failed', async () => {
    const { caller } = pair(async ({ method }) => {
      if (method === 'insert') throw new CallError('Disallowed', { message: 'no', reason: 'red' })
      throw new TypeError('oops')
    })
    await expect(caller.request(header, noBytes)).rejects.toMatchObject({
      code: 'Disallowed',
      detail: { reason: 'red' }
    })
    await expect(caller.request({ ...header, method: 'other' }, noBytes)).rejects.toMatchObject({
      code: 'Failed',
      detail: { executed: 'unknown' }
    })
  })

  it('refuses calls with Busy above its concurrency limit', async () => {
    const { onCall, answer, arrived } = held()
    const { caller } = pair(onCall, { servingMax: 1 })
    const first = caller.request(header, noBytes)
    await arrived()
    await expect(caller.request(header, noBytes)).rejects.toMatchObject({ code: 'Busy', detail: { executed: 'no' } })
    answer()
    await first
  })

  it('aborts the call at the other end when the caller aborts it', async () => {
    const { onCall, calls, arrived } = held()
    const { caller } = pair(onCall)
    const abort = new AbortController()
    const call = caller.request(header, noBytes, { signal: abort.signal })
    await arrived()
    const { signal } = calls[0]!
    abort.abort()
    await expect(call).rejects.toMatchObject({ code: 'DeadlineExceeded', detail: { executed: 'unknown' } })
    await expect.poll(() => signal.aborted).toBe(true)
  })

  it('calls each remaining cancellation listener once, and no removed one', async () => {
    const { onCall, calls, arrived } = held()
    const { caller } = pair(onCall)
    const abort = new AbortController()
    const call = caller.request(header, noBytes, { signal: abort.signal })
    await arrived()
    const { cancellation } = calls[0]!
    expect(cancellation.aborted).toBe(false)
    const stays = vi.fn()
    const leaves = vi.fn()
    cancellation.addEventListener('abort', stays)
    cancellation.addEventListener('abort', leaves)
    cancellation.removeEventListener('abort', leaves)
    abort.abort()
    await expect(call).rejects.toMatchObject({ code: 'DeadlineExceeded' })
    await expect.poll(() => stays).toHaveBeenCalledOnce()
    expect(cancellation.aborted).toBe(true)
    expect(leaves).not.toHaveBeenCalled()
  })

  it('ends a call at its deadline on both ends, and reports the remaining time to the handler', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
    const { onCall, calls, arrived } = held()
    const { caller } = pair(onCall)
    const call = caller.request({ ...header, remainingMs: 30 }, noBytes)
    const failed = expect(call).rejects.toMatchObject({ code: 'DeadlineExceeded', detail: { executed: 'unknown' } })
    await arrived()
    expect(calls[0]!.remainingMs).toBe(30)
    await vi.advanceTimersByTimeAsync(100)
    await failed
    await expect.poll(() => calls[0]!.signal.aborted).toBe(true)
  })

  it('does not send a call that is cancelled in the same tick', async () => {
    const { onCall, calls } = held()
    const { caller } = pair(onCall)
    const abort = new AbortController()
    const call = caller.request(header, noBytes, { signal: abort.signal })
    abort.abort()
    await expect(call).rejects.toMatchObject({ code: 'DeadlineExceeded', detail: { executed: 'no' } })
    await caller.close()
    expect(calls).toEqual([])
  })

  it('fails pending calls when the stream breaks, with an unknown outcome only for those that were sent', async () => {
    const { onCall, arrived, calls } = held()
    const { caller, server, wires } = pair(onCall, {}, 1)
    const sent = caller.request(header, noBytes)
    await arrived()
    wires[1].pause()
    const filler = caller.request(header, noBytes).catch((error: unknown) => error)
    await new Promise(resolve => setImmediate(resolve))
    const stuck = caller.request(header, noBytes)
    const outcomes = Promise.allSettled([sent, stuck])
    wires[0].cut()
    expect(await outcomes).toMatchObject([
      { reason: { code: 'Unreachable', detail: { executed: 'unknown' } } },
      { reason: { code: 'Unreachable', detail: { executed: 'no' } } }
    ])
    await filler
    expect(await caller.closed).toMatchObject({ code: 'broken' })
    expect(await server.closed).toMatchObject({ code: 'broken' })
    expect(calls[0]!.signal.aborted).toBe(true)
    await expect(caller.request(header, noBytes)).rejects.toMatchObject({
      code: 'Unreachable',
      detail: { executed: 'no' }
    })
  })

  it('treats the end of the stream without a goodbye as a failure', async () => {
    const { caller, wires } = pair(echo)
    await wires[1].close()
    expect(await caller.closed).toMatchObject({
      code: 'broken',
      message: expect.stringContaining('without a goodbye') as string
    })
  })

  it('waits for running calls when it closes, and refuses new ones', async () => {
    const { onCall, answer, arrived } = held()
    const { caller, server } = pair(onCall)
    const running = caller.request(header, noBytes)
    await arrived()
    const closing = server.close({ code: 'Closing', message: 'the peer stops' })
    await expect.poll(() => caller.open).toBe(false)
    await expect(caller.request(header, noBytes)).rejects.toMatchObject({
      code: 'Unreachable',
      detail: { executed: 'no' }
    })
    answer()
    expect(await running).toHaveLength(0)
    await closing
    expect(await caller.closed).toMatchObject({ code: 'goodbye', goodbye: { message: 'the peer stops' } })
    expect(await server.closed).toMatchObject({ code: 'closed' })
  })

  it.each([
    ['garbage', Buffer.from('GET / HTTP/1.1\r\n\r\n')],
    ['a call without a header', encodeFrame(frameKind.call, 1, Buffer.of(0))],
    ['a call whose header lies about its length', encodeFrame(frameKind.call, 1, Buffer.of(1, 0, 0))]
  ])('closes on %s, and reports the reason', async (_, bytes) => {
    const wires = createMemoryTransportPair()
    const channel = new Channel({ transport: wires[0], onCall: echo })
    wires[1].send([bytes])
    expect(await channel.closed).toMatchObject({ code: 'protocol' })
  })

  it('buffers only a limited number of bytes for a caller that does not read its answers', async () => {
    const limits = { queuedBytesMax: 1_000_000, servingBytesMax: 1_000_000 }
    const { caller, server, wires } = pair(async () => Buffer.alloc(100_000), limits)
    wires[0].pause()
    const calls = Array.from({ length: 400 }, () =>
      caller.request(header, Buffer.alloc(10_000)).catch((error: unknown) => error)
    )
    await expect.poll(() => server.counters().bytesQueued).toBeGreaterThan(limits.queuedBytesMax)
    // The queue of answers stays small, because the channel has stopped reading new calls.
    expect(server.counters().bytesQueued).toBeLessThan(6_000_000)
    expect(caller.counters().bytesQueued).toBeLessThan(limits.queuedBytesMax + 20_000)
    wires[0].resume()
    const results = await Promise.all(calls)
    expect(results.filter(each => each instanceof Uint8Array).length).toBeGreaterThan(50)
    for (const each of results) if (each instanceof Error) expect(each).toMatchObject({ code: 'Busy' })
  })

  it('continues reading as soon as its queued answers are sent', async () => {
    const { caller } = pair(async () => Buffer.alloc(50_000), { queuedBytesMax: 100_000 }, 10_000_000)
    const results: Uint8Array[] = []
    for (let i = 0; i < 5; i++) {
      const calls = Array.from({ length: 20 }, () => caller.request(header, noBytes))
      results.push(...(await Promise.all(calls)))
    }
    expect(results).toHaveLength(100)
  })

  it('pings an idle stream, and ends a channel whose other end is silent', async () => {
    vi.useFakeTimers()
    const { caller, server, wires } = pair(echo, { keepaliveMs: 1000, silenceMs: 3000, stallMs: 0 })
    await vi.advanceTimersByTimeAsync(20_000)
    expect(caller.open && server.open).toBe(true)
    expect(caller.counters().framesReceived).toBeGreaterThan(5)
    wires[1].pause()
    wires[0].pause()
    await vi.advanceTimersByTimeAsync(5_000)
    expect(await caller.closed).toMatchObject({ code: 'silent' })
  })

  it('ends a channel whose other end accepts no bytes', async () => {
    vi.useFakeTimers()
    const { caller, wires } = pair(echo, { stallMs: 2000, keepaliveMs: 0, silenceMs: 0 }, 1)
    wires[1].pause()
    const call = caller.request(header, Buffer.alloc(100))
    const failed = expect(call).rejects.toMatchObject({ code: 'Unreachable' })
    await vi.advanceTimersByTimeAsync(4_000)
    await failed
    expect(await caller.closed).toMatchObject({ code: 'stalled' })
  })
})

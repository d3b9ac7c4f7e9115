import { CallError } from '@instar/formats'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { CallGate, type HostChannel } from '../../src/supervisor/call-gate.js'
import { type CallQueueLimits, defaultCallQueueLimits } from '../../src/supervisor/call-queue.js'
import type { HostCallHeader } from '@instar/driver'

interface Request {
  readonly header: HostCallHeader
  readonly resolve: (bytes: Uint8Array) => void
  readonly reject: (error: CallError) => void
}

function fakeHost(): HostChannel & { readonly requests: Request[] } {
  const requests: Request[] = []
  return {
    requests,
    request: header =>
      new Promise((resolve, reject) => requests.push({ header: header as HostCallHeader, resolve, reject }))
  }
}

const answer = Buffer.from('answer')
const session = 'ab'.repeat(16)
const headerOf = (method: string, change: Partial<HostCallHeader> = {}): HostCallHeader => ({
  version: 1,
  revision: 1,
  className: 'Counter',
  method,
  seq: 0,
  doneBelow: 0,
  remainingMs: 60_000,
  caller: 'me',
  ...change
})
const gone = (): CallError => new CallError('Unreachable', { message: 'the socket broke', executed: 'unknown' })

/** Tells the gate that a host has exited. `guilty` is the method that caused the exit. */
async function reportEnd(host: HostChannel, guilty?: string): Promise<void> {
  await vi.advanceTimersByTimeAsync(0)
  gate.handleHostExit(host, ({ method }) => method === guilty, 'it stood still')
}

let gate: CallGate
beforeEach(() => {
  vi.useFakeTimers()
  gate = gateOf({})
})
afterEach(() => {
  gate.close()
  vi.useRealTimers()
})

function gateOf(limits: Partial<CallQueueLimits>): CallGate {
  return new CallGate({ limits: { ...defaultCallQueueLimits, ...limits }, now: () => Date.now(), retryAfterMs: 100 })
}

function call(method: string, change?: Partial<HostCallHeader>, signal = new AbortController().signal, bytes = 1) {
  const result = gate.call(headerOf(method, change), new Uint8Array(bytes), signal)
  return { settled: result.catch((error: unknown) => error) }
}

describe('the call gate', () => {
  it('sends held calls in order, and subtracts the waiting time from their deadlines', async () => {
    gate.hold()
    const calls = [call('a'), call('b'), call('c')]
    vi.advanceTimersByTime(1_000)
    const host = fakeHost()
    gate.open(host)
    expect(host.requests.map(({ header }) => [header.method, header.remainingMs])).toEqual([
      ['a', 59_000],
      ['b', 59_000],
      ['c', 59_000]
    ])
    for (const { resolve } of host.requests) resolve(answer)
    expect(await Promise.all(calls.map(each => each.settled))).toEqual([answer, answer, answer])
  })

  it('limits the number of held calls', async () => {
    gate = gateOf({ callsMax: 2 })
    gate.hold()
    const cancel = new AbortController()
    const [, first] = [call('kept'), call('left', {}, cancel.signal)]
    const refused = call('refused')
    expect(await refused.settled).toMatchObject({ code: 'Upgrading', detail: { executed: 'no', retryAfterMs: 100 } })
    cancel.abort()
    await first.settled
    const next = call('next')
    expect(gate.counters()).toMatchObject({ held: 2, heldBytes: 2, heldTotal: 3, refused: 1 })
    const host = fakeHost()
    gate.open(host)
    expect(host.requests.map(({ header }) => header.method)).toEqual(['kept', 'next'])
    host.requests[1]!.resolve(answer)
    expect(await next.settled).toEqual(answer)
  })

  it('refuses calls beyond the limits for held bytes and waiting time', async () => {
    gate = gateOf({ bytesMax: 10, ageMaxMs: 500 })
    gate.hold()
    const held = call('small', {}, undefined, 8)
    const large = call('large', {}, undefined, 3)
    expect(await large.settled).toMatchObject({ code: 'Upgrading', detail: { executed: 'no', retryAfterMs: 100 } })
    vi.advanceTimersByTime(500)
    expect(await held.settled).toMatchObject({ code: 'Upgrading', detail: { executed: 'no', retryAfterMs: 100 } })
    expect(gate.counters()).toMatchObject({ held: 0, heldBytes: 0, heldTotal: 1, refused: 1 })
  })

  it('removes a held call when its deadline passes or its caller disconnects', async () => {
    gate.hold()
    const short = call('short', { remainingMs: 50 })
    const cancel = new AbortController()
    const left = call('left', {}, cancel.signal)
    vi.advanceTimersByTime(50)
    cancel.abort()
    expect(await short.settled).toMatchObject({ code: 'DeadlineExceeded', detail: { executed: 'no' } })
    expect(await left.settled).toMatchObject({ code: 'DeadlineExceeded' })
    expect(gate.counters().held).toBe(0)
  })

  it('refuses calls at once while it is down', async () => {
    expect(await call('a').settled).toMatchObject({ code: 'Upgrading', detail: { executed: 'no', retryAfterMs: 100 } })
  })

  it('sends calls that the old host returned unexecuted to the new host, before later calls', async () => {
    const old = fakeHost()
    gate.open(old)
    const first = call('first')
    gate.hold()
    const second = call('second')
    old.requests[0]!.reject(new CallError('Upgrading', { message: 'this host takes no calls' }))
    await vi.advanceTimersByTimeAsync(0)
    const next = fakeHost()
    gate.open(next)
    expect(next.requests.map(({ header }) => header.method)).toEqual(['first', 'second'])
    for (const { resolve } of next.requests) resolve(answer)
    expect(await first.settled).toEqual(answer)
    expect(await second.settled).toEqual(answer)
  })

  it('sends a call that may have run again only if it has a session', async () => {
    const old = fakeHost()
    gate.open(old)
    const plain = call('plain')
    const inSession = call('inSession', { session, seq: 1, doneBelow: 1 })
    for (const { reject } of old.requests) reject(gone())
    await reportEnd(old)
    expect(await plain.settled).toMatchObject({ code: 'Upgrading', detail: { executed: 'unknown', retryAfterMs: 100 } })
    expect(gate.state).toBe('down')
    const next = fakeHost()
    gate.open(next)
    expect(next.requests.map(({ header }) => [header.method, header.isRepeat])).toEqual([['inSession', true]])
    next.requests[0]!.resolve(answer)
    expect(await inSession.settled).toEqual(answer)
  })

  it('reports `executed` as unknown if the first of two hosts may have run a call', async () => {
    const old = fakeHost()
    gate.open(old)
    const calls = [call('a', { session, seq: 1, doneBelow: 1 }), call('b', { session, seq: 2, doneBelow: 1 })]
    for (const { reject } of old.requests) reject(gone())
    await reportEnd(old)
    const next = fakeHost()
    gate.open(next)
    next.requests[0]!.reject(new CallError('Upgrading', { message: 'this host takes no calls' }))
    next.requests[1]!.reject(new CallError('Retired', { message: 'this version is gone' }))
    for (const each of calls) expect(await each.settled).toMatchObject({ detail: { executed: 'unknown' } })
  })

  it('does not send a call to a third host after two have crashed', async () => {
    gate.hold()
    const deadly = call('deadly', { session, seq: 1, doneBelow: 1 })
    for (let i = 0; i < 2; i++) {
      const host = fakeHost()
      gate.open(host)
      host.requests[0]!.reject(gone())
      await reportEnd(host)
    }
    expect(await deadly.settled).toMatchObject({ code: 'Upgrading', detail: { executed: 'unknown' } })
  })

  it('fails the calls that crashed a host, and sends its other calls to the next host', async () => {
    const old = fakeHost()
    gate.open(old)
    const guilty = [call('spin', { session, seq: 1, doneBelow: 1 }), call('spin')]
    const innocent = call('add', { session, seq: 2, doneBelow: 1 })
    for (const { reject } of old.requests) reject(gone())
    await vi.advanceTimersByTimeAsync(0)
    expect(gate.listInFlightCalls(old).map(({ method }) => method)).toEqual(['spin', 'add'])
    await reportEnd(old, 'spin')
    for (const each of guilty)
      expect(await each.settled).toMatchObject({
        code: 'OutOfContract',
        message: 'Counter.spin crashed its host process: it stood still',
        detail: { executed: 'unknown' }
      })
    const next = fakeHost()
    gate.open(next)
    expect(next.requests.map(({ header }) => header.method)).toEqual(['add'])
    next.requests[0]!.resolve(answer)
    expect(await innocent.settled).toEqual(answer)
  })

  it('counts calls past their deadline as running until the host answers another call', async () => {
    const host = fakeHost()
    gate.open(host)
    const late = call('spin')
    const fine = call('add')
    host.requests[0]!.reject(new CallError('DeadlineExceeded', { message: 'late', executed: 'unknown' }))
    expect(await late.settled).toMatchObject({ code: 'DeadlineExceeded' })
    expect(gate.listInFlightCalls(host).map(({ method }) => method)).toEqual(['spin'])
    host.requests[1]!.resolve(answer)
    await fine.settled
    expect(gate.listInFlightCalls(host)).toEqual([])
  })

  it('passes on the results and errors of the object', async () => {
    const host = fakeHost()
    gate.open(host)
    const refused = call('a')
    host.requests[0]!.reject(new CallError('Disallowed', { message: 'no', reason: 'no' }))
    expect(await refused.settled).toMatchObject({ code: 'Disallowed' })
    expect(gate.state).toBe('open')
  })

  it("passes a program's HTTP status to the health check", async () => {
    const [host, answered] = [fakeHost(), vi.fn()]
    const health = { selectWindow: () => undefined, recordResponse: answered }
    gate = new CallGate({ limits: defaultCallQueueLimits, now: () => Date.now(), retryAfterMs: 100, health })
    gate.open(host)
    const refused = call('a')
    host.requests[0]!.reject(new CallError('Failed', { message: 'busy', http: { status: 503, headers: [] } }))
    await refused.settled
    expect(answered).toHaveBeenCalledWith(
      undefined,
      expect.anything(),
      expect.any(Number),
      expect.objectContaining({ code: 'Failed', status: 503 })
    )
  })

  it('does not count the stored error of a repeated call in the health check', async () => {
    const [host, answered] = [fakeHost(), vi.fn()]
    const health = { selectWindow: () => undefined, recordResponse: answered }
    gate = new CallGate({ limits: defaultCallQueueLimits, now: () => Date.now(), retryAfterMs: 100, health })
    gate.open(host)
    const repeat = call('a')
    host.requests[0]!.reject(new CallError('OutOfContract', { message: 'a bug', isStored: true }))
    await repeat.settled
    expect(answered).not.toHaveBeenCalled()
  })

  it('answers all held calls when it is closed', async () => {
    gate.hold()
    const held = call('a')
    gate.close()
    expect(await held.settled).toMatchObject({ code: 'Upgrading', detail: { executed: 'no' } })
    expect(await call('b').settled).toMatchObject({ code: 'Upgrading' })
  })
})

import { InstarError } from '@instar/formats'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { createHostRequestHandler, HostRequestClient, type MessageFromHost } from '../../src/protocol/host-requests.js'

type Handlers = Parameters<typeof createHostRequestHandler>[0]

const events: unknown[] = []
const note = (value: unknown): void => void events.push(value)
const task = { task: 'do it', timeoutMs: 1000 }

beforeEach(() => void vi.useFakeTimers())
afterEach(() => {
  vi.useRealTimers()
  events.length = 0
})

/** Connects the peer's end and the host's end within one process. `emit` sends an event of the host. */
function connect(handlers: Partial<Handlers>) {
  const hear = createHostRequestHandler(handlers as Handlers, message => peer.receive(message))
  const peer = new HostRequestClient({
    name: 'Set 1',
    send: message => hear(message),
    events: {
      built: note,
      building: note,
      broken: note,
      stale: note,
      simulationFailed: note,
      unreadable: note,
      timers: note,
      unconvertedCalls: note,
      callsEnded: () => undefined,
      started: note,
      exception: note,
      crashed: note
    }
  })
  return { peer, emit: (message: MessageFromHost) => peer.receive(message) }
}

const never = (): Promise<never> => new Promise(() => undefined)

describe('requests to a host process', () => {
  it('get the right answers in any order', async () => {
    const first = Promise.withResolvers<{ cut: number }>()
    const { peer } = connect({
      drain: ms => (ms === 1 ? first.promise : { cut: ms })
    })
    const slow = peer.request('drain', 1, task)
    expect(await peer.request('drain', 2, task)).toEqual({ cut: 2 })
    first.resolve({ cut: 1 })
    expect(await slow).toEqual({ cut: 1 })
  })

  it('report their progress', async () => {
    const { peer } = connect({
      open: (_, { report }) => {
        report({ stage: 'opened', detail: {} })
        return {} as never
      }
    })
    await peer.request('open', undefined, { ...task, onProgress: note })
    await peer.request('open', undefined, task)
    expect(events).toEqual([{ stage: 'opened', detail: {} }])
  })

  it('fail with the error of the host, even if its code is unknown', async () => {
    const failures = [
      new InstarError('DiskFull', 'No room.', { detail: { freeBytes: 0 } }),
      Object.assign(new InstarError('DiskFull', 'Something new.'), { code: 'NewCode' }),
      new TypeError('a mistake')
    ]
    const { peer } = connect({
      close: () => {
        throw failures.shift() as Error
      }
    })
    const close = () => peer.request('close', undefined, task)
    await expect(close()).rejects.toMatchObject({ code: 'DiskFull', message: 'No room.', detail: { freeBytes: 0 } })
    await expect(close()).rejects.toMatchObject({ code: 'HostFailed', message: 'Something new.' })
    await expect(close()).rejects.toMatchObject({ code: 'HostFailed', message: 'a mistake' })
  })

  it('fail after their timeout, and ignore a late answer', async () => {
    const late = Promise.withResolvers<never[]>()
    const { peer } = connect({ load: () => late.promise })
    const load = peer.request('load', {} as never, { task: 'load its code', timeoutMs: 50, late: 'HostStartTimeout' })
    const failed = expect(load).rejects.toMatchObject({
      code: 'HostStartTimeout',
      message: 'The host of Set 1 did not load its code within 50 ms (to allow more, raise timing.loadMs at the peer).'
    })
    await vi.advanceTimersByTimeAsync(50)
    await failed
    late.resolve([])
    await vi.runAllTimersAsync()
  })

  it('fail when the process has ended, also if they are sent later', async () => {
    const { peer } = connect({ close: never })
    const ended = { code: 'HostFailed', message: 'The host of Set 1 ended before it could do it: exit code 7.' }
    const close = expect(peer.request('close', undefined, task)).rejects.toMatchObject(ended)
    peer.handleExit('exit code 7')
    await close
    await expect(peer.request('settle', undefined, task)).rejects.toMatchObject(ended)
  })

  it('can be cancelled, but succeed if the host finishes them anyway', async () => {
    const { peer } = connect({
      open: (_, { signal }) =>
        new Promise(resolve => signal.addEventListener('abort', () => resolve({ current: 2 } as never)))
    })
    const cancel = new AbortController()
    const open = peer.request('open', undefined, { ...task, signal: cancel.signal, graceMs: 100 })
    cancel.abort()
    expect(await open).toEqual({ current: 2 })
  })

  it('fail if the host does not answer soon after a cancellation', async () => {
    const { peer } = connect({ open: never })
    const open = peer.request('open', undefined, { ...task, signal: AbortSignal.abort(), graceMs: 100 })
    const stopped = expect(open).rejects.toMatchObject({ code: 'Stopped' })
    await vi.advanceTimersByTimeAsync(100)
    await stopped
  })
})

it('passes on events of the host process', () => {
  connect({}).emit({ event: 'built', value: 3 })
  expect(events).toEqual([3])
})

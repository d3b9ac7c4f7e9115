import { CallError, type CallErrorCode, omitUndefined } from '@instar/formats'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import {
  callWithRetry,
  createRetryCounters,
  type CallAttempt,
  type RetryInit,
  type SessionHandle
} from '../../src/caller/caller.js'
import { CallerSession } from '../../src/caller/session.js'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

/** Creates a session with a fake peer that hands out the session ids `1`, `2`, … */
function numbered(): () => SessionHandle {
  let opened = 0
  const numbering = { session: new CallerSession(), open: () => Promise.resolve(String(++opened)) }
  return () => numbering
}

interface Step {
  code?: CallErrorCode
  executed?: 'no' | 'unknown'
  retryAfterMs?: number
}

/** Runs one call against a fake peer, which answers with the entries of `steps` in order. Returns all attempts with their times. */
async function run(
  steps: readonly Step[],
  init: Partial<RetryInit> = {}
): Promise<{ outcome: unknown; log: unknown[] }> {
  const log: unknown[] = []
  const started = performance.now()
  const left = [...steps]
  const send = async ({ peer, request }: CallAttempt): Promise<string> => {
    log.push({
      ...(init.peers && { peer }),
      atMs: Math.round(performance.now() - started),
      ...(request && { name: `${request.session}/${request.seq}`, isRepeat: request.isRepeat })
    })
    const step = left.length > 1 ? left.shift() : left[0]
    const { code, executed = 'no', retryAfterMs } = step ?? {}
    if (code === undefined) return 'answer'
    throw new CallError(code, { message: 'no', executed, ...omitUndefined({ retryAfterMs }) })
  }
  const call = callWithRetry(send, { peers: () => ['one'], deadlineMs: 2000, random: () => 0, ...init }).catch(
    (error: unknown) => error
  )
  await vi.runAllTimersAsync()
  return { outcome: await call, log }
}

describe('a call with retries', () => {
  it('waits as long as the peer requests, and otherwise backs off exponentially', async () => {
    const { outcome, log } = await run([
      { code: 'NotYet', retryAfterMs: 300 },
      { code: 'Unreachable' },
      { code: 'Unreachable' },
      {}
    ])
    expect(outcome).toBe('answer')
    expect(log).toEqual([{ atMs: 0 }, { atMs: 300 }, { atMs: 320 }, { atMs: 360 }])
  })

  it('repeats a request that may have run with the same number, marked as a repeat', async () => {
    const counters = createRetryCounters()
    const { outcome, log } = await run([{ code: 'Unreachable', executed: 'unknown' }, { code: 'Upgrading' }, {}], {
      numberingAt: numbered(),
      counters
    })
    expect(outcome).toBe('answer')
    expect(log).toMatchObject([
      { name: '1/1', isRepeat: false },
      { name: '1/1', isRepeat: true },
      { name: '1/1', isRepeat: true }
    ])
    expect(counters).toMatchObject({
      calls: 1,
      attempts: 3,
      retries: 2,
      answered: 1,
      byCode: { Unreachable: 1, Upgrading: 1 }
    })
  })

  it('does not block other calls of the session while it waits for a retry', async () => {
    const numberingAt = numbered()
    const { log } = await run([{ code: 'NotYet' }, { code: 'Busy' }, {}], { numberingAt })
    expect(log).toMatchObject([
      { name: '1/1', isRepeat: false },
      { name: '1/2', isRepeat: false },
      { name: '1/3', isRepeat: false }
    ])
    expect(numberingAt().session.tryBegin()?.id(false)).toMatchObject({ seq: 4, doneBelow: 4 })
  })

  it('retries opening the session, and reports that the call has not run', async () => {
    const { session, open } = numbered()()
    const outcomes = [new CallError('Unreachable', { message: 'the line broke', executed: 'unknown' })]
    const numbering = {
      session,
      open: async (remainingMs: number) => {
        const error = outcomes.pop()
        if (error !== undefined) throw error
        return open(remainingMs)
      }
    }
    expect(await run([{}], { numberingAt: () => numbering })).toMatchObject({
      outcome: 'answer',
      log: [{ name: '1/1', isRepeat: false }]
    })
  })

  it('repeats a query without a number, even if it may have run', async () => {
    const { outcome, log } = await run([{ code: 'Unreachable', executed: 'unknown' }, {}])
    expect(outcome).toBe('answer')
    expect(log).toEqual([{ atMs: 0 }, { atMs: 10 }])
  })

  it.each<CallErrorCode>(['Disallowed', 'Retired', 'InvalidInput', 'UnknownMethod', 'Failed', 'DeadlineExceeded'])(
    'does not repeat after %s',
    async code => {
      const { outcome, log } = await run([{ code }], { numberingAt: numbered() })
      expect(outcome).toMatchObject({ code })
      expect(log).toHaveLength(1)
    }
  )

  it('makes a last attempt just before the deadline, and then fails with the last error', async () => {
    const counters = createRetryCounters()
    const steps: Step[] = [
      { code: 'Upgrading', executed: 'unknown', retryAfterMs: 900 },
      { code: 'NotYet', retryAfterMs: 900 }
    ]
    const { outcome, log } = await run(steps, { numberingAt: numbered(), counters })
    expect(outcome).toMatchObject({
      code: 'NotYet',
      detail: { executed: 'unknown' },
      message: expect.stringContaining('4 attempts') as string
    })
    expect(log).toMatchObject([{ atMs: 0 }, { atMs: 900 }, { atMs: 1800 }, { atMs: 1975 }])
    expect(counters).toMatchObject({ failed: 1, answered: 0 })
  })

  it('waits for at most ten seconds, whatever the peer requests', async () => {
    const { log } = await run([{ code: 'NotYet', retryAfterMs: 1e9 }, {}], { deadlineMs: 60_000 })
    expect(log).toEqual([{ atMs: 0 }, { atMs: 10_000 }])
  })

  it('stops when its signal is aborted', async () => {
    const abort = new AbortController()
    setTimeout(() => abort.abort(), 100)
    const { outcome, log } = await run([{ code: 'NotYet', retryAfterMs: 300 }], { signal: abort.signal })
    expect(outcome).toMatchObject({ code: 'NotYet' })
    expect(log).toHaveLength(1)
  })

  it('continues in a new session if the old one is lost and the call has not run', async () => {
    const steps: Step[] = [{ code: 'NotYet' }, { code: 'SessionLost' }, {}]
    const { outcome, log } = await run(steps, { numberingAt: numbered() })
    expect(outcome).toBe('answer')
    expect(log).toMatchObject([{ name: '1/1' }, { name: '1/2' }, { name: '2/1', isRepeat: false }])
  })

  it('fails with SessionLost if the session is lost and the call may have run', async () => {
    const steps: Step[] = [
      { code: 'Unreachable', executed: 'unknown' },
      { code: 'SessionLost', executed: 'unknown' }
    ]
    const { outcome, log } = await run(steps, { numberingAt: numbered() })
    expect(outcome).toMatchObject({ code: 'SessionLost', detail: { executed: 'unknown' } })
    expect(log).toHaveLength(2)
  })
})

describe('a call that several peers may answer', () => {
  const peers = (): readonly string[] => ['one', 'two']

  it('tries all peers before it waits, and then tries them again', async () => {
    const { outcome, log } = await run([{ code: 'Retired' }, { code: 'NotYet', retryAfterMs: 300 }, {}], { peers })
    expect(outcome).toBe('answer')
    expect(log).toEqual([
      { peer: 'one', atMs: 0 },
      { peer: 'two', atMs: 0 },
      { peer: 'one', atMs: 300 }
    ])
  })

  it('fails with the error of the first peer if no retry can help', async () => {
    const { outcome, log } = await run([{ code: 'Retired' }, { code: 'Diverged' }], { peers })
    expect(outcome).toMatchObject({ code: 'Retired' })
    expect(log).toHaveLength(2)
  })

  it('sends a command only to the peer that may have run it', async () => {
    const steps: Step[] = [{ code: 'Busy' }, { code: 'Unreachable', executed: 'unknown' }, { code: 'Upgrading' }, {}]
    const { log } = await run(steps, { peers, numberingAt: numbered() })
    expect(log).toMatchObject([
      { peer: 'one', name: '1/1', isRepeat: false },
      { peer: 'two', name: '1/2', isRepeat: false },
      { peer: 'two', name: '1/2', isRepeat: true },
      { peer: 'two', name: '1/2', isRepeat: true }
    ])
  })

  it('sends a query to the next peer, even if it may have run', async () => {
    const { log } = await run([{ code: 'Unreachable', executed: 'unknown' }, {}], { peers })
    expect(log).toMatchObject([{ peer: 'one' }, { peer: 'two' }])
  })
})

import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import { describe, expect, it } from 'vitest'
import { call, createHostPlan, exits, manager, neverAbortedSignal, startHost, useWatchedHost } from '../watched-host.js'

useWatchedHost()

describe('a host whose code blocks the main thread', () => {
  it('is killed even if it was idle and therefore checked less often', async () => {
    await startHost({}, { stallMs: 2000, memoryMiB: 400 })
    expect(await call('spinWhenIdle')).toBe('answered')
    await expect.poll(() => exits[0]?.cause, { timeout: 30_000 }).toContain('was blocked for 2000 ms')
  })

  it('does not fail a queued call that runs right after a slow call that its sender has passed on', async () => {
    await startHost({}, { stallMs: 4000, memoryMiB: 400 })
    const header = {
      version: 1,
      revision: 1,
      className: 'Counter',
      seq: 0,
      doneBelow: 0,
      remainingMs: 30_000,
      caller: 'member',
      hops: 1
    }
    const session = decodeValue(
      await manager.call({ ...header, method: '$open' }, encodeValue([]), neverAbortedSignal)
    ) as string
    void manager.call({ ...header, method: 'work' }, encodeValue([3000]), neverAbortedSignal).catch(() => undefined)
    const queued = manager.call(
      { ...header, method: 'work', session, seq: 1, doneBelow: 1 },
      encodeValue([3000]),
      neverAbortedSignal
    )
    const outcome = queued.then(
      () => 'answered',
      (error: unknown) => error
    )
    await expect.poll(() => exits, { timeout: 30_000 }).toHaveLength(1)
    expect(await manager.switchTo(createHostPlan())).toMatchObject({ ok: true })
    // The outbox drops a queued call after its second OutOfContract, but waits for the end of a ban.
    expect(await outcome).not.toMatchObject({ code: 'OutOfContract' })
  })
})

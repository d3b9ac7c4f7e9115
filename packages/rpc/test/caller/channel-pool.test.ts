import { expect, test } from 'vitest'
import type { HelloExchangeResult } from '../../src/hello/hello.js'
import { ChannelPool } from '../../src/caller/channel-pool.js'

/** A fake channel with the members that the pool uses. */
function greeted(): HelloExchangeResult & { readonly aborted: () => boolean } {
  let aborted = false
  const channel = {
    open: true,
    closed: new Promise(() => undefined),
    abort: () => {
      aborted = true
    },
    close: async () => undefined
  }
  return { channel, aborted: () => aborted } as unknown as HelloExchangeResult & { readonly aborted: () => boolean }
}

test('a dial that never ends times out, and the next call dials again', async () => {
  let dials = 0
  const live = greeted()
  const pool = new ChannelPool({
    open: () => (++dials === 1 ? new Promise(() => undefined) : Promise.resolve(live)),
    openTimeoutMs: 20
  })
  const both = await Promise.allSettled([pool.get('peer'), pool.get('peer')])
  expect(both).toMatchObject([
    { status: 'rejected', reason: { code: 'Unreachable', detail: { executed: 'no' } } },
    { status: 'rejected', reason: { code: 'Unreachable' } }
  ])
  expect(await pool.get('peer')).toBe(live)
  expect(dials).toBe(2)
})

test('a channel that opens after the timeout is closed', async () => {
  const late = greeted()
  const { promise, resolve } = Promise.withResolvers<HelloExchangeResult>()
  const pool = new ChannelPool({ open: () => promise, openTimeoutMs: 20 })
  await expect(pool.get('peer')).rejects.toMatchObject({ code: 'Unreachable' })
  resolve(late)
  await expect.poll(() => late.aborted()).toBe(true)
  expect(pool.peek('peer')).toBeUndefined()
})

test('closing the pool cancels running dials', async () => {
  const pool = new ChannelPool({ open: () => new Promise(() => undefined) })
  const waiting = pool.get('peer')
  await pool.close()
  await expect(waiting).rejects.toMatchObject({
    code: 'Unreachable',
    message: expect.stringContaining('stopping') as string
  })
})

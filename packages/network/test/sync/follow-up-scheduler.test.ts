import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { syncLimits } from '../../src/overlay/limits.js'
import { SyncFollowUpScheduler } from '../../src/sync/follow-up-scheduler.js'
import { InboundSyncLimiter } from '../../src/sync/inbound-sync-limiter.js'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

type Page = Parameters<SyncFollowUpScheduler['notePage']>[1]

let memberCount = 0
const createPage = (length: number, gap = Infinity): Page => ({
  members: Array.from({ length }, () => `${memberCount++}`),
  gap
})

/** `respond` plays the neighbours. It gets the number of exchanges so far. */
function start(respond: (count: number, peer: string) => Page | Promise<Page>) {
  const asked: string[] = []
  const followUps: SyncFollowUpScheduler = new SyncFollowUpScheduler({
    limits: syncLimits,
    rosterSize: () => 10_000,
    pull: async peer => followUps.notePage(peer, await respond(asked.push(peer), peer))
  })
  return { followUps, asked }
}

test('a sync fetches 30,000 members from one neighbour, within its rate limit', async () => {
  const serving = new InboundSyncLimiter({ refusals: undefined, now: Date.now })
  const { followUps, asked } = start(count => {
    serving.begin('newcomer', true, () => undefined)!.end()
    return createPage(300, count < 100 ? Infinity : 0)
  })
  followUps.notePage('a', createPage(300))
  await vi.advanceTimersByTimeAsync(40_000)
  expect([asked.length, vi.getTimerCount()]).toEqual([100, 0])
})

test.each([
  ['nothing', (): Page => createPage(0), 1],
  ['the same members', (): Page => ({ members: Array.from({ length: 99 }, (_, i) => `liar ${i}`), gap: Infinity }), 2],
  ['one member at a time', (): Page => createPage(1), 1],
  ['an error', (): Promise<Page> => Promise.reject(new Error('busy')), 1]
])('a neighbour that sends %s cannot keep a sync going', async (_, respond, count) => {
  const { followUps, asked } = start(respond)
  followUps.notePage('liar', createPage(1))
  await vi.advanceTimersByTimeAsync(60_000)
  expect(asked).toHaveLength(count)
})

test('a gap as small as the gossip in flight waits until the gossip calms down, and a large gap does not', async () => {
  const { followUps, asked } = start(() => createPage(0, 0))
  for (let second = 0; second < 60; second++) {
    followUps.countGossip(1000)
    if (second === 5) followUps.notePage('small', createPage(100, 1000))
    if (second === 5) followUps.notePage('large', createPage(400, 7000))
    await vi.advanceTimersByTimeAsync(1000)
  }
  expect(asked).toEqual(['large'])
  await vi.advanceTimersByTimeAsync(10_000)
  expect(asked).toEqual(['large', 'small'])
})

test('exchanges run one at a time, but a frozen neighbour delays the others only once', async () => {
  const { followUps, asked } = start((count, peer) =>
    peer === 'frozen' ? new Promise(() => undefined) : createPage(count < 4 ? 300 : 0)
  )
  for (const peer of ['frozen', 'a', 'b']) followUps.notePage(peer, createPage(300))
  await vi.advanceTimersByTimeAsync(1900)
  expect(asked).toEqual(['frozen'])
  await vi.advanceTimersByTimeAsync(200)
  expect(asked).toEqual(['frozen', 'a', 'b', 'a', 'b'])
})

test('thousands of missed messages cause a few syncs, and each sender is asked after its last one', async () => {
  const { followUps, asked } = start(() => createPage(0, 0))
  for (let i = 0; i < 9000; i++) {
    followUps.noteMissedGossip(`${i % 3}`)
    if (i % 100 === 0) await vi.advanceTimersByTimeAsync(100)
  }
  expect(asked).toHaveLength(5)
  await vi.advanceTimersByTimeAsync(60_000)
  expect(asked.slice(5).sort()).toEqual(['0', '1', '2'])
})

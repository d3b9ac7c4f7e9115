import { expect, test, vi } from 'vitest'
import { RejectionCounter } from '../../src/overlay/rejection-counter.js'
import { pino } from 'pino'
import { FalseClaimBackoff } from '../../src/sync/false-claim-backoff.js'
import { InboundSyncLimiter } from '../../src/sync/inbound-sync-limiter.js'

function serving(limits = {}) {
  let nowMs = 0
  const refusals = new RejectionCounter({ log: pino({ level: 'silent' }) })
  const slots = new InboundSyncLimiter({
    limits: { servedPerPeerMax: 2, servedMax: 4, servedDialledMax: 1, servedLongMs: 5000, ...limits },
    refusals,
    now: () => nowMs
  })
  return { slots, refusals, at: (ms: number) => (nowMs = ms) }
}
const noCut = () => undefined

test('one peer can have only a few syncs at the same time', () => {
  const { slots } = serving()
  const begin = () => slots.begin('flooder', false, noCut)
  const first = begin()
  expect([first, begin(), begin()].map(each => each !== undefined)).toEqual([true, true, false])
  first?.end()
  expect(begin()).toBeDefined()
})

test('a new sync replaces a slow one, and slots are reserved for dialled peers', () => {
  const { slots, refusals, at } = serving()
  const cut = vi.fn()
  for (const peer of ['a', 'b', 'c']) slots.begin(peer, false, cut)
  expect(slots.begin('d', false, noCut)).toBeUndefined()
  expect(slots.begin('dialled', true, noCut)).toBeDefined()
  at(5000)
  expect(slots.begin('e', false, noCut)).toBeDefined()
  expect(cut).toHaveBeenCalledOnce()
  expect(refusals.all().map(({ reason }) => reason)).toEqual(['Busy', 'Slow'])
})

test('limits the rate of syncs and of bytes for each peer', () => {
  const { slots, at } = serving({
    servedAtOnce: 3,
    servedPerMinute: 60,
    servedBytesAtOnce: 1000,
    servedBytesPerMinute: 60
  })
  const exchange = () => {
    const served = slots.begin('flooder', false, noCut)
    served?.end()
    return served
  }
  expect([exchange(), exchange(), exchange(), exchange()].map(Boolean)).toEqual([true, true, true, false])
  at(1000)
  const served = exchange()
  served?.countSentBytes(1000)
  expect(() => served?.countSentBytes(1)).toThrow('used up its download quota')
})

test('the backoff for a peer that makes false claims doubles each time, until it is cleared', () => {
  let nowMs = 0
  const doubts = new FalseClaimBackoff(() => nowMs)
  const asked: number[] = []
  for (; nowMs < 600_000; nowMs += 100) {
    if (doubts.has('liar')) continue
    asked.push(nowMs)
    doubts.add('liar')
  }
  expect(asked.slice(0, 5)).toEqual([0, 1000, 3000, 7000, 15_000])
  expect(asked.length).toBeLessThan(20)
  doubts.clear('liar')
  expect(doubts.has('liar')).toBe(false)
})

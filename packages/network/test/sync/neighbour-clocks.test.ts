import { describe, expect, it } from 'vitest'
import { ClockSkewDetector, describeClockDifference } from '../../src/sync/neighbour-clocks.js'

const minute = 60_000
const day = 24 * 60 * minute

describe('comparing the clock with neighbours', () => {
  let wallMs = 100 * day
  let monoMs = 5000
  const clocks = (counts: (peer: string) => boolean = () => true) =>
    new ClockSkewDetector({ wallMs: () => wallMs, monoMs: () => monoMs, counts })

  it('reports nothing for differences below five minutes', () => {
    const watch = clocks()
    expect(watch.findClockDifference()).toBeUndefined()
    for (const [peer, offMs] of [0, 4 * minute, -4 * minute].entries()) watch.recordTime(`${peer}`, wallMs + offMs)
    expect(watch.findClockDifference()).toBeUndefined()
  })

  it('reports how far the clock is ahead or behind if most neighbours disagree', () => {
    for (const aheadMs of [10 * day, -10 * day]) {
      const watch = clocks()
      watch.recordTime('good', wallMs)
      watch.recordTime('a', wallMs - aheadMs)
      expect(watch.findClockDifference(), 'one of two is not most').toBeUndefined()
      watch.recordTime('b', wallMs - aheadMs)
      expect(watch.findClockDifference()).toEqual({ aheadMs, peers: ['a', 'b'], asked: 3 })
      expect(describeClockDifference(watch.findClockDifference()!)).toContain('2 of 3 neighbours (…a, …b)')
    }
  })

  it('stops the renewal only if the disagreeing neighbours are 5 % of all live peers', () => {
    const watch = clocks()
    expect(watch.shouldStopRenewal(() => 0)).toBe(false)
    for (const peer of ['a', 'b', 'c', 'd']) watch.recordTime(peer, wallMs + day)
    expect([4, 80, 81, 1000].map(live => watch.shouldStopRenewal(() => live))).toEqual([true, true, false, false])
  })

  it('reports nothing any more after the clock was corrected', () => {
    const watch = clocks()
    watch.recordTime('a', wallMs - day)
    expect(watch.findClockDifference()?.aheadMs).toBe(day)
    wallMs -= day
    monoMs += 1000
    wallMs += 1000
    expect(watch.findClockDifference()).toBeUndefined()
  })

  it('still reports a wrong clock after many unknown peers have sent their time', () => {
    const watch = clocks(peer => peer === 'admitted')
    watch.recordTime('admitted', wallMs - day)
    for (let i = 0; i < 100; i++) watch.recordTime(`stranger ${i}`, wallMs)
    expect(watch.findClockDifference()?.aheadMs).toBe(day)
  })

  it('ignores neighbours that do not count', () => {
    const watch = clocks(() => false)
    watch.recordTime('a', wallMs - day)
    expect(watch.findClockDifference()).toBeUndefined()
  })
})

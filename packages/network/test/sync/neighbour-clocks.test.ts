import { describe, expect, it } from 'vitest'
import { clockProblem, NeighbourClocks } from '../../src/sync/neighbour-clocks.js'

const minute = 60_000
const day = 24 * 60 * minute

describe('comparing the clock with neighbours', () => {
  let wallMs = 100 * day
  let monoMs = 5000
  const clocks = (counts: (peer: string) => boolean = () => true) =>
    new NeighbourClocks({ wallMs: () => wallMs, monoMs: () => monoMs, counts })

  it('reports nothing for differences below five minutes', () => {
    const watch = clocks()
    expect(watch.difference()).toBeUndefined()
    for (const [peer, offMs] of [0, 4 * minute, -4 * minute].entries()) watch.heard(`${peer}`, wallMs + offMs)
    expect(watch.difference()).toBeUndefined()
  })

  it('reports how far the clock is ahead or behind if most neighbours disagree', () => {
    for (const aheadMs of [10 * day, -10 * day]) {
      const watch = clocks()
      watch.heard('good', wallMs)
      watch.heard('a', wallMs - aheadMs)
      expect(watch.difference(), 'one of two is not most').toBeUndefined()
      watch.heard('b', wallMs - aheadMs)
      expect(watch.difference()).toEqual({ aheadMs, peers: ['a', 'b'], asked: 3 })
      expect(clockProblem(watch.difference()!)).toContain('2 of 3 neighbours (…a, …b)')
    }
  })

  it('stops the renewal only if the disagreeing neighbours are 5 % of all live peers', () => {
    const watch = clocks()
    expect(watch.stopsRenewal(() => 0)).toBe(false)
    for (const peer of ['a', 'b', 'c', 'd']) watch.heard(peer, wallMs + day)
    expect([4, 80, 81, 1000].map(live => watch.stopsRenewal(() => live))).toEqual([true, true, false, false])
  })

  it('reports nothing any more after the clock was corrected', () => {
    const watch = clocks()
    watch.heard('a', wallMs - day)
    expect(watch.difference()?.aheadMs).toBe(day)
    wallMs -= day
    monoMs += 1000
    wallMs += 1000
    expect(watch.difference()).toBeUndefined()
  })

  it('still reports a wrong clock after many unknown peers have sent their time', () => {
    const watch = clocks(peer => peer === 'admitted')
    watch.heard('admitted', wallMs - day)
    for (let i = 0; i < 100; i++) watch.heard(`stranger ${i}`, wallMs)
    expect(watch.difference()?.aheadMs).toBe(day)
  })

  it('ignores neighbours that do not count', () => {
    const watch = clocks(() => false)
    watch.heard('a', wallMs - day)
    expect(watch.difference()).toBeUndefined()
  })
})

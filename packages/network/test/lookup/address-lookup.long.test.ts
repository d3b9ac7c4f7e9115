import { crc32 } from 'node:zlib'
import { describe, expect, test } from 'vitest'
import { lookupLimits } from '../../src/overlay/limits.js'
import { createGraph, createRandom, simulateLookupNetwork, type LookupConditions } from './simulated-network.js'

const cases: Record<string, LookupConditions> = {
  ordinary: {},
  'the member has moved': { target: 'moved' },
  'a third of the trails is lost': { withoutTrail: 1 / 3 },
  'all trails are lost': { withoutTrail: 1 },
  'all trails are lost, and the member has moved': { withoutTrail: 1, target: 'moved' },
  '5 % lie': { lying: 0.05 }
}

test('lookups find members among 10,000 and 30,000 at the recorded cost', async () => {
  const lines = ['members | of 100 found: at once, in three tries | mean hops | case']
  for (const size of [10_000, 30_000]) {
    const random = createRandom(size)
    const graph = createGraph(size, random)
    for (const [name, conditions] of Object.entries(cases)) {
      const sums = { first: 0, found: 0, messages: 0 }
      for (let targets = 0; targets < 20; targets++) {
        const { target, counts, clock, at, pickCaller } = simulateLookupNetwork(graph, random, conditions)
        for (const caller of Array.from({ length: 5 }, pickCaller)) {
          let tries = 0
          for (; tries < 3 && !(await at(caller).connect(target, 1)); tries++) clock.nowMs += 10_000
          sums.first += Number(tries === 0)
          sums.found += Number(tries < 3)
        }
        sums.messages += counts.messages
      }
      if (name === 'ordinary') expect(sums.first).toBe(100)
      lines.push(`${size} | ${sums.first}, ${sums.found} | ${Math.round(sums.messages / 100)} | ${name}`)
    }
  }
  await expect(`${lines.join('\n')}\n`).toMatchFileSnapshot('lookup-costs.txt')
})

describe('for a dead member that still counts as live', () => {
  const createNetwork = (size: number) => {
    const random = createRandom(1)
    return simulateLookupNetwork(createGraph(size, random), random, { target: 'dead' })
  }

  test('two calls a second cause six lookups in five minutes, and a restart of the member ends the backoff', async () => {
    const { target, counts, clock, at, pickCaller } = createNetwork(1000)
    const caller = at(pickCaller())
    for (; clock.nowMs < 300_000; clock.nowMs += 1000)
      await Promise.all([caller.connect(target, 1), caller.connect(target, 1)])
    expect(counts.dials).toBe(6)
    await caller.connect(target, 2)
    expect(counts.dials).toBe(7)
  })

  test('the lookups of all members together cost each peer under 150 requests', async () => {
    const { target, counts, at } = createNetwork(1000)
    for (let peer = 0; peer < 1000; peer++) await at(peer).connect(target, 1)
    expect(counts.messages / 1000).toBeLessThan(150)
  })

  test('a liar can raise neither the hops of its requests nor their rate', async () => {
    const { counts, at, pickCaller } = createNetwork(10_000)
    const victim = at(pickCaller())
    const tried = [crc32('current')]
    for (let i = 0; i < 1000; i++)
      await victim.handleRequest('liar', { peer: `id ${i}`, hops: 1e9, followsTrail: false, tried })
    expect(counts.messages).toBe(lookupLimits.requestsAtOnce * (lookupLimits.hopsMax - 1))
  })
})

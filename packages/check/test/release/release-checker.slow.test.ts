import { describe, expect, it } from 'vitest'
import type { WrittenHistory } from '../replay/written-history.js'
import { changingReleases, createCentsRelease, notes, passingReleases, refusesB, stoppedReleases } from './releases.js'
import { judgeRelease, replayRelease } from './verdict.js'

/** Writes notes before and after the upgrade. */
const writes: WrittenHistory = {
  steps: [['v1.put', 'b', { text: 'old', tag: 'x' }], 'upgrade', ['v1.put', 'b', { text: 'new', tag: 'y' }]],
  probes: [['v1.get', 'b'], ['v1.build']]
}

/** The histories of the releases whose verdict needs other calls than `writes` has. */
const histories: Readonly<Record<string, WrittenHistory>> = {
  'an extension whose old callers erase a field, beside a changed result': {
    steps: ['upgrade', ['v2.put', 'a', { text: '', colour: 'red' }], ['v1.put', 'a', { text: '' }]],
    probes: [['v2.get', 'a'], ['v1.build']]
  },
  'a repair that lets a call reach an old crash': {
    steps: [['v1.put', 'c', { text: '' }], 'upgrade', ['v1.put', 'b', { text: '' }]],
    probes: [
      ['v1.get', 'b'],
      ['v1.get', 'c']
    ]
  }
}

describe('in one history, the check of a release', () => {
  it.for(stoppedReleases)('stops at %s for %s', async ([text, name, running, released, terms]) => {
    const { fault } = await replayRelease(histories[name] ?? writes, running, released, terms)
    expect(fault?.text).toMatch(text)
    expect(fault?.steps.length).toBeGreaterThan(0)
  })

  it.for(changingReleases)('only shows %s', async ([name, running, released, terms]) => {
    const { fault, change } = await replayRelease(histories[name] ?? writes, running, released, terms)
    expect(fault).toBeUndefined()
    expect(change).toMatch(/^(get|put|build)\(.* returns .* instead of /)
  })

  it.for(passingReleases)('passes %s', async ([, running, released, terms]) => {
    const verdict = await replayRelease(writes, running, released, terms)
    expect([verdict.histories, verdict.fault]).toEqual([1, undefined])
  })

  it.for([
    ['warns of', (price: number) => price * 100, { remark: expect.stringContaining('Math.round') as string }],
    ['stops at', (price: number) => Math.floor(price) * 100, { fault: expect.anything() as object }]
  ] as const)('%s a conversion to cents by %s', async ([, up, expected]) => {
    const history: WrittenHistory = { steps: [['v1.put', 'a', { price: 0.013 }]], probes: [['v1.get', 'a']] }
    const { fault, remark } = await replayRelease(history, ...createCentsRelease(up))
    expect(fault === undefined ? { remark } : { fault }).toEqual(expected)
  })
})

describe('the check of a release', () => {
  it('finds lost data in its first history, and shrinks that history', async () => {
    const { fault } = await judgeRelease(notes(), notes({ sublevel: 'moved' }), {}, [], { histories: 1, shrinks: true })
    expect(fault?.steps).toEqual([
      expect.stringMatching(/^v1\.put/),
      'upgrade to 2',
      expect.stringMatching(/\.get.* = null$/)
    ])
  })

  it('names a method that has never succeeded', async () => {
    const locked = notes({ write: note => refusesB(note, 'b') })
    expect(await judgeRelease(locked, locked, {}, [], { histories: 2 })).toEqual({
      histories: 2,
      planned: 2,
      unreached: ['put']
    })
  })
})

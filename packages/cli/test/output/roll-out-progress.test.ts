import { toVersionState, type Phase } from '@instar/formats'
import { expect, test } from 'vitest'
import { sampleRollOut } from '../../../node/test/operator/control/fake-peer-control.js'
import type { OutputLines } from '../../src/output/lines.js'
import { createCommandOutput } from '../../src/output/output.js'
import { PeerNameCache } from '../../src/output/peer-names.js'
import { RollOutProgressPrinter } from '../../src/output/roll-out-progress.js'

type Moment = readonly [seconds: number, first: Phase, others: Phase, reason?: string]

/** Shows moments of a roll-out at three peers, with a probation and a trial of one minute. */
function follow(moments: readonly Moment[], isTerminal = false) {
  const [printed, drawn]: [OutputLines[], OutputLines[]] = [[], []]
  const output = createCommandOutput(
    { out: line => printed.push(line), hasColours: false, names: new PeerNameCache() },
    {}
  )
  const page = isTerminal ? { draw: (line: OutputLines) => drawn.push(line), clear() {}, close() {} } : undefined
  const progress = new RollOutProgressPrinter([{ probationMs: 60_000, stableMs: 60_000 }], output, page)
  for (const [seconds, first, others, detail = 'some internal step'] of moments) {
    const peers = [first, others, others].map((phase, i) => ({
      ...sampleRollOut.peers[0]!,
      peer: 'abc'[i]!,
      wave: Math.min(i, 1),
      state: toVersionState(phase),
      detail,
      versions: [{ version: 2, phase }]
    }))
    progress.show({ ...sampleRollOut, peers, expectedEnd: new Date(240_000).toISOString() }, peers, seconds * 1000)
  }
  return { printed, drawn, progress }
}

const good: Moment[] = [
  [0, 'probation', 'probation'],
  [59, 'probation', 'probation'],
  [60, 'trial', 'waiting'],
  [119, 'trial', 'waiting'],
  [120, 'committed', 'draining'],
  [240, 'committed', 'committed']
]

test('a log gets one line for each wave of a good release', () => {
  expect(follow(good).printed).toEqual(['Wave 1 of 2 has begun: …a.', 'Wave 2 of 2 has begun: …b, …c.'])
})

test('a terminal gets only one updating line', () => {
  const { printed, drawn } = follow(good, true)
  expect(printed).toEqual([])
  expect([drawn[0], drawn[2], drawn[5]]).toEqual([
    'Preparing: 0 of 3 peers committed, about 4 min left',
    'Wave 1 of 2: 0 of 3 peers committed, 1 on trial, about 3 min left',
    'Wave 2 of 2: 3 of 3 peers committed'
  ])
})

test.each([false, true])('a roll-out that stands still gives each reason once (terminal: %s)', isTerminal => {
  const moments: Moment[] = [
    [0, 'waiting', 'waiting'],
    [11, 'waiting', 'waiting', 'its window opens in 2 min'],
    [90, 'waiting', 'waiting', 'its window opens in 41 s'],
    [200, 'committed', 'trial'],
    [271, 'committed', 'trial', 'the timestamp has expired']
  ]
  expect(follow(moments, isTerminal).printed.filter(line => !String(line).startsWith('Wave'))).toEqual([
    '  Waiting at …a, …b, …c: its window opens in 2 min.',
    '  Waiting at …b, …c: the timestamp has expired.'
  ])
})

test('counts alone advance the waves and the updating line', () => {
  const [log, terminal] = [follow(good.slice(0, 3)), follow(good.slice(0, 3), true)]
  const states = { ...sampleRollOut.states, committed: 1, upgrading: 2, trial: 0, failed: 0 }
  const counts = {
    ...sampleRollOut,
    peers: [],
    states,
    waves: [{ committed: 1 }, { upgrading: 2 }],
    expectedEnd: undefined
  }
  for (const { progress } of [log, terminal]) progress.showCounts(counts, 0)
  expect(log.printed.at(-1)).toBe('Wave 2 of 2 has begun: …b, …c.')
  expect(terminal.drawn.at(-1)).toBe('Wave 2 of 2: 1 of 3 peers committed, 2 upgrading')
})

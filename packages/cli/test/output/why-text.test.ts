import type { WhyReport } from '@instar/node/control'
import { expect, it } from 'vitest'
import type { CommandOutput } from '../../src/io.js'
import { PeerNameCache } from '../../src/output/peer-names.js'
import { formatWhyReport } from '../../src/output/why-text.js'

const output = { style: (_: string, text: string) => text, names: new PeerNameCache() } as unknown as CommandOutput

it('follows a wait from peer to peer', () => {
  const gate = { gate: 'schedule', open: false, reason: 'rolling: 1 at a time', kind: 'peers' } as const
  const chain = [
    { peer: '12D3KooWbenbenben', phase: 'waiting', reason: 'it waits for cleo' },
    { peer: '12D3KooWcleocleo', phase: 'trial', reason: 'its trial must last 1 min' }
  ] as const
  const gates = [{ ...gate, waitsForCount: 1, waitsFor: [chain[0].peer], chain: [...chain] }]
  const version = { version: 2, title: 'Colours', phase: 'waiting', summary: 'It waits.', gates } as const
  const why: WhyReport = { peer: 'me', self: true, summary: '', facades: [], versions: [version], faults: [] }
  const lines = formatWhyReport(why, output, 0) as readonly string[]
  expect(lines.slice(-3)).toEqual([
    '  schedule closed rolling: 1 at a time. Waits for …enbenben.',
    '           …enbenben (waiting): it waits for cleo',
    '             …cleocleo (trial): its trial must last 1 min'
  ])
})

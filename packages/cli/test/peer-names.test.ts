import type { NeighbourStatus, PeerStatus } from '@instar/node/control'
import { expect, test } from 'vitest'
import { resolvePeerId, resolvePeerIdsForSigning } from '../src/control/resolve-peer.js'
import { createIo } from '../src/output/output.js'
import { formatPeerTable } from '../src/output/status-text.js'
import { createProcessIo } from '../src/process-io.js'

const id = (end: string, filler = 'A') => `12D3KooW${end.padStart(44, filler)}`
const peers = [
  { peer: id('B'), name: 'ben', admitted: true },
  { peer: id('C'), name: 'cy', admitted: true },
  { peer: id('D'), name: 'cy', admitted: false },
  { peer: id('E'), name: 'eve', admitted: false },
  { peer: id('F'), name: 'wxyz', admitted: true },
  { peer: id('wxyz'), admitted: true },
  { peer: id('rome'), admitted: false }
]
const status = { peer: id('A'), name: 'ada', peers, admission: { groups: [], excluded: [] } } as unknown as PeerStatus
const processIo = createProcessIo()
const ioWith = (answer?: string) =>
  createIo({ ...processIo, hasColours: false, canAsk: answer !== undefined, ask: async () => answer ?? '' })

test.each([
  ['ada', 'A'],
  ['ben', 'B'],
  ['cy…AAAAAAAD', 'D'],
  ['…wxyz', 'wxyz'],
  [id('Z'), 'Z']
])('finds the peer %s', (text, end) => {
  expect(resolvePeerId(text, status)).toBe(id(end))
})

test.each([
  ['cy', 'several peers'],
  ['wxyz', 'several peers'],
  ['eve', 'not admitted'],
  ['ben…', 'no known peer']
])('refuses %s: %s', (text, reason) => {
  expect(() => resolvePeerId(text, status)).toThrow(reason)
})

test.each([
  ['ben', id('B')],
  ['rome', id('rome')]
])('signs for %s only after the user has confirmed the id', async (name, peer) => {
  await expect(resolvePeerIdsForSigning([name], status, ioWith())).rejects.toThrow(peer)
  await expect(resolvePeerIdsForSigning([name], status, ioWith('n'))).rejects.toThrow('Nothing was signed')
  expect(await resolvePeerIdsForSigning([name], status, ioWith('y'))).toEqual([peer])
  expect(await resolvePeerIdsForSigning([`${name}…${peer.slice(-8)}`], status, ioWith())).toEqual([peer])
})

test('shows no name in a suggested command, or for a short id that two peers share', async () => {
  const { names } = ioWith()
  await names.refresh({ names: async () => ({ [id('B')]: 'ben', [id('CCCCCCCC')]: 'cy', [id('C', 'C')]: 'eve' }) })
  expect(names.replaceShortIds('…AAAAAAAB, …CCCCCCCC: `instar member gone …AAAAAAAB`')).toBe(
    'ben, …CCCCCCCC: `instar member gone …AAAAAAAB`'
  )
})

test('a table has no empty column, and no heading without rows', () => {
  const { table } = ioWith()
  expect(table(['PEER', 'REASON', 'RUNS'], [['ben', '', 'v1']])).toEqual(['PEER  RUNS', 'ben   v1'])
  expect(table(['PEER'], [])).toEqual([])
})

test.for([
  [{ phase: 'rolledBack', reason: 'it crashed' }, 'it crashed'],
  [{ phase: 'trial', hasFailed: true, reason: 'it crashed' }, 'it crashed'],
  [{ phase: 'waiting', reason: 'it waits' }, 'version 4 supersedes it']
] as const)(
  'the table of peers shows the reason of a failure before that of an older version: %j',
  ([newer, shown]) => {
    const versions = [
      { version: 3, phase: 'superseded', reason: 'version 4 supersedes it' },
      { version: 4, ...newer }
    ]
    const peer = {
      peer: id('B'),
      class: 'Shop',
      running: 2,
      instar: '0.4.0',
      lastHeardMs: 0,
      versions
    } as unknown as NeighbourStatus
    expect(String(formatPeerTable([peer], ioWith()))).toMatch(new RegExp(`${shown}$`))
  }
)

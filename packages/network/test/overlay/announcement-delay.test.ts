import type { AnnouncementContent, Phase } from '@instar/core'
import { patienceMs } from '@instar/core/for-schedules'
import { expect, test } from 'vitest'
import { classifyChange, delayOfChange, isDecisiveChange, type Change } from '../../src/overlay/announcement-delay.js'
import { contentAt } from '../peers.js'

const chainId = '0'.repeat(16)
const at = (phase: Phase, marks: Partial<AnnouncementContent['versions'][number]> = {}) =>
  contentAt(1, { versions: [{ version: 2, chainId, phase, ...marks }] })
const updating = (phase: Phase) => contentAt(1, { updates: { committed: '0.5.0', versions: at(phase).versions } })
const limited = (phase: Phase) => ({ ...at(phase), slot: { standing: 'up' as const, lists: [], grants: [] } })
const waiting = at('waiting')

test.each<[string, Change, AnnouncementContent, AnnouncementContent]>([
  ['the start of an upgrade', 'urgent', waiting, at('preparing')],
  ['a commit', 'urgent', at('trial'), contentAt(2)],
  ['a failed rehearsal', 'urgent', at('rehearsing'), at('introduceFailed')],
  ['a catch by the replay', 'urgent', waiting, at('waiting', { isCaught: true })],
  ['an inconclusive trial', 'urgent', at('trial'), at('trial', { doubt: 'errors' })],
  ['a crash loop', 'urgent', contentAt(1), at('committed')],
  ['an excused failure', 'urgent', at('failed'), at('failed', { isExcused: true })],
  ['a failed update', 'urgent', updating('rehearsing'), updating('failed')],
  ['the loss of the service', 'urgent', waiting, { ...waiting, served: undefined }],
  ['readiness in a group with a limit', 'urgent', limited('rehearsing'), limited('waiting')],
  ['readiness', 'shared', at('rehearsing'), waiting],
  ['a halt', 'shared', waiting, at('halted')],
  ['a pause', 'shared', waiting, at('waiting', { wait: { kind: 'failures', for: ['a'] } })],
  ['a retirement', 'shared', contentAt(2, { served: [1, 2] }), contentAt(2)],
  ['a download', 'step', contentAt(1), { ...at('fetching'), newest: 2 }],
  ['the download of an update', 'step', updating('known'), updating('fetching')],
  ['a label', 'slow', waiting, { ...waiting, labels: { a: 'b' } }],
  ['a pass with real calls', 'slow', contentAt(2), contentAt(2, { tested: 2 })],
  ['the load in a group', 'slow', { ...waiting, groups: ['a'] }, { ...waiting, groups: ['a'], load: 3 }],
  ['the load', 'detail', waiting, { ...waiting, load: 3 }],
  ['the start of a trial', 'detail', at('preparing'), { ...at('trial'), running: { version: 2, chainId } }],
  ['an evaluation', 'explanation', at('introduced'), at('waiting', { code: 'evaluating', reason: 'evaluating' })]
])('%s is of the kind %s', (_, change, before, after) => {
  expect([classifyChange(before, after), classifyChange(after, { ...after })]).toEqual([change, undefined])
})

test.each<Change>(['shared', 'step', 'detail', 'explanation'])('five peers do not delay the kind %s', change => {
  expect(delayOfChange(change, 4, 0.99)).toBe(0)
})

test('members announce a shared change by rank, and before the waves pass them over', () => {
  expect([0, 0.25, 0.5].map(place => delayOfChange('shared', 10_004, place))).toEqual([0, 5000, 10_000])
  expect(delayOfChange('shared', 100_000, 1)).toBeLessThan(patienceMs)
})

test('the first members announce a trial after a minute, and the others only if it lasts', () => {
  expect([0, 0.5].map(place => delayOfChange('detail', 10_000, place) / 60_000)).toEqual([1, 20])
})

test('a change of the channel is decisive, because the next release must count the peer', () => {
  expect(isDecisiveChange({ ...waiting, channel: 'beta' }, waiting)).toBe(true)
})

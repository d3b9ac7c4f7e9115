import type { AnnouncementContent, Phase } from '@instar/formats'
import { unreadyPeerGraceMs } from '@instar/formats/for-schedules'
import { expect, test } from 'vitest'
import {
  classifyAnnouncementChange,
  computeAnnouncementDelayMs,
  isGateRelevantChange,
  type AnnouncementChangeKind
} from '../../src/overlay/announcement-delay.js'
import { createAnnouncementContent } from '../peers.js'

const chainId = '0'.repeat(16)
const at = (phase: Phase, marks: Partial<AnnouncementContent['versions'][number]> = {}) =>
  createAnnouncementContent(1, { versions: [{ version: 2, chainId, phase, ...marks }] })
const updating = (phase: Phase) =>
  createAnnouncementContent(1, { updates: { committed: '0.5.0', versions: at(phase).versions } })
const limited = (phase: Phase) => ({ ...at(phase), slot: { standing: 'up' as const, lists: [], grants: [] } })
const waiting = at('waiting')

test.each<[string, AnnouncementChangeKind, AnnouncementContent, AnnouncementContent]>([
  ['the start of an upgrade', 'urgent', waiting, at('preparing')],
  ['a commit', 'urgent', at('trial'), createAnnouncementContent(2)],
  ['a failed rehearsal', 'urgent', at('rehearsing'), at('introduceFailed')],
  ['a catch by the replay', 'urgent', waiting, at('waiting', { isCaught: true })],
  ['an inconclusive trial', 'urgent', at('trial'), at('trial', { doubt: 'errors' })],
  ['a crash loop', 'urgent', createAnnouncementContent(1), at('committed')],
  ['an excused failure', 'urgent', at('failed'), at('failed', { isExcused: true })],
  ['a failed update', 'urgent', updating('rehearsing'), updating('failed')],
  ['the loss of the service', 'urgent', waiting, { ...waiting, served: undefined }],
  ['readiness in a group with a limit', 'urgent', limited('rehearsing'), limited('waiting')],
  ['readiness', 'shared', at('rehearsing'), waiting],
  ['a halt', 'shared', waiting, at('halted')],
  ['a pause', 'shared', waiting, at('waiting', { wait: { kind: 'failures', for: ['a'] } })],
  ['a retirement', 'shared', createAnnouncementContent(2, { served: [1, 2] }), createAnnouncementContent(2)],
  ['a download', 'step', createAnnouncementContent(1), { ...at('fetching'), newest: 2 }],
  ['the download of an update', 'step', updating('known'), updating('fetching')],
  ['a label', 'slow', waiting, { ...waiting, labels: { a: 'b' } }],
  ['a pass with real calls', 'slow', createAnnouncementContent(2), createAnnouncementContent(2, { tested: 2 })],
  ['the load in a group', 'slow', { ...waiting, groups: ['a'] }, { ...waiting, groups: ['a'], load: 3 }],
  ['the load', 'detail', waiting, { ...waiting, load: 3 }],
  ['the start of a trial', 'detail', at('preparing'), { ...at('trial'), running: { version: 2, chainId } }],
  ['an evaluation', 'explanation', at('introduced'), at('waiting', { code: 'evaluating', reason: 'evaluating' })]
])('%s is of the kind %s', (_, change, before, after) => {
  expect([classifyAnnouncementChange(before, after), classifyAnnouncementChange(after, { ...after })]).toEqual([
    change,
    undefined
  ])
})

test.each<AnnouncementChangeKind>(['shared', 'step', 'detail', 'explanation'])(
  'five peers do not delay the kind %s',
  change => {
    expect(computeAnnouncementDelayMs(change, 4, 0.99)).toBe(0)
  }
)

test('members announce a shared change by rank, and before the waves pass them over', () => {
  expect([0, 0.25, 0.5].map(place => computeAnnouncementDelayMs('shared', 10_004, place))).toEqual([0, 5000, 10_000])
  expect(computeAnnouncementDelayMs('shared', 100_000, 1)).toBeLessThan(unreadyPeerGraceMs)
})

test('the first members announce a trial after a minute, and the others only if it lasts', () => {
  expect([0, 0.5].map(place => computeAnnouncementDelayMs('detail', 10_000, place) / 60_000)).toEqual([1, 20])
})

test('a change of the channel is decisive, because the next release must count the peer', () => {
  expect(isGateRelevantChange({ ...waiting, channel: 'beta' }, waiting)).toBe(true)
})

import { createPeerState, step } from '@instar/core'
import { appendVersion, defaultPolicy, defaultTiming, type Announcement } from '@instar/formats'
import { expect, test } from 'vitest'
import { createAnnouncementContent } from '../peers.js'
import { isBundleStillPropagating, listBundleSources } from '../../src/bundles/bundle-sources.js'
import { descriptor } from '../../../formats/test/descriptors.js'
import { certifiedAdmission } from '../../../core/test/claims.js'

const now = { wallMs: Date.now(), monoMs: 0 }
const createState = () =>
  createPeerState({
    peer: 'self',
    className: undefined,
    groups: [],
    labels: {},
    instar: '0.0.0',
    alone: false,
    namedPeers: new Set(),
    timing: defaultTiming,
    policy: defaultPolicy,
    archive: false
  })

test('new code is downloaded only after a sync with an admitted neighbour', () => {
  const state = createState()
  const announcement: Announcement = {
    ...createAnnouncementContent(1),
    format: 1,
    network: '',
    peer: 'member',
    epoch: 1,
    seq: 1
  }
  step(state, { fact: 'announcement', announcement, ageMs: 0, admission: certifiedAdmission, now })
  const sourcesAfterSyncWith = (peer: string) => {
    step(state, { fact: 'synced', peer, now })
    return listBundleSources(state, ['member', 'stranger'], 'new', now)
  }
  expect(sourcesAfterSyncWith('stranger')).toEqual([])
  expect(sourcesAfterSyncWith('member')).toEqual(['member', 'stranger'])
})

test('a bundle counts as spreading until half of the admitted neighbours have the code of its version', () => {
  const state = createState()
  const first = appendVersion([], descriptor([]))
  const second = descriptor(first)
  const isSpreadingAfter = (peer: string, version: number) => {
    const announcement: Announcement = {
      ...createAnnouncementContent(version),
      format: 1,
      network: '',
      peer,
      epoch: 1,
      seq: version
    }
    step(state, { fact: 'announcement', announcement, ageMs: 0, admission: certifiedAdmission, now })
    const log = appendVersion(first, second)
    return isBundleStillPropagating({ ...state, log }, ['a', 'b', 'stranger'], second.classes[0]!.bundle, now)
  }
  expect([isSpreadingAfter('a', 1), isSpreadingAfter('b', 1), isSpreadingAfter('a', 2)]).toEqual([true, true, false])
})

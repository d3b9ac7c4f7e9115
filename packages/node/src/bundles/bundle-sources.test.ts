import { createPeerState, defaultPolicy, defaultTiming, openAdmission, step, type Announcement } from '@instar/core'
import { expect, test } from 'vitest'
import { contentAt } from '../../test/peers.js'
import { readNow } from '../clock.js'
import { bundleSources } from './bundle-sources.js'

test('new code is downloaded only after a sync with an admitted neighbour', () => {
  const state = createPeerState({
    ...{ peer: 'self', className: undefined, groups: [], labels: {}, instar: '0.0.0', alone: false },
    ...{ namedPeers: new Set(), timing: defaultTiming, policy: defaultPolicy, archive: false }
  })
  const announcement: Announcement = { ...contentAt(1), format: 1, network: '', peer: 'member', epoch: 1, seq: 1 }
  step(state, { fact: 'announcement', announcement, ageMs: 0, admission: openAdmission, now: readNow() })
  const sourcesAfterSyncWith = (peer: string) => {
    step(state, { fact: 'synced', peer, now: readNow() })
    return bundleSources(state, ['member', 'stranger'], 'new')
  }
  expect(sourcesAfterSyncWith('stranger')).toEqual([])
  expect(sourcesAfterSyncWith('member')).toEqual(['member', 'stranger'])
})

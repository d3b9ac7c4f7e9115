import { createPeerState, defaultPolicy, defaultTiming, step, type Announcement } from '@instar/core'
import { expect, test } from 'vitest'
import { contentAt } from '../peers.js'
import { bundleSources } from '../../src/bundles/bundle-sources.js'
import { certificate } from '../../../core/test/claims.js'

test('new code is downloaded only after a sync with an admitted neighbour', () => {
  const now = { wallMs: Date.now(), monoMs: 0 }
  const state = createPeerState({
    ...{ peer: 'self', className: undefined, groups: [], labels: {}, instar: '0.0.0', alone: false },
    ...{ namedPeers: new Set(), timing: defaultTiming, policy: defaultPolicy, archive: false }
  })
  const announcement: Announcement = { ...contentAt(1), format: 1, network: '', peer: 'member', epoch: 1, seq: 1 }
  step(state, { fact: 'announcement', announcement, ageMs: 0, admission: certificate, now })
  const sourcesAfterSyncWith = (peer: string) => {
    step(state, { fact: 'synced', peer, now })
    return bundleSources(state, ['member', 'stranger'], 'new', now)
  }
  expect(sourcesAfterSyncWith('stranger')).toEqual([])
  expect(sourcesAfterSyncWith('member')).toEqual(['member', 'stranger'])
})

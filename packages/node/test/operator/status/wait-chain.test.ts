import { createPeerState, type PeerState } from '@instar/core'
import { defaultPolicy, defaultTiming, type Announcement } from '@instar/formats'
import { expect, it } from 'vitest'
import { buildWaitChain } from '../../../src/operator/status/wait-chain.js'
import { certifiedAdmission } from '../../../../core/test/claims.js'

const now = { wallMs: 0, monoMs: 0 }

type Wait = Announcement['versions'][number]['wait']

/** Creates the state of a peer whose known peers have each announced why they are waiting to upgrade to version 2. */
function stateWith(others: Readonly<Record<string, { reason: string; wait: Wait }>>): PeerState {
  const state = createPeerState({
    peer: 'self',
    className: 'Set',
    groups: [],
    labels: {},
    instar: '0.0.0',
    alone: false,
    archive: false,
    namedPeers: new Set<string>(),
    timing: defaultTiming,
    policy: defaultPolicy
  })
  for (const [peer, why] of Object.entries(others)) {
    const versions = [{ version: 2, chainId: '', phase: 'waiting', ...why }]
    const announcement = { peer, class: 'Set', running: { version: 1 }, versions } as unknown as Announcement
    state.roster.set(peer, { announcement, heardMonoMs: 0, admission: certifiedAdmission, troubleMonoMs: new Map() })
  }
  return state
}

it('follows the chain of waiting peers up to the one that waits for a point in time', () => {
  const state = stateWith({
    ben: { reason: 'rolling: 1 at a time', wait: { kind: 'peers', for: ['cleo'] } },
    cleo: { reason: 'window: opens Saturday 02:00 (UTC)', wait: { kind: 'time', untilMs: 1000 } }
  })
  expect(buildWaitChain(state, 2, 'ben', now).chain).toEqual([
    { peer: 'ben', phase: 'waiting', reason: 'rolling: 1 at a time', kind: 'peers' },
    {
      peer: 'cleo',
      phase: 'waiting',
      reason: 'window: opens Saturday 02:00 (UTC)',
      kind: 'time',
      until: '1970-01-01T00:00:01.000Z'
    }
  ])
})

it('ends the chain where peers wait for each other, or announce an impossible time', () => {
  const state = stateWith({
    ben: { reason: 'waits', wait: { kind: 'peers', for: ['cleo'] } },
    cleo: { reason: 'waits', wait: { kind: 'time', untilMs: Number.MAX_SAFE_INTEGER, for: ['ben'] } }
  })
  expect(buildWaitChain(state, 2, 'ben', now).chain?.map(each => each.peer)).toEqual(['ben', 'cleo'])
  expect(buildWaitChain(state, 2, 'unknown', now)).toEqual({})
})

import { createPeerState, type PeerAdmission, type PeerState } from '@instar/core'
import { defaultPolicy, defaultTiming } from '@instar/formats'
import type { PeerConnectivity } from '@instar/network'
import { expect, test } from 'vitest'
import { createAnnouncementContent } from '../../../../network/test/peers.js'
import { listSilentPeerProblems } from '../../../src/operator/status/silent-peers.js'

const second = 1000
const minute = 60 * second
const now = { wallMs: Date.parse('2026-03-01T12:00:00Z'), monoMs: 10 ** 9 }
const year = 365 * 24 * 60 * minute
const certificate: PeerAdmission = {
  by: 'certificate',
  fromMs: 0,
  untilMs: now.wallMs + year,
  class: 'IntSet',
  groups: [],
  serial: ''
}

/** Creates the state of a peer that knows some others. All of them announced something a minute ago. */
function stateOf(others: number, admission = certificate): PeerState {
  const state = createPeerState({
    peer: 'self',
    className: 'IntSet',
    groups: [],
    labels: {},
    instar: '0.0.0',
    alone: false,
    archive: false,
    timing: defaultTiming,
    policy: defaultPolicy,
    namedPeers: new Set<string>()
  })
  state.lineage = { since: 1, className: 'IntSet' }
  for (let i = 1; i <= others; i++) {
    const peer = nameOf(i)
    const statement = { format: 1, network: '', peer, epoch: 1, seq: 1 } as const
    const announcement = { ...createAnnouncementContent(1), ...statement, class: 'IntSet' }
    state.roster.set(peer, { announcement, heardMonoMs: now.monoMs - minute, admission, troubleMonoMs: new Map() })
  }
  return state
}

const nameOf = (i: number): string => `peer${String(i).padStart(4, '0')}`

/** Makes the first `count` other peers silent, and returns the `PeerConnectivity` of a peer without connections. */
function lost({ roster }: PeerState, count: number, agoMs: number): PeerConnectivity {
  for (let i = 1; i <= count; i++)
    roster.set(nameOf(i), { ...roster.get(nameOf(i))!, silentMonoMs: now.monoMs - agoMs })
  return { connected: new Set() }
}

const nothing = { waits: [], needs: [] }

const textsOf = (...given: Parameters<typeof listSilentPeerProblems>) =>
  listSilentPeerProblems(...given).map(each => each.text)

test('a silent peer is a problem after half a minute, but not during a short restart', () => {
  const state = stateOf(3)
  expect(textsOf(state, now, lost(state, 1, 10 * second), nothing)).toEqual([])
  expect(textsOf(state, now, lost(state, 1, 45 * second), nothing, { isOwnOnly: true })).toEqual([])
  expect(textsOf(state, now, lost(state, 1, 45 * second), nothing)).toEqual([
    'This peer cannot reach …peer0001. It has been silent since 2026-03-01T11:59Z. If it does not come back, `instar member gone …peer0001 --keys <dir>` stops the other peers from waiting.'
  ])
})

test('in a large network, silent peers are reported only if they are many', () => {
  const state = stateOf(5000)
  expect(textsOf(state, now, lost(state, 49, 45 * second), nothing)).toEqual([])
  const [problem, ...others] = textsOf(state, now, lost(state, 50, 45 * second), nothing)
  expect(problem).toContain('cannot reach 50 peers (…peer0001, …peer0002, …peer0003 and 47 more). They are silent')
  expect(others).toEqual([])
})

test('a silent peer is reported only once if something waits for it', () => {
  const state = stateOf(3)
  const contacts = lost(state, 1, 45 * second)
  expect(textsOf(state, now, contacts, nothing).join()).toContain('cannot reach …peer0001')
  const waits = [{ version: 2, peer: nameOf(1), untilMs: now.wallMs + 9 * minute }]
  expect(textsOf(state, now, contacts, { waits, needs: [] })).toEqual([
    'Version 2 waits here for …peer0001. It has been silent since 2026-03-01T11:59Z. The wait ends at 2026-03-01T12:09Z at the latest. `instar member gone …peer0001 --keys <dir>` ends it now at every peer, `instar peer approve 2 --now` at this peer alone.'
  ])
})

test('reports silent peers for which old versions are still served, and when that ends', () => {
  const need = (version: number, ...peers: number[]) => ({
    version,
    reason: 'some peers may still run it',
    notAfterMs: now.wallMs + 20 * minute,
    peers: peers.map(i => ({ peer: nameOf(i), floor: version, countsUntilMs: now.wallMs + year }))
  })
  const needs = [need(1, 3), need(2, 3, 1), need(3, 3, 1, 2)]
  const state = stateOf(3)
  expect(textsOf(state, now, lost(state, 2, 45 * second), { waits: [], needs })).toEqual([
    'Versions 2 to 3 are still served here for 2 peers (…peer0001, …peer0002). They are silent, the first since 2026-03-01T11:59Z. That ends at 2026-03-01T12:20Z at the latest. `instar member gone …peer0001 …peer0002 --keys <dir>` ends it now.'
  ])
})

test('a peer that reaches no other peer reports that, and reports no others as silent', () => {
  const state = stateOf(3)
  const alone = (agoMs: number): PeerConnectivity => ({ ...lost(state, 3, agoMs), aloneSinceMs: now.wallMs - agoMs })
  expect(textsOf(state, now, alone(10 * second), nothing)).toEqual([])
  expect(textsOf(state, now, alone(45 * second), nothing)).toEqual([
    expect.stringMatching(/^This peer reaches no other peer since 2026-03-01T11:59Z\. It keeps trying/)
  ])
  expect(textsOf(stateOf(0), now, alone(45 * second), nothing)).toEqual([])
})

test('a peer that is cut off together with a few others does not suggest declaring the rest gone', () => {
  const state = stateOf(5)
  const problems = textsOf(state, now, lost(state, 4, 45 * second), nothing)
  expect(problems).toEqual([expect.stringMatching(/^This peer cannot reach most members: 4 peers[^`]*$/)])
})

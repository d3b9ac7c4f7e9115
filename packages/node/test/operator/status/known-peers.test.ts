import { createPeerState, type PeerState } from '@instar/core'
import { type Announcement, defaultPolicy, defaultTiming, omitUndefined } from '@instar/formats'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { createAnnouncementContent } from '../../../../network/test/peers.js'
import { buildPeerListPage, summariseKnownPeers } from '../../../src/operator/status/known-peers.js'
import { PeerDisplayNames } from '../../../src/operator/status/display-names.js'
import { certifiedAdmission } from '../../../../core/test/claims.js'

const now = { wallMs: 0, monoMs: 10 ** 9 }
const contactsOf = (...connected: string[]) => ({ connected: new Set(connected) })
const noContacts = contactsOf()
const noneAwaited: ReadonlySet<string> = new Set()
const hour = 3_600_000

/** Creates the state of a peer that runs version 1, has introduced version 2, and knows no other peers. */
function stateOf(): PeerState {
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
    namedPeers: new Set()
  })
  state.running = 1
  state.versions.set(2, { version: 2, phase: 'waiting' } as never)
  return state
}

interface Other {
  readonly announces?: Partial<Announcement>
  readonly silentMs?: number
  readonly isStranger?: boolean
}

/** Adds peers with the names `name 0001`, `name 0002` and so on. */
function hear(
  state: PeerState,
  name: string,
  count: number,
  { announces, silentMs = 0, isStranger }: Other = {}
): string[] {
  const names = Array.from({ length: count }, (_, i) => `${name} ${String(i + 1).padStart(4, '0')}`)
  for (const peer of names) {
    const statement = { format: 1, network: '', peer, epoch: 1, seq: 1 } as const
    state.roster.set(peer, {
      announcement: {
        ...createAnnouncementContent(1, { class: 'Counter1', served: [1, 2] }),
        ...statement,
        ...announces
      },
      heardMonoMs: now.monoMs - silentMs,
      silentMonoMs: silentMs > 0 ? now.monoMs - silentMs : undefined,
      admission: isStranger === true ? { by: 'nothing', code: 'NotAdmitted', reason: 'no' } : certifiedAdmission,
      troubleMonoMs: new Map()
    })
  }
  return names
}

const inPhase = (phase: Announcement['versions'][number]['phase'], reason?: string): Other => ({
  announces: { versions: [{ version: 2, chainId: '0'.repeat(16), phase, ...omitUndefined({ reason }) }] }
})

test('counts thousands of peers, and names some of each kind', () => {
  const state = stateOf()
  hear(state, 'well', 3000)
  hear(state, 'done', 1000, { announces: { running: { version: 2, chainId: '0'.repeat(16) } } })
  hear(state, 'stranger', 100, { isStranger: true })
  const neighbours = hear(state, 'neighbour', 100)
  hear(state, 'silent', 100, { silentMs: hour, announces: { served: [1, 1] } })
  hear(state, 'upgrading', 100, inPhase('draining'))
  hear(state, 'behind', 100, { announces: { served: [1, 1] } })
  hear(state, 'failing', 100, inPhase('failed'))

  const { peerCounts, peers, spread } = summariseKnownPeers(state, now, contactsOf(...neighbours), noneAwaited)
  expect(peerCounts).toEqual({ known: 4600, admitted: 4500, silent: 100, failing: 100, connected: 100 })
  expect(spread).toEqual(new Map([[2, { known: 1200, running: 1000, failing: 100 }]]))
  const kinds = Object.entries(Object.groupBy(peers, ({ peer }) => peer.split(' ')[0] ?? ''))
  expect(kinds.map(([kind, named]) => [kind, named?.length])).toEqual([
    ['failing', 10],
    ['behind', 5],
    ['upgrading', 5],
    ['silent', 5],
    ['neighbour', 5],
    ['well', 5],
    ['stranger', 5]
  ])
})

test('long announcements and many failing peers neither fill the status nor hide a neighbour', () => {
  const state = stateOf()
  const reason = 'x'.repeat(300)
  const versions = Array.from({ length: 16 }, (_, i) => ({ version: i + 2, chainId: '0'.repeat(16), reason }))
  hear(state, 'liar', 5000, { announces: { versions: versions.map(each => ({ ...each, phase: 'failed' })) } })
  hear(state, 'stranger', 1000, {
    isStranger: true,
    announces: { versions: versions.map(each => ({ ...each, phase: 'trial' })) }
  })
  const neighbours = hear(state, 'neighbour', 1)
  const { peers } = summariseKnownPeers(state, now, contactsOf(...neighbours), noneAwaited)
  expect(JSON.stringify(peers).length).toBeLessThan(64 * 1024)
  expect(peers.map(({ peer }) => peer)).toContain(neighbours[0])
  expect(buildPeerListPage(state, noContacts, now, { limit: 1 }).peers[0]?.versions[15]).toMatchObject({ reason })
})

test('the pages together contain each peer once, sorted by id', () => {
  const state = stateOf()
  const known = [...hear(state, 'b', 7), ...hear(state, 'a', 5)].sort()
  for (const limit of [1, 5, 6, 11, 12, 13]) {
    const seen: string[] = []
    let after: string | undefined
    do {
      const { peers, next } = buildPeerListPage(state, noContacts, now, { after, limit })
      expect(peers.length).toBeGreaterThan(0)
      expect(peers.length).toBeLessThanOrEqual(limit)
      seen.push(...peers.map(({ peer }) => peer))
      after = next
    } while (after !== undefined)
    expect(seen).toEqual(known)
  }
})

test('shows a past failure of a version that is still pending here, so that `instar member revoke --failed` finds its reporter', () => {
  const state = stateOf()
  const pastFailures = [{ version: 2, phase: 'rolledBack' as const }]
  hear(state, 'ahead', 1, { announces: { ...inPhase('superseded').announces, pastFailures } })
  const versionsShown = () => buildPeerListPage(state, noContacts, now, { limit: 1 }).peers[0]?.versions
  expect(versionsShown()).toEqual(pastFailures)
  expect(summariseKnownPeers(state, now, noContacts, noneAwaited).peerCounts.failing).toBe(1)
  // Version 2 is on trial here, so the failure still blocks its commit, although the repair is known.
  state.running = 2
  state.log = [[], [], [2]].map(supersedes => ({ descriptor: { supersedes } })) as never
  expect(versionsShown()).toEqual(pastFailures)
  state.running = 3
  expect(versionsShown()).toEqual([{ version: 2, phase: 'superseded' }])
})

test('the kept names follow each change of the roster', async () => {
  const change = fc.tuple(fc.constantFrom('a', 'b', 'c'), fc.constantFrom('ann', 'ben', undefined, null), fc.boolean())
  const details = { nameOf: () => undefined }
  await fc.assert(
    fc.property(fc.array(change), changes => {
      const [state, names] = [stateOf(), new PeerDisplayNames()]
      for (const [peer, name, isStranger] of changes) {
        if (name === null) state.roster.set(`${peer} 0001`, undefined)
        else hear(state, peer, 1, { announces: { name }, isStranger })
        const shown = names.list(state, now, details)
        expect(shown).toEqual(new PeerDisplayNames().list(state, now, details))
        expect(names.list(state, now, details)).toBe(shown)
      }
    })
  )
})

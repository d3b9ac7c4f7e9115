import { createPeerState, createVersionProgress, type RosterEntry } from '@instar/core'
import {
  defaultPolicy,
  defaultTiming,
  findClassLineage,
  versionPhases,
  type Announcement,
  type Phase
} from '@instar/formats'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { certifiedAdmission, createAnnouncement, strangerAdmission } from '../../../../core/test/claims.js'
import { createVersionLog } from '../../../../formats/test/descriptors.js'
import { buildNetworkOverview, buildRollOutReport } from '../../../src/operator/roll-out/roll-out.js'
import { splitIntoCohorts } from '../../../src/operator/status/cohorts.js'
import { listStuckPeerProblems } from '../../../src/operator/status/roll-out-problems.js'
import { buildPeerListPage, summariseKnownPeers } from '../../../src/operator/status/known-peers.js'
import { sampleStatus } from '../control/fake-peer-control.js'

const log = structuredClone(createVersionLog(2))
Object.assign(log[1]!.descriptor.classes[0]!.schedule, { strategy: { type: 'waves' } })
const now = { wallMs: Date.parse(log[1]!.descriptor.createdAt), monoMs: 0 }
const contacts = { connected: new Set<string>() }

interface Variant {
  readonly listed?: Partial<Announcement['versions'][number]>
  readonly announced?: Partial<Announcement>
  readonly entry?: Partial<RosterEntry>
}

/** Creates the knowledge of a peer that waits for version 2. The other members have the ids m0, m1 and so on. */
function know(members: ReadonlyArray<readonly [Phase, Variant?]>) {
  const state = createPeerState({
    peer: 'self',
    className: 'Counter1',
    groups: [],
    labels: {},
    instar: '',
    alone: false,
    archive: false,
    timing: defaultTiming,
    policy: defaultPolicy,
    namedPeers: new Set<string>()
  })
  Object.assign(state, { log, running: 1, lineage: findClassLineage(log, 'Counter1', 1) })
  state.versions.set(2, createVersionProgress(2, 'waiting', now.wallMs))
  state.announcedWithOutput = createAnnouncement({ state } as never, '', 2, 'waiting')
  for (const [i, [phase, { listed, announced, entry } = {}]] of members.entries()) {
    const announcement = { ...createAnnouncement({ state } as never, '', 2, phase), peer: `m${i}`, ...announced }
    Object.assign(announcement.versions[0] ?? {}, listed)
    state.roster.set(`m${i}`, {
      announcement,
      admission: certifiedAdmission,
      heardMonoMs: 0,
      troubleMonoMs: new Map(),
      ...entry
    })
  }
  const history = { signersOf: () => [], failureAt() {}, lastStepAtMs() {} } as never
  return { state, now, status: sampleStatus, history }
}

const many = (length: number, phase: Phase) => Array.from({ length }, () => [phase] as const)

test('a short list has the most urgent members and this peer, and its counts cover all members', () => {
  const knowledge = know([...many(300, 'committed'), ...many(600, 'waiting'), ...many(98, 'preparing'), ['failed']])
  const [whole, short] = [buildRollOutReport(knowledge, 2), buildRollOutReport(knowledge, 2, 10)]
  expect(splitIntoCohorts(knowledge.state, now)).toHaveLength(4)
  expect(short.states).toMatchObject({ committed: 300, waiting: 601, upgrading: 98, failed: 1 })
  expect(short.peers[0]).toMatchObject({ peer: 'm998', state: 'failed' })
  expect(short).toEqual({ ...whole, peers: whole.peers.filter((each, i) => i < 10 || each.peer === 'self') })
  for (const [wave, peers] of Map.groupBy(whole.peers, each => each.wave))
    for (const [state, { length }] of Map.groupBy(peers, each => each.state))
      expect(short.waves[wave]?.[state]).toBe(length)
})

test.each([
  ['trial', 'wave 1 waits for …m0', 'wave 1 waits for …m0'],
  ['committed', 'wave 1 waits for …m0', 'it waits for its wave'],
  ['committed', '…m0 is down', '…m0 is down']
] as const)('if the awaited member is in the phase %s, "%s" is shown as "%s"', (phase, reason, shown) => {
  const knowledge = know([[phase], ['waiting', { listed: { reason, wait: { kind: 'peers', for: ['m0'] } } }]])
  expect(buildRollOutReport(knowledge, 2).peers.find(each => each.peer === 'm1')?.detail).toBe(shown)
  expect(buildPeerListPage(knowledge.state, contacts, now, { limit: 2 }).peers[1]?.versions[0]?.reason).toBe(shown)
})

const listedVariants: Array<NonNullable<Variant['listed']>> = [
  { reason: 'a' },
  { reason: 'b' },
  { doubt: 'c' },
  { code: 'approval' },
  { code: 'skipped' },
  { needs: 'disk' },
  ...['isBlocked', 'hasFailed', 'isCaught', 'keepsCrashing', 'failsCalls', 'isExcused'].map(flag => ({ [flag]: true })),
  ...(['peers', 'failures', 'approval', 'time'] as const).map(kind => ({ wait: { kind } })),
  { wait: { kind: 'time', untilMs: now.wallMs + 1e7 } }
]
const variants: Variant[] = [
  {},
  ...listedVariants.map(listed => ({ listed })),
  ...[{ channel: 'beta' }, { class: 'none' }, { floor: 1 }, { served: undefined }, { untested: 2 }].map(announced => ({
    announced
  })),
  { announced: { asks: true }, listed: { code: 'approval' } },
  { announced: { pastFailures: [{ version: 2, phase: 'failed' }] } },
  { entry: { silentMonoMs: 0 } },
  { entry: { admission: strangerAdmission } }
]

test('cohorts give the same views as members that are judged one by one', async () => {
  const view = (knowledge: ReturnType<typeof know>) => {
    const { peers, ...counts } = summariseKnownPeers(knowledge.state, now, contacts, new Set())
    return [
      buildRollOutReport(knowledge, 2),
      buildNetworkOverview(knowledge),
      counts,
      peers.map(each => each.peer),
      listStuckPeerProblems(knowledge.state, now, [])
    ]
  }
  const phase = fc.oneof(
    fc.constantFrom(...versionPhases),
    fc.constant('waiting'),
    fc.constantFrom('trial', 'committed')
  )
  await fc.assert(
    fc.property(fc.array(fc.tuple(phase, fc.constantFrom(...variants)), { maxLength: 40, size: 'max' }), members => {
      // No view above shows the release of Instar, but it separates cohorts.
      const apart = members.map(
        ([own, each], i) => [own, { ...each, announced: { ...each.announced, instar: `0.0.${i}` } }] as const
      )
      expect(view(know(members))).toEqual(view(know(apart)))
    })
  )
})

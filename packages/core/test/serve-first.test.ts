import { expect, it } from 'vitest'
import { defaultPolicy, defaultTiming, type Phase } from '@instar/formats'
import { createPeerState, step, type CoreEvent, type JournalEntry } from '../src/index.js'
import { createAnnouncement, strangerAdmission } from './claims.js'
import { createVersionLog } from '../../formats/test/descriptors.js'

const log = createVersionLog(2)
const refOf = (version: number) => ({ version, chainId: log[version - 1]!.chainId.slice(0, 16) })

/** Restarts a peer whose journal has version 2 in this phase. `input` returns the effects of one step, without timers and writes. */
function restart(phase: Phase, isLoadingRoster: boolean, ...before: CoreEvent[]) {
  const state = createPeerState({
    peer: 'p',
    className: 'Counter1',
    groups: [],
    labels: {},
    instar: '0.0.0',
    alone: true,
    archive: false,
    namedPeers: new Set<string>(),
    timing: defaultTiming,
    policy: defaultPolicy
  })
  const input = (fact: CoreEvent, monoMs = 0) =>
    step(state, { ...fact, now: { wallMs: Date.parse('2026-01-01') + monoMs, monoMs } }).effects.filter(
      ({ effect }) => effect !== 'wake' && effect !== 'persist'
    )
  const found = refOf(['trial', 'committed', 'rollingBack'].includes(phase) ? 2 : 1)
  const entries: JournalEntry[] = [
    { type: 'joined', lineage: { since: 1, className: 'Counter1' }, ...refOf(1) },
    { type: 'began' },
    { type: 'running', ...found },
    { type: 'phase', ...refOf(2), phase }
  ]
  for (const { descriptor } of log) input({ fact: 'versionTrusted', descriptor })
  for (const fact of [{ fact: 'freshUntil', untilMs: Infinity } as const, ...before]) input(fact)
  const bundles = log.map(each => each.descriptor.classes[0]!.bundle)
  return { state, input, effects: input({ fact: 'start', epoch: 2, entries, found, bundles, isLoadingRoster }) }
}

it.each<Phase>(['known', 'introduced', 'waiting', 'transforming', 'failed', 'committed'])(
  'with a version that is %s, the service starts as usual, and nothing else happens before the roster is loaded',
  phase => {
    const { state, input, effects } = restart(phase, true)
    state.roster.values = state.roster.get = () => expect.fail('a rule has read the roster')
    const usual = restart(phase, false).effects.filter(({ effect }) => effect === 'switchHost')
    expect(usual).toHaveLength(1)
    expect([...effects, ...input({ fact: 'serveFirst' }), ...input({ fact: 'tick' }, 1e9)]).toEqual([
      { ...usual[0], id: expect.any(Number) as number }
    ])
  }
)

it.each<[Phase, ...CoreEvent[]]>([
  ['introducing'],
  ['probation'],
  ['trial'],
  ['rollingBack'],
  ['waiting', { fact: 'halt', version: 2, unload: true, reason: 'bad' }]
])('the service waits for the roster if the rules must decide about a version that is %s', (phase, ...before) => {
  const { input } = restart(phase, true, ...before)
  expect(input({ fact: 'serveFirst' })).toEqual([])
  expect(input({ fact: 'rosterLoaded' })).toEqual(restart(phase, false, ...before).effects)
})

it('an announcement counts as restored until the roster is loaded, and waits for other peers begin then', () => {
  const { state, input } = restart('waiting', true)
  const hear = (peer: string): void => {
    const slot = { standing: 'up' as const, lists: [], grants: [] }
    const announcement = { ...createAnnouncement({ state } as never, peer, 2, 'failed'), peer, slot }
    input({ fact: 'announcement', announcement, admission: strangerAdmission, ageMs: 5000 }, 9000)
  }
  hear('stored')
  input({ fact: 'rosterLoaded' }, 9000)
  hear('new')
  expect(['stored', 'new'].map(peer => state.roster.get(peer)?.troubleMonoMs.get(2))).toEqual([4000, 9000])
  expect([...state.slots.onceAdmitted]).toEqual(['stored'])
  expect(state.startedMonoMs).toBe(9000)
})

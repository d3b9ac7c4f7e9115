// Searches for breaches of the promises in docs/internals/rules.md. A failure shrinks to a short transcript, and prints its seed.
import type { Wait } from '@instar/core'
import { createFailureReason, type UpgradeStep } from '@instar/formats'
import { findRollOutBlocker } from '@instar/planner'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { budget, propertyRuns } from '../property-budget.js'
import type { PlantedBug } from './promises.js'
import { Storm } from './storm.js'
import { scenarios, scenariosWithChannels, type StormScenario, type StormStep } from './steps.js'
import { minuteMs } from './world.js'

/** Fails with the shortest scenario that it finds within three minutes of the first breach. */
function search(among: fc.Arbitrary<StormScenario>, numRuns: number): Promise<void> {
  let shrinksUntilMs = Infinity
  const keepsPromises = fc.property(fc.noBias(among), async scenario => {
    if (performance.now() > shrinksUntilMs) return
    try {
      await new Storm(scenario).run()
    } catch (breach) {
      shrinksUntilMs = Math.min(shrinksUntilMs, performance.now() + 3 * minuteMs)
      throw breach
    }
  })
  return fc.assert(keepsPromises, {
    numRuns,
    noDefaultPlugins: true,
    plugins: [fc.defaultReporter({ includeErrorInReport: true })]
  })
}

const timeout = budget(600_000, 7_200_000)

it('keeps all promises through any releases, orders and faults', { timeout }, () =>
  search(scenarios, propertyRuns(8, 5000))
)

it('keeps all promises with channels, promotions and changes of channel', { timeout }, () =>
  search(scenariosWithChannels, propertyRuns(5, 2000))
)

const settles = { thenMs: 15 * minuteMs }
const release = (change: Extract<StormStep, { does: 'release' }>['change'], rest = settles): StormStep => ({
  does: 'release',
  change,
  ...rest
})
const ofProgram = (...steps: StormStep[]): StormScenario => ({ seed: 3, peersCount: 3, isProgram: true, steps })
const everywhere = (does: 'idle' | 'crash'): StormStep[] => [0, 1, 2].map(at => ({ does, at }))

/** Orders of events in which rules have once failed together. */
const stories = {
  'a release follows a resumed version with a new flag and a migration, which has failed at one peer': ofProgram(
    release({ flaw: 'start', flawAt: 1, migrates: true, hasExtra: true }),
    { does: 'resume', ...settles },
    release({ back: 'exact' })
  ),
  'a repair supersedes a version with a new flag and a migration': ofProgram(
    release({ flaw: 'start', migrates: true, hasExtra: true })
  ),
  'a newcomer joins at the newest version': ofProgram(release({}), { does: 'newcomer' }),
  'a release keeps the one before it from starting': ofProgram(release({}), release({ flaw: 'poison' })),
  'a returning peer keeps trying a passed version, because its old one does not start either': ofProgram(
    { does: 'leave', at: 1 },
    release({ flaw: 'poison', flawAt: 1 }),
    release({})
  ),
  'idle peers commit a version whose calls all fail': ofProgram(
    ...everywhere('idle'),
    release({ flaw: 'errors' }),
    ...everywhere('idle'),
    { does: 'return', ...settles }
  ),
  'the deadline passes while the first trial is inconclusive': ofProgram(release({ flaw: 'refusals' }), {
    does: 'a week passes',
    ...settles
  }),
  'the peers restart without callers after their replays have caught a release': ofProgram(
    { does: 'return', thenMs: minuteMs },
    release({ flaw: 'route' }),
    ...everywhere('idle'),
    ...everywhere('crash'),
    { does: 'a week passes', ...settles }
  ),
  'the authors resume a version that an operator has rolled back': ofProgram(
    release({ schedule: 'eager' }, { thenMs: 30_000 }),
    { does: 'halt --local', thenMs: minuteMs },
    { does: 'resume', ...settles }
  ),
  'a peer that asks gets a release, a revert, an update and a deadline': ofProgram(
    { does: 'ask', at: 1 },
    release({ back: 'exact' }),
    { does: 'peer approve', at: 1, ...settles },
    { does: 'revert', on: 'current', ...settles },
    { does: 'update', ...settles },
    { does: 'a week passes', ...settles }
  ),
  'an operator approves a version above the highest allowed one': ofProgram(
    release({}),
    { does: 'peer policy highest-version' },
    release({}),
    { does: 'peer approve' }
  ),
  'an update of Instar follows a halted version, and the next update fails': ofProgram(
    release({ schedule: 'manual' }),
    { does: 'halt' },
    { does: 'update', ...settles },
    { does: 'update', isBad: true, ...settles }
  ),
  'a revert to the snapshot fails, because a later release has kept both versions from starting': {
    ...ofProgram(
      release({ flaw: 'start', flawAt: 0, migrates: true }, { thenMs: 4 * minuteMs }),
      release({ flaw: 'poison', migrates: true }, { thenMs: 4 * minuteMs }),
      { does: 'revert', on: 'snapshot' }
    ),
    seed: 1571115527,
    peersCount: 4
  },
  'a revert halts a manual version, for which a peer would have skipped a failed one': {
    ...ofProgram(
      { does: 'update', thenMs: 70_000 },
      release({ flaw: 'step', migrates: true, edit: 'again', schedule: 'rolling' }, { thenMs: 3000 }),
      {
        ...release({ flaw: 'start', hasExtra: true, extends: true, schedule: 'manual' }, { thenMs: 5 * minuteMs }),
        at: 1
      },
      { does: 'revert', at: 1, thenMs: 70_000 }
    ),
    seed: 0
  },
  'a revert halts an inconclusive version, for which a peer would have skipped a failed one': {
    ...ofProgram(
      { does: 'halt', back: 0, thenMs: 40_000 },
      release({ flaw: 'errors', flawAt: 1, migrates: true, hasExtra: true, edit: 'mend' }, { thenMs: 70_000 }),
      { ...release({ flaw: 'route' }, { thenMs: 4 * minuteMs }), at: 2 },
      { does: 'follow advice', at: 0, thenMs: 3000 },
      { does: 'revert', on: 'snapshot', at: 2, thenMs: 100 },
      release({ migrates: true, back: 'none', extends: true, schedule: 'rolling' }, { thenMs: 3000 })
    ),
    seed: 727468434
  },
  'a revert halts a failed trial that cannot be rolled back': {
    ...ofProgram(release({ flaw: 'errors', back: 'none' }, { thenMs: 4 * minuteMs }), { does: 'revert', thenMs: 0 }),
    isProgram: false
  },
  "a peer waits behind a halted version that the author's peer has passed": ofProgram(
    { does: 'trouble', trouble: 'noDownload', at: 1 },
    release({ schedule: 'eager', migrates: true }),
    release({ schedule: 'eager' }),
    { does: 'halt', back: 1 }
  ),
  'a repair for all channels supersedes the migration of a beta that the stable channel lacks': {
    ...ofProgram(release({ channel: 'beta', migrates: true, flaw: 'start' }), release({ migrates: true })),
    channels: ['stable', 'beta', 'v1']
  },
  'an update of Instar lies between a version that keeps crashing and the next release': {
    ...ofProgram(
      release({ migrates: true, hasExtra: true }, { thenMs: 40_000 }),
      release({ flaw: 'crash', flawAt: 1, migrates: true, hasExtra: true, back: 'none' }, { thenMs: 4 * minuteMs }),
      { does: 'ask', thenMs: 4 * minuteMs },
      { does: 'update', isBad: true, at: 2, thenMs: 4 * minuteMs },
      { does: 'resume', back: 1, thenMs: 4 * minuteMs },
      release({ migrates: true })
    ),
    seed: 2065857949,
    isProgram: false
  },
  'an operator retries a failed update outside the stable channel': {
    ...ofProgram({ does: 'update', isBad: true, ...settles }, { does: 'follow advice' }),
    channels: ['beta']
  },
  'an operator holds all versions while a revert waits for an approval': ofProgram(
    release({}),
    { does: 'revert', on: 'snapshot' },
    { does: 'hold all' }
  ),
  'a peer that is cut off has an inconclusive trial, and asks its operator about the next version': ofProgram(
    { does: 'ask', ...settles },
    release({ flaw: 'refusals' }, { thenMs: 3000 }),
    release({}, { thenMs: 3000 }),
    { does: 'cut off' },
    { does: 'peer approve --now', back: 1 }
  ),
  'a version forks during its roll-out': ofProgram(release({}, { thenMs: 3000 }), { does: 'fork' }),
  'a migration takes longer than callers can wait': ofProgram(
    { does: 'trouble', trouble: 'slowMigration' },
    release({})
  ),
  'a returning peer commits just as the next wave checks its wait': {
    ...ofProgram(release({}, { thenMs: 4 * minuteMs }), { does: 'leave', at: 2 }, { does: 'crash' }),
    seed: 0,
    peersCount: 5,
    isProgram: false
  },
  'good releases meet a crash': ofProgram(release({ migrates: true }, { thenMs: 3000 }), { does: 'crash' })
} satisfies Record<string, StormScenario>

it.for(Object.entries(stories))('keeps all promises when %s', ([, scenario]) => new Storm(scenario).run())

it.for<[what: string, steps: StormStep[], next: string]>([
  [
    'a wait that needs a person',
    [{ does: 'trouble', trouble: 'noDownload', at: 1 }, { does: 'update' }],
    'peer add-bundle'
  ],
  ['a peer that reaches no other member', [{ does: 'cut off' }, { does: 'update' }], 'Connect the peer'],
  ['a failure', [{ does: 'update', isBad: true }], 'Release another update'],
  ['a fork', [{ does: 'update' }, { does: 'fork' }], 'network resolve 2']
])('lets the command that follows an update of Instar end on %s', async ([, steps, next]) => {
  const storm = new Storm(ofProgram())
  for (const step of steps) await storm.take(step)
  const { world } = storm
  world.pass(30 * minuteMs)
  expect(findRollOutBlocker(world.log, world.status(world.peers[0]!))?.next).toContain(next)
})

it.for([0, 1, 2])('lets the other peers and release go on while peer %i asks', async at => {
  const storm = new Storm(ofProgram())
  const { world } = storm
  for (const step of [{ does: 'ask', at } as const, release({}), { does: 'update', ...settles } as const])
    await storm.take(step)
  const others = world.peers.filter(each => each.index !== at)
  expect(others.map(each => [each.isCommittedAt(3), world.status(each).problems])).toEqual([
    [true, []],
    [true, []]
  ])
  expect(world.status(world.peers[at]!)).toMatchObject({ floor: 1, problems: [] })
  expect(findRollOutBlocker(world.log, world.status(others[0]!))).toBeUndefined()
})

it('holds the waves behind a peer that has caught a release, past the deadline and until a resume', async () => {
  const waitingCounts = []
  for (const at of [0, 1, 2]) {
    const storm = new Storm(ofProgram())
    const { world } = storm
    // A peer that passes with real calls would end the pause.
    for (const step of everywhere('idle').filter(each => each.at !== at)) await storm.take(step)
    world.pass(minuteMs)
    // Each round has the same release, and so the same order of peers. Only the place of its flaw differs.
    await storm.take(release({ flaw: 'route' }, { thenMs: 0 }))
    for (const code of world.codes.values()) Object.assign(code, { flawAt: at })
    world.pass(settles.thenMs)
    await storm.take({ does: 'a week passes', ...settles })
    expect(findRollOutBlocker(world.log, world.status(world.peers[0]!))?.next).toContain('instar resume 2')
    waitingCounts.push(world.peers.filter(each => each.state.running === 1).length)
    await storm.take({ does: 'resume', ...settles })
    expect(world.peers.map(each => each.isCommittedAt(2))).toEqual([true, true, true])
  }
  expect(waitingCounts.toSorted((a, b) => a - b)).toEqual([1, 2, 3])
})

it('lets the peers that have all caught a release upgrade one at a time after a resume', async () => {
  const storm = new Storm(ofProgram())
  const { world } = storm
  world.pass(minuteMs)
  await storm.take(release({ flaw: 'route' }))
  expect(world.peers.map(each => each.announced?.versions[0]?.isCaught)).toEqual([true, true, true])
  await storm.take({ does: 'resume', thenMs: 20_000 })
  expect(world.peers.filter(each => each.state.running === 2)).toHaveLength(1)
})

it('lets that command wait for a peer that restarts, but not for ever', async () => {
  const storm = new Storm(ofProgram())
  await storm.take({ does: 'update' })
  const { world } = storm
  const onTrial = () => world.peers.find(each => each.state.update.versions.get(2)?.phase === 'trial')
  world.pass(10 * minuteMs, () => onTrial() !== undefined)
  const lost = onTrial()!
  const author = world.peers.find(each => each !== lost)!
  world.move([lost], 1)
  world.pass(5 * minuteMs)
  expect(findRollOutBlocker(world.log, world.status(author))).toBeUndefined()
  world.pass(30 * minuteMs)
  expect(findRollOutBlocker(world.log, world.status(author))?.error).toContain('has not come back')
})

it('takes a peer for silent if the network splits while it restarts', async () => {
  const storm = new Storm(ofProgram())
  await storm.take({ does: 'crash' })
  await storm.take({ does: 'cut off', ...settles })
  const { world } = storm
  const reachable = world.status(world.peers[1]!).peers.filter(each => each.reachable)
  expect(reachable.map(each => each.peer)).toEqual([world.peers[2]!.id])
})

it('lets release wait for a repair at a peer whose old code has long kept crashing', async () => {
  const storm = new Storm({ ...ofProgram(), isProgram: false })
  const { world } = storm
  await storm.take(release({ flaw: 'crash', flawAt: 1, migrates: true, back: 'none', schedule: 'eager' }))
  await storm.take(release({ migrates: true, schedule: 'eager' }, { thenMs: 0 }))
  world.pass(20 * minuteMs, () => findRollOutBlocker(world.log, world.status(world.peers[0]!)) !== undefined)
  expect(world.peers[1]!.isCommittedAt(3)).toBe(true)
})

describe('a planted mistake', () => {
  const withMissing = (change: (missing: NonNullable<UpgradeStep['missing']>) => typeof missing): PlantedBug => ({
    plan: plan => ({ ...plan, steps: plan.steps.map(each => ({ ...each, missing: change(each.missing ?? []) })) })
  })

  it.for<[breach: string, words: string, mistake: PlantedBug]>([
    [
      'offers instar peer approve 1',
      'the status names a command that the peer refuses',
      { status: status => ({ ...status, problems: ['Run `instar peer approve 1`.'] }) }
    ],
    [
      'has run a step twice',
      'a switch reports an empty record',
      {
        fact: fact =>
          fact.fact === 'done' && fact.outcome.of === 'switchHost'
            ? { ...fact, outcome: { ...fact.outcome, steps: [] } }
            : fact
      }
    ],
    ['has skipped a step', 'a switch runs no steps', withMissing(() => [])],
    [
      'with files that lack it',
      'a step has the wrong name',
      withMissing(all => all.map(each => ({ ...each, name: 'other' })))
    ],
    [
      'on data that it does not read',
      'each step comes from version 1',
      withMissing(all => all.map(each => ({ ...each, version: 1 })))
    ],
    [
      'runs code on a step that it does not read',
      'a rollback keeps the data',
      { plan: plan => ({ ...plan, rollBack: 'exact' }) }
    ]
  ])('shows as "%s": %s', async ([breach, , mistake]) => {
    const steps = [release({ migrates: true }, { thenMs: 4 * minuteMs }), release({ migrates: true, flaw: 'errors' })]
    await expect(new Storm({ ...ofProgram(...steps), peersCount: 1 }, mistake).run()).rejects.toThrow(breach)
  })

  it('shows as "has run a step twice": the repair of a committed conversion runs its transform again', async () => {
    const steps = [release({ migrates: true }), { does: 'halt' } as const, release({ repeats: 'same' })]
    const scenario = { seed: 3, peersCount: 1, isProgram: false, steps }
    const mistake: PlantedBug = {
      plan: plan => ({ ...plan, steps: plan.steps.map(each => ({ ...each, transform: 'whole' })) })
    }
    await expect(new Storm(scenario, mistake).run()).rejects.toThrow(/has run a step twice: version 3 needs \[1\]/)
  })

  it.for<[reported: Wait['code'], real: string, steps: StormStep[]]>([
    ['hold', 'a full disk', [{ does: 'trouble', trouble: 'fullDisk' }, release({})]],
    ['machine', 'a halt', [release({ schedule: 'manual' }), { does: 'halt' }]],
    ['failures', 'a hold', [{ does: 'hold all' }, release({})]],
    ['evaluating', 'an approval', [release({ schedule: 'manual' })]],
    ['strategy', 'a download', [{ does: 'trouble', trouble: 'noDownload' }, release({})]]
  ])('shows as "a cause that does not exist": a peer reports the wait %s instead of %s', async ([code, , steps]) => {
    const scenario = { ...ofProgram(...steps), peersCount: 1 }
    await new Storm(scenario).run()
    const mistake: PlantedBug = { wait: wait => ({ ...wait, code }) }
    await expect(new Storm(scenario, mistake).run()).rejects.toThrow(`a cause that does not exist (${code}`)
  })

  it('shows as "reports no wait": a peer does not say that it waits for an approval', async () => {
    const mistake: PlantedBug = {
      effect(effect) {
        if (effect.effect !== 'announce') return effect
        const versions = effect.content.versions.map(each =>
          each.wait?.kind === 'approval' ? { ...each, reason: undefined } : each
        )
        return { ...effect, content: { ...effect.content, versions } }
      }
    }
    await expect(new Storm(ofProgram(release({ schedule: 'manual' })), mistake).run()).rejects.toThrow(
      'reports no wait for version 2'
    )
  })

  it('shows as "changes nothing": a peer ignores the remedy that it has offered', async () => {
    const scenario = ofProgram(release({ flaw: 'start' }), { does: 'follow advice' })
    const mistake: PlantedBug = { fact: fact => (fact.fact === 'operator' ? undefined : fact) }
    await expect(new Storm(scenario, mistake).run()).rejects.toThrow('resume --local 2 changes nothing')
  })

  it.for<[promise: string, words: string, story: keyof typeof stories, mistake: PlantedBug]>([
    [
      'A',
      'release takes every failed version for a reverted one',
      'a repair supersedes a version with a new flag and a migration',
      {
        status: status => {
          const halts = [{ version: 2, unload: false, reason: 'reverted by its authors', at: '', signedBy: [] }]
          return { ...status, trust: { ...status.trust, halts: status.newest > 1 ? halts : [] } }
        }
      }
    ],
    [
      'B',
      'the rehearsals of a peer always fail',
      'a repair supersedes a version with a new flag and a migration',
      {
        fact(fact, { index }) {
          if (index > 0 || fact.fact !== 'done' || fact.outcome.of !== 'rehearseState') return fact
          const cause = createFailureReason('rehearsal', 'planted')
          return { ...fact, outcome: { of: 'rehearseState', ok: false, transient: false, cause } }
        }
      }
    ],
    [
      'C',
      'the status reports no problems',
      'a migration takes longer than callers can wait',
      { status: status => ({ ...status, problems: [], problemRecords: [] }) }
    ],
    [
      'D',
      "a signed resume ends an operator's hold",
      'the authors resume a version that an operator has rolled back',
      {
        fact(fact, peer) {
          if (fact.fact === 'resume') peer.input({ fact: 'operator', word: 'resume', version: fact.version })
          return fact
        }
      }
    ],
    [
      'D',
      'the rule ask has no effect',
      'a peer that asks gets a release, a revert, an update and a deadline',
      { fact: fact => (fact.fact === 'policy' ? undefined : fact) }
    ],
    [
      'E',
      'a peer stops judging at the commit',
      'idle peers commit a version whose calls all fail',
      {
        fact: (fact, { state }) =>
          fact.fact === 'health' && !state.versions.get(fact.version)?.trial ? undefined : fact
      }
    ],
    [
      'F',
      'the status names the newest version as the running one',
      'a repair supersedes a version with a new flag and a migration',
      { status: status => ({ ...status, running: { ...status.running, version: status.newest } }) }
    ],
    [
      'G',
      'the status asks for a person after good releases',
      'good releases meet a crash',
      { status: status => ({ ...status, problemRecords: [{ code: 'damage', text: 'planted' }] }) }
    ]
  ])('breaks promise %s: %s', async ([promise, , story, mistake]) => {
    await expect(new Storm(stories[story], mistake).run()).rejects.toThrow(`Promise ${promise} is broken`)
  })
})

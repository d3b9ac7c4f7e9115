// Cases of channels that the storm's search does not judge. They run its simulated peers and the real drafting of the commands.
import { buildRoutingTable, previewCleanUp } from '@instar/core'
import { encodeDescriptor, listVersionBundles, parseDescriptor, type Descriptor } from '@instar/formats'
import {
  draftPromotion,
  findRollOutBlocker,
  listAllMembers,
  listPendingPeers,
  planChannelUpgradePaths
} from '@instar/planner'
import { expect, it } from 'vitest'
import { createController, startControl } from './control.js'
import type { StormScenario, StormStep } from './steps.js'
import { promote, release, runStormSteps, thenMs, unchangedFolderSource } from './stories.js'
import { Storm } from './storm.js'
import { minuteMs, stateOf } from './world.js'

it('lets a version for all channels go on in one, although it has failed in the other', async () => {
  const { world, running, first } = await runStormSteps(
    ['stable', 'stable', 'beta'],
    [release({ channel: 'all', flaw: 'start', flawAt: 2 })]
  )
  expect(running()).toEqual([2, 2, 1])
  expect(world.status(first).problems).toEqual([])
})

it('neither supersedes nor reports a failed or halted beta in the stable channel', async () => {
  const { world, running, first } = await runStormSteps(
    ['stable', 'beta'],
    [release({ channel: 'beta', flaw: 'start' }), { does: 'halt' }, release({})]
  )
  expect(world.log[2]!.descriptor).toMatchObject({ channels: { stable: 1 }, supersedes: [] })
  expect(running()).toEqual([3, 1])
  const status = world.status(first)
  expect([status.problems, status.versions.map(each => each.version).includes(2)]).toEqual([[], false])
  expect([listPendingPeers(world.log, status, 3), findRollOutBlocker(world.log, status)]).toEqual([[], undefined])
})

it('refuses to take the upgrade path from an absent member, and names the options', async () => {
  const { draft } = await runStormSteps(
    ['stable', 'beta'],
    [release({ channel: 'beta', migrates: true }), { does: 'leave', at: 1, thenMs: 3 * minuteMs }]
  )
  const options = { channel: ['beta'], supersedes: 2 }
  await expect(draft(options)).rejects.toThrow(/no upgrade path from version 2.*--from 2=<module>.*--from 2=none/)
  const { log } = await draft({ ...options, from: [{ version: 2, entry: 'none' }] })
  expect(planChannelUpgradePaths(log, [{ channel: 'beta', running: 2 }])).toContainEqual({
    channel: 'beta',
    running: 2,
    peersCount: 1,
    versions: [],
    hasNoPath: true
  })
})

it('lets a peer that has left the beta wait without blocking a fix, and takes it in with the promotion', async () => {
  const { storm, world, running } = await runStormSteps(
    ['stable', 'beta'],
    [
      release({ channel: 'beta', migrates: true }),
      { does: 'peer policy channel', channel: 'stable', at: 1, thenMs: 10_000 },
      release({})
    ]
  )
  expect(running()).toEqual([3, 2])
  expect(world.status(world.peers[1]!).problems).toEqual([expect.stringContaining('--channel stable --from 2')])
  await storm.take({ does: 'promote', from: 'beta', to: 'stable', thenMs: 8 * minuteMs })
  expect(storm.transcript.join('\n')).toContain('from 3, 2')
  expect(running()).toEqual([4, 4])
})

const betaAndFix = [release({ channel: 'beta', migrates: true }), release({})]

it('lets neither the operator nor the author put a stable fix on the data of a beta', async () => {
  const { world, author, first, running } = await runStormSteps(['stable', 'beta'], betaAndFix)
  const choices = { ...author.terms({}), channel: ['beta'] }
  await expect(draftPromotion(3, choices, author.knowledge(first))).rejects.toThrow('was not built on version 2')
  const instar = await startControl(world, 1)
  expect(await instar('peer policy channel stable')).toMatchObject({ code: 0 })
  expect(world.status(world.peers[1]!).channelWait).toContain(
    'stays at version 2 until the channel stable has caught up'
  )
  expect(running()).toEqual([3, 2])
})

it('plans the upgrade path and the missing steps of each channel for a final release', async () => {
  const { world, author, first, take, had } = await runStormSteps(['stable', 'beta', 'stable'], betaAndFix)
  expect([had(), world.status(first).problems]).toEqual([[[], [1], []], []])
  const members = listAllMembers(world.status(first))
  await take(release({ channel: 'all', migrates: true }))
  expect(planChannelUpgradePaths(world.log, members)).toMatchObject([
    { channel: 'stable', peersCount: 2, running: 3, versions: [4] },
    { channel: 'beta', peersCount: 1, running: 2, versions: [4] }
  ])
  for (const words of ['runs the steps 1-step, 3-step.', 'runs the step 3-step.'])
    expect(author.hints.join()).toContain(words)
  expect(had()).toEqual([
    [1, 3],
    [1, 3],
    [1, 3]
  ])
})

it('asks for the base of a fix for an old line, which then moves and alerts no other peer', async () => {
  const { world, author, first, draft, take, running, had } = await runStormSteps(
    ['stable', 'stable'],
    [
      release({ migrates: true }),
      { does: 'peer policy channel', channel: 'v1', at: 1, thenMs },
      release({ migrates: true })
    ]
  )
  await expect(draft({ channel: ['v1'] })).rejects.toThrow(/built on version 3\?.*--from 2/)
  await author.release(first, { channel: 'v1' }, { from: [{ version: 2 }] })
  await take({ does: 'return', thenMs })
  expect([running(), had()]).toEqual([
    [3, 4],
    [[1, 2], [1]]
  ])
  expect(world.peers.flatMap(each => world.status(each).problems)).toEqual([])
  // Operators alert if these two differ, so a release of another channel must not count.
  for (const [at, version] of [3, 4].entries())
    expect(await createController(world, at).metrics()).toContain(
      `instar_version{is="running"} ${version}\ninstar_version{is="newest"} ${version}\n`
    )
})

it('keeps the code of an old line, but not all releases since then', async () => {
  const stable = Array.from({ length: 4 }, () => release({}, 4 * minuteMs))
  const { storm, world, first } = await runStormSteps(['stable', 'v1'], [release({ channel: 'v1' }), ...stable])
  for (let weeks = 0; weeks < 2; weeks++) await storm.take({ does: 'a week passes', thenMs: minuteMs })
  first.state.lowest = first.state.running
  world.pass(minuteMs)
  const { bundles } = previewCleanUp(stateOf(first), first.now).bundles
  const isKept = ({ descriptor }: { descriptor: Descriptor }) =>
    bundles === 'all' || listVersionBundles(descriptor).every(each => bundles.has(each))
  expect(world.log.filter(isKept).map(each => each.version)).toEqual([2, 5, 6])
})

it('answers a call at the number of another channel only if the contract is the same', async () => {
  const { world } = await runStormSteps(
    ['stable', 'beta'],
    [release({ channel: 'beta' }), release({ migrates: true, hasExtra: true })],
    false
  )
  const statesAt = (index: number) => buildRoutingTable(stateOf(world.peers[index]!)).entries.map(each => each.state)
  expect([statesAt(0), statesAt(1)]).toEqual([
    ['served', 'served', 'served'],
    ['served', 'served', 'superseded']
  ])
})

it('refuses a new contract outside the stable channel, and needs Instar 0.3.0 for a channel', async () => {
  const { world } = await runStormSteps(
    ['stable', 'beta'],
    [release({ channel: 'all', migrates: true, hasExtra: true }, 0)],
    false
  )
  const { descriptor } = world.log[1]!
  expect([descriptor.runtime, parseDescriptor(encodeDescriptor(descriptor)).verdict]).toEqual(['>=0.3.0', 'accept'])
  expect(parseDescriptor(encodeDescriptor({ ...descriptor, channels: { beta: 1 } }))).toMatchObject({
    detail: expect.stringContaining('only a release for the channel stable') as string
  })
})

it('advises neither a revert nor a retry after a revert, and builds the first beta on the version before it', async () => {
  const { world, draft } = await runStormSteps(
    ['stable', 'stable', 'stable'],
    [release({}), release({ flaw: 'start' }), { does: 'revert', thenMs: minuteMs }]
  )
  const problems = world.peers.flatMap(each => world.status(each).problems).join('\n')
  expect(problems).toMatch(/Version 3 does not work here.*wait for their next release/)
  expect(problems).toMatch(/Version 3 has failed at.*The version is reverted/)
  expect(problems).not.toMatch(/instar revert|resume --local/)
  const { descriptor } = await draft({ channel: ['beta'] })
  expect(descriptor.channels).toEqual({ beta: 2 })
})

it('shows an operator who is asked which steps a promotion runs', async () => {
  const { world } = await runStormSteps(
    ['stable', 'stable', 'beta'],
    [
      { does: 'ask', at: 1, thenMs: 0 },
      release({ channel: 'beta', migrates: true }),
      { does: 'promote', from: 'beta', to: 'stable', thenMs: minuteMs }
    ]
  )
  expect(world.status(world.peers[1]!).versions.at(-1)?.approval?.includes).toBe('the step 1-step')
})

it('repeats a promotion without its step, if a revert has kept the data', async () => {
  const { running } = await runStormSteps(
    ['stable', 'beta'],
    [
      release({ channel: 'beta', migrates: true }),
      promote,
      { does: 'revert', on: 'current', thenMs: 8 * minuteMs },
      promote
    ]
  )
  expect(running()).toEqual([5, 2])
})

it('does not give the folder for one base to a superseded version because the other base has its own', async () => {
  const { draft } = await runStormSteps(
    ['stable', 'v1'],
    [release({ channel: 'v1' }), release({ channel: 'all' }), { does: 'halt' }]
  )
  const sources = [unchangedFolderSource, { ...unchangedFolderSource, entry: 'other', from: 1 }]
  await expect(draft({ channel: ['all'], from: [{ version: 1, entry: 'other' }] }, sources)).rejects.toThrow(
    'This release has no upgrade path from version 3'
  )
})

const story = (channels: readonly string[], isProgram: boolean, ...steps: StormStep[]): StormScenario => ({
  seed: 3,
  peersCount: channels.length,
  isProgram,
  channels,
  steps
})

/** Orders of events that the search has found. */
const stories = {
  'a repair supersedes a migration that only a peer of another channel lacks': story(
    ['stable', 'stable', 'v1'],
    false,
    release({ migrates: true }),
    { does: 'halt' },
    release({}, 0)
  ),
  'a repair for all channels supersedes a migration from before the first beta': story(
    ['beta', 'stable', 'stable'],
    false,
    release({ migrates: true }),
    { does: 'halt' },
    release({ channel: 'beta' })
  ),
  'a repair with a new contract has a module for one of its two bases': story(
    ['v1', 'stable', 'stable'],
    false,
    release({ channel: 'v1' }),
    release({ channel: 'all', migrates: true }),
    { does: 'halt' },
    release({ channel: 'all', migrates: true, hasExtra: true })
  ),
  'an upgrade opens a shorter path to a contract that the peer already simulates': story(
    ['beta', 'stable', 'stable'],
    false,
    release({ channel: 'all', schedule: 'manual' }),
    release({ migrates: true, hasExtra: true }),
    release({ channel: 'all', migrates: true, hasExtra: true })
  ),
  'a peer changes its channel during a roll-out': {
    ...story(['beta', 'stable', 'stable', 'v1', 'stable'], false),
    seed: 1158283355,
    steps: [
      { ...release({ flaw: 'errors', flawAt: 0, migrates: true, back: 'none' }, 100), at: 2 },
      { does: 'peer policy channel', channel: 'beta', at: 2, thenMs: 40_000 }
    ]
  },
  'a peer changes its channel with an inconclusive trial, whose repair is for the old channel': {
    ...story(['v1', 'stable', 'v1', 'v1'], false),
    seed: 1776099113,
    steps: [
      { does: 'return', thenMs: 243_100 },
      { ...release({ channel: 'v1', flaw: 'refusals' }, 3000), at: 3 },
      release({ migrates: true, schedule: 'rolling' }, 100),
      { does: 'peer policy channel', channel: 'beta', at: 2 },
      { ...release({ channel: 'v1' }, 40_000), at: 1 }
    ]
  },
  'a returning peer passes an installed update of Instar in one switch': {
    ...story(['stable', 'beta', 'beta', 'beta'], false),
    seed: 214244187,
    steps: [
      { does: 'update', thenMs: 70_000 },
      { does: 'leave', at: 1 },
      { ...release({ channel: 'all', back: 'exact' }, 4 * minuteMs), at: 3 },
      { ...release({ channel: 'all', flaw: 'errors', schedule: 'rolling' }, 4 * minuteMs), at: 2 },
      { does: 'idle', at: 2, thenMs: 110_000 },
      { ...release({ channel: 'all', back: 'none' }, 15 * minuteMs), at: 2 }
    ]
  }
} satisfies Record<string, StormScenario>

it.for(Object.entries(stories))('keeps all promises if %s', async ([, scenario]) => {
  await expect(new Storm(scenario).run()).resolves.toBeUndefined()
})

// Stories of bad releases. A repair is what its author saw, and it arrives (promises A and B). A peer may skip a bad release (R4).
import { buildRoutingTable } from '@instar/core'
import { findRollOutBlocker, type ReleaseSource } from '@instar/planner'
import { expect, it } from 'vitest'
import { startControl } from './control.js'
import { buildContract, className, toBuiltClass } from './sources.js'
import { release, runStormSteps, thenMs } from './stories.js'
import { stateOf } from './world.js'

const failsAtSecond = { flaw: 'start', flawAt: 1, schedule: 'eager' } as const
/** After this time, an eager release is on trial. */
const trialMs = 40_000

it('keeps the command and the step of a resumed version, and repairs the peer that waits behind it', async () => {
  const { world, author, first, take, running, had, asked } = await runStormSteps(2, [
    release({ ...failsAtSecond, migrates: true, hasExtra: true }),
    { does: 'resume', thenMs }
  ])
  // Only version 2 has the step, so the second peer cannot skip that version.
  await take(release({ edit: 'delete' }))
  expect(author.hints.join()).toContain('this release waits behind it there')
  expect(findRollOutBlocker(world.log, world.status(first))?.next).toContain('release again with --supersedes 2')
  expect([running(), had()]).toEqual([
    [3, 1],
    [[1], []]
  ])

  await author.release(first, {}, { supersedes: 2, hasAllFiles: true })
  expect(asked()).toEqual(['--reads 3'])
  expect(author.settings.find(each => each.from === 1)?.lines.join()).toMatch(/setting run: .* becomes .*--flag-1/)
  await take({ does: 'return', thenMs })
  expect([running(), had()]).toEqual([
    [4, 4],
    [[1], [1]]
  ])
  for (const { state } of world.peers) expect(state.host.plan?.object.program?.run).toContain('--flag-1')
})

it('lets a plain release repair a peer at which the last release keeps the old one from starting', async () => {
  const { world, author, first, take } = await runStormSteps(1, [release({ flaw: 'poison' })])
  expect(findRollOutBlocker(world.log, world.status(first))?.error).toContain('the old version does not start either')
  await take(release({}))
  expect(author.hints.join()).toContain('This release supersedes it')
  expect([first.isCommittedAt(3), world.status(first).problems]).toEqual([true, []])
})

it('lets a release inherit from a halted version, but not from a reverted one', async () => {
  const { take, draft } = await runStormSteps(1, [release({ hasExtra: true, schedule: 'manual' }), { does: 'halt' }])
  const nextCommand = async () => (await draft({})).descriptor.classes[0]?.program?.run
  expect(await nextCommand()).toEqual(['./serve', '{data}', '--flag-1'])
  await take({ does: 'revert' })
  expect(await nextCommand()).toEqual(['./serve', '{data}'])
})

it('runs no old code on a newer layout with the same contract, unless a module converts the state', async () => {
  const { world, author, first, draft, running, had } = await runStormSteps(
    ['stable'],
    [release({ migrates: true })],
    false
  )
  const source = (module: ReturnType<typeof toBuiltClass>): ReleaseSource => ({
    entry: 'module',
    readModule: async () => module
  })
  const [old, fixed] = [toBuiltClass(world.log[0]!.descriptor.classes[0]!.bundle, 0), toBuiltClass('f'.repeat(64), 0)]
  await expect(draft({}, [source(old)])).rejects.toThrow('is the code of version 1')
  await expect(draft({ supersedes: 2 }, [source(fixed)])).rejects.toThrow(/read the data of version 2\?.*--from 2=/)
  expect(await author.revert(first, undefined)).toMatch(/Version 2 stays.*Write an upgrade.*--from 2=/)

  const upgrade = {
    kind: 'upgrade',
    oldClass: className,
    oldContract: buildContract(0),
    transform: 'whole',
    compatible: true
  } as const
  const back = { ...source({ ...fixed, facts: { ...fixed.facts, ...upgrade } }), from: 2 }
  const { descriptor } = await draft({ from: [{ version: 2, entry: back.entry }] }, [source(old), back])
  world.codes.set(fixed.built.bundle, { id: 2, format: 0, converts: [-1] })
  world.sources.set(3, world.sourcesAt(1))
  world.sign(first, descriptor)
  world.pass(thenMs)
  expect([running(), had()]).toEqual([[3], [[]]])
})

it('asks before a rollback by hand loses writes, and then blocks the versions behind it', async () => {
  const { world, running } = await runStormSteps(
    ['stable'],
    [release({ migrates: true, schedule: 'eager' }, trialMs), release({}, 0)],
    false
  )
  const instar = await startControl(world, 0)
  expect((await instar('halt --local 2')).err).toMatch(/A rollback .*loses.*--yes/)
  expect([(await instar('halt --local 2', 'n')).code, running()]).toEqual([4, [2]])
  expect([(await instar('halt --local 2', 'y')).code, running()]).toEqual([0, [1]])
  expect((await instar('why')).out).toContain('is blocked by version 2, which has failed here')
})

it('lets a peer skip a release that has failed there, and serve the callers of that release', async () => {
  const { world, author, running } = await runStormSteps(2, [
    release(failsAtSecond),
    { does: 'resume', thenMs },
    release({})
  ])
  expect(author.hints.join()).not.toContain('--supersedes')
  expect([running(), buildRoutingTable(stateOf(world.peers[1]!)).entries[1]?.state]).toEqual([[3, 3], 'served'])
  const instar = await startControl(world, 1)
  expect((await instar('why')).out).toContain('skips it for version 3, because it has failed here')
})

it('names the version that an approval skips, and then rolls back to the snapshot despite --back exact', async () => {
  const { world, first, take, running } = await runStormSteps(1, [
    { does: 'ask' },
    release({}),
    release({ back: 'exact', schedule: 'eager' })
  ])
  const instar = await startControl(world, 0)
  expect((await instar('peer approve 3 --dry-run')).out).toContain('skips     version 2')
  await take({ does: 'peer approve', thenMs: trialMs })
  expect([running(), first.state.host.plan?.rollback]).toMatchObject([[3], { by: 'copy', to: 1 }])
  expect([(await instar('halt --local 3 --yes')).code, running()]).toEqual([0, [1]])
})

it.for([
  ['an upgrade', 2, 'same', []],
  ['an upgrade', 2, 'copy', []],
  ['an upgrade', 2, 'up', []],
  ['a migration', ['stable', 'stable'], 'same', []],
  ['a migration', ['stable', 'stable'], 'copy', ['--reads 2']],
  ['a migration', ['stable', 'stable'], 'up', ['--reads 2']]
] as const)('repairs %s that one of the peers %j has committed (%s)', async ([, peers, repeats, questions]) => {
  const { take, running, had, asked } = await runStormSteps(
    peers,
    [{ does: 'ask', at: 1 }, release({ migrates: true, schedule: 'eager' }), { does: 'halt', thenMs }],
    false
  )
  expect(had()).toEqual([[1], []])
  await take(release({ repeats }), { does: 'peer approve', at: 1, thenMs: 2 * thenMs })
  expect([asked(), running(), had()]).toEqual([questions, [3, 3], [[1], [1]]])
})

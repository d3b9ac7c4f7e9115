// Stories of classes that only add to their contract, and of the releases that follow a twin.
import { expect, it } from 'vitest'
import type { ReleaseChange } from './author.js'
import { buildContract, className, toBuiltClass } from './sources.js'
import { planLastVersion, release, runStormSteps, thenMs } from './stories.js'

const extension = { extends: true }
const twin = { migrates: true, hasExtra: true }

it('reverts a committed extension, also after the old version has retired', async () => {
  const { first, take, running } = await runStormSteps(2, [release({ ...extension, retireAfter: 0 })], false)
  expect(first.state.lowest).toBe(2)
  await take({ does: 'revert', thenMs: 3 * thenMs })
  expect([running(), first.state.host.plan?.object.revision]).toEqual([[3, 3], 1])
})

it.for([{}, extension])('repairs an extension with %j without a question, and reverts that repair', async change => {
  const { world, take, running, asked } = await runStormSteps(
    2,
    [release(extension), { does: 'halt' }, release(change)],
    false
  )
  expect([asked(), running(), world.log[2]?.descriptor.supersedes]).toEqual([[], [3, 3], [2]])
  await take({ does: 'revert', thenMs: 3 * thenMs })
  expect(running()).toEqual([4, 4])
})

it.for<[string, ReleaseChange[], number[]]>([
  ['patches and extensions in one switch', [{}, extension, extension, {}], [5]],
  ['a twin and an extension one at a time', [extension, twin], [2, 3]]
])('lets a returning peer pass %s', async ([, changes, runs]) => {
  const releases = changes.map(each => release(each, 5 * thenMs))
  const { world } = await runStormSteps(
    4,
    [{ does: 'leave', at: 3 }, ...releases, { does: 'return', at: 3, thenMs: 3 * thenMs }],
    false
  )
  expect(world.peers[3]!.disk.journal.flatMap(each => (each.type === 'running' ? each.version : []))).toEqual(runs)
})

it('lets a newcomer serve the old contract from a bundle that it has never run', async () => {
  const { world } = await runStormSteps(2, [release(extension), { does: 'newcomer', thenMs }], false)
  const { joinedAt, host } = world.peers[2]!.state
  expect([joinedAt, host.plan?.past]).toMatchObject([2, [{ bundle: world.log[0]!.descriptor.classes[0]!.bundle }]])
})

it('refuses an extension that is not for the stable channel', async () => {
  const { author, first } = await runStormSteps(['stable', 'beta'], [], false)
  expect(await author.release(first, { ...extension, channel: 'beta' })).toContain('add stable to --channel')
})

it.for([
  ['patch', 'a twin serves them with code of version 2', [1, 3]],
  ['transform', 'This transform retires that version', [2, 3]]
] as const)('tells the author how a %s affects the callers of an older twin', async ([kind, words, servesAfter]) => {
  const { world, draft } = await runStormSteps(1, [release(twin)], false)
  const { format } = world.sourcesAt(2)
  const patch = toBuiltClass('f'.repeat(64), format)
  const upgrade = {
    kind: 'upgrade',
    oldClass: className,
    oldContract: buildContract(format),
    transform: 'whole',
    compatible: true
  } as const
  const module = kind === 'patch' ? patch : { ...patch, facts: { ...patch.facts, ...upgrade } }
  const { descriptor, hints } = await draft({}, [{ entry: kind, readModule: async () => module }])
  const { peers, warnings = [] } = await planLastVersion(world, undefined, [], () => descriptor)
  expect([...hints, ...warnings].join()).toContain(words)
  expect(peers).toMatchObject([{ servesAfter }])
})

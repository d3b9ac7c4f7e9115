// Stories of classes that only add to their contract.
import { expect, it } from 'vitest'
import type { ReleaseChange } from './author.js'
import { release, runStormSteps, thenMs } from './stories.js'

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

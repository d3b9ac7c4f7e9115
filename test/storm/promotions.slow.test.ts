// What `instar promote` asks, shows and refuses, and what a halt of the promoted version concerns.
import { findVersionsToHaltTogether, type ReleaseSource, listProgramSettingChanges } from '@instar/planner'
import { expect, it } from 'vitest'
import { toBuiltProgram } from './sources.js'
import type { StormStep } from './steps.js'
import { promote, release, runStormSteps, thenMs } from './stories.js'

const channels = ['stable', 'beta']
const beta = release({ channel: 'beta' }, thenMs)

it.for([
  ['is a patch', false],
  ['has --back exact', true]
] as const)('asks before it takes away a hotfix that %s', async ([, isProgram]) => {
  const { draftPromotion } = await runStormSteps(channels, [beta, release({ back: 'exact' })], isProgram)
  await expect(draftPromotion(2)).rejects.toThrow('Version 2 was not built on version 3')
})

it('does not take an earlier promotion for a hotfix', async () => {
  const { asked, running } = await runStormSteps(channels, [beta, promote, beta, promote])
  expect([asked(), running()]).toEqual([[], [5, 4]])
})

it('asks one question after a failed beta, a fix and a repair, and then runs the mended step everywhere', async () => {
  const { author, asked, running, had } = await runStormSteps(
    ['stable', 'stable', 'beta'],
    [
      release({ channel: 'beta', migrates: true, flaw: 'step' }),
      release({}),
      release({ channel: 'beta', edit: 'mend' }),
      promote
    ]
  )
  expect(asked()).toEqual(['--reads 3'])
  expect(author.settings.flatMap(each => each.lines)).toContain('+ setting migrations: "steps"')
  expect([running(), had()]).toEqual([
    [5, 5, 4],
    [[1], [1], [1]]
  ])
})

it('shows the changed settings, and warns that no peer has run the version', async () => {
  const { world, first, draft, draftPromotion } = await runStormSteps(['stable'], [])
  const source: ReleaseSource = {
    entry: 'folder',
    readProgram: earlier => Promise.resolve(toBuiltProgram({ ...earlier!, ready: '/up' }, []))
  }
  world.sign(first, (await draft({ channel: ['beta'] }, [source])).descriptor)
  const promoted = await draftPromotion(2)
  expect(promoted.hints).toContain('NO peer has run version 2 yet.')
  expect(listProgramSettingChanges(promoted, world.status(first))).toMatchObject([
    { lines: ['~ setting ready: "/" becomes "/up"'] }
  ])
})

it.for<[what: string, steps: StormStep[]]>([
  [
    'whose calls fail after the commit',
    [{ does: 'idle', at: 1 }, release({ channel: 'beta', flaw: 'errors' }), { does: 'idle', at: 1, thenMs }]
  ],
  ['that is inconclusive', [release({ channel: 'beta', flaw: 'refusals' })]]
])('refuses a beta %s, until the authors resume it', async ([, steps]) => {
  const { take, draftPromotion } = await runStormSteps(channels, steps)
  await expect(draftPromotion(2)).rejects.toThrow('first run instar resume 2')
  await take({ does: 'resume', thenMs })
  await expect(draftPromotion(2)).resolves.toBeDefined()
})

it('lets a halt find the waiting promotion of a beta, and the other pending releases with its step', async () => {
  const { author, first, take } = await runStormSteps(channels, [
    { does: 'ask' },
    release({ channel: 'beta', migrates: true }),
    promote,
    release({ channel: 'beta', schedule: 'manual' }, 0)
  ])
  const copies = () => findVersionsToHaltTogether(2, author.knowledge(first))
  expect(copies()).toEqual({ promotions: [3], others: [{ version: 4, steps: ['1-step'] }] })
  await take({ does: 'peer approve', back: 1, thenMs })
  expect(copies().promotions).toEqual([])
})

// Stories of steps and transforms. The storm's checker watches each of them, so no step runs twice, is skipped, or meets the wrong code.
import { previewCleanUp } from '@instar/core'
import {
  formatShortPeerIds,
  satisfiesInstarRequirement,
  sha256Hex,
  withMinimumInstarVersion,
  type ClassUpgrade,
  type Descriptor,
  type Program
} from '@instar/formats'
import { predictMigrationStepsPerMember, type ReleaseSource, type SourceVersionOptions } from '@instar/planner'
import { describe, expect, it } from 'vitest'
import { listMigrationCommands } from '../../packages/program/src/processes/migrations.js'
import type { ProgramJob } from '../../packages/program/src/launch/environment.js'
import { type StepFile, toBuiltProgram } from './sources.js'
import { promote, release, runStormSteps, thenMs, unchangedFolderSource } from './stories.js'
import { stateOf } from './world.js'

/** Starts a story whose test writes the folders and gives the answers itself. */
async function withFolders(channels: readonly string[]) {
  const story = await runStormSteps(channels, [])
  const { world, first, draft } = story
  // For each peer, the commands that its upgrades start, each with the version whose files it sees.
  const commands = world.peers.map(peer => {
    const started: string[] = []
    const act = peer.act.bind(peer)
    peer.act = effect => {
      if (effect.effect === 'switchHost')
        for (const { words, job } of effect.plan.steps.flatMap(step =>
          listMigrationCommands(step, each => each as ProgramJob)
        ))
          started.push(`${words.join(' ').replace('./steps/', '')} of ${job.version}`)
      act(effect)
    }
    return started
  })
  async function publish(
    steps: readonly StepFile[],
    options: SourceVersionOptions = {},
    settings: Partial<Program> = {}
  ) {
    const id = world.log.length
    const files = { any: sha256Hex(`folder ${id}`) }
    const source: ReleaseSource = {
      entry: 'folder',
      readProgram: async earlier => toBuiltProgram({ ...earlier!, ...settings, files }, steps)
    }
    const { descriptor, hints } = await draft(options, [source])
    const reads = (options.reads ?? []).flatMap(each => world.sourcesAt(each).needs)
    world.codes.set(files.any, { id, format: 0, folder: steps })
    world.sources.set(descriptor.version, {
      ...world.sourcesAt(1),
      folder: steps,
      needs: steps.map(each => each.id),
      reads
    })
    world.sign(first, descriptor)
    world.pass(thenMs)
    return hints.join('\n')
  }
  return { ...story, commands, publish }
}

const [a, b, c] = [
  { id: 1, name: '1-a', text: 'a' },
  { id: 2, name: '2-b', text: 'b' },
  { id: 10, name: '10-c', text: 'c' }
]
const [beta, all] = [{ channel: ['beta'] }, { channel: ['all'] }]

describe('a step', () => {
  it('runs once if the author releases it again after a revert on the current data', async () => {
    // A peer that is left alone does not upgrade, so the story needs a third one.
    const { had, asked, author, running } = await runStormSteps(3, [
      { does: 'leave', at: 1, thenMs },
      release({ migrates: true }),
      { does: 'revert', on: 'current', thenMs },
      { does: 'return', at: 1, thenMs },
      release({ edit: 'again' })
    ])
    expect([running(), had(), asked()]).toEqual([[4, 4, 4], [[1], [1], [1]], []])
    expect(author.hints.filter(each => each.includes('runs the step 1-step'))).toHaveLength(1)
  })

  it('is announced by a peer whose data keeps it after a revert, so the next plan says where it runs', async () => {
    const { world, take, publish, commands } = await withFolders(['stable', 'stable', 'stable'])
    const away = world.peers[1]!
    await take({ does: 'leave', at: 1, thenMs })
    await publish([a])
    await take({ does: 'revert', on: 'current', thenMs }, { does: 'return', at: 1, thenMs })
    expect(world.status(away).peers[0]?.extraSteps).toEqual(['1-a'])
    const plan = await publish([{ ...a, text: 'mended' }])
    expect(plan).toContain(
      `At ${formatShortPeerIds([0, 2].map(at => world.peers[at]!.id))}, the step 1-a has already run on the data`
    )
    expect(plan).toContain(`At ${formatShortPeerIds([away.id])}, this release runs the step 1-a`)
    expect(commands).toEqual([['1-a of 2'], ['1-a of 4'], ['1-a of 2']])
  })

  it('of the other channel runs with the files of the release that joins a beta and a fix', async () => {
    const { publish, commands } = await withFolders(['stable', 'beta'])
    await publish([a], beta)
    await publish([b], {}, { migrations: './steps/' })
    await publish([a, b, c], all)
    expect(commands).toEqual([
      ['2-b of 3', '1-a of 4', '10-c of 4'],
      ['1-a of 2', '2-b of 4', '10-c of 4']
    ])
  })

  it('of a beta raises a question if a release for all channels lacks it, or has it under a second name', async () => {
    const { publish, commands, running } = await withFolders(['stable', 'beta'])
    await publish([a], beta)
    await expect(publish([], all)).rejects.toMatchObject({ options: ['--reads', '2'] })
    await publish([], { ...all, reads: [2] })
    const renamed = [{ ...a, name: '0-a' }]
    await expect(publish(renamed, all)).rejects.toMatchObject({ options: ['--had', '0-a=1-a'] })
    await publish(renamed, { ...all, had: { '0-a': '1-a' } })
    expect([running(), commands]).toEqual([
      [4, 4],
      [['0-a of 4'], ['1-a of 2']]
    ])
  })

  it('never runs if the author says that all data has had it', async () => {
    const { world, first, publish, commands } = await withFolders(['stable'])
    world.machineOf(first).data = { version: 1, had: [a.id], old: {} }
    await publish([a], { had: { '1-a': '1' } })
    await publish([a, b])
    expect(commands).toEqual([['2-b of 3']])
  })

  it('is mended under its name after it has failed in a promotion, and runs only where it is missing', async () => {
    const { had, asked, author, running } = await runStormSteps(
      ['stable', 'beta'],
      [
        release({ channel: 'beta', migrates: true, flaw: 'step', flawAt: 0 }),
        promote,
        release({ channel: 'all', edit: 'mend' })
      ]
    )
    expect([running(), had(), asked()]).toEqual([[4, 4], [[1], [1]], []])
    expect(author.hints.join()).toContain('the step 1-step has already run')
  })

  it('runs once on a backup that is restored after a repair, and not on the data of a newcomer', async () => {
    const { had, running } = await runStormSteps(
      ['stable'],
      [
        release({ migrates: true }),
        { does: 'halt' },
        release({}),
        { does: 'restore backup', thenMs },
        { does: 'newcomer', thenMs }
      ]
    )
    expect([running(), had()]).toEqual([
      [3, 3],
      [[1], [1]]
    ])
  })

  it('is no obstacle to a later release while a revert to the snapshot waits for its approval', async () => {
    const { world, author, first, take, had, running } = await runStormSteps(
      ['stable'],
      [release({ migrates: true }), { does: 'revert', on: 'snapshot' }, release({})]
    )
    expect([...author.hints, ...world.status(first).problems].join()).not.toContain('does not read')
    await take({ does: 'peer approve', back: 1, thenMs })
    expect([running(), had()]).toEqual([[4], [[]]])
  })

  it('is undone by a revert to the snapshot, although an update of Instar has followed it', async () => {
    const { take, had, running } = await runStormSteps(1, [release({ migrates: true }), { does: 'update', thenMs }])
    expect(running()).toEqual([3])
    await take({ does: 'revert', on: 'snapshot', thenMs }, { does: 'peer approve', thenMs })
    expect([running(), had()]).toEqual([[4], [[]]])
  })

  it('does not run again under a new name', async () => {
    const { running, asked } = await runStormSteps(
      ['stable'],
      [release({ migrates: true }), release({ edit: 'rename' })]
    )
    expect([running(), asked()]).toEqual([[3], ['--had 1-renamed-2=1-step']])
  })

  it('keeps a peer from code that does not read it, and the plan names that peer', async () => {
    const { world, first, draft, take, running } = await runStormSteps(
      ['stable'],
      [release({ migrates: true }), { does: 'halt' }, release({ edit: 'drop' })]
    )
    const { descriptor } = await draft({}, [{ ...unchangedFolderSource, from: 3 }])
    // The drafting would inherit the accepted step.
    world.sign(first, { ...descriptor, steps: descriptor.steps!.map(each => ({ ...each, accepted: [] })) })
    expect(predictMigrationStepsPerMember(world.log, world.status(first))[0]?.plan.obstacle).toContain(
      'does not read the step 1-step'
    )
    await take({ does: 'return', thenMs })
    expect(world.status(first).problems.join()).toContain('does not read the step 1-step')
    expect(running()).toEqual([3])
  })
})

it('runs --on-upgrade at a revert only if the peer has skipped that code', async () => {
  const { take, publish, commands, running } = await withFolders(['stable', 'stable'])
  await take({ does: 'ask', at: 1 })
  await publish([], {}, { onUpgrade: ['./tool'] })
  await publish([])
  await take({ does: 'revert', on: 'current', thenMs }, { does: 'peer approve', at: 1, thenMs })
  expect([running(), commands]).toEqual([
    [4, 4],
    [['./tool of 2', './tool of 3'], ['./tool of 4']]
  ])
})

describe('a step whose file is gone', () => {
  const betas = [{ migrates: true }, { edit: 'mend' } as const, { edit: 'delete' } as const].map(each =>
    release({ ...each, channel: 'beta' }, thenMs)
  )

  it('comes from the last release that has it, whose files the clean-up keeps', async () => {
    const { world, author, first, take, had } = await runStormSteps(['stable', 'beta'], betas)
    const { bundles } = previewCleanUp(stateOf(first), first.now).bundles
    const kept = world.log.filter(
      each => bundles === 'all' || bundles.has(each.descriptor.classes[0]!.program!.files['any']!)
    )
    expect(kept.map(each => each.version)).toEqual([1, 3, 4])
    await take(promote)
    expect(author.hints.join()).toContain('runs the step 1-step with the files of version 3')
    expect(had()).toEqual([[1], [1]])
  })

  it('lets the peer wait while each release that has it is halted', async () => {
    const { world, author, first, take, running } = await runStormSteps(
      ['stable', 'beta'],
      [...betas, { does: 'halt', back: 1 }, { does: 'halt', back: 2 }, promote]
    )
    expect(author.hints.join()).toContain('will WAIT, because the data lacks the step 1-step')
    expect(world.status(first).problems.join()).toContain('the data lacks the step 1-step')
    expect(running()).toEqual([1, 4])
    await take({ does: 'resume', back: 2, thenMs })
    expect(running()).toEqual([5, 4])
  })

  it('is still needed by a repair that supersedes each release that has it', async () => {
    const { author, first, take, running } = await runStormSteps(
      ['stable', 'stable'],
      [{ does: 'leave', at: 1, thenMs }, release({ migrates: true }), release({ edit: 'delete' })]
    )
    await author.release(first, {}, { supersedes: 2 })
    await take({ does: 'return', at: 1, thenMs })
    expect(author.hints.join()).toContain('will WAIT, because the data lacks the step 1-step')
    await author.release(first, {}, { supersedes: 4, hasAllFiles: true })
    await take({ does: 'return', thenMs })
    expect(running()).toEqual([5, 5])
  })
})

describe('a migration of Instar 0.3.0', () => {
  /** The id of the migration, which the author's own releases do not reach. */
  const id = 100

  /** Publishes version 2 with `--migrate`. `publish` adds a further version with its files. */
  async function migrated(channel: string) {
    const story = await runStormSteps(['stable', channel], [])
    const { world, first, draft } = story
    const { descriptor: plain } = await draft({})
    const files = { any: sha256Hex('files of 0.3.0') }
    const program = { ...plain.classes[0]!.program!, files }
    world.codes.set(files.any, { id: 0, format: 0, converts: [id] })
    const publish = (fields: Partial<Descriptor>, ...upgrades: Array<Partial<ClassUpgrade>>): void => {
      const [version, previous] = [world.log.length + 1, world.log.at(-1)!.chainId]
      const classes = upgrades.map(each => ({ ...plain.classes[0]!, program, transform: 'whole' as const, ...each }))
      world.sources.set(version, { ...world.sourcesAt(1), needs: [id] })
      world.sign(first, withMinimumInstarVersion({ ...plain, version, previous, classes, ...fields }))
      world.pass(thenMs)
    }
    publish(channel === 'stable' ? {} : { channels: { [channel]: 1 } }, {
      program: { ...program, migrate: ['./migrate'] }
    })
    const isFor030 = () => satisfiesInstarRequirement(world.log.at(-1)!.descriptor.runtime, '0.3.0')
    return { ...story, publish, isFor030, records: () => world.peers.map(each => world.status(each).steps) }
  }

  it('counts as a step, and a plain release after it needs no newer Instar', async () => {
    const { take, records, running, asked, isFor030 } = await migrated('stable')
    await take(release({}))
    expect([running(), records(), asked(), isFor030()]).toEqual([[3, 3], [['version 2'], ['version 2']], [], true])
  })

  it('lets the first release with steps ask which files the data has had', async () => {
    const { world, take, records, asked } = await migrated('beta')
    world.sources.set(2, { ...world.sourcesAt(2), folder: [{ id, name: '0-old', text: '' }] })
    await take(release({ channel: 'all', migrates: true }))
    expect(asked()).toEqual(['--had <file-of-2>=2'])
    expect(records()).toEqual([
      ['1-step', 'version 2'],
      ['1-step', 'version 2']
    ])
  })

  it('runs in the promotion of its beta', async () => {
    const { take, had, asked } = await migrated('beta')
    await take(promote)
    expect([had(), asked()]).toEqual([[[id], [id]], []])
  })

  it('does not run again after a promotion of Instar 0.3.0 has included it', async () => {
    const { publish, take, had } = await migrated('beta')
    publish({ channels: { stable: 1 }, includes: [2] }, { transform: 'none' }, { from: 1, migrations: [2] })
    await take(release({ channel: 'all', migrates: true }))
    expect(had()).toEqual([
      [id, 1],
      [id, 1]
    ])
  })

  it('stays in the record after a revert on the current data', async () => {
    const { take, records, isFor030 } = await migrated('stable')
    await take({ does: 'revert', on: 'current', thenMs })
    expect(isFor030()).toBe(true)
    await take(
      { does: 'restore backup', at: 1, thenMs },
      { does: 'crash', thenMs },
      { does: 'crash', thenMs },
      release({ migrates: true })
    )
    expect(records()).toEqual([['1-step', 'version 2'], ['1-step']])
  })
})

describe('a transform', () => {
  const oldLine = [release({ channel: 'v1' }), release({ migrates: true })]

  it('is refused in a beta', async () => {
    const { asked } = await runStormSteps(['beta'], [release({ channel: 'beta', migrates: true }, 0)], false)
    expect(asked().at(-1)).toContain('add stable to --channel')
  })

  it('lets a repair ask for the state that lacks it', async () => {
    const { asked, had } = await runStormSteps(
      ['stable'],
      [release({ migrates: true, flaw: 'start' }), release({})],
      false
    )
    expect([asked(), had()]).toEqual([['--from 1=<module>'], [[1]]])
  })

  it('lets a release for all channels ask for the line that lacks it', async () => {
    const { asked, had } = await runStormSteps(['stable', 'v1'], [...oldLine, release({ channel: 'all' })], false)
    expect([asked(), had()]).toEqual([['--from 2=<module>'], [[2], [2]]])
  })

  it('lets a promotion ask before it leaves the transform out', async () => {
    const { author } = await runStormSteps(
      ['stable', 'v1'],
      [...oldLine, { does: 'promote', from: 'stable', to: 'v1' }],
      false
    )
    expect(author.refusals[0]?.message).toContain('would leave that out at peers with version 2')
  })
})

it('ends an inconclusive trial with a later release, if the peer skips the repair between them', async () => {
  const bad = { flawAt: 1, migrates: true, schedule: 'eager' } as const
  const { world, author, first, take, running } = await runStormSteps(
    ['stable', 'stable', 'stable', 'stable', 'stable'],
    [{ does: 'return', thenMs: 60_000 }, release({ ...bad, flaw: 'refusals' })]
  )
  await author.release(first, { ...bad, flaw: 'start' }, { supersedes: 2 })
  await take(release({ schedule: 'eager' }), { does: 'resume', back: 1, thenMs: 1_800_000 })
  expect(world.log.map(each => each.descriptor.supersedes)).toEqual([[], [], [2], []])
  expect(world.peers[1]!.state.versions.get(3)?.skippedFor).toBe(4)
  expect(running()).toEqual([4, 4, 4, 4, 4])
})

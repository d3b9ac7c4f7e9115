import type { Program } from '@instar/formats'
import { describe, expect, it, vi } from 'vitest'
import { draftRelease, type ReleaseChoices, type ReleaseSource } from '../../src/draft/draft-release.js'
import type { BuiltProgram } from '../../src/draft/inputs.js'
import { listProgramSettingChanges } from '../../src/draft/program-settings.js'
import {
  beta,
  betaPeerAt,
  classModule,
  confirmationError,
  containing,
  contractWith,
  createPlannerContext,
  createProgram,
  direct,
  failedAt,
  firstVersion,
  inBeta,
  listUpgrades,
  patch,
  peerAt,
  programModule,
  programRelease,
  releaseSettings,
  silent,
  stable,
  type StatusOptions,
  stepFiles,
  transform,
  twin,
  update,
  upgradeModule,
  type VersionSpec,
  withSteps
} from '../builders.js'

type Options = Partial<ReleaseChoices> & StatusOptions

const release = (versions: VersionSpec[], sources: ReleaseSource[], options: Options = {}) =>
  draftRelease(sources, { ...releaseSettings, ...options }, createPlannerContext(versions, options))

const listSettings = async (versions: VersionSpec[], source: ReleaseSource, peers: NonNullable<Options['peers']>) =>
  listProgramSettingChanges(
    await release(versions, [source], { peers }),
    createPlannerContext(versions, { peers }).status
  )

const moduleSource = (module = classModule(), from?: number): ReleaseSource => ({
  entry: module.source,
  from,
  readModule: async () => module
})

/** A folder that changes these settings, and inherits all others. */
const folderSource = (settings?: Partial<Program>, more?: Partial<BuiltProgram>): ReleaseSource => ({
  entry: './shop',
  readProgram: async earlier => ({
    program: createProgram('new', { ...earlier, ...settings }),
    bundles: [],
    hints: [],
    ...more
  })
})

const stepsSource = (...names: string[]) => folderSource({ migrations: 'steps' }, { steps: stepFiles(...names) })
const toAll = { channel: ['all'] }
const image = { digest: `sha256:${'0'.repeat(64)}` }

describe('a repair', () => {
  it('supersedes a failed patch, for the peers of both versions', async () => {
    const draft = await release([firstVersion, patch], [moduleSource()], { peers: [failedAt(2), peerAt(2)] })
    expect(listUpgrades(draft)).toEqual(['2 new.mjs', '1 new.mjs'])
    expect(draft.hints).toEqual(['Version 2 failed at peer …ada: it crashed. This release supersedes it.'])
  })

  it('is required if the release would wait behind a failed version', async () => {
    await expect(
      release([firstVersion, patch], [moduleSource()], { peers: [failedAt(2)], supersedes: 'none' })
    ).rejects.toMatchObject(confirmationError('would wait behind it', '--supersedes 2'))
  })

  it('asks before it leaves out the transform of the bad version', async () => {
    const repair = (options?: Options, from?: number) =>
      release([firstVersion, transform], [moduleSource(classModule(), from)], { halted: [2], ...options })
    await expect(repair()).rejects.toMatchObject(
      confirmationError('Version 2 converts the data, but this release would leave that out', '--from 1=<module>')
    )
    expect(listUpgrades(await repair({ reads: [1] }))).toEqual(['1 new.mjs'])
    expect(listUpgrades(await repair({}, 1))).toEqual(['1 new.mjs'])
  })

  it('can have a second module for the peers that lack the new contract', async () => {
    const sources = [
      moduleSource(classModule('new', { contract: contractWith('b') })),
      moduleSource(upgradeModule('a', 'b'), 1)
    ]
    const draft = await release([firstVersion, direct('b')], sources, { supersedes: 2 })
    expect(listUpgrades(draft)).toEqual(['2 new.mjs', '1 a-to-b.mjs'])
    expect(draft.descriptor.classes).toMatchObject([
      { compatible: true, transform: 'none' },
      { compatible: false, transform: 'whole' }
    ])
  })

  it('cannot give a transform to a further version with --reads', async () => {
    const repair = (version: number) =>
      release([firstVersion, { compatible: false }], [moduleSource(upgradeModule('a', 'a'))], {
        supersedes: 2,
        reads: [version]
      })
    await expect(repair(2)).rejects.toThrow(
      'a-to-a.ts has a transform, and --reads does not say whether it runs on the data of version 2'
    )
    expect(listUpgrades(await repair(1))).toEqual(['1 a-to-a.mjs'])
  })

  it('can be the old code, with a module that converts the state back', async () => {
    const sources = [moduleSource(classModule('v1')), moduleSource(upgradeModule('a', 'a'), 2)]
    const draft = await release([firstVersion, transform, transform], sources, { reverted: [2, 3], reads: [3] })
    expect(listUpgrades(draft)).toEqual(['3 v1.mjs', '2 a-to-a.mjs', '1 v1.mjs'])
  })

  it('asks all its questions at once, and the offered options answer them', async () => {
    const repair = (options?: Options) =>
      release([programRelease, withSteps('1-a')], [stepsSource('2-a')], {
        supersedes: 2,
        peers: [peerAt(2)],
        ...options
      })
    await expect(repair()).rejects.toMatchObject(
      confirmationError('read the data of version 2?', '--reads 2 --had 2-a=1-a')
    )
    const draft = await repair({ reads: [2], had: { '2-a': '1-a' } })
    expect(listUpgrades(draft)).toEqual(['2 v2.mjs', '1 v2.mjs'])
    expect(draft.descriptor.steps).toMatchObject([{ had: { '2-a': '1-a' } }])
  })

  it('needs a step that the bad release had deleted, unless --from names its base', async () => {
    const repair = (options: Options) =>
      release([programRelease, withSteps('1-a'), { steps: { gone: ['1-a'] } }], [folderSource()], options)
    expect((await repair({ supersedes: 2 })).descriptor.steps).toMatchObject([{ gone: ['1-a'] }])
    expect((await repair({ from: [{ version: 1 }] })).descriptor.steps).toBeUndefined()
  })
})

describe('a release with channels', () => {
  it('gives each channel the steps of the other', async () => {
    const versions = [programRelease, beta(1, withSteps('1-a')), stable(1, withSteps('2-b'))]
    const { hints } = await release(versions, [stepsSource('1-a', '2-b', '10-c')], {
      ...toAll,
      peers: [peerAt(3), betaPeerAt(2)]
    })
    expect(hints).toContain('At …ada, this release runs the steps 1-a, 10-c.')
    expect(hints).toContain('At …ben, this release runs the steps 2-b, 10-c.')
  })

  it('asks once for the base of new channels, unless --from names it', async () => {
    const start = (options?: Options) =>
      release([firstVersion, patch], [moduleSource()], { channel: ['v1', 'v2'], peers: [peerAt(1)], ...options })
    await expect(start()).rejects.toMatchObject({ questions: [{ answer: { from: [{ version: 2 }] } }] })
    expect((await start({ from: [{ version: 1 }] })).descriptor.channels).toEqual({ v1: 1, v2: 1 })
  })

  it('lets the peers of another channel change over, unless --from leaves them', async () => {
    const versions = [firstVersion, beta(1), { channels: { v1: 1 } }]
    expect(listUpgrades(await release(versions, [moduleSource()], { from: [{ version: 2, entry: 'none' }] }))).toEqual([
      '3 new.mjs',
      '1 new.mjs'
    ])
  })

  it('brings no transform to a beta', async () => {
    await expect(
      release([firstVersion], [moduleSource(upgradeModule('a', 'a'))], { channel: ['beta'] })
    ).rejects.toThrow('add stable to --channel')
  })
})

describe('a folder', () => {
  const running = (word: string): VersionSpec => ({ program: { run: [word] } })

  it.each<[string, VersionSpec[], Options, string]>([
    ['a halted version', [running('two')], { halted: [2] }, 'two'],
    ['no reverted version', [running('two'), update()], { reverted: [2] }, 'one'],
    ['no other channel', [beta(1, running('two'))], {}, 'one'],
    ['the base of a new channel', [running('two')], { channel: ['beta'] }, 'two'],
    ['an included version', [beta(1, running('two'))], { from: [{ version: 2 }] }, 'two'],
    [
      'the channel that has changed its settings',
      [running('two'), beta(2, running('three')), stable(2)],
      toAll,
      'three'
    ],
    [
      'the newer of two channels that have changed them',
      [beta(1, running('two')), stable(1, running('three'))],
      toAll,
      'three'
    ]
  ])('inherits from %s', async (_, later, options, word) => {
    const { descriptor } = await release([running('one'), ...later], [folderSource()], options)
    expect(descriptor.classes[0]?.program).toEqual(createProgram('new', { run: [word] }))
  })

  it.each<[string, VersionSpec[], Options]>([
    ['./shop is not a module, but the network has no program', [firstVersion], {}],
    ['the network has several programs', [programRelease, { ...programRelease, newClass: 'Mail' }], {}],
    [
      './shop would get the contract of version 2, but version 1 has another one',
      [programRelease, { contract: 'b' }],
      { halted: [2] }
    ]
  ])('is refused: %s', async (message, versions, options) => {
    await expect(release(versions, [folderSource()], options)).rejects.toThrow(message)
  })

  it('can repair a new contract beside a module for the old one', async () => {
    const upgrade = { ...programModule(), ...upgradeModule('a', 'b', { state: 'directory', transform: 'none' }) }
    const draft = await release([programRelease, { contract: 'b' }], [folderSource(), moduleSource(upgrade, 1)], {
      halted: [2]
    })
    expect(listUpgrades(draft)).toEqual(['2 v2.mjs', '1 a-to-b.mjs'])
  })

  it('is read once for all rounds of questions', async () => {
    const readProgram = vi.fn(async () => ({
      ...programModule().builtProgram!,
      steps: stepFiles('1-a'),
      shipped: ['1-a']
    }))
    await expect(release([programRelease], [{ entry: './shop', readProgram }])).rejects.toMatchObject(
      confirmationError('Have they already run on all data?', '--had 1-a=1')
    )
    expect(readProgram).toHaveBeenCalledOnce()
  })
})

describe('a volume', () => {
  const volumes = (...names: string[]) => ({
    volumes: Object.fromEntries(names.map(name => [name, { kind: 'folder' } as const]))
  })

  it('that may be renamed raises one question for all source versions', async () => {
    const text =
      'This release drops the volume a, b, and adds c, d. Are these different, so that the new volume starts EMPTY? If it is the same volume, keep its old name.'
    await expect(
      release([{ program: volumes('a', 'b') }, programRelease], [folderSource(volumes('c', 'd'))], {
        supersedes: 2,
        reads: [2]
      })
    ).rejects.toMatchObject({
      questions: [{ text, answer: { had: { c: 'none', d: 'none' } } }]
    })
  })

  it('of a compose file can get its old name there', async () => {
    const mounting = (volume: string) => ({
      ...volumes('a'),
      name: 'web',
      image: { ...image, mounts: { '/srv': { volume } } }
    })
    await expect(release([{ program: mounting('a') }], [folderSource(mounting('data'))])).rejects.toMatchObject({
      questions: [{ text: containing('with `name: a` in the compose file'), answer: { had: { data: 'none' } } }]
    })
  })

  it('raises a question if a mount moves to another folder inside it', async () => {
    const mounting = (subpath: string) => ({
      ...volumes('a'),
      name: 'web',
      image: { ...image, container: {}, mounts: { '/srv': { volume: 'a', subpath } } }
    })
    const moveTo = (subpath: string, options: Options = {}) =>
      release([{ program: mounting('x') }], [folderSource(mounting(subpath))], options)
    await expect(moveTo('y')).rejects.toMatchObject(
      confirmationError('mounts a/y instead of a/x at web:/srv', '--had a=none')
    )
    for (const draft of [await moveTo('x'), await moveTo('y', { had: { a: 'none' } })])
      expect(draft.descriptor.runtime).toBe('>=0.5.0')
  })

  it.each<[string, string[], Options, string[]]>([
    ['added', ['a', 'b'], {}, ['start EMPTY']],
    ['dropped', [], {}, ['no longer sees']],
    ['replaced with --had b=none', ['b'], { had: { b: 'none' } }, ['no longer sees', 'start EMPTY']]
  ])('that is %s only causes a warning', async (_, names, options, warnings) => {
    expect((await release([{ program: volumes('a') }], [folderSource(volumes(...names))], options)).hints).toEqual(
      warnings.map(containing)
    )
  })
})

describe('the plan', () => {
  const resumed = failedAt(2, { isExcused: true })

  it.each<[string, VersionSpec, StatusOptions['peers'] & {}, string[]]>([
    [
      'names the peers that cannot skip a resumed version',
      transform,
      [resumed, resumed, peerAt(1), inBeta(resumed)],
      ['Version 2 has not passed at 2 peers (…ada, …ben), and this release waits behind it there']
    ],
    [
      'names a peer at which a resumed version is inconclusive',
      patch,
      [failedAt(2, { phase: 'waiting', doubt: 'slow', isExcused: true }), peerAt(2)],
      ['add --supersedes 2']
    ],
    ['names no peer that can skip a resumed version', patch, [resumed, peerAt(2)], []]
  ])('%s', async (_, second, peers, hints) => {
    expect((await release([firstVersion, second], [moduleSource()], { peers })).hints).toEqual(hints.map(containing))
  })

  it.each<[Partial<Program>, Partial<Program>, string]>([
    [{}, { run: ['shop', '-v'] }, '~ setting run: ["shop"] becomes ["shop","-v"]'],
    [{ env: { A: '1', B: '2' } }, { env: { B: '2' } }, '- setting env.A: "1"'],
    [{ image }, { image: { ...image, uid: 7 } }, '+ setting image.uid: 7'],
    [{}, { processes: { cron: { run: ['cron'] } } }, '+ setting processes.cron.run: ["cron"]'],
    [{}, { settled: '/b' }, '+ setting settled: "/b", from the next upgrade on'],
    [{ settled: '/a' }, { settled: '/b' }, '~ setting settled: "/a" becomes "/b", from the next upgrade on']
  ])('lists a setting that differs from the live peers of the channel: $2', async (program, settings, line) => {
    const peers = [peerAt(1), peerAt(1), silent(peerAt(1)), betaPeerAt(1)]
    expect(await listSettings([{ program }], folderSource(settings), peers)).toEqual([
      { className: 'Shop', from: 1, lines: [line] }
    ])
  })

  it('lists no setting of a program that the release leaves alone', async () => {
    const versions = [{ classes: [programRelease, { ...programRelease, newClass: 'Mail' }] }]
    const source = moduleSource(programModule('new', { ready: '/' }))
    expect(await listSettings(versions, source, [peerAt(1, { class: 'Mail' })])).toEqual([])
  })

  it('lists an inherited setting for the peers that lack it', async () => {
    expect(
      await listSettings([programRelease, { durability: 'disk' }], folderSource(), [peerAt(2), peerAt(1)])
    ).toEqual([{ className: 'Shop', from: 1, lines: ['~ setting durability: "os" becomes "disk"'] }])
  })

  it("records the commit, and warns if the author's branch lacks that of the running version", async () => {
    const [running, own] = ['ab'.repeat(20), 'cd'.repeat(20)]
    const versions = [{ notes: `Source-Commit: ${running}` }]
    const releaseFrom = (isMerged: boolean | undefined) =>
      release(versions, [moduleSource()], { git: { commit: own, isClean: false, contains: async () => isMerged } })
    expect(await releaseFrom(false)).toMatchObject({
      descriptor: { notes: `Source-Commit: ${own} dirty` },
      hints: [containing('run git merge abababababab')]
    })
    for (const isMerged of [true, undefined]) expect((await releaseFrom(isMerged)).hints).toEqual([])
  })
})

describe('a derived upgrade', () => {
  const derived = (facts?: Parameters<typeof upgradeModule>[2]) => [
    moduleSource(upgradeModule('b', 'c', { future: 'direct', past: 'direct', uses: ['derivation'], ...facts }))
  ]
  const serving = (lowest: number) => ({ peers: [peerAt(2, { served: [lowest, 2] })] })

  it('asks before it ends a version that a twin serves', async () => {
    await expect(release([firstVersion, twin('b')], derived(), serving(1))).rejects.toMatchObject(
      confirmationError('wait until they are retired, or write this upgrade as a twin', '--ends 1')
    )
  })

  it.each<[string, VersionSpec, Options]>([
    ['the author accepts the end', twin('b'), { ...serving(1), ends: 1 }],
    ['the twin is retired', twin('b'), serving(2)],
    ['the earlier upgrade is direct', direct('b'), serving(1)]
  ])('asks nothing, and needs Instar 0.5.0, if %s', async (_, earlier, options) => {
    expect((await release([firstVersion, earlier], derived(), options)).descriptor.runtime).toBe('>=0.5.0')
  })

  it('warns of the queued calls that an old peer can disallow', async () => {
    const { hints } = await release(
      [firstVersion, direct('b')],
      derived({ refusable: ['save', 'receive'], queued: ['receive', 'get'] })
    )
    expect(hints).toEqual([containing('each call of receive that the old contract cannot express')])
  })
})

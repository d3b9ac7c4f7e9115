import { describe, expect, it } from 'vitest'
import {
  draftRevert,
  findRevertTarget,
  listChannelsToRevert,
  type RevertDataChoice
} from '../../src/draft/draft-revert.js'
import {
  beta,
  betaPeerAt,
  containing,
  createLog,
  createPlannerContext,
  createProgram,
  failedAt,
  firstVersion,
  listUpgrades,
  onTrial,
  patch,
  peerAt,
  programRelease,
  releaseSettings,
  shopAndMail,
  silent,
  stable,
  transform,
  twin,
  update,
  withSteps,
  type StatusOptions,
  type VersionSpec
} from '../builders.js'

type Options = StatusOptions & { on?: RevertDataChoice; channel?: string }

/** Reverts the newest version. By default, one peer has committed it. */
async function revert(versions: VersionSpec[], { on, channel, ...situation }: Options = {}) {
  const knowledge = createPlannerContext(versions, { peers: [peerAt(versions.length)], ...situation })
  return draftRevert(findRevertTarget(knowledge, on, channel), { ...releaseSettings, on }, knowledge)
}

async function draft(versions: VersionSpec[], options?: Options) {
  const result = await revert(versions, options)
  return result.outcome === 'publish' ? result.draft : expect.unreachable(`The outcome is ${result.outcome}.`)
}

const reversible: VersionSpec = { ...transform, back: 'transform', loses: 'the tags' }
const firstRevert: VersionSpec = { supersedes: [2], reverts: true, code: 'v1' }

it('reverts the newest release of the named channels, in all channels that have it', () => {
  const log = createLog(firstVersion, { channels: { stable: 1, v1: 1 } }, beta(2))
  expect(listChannelsToRevert(log)).toEqual(['beta'])
  expect(listChannelsToRevert(log, ['v1', 'v2'])).toEqual(['stable', 'v1'])
  expect(() => listChannelsToRevert(log, ['v2', 'v3'])).toThrow('the channel v2 or v3 has no release')
})

describe('a revert', () => {
  it.each<[string, VersionSpec[], StatusOptions, number]>([
    ['returns to the previous version', [firstVersion, patch, patch], {}, 2],
    ['does not take an update of Instar for the release', [firstVersion, patch, patch, update()], {}, 2],
    ['returns to the version before the first bad one', [firstVersion, patch, patch], { halted: [2] }, 1],
    ['keeps a resumed version', [firstVersion, patch, patch], { peers: [failedAt(2, { isExcused: true })] }, 2],
    ['stays in its channel', [firstVersion, beta(1), stable(1), beta(2)], {}, 1]
  ])('%s', (_, versions, situation, mainBase) => {
    expect(findRevertTarget(createPlannerContext(versions, situation), undefined)).toMatchObject({
      version: 3,
      channel: 'stable',
      place: { mainBase }
    })
  })

  it.each<[string, VersionSpec[], Options]>([
    ['version 1 is the first version', [firstVersion], {}],
    ['version 3 is already a revert', [programRelease, programRelease, firstRevert], { peers: [peerAt(2)] }],
    [
      'There is nothing to revert',
      [programRelease, programRelease, firstRevert],
      { on: 'snapshot', peers: [peerAt(3), betaPeerAt(2)] }
    ],
    ['--on current works only for a program', [firstVersion, transform], { on: 'current' }],
    ['whose contract has not changed', [programRelease, { contract: 'b' }], { on: 'current' }],
    [
      '--on snapshot works only for a program that is not replicated',
      [{ program: { replicated: true } }, programRelease],
      { on: 'snapshot' }
    ],
    ['was not released with --back none', [programRelease, { back: 'none' }], { on: 'snapshot' }]
  ])('is refused: %s', async (message, versions, options) => {
    await expect(revert(versions, options)).rejects.toThrow(message)
  })

  it.each([
    ['has not upgraded', peerAt(1)],
    ['is rolling back', onTrial(3, { phase: 'rollingBack' })],
    ['follows another channel', betaPeerAt(3)],
    ['runs a class that has not changed', peerAt(3, { class: 'Mail' })]
  ])('publishes nothing for a peer that %s', async (_, peer) => {
    expect(await revert([shopAndMail, patch, patch], { peers: [peer] })).toEqual({ outcome: 'done' })
  })

  it('does not rely on the halt for a peer that fell silent after it began to upgrade', async () => {
    const peer = { ...onTrial(3, { phase: 'preparing' }), running: 2, reachable: false }
    expect(await revert([shopAndMail, patch, patch], { peers: [peer] })).toMatchObject({ outcome: 'publish' })
  })

  it('publishes the previous code of the changed class as a patch', async () => {
    const drafted = await draft([shopAndMail, transform, patch])
    expect(listUpgrades(drafted)).toEqual(['3 v2.mjs', '2 v2.mjs'])
    expect(drafted).toMatchObject({
      descriptor: {
        title: 'Revert to version 2',
        reverts: true,
        supersedes: [3],
        classes: Array(2).fill({ transform: 'none', back: 'exact' })
      },
      hints: []
    })
  })

  it('uses a reverse transform even if the old version is retired', async () => {
    expect(await revert([firstVersion, reversible], { peers: [peerAt(2, { served: [2, 2] })] })).toMatchObject({
      outcome: 'publish'
    })
  })

  it.each<[string, VersionSpec[], Options]>([
    ['a reverse transform', [firstVersion, reversible], {}],
    ['a snapshot', [programRelease, programRelease], { on: 'snapshot' }]
  ])('uses %s after an update of Instar, and names the members that cannot', async (_, versions, options) => {
    const peers = [peerAt(3, { instar: '0.6.0' }), peerAt(3), peerAt(2)]
    const { descriptor, hints } = await draft([...versions, update()], { ...options, peers })
    expect(descriptor.withoutUpgradeFrom).toEqual([3, 2])
    expect(hints).toContainEqual(expect.stringMatching(/waits for an update at …ben\.$/))
  })

  it('is only for the channel of the bad release', async () => {
    expect(
      (await draft([firstVersion, beta(1)], { channel: 'beta', peers: [betaPeerAt(2)] })).descriptor.channels
    ).toEqual({
      beta: 1
    })
  })

  it.each([
    ['a reverse transform', reversible, 'the tags'],
    ['a twin', twin('b'), 'any data that only version 2 can store']
  ])('lets peers roll back by %s, and says what that loses', async (_, bad, loses) => {
    expect(
      await draft([firstVersion, bad, update()], { peers: [peerAt(2), peerAt(3, { instar: '0.6.0' })] })
    ).toMatchObject({
      descriptor: { withoutUpgradeFrom: [3, 2] },
      hints: [expect.stringContaining(`Peers that have committed version 2 roll back. A rollback loses ${loses}.`)]
    })
  })

  it.each<[string, VersionSpec[], Options, string, RegExp]>([
    [
      'a transform',
      [firstVersion, transform],
      {},
      'it has no reverse transform and no twin that is still served',
      /^Write an upgrade .* --from 2=<upgrade>/
    ],
    [
      'a retired twin',
      [firstVersion, twin('b')],
      { peers: [peerAt(2, { served: [2, 2] })] },
      'it has no reverse transform',
      /^Write an upgrade/
    ],
    [
      'a program',
      [programRelease, programRelease],
      {},
      'it has no reverse migration',
      /^instar revert --on current runs .*\. instar revert --on snapshot returns/
    ],
    [
      'a new contract of a program',
      [programRelease, { contract: 'b' }],
      {},
      'it has no reverse migration',
      /^instar revert --on snapshot [^.]*\.$/
    ],
    [
      'a twin that was retired before an update of Instar',
      [firstVersion, twin('b'), update()],
      { peers: [peerAt(3, { served: [2, 3] })] },
      'it has no reverse transform',
      /^Write an upgrade/
    ]
  ])('cannot pass %s, and says what the author can do', async (_, versions, options, cause, next) => {
    expect(await revert(versions, options)).toEqual({
      outcome: 'stays',
      peer: 'ada',
      error: containing(`Version 2 stays at 1 peer, such as …ada: its state may have another layout, and ${cause}`),
      next: expect.stringMatching(next) as unknown
    })
  })
})

describe('the revert of a program', () => {
  it('with --on current takes a snapshot, and reads the reverted steps without needing them', async () => {
    const drafted = await draft([programRelease, withSteps('1-a')], { on: 'current', reverted: [2] })
    expect(listUpgrades(drafted)).toEqual(['2 v1.mjs', '1 v1.mjs'])
    expect(drafted).toMatchObject({
      descriptor: {
        reverts: true,
        steps: [{ gone: [], accepted: ['1-a'] }],
        classes: Array(2).fill({ back: 'copy', program: createProgram('v1') })
      },
      hints: ['This revert runs the old release on the current data, which it may refuse or misread.']
    })
  })

  it.each<VersionSpec>([programRelease, reversible, { back: 'exact' }])(
    'with --on snapshot has no upgrade from the bad version %j',
    async bad => {
      expect(await draft([programRelease, bad], { on: 'snapshot' })).toMatchObject({
        descriptor: { reverts: 'snapshot', withoutUpgradeFrom: [2], classes: [{ from: 1, back: 'exact' }] },
        hints: [
          containing('sets all newer writes aside, at each peer whose operator approves with instar peer approve 3.')
        ]
      })
    }
  )

  it.each<[string, VersionSpec[], Options, string[]]>([
    [
      'can be tried again on the other data',
      [programRelease, programRelease, firstRevert],
      { on: 'snapshot', peers: [peerAt(2), peerAt(3)] },
      ['3 v1.mjs', '1 v1.mjs']
    ],
    [
      'passes an update of Instar on the current data',
      [programRelease, programRelease, update()],
      { on: 'current' },
      ['3 v1.mjs', '2 v1.mjs', '1 v1.mjs']
    ],
    [
      'ignores earlier updates of Instar, and those of silent peers',
      [programRelease, update(), programRelease, update()],
      { on: 'snapshot', peers: [peerAt(2), peerAt(3), silent(peerAt(4))] },
      ['2 v1.mjs']
    ]
  ])('%s', async (_, versions, options, upgrades) => {
    expect(listUpgrades(await draft(versions, options))).toEqual(upgrades)
  })
})

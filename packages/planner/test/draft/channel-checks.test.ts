import { describe, expect, it } from 'vitest'
import {
  assertReleaseNotBlocked,
  canUseStateWithoutTransform,
  checkUpgradePaths,
  hasSameContracts,
  inferExtraVersionsToUpgradeFrom,
  listAuthorQuestionsAboutBadVersions,
  listAuthorQuestionsAboutBaseVersion
} from '../../src/draft/channel-checks.js'
import type { SourceVersionOptions } from '../../src/draft/inputs.js'
import { computeReleaseAncestry } from '../../src/draft/release-position.js'
import {
  beta,
  betaPeerAt,
  containing,
  createLog,
  createPlannerContext,
  createStatus,
  direct,
  failedAt,
  firstVersion,
  onTrial,
  patch,
  peerAt,
  programRelease,
  shopAndMail,
  silent,
  stable,
  transform,
  update,
  type StatusOptions,
  type VersionSpec
} from '../builders.js'

type Bases = Record<string, number>

function placing(versions: VersionSpec[], bases: Bases, situation?: StatusOptions) {
  const { log, status } = createPlannerContext(versions, situation)
  return [log, computeReleaseAncestry(log, bases), status] as const
}

/** A repair that has no upgrade from the version that it supersedes. */
const repair = { supersedes: [2], withoutUpgradeFrom: [2] }

it('compares the contracts of all classes, in any order', () => {
  const log = createLog(shopAndMail, patch, direct('b'), { newClass: 'Bank' })
  expect([2, 3, 4].map(each => hasSameContracts(log, each - 1, each))).toEqual([true, false, false])
})

it.each<[string, boolean, VersionSpec[]]>([
  ['a patch of a class', true, [firstVersion, beta(1), stable(1)]],
  ['a version with a transform that the code lacks', false, [firstVersion, beta(1, transform), stable(1)]],
  ['a version that lacks a transform of the code', false, [firstVersion, beta(1), stable(1, transform)]],
  ['another release of a program', false, [{ classes: [programRelease, { newClass: 'Mail' }] }, beta(1), stable(1)]],
  ['the same release of a program', true, [programRelease, beta(1), stable(1, { code: 'v2' })]],
  ['an earlier release of a program', true, [programRelease, programRelease, programRelease]]
])('code can take over the state of %s: %s', (_, can, versions) => {
  expect(canUseStateWithoutTransform(createLog(...versions), [3], 2)).toBe(can)
})

describe('a release also upgrades from', () => {
  it.each<[string, VersionSpec[], Bases, StatusOptions, number[]]>([
    ['no further version without channels', [firstVersion, patch], { stable: 2 }, { peers: [peerAt(1)] }, []],
    [
      'the newest version of another channel',
      [firstVersion, beta(1), beta(2)],
      { stable: 1 },
      { peers: [betaPeerAt(2)] },
      [3]
    ],
    [
      'the known version of a peer that has changed over',
      [firstVersion, beta(1), beta(2)],
      { stable: 1 },
      { peers: [peerAt(2), peerAt(4)] },
      [2, 3]
    ],
    [
      'the version to which such a peer can roll back',
      [firstVersion, beta(1), beta(2)],
      { stable: 1 },
      { peers: [onTrial(3)] },
      [2, 3]
    ],
    [
      'no version that has an upgrade path',
      [firstVersion, beta(1), beta(2)],
      { beta: 3 },
      { peers: [betaPeerAt(2)] },
      []
    ],
    ['no version on the path from which a channel starts', [firstVersion, beta(1), beta(2)], { v1: 3 }, {}, []],
    ['no version with another layout', [programRelease, beta(1)], { stable: 1 }, {}, []],
    ['no version with another contract', [firstVersion, beta(1), stable(1, { contract: 'b' })], { stable: 3 }, {}, []],
    [
      'an update of Instar that follows its base',
      [firstVersion, update(), patch, update(), transform],
      { v1: 1 },
      {},
      [2]
    ]
  ])('%s', (_, versions, bases, situation, further) => {
    expect(inferExtraVersionsToUpgradeFrom(...placing(versions, bases, situation))).toEqual(further)
  })
})

describe('a release for another channel', () => {
  const movedOn = [firstVersion, beta(1), stable(1, transform)]

  it.each<[string, VersionSpec[], number, StatusOptions, number, number]>([
    [
      'This is the first release of the channel beta, and peer …ben still has version 1',
      [firstVersion, patch],
      2,
      { peers: [peerAt(2), betaPeerAt(1)] },
      2,
      1
    ],
    ['Version 3 is halted: too slow', [firstVersion, patch, patch], 3, { halted: [3] }, 2, 3],
    ['The channel stable has had further changes since version 2 of the channel beta', movedOn, 2, {}, 3, 2],
    [
      'The channel stable has had further changes since version 3 of the channel beta',
      [programRelease, programRelease, beta(2), stable(2, { includes: [3] })],
      3,
      {},
      4,
      3
    ]
  ])('asks for its base: %s', (cause, versions, base, situation, version, other) => {
    expect(listAuthorQuestionsAboutBaseVersion(...placing(versions, { beta: base }, situation))).toEqual([
      {
        text: `${cause}. Is your code built on version ${version}? If it is built on version ${other}, write --from ${other} instead.`,
        answer: { from: [{ version }] }
      }
    ])
  })

  it.each<[string, VersionSpec[], Bases, StatusOptions]>([
    ['it is for stable too', movedOn, { stable: 3, beta: 2 }, {}],
    ['it is a repair', movedOn, { beta: 1 }, {}],
    ['stable has only had a fix', [programRelease, beta(1), stable(1)], { beta: 2 }, {}],
    ['stable has its code', [programRelease, beta(1), stable(1, { includes: [2], code: 'v2' })], { beta: 2 }, {}],
    ['the channel has had a release since the transform', [...movedOn, beta(2)], { beta: 4 }, {}],
    ['only a peer of a third channel is behind', [firstVersion, patch], { v1: 2 }, { peers: [betaPeerAt(1)] }],
    ['a peer lacks only an update of Instar', [firstVersion, update()], { beta: 2 }, { peers: [peerAt(1)] }],
    ['the bad version is reverted', [firstVersion, patch], { beta: 1 }, { reverted: [2] }]
  ])('does not ask for its base if %s', (_, versions, bases, situation) => {
    expect(listAuthorQuestionsAboutBaseVersion(...placing(versions, bases, situation))).toEqual([])
  })
})

describe('a release behind a bad version', () => {
  const ask = (situation: StatusOptions) =>
    listAuthorQuestionsAboutBadVersions(createLog(firstVersion, patch, patch), createStatus(situation))
  const resumed = failedAt(2, { isExcused: true })

  it.each<[string, StatusOptions, string]>([
    ['is halted', { halted: [2] }, 'resume'],
    ['has failed at the only peer, despite a resume', { peers: [resumed] }, 'resume'],
    ['has failed while another peer waits', { peers: [failedAt(2), peerAt(1), peerAt(2)] }, 'resume'],
    ['is inconclusive', { peers: [onTrial(2, { doubt: 'few calls' }), peerAt(1)] }, 'peer approve']
  ])('asks for --supersedes if that version %s', (_, situation, command) => {
    expect(ask(situation)).toEqual([
      {
        text: containing(
          `Version 3 would wait behind it. Does your code replace version 2? If not, first finish its roll-out with instar ${command} 2.`
        ),
        answer: { supersedes: 2 }
      }
    ])
  })

  it('goes on after a resume, or when all other peers have committed', () => {
    expect(ask({ peers: [resumed, peerAt(1)] })).toEqual([])
    expect(ask({ peers: [failedAt(2), peerAt(2)] })).toEqual([])
  })

  it('counts the peers of each channel separately', () => {
    const log = createLog(firstVersion, patch, { channels: { stable: 2, beta: 2 } })
    expect(
      listAuthorQuestionsAboutBadVersions(log, createStatus({ peers: [failedAt(2), betaPeerAt(2)] }))
    ).toMatchObject([{ answer: { supersedes: 2 } }])
  })
})

describe('a member without an upgrade path', () => {
  const check = (versions: VersionSpec[], peers = [peerAt(2)], options: SourceVersionOptions = {}) =>
    checkUpgradePaths(createLog(...versions), createStatus({ peers }), options)
  const facts = 'This release has no upgrade path from version 2, which runs at …ada.'
  const withChannels = [firstVersion, transform, stable(1, repair)]

  it('raises the question whether the code reads its data', () => {
    const text = `${facts} That version may have converted their data. Does your code read the data of version 2? If not, write --from 2=<module> with an upgrade that converts it.`
    expect(check([firstVersion, transform, repair], [peerAt(2), peerAt(1)])).toEqual({
      questions: [{ text, answer: { reads: [2] } }],
      hints: []
    })
  })

  it('can have the contract to which the repair leads', () => {
    expect(check([firstVersion, direct('b'), { ...repair, ...direct('b') }]).questions).toMatchObject([
      { answer: { reads: [2] } }
    ])
  })

  it.each<[string, VersionSpec[]]>([
    ['its contract differs', [firstVersion, direct('b'), repair]],
    [
      'only the repair has a transform',
      [shopAndMail, patch, { ...repair, classes: [transform, { newClass: 'Mail' }] }]
    ],
    ['the repair is for another class', [shopAndMail, transform, { ...repair, newClass: 'Mail' }]]
  ])('needs a module if %s', (_, versions) => {
    expect(check(versions).questions).toEqual([
      {
        text: `${facts} Which module reads or converts their state?`,
        answer: { from: [{ version: 2, entry: '<module>' }] }
      }
    ])
  })

  it('counts while it is silent only in a network with channels', () => {
    expect(check([firstVersion, transform, repair], [silent(peerAt(2))]).questions).toEqual([])
    expect(check(withChannels, [silent(peerAt(2))]).questions).toHaveLength(1)
  })

  it('does not count in another channel', () => {
    expect(check(withChannels, [betaPeerAt(2)])).toEqual({ questions: [], hints: [] })
  })

  it('counts for the first release of its channel', () => {
    expect(check([programRelease, programRelease, beta(1)], [betaPeerAt(2)]).questions[0]?.text).toContain(
      'If it is built on that version, write --from 2. To leave those peers there, write --from 2=none.'
    )
  })

  it('stays behind with --from 2=none, but only in a network with channels', () => {
    const leave = (versions: VersionSpec[], version: number, entry = 'none') =>
      check(versions, undefined, { from: [{ version, entry }] })
    expect(leave(withChannels, 2)).toEqual({
      questions: [],
      hints: [`${facts} Those peers stay there, unless you add --reads 2.`]
    })
    for (const { questions } of [
      leave(withChannels, 1),
      leave(withChannels, 2, 'fix.ts'),
      leave([firstVersion, transform, repair], 2)
    ])
      expect(questions).toHaveLength(1)
  })

  it('blocks no release if it had no path before', () => {
    expect(check([firstVersion, beta(1), stable(1, transform)])).toEqual({
      questions: [],
      hints: [`${facts} Those peers stay there, unless you add --from 2=<module>.`]
    })
  })
})

describe('a built proposal', () => {
  const sign = (versions: VersionSpec[], situation: StatusOptions) => () =>
    assertReleaseNotBlocked(createLog(...versions), createStatus(situation))

  it('is refused if the version before it has failed since', () => {
    expect(sign([firstVersion, patch, patch], { peers: [failedAt(2)] })).toThrow(
      /would wait behind it.* Otherwise build again with --supersedes 2\./
    )
  })

  it('is refused if it promotes a halted version', () => {
    expect(sign([firstVersion, beta(1), stable(1, { includes: [2], code: 'v2' })], { halted: [2] })).toThrow(
      'Version 2 is halted: too slow. Version 3 has the same code'
    )
  })

  it('may leave a peer behind only as a revert, or with channels', () => {
    const situation = { peers: [peerAt(2)] }
    expect(sign([firstVersion, transform, repair], situation)).toThrow('build again with --reads 2.')
    expect(sign([firstVersion, transform, { ...repair, reverts: true }], situation)).not.toThrow()
    expect(sign([firstVersion, transform, stable(1, repair)], situation)).not.toThrow()
  })
})

import { describe, expect, it } from 'vitest'
import type { SourceVersionOptions } from '../../src/draft/inputs.js'
import {
  chooseReleaseAncestry,
  planChannelUpgradePaths,
  resolveChannelNames,
  type ReleaseAncestryWithHints
} from '../../src/draft/release-position.js'
import {
  beta,
  betaPeerAt,
  createLog,
  createStatus,
  failedAt,
  firstVersion,
  patch,
  peerAt,
  shopAndMail,
  stable,
  transform,
  update,
  type StatusOptions,
  type VersionSpec
} from '../builders.js'

const choose = (versions: VersionSpec[], options: SourceVersionOptions, situation?: StatusOptions) =>
  chooseReleaseAncestry(createLog(...versions), createStatus(situation), options)
const from = (...versions: number[]) => ({ from: versions.map(version => ({ version })) })
const three = [firstVersion, patch, patch]
const parted = [firstVersion, beta(1), stable(1)]

it.each([
  [undefined, ['stable']],
  [
    ['v1', 'stable', 'beta', 'v1'],
    ['stable', 'beta', 'v1']
  ],
  [['all'], ['stable', 'alpha', 'beta']]
])('reads --channel %j as %j', (names, channels) => {
  expect(
    resolveChannelNames(names, createLog(...parted), createStatus({ peers: [peerAt(1, { channel: 'alpha' })] }))
  ).toEqual(channels)
})

describe('without channels, a release', () => {
  it.each<[SourceVersionOptions, number, number[]]>([
    [{}, 3, []],
    [{ supersedes: 3, reads: [3] }, 2, [3]],
    [{ supersedes: 2 }, 1, [3, 2]],
    [from(2), 2, [3]],
    [from(1, 2), 2, [3]],
    [{ supersedes: 3, ...from(1) }, 1, [3, 2]],
    [{ from: [{ version: 3, entry: 'fix.ts' }] }, 3, []]
  ])('with %j follows version %i and supersedes %j', (options, mainBase, supersedes) => {
    expect(choose(three, options)).toEqual({ mainBase, supersedes, includes: [], hints: [] })
  })

  it('supersedes the first bad version and all later ones, and says why', () => {
    expect(choose(three, {}, { halted: [2, 3] })).toMatchObject({
      supersedes: [3, 2],
      hints: ['Version 2 is halted: too slow. This release supersedes it.']
    })
  })

  it('keeps a bad version that the authors have resumed or chosen', () => {
    expect(choose(three, {}, { peers: [failedAt(3, { isExcused: true })] }).mainBase).toBe(3)
    for (const options of [{ supersedes: 'none' } as const, from(3)])
      expect(choose(three, options, { halted: [3] }).mainBase).toBe(3)
  })

  it('also supersedes the versions that a superseded repair has superseded', () => {
    expect(choose([...three, { supersedes: [3, 2] }], { supersedes: 4 }).supersedes).toEqual([4, 3, 2])
  })

  it('can be built on an update of Instar', () => {
    expect(choose([firstVersion, update()], from(2)).mainBase).toBe(2)
  })
})

describe('with channels, a release', () => {
  const [toBeta, toAll] = [{ channel: ['beta'] }, { channel: ['stable', 'beta'] }]

  it.each<[string, VersionSpec[], SourceVersionOptions, Partial<ReleaseAncestryWithHints>]>([
    ['follows the newest version of each channel', parted, toAll, { channels: { stable: 3, beta: 2 }, mainBase: 3 }],
    ['starts a channel at the newest stable version', three, toBeta, { channels: { beta: 3 } }],
    ['starts a channel at --from', three, { ...toBeta, ...from(2) }, { channels: { beta: 2 } }],
    [
      'starts a channel at its own stable base',
      three,
      { ...toAll, supersedes: 3 },
      { channels: { stable: 2, beta: 2 }, supersedes: [3] }
    ],
    [
      'includes the versions of other channels that --from names',
      [...parted, beta(2)],
      from(2, 4),
      { channels: { stable: 3 }, includes: [4, 2] }
    ],
    [
      'leaves a channel alone that lacks the superseded version',
      parted,
      { ...toAll, supersedes: 2 },
      { channels: { stable: 3, beta: 1 }, supersedes: [2] }
    ],
    [
      'supersedes what a superseded repair has superseded',
      [firstVersion, beta(1), beta(1, { supersedes: [2] }), beta(3)],
      { ...toBeta, supersedes: 3 },
      { channels: { beta: 1 }, supersedes: [4, 3, 2] }
    ],
    [
      'supersedes a shared version in all its channels',
      [firstVersion, patch, beta(2)],
      { ...toAll, ...from(1, 3) },
      { channels: { stable: 1, beta: 1 }, supersedes: [3, 2] }
    ],
    [
      'can have a module for an older version',
      parted,
      { from: [{ version: 2, entry: 'fix.ts' }] },
      { channels: { stable: 3 } }
    ]
  ])('%s', (_, versions, options, place) => {
    expect(choose(versions, options)).toMatchObject({ supersedes: [], includes: [], ...place })
  })
})

it.each<[SourceVersionOptions, string, VersionSpec[]]>([
  [{ supersedes: 1 }, 'Version 1 cannot be superseded', three],
  [{ supersedes: 4 }, 'Version 4 cannot be superseded: the network has the versions 1 to 3', three],
  [{ supersedes: 2, channel: ['stable', 'v1'] }, 'Version 2 is not in the channel stable or v1', parted],
  [{ reads: [4] }, 'no version 4: correct --reads', three],
  [from(4), 'no version 4: correct --from', three],
  [from(3), 'no version 3: correct --from', [firstVersion, beta(1), update()]],
  [from(2), 'Version 2 is superseded, so no release can be built on it', [firstVersion, patch, { supersedes: [2] }]],
  [
    { from: [{ version: 2, entry: 'fix.ts' }] },
    'No peer upgrades from version 2, because this release follows version 3',
    three
  ]
])('refuses %j: %s', (options, message, versions) => {
  expect(() => choose(versions, options)).toThrow(message)
})

describe('the plan of the upgrade paths', () => {
  it('is absent without channels, and for an update of Instar', () => {
    expect(planChannelUpgradePaths(createLog(...three), [peerAt(1)])).toBeUndefined()
    expect(planChannelUpgradePaths(createLog(...parted, update()), [peerAt(1)])).toBeUndefined()
  })

  it('groups the members by channel and known version', () => {
    const log = createLog(...parted, { channels: { stable: 3, beta: 2 } })
    expect(
      planChannelUpgradePaths(log, [peerAt(3), peerAt(1), peerAt(3), peerAt(5), betaPeerAt(1), betaPeerAt(4)])
    ).toEqual([
      { channel: 'stable', running: 1, peersCount: 1, versions: [3, 4] },
      { channel: 'stable', running: 3, peersCount: 2, versions: [4] },
      { channel: 'beta', running: 1, peersCount: 1, versions: [2, 4] },
      { channel: 'beta', running: 4, peersCount: 1, versions: [] }
    ])
  })

  it('shows channels without members, and without releases', () => {
    expect(planChannelUpgradePaths(createLog(...parted), [])).toEqual([
      { channel: 'stable', running: 1, peersCount: 0, versions: [3] },
      { channel: 'beta', running: 2, peersCount: 0, versions: [] }
    ])
    expect(planChannelUpgradePaths(createLog(...three), [betaPeerAt(1)])?.[1]).toEqual({
      channel: 'beta',
      running: 1,
      peersCount: 1,
      versions: []
    })
  })

  const repair = stable(1, { supersedes: [2], withoutUpgradeFrom: [2] })
  it.each<[string, VersionSpec[], object]>([
    ['no path from the version of another channel', parted, { versions: [], hasNoPath: true }],
    [
      'no path through a repair without an upgrade',
      [shopAndMail, transform, repair],
      { versions: [], hasNoPath: true }
    ],
    [
      'a path through a revert without an upgrade',
      [firstVersion, transform, { ...repair, reverts: true }],
      { versions: [3] }
    ]
  ])('shows %s', (_, versions, path) => {
    expect(planChannelUpgradePaths(createLog(...versions), [peerAt(2)])?.[0]).toEqual({
      channel: 'stable',
      running: 2,
      peersCount: 1,
      ...path
    })
  })
})

import { describe, expect, it } from 'vitest'
import type { RepairOptions } from '../../src/draft/inputs.js'
import { channelsNamed, choosePlace, planPaths, type ChosenPlace } from '../../src/draft/place-on-path.js'
import {
  beta,
  createLog,
  createStatus,
  failedAt,
  first,
  patch,
  peerAt,
  shopAndMail,
  stable,
  testerAt,
  transform,
  update,
  type Situation,
  type Version
} from '../builders.js'

const choose = (versions: Version[], options: RepairOptions, situation?: Situation) =>
  choosePlace(createLog(...versions), createStatus(situation), options)
const from = (...versions: number[]) => ({ from: versions.map(version => ({ version })) })
const three = [first, patch, patch]
const parted = [first, beta(1), stable(1)]

it.each([
  [undefined, ['stable']],
  [
    ['v1', 'stable', 'beta', 'v1'],
    ['stable', 'beta', 'v1']
  ],
  [['all'], ['stable', 'alpha', 'beta']]
])('reads --channel %j as %j', (names, channels) => {
  expect(
    channelsNamed(names, createLog(...parted), createStatus({ peers: [peerAt(1, { channel: 'alpha' })] }))
  ).toEqual(channels)
})

describe('without channels, a release', () => {
  it.each<[RepairOptions, number, number[]]>([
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
    expect(choose([first, update()], from(2)).mainBase).toBe(2)
  })
})

describe('with channels, a release', () => {
  const [toBeta, toAll] = [{ channel: ['beta'] }, { channel: ['stable', 'beta'] }]

  it.each<[string, Version[], RepairOptions, Partial<ChosenPlace>]>([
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
      [first, beta(1), beta(1, { supersedes: [2] }), beta(3)],
      { ...toBeta, supersedes: 3 },
      { channels: { beta: 1 }, supersedes: [4, 3, 2] }
    ],
    [
      'supersedes a shared version in all its channels',
      [first, patch, beta(2)],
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

it.each<[RepairOptions, string, Version[]]>([
  [{ supersedes: 1 }, 'Version 1 cannot be superseded', three],
  [{ supersedes: 4 }, 'Version 4 cannot be superseded: the network has the versions 1 to 3', three],
  [{ supersedes: 2, channel: ['stable', 'v1'] }, 'Version 2 is not in the channel stable or v1', parted],
  [{ reads: [4] }, 'no version 4: correct --reads', three],
  [from(4), 'no version 4: correct --from', three],
  [from(3), 'no version 3: correct --from', [first, beta(1), update()]],
  [from(2), 'Version 2 is superseded, so no release can be built on it', [first, patch, { supersedes: [2] }]],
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
    expect(planPaths(createLog(...three), [peerAt(1)])).toBeUndefined()
    expect(planPaths(createLog(...parted, update()), [peerAt(1)])).toBeUndefined()
  })

  it('groups the members by channel and known version', () => {
    const log = createLog(...parted, { channels: { stable: 3, beta: 2 } })
    expect(planPaths(log, [peerAt(3), peerAt(1), peerAt(3), peerAt(5), testerAt(1), testerAt(4)])).toEqual([
      { channel: 'stable', running: 1, peersCount: 1, versions: [3, 4] },
      { channel: 'stable', running: 3, peersCount: 2, versions: [4] },
      { channel: 'beta', running: 1, peersCount: 1, versions: [2, 4] },
      { channel: 'beta', running: 4, peersCount: 1, versions: [] }
    ])
  })

  it('shows channels without members, and without releases', () => {
    expect(planPaths(createLog(...parted), [])).toEqual([
      { channel: 'stable', running: 1, peersCount: 0, versions: [3] },
      { channel: 'beta', running: 2, peersCount: 0, versions: [] }
    ])
    expect(planPaths(createLog(...three), [testerAt(1)])?.[1]).toEqual({
      channel: 'beta',
      running: 1,
      peersCount: 1,
      versions: []
    })
  })

  const repair = stable(1, { supersedes: [2], withoutUpgradeFrom: [2] })
  it.each<[string, Version[], object]>([
    ['no path from the version of another channel', parted, { versions: [], hasNoPath: true }],
    [
      'no path through a repair without an upgrade',
      [shopAndMail, transform, repair],
      { versions: [], hasNoPath: true }
    ],
    ['a path through a revert without an upgrade', [first, transform, { ...repair, reverts: true }], { versions: [3] }]
  ])('shows %s', (_, versions, path) => {
    expect(planPaths(createLog(...versions), [peerAt(2)])?.[0]).toEqual({
      channel: 'stable',
      running: 2,
      peersCount: 1,
      ...path
    })
  })
})

import { describe, expect, it } from 'vitest'
import { draftPromotion, type PromotionChoices } from '../../src/draft/draft-promotion.js'
import {
  beta,
  betaPeerAt,
  confirmationError,
  createPlannerContext,
  direct,
  failedAt,
  firstVersion,
  inBeta,
  listUpgrades,
  onTrial,
  patch,
  peerAt,
  programRelease,
  releaseSettings,
  shopAndMail,
  stable,
  transform,
  update,
  withSteps,
  type StatusOptions,
  type VersionSpec
} from '../builders.js'

type Options = Partial<PromotionChoices> & StatusOptions

const promote = (version: number, versions: VersionSpec[], options: Options = {}) =>
  draftPromotion(version, { ...releaseSettings, ...options }, createPlannerContext(versions, options))

const oneBeta = [firstVersion, beta(1)]
const health = { probe: { method: 'a' } }

describe('a promotion', () => {
  it('has the title, the notes, the needs and the health policy of the beta, unless the author gives others', async () => {
    const versions = [firstVersion, beta(1, { notes: 'Tags', needs: { diskBytes: 7 }, health })]
    expect((await promote(2, versions)).descriptor).toMatchObject({
      title: 'version 2',
      notes: 'Tags',
      channels: { stable: 1 },
      includes: [2],
      classes: Array(2).fill({ needs: { diskBytes: 7 }, health })
    })
    const { notes, classes } = (await promote(2, versions, { notes: 'Final', needs: {}, health: {} })).descriptor
    expect([notes, classes[0]?.needs, classes[0]?.health]).toEqual(['Final', {}, {}])
  })

  it('does not give the health policy of one class to several', async () => {
    const { descriptor } = await promote(2, [shopAndMail, beta(1, { classes: [{ health }, { newClass: 'Mail' }] })])
    expect(descriptor.classes.map(each => each.health)).toEqual(Array(4).fill(undefined))
  })

  it('declares the drops of all betas that it contains, and so needs a peer that counts (R28)', async () => {
    const versions = [firstVersion, beta(1, { drops: ['tags'] }), beta(2, { drops: ['users.fax'] })]
    const { classes, runtime } = (await promote(3, versions, { drops: ['data/old'] })).descriptor
    expect([classes[0]?.drops, runtime]).toEqual([['tags', 'users.fax', 'data/old'], '>=0.5.0'])
  })

  it('brings the steps of the beta', async () => {
    const draft = await promote(2, [programRelease, beta(1, withSteps('1-a'))], { peers: [peerAt(1), betaPeerAt(2)] })
    expect(draft.hints).toEqual(['At …ada, this release runs the step 1-a.'])
  })

  it.each<[string, VersionSpec[], Options, string[]]>([
    ['has only the classes that differ', [shopAndMail, beta(1)], {}, ['2 v2.mjs', '1 v2.mjs']],
    ['starts a new channel at the promoted version', oneBeta, { channel: ['v1'] }, ['2 v2.mjs']],
    [
      'takes over the peers of a third channel',
      [...oneBeta, { channels: { v1: 1 } }],
      {},
      ['3 v2.mjs', '2 v2.mjs', '1 v2.mjs']
    ],
    [
      'leaves out a superseded version with another layout',
      [programRelease, beta(1), stable(1)],
      { halted: [3] },
      ['2 v2.mjs', '1 v2.mjs']
    ],
    [
      'takes that version over with --reads',
      [programRelease, beta(1), stable(1)],
      { halted: [3], reads: [3] },
      ['3 v2.mjs', '2 v2.mjs', '1 v2.mjs']
    ],
    [
      'accepts a failure that the authors have resumed',
      oneBeta,
      { peers: [inBeta(failedAt(2, { isExcused: true }))] },
      ['2 v2.mjs', '1 v2.mjs']
    ],
    ['ignores the halt of a later beta', [programRelease, beta(1), beta(2)], { halted: [3] }, ['2 v2.mjs', '1 v2.mjs']]
  ])('%s', async (_, versions, options, upgrades) => {
    expect(listUpgrades(await promote(2, versions, options))).toEqual(upgrades)
  })

  it.each<[string, number, VersionSpec[], Options]>([
    ['The service has no version 3', 3, oneBeta, {}],
    ['The service has no version 2', 2, [firstVersion, update()], {}],
    ['Version 3 supersedes version 2. Promote a repair instead.', 2, [...oneBeta, beta(1, { supersedes: [2] })], {}],
    [
      'Version 2 is halted: too slow. Promote a repair instead, or first run instar resume 2.',
      2,
      [...oneBeta, beta(2)],
      { halted: [2] }
    ],
    [
      'Version 2 failed at peer …ada: it crashed. Promote a repair instead, or first run instar resume 2.',
      3,
      [...oneBeta, beta(2)],
      { peers: [inBeta(failedAt(2))] }
    ],
    ['Version 2 is inconclusive at peer …ada', 2, oneBeta, { peers: [inBeta(onTrial(2, { doubt: 'few calls' }))] }],
    [
      'Version 2 failed at peer …ada: errors',
      2,
      oneBeta,
      {
        peers: [
          betaPeerAt(2, {
            versions: [{ version: 2, phase: 'committed', reason: 'errors', hasFailed: true, failsCalls: true }]
          })
        ]
      }
    ],
    ['A promotion has no modules of its own', 2, oneBeta, { from: [{ version: 1 }, { version: 2, entry: 'fix.ts' }] }],
    ['The channel stable already has the changes of version 1', 1, [firstVersion, patch], {}],
    ['instar release <upgrade> --channel all.', 2, [...oneBeta, stable(1, direct('b'))], {}],
    ['instar release <upgrade> --channel stable,beta.', 3, [...oneBeta, stable(1, direct('b'))], { channel: ['beta'] }]
  ])('is refused: %s', async (message, version, versions, options) => {
    await expect(promote(version, versions, options)).rejects.toThrow(message)
  })

  it('asks before it takes a fix away, and accepts --reads or --from', async () => {
    const versions = [programRelease, beta(1), stable(1)]
    await expect(promote(2, versions)).rejects.toMatchObject(
      confirmationError(
        'Version 2 was not built on version 3 of the channel stable, so the promotion REMOVES',
        '--reads 3'
      )
    )
    for (const answer of [{ reads: [3] }, { from: [{ version: 3 }] }])
      expect(listUpgrades(await promote(2, versions, answer))).toEqual(['3 v2.mjs', '2 v2.mjs'])
  })

  it('takes nothing away from the promotion of an earlier beta', async () => {
    expect(listUpgrades(await promote(4, [...oneBeta, stable(1, { includes: [2], code: 'v2' }), beta(2)]))).toEqual([
      '4 v4.mjs',
      '3 v4.mjs'
    ])
  })

  it('asks before it leaves out a transform', async () => {
    await expect(
      promote(3, [...oneBeta, stable(1, { ...transform, includes: [2] })], { channel: ['beta'] })
    ).rejects.toMatchObject(
      confirmationError('at peers with version 2. Does the code of version 3 read their data as it is?', '--reads 2')
    )
  })

  const untested = 'Version 2 has NOT passed a trial with real calls yet.'
  it.each([
    ['warns if no peer has run the beta', [betaPeerAt(1)], ['NO peer has run version 2 yet.']],
    ['warns if the beta is still on trial', [inBeta(onTrial(2))], [untested]],
    ['warns if the trial had no calls', [betaPeerAt(2, { untested: 2 })], [untested]],
    ['has no warning if one peer has passed the trial', [inBeta(onTrial(2)), betaPeerAt(2)], []]
  ])('%s', async (_, peers, hints) => {
    expect((await promote(2, oneBeta, { peers })).hints).toEqual(hints)
  })
})

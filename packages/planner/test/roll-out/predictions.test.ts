import type { NeighbourStatus } from '@instar/node/control'
import { describe, expect, it } from 'vitest'
import {
  assertPublishable,
  canPeerSkipVersion,
  describeNeededInstarUpdates,
  describePredictedMigrationSteps,
  findVersionsToHaltTogether,
  predictMigrationStepsPerMember
} from '../../src/roll-out/predictions.js'
import {
  beta,
  betaPeerAt,
  containing,
  createLog,
  createPlannerContext,
  createStatus,
  failedAt,
  firstVersion,
  onTrial,
  peerAt,
  programRelease,
  silent,
  stable,
  transform,
  update,
  withSteps,
  type StatusOptions,
  type VersionSpec
} from '../builders.js'

const tidied: VersionSpec = { steps: { gone: ['1-a'] } }

describe('a peer at which version 2 has failed', () => {
  const skips = (later: VersionSpec[], peer = failedAt(2), situation?: StatusOptions) =>
    canPeerSkipVersion(createLog(programRelease, ...later), createStatus(situation), peer, 2)

  it.each<[string, VersionSpec[]]>([
    ['the next release', [programRelease, programRelease]],
    ['a release that is yet to come', [programRelease]],
    ['a release behind an update of Instar', [programRelease, update(), programRelease]],
    ['a release that has its step too', [withSteps('1-a'), withSteps('1-a')]]
  ])('skips it for %s', (_, later) => {
    expect(skips(later)).toBe(true)
  })

  it.each<[string, ...Parameters<typeof skips>]>([
    ['it has a transform', [transform, programRelease]],
    ['the next release has a transform', [programRelease, transform]],
    ['only that version has the file of a needed step', [withSteps('1-a'), tidied]],
    [
      'the next release does not read a step of the data',
      [programRelease, programRelease],
      { ...failedAt(2), extraSteps: ['1-a'] }
    ],
    ['the next release is halted', [programRelease, programRelease], failedAt(2), { halted: [3] }],
    ['the peer still runs it', [programRelease, programRelease], onTrial(2, { phase: 'rollingBack' })],
    ['the old version does not start either', [programRelease, programRelease], failedAt(2, { hasFailed: true })],
    ['the class of the peer is unknown', [programRelease, programRelease], { ...failedAt(2), class: 'Bank' }]
  ])('cannot skip it if %s', (_, ...args) => {
    expect(skips(...args)).toBe(false)
  })
})

describe('the plan of the steps', () => {
  const mended: VersionSpec = { steps: { files: { '1-a': '00000000' } } }
  const waits = 'At …ada, this release will WAIT, because the data lacks the step 1-a'

  it.each<[string, VersionSpec[], StatusOptions, string[]]>([
    [
      'groups live and silent members',
      [withSteps('1-a', '2-b')],
      { peers: [peerAt(1), silent(peerAt(1))] },
      ['At …ada, …ben, this release runs the steps 1-a, 2-b.']
    ],
    [
      'leaves out the steps of earlier releases',
      [withSteps('1-a'), withSteps('1-a', '2-b')],
      { peers: [peerAt(1), peerAt(2)] },
      ['At …ada, …ben, this release runs the step 2-b.']
    ],
    [
      'runs a mended step only where it has failed',
      [withSteps('1-a'), mended],
      { peers: [peerAt(2), failedAt(2)] },
      [
        'At …ada, the step 1-a has already run on the data, so your changes to that code do NOT run.',
        'At …ben, this release runs the step 1-a.'
      ]
    ],
    [
      'counts a step that a revert has left in the data',
      [withSteps('1-a'), { supersedes: [2], reverts: true }, mended],
      { peers: [peerAt(3, { extraSteps: ['1-a'] }), peerAt(3)] },
      ['At …ada, the step 1-a has already run on the data', 'At …ben, this release runs the step 1-a.']
    ],
    [
      'compares a step with the release that the member runs',
      [withSteps('1-a'), mended, mended],
      { peers: [peerAt(2), peerAt(3)] },
      ['At …ada, the step 1-a has already run']
    ],
    [
      'takes a deleted step from the last release that has it',
      [beta(1, withSteps('1-a')), stable(1, tidied)],
      { peers: [peerAt(1)] },
      ['runs the step 1-a with the files of version 2.']
    ],
    [
      'predicts a wait if that release is halted',
      [beta(1, withSteps('1-a')), stable(1, tidied)],
      { peers: [peerAt(1)], halted: [2] },
      [waits]
    ],
    ['predicts a wait if that release has failed', [withSteps('1-a'), tidied], { peers: [failedAt(2)] }, [waits]]
  ])('%s', (_, later, situation, hints) => {
    expect(describePredictedMigrationSteps(createLog(programRelease, ...later), createStatus(situation))).toEqual(
      hints.map(containing)
    )
  })

  it.each<[string, VersionSpec[], NeighbourStatus]>([
    ['of a service without steps', [programRelease], peerAt(1)],
    ['of another channel', [withSteps('1-a')], betaPeerAt(1)],
    ['of an unknown class', [withSteps('1-a')], peerAt(1, { class: 'Bank' })],
    ['without an upgrade', [programRelease, { supersedes: [2], withoutUpgradeFrom: [2] }, withSteps('1-a')], peerAt(2)]
  ])('leaves out a member %s', (_, later, peer) => {
    expect(
      predictMigrationStepsPerMember(createLog(programRelease, ...later), createStatus({ peers: [peer] }))
    ).toEqual([])
  })
})

describe('the halt of a beta', () => {
  const promotion = { ...withSteps('1-a'), code: 'v2' }

  it.each<[string, VersionSpec[], StatusOptions, number[]]>([
    ['its promotion, and a promotion of that', [{ ...promotion, channels: { v1: 3 } }], {}, [3, 4]],
    ['a promotion that one member has yet to commit', [], { peers: [peerAt(3), onTrial(3)] }, [3]],
    ['no promotion that all its members have committed', [], { peers: [peerAt(3), betaPeerAt(2)] }, []],
    ['no halted promotion', [], { halted: [3] }, []],
    ['no superseded promotion', [stable(1, { supersedes: [3] })], {}, []]
  ])('concerns %s', (_, later, situation, promotions) => {
    const versions = [programRelease, beta(1, withSteps('1-a')), stable(1, { ...promotion, includes: [2] }), ...later]
    expect(findVersionsToHaltTogether(2, createPlannerContext(versions, situation))).toEqual({ promotions, others: [] })
  })

  it('names the other releases that have one of its new steps', () => {
    const versions = [
      programRelease,
      withSteps('1-a'),
      beta(2, withSteps('1-a', '2-b')),
      stable(2, withSteps('1-a', '2-b', '3-c'))
    ]
    expect(findVersionsToHaltTogether(3, createPlannerContext(versions))).toEqual({
      promotions: [],
      others: [{ version: 4, steps: ['2-b'] }]
    })
  })
})

const needs = (release: string): VersionSpec => ({ runtime: `>=${release}` })
const older = peerAt(1, { instar: '0.3.0', selfUpdate: true })

describe('a member of Instar 0.3.0', () => {
  const publish = 'Publish it with instar release --instar'

  it.each<[string, VersionSpec[], string]>([
    ['without an update', [], publish],
    ['with an update behind the version', [update('0.4.0')], 'The update in version 3 is being rolled out'],
    ['with too old an update', [update('0.3.1')], publish],
    ['with an update that skips a series', [update('0.3.0'), update('0.5.0')], publish],
    ['with several updates', [update('0.3.1'), update('0.4.0'), update('0.5.0')], 'The update in version 4'],
    ['with a superseded update', [update('0.4.0'), { supersedes: [3] }], publish]
  ])('is named %s, with its remedy', (_, later, remedy) => {
    expect(
      describeNeededInstarUpdates(
        createLog(firstVersion, needs('0.4.0'), ...later),
        [older, peerAt(1, { peer: 'ben' })],
        []
      )
    ).toEqual([
      containing(`Instar needs an update first at …ada: version 2 needs Instar >=0.4.0, not 0.3.0. ${remedy}`)
    ])
  })

  it('gets no halted update, and none without selfUpdate', () => {
    const log = createLog(firstVersion, update('0.4.0'), needs('0.4.0'))
    expect(describeNeededInstarUpdates(log, [older], [2])).toEqual([containing(publish)])
    expect(describeNeededInstarUpdates(log, [{ ...older, selfUpdate: undefined }], [])).toEqual([
      containing('selfUpdate is not set')
    ])
  })

  it('is not named if it can skip the version', () => {
    expect(
      describeNeededInstarUpdates(createLog(firstVersion, needs('0.4.0'), { supersedes: [2] }), [older], [])
    ).toEqual([])
  })
})

describe('a version that needs Instar 0.4.0', () => {
  const publish =
    (situation: StatusOptions, options = {}) =>
    () =>
      assertPublishable(createLog(firstVersion, needs('0.4.0')), createStatus(situation), options)
  const refusal = (words: string) =>
    expect.objectContaining({ code: 'OtherRelease', message: containing(words) }) as Error

  it('is refused from a visitor if no member would store it', () => {
    expect(publish({ peers: [older] }, { isVisitor: true })).toThrow(refusal('which no member runs'))
    expect(publish({ peers: [older] })).not.toThrow()
    for (const peers of [[], [older, peerAt(1)]]) expect(publish({ peers }, { isVisitor: true })).not.toThrow()
  })

  it('is refused while the peer may return to a release that cannot read it', () => {
    expect(publish({ local: { previousInstar: '0.3.0' } })).toThrow(refusal('still on trial'))
    expect(publish({ local: { previousInstar: '0.4.0' } })).not.toThrow()
  })
})

import { noServiceClassName } from '@instar/core'
import { describe, expect, it } from 'vitest'
import {
  findNewestStableVersion,
  isAwaitingOperatorApproval,
  isLocalPeerMemberWithService,
  listAllMembers,
  listBadVersions,
  listLiveServiceMembers,
  listServiceMembers
} from '../../src/roll-out/roll-out.js'
import {
  beta,
  createLog,
  createPlannerContext,
  createStatus,
  failedAt,
  firstVersion,
  inBeta,
  onTrial,
  patch,
  peerAt,
  silent,
  update,
  type AnnouncedProgress,
  type StatusOptions
} from '../builders.js'

it('counts only admitted peers, and for a roll-out only those with a service', () => {
  const status = createStatus({
    localVersion: 1,
    peers: [peerAt(1), silent(peerAt(1)), peerAt(1, { class: noServiceClassName }), peerAt(1, { admitted: false })]
  })
  const names = [listAllMembers, listServiceMembers, listLiveServiceMembers].map(list =>
    list(status)
      .map(each => each.peer)
      .join(' ')
  )
  expect(names).toEqual(['me ada ben cy', 'me ada ben', 'me ada'])
})

describe('the local peer', () => {
  it('runs the service only if it has joined with a class', () => {
    const situations = [{ localVersion: 1 }, {}, { localVersion: 1, local: { class: noServiceClassName } }]
    expect(situations.map(createStatus).map(isLocalPeerMemberWithService)).toEqual([true, false, false])
  })

  const [one, two] = [
    { version: 1, phase: 'committed' },
    { version: 2, phase: 'committed', isExcused: true }
  ]
  const [trial, waiting] = [
    { version: 2, phase: 'trial' },
    { version: 3, phase: 'waiting' }
  ]
  const [host, failsCalls] = [{ crashLoop: 'crashes' }, { version: 2, cause: 'errors' }]

  it.each([
    ['no committed version', { versions: [one, two, waiting] }, [waiting]],
    [
      'a failed trial',
      { versions: [{ ...trial, trial: { failure: 'slow' } }] },
      [{ ...trial, reason: 'slow', hasFailed: true }]
    ],
    ['no crash loop before the verdict of the trial', { versions: [trial], host }, [trial]],
    [
      'a crash loop of the committed version, before its failed calls',
      { versions: [one, two], host, failsCalls },
      [{ ...two, reason: 'crashes', hasFailed: true }]
    ],
    [
      'failed calls after the commit',
      { versions: [one, two, waiting], failsCalls },
      [{ ...two, reason: 'errors', hasFailed: true, failsCalls: true }, waiting]
    ]
  ])('reports %s', (_, local, versions) => {
    expect(listAllMembers(createStatus({ localVersion: 2, local }))[0]?.versions).toEqual(versions)
  })
})

it.each([
  [2, 2, true],
  [2, 4, true],
  [3, 3, true],
  [4, 2, false],
  [2, 3, false],
  [3, 4, false]
])(
  'if version 3 updates Instar, a question to the operator on version %i holds version %i back: %s',
  (asked, version, waits) => {
    const peer = peerAt(1, {
      asks: true,
      versions: [
        { version: asked, phase: 'waiting', code: 'approval' },
        { version: 4, phase: 'known' }
      ]
    })
    const log = createLog(firstVersion, patch, update(), patch)
    expect(isAwaitingOperatorApproval(log, peer, version)).toBe(waits)
    expect(isAwaitingOperatorApproval(log, { ...peer, asks: undefined }, version)).toBe(false)
  }
)

describe('a version', () => {
  const findBad = (situation: StatusOptions) =>
    listBadVersions(createLog(firstVersion, patch, patch, update()), createStatus(situation))
  const crashing = (version: number, more?: Partial<AnnouncedProgress>) =>
    peerAt(version, { versions: [{ version, phase: 'committed', hasFailed: true, ...more }] })
  const [doubting, resumed] = [onTrial(2, { doubt: 'few calls' }), failedAt(2, { isExcused: true })]

  it.each<[string, StatusOptions, boolean]>([
    ['Version 2 is halted: too slow', { halted: [2], peers: [failedAt(2)] }, false],
    ['Version 2 failed at peer …ben: it crashed', { peers: [doubting, failedAt(2)] }, false],
    ['Version 2 is inconclusive at peer …ben: few calls', { peers: [resumed, doubting] }, false],
    ['Version 2 failed at peer …ada: it crashed', { peers: [resumed] }, true]
  ])('is bad for its gravest cause that is not resumed: %s', (cause, situation, isResumed) => {
    expect(findBad(situation)).toEqual([{ version: 2, channel: 'stable', cause, isResumed }])
  })

  it.each<[string, StatusOptions, number[]]>([
    ['stays bad when the failed peer goes silent', { peers: [silent(failedAt(2))] }, [2]],
    ['is not bad for failed calls after the commit', { peers: [crashing(3, { failsCalls: true })] }, []],
    ['is bad if it crashes as the newest release', { peers: [crashing(3)] }, [3]],
    ['is bad if it crashes while a live peer waits for it', { peers: [crashing(2), peerAt(1)] }, [2]],
    ['is not bad if it crashes while only a silent peer waits for it', { peers: [crashing(2), silent(peerAt(1))] }, []],
    ['is not bad as the first version, or as an update of Instar', { halted: [1, 4] }, []],
    ['is not bad once the local peer has committed a later release', { halted: [2, 3], localVersion: 4 }, [3]],
    ['stays bad while the local peer is behind', { halted: [2], localVersion: 1, peers: [peerAt(3)] }, [2]],
    ['is not bad for a visitor once any member is past it', { halted: [2], peers: [peerAt(1), peerAt(3)] }, []]
  ])('%s', (_, situation, bad) => {
    expect(findBad(situation).map(each => each.version)).toEqual(bad)
  })

  it('is bad only in the channel in which it has failed', () => {
    const { log, status } = createPlannerContext([firstVersion, patch, beta(2)], { peers: [inBeta(failedAt(2))] })
    expect(listBadVersions(log, status)).toEqual([])
    expect(listBadVersions(log, status, 'beta')).toMatchObject([{ version: 2 }])
  })

  it('is bad in a beta without members only if it is the newest', () => {
    expect(
      listBadVersions(createLog(firstVersion, beta(1), beta(2)), createStatus({ halted: [2, 3] }), 'beta')
    ).toMatchObject([{ version: 3 }])
  })
})

it.each<[StatusOptions, number]>([
  [{}, 3],
  [{ halted: [3] }, 3],
  [{ halted: [2], reverted: [3] }, 2]
])('with %j, the newest stable version is %i', (situation, version) => {
  expect(findNewestStableVersion(createLog(firstVersion, patch, patch, beta(3)), createStatus(situation))).toBe(version)
})

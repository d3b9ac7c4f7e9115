import { InstarError, instarUpdateDowntimeMsMax } from '@instar/formats'
import type { NeighbourStatus } from '@instar/node/control'
import { describe, expect, it } from 'vitest'
import {
  assertNotForked,
  findRollOutBlocker,
  isForkError,
  listPendingPeers
} from '../../src/roll-out/roll-out-blocker.js'
import {
  beta,
  containing,
  createLog,
  createStatus,
  failedAt,
  firstVersion,
  inBeta,
  onTrial,
  patch,
  peerAt,
  silent,
  stable,
  transform,
  update,
  type AnnouncedProgress,
  type StatusOptions,
  type VersionSpec
} from '../builders.js'

const find = (later: VersionSpec[], peers: NeighbourStatus[], situation?: StatusOptions) =>
  findRollOutBlocker(createLog(firstVersion, ...later), createStatus({ peers, ...situation }))

/** A peer at version 1 that announces this about version 2. */
const waiting = (more?: Partial<AnnouncedProgress>) =>
  peerAt(1, { versions: [{ version: 2, phase: 'waiting', ...more }] })
const blocked = waiting({ needs: 'machine', reason: 'the disk is full' })
const crashing = peerAt(2, { versions: [{ version: 2, phase: 'committed', hasFailed: true }] })

it('waits for the live peers that have not committed a version, or at which it has failed since', () => {
  const status = createStatus({ peers: [onTrial(2), crashing, peerAt(2), silent(peerAt(1))] })
  expect(listPendingPeers(createLog(firstVersion, patch), status, 2).map(each => each.peer)).toEqual(['ada', 'ben'])
})

it('does not wait for the peers of another channel', () => {
  expect(listPendingPeers(createLog(firstVersion, beta(1)), createStatus({ peers: [peerAt(1)] }), 2)).toEqual([])
})

describe('a roll-out', () => {
  it.each<[string, ...Parameters<typeof find>]>([
    ['peers wait for their turn', [patch], [waiting(), onTrial(2)]],
    ['all peers have committed', [patch], [peerAt(2)], { forks: [2] }],
    ['only a later version is forked', [patch], [waiting()], { forks: [3], local: { newest: 3 } }],
    [
      'a peer waits for the consent of its operator',
      [patch],
      [{ ...waiting({ code: 'approval', needs: 'config' }), asks: true }]
    ],
    ['a peer of another channel has failed', [patch], [inBeta(failedAt(2))]],
    ['a version of another channel is halted', [beta(1), stable(1)], [peerAt(1)], { halted: [2] }],
    ['a peer has committed the halted version before it', [patch, patch], [peerAt(2)], { halted: [2] }],
    ['it repairs the failed version', [patch, { supersedes: [2] }], [failedAt(2), onTrial(2, { hasFailed: true })]],
    ['a peer skips the failed version', [patch, patch], [failedAt(2, { code: 'skipped' })]],
    ['an earlier update of Instar has failed', [update(), patch], [failedAt(2)]]
  ])('has no obstacle if %s', (_, ...args) => {
    expect(find(...args)).toBeUndefined()
  })

  it('stops at a failure, and names the peer, the cause and the next commands', () => {
    expect(find([patch], [blocked, failedAt(2), onTrial(2)])).toEqual({
      peer: 'ben',
      trouble: { code: 'failed', version: 2, phase: 'failed', cause: 'it crashed' },
      error: 'Version 2 failed at peer …ben: it crashed',
      next: 'Release a fix with instar release, or take the version back with instar revert.',
      remedies: [{ command: 'instar release' }, { command: 'instar revert' }],
      patience: 0
    })
    expect(find([beta(1)], [inBeta(failedAt(2))])?.next).toContain('instar revert --channel beta')
  })

  it('stops at a halt, also after a resume', () => {
    const obstacle = find([patch], [failedAt(2, { isExcused: true, code: 'skipped' })], { halted: [2] })
    expect(obstacle).toMatchObject({
      error: 'Version 2 is halted: too slow',
      next: containing('instar revert'),
      patience: 0
    })
    expect(obstacle?.trouble).toBeUndefined()
  })

  it('stops at a fork', () => {
    expect(find([patch], [waiting()], { forks: [2] })).toEqual({
      error: containing('Version 2 is forked'),
      next: containing('instar network resolve 2 <hash>'),
      patience: 0
    })
  })

  it('stops when the local peer knows a later version that supersedes it', () => {
    const peers = [waiting({ phase: 'superseded' }), peerAt(1)]
    expect(find([patch], peers, { local: { newest: 3 } })).toEqual({
      error: 'A later version supersedes version 2',
      next: 'See instar status newest.',
      patience: 0
    })
    expect(find([patch], peers, { local: { newest: 2 } })).toBeUndefined()
    expect(find([patch, { supersedes: [2] }], peers, { local: { newest: 4 } })).toBeUndefined()
  })

  it.each([
    ['an inconclusive trial', 1, onTrial(2, { doubt: 'slow' })],
    ['an inconclusive rehearsal', 0, waiting({ doubt: 'slow', isExcused: true })],
    ['a difference in the replay', 0, waiting({ doubt: 'differs', isCaught: true })],
    ['a resumed difference in the replay', 1, waiting({ doubt: 'differs', isCaught: true, isExcused: true })],
    ['a peer whose old version does not start either', 1, waiting({ hasFailed: true })],
    ['a rollback', 1, onTrial(2, { phase: 'rollingBack' })],
    ['a crash loop after the commit', 0, crashing],
    ['a missing step', 0, waiting({ needs: 'steps' })]
  ])('gives %s %i timeouts to end', (_, patience, peer) => {
    expect(find([patch], [peer])?.patience).toBe(patience)
  })
})

describe('a blocked peer', () => {
  const lacksStep = waiting({ needs: 'steps' })

  it('is an obstacle after three timeouts', () => {
    expect(find([patch], [blocked])).toMatchObject({
      error: 'Version 2 waits at peer …ada: the disk is full',
      next: containing('with --supersedes 2. The roll-out then continues.'),
      patience: 3,
      isLocal: true
    })
  })

  it('is named after a peer with a more urgent obstacle', () => {
    expect(find([patch], [blocked, lacksStep])).toMatchObject({ peer: 'ben', patience: 0 })
  })

  it('gets time while another peer may pass it over, or while it can skip the version', () => {
    expect(find([patch], [lacksStep, waiting()])).toMatchObject({ peer: 'ada', patience: 3 })
    expect(find([patch, patch], [lacksStep])?.patience).toBe(3)
  })

  it.each(['introducing', 'probation', 'trial'] as const)(
    'is no obstacle while another peer is in the phase %s',
    phase => {
      expect(find([patch], [blocked, waiting({ phase }), waiting()])).toBeUndefined()
    }
  )

  it.each<Partial<AnnouncedProgress>>([
    { hasFailed: true },
    { doubt: 'slow' },
    { needs: 'verdict' },
    { code: 'rollbackFailed' }
  ])('is an obstacle beside a trial with %j, which may never end', stuck => {
    expect(
      find([patch, { supersedes: [2] }], [waiting({ version: 3, needs: 'machine' }), onTrial(2, stuck)])?.peer
    ).toBe('ada')
  })
})

it.each<[string, VersionSpec[], NeighbourStatus, string, number]>([
  ['an earlier patch', [patch, patch], failedAt(2), 'run instar peer approve 3 there', 1],
  ['an earlier transform', [transform, patch], failedAt(2), 'release again with --supersedes 2.', 0],
  ['a resumed version', [patch], failedAt(2, { isExcused: true }), 'which lets the peer skip version 2', 0],
  [
    'a trial from its former channel',
    [beta(1), beta(1, { supersedes: [2] }), stable(1, { includes: [2] })],
    onTrial(2, { hasFailed: true }),
    '--supersedes 2 --reads 2',
    0
  ]
])('says how a peer passes the failure of %s', (_, later, peer, next, patience) => {
  expect(find(later, [peer])).toMatchObject({ next: containing(next), patience, isLocal: true })
})

describe('a peer without an upgrade', () => {
  const repair: VersionSpec = { supersedes: [2], withoutUpgradeFrom: [2] }
  const toSnapshot: VersionSpec = { ...repair, reverts: 'snapshot' }
  const approval: AnnouncedProgress = { version: 3, phase: 'waiting', code: 'approval', reason: 'it needs an approval' }
  const findAfter = (later: VersionSpec[], ...versions: AnnouncedProgress[]) =>
    find([transform, ...later], [peerAt(2, { versions })])

  it.each<[string, VersionSpec[], AnnouncedProgress[], string]>([
    ['version 3 has no upgrade from it', [repair], [{ ...approval, needs: 'config' }], '--from 2=<module>'],
    [
      'the rollback failed',
      [repair],
      [{ version: 2, phase: 'rollingBack', code: 'rollbackFailed', reason: 'the rollback failed' }],
      '--from 2=<module>'
    ],
    ['it has not responded', [toSnapshot], [], 'Release a fix'],
    [
      'it has no snapshot',
      [toSnapshot],
      [
        { version: 2, phase: 'committed' },
        { version: 3, phase: 'known', reason: 'it has no snapshot' }
      ],
      'Release a fix'
    ],
    ['it needs an approval', [toSnapshot, patch], [approval], '--from 2=<module>']
  ])('stays, because %s', (reason, later, versions, next) => {
    expect(findAfter(later, ...versions)).toMatchObject({
      error: `Peer …ada stays at version 2: ${reason}`,
      next: containing(next),
      patience: 1,
      isLocal: true
    })
  })

  it('is no obstacle while it rolls back, or waits for the approval of a revert', () => {
    expect(findAfter([repair], { version: 2, phase: 'rollingBack' })).toBeUndefined()
    expect(findAfter([toSnapshot], approval)).toBeUndefined()
  })
})

describe('an update of Instar', () => {
  const silentFor = (lastHeardMs: number, peer = onTrial(2)) => ({ ...silent(peer), lastHeardMs })

  it.each([
    ['Version 2 waits at peer …ada: the disk is full', blocked],
    ['Version 2 failed at peer …ada: it crashed', silent(failedAt(2))]
  ])('stops, but holds no release back: %s', (error, peer) => {
    expect(find([update()], [peer])).toMatchObject({
      error,
      next: containing('Releases of the service do not wait for it.')
    })
  })

  it('stops when a peer has not come back from its restart', () => {
    expect(find([update()], [silentFor(instarUpdateDowntimeMsMax - 1)])).toBeUndefined()
    expect(find([update()], [silentFor(instarUpdateDowntimeMsMax)])).toMatchObject({
      error: containing('Peer …ada has gone silent during the update'),
      next: containing('Start the peer again'),
      patience: 0,
      isLocal: true
    })
  })

  it.each([
    ['trouble of the service', crashing],
    ['a peer that was silent before', silentFor(instarUpdateDowntimeMsMax, waiting())],
    ['a peer that has gone silent in another trial', silentFor(instarUpdateDowntimeMsMax, onTrial(3))]
  ])('ignores %s', (_, peer) => {
    expect(find([update()], [peer])).toBeUndefined()
  })
})

it('refuses any release during a fork, with an error that differs from other conflicts', async () => {
  const check = async (forks: number[]) => assertNotForked(createStatus({ forks }))
  await expect(check([])).resolves.toBeUndefined()
  await expect(check([2])).rejects.toMatchObject({
    code: 'ProposalConflict',
    message: containing('Version 2 is forked')
  })
  await expect(check([2])).rejects.toSatisfy(isForkError)
  expect([new InstarError('ProposalConflict', 'Too late.'), new Error('forked')].map(isForkError)).toEqual([
    false,
    false
  ])
})

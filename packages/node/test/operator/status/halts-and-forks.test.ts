import { createPeerState } from '@instar/core'
import { appendVersion, defaultPolicy, defaultTiming, type Descriptor, type VersionLog } from '@instar/formats'
import { expect, test } from 'vitest'
import { listHaltAndForkProblems } from '../../../src/operator/status/halts-and-forks.js'

const network = '0'.repeat(64)

/** Creates the version history of one class. Each argument stands for one version, and lists the versions that it supersedes. */
function historyOf(...superseded: ReadonlyArray<readonly number[]>): VersionLog {
  return superseded.reduce<VersionLog>((log, supersedes, i) => {
    const version = i + 1
    const classes = [version - 1, ...supersedes.map(each => each - 1)].map(from => ({
      ...(version === 1 ? {} : { oldClass: 'Counter' }),
      ...(from === version - 1 ? {} : { from }),
      newClass: 'Counter'
    }))
    const previous = log.at(-1)?.chainId ?? network
    return appendVersion(log, { network, version, previous, supersedes, classes } as unknown as Descriptor)
  }, [])
}

function stateWith(log: VersionLog) {
  const state = createPeerState({
    peer: 'one',
    className: 'Counter',
    groups: [],
    labels: {},
    instar: '0.0.0',
    alone: true,
    namedPeers: new Set(),
    timing: defaultTiming,
    policy: defaultPolicy,
    archive: false
  })
  state.log = log
  return state
}

test.each<[string, ReadonlyArray<readonly number[]>, string[]]>([
  ['leads everybody on', [[], [], [2], [3, 2]], []],
  [
    'leaves peers without an upgrade path',
    [[], [], [2], [3]],
    [
      'Version 4 does not give every peer a valid upgrade path: version 3 supersedes version 2, so version 4 has to supersede it too: lower versions have no other path. Its authors have to publish another one that supersedes it.'
    ]
  ]
])('a repair that %s', (_, superseded, problems) => {
  const state = stateWith(historyOf(...superseded))
  expect(
    listHaltAndForkProblems(state, { forks: [], forkSides: [], halts: [], decisions: [] }).map(each => each.text)
  ).toEqual(problems)
})

test('a halt is no problem once a repair has replaced the version', () => {
  const state = stateWith(historyOf([], [], [2]))
  state.running = 3
  const halt = { version: 2, unload: false, reason: 'a bug', at: '2026-01-01T00:00:00.000Z', signedBy: [] }
  expect(
    listHaltAndForkProblems(state, { forks: [], forkSides: [], halts: [halt], decisions: [] }).map(each => each.text)
  ).toEqual([])
})

import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { type Announcement, chainIdPrefixOf, omitUndefined, versionPhases } from '@instar/formats'
import { propertyRuns } from '../../../test/property-budget.js'
import { findPeerReadinessWait } from '../src/gates/schedule-gate.js'
import { listReachableMembers, listServedOldVersions, type PeerAdmission } from '../src/index.js'
import { findHealthWait } from '../src/gates/health-gate.js'
import { isCommittedByMajority } from '../src/lifecycle/upgrade/catch-up.js'
import { buildSchedulePeerInputs, recordAwaitedPeers } from '../src/lifecycle/schedule/schedule-peers.js'
import { certifiedAdmission, createAnnouncement } from './claims.js'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import * as recount from './recount.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const minute = 60_000
const log = createVersionLog(4, version => ({
  classes: [
    classUpgrade(version, {
      schedule: {
        strategy: { type: version > 2 ? 'manual' : 'eager' },
        deadline: '2100-01-01T00:00:00.000Z',
        deadlineSpreadMs: 0
      },
      retirement: { quietMs: 1e12 }
    }),
    ...(version === 1 ? [classUpgrade(1, { newClass: 'Other' })] : [])
  ]
}))

/**
 * Creates a peer that runs version 2, still serves version 1, and waits to upgrade to version 3. Its operator has listed two other peers as
 * trusted.
 */
function waitingPeer(seed: number): SimulatedPeer {
  const simulation = new Simulation({ peers: 1, seed, asksOperators: true, timing: { departedAfterMs: 40 * minute } })
  const peer = simulation.peers[0]!
  const config = {
    ...peer.config(),
    groups: ['a'],
    namedPeers: new Set(['0', '1'].map(name => createAnnouncement(peer, name, 3, 'known').peer))
  }
  peer.config = () => config
  peer.boot()
  for (const { descriptor } of log.slice(0, 3)) simulation.publish(descriptor)
  simulation.run(() => phaseOf(peer, 2) === 'committed' && peer.waitOf(3)?.kind === 'approval')
  return peer
}

/** Applies one random event. Times are whole minutes, so they often land exactly on a time limit. */
function randomEvent(peer: SimulatedPeer, others: number, seq: number): void {
  const { simulation } = peer
  const pick = <const T>(...choices: T[]): T => choices[simulation.random(choices.length)]!
  const mostly = <T>(usual: T, ...rare: T[]): T => (simulation.random(6) > 0 ? usual : pick(...rare))
  const ref = (version: number) => ({ version, chainId: mostly(chainIdPrefixOf(log, version)!, 'f'.repeat(16)) })
  const wallMs = simulation.wallMs()
  const admission = mostly<PeerAdmission>(
    {
      by: 'certificate',
      fromMs: wallMs + mostly(-99, 0, 5) * minute,
      untilMs: wallMs + mostly(999, 0, 5, 10) * minute,
      class: mostly('Counter1', 'Other', 'Unknown'),
      groups: pick(['a', 'b'], ['b']),
      serial: '0'
    },
    certifiedAdmission,
    certifiedAdmission,
    { by: 'nothing', code: 'NotAdmitted', reason: 'it has presented no certificate' }
  )
  const running = mostly(2, 1, 3, 3, 4)
  const announcement: Announcement = {
    ...createAnnouncement(peer, String(simulation.random(others)), 3, 'known', mostly(seq, 1)),
    class: mostly(`Counter${running}`, 'Other', 'Unknown'),
    groups: mostly([], ['a'], ['a', 'b']),
    running: ref(running),
    floor: mostly(running, 1, 3, 9),
    served: [1, pick(2, 3)],
    versions: mostly([3], [], [4], [3, 4]).map(version => ({
      ...ref(version),
      phase: pick('fetching', pick('failed', 'waiting'), pick(...versionPhases))
    })),
    run: { id: '0', startedMs: mostly(0, wallMs), chosen: 0, refusesCommands: false },
    ...omitUndefined({ labels: mostly(undefined, { region: 'eu' }, { region: 'us' }), load: mostly(undefined, 3) }),
    ...omitUndefined({ hasStopped: mostly<true | undefined>(undefined, undefined, true) })
  }
  mostly<() => unknown>(
    () =>
      peer.input({
        fact: 'announcement',
        announcement,
        admission,
        ageMs: 0,
        silentMs: mostly(undefined, minute, 40 * minute)
      }),
    () => peer.input({ fact: 'silence', peers: [announcement.peer], silentMs: mostly(0, undefined, 9 * minute) }),
    () => peer.input({ fact: 'admissions', admissions: new Map([[announcement.peer, admission]]) }),
    () => (simulation.nowMs += 5 * minute),
    () => (simulation.nowMs += pick(1, 15) * minute),
    () => (simulation.wallJumpMs += pick(-10, -5, 5) * minute),
    () => recordAwaitedPeers(peer.state, peer.state.versions.get(3)!.waited, [announcement.peer], simulation.nowMs),
    () =>
      peer.input(
        pick(
          { fact: 'operator', word: 'resume', version: 3 },
          { fact: 'resume', version: 3, order: String(seq) },
          { fact: 'versionTrusted', descriptor: log[3]!.descriptor },
          { fact: pick('forked', 'unforked'), version: 3 }
        )
      )
  )()
}

const worlds = fc.record({
  seed: fc.noShrink(fc.integer()),
  others: fc.constantFrom(3, 12, 80),
  isWholeClass: fc.boolean()
})
const events = 150

it('the cached counts match a full recount for every rule, after every event', async () => {
  const seen = new Set<string>()
  await fc.assert(
    fc.property(worlds, ({ seed, others, isWholeClass }) => {
      const peer = waitingPeer(seed)
      const self = {
        peer: peer.id,
        class: 'Counter3',
        groups: ['a'],
        labels: {},
        running: 2,
        place: 0.1,
        callsPerSecond: 0,
        readyMs: 0
      }
      for (let seq = 1; seq <= events; seq++) {
        randomEvent(peer, others, seq)
        const { state, now } = peer
        const progress = state.versions.get(3)!
        const health = findHealthWait(state, 3, now)
        const serving = findPeerReadinessWait(state, progress, now)
        seen.add(`${health === undefined} ${serving === undefined}`)
        expect({
          failures: health && {
            peers: [...health.peers!],
            tried: Number(/ of (\d+) /.exec(health.reason as string)?.[1])
          },
          late: [...(serving?.peers ?? [])],
          isCommitted: isCommittedByMajority(state, 3, now),
          behind: listServedOldVersions(state, now)[0]?.peers.map(each => each.peer),
          guides: listReachableMembers(state, now),
          schedule: buildSchedulePeerInputs(state, progress, { self, isWholeClass }, now)
        }).toEqual({
          failures: recount.findBlockingFailures(state, 3, now),
          late: recount.listPeersNotYetServing(state, progress, now),
          isCommitted: recount.isCommittedElsewhere(state, 3, now),
          behind: recount.listPeersBlockingRetirement(state, 1, now),
          guides: recount.listReachableMembers(state, now),
          schedule: recount.schedulePeers(state, progress, { self, isWholeClass }, now)
        })
      }
    }),
    { numRuns: propertyRuns(20) }
  )
  expect(seen.size, 'both gates were open and closed in all combinations').toBe(4)
})

it('decides and announces the same as a peer that runs all rules after every input', async () => {
  await fc.assert(
    fc.property(worlds, ({ seed, others }) => {
      const [lazy, eager] = [waitingPeer(seed), waitingPeer(seed)]
      const outcomeOf = ({ state, disk }: SimulatedPeer) => [state.announced, state.lastEffect, disk.journal.length]
      for (let seq = 1; seq <= events; seq++) {
        eager.state.roster.clearQueryCache()
        eager.state.idleUntilMonoMs = -Infinity
        for (const peer of [lazy, eager]) {
          randomEvent(peer, others, seq)
          const id = peer.state.versions.get(3)?.effect
          const decision = { decision: 'wait', kind: 'approval', reason: 'not approved' } as const
          if (id !== undefined && phaseOf(peer, 3) === 'waiting' && seq % 4 === 0)
            peer.input({ fact: 'done', id, outcome: { of: 'evaluateSchedule', ok: true, decision } })
        }
        expect(outcomeOf(lazy)).toEqual(outcomeOf(eager))
      }
    }),
    { numRuns: propertyRuns(10) }
  )
})

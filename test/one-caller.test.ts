// These tests check that a faulty version stops an upgrade, but a single hostile caller does not (§2c, decision 59):
// - A caller that blocks the host process is banned from the method. The upgrade still reaches all peers.
// - If a version fails without being called, the peer stops serving that version. After two peers have seen this failure, no other peer
//   starts serving the version.

import { CallError } from '@instar/core'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/local-network'
import type { PeerStatus } from '@instar/node/control'
import { afterEach, describe, expect, it } from 'vitest'
import { forwarder } from './fixtures/faulty/forwarder-class.js'
import { fixtureModule } from './fixtures/modules.js'
import { runsEverything } from './fixtures/selection.js'

const timing = { stallMs: 3000, retryMinMs: 100 }
const names = ['one', 'two', 'three', 'four', 'five']
const patienceMs = 110_000

let network: LocalNetwork
afterEach(() => network.stop())

async function start(count: number): Promise<readonly LocalPeer[]> {
  network = await createLocalNetwork({ classes: [fixtureModule('faulty/bad-class')] })
  const peers = await network.startPeers(names.slice(0, count), { timing })
  for (const peer of peers) await peer.until('serves', ({ served }) => served !== undefined)
  return peers
}

const phaseOf = ({ versions }: PeerStatus): string | undefined => versions.find(each => each.version === 2)?.phase
const reasonOf = ({ versions }: PeerStatus): string => versions.find(each => each.version === 2)?.reason ?? ''

async function caller() {
  const client = await network.client()
  return async (peer: LocalPeer, version: 1 | 2, method: string): Promise<unknown> => {
    const className = version === 1 ? 'Bad' : 'Worse'
    const call = { className, version, method, kind: 'query', args: [], deadlineMs: 60_000 } as const
    return client.call(peer.id, call).catch((error: unknown) => (error instanceof CallError ? error.code : error))
  }
}

describe('a method that blocks its host, in the old and in the new version,', () => {
  it('is banned for each caller that has called it, and stops no upgrade', { timeout: 300_000 }, async () => {
    const peers = await start(runsEverything ? 5 : 3)
    await network.upgrade(peers[0]!, {
      modules: [fixtureModule('faulty/bad-upgrade')],
      schedule: 'manual',
      stable: '0s'
    })
    for (const peer of peers) await peer.until('waits with version 2', status => phaseOf(status) === 'waiting')
    const [attacker, another, honest] = [await caller(), await caller(), await caller()]
    const victims = peers.slice(0, 2)
    await Promise.all(
      victims.map(async peer => {
        const old = honest(peer, 1, 'count')
        expect(await attacker(peer, 2, 'loop')).toBe('OutOfContract')
        expect(await attacker(peer, 2, 'loop')).toBe('MethodBanned')
        expect(await another(peer, 2, 'loop')).toBe('OutOfContract')
        expect(await old).toBe(0)
        expect([await honest(peer, 1, 'count'), await honest(peer, 2, 'count')]).toEqual([0, 0])
        const status = await peer.status()
        expect([phaseOf(status), status.served, status.host.restarts]).toEqual(['waiting', [1, 2], 2])
      })
    )
    for (const peer of peers) await peer.control.approve(2)
    for (const peer of peers)
      await peer.until('has committed version 2', status => phaseOf(status) === 'committed', patienceMs)
  })
})

describe('an input that one caller sends through two trusted peers', () => {
  it('can make the trials of two peers fail, but does not stop the other peers', async () => {
    network = await createLocalNetwork({ classes: [fixtureModule('faulty/forwarder-class')] })
    const peers = await network.startPeers(names.slice(0, 4))
    const [senders, victims] = [peers.slice(0, 2), peers.slice(2)]
    const modules = [fixtureModule('faulty/forwarder-patch')]
    await network.upgrade(peers[0]!, { command: 'patch', modules, schedule: 'manual', stable: '1h' })
    for (const peer of peers) await peer.until('waits with version 2', status => phaseOf(status) === 'waiting')
    const stranger = await network.client()
    const passOn = (victim: LocalPeer, input: number) =>
      Promise.allSettled(
        senders.flatMap(({ id }) =>
          Array.from({ length: 40 }, () => stranger.object(forwarder, id, { version: 1 }).rootAt(victim.id, input))
        )
      )

    for (const victim of victims) {
      await passOn(victim, 1)
      await victim.control.approve(2)
      await victim.until('is on trial', status => phaseOf(status) === 'trial')
      await passOn(victim, -1)
      await victim.until('has rolled back', status => phaseOf(status) === 'rolledBack')
    }

    const [other] = senders as [LocalPeer]
    const hasRolledBack = ({ versions }: PeerStatus['peers'][number]) =>
      versions.some(each => each.phase === 'rolledBack')
    await other.until('has heard of both rollbacks', status => status.peers.filter(hasRolledBack).length === 2)
    await other.control.approve(2)
    await other.until('tries version 2', status => phaseOf(status) === 'trial')
  })
})

describe.runIf(runsEverything)('work that a call leaves to a module-level timer', () => {
  const starters = [
    ['the import', 'queue', {}],
    ['a probe', 'lazy-queue', { health: 'probe:ping' }]
  ] as const
  const enqueue = async (peer: LocalPeer, work: 'loop' | 'throw') =>
    (await network.client()).call(peer.id, { className: 'Queue', version: 1, method: 'enqueue', args: [work] })

  it.each(starters)(
    'can block the host, but does not make the version fail if %s has started the timer',
    async (_, name, more) => {
      network = await createLocalNetwork({ classes: [fixtureModule(`faulty/${name}-class`)] })
      const [peer] = (await network.startPeers(['one'], { timing })) as [LocalPeer]
      const modules = [fixtureModule(`faulty/${name}-upgrade`)]
      await network.upgrade(peer, { modules, introduceOver: '0s', probation: '15s', stable: '0s', ...more })
      await peer.until('is on probation', status => phaseOf(status) === 'probation')
      await enqueue(peer, 'loop')
      const hasEnded = (status: PeerStatus) => ['committed', 'introduceFailed'].includes(phaseOf(status) ?? '')
      const end = await peer.until('has committed or given up version 2', hasEnded, patienceMs)
      expect([phaseOf(end), end.host.restarts]).toEqual(['committed', 1])
    }
  )

  it.each(starters)(
    'can crash two peers, but does not stop a third if %s has started the timer',
    async (_, name, more) => {
      network = await createLocalNetwork({ classes: [fixtureModule(`faulty/${name}-class`)] })
      const [other, ...victims] = (await network.startPeers(names.slice(0, 3), { timing })) as [
        LocalPeer,
        ...LocalPeer[]
      ]
      const modules = [fixtureModule(`faulty/${name}-upgrade`)]
      await network.upgrade(other, { modules, schedule: 'manual', probation: '15s', stable: '0s', ...more })
      for (const victim of victims) await victim.until('is on probation', status => phaseOf(status) === 'probation')
      await Promise.all(victims.map(victim => enqueue(victim, 'throw')))
      const hasFailed = ({ versions }: PeerStatus['peers'][number]) =>
        versions.some(each => each.phase === 'introduceFailed')
      await other.until('has heard of both failures', ({ peers }) => peers.filter(hasFailed).length === 2)
      await other.control.approve(2)
      await other.until('has committed version 2', status => phaseOf(status) === 'committed', patienceMs)
    }
  )
})

describe.runIf(runsEverything)('a new version whose health probe blocks its host', () => {
  it('is withdrawn at the first two peers, and no other peer introduces it', { timeout: 300_000 }, async () => {
    const peers = await start(5)
    await network.upgrade(peers[0]!, {
      modules: [fixtureModule('faulty/bad-upgrade')],
      health: 'probe:loop',
      introduceOver: '10m',
      probation: '1m'
    })
    const isStopped = (status: PeerStatus): boolean =>
      phaseOf(status) === 'introduceFailed' || /failed at 2 of 2 peers/.test(reasonOf(status))
    const ends = await Promise.all(peers.map(peer => peer.until('is stopped', isStopped, patienceMs)))
    expect(ends.map(phaseOf).sort()).toEqual([
      'introduceFailed',
      'introduceFailed',
      'rehearsing',
      'rehearsing',
      'rehearsing'
    ])
    const honest = await caller()
    for (const peer of peers) expect(await honest(peer, 1, 'count')).toBe(0)
  })
})

import { describe, expect, it } from 'vitest'
import type { ClassUpgrade, Schedule } from '@instar/formats'
import { Cluster, replicatedProgramFields } from './cluster.js'
import { classUpgrade, repairDescriptor } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import type { SimulatedPeer } from './simulation.js'

type Three = [SimulatedPeer, SimulatedPeer, SimulatedPeer]
const longMs = 300_000
const scheduled = (over: Partial<Schedule>) => ({ schedule: { ...classUpgrade(2).schedule, ...over } })
const reasonAt = (peer: SimulatedPeer, version = 2) => peer.reasonOf(version)
const reversible = (version: number): Partial<ClassUpgrade> => (version > 1 ? { back: 'transform' } : {})

function untilTrial(cluster: Cluster): SimulatedPeer {
  const onTrial = () => cluster.peers.find(peer => phaseOf(peer, 2) === 'trial')
  cluster.run(() => onTrial() !== undefined)
  return onTrial()!
}

describe('the members of a replicated program', () => {
  it.for([1, 2, 3, 7])('upgrade one at a time without a signed group, if they are %i', peers => {
    const cluster = new Cluster({ peers })
    cluster.release()
    cluster.finish()
    expect(cluster.downMax).toBe(1)
  })

  it('wait for a member that is down, despite the deadline and `approve --now`', () => {
    const cluster = new Cluster()
    const [a, , c] = cluster.peers as Three
    c.kill()
    cluster.release(scheduled({ deadline: '2020-01-01T00:00:00.000Z' }))
    cluster.pass(5000)
    a.input({ fact: 'operator', word: 'goNow', version: 2 })
    cluster.pass(longMs)
    expect(cluster.running()).toEqual([1, 1, 1])
    expect(cluster.peers.map(peer => reasonAt(peer)).join()).toContain(`not answering: …${c.id.slice(-8)}`)
    c.boot()
    cluster.finish()
  })

  it('check their program before they grant, and let an unready member upgrade alone', () => {
    let isBroken = false
    const cluster = new Cluster({ faults: { member: peer => (isBroken && peer.index === 2 ? 'unready' : undefined) } })
    isBroken = true
    cluster.peers[0]!.input({ fact: 'configChanged' })
    cluster.release()
    cluster.pass(30_000)
    expect(cluster.downMax).toBe(0)
    cluster.pass(longMs)
    expect(cluster.running()).toEqual([1, 1, 2])
    isBroken = false
    cluster.finish()
  })

  it('report an unready member while no release is under way', () => {
    let isBroken = false
    const cluster = new Cluster({ faults: { member: peer => (isBroken && peer.index === 2 ? 'unready' : undefined) } })
    const [a, , c] = cluster.peers as Three
    const standing = () => a.state.roster.get(c.id)?.announcement.slot?.standing
    isBroken = true
    c.input({ fact: 'programUnready' })
    cluster.pass(5000)
    expect(standing()).toBe('recovering')
    isBroken = false
    cluster.pass(10_000)
    expect(standing()).toBe('up')
  })

  it('keep the last member back for an approval, even if all are out of service', () => {
    let isBroken = false
    const cluster = new Cluster({
      faults: { member: peer => (isBroken && peer.state.running === 1 ? 'unready' : undefined) }
    })
    isBroken = true
    for (const peer of cluster.peers) peer.input({ fact: 'programUnready' })
    cluster.pass(longMs)
    cluster.release(scheduled({ beforeLast: 'approval' }))
    cluster.pass(longMs)
    expect(cluster.running().sort()).toEqual([1, 2, 2])
    cluster.peers[cluster.running().indexOf(1)]!.input({ fact: 'operator', word: 'approve', version: 2 })
    cluster.finish()
  })

  it('keep the slot after the commit, until `caughtUp` has held without a break', () => {
    let [checks, isFlapping] = [0, true]
    const member = (peer: SimulatedPeer) =>
      isFlapping && peer.state.running === 2 && checks++ % 2 ? 'behind' : undefined
    const cluster = new Cluster({ faults: { member } })
    cluster.release()
    cluster.pass(120_000)
    expect(cluster.peers.map(peer => phaseOf(peer, 2)).sort()).toEqual(['committed', 'waiting', 'waiting'])
    isFlapping = false
    cluster.finish()
  })

  it('take turns to replace a `caughtUp` check that fails everywhere', () => {
    const cluster = new Cluster({ faults: { member: peer => (peer.state.running === 1 ? 'behind' : undefined) } })
    cluster.release()
    cluster.finish()
    expect(cluster.downMax).toBe(1)
  })

  it.for(['behind', 'unready'] as const)('let a repair reach a member that is %s at every other check', result => {
    let checks = 0
    const member = (peer: SimulatedPeer) => (peer.state.running === 2 && checks++ % 2 ? result : undefined)
    const cluster = new Cluster({ faults: { member } })
    cluster.release()
    cluster.pass(120_000)
    expect(cluster.running().sort()).toEqual([1, 1, 2])
    cluster.publish(repairDescriptor(cluster.log, 1, () => replicatedProgramFields(3)))
    cluster.pass(longMs)
    expect([cluster.running(), cluster.downMax]).toEqual([[3, 3, 3], 1])
  })

  it('count a member whose certificate has lost its admission key, until it is declared gone', () => {
    const cluster = new Cluster({ peers: 2 })
    const [a, b] = cluster.peers as Three
    b.kill()
    cluster.pass(30_000)
    a.input({ fact: 'configChanged' })
    const downAfter = (code: string) => {
      a.input({ fact: 'admissions', admissions: new Map([[b.id, { by: 'nothing', code, reason: code }]]) })
      cluster.pass(30_000)
      return cluster.downMax
    }
    expect(['NeedsNewerTrust', 'PeerGone'].map(downAfter)).toEqual([0, 1])
  })

  it('take turns to restart for a changed configuration', () => {
    const cluster = new Cluster()
    for (const peer of cluster.peers) peer.input({ fact: 'configChanged' })
    cluster.run(() => cluster.peers.every(peer => peer.state.host.plan?.configChanges === 1))
    expect(cluster.downMax).toBe(1)
  })

  it('roll back from a trial without asking', () => {
    const cluster = new Cluster()
    cluster.release()
    const holder = untilTrial(cluster)
    for (const peer of cluster.peers) if (peer !== holder) peer.kill()
    holder.input({ fact: 'operator', word: 'rollBack', version: 2 })
    cluster.pass(1000)
    expect(phaseOf(holder, 2)).toBe('rolledBack')
  })

  it('give up a refused rollback, also after a restart, and take a repair', () => {
    let attempts = 0
    const refusal = () => ({ cause: `refusal ${++attempts}`, stage: 'activated' as const })
    const cluster = new Cluster({ faults: { switch: ({ rollBack }) => rollBack && refusal() } })
    cluster.release()
    const holder = untilTrial(cluster)
    holder.input({ fact: 'operator', word: 'rollBack', version: 2 })
    cluster.pass(60_000)
    holder.kill()
    holder.boot()
    cluster.pass(60_000)
    expect([attempts, holder.state.host.status]).toEqual([3, 'up'])
    cluster.publish(repairDescriptor(cluster.log, 1, () => replicatedProgramFields(3)))
    cluster.finish()
    expect(cluster.downMax).toBe(1)
  })
})

describe('a signed group', () => {
  it('stops while the holder of its slot is gone, and goes on when another member replaces it', () => {
    const cluster = new Cluster({ peers: 4 }, reversible)
    const spare = cluster.peers[3]!
    spare.input({ fact: 'operator', word: 'hold' })
    cluster.sign(cluster.peers.slice(0, 3), 1)
    cluster.release()
    const holder = untilTrial(cluster)
    holder.kill()
    cluster.pass(longMs)
    const others = cluster.peers.filter(peer => peer !== holder)
    expect(others.map(peer => peer.state.running)).toEqual([1, 1, 1])
    cluster.down.clear()
    cluster.sign(others, 1)
    spare.input({ fact: 'operator', word: 'resume' })
    cluster.finish(others)
    expect(cluster.downMax).toBe(1)
  })

  it('makes a replica that it leaves out wait, without holding up its own members', () => {
    const cluster = new Cluster()
    const [a, b, c] = cluster.peers as Three
    cluster.sign([a, b], 1)
    cluster.release(scheduled({ deadline: '2020-01-01T00:00:00.000Z' }))
    cluster.pass(longMs)
    expect(cluster.running()).toEqual([2, 2, 1])
    expect(reasonAt(c)).toContain('no signed group contains')
    expect(a.state.roster.get(c.id)?.announcement.versions.at(-1)?.isBlocked).toBe(true)
    cluster.sign(cluster.peers, 1)
    cluster.finish()
    expect(cluster.downMax).toBe(1)
  })

  it('with two slots uses only one while a member is down', () => {
    const cluster = new Cluster({ peers: 5 })
    cluster.sign(cluster.peers, 2)
    cluster.release()
    cluster.finish()
    expect(cluster.downMax).toBe(2)
    cluster.pass(5000)
    cluster.downMax = 0
    cluster.peers[0]!.kill()
    cluster.release(scheduled({ deadline: '2020-01-01T00:00:00.000Z' }))
    cluster.finish(cluster.peers.slice(1))
    expect(cluster.downMax).toBe(1)
  })

  it('reverts a committed version at one member at a time', () => {
    const cluster = new Cluster({}, reversible)
    cluster.sign(cluster.peers, 1)
    cluster.release()
    cluster.finish()
    const fixed = repairDescriptor(cluster.log, 1)
    cluster.publish({ ...fixed, classes: fixed.classes.slice(1), withoutUpgradeFrom: [2], reverts: true })
    cluster.run(() => cluster.peers.some(peer => reasonAt(peer, 3)?.includes('is rolled back first, but at most 1')))
    cluster.finish()
    expect(cluster.downMax).toBe(1)
  })

  it.for([
    ['approval', 1],
    ['approval', 2],
    [longMs, 1]
  ] as const)('keeps its last member back for %s, with a limit of %i', ([beforeLast, limit]) => {
    const cluster = new Cluster({ peers: 4 })
    cluster.sign(cluster.peers, limit)
    cluster.release(scheduled({ beforeLast, deadline: '2020-01-01T00:00:00.000Z' }))
    cluster.pass(longMs)
    expect(cluster.running().sort()).toEqual([1, 2, 2, 2])
    const last = cluster.peers[cluster.running().indexOf(1)]!
    expect(reasonAt(last)).toContain('the last member of group g')
    if (beforeLast === 'approval') last.input({ fact: 'operator', word: 'approve', version: 2 })
    cluster.finish()
  })
})

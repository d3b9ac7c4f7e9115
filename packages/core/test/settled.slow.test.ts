import { expect, it } from 'vitest'
import { defaultTiming, sha256Hex, type ClassUpgrade, type HostPlan, type Program } from '@instar/formats'
import type { Effect } from '../src/index.js'
import { committedInstarRelease } from '../src/hosting/instar-releases.js'
import { Cluster, replicatedProgramFields } from './cluster.js'
import { classUpgrade, descriptor, repairDescriptor } from '../../formats/test/descriptors.js'
import { crashHost, phaseOf } from './one-peer.js'
import type { SimulatedPeer, SimulationOptions } from './simulation.js'

const minuteMs = 60_000
const { schedule } = classUpgrade(2)

function program(version: number, over: Partial<Program> = { settled: '/idle' }): Partial<ClassUpgrade> {
  const files = { any: sha256Hex(`files ${version}`) }
  return {
    program: { files, run: ['./serve'], config: [], ...over },
    state: 'directory',
    transform: 'none',
    back: 'copy'
  }
}

/** Starts peers at version 1. The program of the first peer fails the check that `job.fails` names. */
function start(options: Partial<SimulationOptions> = {}, shape: (version: number) => Partial<ClassUpgrade> = program) {
  const job: { fails: 'behind' | 'unready' | undefined } = { fails: undefined }
  const member = ({ index }: SimulatedPeer, check: string) =>
    index === 0 && check === 'settled' ? job.fails : undefined
  const config = () => ({ programs: { platform: 'linux-x64' }, updates: { platform: 'linux-x64' } })
  const cluster = new Cluster({ peers: 1, config, ...options, faults: { member, ...options.faults } }, shape)
  const peer = cluster.peers[0]!
  const effects: Effect[] = []
  const act = peer.act.bind(peer)
  peer.act = effect => {
    effects.push(effect)
    act(effect)
  }
  const count = (name: Effect['effect']) => effects.filter(each => each.effect === name).length
  const upgrades = (): HostPlan[] =>
    effects.flatMap(each => (each.effect === 'switchHost' && each.purpose === 'upgrade' ? each.plan : []))
  const announced = (version = 2) => peer.state.announced?.versions.find(each => each.version === version)
  return { cluster, peer, job, count, upgrades, announced }
}

it('neither rehearses nor upgrades while the running program is not settled, and says so', () => {
  const { cluster, peer, job, count, announced } = start()
  job.fails = 'behind'
  cluster.release()
  cluster.pass(minuteMs)
  expect([count('rehearseState'), peer.state.running]).toEqual([0, 1])
  expect(announced()).toMatchObject({ phase: 'waiting', code: 'unsettled', isBlocked: true })
  expect(announced()?.reason).toContain('`instar peer approve 2 --now`')
  expect(peer.waitOf(2)?.code).toBe('busy')
  expect(announced()?.needs).toBeUndefined()
  cluster.pass(defaultTiming.introduceGraceMs)
  expect(announced()?.needs).toBe('settled')
  job.fails = undefined
  cluster.finish()
  const checks = count('checkProgram')
  cluster.pass(minuteMs)
  expect(count('checkProgram')).toBe(checks)
})

it('asks again before a switch that comes long after the rehearsal, and not in between', () => {
  const { cluster, peer, job, count, upgrades } = start({ asksOperators: true })
  cluster.release({ schedule: { ...schedule, strategy: { type: 'manual' } } })
  cluster.pass(minuteMs)
  expect([count('rehearseState'), count('checkProgram')]).toEqual([1, 1])
  job.fails = 'behind'
  peer.input({ fact: 'operator', word: 'approve', version: 2 })
  cluster.pass(minuteMs)
  expect(upgrades()).toEqual([])
  peer.input({ fact: 'operator', word: 'goNow', version: 2 })
  cluster.finish()
  expect(upgrades().map(each => each.patience)).toEqual([{ transfersMs: 5 * minuteMs, mustSettle: false }])
})

it('blames no version for a job that begins while the switch is prepared', () => {
  const { cluster, peer, job, upgrades, announced } = start()
  cluster.release()
  cluster.run(() => phaseOf(peer, 2) === 'preparing')
  const { effect: id } = peer.state.host.switching!
  peer.input({ fact: 'switchStage', id, stage: 'loaded', awaitsTransfers: true })
  expect(announced()?.reason).toBe('it lets running uploads and downloads finish, for at most 5 min')
  job.fails = 'behind'
  cluster.pass(minuteMs)
  expect(announced()).toMatchObject({ phase: 'waiting', code: 'unsettled' })
  expect([upgrades().length, peer.state.versions.get(2)?.attempt, peer.state.host.lastError]).toEqual([1, 0, undefined])
  job.fails = undefined
  cluster.finish()
})

it('ends the wait at the deadline', () => {
  const { cluster, peer, job } = start()
  job.fails = 'behind'
  const { createdAt } = descriptor(cluster.log)
  cluster.release({ schedule: { ...schedule, deadline: new Date(Date.parse(createdAt) + 2 * minuteMs).toISOString() } })
  cluster.pass(minuteMs)
  expect(peer.state.running).toBe(1)
  cluster.finish()
})

it('uses the check of the running version, so a late peer waits between two releases', () => {
  const { cluster, peer, job, count } = start({}, version => program(version, version === 2 ? undefined : {}))
  job.fails = 'behind'
  cluster.release()
  cluster.release()
  cluster.pass(minuteMs)
  expect([peer.state.running, count('rehearseState')]).toEqual([2, 1])
  job.fails = undefined
  cluster.finish()
})

it('does not wait for a program that is not ready for a minute, or that keeps crashing', () => {
  const unready = start()
  unready.job.fails = 'unready'
  unready.cluster.release()
  unready.cluster.pass(minuteMs / 2)
  expect(unready.peer.state.running).toBe(1)
  unready.cluster.finish()

  const { cluster, peer, job } = start()
  job.fails = 'behind'
  for (let crashes = 0; crashes < 5; crashes++) crashHost(peer)
  cluster.release()
  cluster.run(() => peer.state.running === 2, minuteMs)
})

it('lets neither the check nor transfers delay a rollback or a repair', () => {
  const { cluster, peer, job, upgrades } = start()
  cluster.release({ stableMs: 10 * minuteMs })
  cluster.run(() => phaseOf(peer, 2) === 'trial')
  job.fails = 'behind'
  peer.trust({ fact: 'halt', version: 2, unload: false, reason: 'bad' })
  cluster.run(() => peer.state.running === 1, minuteMs)
  expect(peer.state.host.plan?.patience).toBeUndefined()
  cluster.publish(repairDescriptor(cluster.log, 1, () => program(3)))
  cluster.finish()
  cluster.publish(repairDescriptor(cluster.log, 1, () => program(4)))
  cluster.finish()
  expect(upgrades().map(each => each.patience?.mustSettle)).toEqual([true, undefined, undefined])
})

it('protects the job from a repair of a version that this peer has never tried', () => {
  const { cluster, peer, job, announced } = start()
  job.fails = 'behind'
  cluster.release()
  cluster.publish(repairDescriptor(cluster.log, 1, () => program(3)))
  cluster.pass(minuteMs)
  expect([peer.state.running, announced(3)?.code]).toEqual([1, 'unsettled'])
})

it('leaves the slot of a busy member to the others, and installs one version at a time there', () => {
  const member = (version: number) => ({
    ...replicatedProgramFields(version),
    program: { ...replicatedProgramFields(version).program!, settled: '/idle' }
  })
  const { cluster, job, upgrades } = start({ peers: 3 }, member)
  job.fails = 'behind'
  for (const _ of [2, 3]) {
    cluster.release()
    cluster.finish(cluster.peers.slice(1))
  }
  expect(cluster.running()).toEqual([1, 3, 3])
  job.fails = undefined
  cluster.finish()
  expect([cluster.downMax, upgrades().map(each => each.object.version)]).toEqual([1, [2, 3]])
})

it('delays the restart for an update of Instar too', () => {
  const { cluster, peer, job } = start()
  job.fails = 'behind'
  const instar = { release: '0.1.0', files: { 'linux-x64': sha256Hex('archive') }, schedule, stableMs: 5000 }
  cluster.publish(descriptor(cluster.log, { classes: [], instar }))
  cluster.pass(minuteMs)
  expect(peer.reasonOf(2)).toContain('`settled` check')
  job.fails = undefined
  cluster.run(() => committedInstarRelease(peer.state) === '0.1.0')
})

it('multiplies the time limits of a release by `limitFactor`', () => {
  const probes = new Set<number>()
  const { cluster, peer } = start(
    { timing: { limitFactor: 3 }, probe: (_, { timeoutMs }) => void probes.add(timeoutMs) },
    version => program(version, { readyMs: 1000 })
  )
  cluster.release({ stableMs: 2 * minuteMs, health: { timeoutMs: minuteMs } })
  cluster.finish()
  expect(peer.state.host.plan?.object.program).toMatchObject({ readyMs: 3000, stopMs: 30_000, checkMs: 15_000 })
  expect([peer.state.host.plan?.limits.limitFactor, ...probes]).toEqual([3, 15_000])
})

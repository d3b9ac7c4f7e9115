import { expect, it } from 'vitest'
import { type ScheduleInputs, sha256Hex, type Strategy } from '@instar/formats'
import { previewCleanUp } from '../src/index.js'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement } from './claims.js'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { Simulation, type SimulationOptions } from './simulation.js'

const go = { decision: 'upgrade', reason: 'go' } as const
const wait = { decision: 'wait', kind: 'time', reason: 'closed' } as const
const fail = new Error('TypeError: broken')
const authored = { type: 'function', bundle: sha256Hex('function'), entry: 'schedule.mjs' } as const
const deadline = '2026-01-01T00:30:00.000Z'

/** Starts one peer, and publishes version 2 with this strategy. */
function publish(
  strategy: Strategy,
  answer: NonNullable<SimulationOptions['evaluate']>,
  options: Partial<SimulationOptions> = {}
) {
  const asked: ScheduleInputs[] = []
  const simulation = new Simulation({
    peers: 1,
    seed: 1,
    ...options,
    evaluate(effect) {
      asked.push(effect.inputs)
      return answer(effect)
    }
  })
  const peer = simulation.peers[0]!
  const schedule = { strategy, deadline, deadlineSpreadMs: 0 }
  const [first, second] = createVersionLog(2, version => ({
    classes: [classUpgrade(version, version === 2 ? { schedule } : {})]
  }))
  peer.boot()
  simulation.publish(first!.descriptor)
  simulation.run(() => peer.state.host.status === 'up')
  simulation.publish(second!.descriptor)
  let seq = 0
  /** Lets another peer announce a change that schedules can read. */
  const change = (): void =>
    receiveAnnouncement(
      peer,
      { ...createAnnouncement(peer, 'other', 2, 'waiting', ++seq), labels: { seq: `${seq}` } },
      certifiedAdmission
    )
  const pauses = (): number[] => asked.slice(1).map(({ nowMs }, i) => nowMs - asked[i]!.nowMs - 1)
  return { simulation, peer, asked, change, pauses, reason: () => peer.reasonOf(2) }
}

it.each([
  ['a failing function is tried again after growing pauses', fail, [50, 100, 200, 400]],
  ['a waiting function runs once a second', wait, [1000, 1000, 1000, 1000]]
])('%s, however often other peers change', (_, outcome, expected) => {
  const { simulation, asked, change, pauses } = publish(authored, () => {
    change()
    return outcome
  })
  simulation.run(() => asked.length === 5)
  expect(pauses()).toEqual(expected)
})

it('a function can allow the upgrade although another peer changes during each evaluation', () => {
  const { simulation, peer, change } = publish(authored, () => {
    change()
    return go
  })
  simulation.run(() => peer.isCommittedAt(2), 10_000)
})

it('a function can allow the upgrade although one of 1,000 peers changes every millisecond', () => {
  let answer: typeof go | typeof wait = wait
  const { simulation, peer, asked, change } = publish(authored, () => answer)
  simulation.run(() => asked.length === 2)
  for (let i = 0; i < 1000; i++)
    receiveAnnouncement(peer, createAnnouncement(peer, `member ${i}`, 2, 'waiting'), certifiedAdmission)
  answer = go
  const keepChanging = (): void => {
    change()
    simulation.always(peer, 1, keepChanging)
  }
  keepChanging()
  simulation.run(() => peer.state.running === 2, 3000)
})

it('another peer does not lose its turn while the function fails', () => {
  const strategy: Strategy = { type: 'all', of: [authored, { type: 'rolling', maxUnavailable: 1 }] }
  let isBroken = false
  const { simulation, peer, asked, change } = publish(strategy, ({ inputs }) =>
    isBroken ? fail : { ...wait, waitsFor: inputs.members.map(each => each.peer) }
  )
  simulation.run(() => asked.length === 1)
  change()
  simulation.run(() => peer.state.versions.get(2)?.waited.sinceMonoMs.size === 1)
  isBroken = true
  simulation.run(() => simulation.nowMs > 20 * 60_000, 3_600_000)
  expect(asked.at(-1)?.members).toMatchObject([{ overstays: false }])
})

it.each<Strategy>([authored, { type: 'all', of: [authored, { type: 'manual' }] }])(
  'a failing function delays an approved peer until the deadline, and no longer ($type)',
  strategy => {
    const { simulation, peer, asked, reason } = publish(strategy, () => fail)
    simulation.run(() => asked.length === 2)
    expect(reason()).toContain('TypeError: broken')
    peer.input({ fact: 'operator', word: 'approve', version: 2 })
    simulation.run(() => peer.isCommittedAt(2), 3_600_000)
    expect(simulation.wallMs()).toBeGreaterThan(Date.parse(deadline))
  }
)

it('a peer fetches and keeps the bundle of a function, and fetches it again if it is lost', () => {
  const { simulation, peer, asked } = publish(authored, () => wait)
  simulation.run(() => asked.length === 1)
  peer.input({ fact: 'oldStates', states: [] })
  expect(previewCleanUp(peer.state, peer.now).bundles.bundles).toContain(authored.bundle)
  expect(peer.disk.bundles.delete(authored.bundle)).toBe(true)
  peer.input({ fact: 'bundleLost', bundle: authored.bundle })
  simulation.run(() => asked.length === 2)
  expect(peer.disk.bundles).toContain(authored.bundle)
})

it('a waiting function sees the size of the state change', () => {
  let stateBytes = 5000
  const { simulation, asked } = publish(authored, () => wait, { faults: { machine: () => ({ stateBytes }) } })
  simulation.run(() => asked.length === 1)
  stateBytes = 10
  simulation.run(() => asked.length === 3)
  expect([asked[0]?.self.stateBytes, asked[2]?.self.stateBytes]).toEqual([5000, 10])
})

// These tests run the real core and the real scheduler in simulated time. They check that peers introduce a version and upgrade to it in
// the same order.
import { type ClassUpgrade, createFailureReason, type Phase, type Strategy, toLocalTime } from '@instar/formats'
import { evaluate } from '@instar/scheduler'
import { expect, it } from 'vitest'
import { computeRollOutPosition } from '../../packages/formats/src/schedule/roll-out-position.js'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement } from '../../packages/core/test/claims.js'
import { asPatch, classUpgrade, createVersionLog, twinUpgrade } from '../../packages/formats/test/descriptors.js'
import { phaseOf } from '../../packages/core/test/one-peer.js'
import { Simulation, type SimulatedPeer, type SimulationOptions } from '../../packages/core/test/simulation.js'

export const minute = 60_000
const day = 24 * 60 * minute
export const waves = { type: 'waves' } as const
export const labelledCanaryStrategy: Strategy = { type: 'canary', stages: [{ labels: { ring: 'early' } }] }

/** Simulated peers that are about to receive version 2, by default a twin upgrade. The last peer in the roll-out order has the label `ring=early`. */
export class SimulatedRollOut {
  readonly simulation: Simulation
  /** The peers, in roll-out order. */
  readonly line: readonly SimulatedPeer[]
  readonly last: SimulatedPeer

  constructor(
    size: number,
    strategy: Strategy,
    over: Partial<ClassUpgrade> = {},
    faults: SimulationOptions['faults'] = {}
  ) {
    const schedule = { strategy, deadline: '2026-01-01T02:00:00.000Z', deadlineSpreadMs: 0 }
    const [first, second] = createVersionLog(2, version => ({
      classes:
        version === 1
          ? [classUpgrade(1), classUpgrade(1, { newClass: 'Server' })]
          : [twinUpgrade(2, { schedule, probationMs: minute, stableMs: minute, retirement: { quietMs: day }, ...over })]
    }))
    this.simulation = new Simulation({
      peers: size,
      seed: 1,
      faults,
      announceEveryMs: 1000,
      config: peer => ({ labels: peer === this.last ? { ring: 'early' } : {} }),
      timing: { lookEveryMs: 5 * minute },
      evaluate: ({ schedule, inputs }) => evaluate(schedule.strategy, inputs, toLocalTime)
    })
    this.line = this.simulation.peers.toSorted(
      (a, b) => computeRollOutPosition(a.id, second!.chainId) - computeRollOutPosition(b.id, second!.chainId)
    )
    this.last = this.line.at(-1)!
    for (const peer of this.line) peer.boot()
    this.simulation.publish(first!.descriptor)
    this.until(() => this.line.every(peer => peer.isSettledAt(1) && peer.state.roster.size === size - 1))
    this.simulation.publish(second!.descriptor)
  }

  /** Returns the positions in `line` of the peers at which version 2 has ever had this phase. */
  reached(phase: Phase): number[] {
    const hasReached = ({ disk }: SimulatedPeer) =>
      disk.journal.some(each => each.type === 'phase' && each.version === 2 && each.phase === phase)
    return this.line.flatMap((peer, place) => (hasReached(peer) ? [place] : []))
  }

  count(phase: Phase): number {
    return this.line.filter(peer => phaseOf(peer, 2) === phase).length
  }

  pass(ms: number): void {
    let isDue = false
    this.simulation.always(this.last, ms, () => (isDue = true))
    this.simulation.run(() => isDue, ms)
  }

  /** Advances simulated time until the condition holds, and checks it once a second. */
  until(isMet: () => boolean, limitMs = 30 * minute): void {
    for (let ms = 0; ms < limitMs && !isMet(); ms += 1000) this.pass(1000)
    expect(
      isMet(),
      this.line
        .slice(0, 5)
        .map(peer => peer.describe())
        .join('\n')
    ).toBe(true)
  }

  /** For five minutes, crashes each host in which version 2 has this phase. */
  crashIn(phase: 'probation' | 'trial'): void {
    for (let ms = 0; ms < 5 * minute; ms += 5000) {
      this.pass(5000)
      for (const peer of this.line.filter(each => phaseOf(each, 2) === phase)) {
        const { plan, object } = peer.state.host.plan!
        peer.input({
          fact: 'hostExited',
          plan,
          cause: createFailureReason('hostEnded', 'it exited'),
          crash: true,
          suspect: phase === 'trial' ? object.revision : 2
        })
      }
    }
  }

  /** Sends an operator's `hold` or `resume` to the first four peers in the roll-out order. */
  tellFour(word: 'hold' | 'resume'): void {
    for (const peer of this.line.slice(0, 4)) peer.input({ fact: 'operator', word })
  }
}

/** Declares the tests that run in small and in large networks. */
export function testRollOutOrder(size: number): void {
  it('the labelled canary loads and upgrades first', () => {
    const rollOut = new SimulatedRollOut(size, labelledCanaryStrategy)
    rollOut.pass(minute)
    expect([phaseOf(rollOut.last, 2), rollOut.count('rehearsing')]).toEqual(['probation', size - 1])
    rollOut.until(() => rollOut.count('trial') > 0)
    rollOut.pass(minute - 2000)
    expect(rollOut.reached('trial')).toEqual([size - 1])
    rollOut.until(() => rollOut.count('committed') === size)
  })

  it('four held peers that are resumed during the trial of the fifth wait for it, and pause when it fails', () => {
    const rollOut = new SimulatedRollOut(size, waves, asPatch)
    rollOut.tellFour('hold')
    rollOut.until(() => rollOut.count('trial') > 0)
    rollOut.tellFour('resume')
    rollOut.pass(45_000)
    rollOut.crashIn('trial')
    expect([rollOut.reached('trial'), rollOut.count('rolledBack')]).toEqual([[4], 1])
  })

  it.each<Strategy>([
    { type: 'window', days: ['thu'], from: '00:03', to: '01:00', zone: 'UTC' },
    { type: 'afterClass', class: 'Server' }
  ])('a bad patch under $type reaches one peer', strategy => {
    const rollOut = new SimulatedRollOut(size, strategy, asPatch)
    rollOut.pass(2 * minute)
    expect(rollOut.count('waiting')).toBe(size)
    const server = { class: 'Server' }
    for (const peer of rollOut.line)
      receiveAnnouncement(
        peer,
        { ...createAnnouncement(peer, 'server', 2, 'committed'), ...server },
        { ...certifiedAdmission, ...server }
      )
    rollOut.crashIn('trial')
    expect([rollOut.reached('trial'), rollOut.count('rolledBack')]).toEqual([[0], 1])
  })

  it('a twin under manual is introduced everywhere, and upgrades nowhere', () => {
    const rollOut = new SimulatedRollOut(size, { type: 'manual' })
    rollOut.pass(minute)
    expect(rollOut.count('rehearsing')).toBe(size - 1)
    rollOut.pass(12 * minute)
    expect(new Set(rollOut.line.map(peer => `${phaseOf(peer, 2)} ${peer.served()?.join()}`))).toEqual(
      new Set(['waiting 1,2'])
    )
  })
}

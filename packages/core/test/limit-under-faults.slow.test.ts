import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { budget, propertyRuns } from '../../../test/property-budget.js'
import type { CoreEvent } from '../src/index.js'
import { Cluster, replicatedProgramFields } from './cluster.js'
import { classUpgrade } from '../../formats/test/descriptors.js'
import type { SimulatedPeer } from './simulation.js'

/** Changes what a peer's core knows before each input. */
type Mistake = (peer: SimulatedPeer, fact: CoreEvent) => CoreEvent

/** A member that has been dead or unready for this long must count as down: longer than a request is valid. */
const noticedAfterMs = 15_100

/** A group of two to five members under random faults. It throws as soon as a member goes down beyond the limit. */
class Storm {
  readonly cluster: Cluster
  readonly #limit: number
  readonly #cutOff = new Set<SimulatedPeer>()
  readonly #deadSinceMs = new Map<SimulatedPeer, number>()
  readonly #unreadySinceMs = new Map<SimulatedPeer, number>()
  #isRaging = false

  constructor(seed: number) {
    const peers = [2, 3, 3, 3, 3, 4, 5][seed % 7]!
    const isProgram = seed % 3 > 0
    const faults = {
      member: (peer: SimulatedPeer) => (this.#unreadySinceMs.has(peer) ? ('unready' as const) : undefined),
      delaysMs: (from: SimulatedPeer, to: SimulatedPeer) => this.#delaysMs(from, to)
    }
    // No member stays unready for long enough to upgrade without a slot.
    const timing = { programSilenceMs: 3_600_000 }
    this.cluster = new Cluster(
      { seed, peers, faults, timing },
      isProgram ? replicatedProgramFields : () => ({ back: 'copy' })
    )
    this.#limit = peers > 2 ? 1 + this.cluster.random(2) : 1
    if (!isProgram || this.#limit > 1) this.cluster.sign(this.cluster.peers, this.#limit)
    this.cluster.onDown = peer => this.#assertLimit(peer)
  }

  /** Releases a version whose deadline has passed, injects faults, ends them, and waits until all members have committed. */
  run(): void {
    const { cluster } = this
    this.#isRaging = true
    cluster.release({ schedule: { ...classUpgrade(2).schedule, deadline: '2020-01-01T00:00:00.000Z' } })
    for (let i = 0; i < 9; i++) {
      this.#strike(cluster.peers[cluster.random(cluster.peers.length)]!)
      cluster.pass(cluster.random(cluster.random(5) === 0 ? 25_000 : 1000))
    }
    this.#isRaging = false
    this.#unreadySinceMs.clear()
    cluster.sign(cluster.peers, this.#limit)
    for (const peer of cluster.peers) if (this.#deadSinceMs.delete(peer)) peer.boot()
    // Peers that meet again exchange their newest announcements.
    for (const peer of cluster.peers) cluster.deliver(peer, peer.announced!)
    cluster.pass(5000)
    for (const peer of cluster.peers) peer.trust({ fact: 'resume', version: 2, order: 'after the faults' })
    for (const peer of cluster.peers)
      if (peer.state.holds.has(2)) peer.input({ fact: 'operator', word: 'resume', version: 2 })
    cluster.finish()
  }

  #strike(peer: SimulatedPeer): void {
    const { cluster } = this
    const faults = [
      () => this.#cutOff.delete(peer) || this.#cutOff.add(peer),
      () => {
        peer.kill()
        if (this.#deadSinceMs.delete(peer) || cluster.random(2) === 0) peer.boot()
        else this.#deadSinceMs.set(peer, cluster.nowMs)
      },
      () =>
        this.#unreadySinceMs.delete(peer) ||
        (peer.state.host.plan?.object.program && this.#unreadySinceMs.set(peer, cluster.nowMs)),
      () => (peer.clockErrorMs = (cluster.random(2000) - 1000) * 86_400_000),
      () => peer.input({ fact: 'configChanged' }),
      () => peer.input({ fact: 'operator', word: 'goNow', version: 2 }),
      () => peer.input({ fact: 'operator', word: 'rollBack', version: 2 }),
      // Only this peer learns of a new list.
      () => cluster.sign(cluster.peers, 1, [peer]),
      () => this.#cutOff.clear()
    ]
    faults[cluster.random(faults.length)]!()
  }

  #delaysMs(from: SimulatedPeer, to: SimulatedPeer): number[] {
    if (!this.#isRaging) return [10]
    if (this.#cutOff.has(from) !== this.#cutOff.has(to)) return []
    const { cluster } = this
    const copies = [0, 1, 1, 1, 1, 1, 1, 1, 2, 3][cluster.random(10)]!
    return Array.from({ length: copies }, () => 1 + cluster.random(cluster.random(10) === 0 ? 40_000 : 200))
  }

  #assertLimit(peer: SimulatedPeer): void {
    const { down, nowMs } = this.cluster
    const failed = [...this.#deadSinceMs, ...this.#unreadySinceMs].filter(
      ([, sinceMs]) => nowMs - sinceMs > noticedAfterMs
    )
    const { size } = new Set([...down, ...failed.map(([each]) => each)])
    if (size > this.#limit) throw new Error(`the limit is broken: peer ${peer.index} goes down as number ${size}`)
  }
}

function runStorm(seed: number, mistake?: Mistake): void {
  const storm = new Storm(seed)
  for (const peer of storm.cluster.peers) {
    const input = peer.input.bind(peer)
    if (mistake !== undefined) peer.input = fact => input(mistake(peer, fact))
  }
  storm.run()
}

it(
  'keeps the limit through partitions, crashes, lost messages and wrong clocks, and finishes afterwards',
  { timeout: budget(600_000, 7_200_000) },
  async () => {
    await fc.assert(
      fc.property(fc.noBias(fc.nat()), seed => runStorm(seed)),
      { numRuns: propertyRuns(15, 10_000), endOnFailure: true }
    )
  }
)

it('restarts with an order for a version that has not arrived', () => {
  expect(() => runStorm(900_576_605)).not.toThrow()
})

// Each mistake has the first seed that shows it. A change of the simulation can outdate a seed, and the error then names a new one.
it.for<[string, number, Mistake]>([
  [
    'a member that was last seen up counts as a grant',
    1,
    ({ state }, fact) => {
      const grants = [state.slots.own?.request ?? '']
      for (const { announcement } of state.roster.values())
        if (announcement.slot?.standing === 'up')
          Object.assign(announcement, { slot: { ...announcement.slot, grants } })
      return fact
    }
  ],
  [
    'a silent member leaves the group after a timeout',
    28,
    ({ state, now }, fact) => {
      for (const { announcement, heardMonoMs } of [...state.roster.values()])
        if (now.monoMs - heardMonoMs > 20_000) state.roster.set(announcement.peer, undefined)
      return fact
    }
  ],
  [
    'a restart forgets the signed groups',
    54,
    ({ state }, fact) => (fact.fact === 'groups' && !state.started ? { ...fact, groups: [] } : fact)
  ],
  [
    'an unready member grants',
    5,
    (_, fact) =>
      fact.fact === 'done' && fact.outcome.of === 'checkProgram'
        ? { ...fact, outcome: { of: 'checkProgram', ok: true } }
        : fact
  ]
])('finds the planted mistake: %s', ([, keptSeed, mistake]) => {
  const breaksLimit = (seed: number): boolean => {
    try {
      runStorm(seed, mistake)
      return false
    } catch (thrown) {
      // A mistake can also stop the group, which is not what this test looks for.
      return String(thrown).includes('the limit is broken')
    }
  }
  expect([keptSeed, ...Array(500).keys()].find(breaksLimit), 'the seed that shows the mistake').toBe(keptSeed)
})

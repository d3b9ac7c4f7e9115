import fc from 'fast-check'
import { beforeAll, describe, expect, it } from 'vitest'
import { propertyRuns } from '../../../test/property-budget.js'
import { signDocument } from '../src/authoring/bodies.js'
import {
  admissionOf,
  createKeyPair,
  decisionsOf,
  documentsMissingFrom,
  documentsOf,
  emptyTrust,
  forksOf,
  freshUntilMs,
  haltsOf,
  headsOf,
  isBehind,
  restoreTrust,
  trust,
  trustedUpgrades,
  type TrustState
} from '../src/index.js'
import {
  dayMs,
  delegationsOf,
  feed,
  keysOf,
  later,
  nextDescriptor,
  nextRoot,
  nowMs,
  orderAt,
  settled,
  shuffled,
  signAdmission,
  signHalt,
  signSnapshot,
  signTargets,
  signTimestamp,
  target,
  testNetwork,
  type TestNetwork
} from './network-kit.js'

let net: TestNetwork
/**
 * The network's documents, in order: halts, admission, new halt keys, two conflicting descriptors, and the root's decision between them.
 */
let life: Uint8Array[]
let final: TrustState
const count = 26

beforeAll(async () => {
  net = await testNetwork({ targets: 3, halt: 2, admission: 1, snapshot: 2, timestamp: 2 })
  const { targets: authors, halt, admission, snapshot, timestamp, root } = keysOf(net)
  const [a, b, c] = authors
  const newHalt = createKeyPair()
  const before = delegationsOf({ halt, admission })
  // One of the two halt keys is lost, and the other one stays.
  const after = delegationsOf({ halt: [halt[1]!, newHalt], admission })
  const year = later(400 * dayMs)
  const one = net.created.descriptor
  const two = nextDescriptor(net.state)
  const second = await signTargets(2, [one, two], [a!, b!], year, before)
  const atTwo = feed(net.state, [second, two])
  const [three, other] = [nextDescriptor(atTwo), nextDescriptor(atTwo, 'another third')]
  const resume = orderAt(atTwo, 2, { order: 'resume' })
  const decided = { decisions: [{ version: 3, keep: target(other).hash }] }
  life = [
    ...Object.values(net.created.documents),
    one,
    second,
    two,
    await signHalt(2, [orderAt(atTwo, 2)], [halt[0]!]),
    await signHalt(2, [resume], [halt[1]!]),
    await signHalt(3, [orderAt(atTwo, 1)], [halt[0]!]),
    await signAdmission(2, admission),
    await signSnapshot(2, { targets: 2, halt: 2, admission: 1 }, snapshot[0]!),
    await signSnapshot(3, { targets: 2, admission: 2 }, snapshot[1]!),
    await signTimestamp(3, 3, timestamp[1]!),
    await signTargets(3, [one, two, three], [a!, c!], year, after),
    three,
    await signHalt(4, [orderAt(atTwo, 3, { unload: true })], [newHalt]),
    await signTargets(4, [one, two, other], [b!, c!], year, after),
    other,
    await signDocument({ ...nextRoot(2, keysOf(net), { targets: 2 }), instar: decided }, root),
    // Peers may disagree about which halts were signed with the lost key. A halt document from the new key ends the disagreement, because
    // it has an order for each of the two versions.
    await signAdmission(3, admission),
    await signHalt(5, [orderAt(atTwo, 1), resume], [newHalt]),
    await signSnapshot(4, { targets: 4, halt: 5, admission: 3 }, snapshot[0]!),
    await signTimestamp(4, 4, timestamp[0]!, 7.5 * dayMs)
  ]
  final = settled(emptyTrust(net.network), life)
})

/**
 * Returns the parts of a trust state that must be equal once two peers have converged. Stored descriptors are left out: they can differ,
 * depending on when each peer learned the winner of a conflict between descriptors.
 */
function essence(state: TrustState) {
  const metadata = documentsOf(state).filter(each => each.info.role !== 'descriptor')
  return {
    hashes: metadata.map(each => each.info.hash).sort(),
    heads: headsOf(state),
    fresh: freshUntilMs(state),
    upgrades: trustedUpgrades(state).map(each => each.descriptorHash),
    forks: forksOf(state),
    decisions: decisionsOf(state),
    halts: haltsOf(state),
    admission: admissionOf(state)
  }
}

const restored = (state: TrustState) =>
  restoreTrust(
    net.network,
    documentsOf(state).map(each => each.bytes)
  )

describe('halt, admission and decisions', () => {
  it('end in the same state, in whatever order and however often documents arrive', () => {
    expect(life).toHaveLength(count)
    expect(essence(final)).toMatchObject({
      fresh: nowMs + 7.5 * dayMs,
      forks: [],
      admission: { revoked: new Set() }
    })
    expect(trustedUpgrades(final)).toHaveLength(3)
    // A halt no longer applies if it refers to a descriptor that the root key holders rejected.
    expect([...haltsOf(final).values()].map(each => `${each.order} ${each.version}`)).toEqual(['halt 1', 'resume 2'])
    fc.assert(
      fc.property(shuffled(count), order => {
        const state = settled(
          emptyTrust(net.network),
          order.map(i => life[i]!)
        )
        expect(essence(state)).toEqual(essence(final))
      }),
      { numRuns: propertyRuns(25) }
    )
  })

  it('report all changes as events: halts, forks, decisions and admission', () => {
    fc.assert(
      fc.property(shuffled(count), order => {
        let state = emptyTrust(net.network)
        const heard = { halted: new Set<number>(), forked: new Set<number>(), decided: new Map<number, string>() }
        let admission = admissionOf(state)
        for (const i of [...order, ...order]) {
          const { facts, state: next } = trust(state, life[i]!, nowMs)
          state = next
          for (const each of facts) {
            if (each.fact === 'halted') heard.halted.add(each.version)
            if (each.fact === 'resumed') heard.halted.delete(each.version)
            if (each.fact === 'forked') heard.forked.add(each.version)
            if (each.fact === 'decided') heard.decided.set(each.version, each.keep)
            if (each.fact === 'admissionChanged') admission = admissionOf(state)
          }
          const halted = [...haltsOf(state).values()].filter(each => each.order === 'halt').map(each => each.version)
          expect([...heard.halted].sort()).toEqual(halted)
          expect(admission).toEqual(admissionOf(state))
          for (const { version } of forksOf(state)) expect(heard.forked.has(version)).toBe(true)
          expect(heard.decided).toEqual(decisionsOf(state))
        }
      }),
      { numRuns: propertyRuns(25) }
    )
  })

  it('are the same after a restart, after any number of documents', () => {
    fc.assert(
      fc.property(shuffled(count), fc.nat(count), (order, cut) => {
        const state = feed(
          emptyTrust(net.network),
          order.slice(0, cut).map(i => life[i]!)
        )
        expect(documentsOf(restored(state))).toEqual(documentsOf(state))
        expect(essence(restored(state))).toEqual(essence(state))
        expect(restored(state).named.run).toEqual(state.named.run)
      }),
      { numRuns: propertyRuns(25) }
    )
  })

  it('reach a peer that is behind in one exchange, after which nothing is missing', () => {
    let behind = emptyTrust(net.network)
    for (const document of life) {
      expect(isBehind(behind, headsOf(final), nowMs)).toBe(true)
      // Sync twice. The first sync delivers the root that picks one of the conflicting descriptors. Only then can the peer see that it
      // lacks the winner.
      let state = feed(behind, documentsMissingFrom(final, headsOf(behind), nowMs))
      state = feed(state, documentsMissingFrom(final, headsOf(state), nowMs))
      expect(essence(state)).toEqual(essence(final))
      expect(documentsMissingFrom(final, headsOf(state), nowMs)).toEqual([])
      expect(isBehind(state, headsOf(final), nowMs)).toBe(false)
      behind = trust(behind, document, nowMs).state
    }
  })
})

import * as fc from 'fast-check'
import { beforeAll, describe, expect, it } from 'vitest'
import { propertyRuns } from '../../../test/property-budget.js'
import { signDocument } from '../src/authoring/document-bodies.js'
import {
  createEmptyTrustState,
  createKeyPair,
  effectiveAdmissionRules,
  effectiveHaltOrders,
  forkDecisionsOf,
  listDocumentsPeerLacks,
  listDocumentsToStore,
  listTrustedUpgrades,
  listUnresolvedForks,
  mayPeerHaveNewTrustDocuments,
  restoreTrustState,
  summariseTrustHeads,
  trustFreshUntilMs,
  type TrustState,
  verifyTrustDocument
} from '../src/internal.js'
import {
  applyDocuments,
  applyUntilStable,
  arbitraryDeliveryOrder,
  buildDelegations,
  buildRootWithSigners,
  createTestHaltOrder,
  createTestNetwork,
  dayMs,
  expiresAfter,
  nextDescriptor,
  nowMs,
  signAdmission,
  signersByRole,
  signHalt,
  signSnapshot,
  signTargets,
  signTimestamp,
  type TestNetwork,
  toTargetEntry
} from './network-kit.js'

let net: TestNetwork
/**
 * The network's documents, in order: halts, admission, new halt keys, two conflicting descriptors, and the root's decision between them.
 */
let life: Uint8Array[]
let final: TrustState
const count = 26

beforeAll(async () => {
  net = await createTestNetwork({ targets: 3, halt: 2, admission: 1, snapshot: 2, timestamp: 2 })
  const { targets: authors, halt, admission, snapshot, timestamp, root } = signersByRole(net)
  const [a, b, c] = authors
  const newHalt = createKeyPair()
  const before = buildDelegations({ halt, admission })
  // One of the two halt keys is lost, and the other one stays.
  const after = buildDelegations({ halt: [halt[1]!, newHalt], admission })
  const year = expiresAfter(400 * dayMs)
  const one = net.created.descriptor
  const two = nextDescriptor(net.state)
  const second = await signTargets(2, [one, two], [a!, b!], year, before)
  const atTwo = applyDocuments(net.state, [second, two])
  const [three, other] = [nextDescriptor(atTwo), nextDescriptor(atTwo, 'another third')]
  const resume = createTestHaltOrder(atTwo, 2, { order: 'resume' })
  const decided = { decisions: [{ version: 3, keep: toTargetEntry(other).hash }] }
  life = [
    ...Object.values(net.created.documents),
    one,
    second,
    two,
    await signHalt(2, [createTestHaltOrder(atTwo, 2)], [halt[0]!]),
    await signHalt(2, [resume], [halt[1]!]),
    await signHalt(3, [createTestHaltOrder(atTwo, 1)], [halt[0]!]),
    await signAdmission(2, admission),
    await signSnapshot(2, { targets: 2, halt: 2, admission: 1 }, snapshot[0]!),
    await signSnapshot(3, { targets: 2, admission: 2 }, snapshot[1]!),
    await signTimestamp(3, 3, timestamp[1]!),
    await signTargets(3, [one, two, three], [a!, c!], year, after),
    three,
    await signHalt(4, [createTestHaltOrder(atTwo, 3, { unload: true })], [newHalt]),
    await signTargets(4, [one, two, other], [b!, c!], year, after),
    other,
    await signDocument({ ...buildRootWithSigners(2, signersByRole(net), { targets: 2 }), instar: decided }, root),
    // Peers may disagree about which halts were signed with the lost key. A halt document from the new key ends the disagreement, because
    // it has an order for each of the two versions.
    await signAdmission(3, admission),
    await signHalt(5, [createTestHaltOrder(atTwo, 1), resume], [newHalt]),
    await signSnapshot(4, { targets: 4, halt: 5, admission: 3 }, snapshot[0]!),
    await signTimestamp(4, 4, timestamp[0]!, 7.5 * dayMs)
  ]
  final = applyUntilStable(createEmptyTrustState(net.network), life)
})

/**
 * Returns the parts of a trust state that must be equal once two peers have converged. Stored descriptors are left out: they can differ,
 * depending on when each peer learned the winner of a conflict between descriptors.
 */
function essence(state: TrustState) {
  const metadata = listDocumentsToStore(state).filter(each => each.info.role !== 'descriptor')
  return {
    hashes: metadata.map(each => each.info.hash).sort(),
    heads: summariseTrustHeads(state),
    fresh: trustFreshUntilMs(state),
    upgrades: listTrustedUpgrades(state).map(each => each.descriptorHash),
    forks: listUnresolvedForks(state),
    decisions: forkDecisionsOf(state),
    halts: effectiveHaltOrders(state),
    admission: effectiveAdmissionRules(state)
  }
}

const restored = (state: TrustState) =>
  restoreTrustState(
    net.network,
    listDocumentsToStore(state).map(each => each.bytes)
  )

describe('halt, admission and decisions', () => {
  it('end in the same state, in whatever order and however often documents arrive', async () => {
    expect(life).toHaveLength(count)
    expect(essence(final)).toMatchObject({
      fresh: nowMs + 7.5 * dayMs,
      forks: [],
      admission: { revoked: new Set() }
    })
    expect(listTrustedUpgrades(final)).toHaveLength(3)
    // A halt no longer applies if it refers to a descriptor that the root key holders rejected.
    expect([...effectiveHaltOrders(final).values()].map(each => `${each.order} ${each.version}`)).toEqual([
      'halt 1',
      'resume 2'
    ])
    await fc.assert(
      fc.property(arbitraryDeliveryOrder(count), order => {
        const state = applyUntilStable(
          createEmptyTrustState(net.network),
          order.map(i => life[i]!)
        )
        expect(essence(state)).toEqual(essence(final))
      }),
      { numRuns: propertyRuns(25) }
    )
  })

  it('report all changes as events: halts, forks, decisions and admission', async () => {
    await fc.assert(
      fc.property(arbitraryDeliveryOrder(count), order => {
        let state = createEmptyTrustState(net.network)
        const heard = { halted: new Set<number>(), forked: new Set<number>(), decided: new Map<number, string>() }
        let admission = effectiveAdmissionRules(state)
        for (const i of [...order, ...order]) {
          const { facts, state: next } = verifyTrustDocument(state, life[i]!, nowMs)
          state = next
          for (const each of facts) {
            if (each.fact === 'halted') heard.halted.add(each.version)
            if (each.fact === 'resumed') heard.halted.delete(each.version)
            if (each.fact === 'forked') heard.forked.add(each.version)
            if (each.fact === 'decided') heard.decided.set(each.version, each.keep)
            if (each.fact === 'admissionChanged') admission = effectiveAdmissionRules(state)
          }
          const halted = [...effectiveHaltOrders(state).values()]
            .filter(each => each.order === 'halt')
            .map(each => each.version)
          expect([...heard.halted].sort()).toEqual(halted)
          expect(admission).toEqual(effectiveAdmissionRules(state))
          for (const { version } of listUnresolvedForks(state)) expect(heard.forked.has(version)).toBe(true)
          expect(heard.decided).toEqual(forkDecisionsOf(state))
        }
      }),
      { numRuns: propertyRuns(25) }
    )
  })

  it('are the same after a restart, after any number of documents', async () => {
    await fc.assert(
      fc.property(arbitraryDeliveryOrder(count), fc.nat(count), (order, cut) => {
        const state = applyDocuments(
          createEmptyTrustState(net.network),
          order.slice(0, cut).map(i => life[i]!)
        )
        expect(listDocumentsToStore(restored(state))).toEqual(listDocumentsToStore(state))
        expect(essence(restored(state))).toEqual(essence(state))
        expect(restored(state).named.run).toEqual(state.named.run)
      }),
      { numRuns: propertyRuns(25) }
    )
  })

  it('reach a peer that is behind in one exchange, after which nothing is missing', () => {
    let behind = createEmptyTrustState(net.network)
    for (const document of life) {
      expect(mayPeerHaveNewTrustDocuments(behind, summariseTrustHeads(final), nowMs)).toBe(true)
      // Sync twice. The first sync delivers the root that picks one of the conflicting descriptors. Only then can the peer see that it
      // lacks the winner.
      let state = applyDocuments(behind, listDocumentsPeerLacks(final, summariseTrustHeads(behind), nowMs))
      state = applyDocuments(state, listDocumentsPeerLacks(final, summariseTrustHeads(state), nowMs))
      expect(essence(state)).toEqual(essence(final))
      expect(listDocumentsPeerLacks(final, summariseTrustHeads(state), nowMs)).toEqual([])
      expect(mayPeerHaveNewTrustDocuments(state, summariseTrustHeads(final), nowMs)).toBe(false)
      behind = verifyTrustDocument(behind, document, nowMs).state
    }
  })
})

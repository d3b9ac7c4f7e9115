import * as fc from 'fast-check'
import { beforeAll, describe, expect, it } from 'vitest'
import { signDocument } from '../src/authoring/document-bodies.js'
import {
  createEmptyTrustState,
  listDocumentsPeerLacks,
  listDocumentsToStore,
  listMissingDescriptors,
  listTrustedUpgrades,
  listUnresolvedForks,
  mayPeerHaveNewTrustDocuments,
  parseTrustHeads,
  restoreTrustState,
  summariseTrustHeads,
  trustFreshUntilMs,
  type TrustState,
  verifyTrustDocument
} from '../src/internal.js'
import { propertyRuns } from '../../../test/property-budget.js'
import {
  applyDocuments,
  applyUntilStable,
  arbitraryDeliveryOrder,
  buildRootWithSigners,
  createTestNetwork,
  dayMs,
  nextDescriptor,
  nowMs,
  signersByRole,
  signSnapshot,
  signTargets,
  signTimestamp,
  type TestNetwork
} from './network-kit.js'

let net: TestNetwork
/** The documents of a network in order: upgrades, renewals, a rotation, and online signers that work at the same time. */
let life: Uint8Array[]
let final: TrustState
/** The same network, but the authors signed two descriptors for version 3. */
let forked: Uint8Array[]

beforeAll(async () => {
  net = await createTestNetwork({ targets: 3, timestamp: 2, snapshot: 2 })
  const authors = signersByRole(net).targets
  const [s, t] = [signersByRole(net).snapshot, signersByRole(net).timestamp]
  const created = Object.values(net.created.documents)
  const one = net.created.descriptor
  const two = nextDescriptor(net.state)
  const first = await signTargets(2, [one, two], [authors[0]!, authors[1]!])
  const afterTwo = applyDocuments(net.state, [first, two])
  const three = nextDescriptor(afterTwo)
  const keys = { ...signersByRole(net), timestamp: [t[1]!] }
  life = [
    ...created,
    one,
    first,
    await signTargets(2, [one, two], [authors[1]!, authors[2]!]),
    two,
    await signSnapshot(2, 2, s[0]!),
    await signTimestamp(2, 2, t[0]!),
    await signSnapshot(3, 1, s[1]!),
    await signTimestamp(3, 3, t[1]!, 8 * dayMs),
    await signTimestamp(4, 2, t[1]!, 5 * dayMs),
    await signTimestamp(5, 2, t[0]!, 7.5 * dayMs),
    await signDocument(buildRootWithSigners(2, keys, { targets: 2 }), keys.root),
    await signTargets(3, [one, two, three], [authors[0]!, authors[2]!]),
    three,
    await signSnapshot(5, 3, s[0]!),
    await signTimestamp(6, 5, t[1]!, 7.75 * dayMs)
  ]
  final = applyUntilStable(createEmptyTrustState(net.network), life)
  const other = nextDescriptor(afterTwo, 'another third')
  forked = [...life, other, await signTargets(4, [one, two, other], [authors[0]!, authors[1]!])]
})

/** Returns the parts of a trust state that must be equal once two peers have converged. */
function essence(state: TrustState) {
  const hashes = listDocumentsToStore(state).map(each => each.info.hash)
  return {
    hashes: hashes.sort(),
    heads: summariseTrustHeads(state),
    fresh: trustFreshUntilMs(state),
    upgrades: listTrustedUpgrades(state).length
  }
}

describe('the trusted documents of all roles', () => {
  it('end in the same state, in whatever order and however often documents arrive', async () => {
    expect(essence(final)).toMatchObject({ upgrades: 3, fresh: nowMs + 7.75 * dayMs })
    await fc.assert(
      fc.property(arbitraryDeliveryOrder(21), order => {
        expect(life).toHaveLength(21)
        expect(
          essence(
            applyUntilStable(
              createEmptyTrustState(net.network),
              order.map(i => life[i]!)
            )
          )
        ).toEqual(essence(final))
      }),
      { numRuns: propertyRuns(60) }
    )
  })

  it('show a fork to every peer that has both descriptors, in any order', async () => {
    await fc.assert(
      fc.property(arbitraryDeliveryOrder(23), order => {
        const state = applyUntilStable(
          createEmptyTrustState(net.network),
          order.map(i => forked[i]!)
        )
        expect(listUnresolvedForks(state).map(each => each.version)).toEqual([3])
        expect(state.targets?.version).toBe(4)
        expect(state.targetsEvidence.map(each => each.version)).toEqual([3])
      }),
      { numRuns: propertyRuns(60) }
    )
  })

  it('lose trusted versions only through a new root', async () => {
    await fc.assert(
      fc.property(arbitraryDeliveryOrder(23), order => {
        let state = createEmptyTrustState(net.network)
        for (const i of order) {
          const before = state
          state = verifyTrustDocument(state, forked[i]!, nowMs).state
          if (state.roots.length > before.roots.length) continue
          expect(state.targets?.version ?? 0).toBeGreaterThanOrEqual(before.targets?.version ?? 0)
          expect(listTrustedUpgrades(state).slice(0, listTrustedUpgrades(before).length)).toMatchObject(
            listTrustedUpgrades(before).map(({ version, descriptorHash }) => ({ version, descriptorHash }))
          )
          for (const fork of listUnresolvedForks(before)) expect(listUnresolvedForks(state)).toContainEqual(fork)
        }
      }),
      { numRuns: propertyRuns(60) }
    )
  })

  it('report each version once, and forks before versions', () => {
    const reported: string[] = []
    let state = createEmptyTrustState(net.network)
    for (const document of forked) {
      const result = verifyTrustDocument(state, document, nowMs)
      state = result.state
      for (const each of result.facts) if ('version' in each) reported.push(`${each.fact} ${each.version}`)
    }
    expect(reported).toEqual(['versionTrusted 1', 'versionTrusted 2', 'rootRotated 2', 'versionTrusted 3', 'forked 3'])
  })
})

describe('restoring', () => {
  it('gives the same state again, after any number of documents', async () => {
    await fc.assert(
      fc.property(arbitraryDeliveryOrder(23), fc.nat(23), (order, cut) => {
        const state = applyDocuments(
          createEmptyTrustState(net.network),
          order.slice(0, cut).map(i => forked[i]!)
        )
        const restored = restoreTrustState(
          net.network,
          listDocumentsToStore(state).map(each => each.bytes)
        )
        expect(listDocumentsToStore(restored)).toEqual(listDocumentsToStore(state))
        expect(restored.named).toEqual(state.named)
        expect(summariseTrustHeads(restored)).toEqual(summariseTrustHeads(state))
      }),
      { numRuns: propertyRuns(60) }
    )
  })

  it('skips damaged documents, and trusts no others in their place', () => {
    const documents = listDocumentsToStore(final).map(each => each.bytes)
    for (let i = 0; i < documents.length; i++) {
      const damaged = documents.map((each, at) =>
        at === i ? each.map((byte, j) => (j === 90 ? byte ^ 1 : byte)) : each
      )
      const restored = restoreTrustState(net.network, damaged)
      const known = new Set(listDocumentsToStore(final).map(each => each.info.hash))
      const extra = listDocumentsToStore(restored).filter(each => !known.has(each.info.hash))
      // A damaged descriptor may be restored. It is harmless, because no targets document lists its hash.
      expect(extra.filter(each => each.info.role !== 'descriptor')).toEqual([])
      expect(listTrustedUpgrades(restored).every(each => known.has(each.descriptorHash))).toBe(true)
    }
  })
})

describe('heads (summaries of the trusted documents)', () => {
  it('bring any peer to the same state in one exchange, after which nothing is missing', async () => {
    await fc.assert(
      fc.property(fc.nat(21), cut => {
        const behind = applyDocuments(createEmptyTrustState(net.network), life.slice(0, cut))
        const heads = summariseTrustHeads(behind)
        const caughtUp = applyDocuments(behind, listDocumentsPeerLacks(final, heads, nowMs))
        expect(essence(caughtUp)).toEqual(essence(final))
        expect(listDocumentsPeerLacks(final, summariseTrustHeads(caughtUp), nowMs)).toEqual([])
        expect(mayPeerHaveNewTrustDocuments(caughtUp, summariseTrustHeads(final), nowMs)).toBe(false)
        expect(mayPeerHaveNewTrustDocuments(behind, summariseTrustHeads(final), nowMs)).toBe(cut < 21)
        expect(listDocumentsPeerLacks(behind, summariseTrustHeads(final), nowMs)).toEqual([])
      })
    )
  })

  it('bring evidence to a peer that knows only one side of a fork', () => {
    const whole = applyUntilStable(createEmptyTrustState(net.network), forked)
    const one = applyUntilStable(createEmptyTrustState(net.network), forked.slice(0, -1))
    expect(mayPeerHaveNewTrustDocuments(one, summariseTrustHeads(whole), nowMs)).toBe(true)
    expect(
      listUnresolvedForks(applyDocuments(one, listDocumentsPeerLacks(whole, summariseTrustHeads(one), nowMs)))
    ).toEqual(listUnresolvedForks(whole))
    const two = applyDocuments(createEmptyTrustState(net.network), [life[0]!, forked.at(-1)!])
    expect(mayPeerHaveNewTrustDocuments(two, summariseTrustHeads(whole), nowMs)).toBe(true)
    expect(
      listUnresolvedForks(applyDocuments(two, listDocumentsPeerLacks(whole, summariseTrustHeads(two), nowMs)))
    ).toEqual(listUnresolvedForks(whole))
  })

  it('are small, can be sent as JSON, and are checked', () => {
    const heads = summariseTrustHeads(applyUntilStable(createEmptyTrustState(net.network), forked))
    const text = JSON.stringify(heads)
    expect(text.length).toBeLessThan(1024)
    expect(parseTrustHeads(JSON.parse(text))).toEqual({ verdict: 'accept', value: heads })
    for (const bad of [undefined, null, [], {}, { ...heads, root: { version: 0, hash: 'x' } }]) {
      expect(parseTrustHeads(bad).verdict).toBe('reject')
    }
    // A later release may add fields (§16).
    expect(parseTrustHeads({ ...heads, extra: 1 })).toEqual({ verdict: 'accept', value: heads })
  })

  it('show which descriptors are missing', () => {
    const state = applyUntilStable(
      createEmptyTrustState(net.network),
      life.filter((_, i) => i !== 9)
    )
    expect(listMissingDescriptors(state)).toMatchObject([{ version: 2 }])
    expect(listTrustedUpgrades(state).map(each => each.version)).toEqual([1])
  })
})

describe('any bytes', () => {
  it('get a verdict and never an exception, and change nothing without a signature', async () => {
    const mutated = fc
      .tuple(fc.nat(20), fc.array(fc.tuple(fc.nat(4000), fc.nat(255)), { minLength: 1, maxLength: 4 }))
      .map(([which, changes]) => {
        const bytes = life[which]!.slice()
        for (const [at, byte] of changes) bytes[at % bytes.byteLength] = byte
        return bytes
      })
    const json = fc.json().map(text => Buffer.from(text))
    const envelope = fc
      .record({ signed: fc.jsonValue(), signatures: fc.jsonValue() })
      .map(value => Buffer.from(JSON.stringify(value)))
    const known = new Set(listDocumentsToStore(final).map(each => each.info.hash))
    await fc.assert(
      fc.property(fc.oneof(mutated, json, envelope, fc.uint8Array({ maxLength: 300 })), bytes => {
        const { state } = verifyTrustDocument(final, bytes, nowMs)
        expect(listDocumentsToStore(state).every(each => known.has(each.info.hash))).toBe(true)
      }),
      { numRuns: propertyRuns(400) }
    )
  })
})

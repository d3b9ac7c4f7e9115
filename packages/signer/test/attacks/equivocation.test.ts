import { encodeDescriptor } from '@instar/formats'
import { beforeAll, describe, expect, it } from 'vitest'
import {
  listDocumentsPeerLacks,
  listDocumentsToStore,
  listTrustedUpgrades,
  listUnresolvedForks,
  mayPeerHaveNewTrustDocuments,
  restoreTrustState,
  summariseTrustHeads,
  verifyTrustDocument,
  type Signer
} from '../../src/internal.js'
import {
  applyDocuments,
  collectTrustFacts,
  createTestHaltOrder,
  createTestNetwork,
  dayMs,
  descriptorAt,
  expiresAfter,
  formatVerdict,
  nextDescriptor,
  nowMs,
  signAdmission,
  signersByRole,
  signHalt,
  signTargets,
  type TestNetwork,
  toTargetEntry
} from '../network-kit.js'

let net: TestNetwork
beforeAll(async () => {
  net = await createTestNetwork()
})

const genesis = () => net.created.descriptor

describe('authors who sign conflicting documents', () => {
  it('keeps two targets documents that have the same number but different descriptors, and reports the fork', async () => {
    const [one, two] = [nextDescriptor(net.state, 'one'), nextDescriptor(net.state, 'two')]
    const first = await signTargets(2, [genesis(), one], [net.key('targets')])
    const second = await signTargets(2, [genesis(), two], [net.key('targets')])
    const state = applyDocuments(net.state, [first, one])
    const { verdict, facts } = verifyTrustDocument(state, second, nowMs)
    const hashes = [toTargetEntry(one).hash, toTargetEntry(two).hash].sort()
    expect(verdict.verdict).toBe('accept')
    expect(facts).toContainEqual({ fact: 'forked', version: 2, hashes })
    for (const order of [
      [first, second],
      [second, first]
    ]) {
      const both = applyDocuments(net.state, order)
      expect(listUnresolvedForks(both)).toMatchObject([{ version: 2, hashes }])
      expect(both.targetsEvidence).toHaveLength(1)
    }
  })

  it('keeps using the descriptor that it saw first, and reports the fork', async () => {
    const [one, two] = [nextDescriptor(net.state, 'one'), nextDescriptor(net.state, 'two')]
    const first = await signTargets(2, [genesis(), one], [net.key('targets')])
    const second = await signTargets(3, [genesis(), two], [net.key('targets')])
    const state = applyDocuments(net.state, [first, one, second, two])
    expect(listTrustedUpgrades(state).at(-1)).toMatchObject({
      version: 2,
      descriptorHash: toTargetEntry(one).hash,
      forked: true
    })
    expect(formatVerdict(state, two)).toBe('ignore Forked')
    const restored = restoreTrustState(
      net.network,
      listDocumentsToStore(state).map(each => each.bytes)
    )
    expect(restored.named).toEqual(state.named)
  })

  it('keeps an entry that later targets documents omit', async () => {
    const descriptor = nextDescriptor(net.state)
    const state = applyDocuments(net.state, [
      await signTargets(2, [genesis(), descriptor], [net.key('targets')]),
      descriptor,
      await signTargets(3, [genesis()], [net.key('targets')])
    ])
    expect(listTrustedUpgrades(state).map(each => each.version)).toEqual([1, 2])
    expect(listUnresolvedForks(state)).toEqual([])
  })

  it('keeps a limited number of documents as evidence', async () => {
    let state = net.state
    for (let i = 0; i < 40; i++) {
      state = applyDocuments(state, [
        await signTargets(2, [genesis(), nextDescriptor(net.state, `try ${i}`)], [net.key('targets')])
      ])
    }
    expect(state.targetsEvidence.length).toBeLessThanOrEqual(8)
    expect(listUnresolvedForks(state)).toHaveLength(1)
  })

  it('shows which keys signed each descriptor', async () => {
    const council = await createTestNetwork({ targets: 3 })
    const [a, b, c] = signersByRole(council).targets
    const [one, two] = [nextDescriptor(council.state, 'one'), nextDescriptor(council.state, 'two')]
    const state = applyDocuments(council.state, [
      await signTargets(2, [council.created.descriptor, one], [a!, b!]),
      await signTargets(3, [council.created.descriptor, two], [b!, c!])
    ])
    const ids = (...signers: Signer[]) => signers.map(each => each.key.keyId).sort()
    expect(listUnresolvedForks(state)[0]?.sides.toSorted((x, y) => x.revision - y.revision)).toEqual([
      { hash: toTargetEntry(one).hash, revision: 2, signedBy: ids(a!, b!) },
      { hash: toTargetEntry(two).hash, revision: 3, signedBy: ids(b!, c!) }
    ])
  })
})

describe('a halt or admission key holder who signs conflicting documents', () => {
  it('keeps both documents with the same number as evidence, and peers exchange them when they compare heads', async () => {
    const governed = await createTestNetwork({ halt: 1, admission: 1 })
    const { halt, admission } = signersByRole(governed)
    const order = createTestHaltOrder(governed.state, 1)
    const pairs = [
      [await signHalt(2, [order], halt), await signHalt(2, [], halt)],
      // The two documents have the same number, so they conflict even though only their expiry differs.
      [await signHalt(2, [order], halt), await signHalt(2, [order], halt, expiresAfter(dayMs))],
      [await signAdmission(2, admission, [], expiresAfter(dayMs)), await signAdmission(2, admission)]
    ]
    for (const [one, other] of pairs) {
      const both = applyDocuments(governed.state, [one!, other!])
      expect(listDocumentsToStore(both).filter(each => each.info.as === 'evidence')).toHaveLength(1)
      expect(summariseTrustHeads(applyDocuments(governed.state, [other!, one!]))).toEqual(summariseTrustHeads(both))
      const half = applyDocuments(governed.state, [one!])
      expect(mayPeerHaveNewTrustDocuments(half, summariseTrustHeads(both), nowMs)).toBe(true)
      expect(
        summariseTrustHeads(applyDocuments(half, listDocumentsPeerLacks(both, summariseTrustHeads(half), nowMs)))
      ).toEqual(summariseTrustHeads(both))
    }
  })

  it('keeps a limited number of documents as evidence', async () => {
    const governed = await createTestNetwork({ halt: 1, admission: 1 })
    const { halt, admission } = signersByRole(governed)
    let state = governed.state
    for (let i = 2; i <= 31; i++) {
      const order = createTestHaltOrder(state, i, { reason: `try ${i}` })
      state = applyDocuments(state, [
        await signHalt(i, [order], halt),
        await signHalt(i, [{ ...order, order: 'resume' }], halt),
        await signAdmission(5, admission, [], expiresAfter(i * dayMs))
      ])
    }
    expect(state.haltEvidence.length).toBe(8)
    expect(state.admissionEvidence.length).toBe(1)
    expect(JSON.stringify(summariseTrustHeads(state)).length).toBeLessThan(1024)
  })
})

describe('different targets documents with the same number', () => {
  it('are evidence, even if both name the same versions', async () => {
    const one = await signTargets(2, [genesis()], [net.key('targets')], expiresAfter(dayMs))
    const two = await signTargets(2, [genesis()], [net.key('targets')], expiresAfter(2 * dayMs))
    const state = applyDocuments(net.state, [two])
    expect(verifyTrustDocument(state, one, nowMs)).toMatchObject({ verdict: { value: { as: 'evidence' } }, facts: [] })
    expect(applyDocuments(state, [one]).targetsEvidence).toHaveLength(1)
    expect(
      applyDocuments(state, [one, await signTargets(3, [genesis()], [net.key('targets')])]).targetsEvidence
    ).toEqual([])
  })

  it('do not replace an entry, and neither do later ones: both documents are kept as evidence', async () => {
    const other = encodeDescriptor(
      descriptorAt({ network: net.network, version: 1, previous: net.network }, 'replaced')
    )
    const document = await signTargets(2, [other], [net.key('targets')])
    expect(collectTrustFacts(net.state, document)).toContainEqual(
      expect.objectContaining({ fact: 'forked', version: 1 })
    )
    const state = applyDocuments(net.state, [document, other])
    expect(listTrustedUpgrades(state)).toMatchObject([
      { version: 1, descriptorHash: toTargetEntry(genesis()).hash, forked: true }
    ])
  })
})

import { beforeAll, describe, expect, it } from 'vitest'
import { signDocument } from '../../src/authoring/document-bodies.js'
import { createEmptyTrustState, createKeyPair, effectiveHaltOrders, trustFreshUntilMs } from '../../src/internal.js'
import {
  applyUntilStable,
  buildDelegations,
  buildRootWithSigners,
  createTestHaltOrder,
  createTestNetwork,
  dayMs,
  expiresAfter,
  formatVerdict,
  nowMs,
  signAdmission,
  signersByRole,
  signHalt,
  signSnapshot,
  signTargets,
  signTimestamp,
  type TestNetwork
} from '../network-kit.js'

let net: TestNetwork
beforeAll(async () => {
  net = await createTestNetwork({ halt: 1, admission: 1 })
})

describe('a document that depends on trust documents that the peer lacks', () => {
  it('is ignored and not rejected, so that it can be checked again later', async () => {
    const keys = {
      root: [createKeyPair()],
      targets: [createKeyPair()],
      snapshot: [createKeyPair()],
      timestamp: [createKeyPair()],
      halt: [createKeyPair()],
      admission: [createKeyPair()]
    }
    const old = signersByRole(net)
    const delegations = buildDelegations({ halt: keys.halt, admission: keys.admission })
    const second = await signDocument(buildRootWithSigners(2, keys), [...old.root, ...keys.root])
    const documents = [
      await signDocument(buildRootWithSigners(3, keys), keys.root),
      await signTargets(2, [net.created.descriptor], keys.targets, expiresAfter(100 * dayMs), delegations),
      await signHalt(2, [createTestHaltOrder(net.state, 1)], keys.halt),
      await signAdmission(2, keys.admission),
      await signSnapshot(2, { targets: 2, halt: 2, admission: 2 }, keys.snapshot[0]!),
      await signTimestamp(2, 2, keys.timestamp[0]!)
    ]
    for (const document of documents) expect(formatVerdict(net.state, document)).toBe('ignore NeedsNewerTrust')
    const state = applyUntilStable(net.state, [...documents, second])
    expect(state.roots).toHaveLength(3)
    expect(trustFreshUntilMs(state)).toBe(nowMs + 7 * dayMs)
    expect(effectiveHaltOrders(state).get(1)?.order).toBe('halt')
  })

  it('is ignored by a peer that knows only the network id', async () => {
    const { root, ...others } = net.created.documents
    for (const document of [...Object.values(others), net.created.descriptor]) {
      expect(formatVerdict(createEmptyTrustState(net.network), document)).toBe('ignore NeedsNewerTrust')
    }
    expect(formatVerdict(createEmptyTrustState(net.network), root)).toBe('accept')
  })
})

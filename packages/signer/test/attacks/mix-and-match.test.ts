import { beforeAll, describe, expect, it } from 'vitest'
import { createEmptyTrustState, effectiveHaltOrders, trustFreshUntilMs } from '../../src/index.js'
import {
  applyDocuments,
  applyUntilStable,
  buildDelegations,
  createTestHaltOrder,
  createTestNetwork,
  dayMs,
  expiresAfter,
  formatVerdict,
  nextDescriptor,
  nowMs,
  signersByRole,
  signHalt,
  signSnapshot,
  signTargets,
  signTimestamp,
  type TestNetwork
} from '../network-kit.js'

let net: TestNetwork
beforeAll(async () => {
  net = await createTestNetwork()
})

const genesis = () => net.created.descriptor

describe('a mix-and-match attack', () => {
  it('leaves trust stale if the timestamp lists a snapshot that is missing', async () => {
    const ahead = await signTimestamp(2, 2, net.key('timestamp'), 7.5 * dayMs)
    const state = applyDocuments(net.state, [ahead])
    expect(trustFreshUntilMs(state)).toBe(nowMs + 7 * dayMs)
    expect(trustFreshUntilMs(applyDocuments(state, [await signSnapshot(2, 1, net.key('snapshot'))]))).toBe(
      nowMs + 7.5 * dayMs
    )
  })

  it('leaves trust stale if the snapshot lists a targets document that is missing', async () => {
    const state = applyDocuments(net.state, [
      await signSnapshot(2, 2, net.key('snapshot')),
      await signTimestamp(2, 2, net.key('timestamp'))
    ])
    expect(trustFreshUntilMs(state)).toBe(0)
  })

  it('leaves trust stale if the snapshot lists an older targets document than the peer has', async () => {
    const state = applyDocuments(net.state, [
      await signTargets(2, [genesis()], [net.key('targets')]),
      await signSnapshot(2, 1, net.key('snapshot')),
      await signTimestamp(2, 2, net.key('timestamp'))
    ])
    expect(trustFreshUntilMs(state)).toBe(0)
    const repaired = applyDocuments(state, [
      await signSnapshot(3, 2, net.key('snapshot')),
      await signTimestamp(3, 3, net.key('timestamp'))
    ])
    expect(trustFreshUntilMs(repaired)).toBe(nowMs + 7 * dayMs)
  })

  it('rejects the root of another network', async () => {
    const other = await createTestNetwork()
    expect(formatVerdict(createEmptyTrustState(net.network), other.created.documents.root)).toBe('reject WrongNetwork')
  })
})

describe('two timestamps with the same number', () => {
  it('result in the later expiry, in any order', async () => {
    const long = await signTimestamp(2, 1, net.key('timestamp'), 6 * dayMs)
    const longer = await signTimestamp(2, 1, net.key('timestamp'), 7.5 * dayMs)
    for (const order of [
      [long, longer],
      [longer, long]
    ]) {
      expect(trustFreshUntilMs(applyDocuments(net.state, order))).toBe(nowMs + 7.5 * dayMs)
    }
  })
})

describe('several online signers', () => {
  it('result in the latest expiry, even if its document has the lower number', async () => {
    const longer = await signTimestamp(2, 1, net.key('timestamp'), 7.5 * dayMs)
    const higher = await signTimestamp(3, 1, net.key('timestamp'), 5 * dayMs)
    for (const order of [
      [longer, higher],
      [higher, longer]
    ]) {
      expect(trustFreshUntilMs(applyDocuments(net.state, order))).toBe(nowMs + 7.5 * dayMs)
    }
  })

  it('can use a snapshot with a lower number if it lists the newest targets', async () => {
    const targets = await signTargets(2, [genesis()], [net.key('targets')])
    const dominated = await signSnapshot(9, 1, net.key('snapshot'))
    const joined = [await signSnapshot(3, 2, net.key('snapshot')), await signTimestamp(3, 3, net.key('timestamp'))]
    for (const order of [
      [targets, dominated, ...joined],
      [targets, ...joined, dominated]
    ]) {
      expect(trustFreshUntilMs(applyDocuments(net.state, order))).toBe(nowMs + 7 * dayMs)
    }
  })
})

describe('a halt hidden behind a concurrent snapshot', () => {
  it('takes effect at once, and the snapshot that omits it is outdated', async () => {
    const governed = await createTestNetwork({ halt: 1, snapshot: 2, timestamp: 2 })
    const [one, other] = [0, 1].map(i => ({ s: governed.key('snapshot', i), t: governed.key('timestamp', i) }))
    const descriptor = nextDescriptor(governed.state)
    const delegations = buildDelegations({ halt: signersByRole(governed).halt })
    const documents = [
      await signTargets(
        2,
        [governed.created.descriptor, descriptor],
        signersByRole(governed).targets,
        expiresAfter(dayMs * 99),
        delegations
      ),
      // Two signers write a snapshot each. One signer has seen only the new halt document, the other only the new targets document.
      await signHalt(2, [createTestHaltOrder(governed.state, 1)], signersByRole(governed).halt),
      await signSnapshot(2, { halt: 2 }, one!.s),
      await signTimestamp(2, 2, one!.t),
      await signSnapshot(3, 2, other!.s),
      await signTimestamp(3, 3, other!.t)
    ]
    for (const order of [documents, documents.toReversed(), [...documents.slice(3), ...documents.slice(0, 3)]]) {
      const state = applyUntilStable(governed.state, order)
      expect(effectiveHaltOrders(state).get(1)?.order).toBe('halt')
      expect(trustFreshUntilMs(state)).toBe(0)
      const join = [await signSnapshot(4, { targets: 2, halt: 2 }, one!.s), await signTimestamp(4, 4, one!.t)]
      expect(trustFreshUntilMs(applyDocuments(state, join))).toBe(nowMs + 7 * dayMs)
    }
  })
})

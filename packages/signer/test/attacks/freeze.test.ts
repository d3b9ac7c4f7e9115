import { beforeAll, describe, expect, it } from 'vitest'
import { signDocument } from '../../src/authoring/document-bodies.js'
import {
  computeNextTimestampRenewal,
  effectiveHaltOrders,
  listDocumentsPeerLacks,
  listDocumentsToStore,
  listTrustedUpgrades,
  mayPeerHaveNewTrustDocuments,
  refreshTimestamp,
  restoreTrustState,
  summariseTrustHeads,
  trustFreshUntilMs,
  type TrustState,
  verifyTrustDocument
} from '../../src/internal.js'
import {
  applyDocuments,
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
  net = await createTestNetwork()
})

const genesis = () => net.created.descriptor

describe('a freeze attack', () => {
  it('is visible, because trust expires at a known time and replayed documents do not extend it', () => {
    const { documents } = net.created
    const state = applyDocuments(net.state, Object.values(documents))
    expect(trustFreshUntilMs(state)).toBe(nowMs + 7 * dayMs)
  })

  it('reports an expired document, which still counts', async () => {
    const document = await signTargets(2, [genesis()], [net.key('targets')], expiresAfter(-dayMs))
    const { verdict, state, facts } = verifyTrustDocument(net.state, document, nowMs)
    expect(verdict).toMatchObject({ verdict: 'accept', value: { expired: true } })
    expect(listTrustedUpgrades(state)).toHaveLength(1)
    expect(facts).toContainEqual({ fact: 'freshUntil', untilMs: 0 })
  })

  it('ends freshness when the first role expires', async () => {
    const state = applyDocuments(net.state, [
      await signTargets(2, [genesis()], [net.key('targets')], expiresAfter(-dayMs)),
      await signSnapshot(2, 2, net.key('snapshot')),
      await signTimestamp(2, 2, net.key('timestamp'))
    ])
    expect(trustFreshUntilMs(state)).toBe(nowMs - dayMs)
  })
})

describe('a signer whose clock is 400 days ahead', () => {
  const aheadMs = 400 * dayMs
  const online = () => ({ snapshot: net.key('snapshot'), timestamp: net.key('timestamp') })
  const refresh = async (state: TrustState, atMs: number) => (await refreshTimestamp(state, online(), atMs)).documents

  it('cannot extend trust: its documents are refused, and the next refresh with a correct clock is accepted', async () => {
    const documents = await refresh(net.state, nowMs + aheadMs)
    expect(documents.map(document => formatVerdict(net.state, document))).toEqual([
      'ignore LivesTooLong',
      'ignore LivesTooLong'
    ])
    const state = applyDocuments(applyDocuments(net.state, documents), await refresh(net.state, nowMs + dayMs / 2))
    expect(trustFreshUntilMs(state)).toBe(nowMs + 7.5 * dayMs)
  })

  it.each([
    ['snapshot', 365],
    ['timestamp', 7]
  ] as const)('may sign a %s that is valid for %i days plus one day, but not a second longer', async (role, days) => {
    const sign = (ms: number) => (role === 'snapshot' ? signSnapshot : signTimestamp)(2, 1, net.key(role), ms)
    expect(formatVerdict(net.state, await sign((days + 1) * dayMs))).toBe('accept')
    expect(formatVerdict(net.state, await sign((days + 1) * dayMs + 1000))).toBe('ignore LivesTooLong')
  })

  it('has its documents replaced by the next refresh, with a higher number, if an earlier release accepted them', async () => {
    const believed = restoreTrustState(net.network, [
      ...listDocumentsToStore(net.state).map(({ bytes }) => bytes),
      ...(await refresh(net.state, nowMs + aheadMs))
    ])
    expect(trustFreshUntilMs(believed)).toBeGreaterThan(nowMs + 365 * dayMs)
    expect(computeNextTimestampRenewal(believed, nowMs)).toEqual({ why: 'join', atMs: 0 })
    const documents = await refresh(believed, nowMs)
    const recovered = applyDocuments(believed, documents)
    expect(trustFreshUntilMs(recovered)).toBe(nowMs + 7 * dayMs)
    // The new timestamp needs a higher number, because TUF clients would reject a lower number as a rollback.
    expect(recovered.timestamp!.version).toBeGreaterThan(believed.timestamp!.version)
    expect(computeNextTimestampRenewal(recovered, nowMs)).toMatchObject({ why: 'halfLife' })
    // A peer that was offline still holds the bad timestamp. It must detect that it is behind, and recover by syncing.
    expect(mayPeerHaveNewTrustDocuments(believed, summariseTrustHeads(recovered), nowMs)).toBe(true)
    expect(mayPeerHaveNewTrustDocuments(recovered, summariseTrustHeads(believed), nowMs)).toBe(false)
    expect(
      summariseTrustHeads(
        applyDocuments(believed, listDocumentsPeerLacks(recovered, summariseTrustHeads(believed), nowMs))
      )
    ).toEqual(summariseTrustHeads(recovered))
  })

  it("misleads only its local peer, which returns to the other peers' documents once its clock is corrected", async () => {
    const mistaken = restoreTrustState(net.network, [
      ...listDocumentsToStore(net.state).map(({ bytes }) => bytes),
      ...(await refresh(net.state, nowMs + aheadMs))
    ])
    const others = applyDocuments(net.state, await refresh(net.state, nowMs + dayMs / 2))
    expect([mistaken.snapshot?.version, others.snapshot?.version]).toEqual([2, 1])
    expect(mayPeerHaveNewTrustDocuments(mistaken, summariseTrustHeads(others), nowMs)).toBe(true)
    const back = applyDocuments(mistaken, listDocumentsPeerLacks(others, summariseTrustHeads(mistaken), nowMs))
    expect(summariseTrustHeads(back)).toEqual(summariseTrustHeads(others))
  })
})

describe('an expired role', () => {
  const roles = ['root', 'targets', 'halt', 'admission', 'snapshot', 'timestamp'] as const

  it.each(roles)('%s makes trust stale, but everything that was trusted stays trusted', async role => {
    const governed = await createTestNetwork({ halt: 1, admission: 1 })
    const keys = signersByRole(governed)
    const until = (each: (typeof roles)[number]) => expiresAfter(each === role ? -dayMs : 100 * dayMs)
    const body = { ...buildRootWithSigners(2, keys), expires: until('root') }
    const delegations = buildDelegations({ halt: keys.halt, admission: keys.admission })
    const expiry = (each: (typeof roles)[number]) => (each === role ? -dayMs : 7 * dayMs)
    const documents = [
      await signDocument(body, keys.root),
      await signTargets(2, [governed.created.descriptor], keys.targets, until('targets'), delegations),
      await signHalt(2, [createTestHaltOrder(governed.state, 1)], keys.halt, until('halt')),
      await signAdmission(2, keys.admission, [], until('admission')),
      await signSnapshot(2, { targets: 2, halt: 2, admission: 2 }, keys.snapshot[0]!, expiry('snapshot')),
      await signTimestamp(2, 2, keys.timestamp[0]!, expiry('timestamp'))
    ]
    let state = governed.state
    for (const document of documents) {
      const result = verifyTrustDocument(state, document, nowMs)
      expect(result.verdict.verdict).toBe('accept')
      state = result.state
    }
    expect(trustFreshUntilMs(state)).toBe(nowMs - dayMs)
    expect(listTrustedUpgrades(state)).toHaveLength(1)
    expect(effectiveHaltOrders(state).get(1)?.order).toBe('halt')
    expect(state.admission?.version).toBe(2)
  })
})

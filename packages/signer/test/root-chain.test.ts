import { beforeAll, describe, expect, it } from 'vitest'
import { signDocument } from '../src/authoring/document-bodies.js'
import type { JsonObject } from '../src/metadata/canonical-json.js'
import {
  createEmptyTrustState,
  explainTrust,
  summariseTrustHeads,
  verifyTrustDocument,
  type Signer
} from '../src/internal.js'
import {
  applyDocuments,
  buildRootWithSigners,
  collectTrustFacts,
  createTestNetwork,
  dayMs,
  formatVerdict,
  nextDescriptor,
  nowMs,
  signersByRole,
  signTargets,
  type TestNetwork
} from './network-kit.js'

let net: TestNetwork
beforeAll(async () => {
  net = await createTestNetwork({ root: 3 })
})

const signRoot = (body: JsonObject, signers: readonly Signer[]) => signDocument(body, signers)

describe('the chain of roots', () => {
  it('starts with the root whose hash is the network id', () => {
    const { root, targets } = net.created.documents
    expect(formatVerdict(createEmptyTrustState(net.network), targets)).toBe('ignore NeedsNewerTrust')
    expect(formatVerdict(createEmptyTrustState(net.network), root)).toBe('accept')
    expect(formatVerdict(net.state, root)).toBe('ignore Known')
  })

  it('reports a rotation, and keeps documents that still verify', async () => {
    const document = await signRoot(buildRootWithSigners(2, signersByRole(net), { root: 2 }), signersByRole(net).root)
    const { state, facts } = verifyTrustDocument(net.state, document, nowMs)
    expect(facts).toEqual([{ fact: 'rootRotated', version: 2 }])
    expect(summariseTrustHeads(state)).toMatchObject({
      root: { version: 2 },
      targets: { version: 1 },
      timestamp: { version: 1 },
      descriptors: 1
    })
  })

  it('ignores a root until the one before it has arrived', async () => {
    const keys = signersByRole(net)
    const second = await signRoot(buildRootWithSigners(2, keys, { root: 2 }), keys.root)
    const third = await signRoot(buildRootWithSigners(3, keys, { root: 2 }), keys.root)
    expect(formatVerdict(net.state, third)).toBe('ignore NeedsNewerTrust')
    expect(applyDocuments(net.state, [second, third]).roots).toHaveLength(3)
  })

  it('does not branch', async () => {
    const keys = signersByRole(net)
    const one = await signRoot(buildRootWithSigners(2, keys, { root: 2 }), keys.root)
    const other = await signRoot(buildRootWithSigners(2, keys, { root: 1 }), keys.root)
    expect(formatVerdict(applyDocuments(net.state, [one]), other)).toBe('ignore OtherRoot')
  })

  it('rejects a root with a threshold above its number of keys, an unlisted key, or a missing role', async () => {
    const keys = signersByRole(net)
    const good = buildRootWithSigners(2, keys) as unknown as { keys: object; roles: Record<string, object> }
    const { timestamp: _, ...roles } = good.roles
    const bad = [
      buildRootWithSigners(2, keys, { targets: 2 }),
      { ...good, roles: { ...good.roles, targets: { keyids: ['ab'.repeat(32)], threshold: 1 } } },
      { ...good, roles }
    ]
    for (const body of bad)
      expect(formatVerdict(net.state, await signRoot(body as JsonObject, keys.root))).toBe('reject BadMetadata')
  })
})

it('describes the trusted documents in words', async () => {
  const two = [await signTargets(2, [net.created.descriptor, nextDescriptor(net.state, 'one')], [net.key('targets')])]
  two.push(await signTargets(2, [net.created.descriptor, nextDescriptor(net.state, 'two')], [net.key('targets')]))
  const text = explainTrust(applyDocuments(net.state, two), nowMs).join('\n')
  expect(text).toContain(`network ${net.network}`)
  expect(text).toMatch(/root: 2 of 3 keys \(.*\), withstands 0 dishonest holders, 1 lost key/)
  expect(text).toContain('version 1 "a set"')
  expect(text).toMatch(
    /version 2 is FORKED: [0-9a-f]{8} in revision 2 signed by [0-9a-f]{8}; [0-9a-f]{8} in revision 2/
  )
  expect(explainTrust(net.state, nowMs + 8 * dayMs).join('\n')).toContain('STALE since 2030-01-08T00:00:00Z')
  expect(explainTrust(createEmptyTrustState(net.network), nowMs)).toContain(
    'nothing is trusted yet: root 1 has not arrived'
  )
  expect(collectTrustFacts(net.state, two[0]!)).toContainEqual({ fact: 'freshUntil', untilMs: 0 })
})

import { beforeAll, describe, expect, it } from 'vitest'
import {
  authorizedKeyIds,
  buildNextDescriptorHeader,
  computeNextTimestampRenewal,
  createEmptyTrustState,
  createKeyPair,
  createNetwork,
  createProposal,
  describeProposal,
  effectiveAdmissionRules,
  effectiveHaltOrders,
  explainTrust,
  listDocumentsPeerLacks,
  listDocumentsToStore,
  refreshTimestamp,
  restoreTrustState,
  signatureThresholdOf,
  summariseTrustHeads,
  trustFreshUntilMs,
  type TrustState,
  verifyTrustDocument
} from '../src/internal.js'
import { findAuthorizedKey } from '../src/trust/trust-queries.js'
import { signDocument } from '../src/authoring/document-bodies.js'
import { excludedPeersTargetPath, groupTargetPath, revokedSerialsTargetPath } from '../src/metadata/admission.js'
import {
  applyDocuments,
  buildDelegations,
  buildRootWithSigners,
  collectTrustFacts,
  createTestHaltOrder,
  createTestNetwork,
  dayMs,
  descriptorAt,
  expiresAfter,
  formatVerdict,
  memoryKeystore,
  nowMs,
  signAdmission,
  signersByRole,
  signHalt,
  signSnapshot,
  signTargets,
  signTimestamp,
  type TestNetwork
} from './network-kit.js'

let net: TestNetwork
beforeAll(async () => {
  net = await createTestNetwork({ halt: 2, admission: 1 })
})

const orders = (state: TrustState) =>
  [...effectiveHaltOrders(state).values()].map(({ version, order }) => `${order} ${version}`)
const restored = (state: TrustState) =>
  restoreTrustState(
    state.network,
    listDocumentsToStore(state).map(each => each.bytes)
  )

describe('a new network', () => {
  it('delegates halt and admission to their keys, halts nothing, and admits by certificate', () => {
    expect(authorizedKeyIds(net.state, 'halt')).toEqual(signersByRole(net).halt.map(each => each.key.keyId))
    expect(signatureThresholdOf(net.state, 'halt')).toBe(1)
    const { key } = net.key('admission')
    expect(findAuthorizedKey(net.state, 'admission', key.keyId)).toEqual(key)
    expect(findAuthorizedKey(net.state, 'halt', key.keyId)).toBeUndefined()
    expect(orders(net.state)).toEqual([])
    expect(trustFreshUntilMs(net.state)).toBe(nowMs + 7 * dayMs)
  })

  it.each(['halt', 'admission'] as const)('needs a key for %s', async role => {
    await expect(createTestNetwork({ [role]: 0 })).rejects.toMatchObject({ code: 'KeyNotFound' })
  })

  it('uses the given thresholds', async () => {
    const keystore = memoryKeystore({ halt: 3 })
    const descriptor = (network: string) => descriptorAt({ network, version: 1, previous: network })
    const made = await createNetwork({ keystore, nowMs, descriptor, thresholds: { halt: 2 } })
    const state = applyDocuments(createEmptyTrustState(made.network), Object.values(made.documents))
    expect(signatureThresholdOf(state, 'halt')).toBe(2)
    const [a, b] = keystore.keysFor('halt')
    expect(formatVerdict(state, await signHalt(2, [createTestHaltOrder(state, 1)], [a!]))).toBe(
      'ignore NeedsNewerTrust'
    )
    expect(formatVerdict(state, await signHalt(2, [createTestHaltOrder(state, 1)], [a!, b!]))).toBe('accept')
  })
})

describe('a halt', () => {
  it('takes effect at once, even if it is expired or no snapshot names it', async () => {
    const halt = await signHalt(
      2,
      [createTestHaltOrder(net.state, 1, { unload: true })],
      [net.key('halt')],
      expiresAfter(-dayMs)
    )
    const { verdict, state, facts } = verifyTrustDocument(net.state, halt, nowMs)
    expect(verdict).toMatchObject({ value: { role: 'halt', version: 2, as: 'trusted', expired: true } })
    expect(facts).toContainEqual({ fact: 'halted', version: 1, unload: true, reason: 'it hurts' })
    expect(trustFreshUntilMs(state)).toBe(0)
    expect(computeNextTimestampRenewal(state, nowMs)).toEqual({ why: 'join', atMs: 0 })
  })

  it('is lifted by a later resume, but not by a later document that leaves it out', async () => {
    const [a] = signersByRole(net).halt
    const first = await signHalt(2, [createTestHaltOrder(net.state, 1)], [a!])
    const silent = await signHalt(3, [createTestHaltOrder(net.state, 2)], [a!])
    const resume = await signHalt(4, [createTestHaltOrder(net.state, 1, { order: 'resume' })], [a!])
    for (const order of [
      [first, silent],
      [silent, first]
    ]) {
      expect(orders(applyDocuments(net.state, order))).toEqual(['halt 1', 'halt 2'])
    }
    const state = applyDocuments(net.state, [first, silent])
    expect(state.haltEvidence.map(each => each.version)).toEqual([2])
    expect(collectTrustFacts(state, resume)).toContainEqual({ fact: 'resumed', version: 1 })
    const lifted = applyDocuments(state, [resume])
    expect(orders(lifted)).toEqual(['resume 1', 'halt 2'])
    expect(formatVerdict(lifted, first)).toBe('ignore Older')
    expect(orders(restored(lifted))).toEqual(orders(lifted))
  })

  it('wins over a resume with the same number, and both are kept as evidence', async () => {
    const [a, b] = signersByRole(net).halt
    const halt = await signHalt(2, [createTestHaltOrder(net.state, 1)], [a!])
    // Give the `resume` document the later expiry. Between two documents with the same number, the later expiry normally wins.
    const resume = await signHalt(
      2,
      [createTestHaltOrder(net.state, 1, { order: 'resume' })],
      [b!],
      expiresAfter(400 * dayMs)
    )
    for (const order of [
      [halt, resume],
      [resume, halt]
    ]) {
      const state = applyDocuments(net.state, order)
      expect(orders(state)).toEqual(['halt 1'])
      expect(listDocumentsToStore(state).filter(each => each.info.role === 'halt')).toHaveLength(2)
    }
  })

  it('applies only to the version history that it names', async () => {
    const [a] = signersByRole(net).halt
    const other = createTestHaltOrder(net.state, 1, { chainId: 'cd'.repeat(32) })
    const state = applyDocuments(net.state, [await signHalt(2, [other], [a!])])
    expect(orders(state)).toEqual([])
    const both = applyDocuments(net.state, [
      await signHalt(2, [createTestHaltOrder(net.state, 1)], [a!]),
      await signHalt(3, [other], [a!])
    ])
    expect(orders(both)).toEqual(['halt 1'])
    expect(orders(applyDocuments(net.state, [await signHalt(2, [{ ...other, version: 9 }], [a!])]))).toEqual(['halt 9'])
  })

  it('stays in force, and can be signed, after a key rotation has invalidated the targets document', async () => {
    const [a, b] = signersByRole(net).halt
    const halted = applyDocuments(net.state, [await signHalt(2, [createTestHaltOrder(net.state, 1)], [a!])])
    const authors = [createKeyPair()]
    const root = await signDocument(
      buildRootWithSigners(2, { ...signersByRole(net), targets: authors }),
      signersByRole(net).root
    )
    const between = applyDocuments(halted, [root])
    expect(between.targets).toBeUndefined()
    expect(orders(between)).toEqual(['halt 1'])
    const more = applyDocuments(between, [
      await signHalt(3, [createTestHaltOrder(net.state, 1), createTestHaltOrder(net.state, 2)], [b!])
    ])
    expect(orders(more)).toEqual(['halt 1', 'halt 2'])
    expect(listDocumentsToStore(restored(more))).toEqual(listDocumentsToStore(more))
    const targets = (delegations: ReturnType<typeof buildDelegations>) =>
      signTargets(2, [net.created.descriptor], authors, expiresAfter(dayMs), delegations)
    // The halts stay in force whether or not the next targets document replaces the halt keys.
    for (const halt of [signersByRole(net).halt, [createKeyPair()]]) {
      const after = verifyTrustDocument(restored(more), await targets(buildDelegations({ halt })), nowMs)
      expect(orders(after.state)).toEqual(['halt 1', 'halt 2'])
      expect(after.facts.filter(each => each.fact === 'resumed')).toEqual([])
    }
  })
})

describe('admission', () => {
  const member = '12D3KooWJ6aHMuGZ4vbZpBhEEE1oTPKTu1yVQ2u9LkVzGLsjwLE2'
  const gone = '12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp'

  it('states which peers are admitted, and the members of groups', async () => {
    const serials = ['0f'.repeat(16), 'ab'.repeat(16)]
    const group = {
      format: 1,
      group: 'eu',
      configuration: 1,
      previous: net.network,
      members: [member],
      limit: 1
    }
    const document = await signAdmission(2, signersByRole(net).admission, [
      [revokedSerialsTargetPath, { format: 1, serials }],
      [excludedPeersTargetPath, { format: 1, peers: [{ peer: gone, upToEpoch: 7 }, { peer: member }] }],
      [groupTargetPath('eu'), group]
    ])
    expect(collectTrustFacts(net.state, document)).toContainEqual({ fact: 'admissionChanged' })
    const state = applyDocuments(net.state, [document])
    expect(effectiveAdmissionRules(state)).toEqual({
      revoked: new Set(serials),
      tokens: new Map(),
      support: new Set(),
      excluded: new Map([
        [gone, { peer: gone, upToEpoch: 7 }],
        [member, { peer: member }]
      ]),
      groups: new Map([['eu', group]])
    })
    const text = explainTrust(state, nowMs).join('\n')
    for (const line of [
      '2 certificates revoked',
      `${member} is revoked`,
      `${gone} was declared gone: it is ignored until it restarts (last start: 7)`
    ])
      expect(text).toContain(line)
  })

  it('is missing if it is withheld, or if its keys are replaced', async () => {
    const withheld = applyDocuments(
      createEmptyTrustState(net.network),
      Object.entries(net.created.documents).flatMap(([name, bytes]) => (name === 'admission' ? [] : [bytes]))
    )
    expect(withheld.admission).toBeUndefined()
    expect(trustFreshUntilMs(withheld)).toBe(0)
    const keys = [createKeyPair()]
    const delegations = buildDelegations({ admission: keys })
    const targets = await signTargets(
      2,
      [net.created.descriptor],
      [net.key('targets')],
      expiresAfter(dayMs),
      delegations
    )
    expect(collectTrustFacts(net.state, targets)).toContainEqual({ fact: 'admissionChanged' })
    const rotated = applyDocuments(net.state, [targets])
    expect(rotated.admission).toBeUndefined()
    expect(applyDocuments(rotated, [await signAdmission(2, keys)]).admission?.version).toBe(2)
  })

  it.each<[string, Parameters<typeof signAdmission>[2]]>([
    ['serials out of order', [[revokedSerialsTargetPath, { format: 1, serials: ['ab'.repeat(16), '0f'.repeat(16)] }]]],
    [
      'excluded peers out of order',
      [[excludedPeersTargetPath, { format: 1, peers: [{ peer: member }, { peer: gone }] }]]
    ],
    ['one peer excluded twice', [[excludedPeersTargetPath, { format: 1, peers: [{ peer: gone }, { peer: gone }] }]]],
    ['a path of another role', [['upgrades/2', { format: 1 }]]],
    ['a value of a newer format', [[revokedSerialsTargetPath, { format: 2, serials: [] }]]]
  ])('is refused with %s', async (_name, more) => {
    expect(formatVerdict(net.state, await signAdmission(2, signersByRole(net).admission, more))).toBe(
      'reject BadMetadata'
    )
  })
})

describe('the snapshot', () => {
  it('names the newest document of each role', async () => {
    const online = { snapshot: net.key('snapshot'), timestamp: net.key('timestamp') }
    const state = applyDocuments(net.state, [
      await signHalt(4, [createTestHaltOrder(net.state, 1)], [net.key('halt')]),
      await signAdmission(7, signersByRole(net).admission),
      await signTargets(2, [net.created.descriptor], [net.key('targets')], expiresAfter(dayMs * 400), delegations())
    ])
    const { documents } = await refreshTimestamp(state, online, nowMs)
    const joined = applyDocuments(state, documents)
    expect(joined.snapshot?.signed['meta']).toEqual({
      'targets.json': { version: 2 },
      'halt.json': { version: 4 },
      'admission.json': { version: 7 }
    })
    expect(trustFreshUntilMs(joined)).toBe(nowMs + 7 * dayMs)
    expect(computeNextTimestampRenewal(joined, nowMs)?.why).toBe('halfLife')
  })

  it('still lists a document that a key rotation has invalidated, and signers at a new peer are warned', async () => {
    const halt = [createKeyPair()]
    const rotated = applyDocuments(net.state, [
      await signHalt(5, [createTestHaltOrder(net.state, 1)], [net.key('halt')]),
      await signTargets(
        2,
        [net.created.descriptor],
        [net.key('targets')],
        expiresAfter(dayMs),
        buildDelegations({ halt })
      )
    ])
    const online = { snapshot: net.key('snapshot'), timestamp: net.key('timestamp') }
    const state = applyDocuments(rotated, (await refreshTimestamp(rotated, online, nowMs)).documents)
    expect(state.snapshot?.model.halt.version).toBe(5)
    expect(trustFreshUntilMs(state)).toBe(0)
    const newcomer = applyDocuments(
      createEmptyTrustState(net.network),
      listDocumentsPeerLacks(state, summariseTrustHeads(createEmptyTrustState(net.network)), nowMs)
    )
    expect([trustFreshUntilMs(newcomer), orders(newcomer)]).toEqual([0, []])
    const wordsAt = (trusted: TrustState) =>
      describeProposal(createProposal('halt', { orders: [] }, { trusted, nowMs }), trusted).join('\n')
    expect(wordsAt(newcomer)).toContain('WARNING: this peer never saw the last halt document')
    expect(wordsAt(state)).toMatch(/^renews the halt document.*\nkeeps: version 1 halted/)
  })

  it('is outdated if it lists any older document', async () => {
    const halted = applyDocuments(net.state, [
      await signHalt(2, [createTestHaltOrder(net.state, 1)], [net.key('halt')])
    ])
    const behind = await signSnapshot(9, 1, net.key('snapshot'))
    const joined = await signSnapshot(3, { halt: 2 }, net.key('snapshot'))
    const timestamp = await signTimestamp(3, 3, net.key('timestamp'))
    for (const order of [
      [behind, joined, timestamp],
      [joined, timestamp, behind]
    ]) {
      expect(trustFreshUntilMs(applyDocuments(halted, order))).toBe(nowMs + 7 * dayMs)
    }
  })

  it('is renewed at half its lifetime, and no earlier, if it lists a halt that this peer lacks', async () => {
    const ahead = await signSnapshot(2, { halt: 9 }, net.key('snapshot'))
    const due = computeNextTimestampRenewal(
      applyDocuments(net.state, [ahead, await signTimestamp(2, 2, net.key('timestamp'))]),
      nowMs
    )
    expect(due).toEqual({ why: 'halfLife', atMs: nowMs + 3.5 * dayMs })
  })

  it('is fresh only until the first of its documents expires', async () => {
    const halt = await signHalt(2, [createTestHaltOrder(net.state, 1)], [net.key('halt')], expiresAfter(dayMs))
    const state = applyDocuments(net.state, [
      halt,
      await signSnapshot(2, { halt: 2 }, net.key('snapshot')),
      await signTimestamp(2, 2, net.key('timestamp'))
    ])
    expect(trustFreshUntilMs(state)).toBe(nowMs + dayMs)
  })
})

const delegations = () => buildDelegations({ halt: signersByRole(net).halt, admission: signersByRole(net).admission })

it('describes halts and the keys of each role', async () => {
  const state = applyDocuments(net.state, [await signHalt(2, [createTestHaltOrder(net.state, 1)], [net.key('halt')])])
  const text = explainTrust(state, nowMs).join('\n')
  expect(text).toContain('version 1 is HALTED since 2030-01-01T00:00:00Z: it hurts')
  expect(text).toContain('  halt: 1 of 2 keys')
  expect(buildNextDescriptorHeader(state).version).toBe(2)
})

import { beforeEach, describe, expect, it } from 'vitest'
import { signDocument } from '../src/authoring/document-bodies.js'
import {
  buildNextDescriptorHeader,
  effectiveHaltOrders,
  explainTrust,
  forkDecisionsOf,
  listDocumentsToStore,
  listTrustedUpgrades,
  listUnresolvedForks,
  restoreTrustState,
  type TrustState,
  verifyTrustDocument
} from '../src/internal.js'
import {
  applyDocuments,
  buildDelegations,
  buildRootWithSigners,
  collectTrustFacts,
  createTestHaltOrder,
  createTestNetwork,
  expiresAfter,
  formatVerdict,
  nextDescriptor,
  nowMs,
  signersByRole,
  signHalt,
  signTargets,
  type TestNetwork,
  toTargetEntry
} from './network-kit.js'

let net: TestNetwork
let forked: TrustState
let one: Uint8Array
let two: Uint8Array
let first: Uint8Array
let second: Uint8Array

beforeEach(async () => {
  net = await createTestNetwork({ halt: 1 })
  one = nextDescriptor(net.state, 'one')
  two = nextDescriptor(net.state, 'two')
  first = await targets(2, one)
  second = await targets(3, two)
  forked = applyDocuments(net.state, [first, one, second])
})

const targets = (revision: number, ...more: Uint8Array[]) =>
  signTargets(
    revision,
    [net.created.descriptor, ...more],
    signersByRole(net).targets,
    expiresAfter(1e10),
    buildDelegations({ halt: signersByRole(net).halt })
  )
const decide = (root: number, ...decisions: { version: number; keep: string }[]) =>
  signDocument({ ...buildRootWithSigners(root, signersByRole(net)), instar: { decisions } }, signersByRole(net).root)
const hashes = (state: TrustState) => listTrustedUpgrades(state).map(each => each.descriptorHash)
const hashOf = (descriptor: Uint8Array) => toTargetEntry(descriptor).hash

describe("the root role's decision on a fork", () => {
  it('ends a fork, so that only the chosen descriptor is trusted', async () => {
    const document = await decide(2, { version: 2, keep: hashOf(two) })
    const { facts, state } = verifyTrustDocument(forked, document, nowMs)
    expect(facts.map(each => each.fact)).toEqual(['decided', 'rootRotated'])
    expect(facts[0]).toEqual({ fact: 'decided', version: 2, keep: hashOf(two) })
    expect(listUnresolvedForks(state)).toEqual([])
    expect(formatVerdict(state, two)).toBe('accept')
    const after = applyDocuments(state, [two])
    expect(hashes(after)).toEqual([hashOf(net.created.descriptor), hashOf(two)])
    expect(buildNextDescriptorHeader(after).version).toBe(3)
    expect(collectTrustFacts(state, two)).toContainEqual(
      expect.objectContaining({ fact: 'versionTrusted', version: 2, descriptorHash: hashOf(two) })
    )
    expect(explainTrust(after, nowMs).join('\n')).toContain(`the root keeps descriptor ${hashOf(two).slice(0, 8)}`)
  })

  it('applies even if it arrives first, or if the chosen descriptor is listed only in the fork evidence', async () => {
    const document = await decide(2, { version: 2, keep: hashOf(one) })
    const late = applyDocuments(net.state, [document, second, two, first, one])
    expect(listUnresolvedForks(late)).toEqual([])
    expect(late.targets?.version).toBe(3)
    expect(hashes(late)).toEqual([hashOf(net.created.descriptor), hashOf(one)])
    const restored = restoreTrustState(
      net.network,
      listDocumentsToStore(late).map(each => each.bytes)
    )
    expect(hashes(restored)).toEqual(hashes(late))
  })

  it('ends the version history before the fork if it chose no descriptor, until a later root decides otherwise', async () => {
    const none = applyDocuments(forked, [await decide(2, { version: 2, keep: 'none' })])
    expect(listTrustedUpgrades(none)).toHaveLength(1)
    expect(buildNextDescriptorHeader(none).version).toBe(2)
    const third = nextDescriptor(none, 'three')
    const undecided = applyDocuments(none, [await targets(4, third), third])
    expect(listTrustedUpgrades(undecided)).toHaveLength(1)
    const other = applyDocuments(undecided, [await decide(3, { version: 2, keep: hashOf(third) }), third])
    expect(hashes(other).at(-1)).toBe(hashOf(third))
    expect([...forkDecisionsOf(other)]).toEqual([[2, hashOf(third)]])
    expect(listUnresolvedForks(other)).toEqual([])
  })

  it('no longer applies if a later root does not repeat it', async () => {
    const decided = applyDocuments(forked, [await decide(2, { version: 2, keep: hashOf(two) })])
    const silent = applyDocuments(decided, [await decide(3)])
    expect(listUnresolvedForks(silent).map(each => each.version)).toEqual([2])
  })

  it('ends a halt for the descriptor that was not chosen', async () => {
    const halt = await signHalt(1, [createTestHaltOrder(forked, 2)], signersByRole(net).halt)
    const halted = applyDocuments(forked, [halt])
    expect([...effectiveHaltOrders(halted).keys()]).toEqual([2])
    const document = await decide(2, { version: 2, keep: hashOf(two) })
    expect(collectTrustFacts(halted, document)).toContainEqual({ fact: 'resumed', version: 2 })
    const kept = await decide(2, { version: 2, keep: hashOf(one) })
    expect([...effectiveHaltOrders(applyDocuments(halted, [kept])).keys()]).toEqual([2])
  })

  it.each<[string, unknown]>([
    ['twice for one version', { decisions: [0, 0].map(() => ({ version: 2, keep: 'none' })) }],
    ['with an invalid hash', { decisions: [{ version: 2, keep: 'both' }] }],
    ['for version 0', { decisions: [{ version: 0, keep: 'none' }] }],
    ['without a list', { decisions: {} }],
    ['without an object', 'none'],
    ['with an unknown field', { decisions: [{ version: 2, keep: 'none', because: 'x' }] }]
  ])('is refused %s', async (_name, instar) => {
    const body = { ...buildRootWithSigners(2, signersByRole(net)), instar: instar as never }
    expect(formatVerdict(net.state, await signDocument(body, signersByRole(net).root))).toBe('reject BadMetadata')
  })
})

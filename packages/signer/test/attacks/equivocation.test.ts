import { encodeDescriptor } from '@instar/core'
import { beforeAll, describe, expect, it } from 'vitest'
import {
  documentsMissingFrom,
  documentsOf,
  forksOf,
  headsOf,
  isBehind,
  restoreTrust,
  trust,
  trustedUpgrades,
  type Signer
} from '../../src/index.js'
import {
  dayMs,
  descriptorAt,
  factsOf,
  feed,
  keysOf,
  later,
  nextDescriptor,
  nowMs,
  orderAt,
  outcome,
  signAdmission,
  signHalt,
  signTargets,
  target,
  testNetwork,
  type TestNetwork
} from '../network-kit.js'

let net: TestNetwork
beforeAll(async () => {
  net = await testNetwork()
})

const genesis = () => net.created.descriptor

describe('authors who sign conflicting documents', () => {
  it('keeps two targets documents that have the same number but different descriptors, and reports the fork', async () => {
    const [one, two] = [nextDescriptor(net.state, 'one'), nextDescriptor(net.state, 'two')]
    const first = await signTargets(2, [genesis(), one], [net.key('targets')])
    const second = await signTargets(2, [genesis(), two], [net.key('targets')])
    const state = feed(net.state, [first, one])
    const { verdict, facts } = trust(state, second, nowMs)
    const hashes = [target(one).hash, target(two).hash].sort()
    expect(verdict.verdict).toBe('accept')
    expect(facts).toContainEqual({ fact: 'forked', version: 2, hashes })
    for (const order of [
      [first, second],
      [second, first]
    ]) {
      const both = feed(net.state, order)
      expect(forksOf(both)).toMatchObject([{ version: 2, hashes }])
      expect(both.targetsEvidence).toHaveLength(1)
    }
  })

  it('keeps using the descriptor that it saw first, and reports the fork', async () => {
    const [one, two] = [nextDescriptor(net.state, 'one'), nextDescriptor(net.state, 'two')]
    const first = await signTargets(2, [genesis(), one], [net.key('targets')])
    const second = await signTargets(3, [genesis(), two], [net.key('targets')])
    const state = feed(net.state, [first, one, second, two])
    expect(trustedUpgrades(state).at(-1)).toMatchObject({ version: 2, descriptorHash: target(one).hash, forked: true })
    expect(outcome(state, two)).toBe('ignore Forked')
    const restored = restoreTrust(
      net.network,
      documentsOf(state).map(each => each.bytes)
    )
    expect(restored.named).toEqual(state.named)
  })

  it('keeps an entry that later targets documents omit', async () => {
    const descriptor = nextDescriptor(net.state)
    const state = feed(net.state, [
      await signTargets(2, [genesis(), descriptor], [net.key('targets')]),
      descriptor,
      await signTargets(3, [genesis()], [net.key('targets')])
    ])
    expect(trustedUpgrades(state).map(each => each.version)).toEqual([1, 2])
    expect(forksOf(state)).toEqual([])
  })

  it('keeps a limited number of documents as evidence', async () => {
    let state = net.state
    for (let i = 0; i < 40; i++) {
      state = feed(state, [
        await signTargets(2, [genesis(), nextDescriptor(net.state, `try ${i}`)], [net.key('targets')])
      ])
    }
    expect(state.targetsEvidence.length).toBeLessThanOrEqual(8)
    expect(forksOf(state)).toHaveLength(1)
  })

  it('shows which keys signed each descriptor', async () => {
    const council = await testNetwork({ targets: 3 })
    const [a, b, c] = keysOf(council).targets
    const [one, two] = [nextDescriptor(council.state, 'one'), nextDescriptor(council.state, 'two')]
    const state = feed(council.state, [
      await signTargets(2, [council.created.descriptor, one], [a!, b!]),
      await signTargets(3, [council.created.descriptor, two], [b!, c!])
    ])
    const ids = (...signers: Signer[]) => signers.map(each => each.key.keyId).sort()
    expect(forksOf(state)[0]?.sides.toSorted((x, y) => x.revision - y.revision)).toEqual([
      { hash: target(one).hash, revision: 2, signedBy: ids(a!, b!) },
      { hash: target(two).hash, revision: 3, signedBy: ids(b!, c!) }
    ])
  })
})

describe('a halt or admission key holder who signs conflicting documents', () => {
  it('keeps both documents with the same number as evidence, and peers exchange them when they compare heads', async () => {
    const governed = await testNetwork({ halt: 1, admission: 1 })
    const { halt, admission } = keysOf(governed)
    const order = orderAt(governed.state, 1)
    const pairs = [
      [await signHalt(2, [order], halt), await signHalt(2, [], halt)],
      // The two documents have the same number, so they conflict even though only their expiry differs.
      [await signHalt(2, [order], halt), await signHalt(2, [order], halt, later(dayMs))],
      [await signAdmission(2, admission, [], later(dayMs)), await signAdmission(2, admission)]
    ]
    for (const [one, other] of pairs) {
      const both = feed(governed.state, [one!, other!])
      expect(documentsOf(both).filter(each => each.info.as === 'evidence')).toHaveLength(1)
      expect(headsOf(feed(governed.state, [other!, one!]))).toEqual(headsOf(both))
      const half = feed(governed.state, [one!])
      expect(isBehind(half, headsOf(both), nowMs)).toBe(true)
      expect(headsOf(feed(half, documentsMissingFrom(both, headsOf(half), nowMs)))).toEqual(headsOf(both))
    }
  })

  it('keeps a limited number of documents as evidence', async () => {
    const governed = await testNetwork({ halt: 1, admission: 1 })
    const { halt, admission } = keysOf(governed)
    let state = governed.state
    for (let i = 2; i <= 31; i++) {
      const order = orderAt(state, i, { reason: `try ${i}` })
      state = feed(state, [
        await signHalt(i, [order], halt),
        await signHalt(i, [{ ...order, order: 'resume' }], halt),
        await signAdmission(5, admission, [], later(i * dayMs))
      ])
    }
    expect(state.haltEvidence.length).toBe(8)
    expect(state.admissionEvidence.length).toBe(1)
    expect(JSON.stringify(headsOf(state)).length).toBeLessThan(1024)
  })
})

describe('different targets documents with the same number', () => {
  it('are evidence, even if both name the same versions', async () => {
    const one = await signTargets(2, [genesis()], [net.key('targets')], later(dayMs))
    const two = await signTargets(2, [genesis()], [net.key('targets')], later(2 * dayMs))
    const state = feed(net.state, [two])
    expect(trust(state, one, nowMs)).toMatchObject({ verdict: { value: { as: 'evidence' } }, facts: [] })
    expect(feed(state, [one]).targetsEvidence).toHaveLength(1)
    expect(feed(state, [one, await signTargets(3, [genesis()], [net.key('targets')])]).targetsEvidence).toEqual([])
  })

  it('do not replace an entry, and neither do later ones: both documents are kept as evidence', async () => {
    const other = encodeDescriptor(
      descriptorAt({ network: net.network, version: 1, previous: net.network }, 'replaced')
    )
    const document = await signTargets(2, [other], [net.key('targets')])
    expect(factsOf(net.state, document)).toContainEqual(expect.objectContaining({ fact: 'forked', version: 1 }))
    const state = feed(net.state, [document, other])
    expect(trustedUpgrades(state)).toMatchObject([{ version: 1, descriptorHash: target(genesis()).hash, forked: true }])
  })
})

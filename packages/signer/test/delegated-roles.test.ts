import { beforeAll, describe, expect, it } from 'vitest'
import {
  admissionOf,
  authorizedKeys,
  createKeyPair,
  createNetwork,
  describeProposal,
  documentsMissingFrom,
  documentsOf,
  emptyTrust,
  explainTrust,
  freshUntilMs,
  haltsOf,
  headsOf,
  keyOf,
  nextVersionFields,
  propose,
  refreshTimestamp,
  renewalDue,
  restoreTrust,
  thresholdOf,
  trust,
  type TrustState
} from '../src/index.js'
import { signDocument } from '../src/authoring/bodies.js'
import { excludedPath, groupPath, revokedPath } from '../src/metadata/admission.js'
import {
  dayMs,
  delegationsOf,
  descriptorAt,
  factsOf,
  feed,
  keysOf,
  later,
  memoryKeystore,
  nextRoot,
  nowMs,
  orderAt,
  outcome,
  signAdmission,
  signHalt,
  signSnapshot,
  signTargets,
  signTimestamp,
  testNetwork,
  type TestNetwork
} from './network-kit.js'

let net: TestNetwork
beforeAll(async () => {
  net = await testNetwork({ halt: 2, admission: 1 })
})

const orders = (state: TrustState) => [...haltsOf(state).values()].map(({ version, order }) => `${order} ${version}`)
const restored = (state: TrustState) =>
  restoreTrust(
    state.network,
    documentsOf(state).map(each => each.bytes)
  )

describe('a new network', () => {
  it('delegates halt and admission to their keys, halts nothing, and admits by certificate', () => {
    expect(authorizedKeys(net.state, 'halt')).toEqual(keysOf(net).halt.map(each => each.key.keyId))
    expect(thresholdOf(net.state, 'halt')).toBe(1)
    const { key } = net.key('admission')
    expect(keyOf(net.state, 'admission', key.keyId)).toEqual(key)
    expect(keyOf(net.state, 'halt', key.keyId)).toBeUndefined()
    expect(orders(net.state)).toEqual([])
    expect(freshUntilMs(net.state)).toBe(nowMs + 7 * dayMs)
  })

  it.each(['halt', 'admission'] as const)('needs a key for %s', async role => {
    await expect(testNetwork({ [role]: 0 })).rejects.toMatchObject({ code: 'KeyNotFound' })
  })

  it('uses the given thresholds', async () => {
    const keystore = memoryKeystore({ halt: 3 })
    const descriptor = (network: string) => descriptorAt({ network, version: 1, previous: network })
    const made = await createNetwork({ keystore, nowMs, descriptor, thresholds: { halt: 2 } })
    const state = feed(emptyTrust(made.network), Object.values(made.documents))
    expect(thresholdOf(state, 'halt')).toBe(2)
    const [a, b] = keystore.keysFor('halt')
    expect(outcome(state, await signHalt(2, [orderAt(state, 1)], [a!]))).toBe('ignore NeedsNewerTrust')
    expect(outcome(state, await signHalt(2, [orderAt(state, 1)], [a!, b!]))).toBe('accept')
  })
})

describe('a halt', () => {
  it('takes effect at once, even if it is expired or no snapshot names it', async () => {
    const halt = await signHalt(2, [orderAt(net.state, 1, { unload: true })], [net.key('halt')], later(-dayMs))
    const { verdict, state, facts } = trust(net.state, halt, nowMs)
    expect(verdict).toMatchObject({ value: { role: 'halt', version: 2, as: 'trusted', expired: true } })
    expect(facts).toContainEqual({ fact: 'halted', version: 1, unload: true, reason: 'it hurts' })
    expect(freshUntilMs(state)).toBe(0)
    expect(renewalDue(state, nowMs)).toEqual({ why: 'join', atMs: 0 })
  })

  it('is lifted by a later resume, but not by a later document that leaves it out', async () => {
    const [a] = keysOf(net).halt
    const first = await signHalt(2, [orderAt(net.state, 1)], [a!])
    const silent = await signHalt(3, [orderAt(net.state, 2)], [a!])
    const resume = await signHalt(4, [orderAt(net.state, 1, { order: 'resume' })], [a!])
    for (const order of [
      [first, silent],
      [silent, first]
    ]) {
      expect(orders(feed(net.state, order))).toEqual(['halt 1', 'halt 2'])
    }
    const state = feed(net.state, [first, silent])
    expect(state.haltEvidence.map(each => each.version)).toEqual([2])
    expect(factsOf(state, resume)).toContainEqual({ fact: 'resumed', version: 1 })
    const lifted = feed(state, [resume])
    expect(orders(lifted)).toEqual(['resume 1', 'halt 2'])
    expect(outcome(lifted, first)).toBe('ignore Older')
    expect(orders(restored(lifted))).toEqual(orders(lifted))
  })

  it('wins over a resume with the same number, and both are kept as evidence', async () => {
    const [a, b] = keysOf(net).halt
    const halt = await signHalt(2, [orderAt(net.state, 1)], [a!])
    // Give the `resume` document the later expiry. Between two documents with the same number, the later expiry normally wins.
    const resume = await signHalt(2, [orderAt(net.state, 1, { order: 'resume' })], [b!], later(400 * dayMs))
    for (const order of [
      [halt, resume],
      [resume, halt]
    ]) {
      const state = feed(net.state, order)
      expect(orders(state)).toEqual(['halt 1'])
      expect(documentsOf(state).filter(each => each.info.role === 'halt')).toHaveLength(2)
    }
  })

  it('applies only to the version history that it names', async () => {
    const [a] = keysOf(net).halt
    const other = orderAt(net.state, 1, { chainId: 'cd'.repeat(32) })
    const state = feed(net.state, [await signHalt(2, [other], [a!])])
    expect(orders(state)).toEqual([])
    const both = feed(net.state, [await signHalt(2, [orderAt(net.state, 1)], [a!]), await signHalt(3, [other], [a!])])
    expect(orders(both)).toEqual(['halt 1'])
    expect(orders(feed(net.state, [await signHalt(2, [{ ...other, version: 9 }], [a!])]))).toEqual(['halt 9'])
  })

  it('stays in force, and can be signed, after a key rotation has invalidated the targets document', async () => {
    const [a, b] = keysOf(net).halt
    const halted = feed(net.state, [await signHalt(2, [orderAt(net.state, 1)], [a!])])
    const authors = [createKeyPair()]
    const root = await signDocument(nextRoot(2, { ...keysOf(net), targets: authors }), keysOf(net).root)
    const between = feed(halted, [root])
    expect(between.targets).toBeUndefined()
    expect(orders(between)).toEqual(['halt 1'])
    const more = feed(between, [await signHalt(3, [orderAt(net.state, 1), orderAt(net.state, 2)], [b!])])
    expect(orders(more)).toEqual(['halt 1', 'halt 2'])
    expect(documentsOf(restored(more))).toEqual(documentsOf(more))
    const targets = (delegations: ReturnType<typeof delegationsOf>) =>
      signTargets(2, [net.created.descriptor], authors, later(dayMs), delegations)
    // The halts stay in force whether or not the next targets document replaces the halt keys.
    for (const halt of [keysOf(net).halt, [createKeyPair()]]) {
      const after = trust(restored(more), await targets(delegationsOf({ halt })), nowMs)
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
    const document = await signAdmission(2, keysOf(net).admission, [
      [revokedPath, { format: 1, serials }],
      [excludedPath, { format: 1, peers: [{ peer: gone, upToEpoch: 7 }, { peer: member }] }],
      [groupPath('eu'), group]
    ])
    expect(factsOf(net.state, document)).toContainEqual({ fact: 'admissionChanged' })
    const state = feed(net.state, [document])
    expect(admissionOf(state)).toEqual({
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
    const withheld = feed(
      emptyTrust(net.network),
      Object.entries(net.created.documents).flatMap(([name, bytes]) => (name === 'admission' ? [] : [bytes]))
    )
    expect(withheld.admission).toBeUndefined()
    expect(freshUntilMs(withheld)).toBe(0)
    const keys = [createKeyPair()]
    const delegations = delegationsOf({ admission: keys })
    const targets = await signTargets(2, [net.created.descriptor], [net.key('targets')], later(dayMs), delegations)
    expect(factsOf(net.state, targets)).toContainEqual({ fact: 'admissionChanged' })
    const rotated = feed(net.state, [targets])
    expect(rotated.admission).toBeUndefined()
    expect(feed(rotated, [await signAdmission(2, keys)]).admission?.version).toBe(2)
  })

  it.each<[string, Parameters<typeof signAdmission>[2]]>([
    ['serials out of order', [[revokedPath, { format: 1, serials: ['ab'.repeat(16), '0f'.repeat(16)] }]]],
    ['excluded peers out of order', [[excludedPath, { format: 1, peers: [{ peer: member }, { peer: gone }] }]]],
    ['one peer excluded twice', [[excludedPath, { format: 1, peers: [{ peer: gone }, { peer: gone }] }]]],
    ['a path of another role', [['upgrades/2', { format: 1 }]]],
    ['a value of a newer format', [[revokedPath, { format: 2, serials: [] }]]]
  ])('is refused with %s', async (_name, more) => {
    expect(outcome(net.state, await signAdmission(2, keysOf(net).admission, more))).toBe('reject BadMetadata')
  })
})

describe('the snapshot', () => {
  it('names the newest document of each role', async () => {
    const online = { snapshot: net.key('snapshot'), timestamp: net.key('timestamp') }
    const state = feed(net.state, [
      await signHalt(4, [orderAt(net.state, 1)], [net.key('halt')]),
      await signAdmission(7, keysOf(net).admission),
      await signTargets(2, [net.created.descriptor], [net.key('targets')], later(dayMs * 400), delegations())
    ])
    const { documents } = await refreshTimestamp(state, online, nowMs)
    const joined = feed(state, documents)
    expect(joined.snapshot?.signed['meta']).toEqual({
      'targets.json': { version: 2 },
      'halt.json': { version: 4 },
      'admission.json': { version: 7 }
    })
    expect(freshUntilMs(joined)).toBe(nowMs + 7 * dayMs)
    expect(renewalDue(joined, nowMs)?.why).toBe('halfLife')
  })

  it('still lists a document that a key rotation has invalidated, and signers at a new peer are warned', async () => {
    const halt = [createKeyPair()]
    const rotated = feed(net.state, [
      await signHalt(5, [orderAt(net.state, 1)], [net.key('halt')]),
      await signTargets(2, [net.created.descriptor], [net.key('targets')], later(dayMs), delegationsOf({ halt }))
    ])
    const online = { snapshot: net.key('snapshot'), timestamp: net.key('timestamp') }
    const state = feed(rotated, (await refreshTimestamp(rotated, online, nowMs)).documents)
    expect(state.snapshot?.model.halt.version).toBe(5)
    expect(freshUntilMs(state)).toBe(0)
    const newcomer = feed(emptyTrust(net.network), documentsMissingFrom(state, headsOf(emptyTrust(net.network)), nowMs))
    expect([freshUntilMs(newcomer), orders(newcomer)]).toEqual([0, []])
    const wordsAt = (trusted: TrustState) =>
      describeProposal(propose('halt', { orders: [] }, { trusted, nowMs }), trusted).join('\n')
    expect(wordsAt(newcomer)).toContain('WARNING: this peer never saw the last halt document')
    expect(wordsAt(state)).toMatch(/^renews the halt document.*\nkeeps: version 1 halted/)
  })

  it('is outdated if it lists any older document', async () => {
    const halted = feed(net.state, [await signHalt(2, [orderAt(net.state, 1)], [net.key('halt')])])
    const behind = await signSnapshot(9, 1, net.key('snapshot'))
    const joined = await signSnapshot(3, { halt: 2 }, net.key('snapshot'))
    const timestamp = await signTimestamp(3, 3, net.key('timestamp'))
    for (const order of [
      [behind, joined, timestamp],
      [joined, timestamp, behind]
    ]) {
      expect(freshUntilMs(feed(halted, order))).toBe(nowMs + 7 * dayMs)
    }
  })

  it('is renewed at half its lifetime, and no earlier, if it lists a halt that this peer lacks', async () => {
    const ahead = await signSnapshot(2, { halt: 9 }, net.key('snapshot'))
    const due = renewalDue(feed(net.state, [ahead, await signTimestamp(2, 2, net.key('timestamp'))]), nowMs)
    expect(due).toEqual({ why: 'halfLife', atMs: nowMs + 3.5 * dayMs })
  })

  it('is fresh only until the first of its documents expires', async () => {
    const halt = await signHalt(2, [orderAt(net.state, 1)], [net.key('halt')], later(dayMs))
    const state = feed(net.state, [
      halt,
      await signSnapshot(2, { halt: 2 }, net.key('snapshot')),
      await signTimestamp(2, 2, net.key('timestamp'))
    ])
    expect(freshUntilMs(state)).toBe(nowMs + dayMs)
  })
})

const delegations = () => delegationsOf({ halt: keysOf(net).halt, admission: keysOf(net).admission })

it('describes halts and the keys of each role', async () => {
  const state = feed(net.state, [await signHalt(2, [orderAt(net.state, 1)], [net.key('halt')])])
  const text = explainTrust(state, nowMs).join('\n')
  expect(text).toContain('version 1 is HALTED since 2030-01-01T00:00:00Z: it hurts')
  expect(text).toContain('  halt: 1 of 2 keys')
  expect(nextVersionFields(state).version).toBe(2)
})

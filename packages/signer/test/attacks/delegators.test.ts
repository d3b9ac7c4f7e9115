import type { Json } from '@instar/core'
import { beforeAll, describe, expect, it } from 'vitest'
import { delegatedBody, signDocument, targetsBody } from '../../src/authoring/bodies.js'
import { revokedPath, tokensPath } from '../../src/metadata/admission.js'
import type { JsonObject } from '../../src/metadata/canonical.js'
import { haltPath } from '../../src/metadata/halt.js'
import {
  admissionOf,
  authorizedKeys,
  createKeyPair,
  freshUntilMs,
  haltsOf,
  trust,
  describeProposal,
  propose
} from '../../src/index.js'
import {
  dayMs,
  delegationsOf,
  feed,
  keysOf,
  later,
  nextRoot,
  nowMs,
  orderAt,
  outcome,
  signAdmission,
  signHalt,
  signTargets,
  testNetwork,
  type TestNetwork
} from '../network-kit.js'

let net: TestNetwork
beforeAll(async () => {
  net = await testNetwork()
})

const delegate = (revision: number, keys: Parameters<typeof delegationsOf>[0], thresholds = {}) =>
  signTargets(
    revision,
    [net.created.descriptor],
    keysOf(net).targets,
    later(100 * dayMs),
    delegationsOf(keys, thresholds)
  )

describe('a role that is removed', () => {
  it.each(['targets', 'snapshot', 'timestamp'] as const)('%s: a root without this role is refused', async role => {
    const body = nextRoot(2, keysOf(net)) as unknown as { roles: Record<string, Json> }
    const roles = Object.fromEntries(Object.entries(body.roles).filter(([name]) => name !== role))
    expect(outcome(net.state, await signDocument({ ...body, roles }, keysOf(net).root))).toBe('reject BadMetadata')
  })

  it.each(['halt', 'admission'] as const)('%s: targets without this role are refused', async role => {
    const { keys, roles } = delegationsOf({}) as unknown as { keys: Json; roles: { name: string }[] }
    const without = { keys, roles: roles.filter(each => each.name !== role) } as unknown as JsonObject
    const { descriptor } = net.created
    const targets = await signTargets(2, [descriptor], keysOf(net).targets, later(dayMs), without)
    expect(outcome(net.state, targets)).toBe('reject BadMetadata')
    const { delegations, ...silent } = targetsBody(2, [], later(dayMs), without) as Record<string, Json>
    expect(delegations).toBeDefined()
    expect(outcome(net.state, await signDocument(silent, keysOf(net).targets))).toBe('reject BadMetadata')
  })
})

describe('a delegating role whose document has changed', () => {
  it('verifies each delegated document again, and keeps only the signatures that are still valid', async () => {
    const [a, b, c] = [createKeyPair(), createKeyPair(), createKeyPair()]
    const before = feed(net.state, [
      await delegate(2, { halt: [a, b] }),
      await signHalt(2, [orderAt(net.state, 1)], [a, b])
    ])
    expect(before.halt?.signatures).toHaveLength(2)
    const stays = feed(before, [await delegate(3, { halt: [b, c] })])
    expect(stays.halt?.signatures.map(each => each.keyId)).toEqual([b.key.keyId])
    const stricter = feed(before, [await delegate(3, { halt: [b, c] }, { halt: 2 })])
    expect(stricter.halt).toBeUndefined()
    expect(stricter.lapsed.halts).toHaveLength(1)
  })

  it('keeps a halt that only the lost key signed, and no older document lifts it', async () => {
    const [lost, kept] = [createKeyPair(), createKeyPair()]
    const resume = orderAt(net.state, 1, { order: 'resume' })
    const older = await signHalt(2, [resume], [kept])
    const halted = feed(net.state, [
      await delegate(2, { halt: [lost, kept] }),
      older,
      await signHalt(3, [orderAt(net.state, 1)], [lost])
    ])
    const { facts, state } = trust(halted, await delegate(3, { halt: [kept] }), nowMs)
    expect(facts).not.toContainEqual({ fact: 'resumed', version: 1 })
    expect(haltsOf(state).get(1)?.order).toBe('halt')
    // Replaying an older document must not lift the halt, even though its signing key is still valid.
    expect(haltsOf(feed(state, [older])).get(1)?.order).toBe('halt')
    expect(outcome(state, await signHalt(4, [resume], [lost]))).toBe('ignore NeedsNewerTrust')
    expect(haltsOf(feed(state, [await signHalt(4, [resume], [kept])])).get(1)?.order).toBe('resume')
  })

  it('does not return to an older admission document, and keeps revocations', async () => {
    const [lost, kept] = [createKeyPair(), createKeyPair()]
    const older = await signAdmission(2, [kept])
    const serials = ['0f'.repeat(16)]
    const closed = feed(net.state, [
      await delegate(2, { admission: [lost, kept] }),
      older,
      await signAdmission(3, [lost], [[revokedPath, { format: 1, serials }]])
    ])
    const rotated = feed(closed, [await delegate(3, { admission: [kept] })])
    for (const state of [rotated, feed(rotated, [older])]) {
      expect(admissionOf(state)).toMatchObject({ revoked: new Set(serials) })
      expect(freshUntilMs(state)).toBe(0)
    }
    expect(feed(rotated, [await signAdmission(4, [kept])]).admission?.version).toBe(4)
  })

  it('ends the tokens that a stolen key may have added, and shows them to the next signers', async () => {
    const [stolen, kept] = [createKeyPair(), createKeyPair()]
    const tokens = [{ name: 'thief', key: 'ab'.repeat(32), expires: '2100-01-01T00:00:00Z', scope: 'write' }]
    const robbed = feed(net.state, [
      await delegate(2, { admission: [stolen, kept] }),
      await signAdmission(2, [stolen], [[tokensPath, { format: 1, tokens }]])
    ])
    expect(admissionOf(robbed).tokens.size).toBe(1)
    const trusted = feed(robbed, [await delegate(3, { admission: [kept] })])
    expect(admissionOf(trusted).tokens.size).toBe(0)
    const renewal = propose('admission', {}, { trusted, nowMs: Date.parse(later(0)) })
    expect(describeProposal(renewal, trusted).join()).toMatch(/token thief .* may call all methods/)
  })

  it('does not fall back to older targets, whose keys for halt and admission may be outdated', async () => {
    const council = await testNetwork({ targets: 3 })
    const [lost, b, c] = keysOf(council).targets
    const one = council.created.descriptor
    const stolen = delegationsOf({ halt: [createKeyPair()] })
    const older = await signTargets(2, [one], [b!, c!], later(dayMs), stolen)
    const newer = await signTargets(3, [one], [lost!, b!])
    const keys = { ...keysOf(council), targets: [b!, c!] }
    const root = await signDocument(nextRoot(2, keys, { targets: 2 }), keysOf(council).root)
    const rotated = feed(council.state, [older, newer, root])
    expect(outcome(rotated, older)).toBe('ignore Older')
    expect(authorizedKeys(rotated, 'halt')).toEqual(authorizedKeys(council.state, 'halt'))
    expect(feed(rotated, [await signTargets(4, [one], [b!, c!])]).targets?.version).toBe(4)
  })

  it.each<[string, (role: Record<string, Json>, delegations: Record<string, Json>) => void]>([
    ['another role', role => (role['name'] = 'upgrades')],
    ['a role with the name targets', role => (role['name'] = 'targets')],
    ['wider paths', role => (role['paths'] = ['*'])],
    ['an additional path', role => (role['paths'] = ['halt/*', 'upgrades/*'])],
    ['path hash prefixes', role => (role['path_hash_prefixes'] = ['00'])],
    ['a role with an unknown field', role => (role['note'] = 'x')],
    ['a role that is not terminating', role => (role['terminating'] = false)],
    ['a role twice', (role, delegations) => (delegations['roles'] = [role, role])],
    ['an unknown field beside the roles', (_role, delegations) => (delegations['note'] = 'x')],
    ['succinct roles', (_role, delegations) => (delegations['succinct_roles'] = {})]
  ])('cannot delegate %s', async (_name, change) => {
    const delegations = structuredClone(delegationsOf({})) as Record<string, Json>
    change((delegations['roles'] as Record<string, Json>[])[0]!, delegations)
    const document = await signTargets(2, [net.created.descriptor], keysOf(net).targets, later(dayMs), delegations)
    expect(outcome(net.state, document)).toBe('reject BadMetadata')
  })

  it('cannot be the delegated role itself', async () => {
    const body = delegatedBody('halt', 1, [[haltPath(1), { ...orderAt(net.state, 1) }]], later(dayMs))
    const delegations = delegationsOf({ halt: [createKeyPair()] })
    expect(outcome(net.state, await signDocument({ ...body, delegations }, keysOf(net).halt))).toBe(
      'reject BadMetadata'
    )
  })
})

import type { Json } from '@instar/formats'
import { beforeAll, describe, expect, it } from 'vitest'
import { buildDelegatedRoleBody, buildTargetsBody, signDocument } from '../../src/authoring/document-bodies.js'
import { revokedSerialsTargetPath, tokensTargetPath } from '../../src/metadata/admission.js'
import type { JsonObject } from '../../src/metadata/canonical-json.js'
import { haltTargetPath } from '../../src/metadata/halt.js'
import {
  authorizedKeyIds,
  createKeyPair,
  createProposal,
  describeProposal,
  effectiveAdmissionRules,
  effectiveHaltOrders,
  trustFreshUntilMs,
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
  signTargets,
  type TestNetwork
} from '../network-kit.js'

let net: TestNetwork
beforeAll(async () => {
  net = await createTestNetwork()
})

const delegate = (revision: number, keys: Parameters<typeof buildDelegations>[0], thresholds = {}) =>
  signTargets(
    revision,
    [net.created.descriptor],
    signersByRole(net).targets,
    expiresAfter(100 * dayMs),
    buildDelegations(keys, thresholds)
  )

describe('a role that is removed', () => {
  it.each(['targets', 'snapshot', 'timestamp'] as const)('%s: a root without this role is refused', async role => {
    const body = buildRootWithSigners(2, signersByRole(net)) as unknown as { roles: Record<string, Json> }
    const roles = Object.fromEntries(Object.entries(body.roles).filter(([name]) => name !== role))
    expect(formatVerdict(net.state, await signDocument({ ...body, roles }, signersByRole(net).root))).toBe(
      'reject BadMetadata'
    )
  })

  it.each(['halt', 'admission'] as const)('%s: targets without this role are refused', async role => {
    const { keys, roles } = buildDelegations({}) as unknown as { keys: Json; roles: { name: string }[] }
    const without = { keys, roles: roles.filter(each => each.name !== role) } as unknown as JsonObject
    const { descriptor } = net.created
    const targets = await signTargets(2, [descriptor], signersByRole(net).targets, expiresAfter(dayMs), without)
    expect(formatVerdict(net.state, targets)).toBe('reject BadMetadata')
    const { delegations, ...silent } = buildTargetsBody(2, [], expiresAfter(dayMs), without) as Record<string, Json>
    expect(delegations).toBeDefined()
    expect(formatVerdict(net.state, await signDocument(silent, signersByRole(net).targets))).toBe('reject BadMetadata')
  })
})

describe('a delegating role whose document has changed', () => {
  it('verifies each delegated document again, and keeps only the signatures that are still valid', async () => {
    const [a, b, c] = [createKeyPair(), createKeyPair(), createKeyPair()]
    const before = applyDocuments(net.state, [
      await delegate(2, { halt: [a, b] }),
      await signHalt(2, [createTestHaltOrder(net.state, 1)], [a, b])
    ])
    expect(before.halt?.signatures).toHaveLength(2)
    const stays = applyDocuments(before, [await delegate(3, { halt: [b, c] })])
    expect(stays.halt?.signatures.map(each => each.keyId)).toEqual([b.key.keyId])
    const stricter = applyDocuments(before, [await delegate(3, { halt: [b, c] }, { halt: 2 })])
    expect(stricter.halt).toBeUndefined()
    expect(stricter.lapsed.halts).toHaveLength(1)
  })

  it('keeps a halt that only the lost key signed, and no older document lifts it', async () => {
    const [lost, kept] = [createKeyPair(), createKeyPair()]
    const resume = createTestHaltOrder(net.state, 1, { order: 'resume' })
    const older = await signHalt(2, [resume], [kept])
    const halted = applyDocuments(net.state, [
      await delegate(2, { halt: [lost, kept] }),
      older,
      await signHalt(3, [createTestHaltOrder(net.state, 1)], [lost])
    ])
    const { facts, state } = verifyTrustDocument(halted, await delegate(3, { halt: [kept] }), nowMs)
    expect(facts).not.toContainEqual({ fact: 'resumed', version: 1 })
    expect(effectiveHaltOrders(state).get(1)?.order).toBe('halt')
    // Replaying an older document must not lift the halt, even though its signing key is still valid.
    expect(effectiveHaltOrders(applyDocuments(state, [older])).get(1)?.order).toBe('halt')
    expect(formatVerdict(state, await signHalt(4, [resume], [lost]))).toBe('ignore NeedsNewerTrust')
    expect(effectiveHaltOrders(applyDocuments(state, [await signHalt(4, [resume], [kept])])).get(1)?.order).toBe(
      'resume'
    )
  })

  it('does not return to an older admission document, and keeps revocations', async () => {
    const [lost, kept] = [createKeyPair(), createKeyPair()]
    const older = await signAdmission(2, [kept])
    const serials = ['0f'.repeat(16)]
    const closed = applyDocuments(net.state, [
      await delegate(2, { admission: [lost, kept] }),
      older,
      await signAdmission(3, [lost], [[revokedSerialsTargetPath, { format: 1, serials }]])
    ])
    const rotated = applyDocuments(closed, [await delegate(3, { admission: [kept] })])
    for (const state of [rotated, applyDocuments(rotated, [older])]) {
      expect(effectiveAdmissionRules(state)).toMatchObject({ revoked: new Set(serials) })
      expect(trustFreshUntilMs(state)).toBe(0)
    }
    expect(applyDocuments(rotated, [await signAdmission(4, [kept])]).admission?.version).toBe(4)
  })

  it('ends the tokens that a stolen key may have added, and shows them to the next signers', async () => {
    const [stolen, kept] = [createKeyPair(), createKeyPair()]
    const tokens = [{ name: 'thief', key: 'ab'.repeat(32), expires: '2100-01-01T00:00:00Z', scope: 'write' }]
    const robbed = applyDocuments(net.state, [
      await delegate(2, { admission: [stolen, kept] }),
      await signAdmission(2, [stolen], [[tokensTargetPath, { format: 1, tokens }]])
    ])
    expect(effectiveAdmissionRules(robbed).tokens.size).toBe(1)
    const trusted = applyDocuments(robbed, [await delegate(3, { admission: [kept] })])
    expect(effectiveAdmissionRules(trusted).tokens.size).toBe(0)
    const renewal = createProposal('admission', {}, { trusted, nowMs: Date.parse(expiresAfter(0)) })
    expect(describeProposal(renewal, trusted).join()).toMatch(/token thief .* may call all methods/)
  })

  it('does not fall back to older targets, whose keys for halt and admission may be outdated', async () => {
    const council = await createTestNetwork({ targets: 3 })
    const [lost, b, c] = signersByRole(council).targets
    const one = council.created.descriptor
    const stolen = buildDelegations({ halt: [createKeyPair()] })
    const older = await signTargets(2, [one], [b!, c!], expiresAfter(dayMs), stolen)
    const newer = await signTargets(3, [one], [lost!, b!])
    const keys = { ...signersByRole(council), targets: [b!, c!] }
    const root = await signDocument(buildRootWithSigners(2, keys, { targets: 2 }), signersByRole(council).root)
    const rotated = applyDocuments(council.state, [older, newer, root])
    expect(formatVerdict(rotated, older)).toBe('ignore Older')
    expect(authorizedKeyIds(rotated, 'halt')).toEqual(authorizedKeyIds(council.state, 'halt'))
    expect(applyDocuments(rotated, [await signTargets(4, [one], [b!, c!])]).targets?.version).toBe(4)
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
    const delegations = structuredClone(buildDelegations({})) as Record<string, Json>
    change((delegations['roles'] as Record<string, Json>[])[0]!, delegations)
    const document = await signTargets(
      2,
      [net.created.descriptor],
      signersByRole(net).targets,
      expiresAfter(dayMs),
      delegations
    )
    expect(formatVerdict(net.state, document)).toBe('reject BadMetadata')
  })

  it('cannot be the delegated role itself', async () => {
    const body = buildDelegatedRoleBody(
      'halt',
      1,
      [[haltTargetPath(1), { ...createTestHaltOrder(net.state, 1) }]],
      expiresAfter(dayMs)
    )
    const delegations = buildDelegations({ halt: [createKeyPair()] })
    expect(formatVerdict(net.state, await signDocument({ ...body, delegations }, signersByRole(net).halt))).toBe(
      'reject BadMetadata'
    )
  })
})

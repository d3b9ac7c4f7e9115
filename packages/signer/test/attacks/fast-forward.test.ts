import { beforeAll, describe, expect, it } from 'vitest'
import { signDocument } from '../../src/authoring/document-bodies.js'
import { documentNumberLimit } from '../../src/metadata/document-numbers.js'
import {
  createKeyPair,
  effectiveHaltOrders,
  listDocumentsPeerLacks,
  listTrustedUpgrades,
  refreshTimestamp,
  summariseTrustHeads,
  trustFreshUntilMs,
  type MetadataRole,
  type TrustState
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
  nextDescriptor,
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
  net = await createTestNetwork({ root: 3 })
})

const freshKeys = () => [createKeyPair(), createKeyPair()]
const rotate = (keys: ReturnType<typeof signersByRole>) =>
  signDocument(buildRootWithSigners(2, keys, { root: 2 }), signersByRole(net).root)
const delegate = (revision: number, keys: Parameters<typeof buildDelegations>[0]) =>
  signTargets(
    revision,
    [net.created.descriptor],
    signersByRole(net).targets,
    expiresAfter(100 * dayMs),
    buildDelegations(keys)
  )
/** Returns the highest document number that an attacker with a stolen key can use in a new network. */
const highest = (role: MetadataRole) => documentNumberLimit(role, 1) - 1

/** Checks that a peer with the attacker's documents recovers after a single sync response. */
function expectRecovery(attacked: TrustState, recovered: TrustState): void {
  expect(trustFreshUntilMs(recovered)).toBe(nowMs + 7 * dayMs)
  expect(
    summariseTrustHeads(
      applyDocuments(attacked, listDocumentsPeerLacks(recovered, summariseTrustHeads(attacked), nowMs))
    )
  ).toEqual(summariseTrustHeads(recovered))
}

describe('a fast-forward attack', () => {
  it.each(['targets', 'snapshot', 'timestamp', 'halt', 'admission'] as const)(
    'on %s stops at a limit, and the next delegating document allows higher numbers',
    async role => {
      const sign = {
        targets: (number: number) => signTargets(number, [net.created.descriptor], signersByRole(net).targets),
        snapshot: (number: number) => signSnapshot(number, 1, net.key('snapshot')),
        timestamp: (number: number) => signTimestamp(number, 1, net.key('timestamp'), 7.5 * dayMs),
        halt: (number: number) => signHalt(number, [], signersByRole(net).halt),
        admission: (number: number) => signAdmission(number, signersByRole(net).admission)
      }[role]
      expect(formatVerdict(net.state, await sign(Number.MAX_SAFE_INTEGER))).toBe('ignore NeedsNewerTrust')
      expect(formatVerdict(net.state, await sign(highest(role) + 1))).toBe('ignore NeedsNewerTrust')
      expect(formatVerdict(net.state, await sign(highest(role)))).toBe('accept')
      const delegator =
        role === 'halt' || role === 'admission' ? await delegate(2, {}) : await rotate(signersByRole(net))
      expect(formatVerdict(applyDocuments(net.state, [delegator]), await sign(highest(role) + 1))).toBe('accept')
    }
  )

  it('on targets can be repaired by removing the stolen key', async () => {
    const stolen = net.key('targets')
    const evil = nextDescriptor(net.state, 'evil')
    const attacked = applyDocuments(net.state, [
      await signTargets(highest('targets'), [net.created.descriptor, evil], [stolen]),
      evil
    ])
    expect(listTrustedUpgrades(attacked)).toHaveLength(2)
    const keys = { ...signersByRole(net), targets: freshKeys() }
    const rotated = applyDocuments(attacked, [await rotate(keys)])
    expect(rotated.targets).toBeUndefined()
    expect(listTrustedUpgrades(rotated)).toEqual([])
    expect(trustFreshUntilMs(rotated)).toBe(0)
    const more = await signTargets(highest('targets') + 1, [net.created.descriptor], [stolen])
    expect(formatVerdict(rotated, more)).toBe('ignore NeedsNewerTrust')

    const next = highest('targets') + 1
    const recovered = applyDocuments(rotated, [
      await signTargets(next, [net.created.descriptor], [keys.targets[0]!]),
      await signSnapshot(2, next, net.key('snapshot')),
      await signTimestamp(2, 2, net.key('timestamp'))
    ])
    // The new targets document lists the same descriptor, so the peer reuses its stored copy.
    expect(listTrustedUpgrades(recovered).map(each => each.version)).toEqual([1])
    expectRecovery(attacked, recovered)
  })

  it('on a snapshot can be repaired by rotating its key', async () => {
    const attacked = applyDocuments(net.state, [
      await signSnapshot(highest('snapshot'), { targets: 7 }, net.key('snapshot')),
      await signTimestamp(2, highest('snapshot'), net.key('timestamp'))
    ])
    expect(trustFreshUntilMs(attacked)).toBe(0)
    const keys = { ...signersByRole(net), snapshot: freshKeys() }
    const rotated = applyDocuments(attacked, [await rotate(keys)])
    expect(rotated.snapshot).toBeUndefined()
    const online = { snapshot: keys.snapshot[0]!, timestamp: net.key('timestamp') }
    const recovered = applyDocuments(rotated, (await refreshTimestamp(rotated, online, nowMs)).documents)
    expect(recovered.snapshot?.version).toBe(highest('snapshot') + 1)
    expectRecovery(attacked, recovered)
  })

  it('on a timestamp can be repaired by rotating its key', async () => {
    const attacked = applyDocuments(net.state, [
      await signTimestamp(highest('timestamp'), Number.MAX_SAFE_INTEGER, net.key('timestamp'))
    ])
    expect(attacked.timestampAhead?.version).toBe(highest('timestamp'))
    // The attacker's timestamp does not block a valid timestamp for the current snapshot.
    expect(
      trustFreshUntilMs(applyDocuments(attacked, [await signTimestamp(2, 1, net.key('timestamp'), 7.5 * dayMs)]))
    ).toBe(nowMs + 7.5 * dayMs)
    const keys = { ...signersByRole(net), timestamp: freshKeys() }
    const rotated = applyDocuments(attacked, [await rotate(keys)])
    expect([rotated.timestamp, rotated.timestampAhead]).toEqual([undefined, undefined])
    const online = { snapshot: net.key('snapshot'), timestamp: keys.timestamp[0]! }
    const recovered = applyDocuments(rotated, (await refreshTimestamp(rotated, online, nowMs)).documents)
    expect(recovered.timestamp?.version).toBe(highest('timestamp') + 1)
    expectRecovery(attacked, recovered)
  })

  it("on the halt role can be repaired by delegating to a new key, which then lifts the thief's halts", async () => {
    const stolen = signersByRole(net).halt
    const attacked = applyDocuments(net.state, [
      await signHalt(highest('halt'), [createTestHaltOrder(net.state, 1)], stolen),
      await signSnapshot(2, { halt: highest('halt') }, net.key('snapshot')),
      await signTimestamp(2, 2, net.key('timestamp'))
    ])
    expect(effectiveHaltOrders(attacked).get(1)?.order).toBe('halt')
    const halt = freshKeys()
    const rotated = applyDocuments(attacked, [await delegate(2, { halt })])
    expect(effectiveHaltOrders(rotated).get(1)?.order).toBe('halt')
    const next = highest('halt') + 1
    const resume = createTestHaltOrder(net.state, 1, { order: 'resume' })
    expect(formatVerdict(rotated, await signHalt(next, [resume], stolen))).toBe('ignore NeedsNewerTrust')
    const recovered = applyDocuments(rotated, [
      await signHalt(next, [resume], [halt[0]!]),
      await signSnapshot(3, { targets: 2, halt: next }, net.key('snapshot')),
      await signTimestamp(3, 3, net.key('timestamp'))
    ])
    expect(effectiveHaltOrders(recovered).get(1)?.order).toBe('resume')
    expectRecovery(attacked, recovered)
  })

  it('on the admission role can be repaired by delegating to a new key, and no peer is admitted before that', async () => {
    const stolen = signersByRole(net).admission
    const attacked = applyDocuments(net.state, [await signAdmission(highest('admission'), stolen)])
    const admission = freshKeys()
    const rotated = applyDocuments(attacked, [await delegate(2, { admission })])
    expect(rotated.admission).toBeUndefined()
    const next = highest('admission') + 1
    expect(formatVerdict(rotated, await signAdmission(next, stolen))).toBe('ignore NeedsNewerTrust')
    const recovered = applyDocuments(rotated, [
      await signAdmission(next, [admission[0]!]),
      await signSnapshot(2, { targets: 2, admission: next }, net.key('snapshot')),
      await signTimestamp(2, 2, net.key('timestamp'))
    ])
    expectRecovery(attacked, recovered)
  })

  it('counts only the signatures by remaining keys after a rotation', async () => {
    const council = await createTestNetwork({ targets: 3 })
    const [a, b, c] = signersByRole(council).targets
    const state = applyDocuments(council.state, [await signTargets(2, [council.created.descriptor], [a!, b!, c!])])
    const smaller = { ...signersByRole(council), targets: [b!, c!] }
    const rotated = applyDocuments(state, [
      await signDocument(buildRootWithSigners(2, smaller, { targets: 2 }), signersByRole(council).root)
    ])
    expect(rotated.targets?.signatures.map(each => each.keyId).sort()).toEqual([b!.key.keyId, c!.key.keyId].sort())
    const alone = applyDocuments(state, [
      await signDocument(
        buildRootWithSigners(2, { ...smaller, targets: [createKeyPair(), c!] }, { targets: 2 }),
        signersByRole(council).root
      )
    ])
    expect(alone.targets).toBeUndefined()
  })
})

import { beforeAll, describe, expect, it } from 'vitest'
import { signDocument } from '../../src/authoring/bodies.js'
import { numberLimit } from '../../src/metadata/numbers.js'
import {
  createKeyPair,
  documentsMissingFrom,
  freshUntilMs,
  haltsOf,
  headsOf,
  refreshTimestamp,
  trustedUpgrades,
  type MetadataRole,
  type TrustState
} from '../../src/index.js'
import {
  dayMs,
  delegationsOf,
  feed,
  keysOf,
  later,
  nextDescriptor,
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
} from '../network-kit.js'

let net: TestNetwork
beforeAll(async () => {
  net = await testNetwork({ root: 3 })
})

const freshKeys = () => [createKeyPair(), createKeyPair()]
const rotate = (keys: ReturnType<typeof keysOf>) => signDocument(nextRoot(2, keys, { root: 2 }), keysOf(net).root)
const delegate = (revision: number, keys: Parameters<typeof delegationsOf>[0]) =>
  signTargets(revision, [net.created.descriptor], keysOf(net).targets, later(100 * dayMs), delegationsOf(keys))
/** Returns the highest document number that an attacker with a stolen key can use in a new network. */
const highest = (role: MetadataRole) => numberLimit(role, 1) - 1

/** Checks that a peer with the attacker's documents recovers after a single sync response. */
function expectRecovery(attacked: TrustState, recovered: TrustState): void {
  expect(freshUntilMs(recovered)).toBe(nowMs + 7 * dayMs)
  expect(headsOf(feed(attacked, documentsMissingFrom(recovered, headsOf(attacked), nowMs)))).toEqual(headsOf(recovered))
}

describe('a fast-forward attack', () => {
  it.each(['targets', 'snapshot', 'timestamp', 'halt', 'admission'] as const)(
    'on %s stops at a limit, and the next delegating document allows higher numbers',
    async role => {
      const sign = {
        targets: (number: number) => signTargets(number, [net.created.descriptor], keysOf(net).targets),
        snapshot: (number: number) => signSnapshot(number, 1, net.key('snapshot')),
        timestamp: (number: number) => signTimestamp(number, 1, net.key('timestamp'), 7.5 * dayMs),
        halt: (number: number) => signHalt(number, [], keysOf(net).halt),
        admission: (number: number) => signAdmission(number, keysOf(net).admission)
      }[role]
      expect(outcome(net.state, await sign(Number.MAX_SAFE_INTEGER))).toBe('ignore NeedsNewerTrust')
      expect(outcome(net.state, await sign(highest(role) + 1))).toBe('ignore NeedsNewerTrust')
      expect(outcome(net.state, await sign(highest(role)))).toBe('accept')
      const delegator = role === 'halt' || role === 'admission' ? await delegate(2, {}) : await rotate(keysOf(net))
      expect(outcome(feed(net.state, [delegator]), await sign(highest(role) + 1))).toBe('accept')
    }
  )

  it('on targets can be repaired by removing the stolen key', async () => {
    const stolen = net.key('targets')
    const evil = nextDescriptor(net.state, 'evil')
    const attacked = feed(net.state, [
      await signTargets(highest('targets'), [net.created.descriptor, evil], [stolen]),
      evil
    ])
    expect(trustedUpgrades(attacked)).toHaveLength(2)
    const keys = { ...keysOf(net), targets: freshKeys() }
    const rotated = feed(attacked, [await rotate(keys)])
    expect(rotated.targets).toBeUndefined()
    expect(trustedUpgrades(rotated)).toEqual([])
    expect(freshUntilMs(rotated)).toBe(0)
    const more = await signTargets(highest('targets') + 1, [net.created.descriptor], [stolen])
    expect(outcome(rotated, more)).toBe('ignore NeedsNewerTrust')

    const next = highest('targets') + 1
    const recovered = feed(rotated, [
      await signTargets(next, [net.created.descriptor], [keys.targets[0]!]),
      await signSnapshot(2, next, net.key('snapshot')),
      await signTimestamp(2, 2, net.key('timestamp'))
    ])
    // The new targets document lists the same descriptor, so the peer reuses its stored copy.
    expect(trustedUpgrades(recovered).map(each => each.version)).toEqual([1])
    expectRecovery(attacked, recovered)
  })

  it('on a snapshot can be repaired by rotating its key', async () => {
    const attacked = feed(net.state, [
      await signSnapshot(highest('snapshot'), { targets: 7 }, net.key('snapshot')),
      await signTimestamp(2, highest('snapshot'), net.key('timestamp'))
    ])
    expect(freshUntilMs(attacked)).toBe(0)
    const keys = { ...keysOf(net), snapshot: freshKeys() }
    const rotated = feed(attacked, [await rotate(keys)])
    expect(rotated.snapshot).toBeUndefined()
    const online = { snapshot: keys.snapshot[0]!, timestamp: net.key('timestamp') }
    const recovered = feed(rotated, (await refreshTimestamp(rotated, online, nowMs)).documents)
    expect(recovered.snapshot?.version).toBe(highest('snapshot') + 1)
    expectRecovery(attacked, recovered)
  })

  it('on a timestamp can be repaired by rotating its key', async () => {
    const attacked = feed(net.state, [
      await signTimestamp(highest('timestamp'), Number.MAX_SAFE_INTEGER, net.key('timestamp'))
    ])
    expect(attacked.timestampAhead?.version).toBe(highest('timestamp'))
    // The attacker's timestamp does not block a valid timestamp for the current snapshot.
    expect(freshUntilMs(feed(attacked, [await signTimestamp(2, 1, net.key('timestamp'), 7.5 * dayMs)]))).toBe(
      nowMs + 7.5 * dayMs
    )
    const keys = { ...keysOf(net), timestamp: freshKeys() }
    const rotated = feed(attacked, [await rotate(keys)])
    expect([rotated.timestamp, rotated.timestampAhead]).toEqual([undefined, undefined])
    const online = { snapshot: net.key('snapshot'), timestamp: keys.timestamp[0]! }
    const recovered = feed(rotated, (await refreshTimestamp(rotated, online, nowMs)).documents)
    expect(recovered.timestamp?.version).toBe(highest('timestamp') + 1)
    expectRecovery(attacked, recovered)
  })

  it("on the halt role can be repaired by delegating to a new key, which then lifts the thief's halts", async () => {
    const stolen = keysOf(net).halt
    const attacked = feed(net.state, [
      await signHalt(highest('halt'), [orderAt(net.state, 1)], stolen),
      await signSnapshot(2, { halt: highest('halt') }, net.key('snapshot')),
      await signTimestamp(2, 2, net.key('timestamp'))
    ])
    expect(haltsOf(attacked).get(1)?.order).toBe('halt')
    const halt = freshKeys()
    const rotated = feed(attacked, [await delegate(2, { halt })])
    expect(haltsOf(rotated).get(1)?.order).toBe('halt')
    const next = highest('halt') + 1
    const resume = orderAt(net.state, 1, { order: 'resume' })
    expect(outcome(rotated, await signHalt(next, [resume], stolen))).toBe('ignore NeedsNewerTrust')
    const recovered = feed(rotated, [
      await signHalt(next, [resume], [halt[0]!]),
      await signSnapshot(3, { targets: 2, halt: next }, net.key('snapshot')),
      await signTimestamp(3, 3, net.key('timestamp'))
    ])
    expect(haltsOf(recovered).get(1)?.order).toBe('resume')
    expectRecovery(attacked, recovered)
  })

  it('on the admission role can be repaired by delegating to a new key, and no peer is admitted before that', async () => {
    const stolen = keysOf(net).admission
    const attacked = feed(net.state, [await signAdmission(highest('admission'), stolen)])
    const admission = freshKeys()
    const rotated = feed(attacked, [await delegate(2, { admission })])
    expect(rotated.admission).toBeUndefined()
    const next = highest('admission') + 1
    expect(outcome(rotated, await signAdmission(next, stolen))).toBe('ignore NeedsNewerTrust')
    const recovered = feed(rotated, [
      await signAdmission(next, [admission[0]!]),
      await signSnapshot(2, { targets: 2, admission: next }, net.key('snapshot')),
      await signTimestamp(2, 2, net.key('timestamp'))
    ])
    expectRecovery(attacked, recovered)
  })

  it('counts only the signatures by remaining keys after a rotation', async () => {
    const council = await testNetwork({ targets: 3 })
    const [a, b, c] = keysOf(council).targets
    const state = feed(council.state, [await signTargets(2, [council.created.descriptor], [a!, b!, c!])])
    const smaller = { ...keysOf(council), targets: [b!, c!] }
    const rotated = feed(state, [await signDocument(nextRoot(2, smaller, { targets: 2 }), keysOf(council).root)])
    expect(rotated.targets?.signatures.map(each => each.keyId).sort()).toEqual([b!.key.keyId, c!.key.keyId].sort())
    const alone = feed(state, [
      await signDocument(
        nextRoot(2, { ...smaller, targets: [createKeyPair(), c!] }, { targets: 2 }),
        keysOf(council).root
      )
    ])
    expect(alone.targets).toBeUndefined()
  })
})

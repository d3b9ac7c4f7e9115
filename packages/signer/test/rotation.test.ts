import { beforeEach, describe, expect, it } from 'vitest'
import { documentNumberLimit } from '../src/metadata/document-numbers.js'
import {
  authorizedKeyIds,
  buildPublishableDocuments,
  createEmptyTrustState,
  createHaltOrder,
  createKeyPair,
  createProposal,
  describeProposal,
  effectiveAdmissionRules,
  effectiveHaltOrders,
  listDocumentsPeerLacks,
  listDocumentsToStore,
  listTrustedUpgrades,
  restoreTrustState,
  signProposal,
  summariseTrustHeads,
  trustFreshUntilMs,
  type MetadataRole,
  type OnlineKeys,
  type Proposal,
  type ProposalOf,
  type Signer,
  type TrustState
} from '../src/internal.js'
import type { ProposalKind } from '../src/authoring/proposal.js'
import { excludedPeersTargetPath } from '../src/metadata/admission.js'
import {
  applyDocuments,
  createTestHaltOrder,
  createTestNetwork,
  dayMs,
  expiresAfter,
  formatVerdict,
  memoryLedger,
  nextDescriptor,
  nowMs,
  signAdmission,
  signHalt,
  signSnapshot,
  signTargets,
  signTimestamp,
  type TestNetwork
} from './network-kit.js'

/** A network in which two of three keys must sign for root and targets. Every other role has a single key. */
let net: TestNetwork
let online: OnlineKeys
beforeEach(async () => {
  net = await createTestNetwork({ root: 3, targets: 3, halt: 1, admission: 1 })
  online = { snapshot: net.key('snapshot'), timestamp: net.key('timestamp') }
})

async function signAll<P extends Proposal>(proposal: P, signers: readonly Signer[], trusted: TrustState): Promise<P> {
  let signed = proposal
  for (const signer of signers) signed = await signProposal(signed, { trusted, signer, ledger: memoryLedger(), nowMs })
  return signed
}

/** Proposes a root that replaces the key `out` with `fresh`, signed by the two uncompromised root keys. */
async function rotate(
  trusted: TrustState,
  role: 'root' | 'targets' | 'snapshot' | 'timestamp',
  out: Signer,
  fresh: Signer,
  signers = [net.key('root', 1), net.key('root', 2)]
): Promise<ProposalOf<'root'>> {
  const roles = { [role]: { add: [fresh.key], remove: [out.key.keyId] } }
  return signAll(createProposal('root', { roles, decisions: [] }, { trusted, nowMs }), signers, trusted)
}

async function rotateDelegated(
  trusted: TrustState,
  role: 'halt' | 'admission',
  fresh: Signer
): Promise<ProposalOf<'targets'>> {
  const roles = { [role]: { add: [fresh.key], remove: [net.key(role).key.keyId] } }
  const proposal = createProposal('targets', { roles }, { trusted, nowMs })
  return signAll(proposal, [net.key('targets', 0), net.key('targets', 1)], trusted)
}

/** Returns the highest document number that an attacker with a stolen key can sign. */
const highest = (role: MetadataRole) => documentNumberLimit(role, 1) - 1

const publish = async (trusted: TrustState, proposals: readonly Proposal[], keys: OnlineKeys | undefined = online) =>
  buildPublishableDocuments(proposals, trusted, keys, nowMs + 1000)

/** Checks that all peers end in the same state, whatever the order of the documents, and even if they hold the thief's documents. */
function expectAgreed(states: readonly TrustState[], documents: readonly Uint8Array[], expected: TrustState): void {
  for (const state of states) {
    const twice = applyDocuments(applyDocuments(state, documents), documents)
    expect(summariseTrustHeads(twice)).toEqual(summariseTrustHeads(expected))
    expect(summariseTrustHeads(applyDocuments(applyDocuments(state, [...documents].reverse()), documents))).toEqual(
      summariseTrustHeads(expected)
    )
    const stored = listDocumentsToStore(twice).map(each => each.bytes)
    expect(summariseTrustHeads(restoreTrustState(net.network, stored))).toEqual(summariseTrustHeads(expected))
  }
}

describe('a stolen key that signed the highest possible number', () => {
  it('for the timestamp is repaired by the next root', async () => {
    const stolen = await signTimestamp(highest('timestamp'), 1, online.timestamp, 7.5 * dayMs)
    const driven = applyDocuments(net.state, [stolen])
    expect(driven.timestamp?.version).toBe(highest('timestamp'))
    const fresh = createKeyPair()
    const rotation = await rotate(driven, 'timestamp', online.timestamp, fresh)
    const { documents, state } = await publish(driven, [rotation], { ...online, timestamp: fresh })
    expect(trustFreshUntilMs(state)).toBe(nowMs + 1000 + 7 * dayMs)
    expect(formatVerdict(state, stolen)).toBe('ignore NeedsNewerTrust')
    expectAgreed([net.state, driven], documents, state)
  })

  it('for the snapshot is repaired by the next root', async () => {
    const stolen = await signSnapshot(highest('snapshot'), 1, online.snapshot)
    const driven = applyDocuments(net.state, [stolen, await signTimestamp(7, highest('snapshot'), online.timestamp)])
    expect(driven.snapshot?.version).toBe(highest('snapshot'))
    const fresh = createKeyPair()
    const rotation = await rotate(driven, 'snapshot', online.snapshot, fresh)
    const { documents, state } = await publish(driven, [rotation], { ...online, snapshot: fresh })
    expect(state.snapshot?.version).toBe(highest('snapshot') + 1)
    expect(trustFreshUntilMs(state)).toBe(nowMs + 1000 + 7 * dayMs)
    expect(formatVerdict(state, stolen)).toBe('ignore NeedsNewerTrust')
    expectAgreed([net.state, driven], documents, state)
  })

  it("for targets is repaired by the next root, and the thief's versions are dropped", async () => {
    const thieves = [net.key('targets', 0), net.key('targets', 1)]
    const evil = nextDescriptor(net.state, 'evil')
    const stolen = await signTargets(highest('targets'), [net.created.descriptor, evil], thieves)
    const driven = applyDocuments(net.state, [stolen, evil])
    expect(listTrustedUpgrades(driven)).toHaveLength(2)
    // A single new root removes the stolen keys, keeps the remaining author and adds two new authors.
    const fresh = [createKeyPair(), createKeyPair()] as const
    const roles = { targets: { add: fresh.map(each => each.key), remove: thieves.map(each => each.key.keyId) } }
    const rotation = await signAll(
      createProposal('root', { roles, decisions: [] }, { trusted: driven, nowMs }),
      [net.key('root', 0), net.key('root', 1)],
      driven
    )
    const { state: rotated } = await publish(driven, [rotation], undefined)
    expect(rotated.targets).toBeUndefined()
    // The invalidated targets document must survive a restart, because the next targets document is based on its content.
    const stored = restoreTrustState(
      net.network,
      listDocumentsToStore(rotated).map(each => each.bytes)
    )
    expect(summariseTrustHeads(stored)).toEqual(summariseTrustHeads(rotated))
    expect(listDocumentsToStore(stored)).toEqual(listDocumentsToStore(rotated))
    const again = createProposal('targets', { roles: {}, upTo: 1 }, { trusted: stored, nowMs })
    const words = describeProposal(again, stored)
    expect(words).toContainEqual(expect.stringMatching(/^names again: version 1, descriptor [0-9a-f]{64} "a set"$/))
    expect(words).toContainEqual(expect.stringMatching(/^leaves out: version 2, descriptor [0-9a-f]{64} "evil"$/))
    expect(words).toContain(`  keeps: ${net.key('halt').key.keyId}`)
    expect(words).toContain(`  keeps: ${net.key('admission').key.keyId}`)
    const signed = await signAll(again, [fresh[0], net.key('targets', 2)], rotated)
    const { documents, state } = await publish(driven, [rotation, signed])
    expect(listTrustedUpgrades(state).map(each => each.version)).toEqual([1])
    expect(authorizedKeyIds(state, 'halt')).toEqual(authorizedKeyIds(net.state, 'halt'))
    expect(effectiveAdmissionRules(state)).toEqual(effectiveAdmissionRules(net.state))
    expect(trustFreshUntilMs(state)).toBe(nowMs + 1000 + 7 * dayMs)
    expect(formatVerdict(state, stolen)).toBe('ignore NeedsNewerTrust')
    expectAgreed([net.state, driven], documents, state)
  })

  it('for halt is repaired by the next targets: halts stay in force, and the new key can halt what the thief resumed', async () => {
    const halts = await signHalt(
      2,
      [createTestHaltOrder(net.state, 1), createTestHaltOrder(net.state, 2)],
      [net.key('halt')]
    )
    const genuine = applyDocuments(net.state, [halts])
    const resume = createTestHaltOrder(net.state, 1, { order: 'resume' })
    const stolen = await signHalt(highest('halt'), [resume], [net.key('halt')])
    const driven = applyDocuments(genuine, [stolen])
    expect(effectiveHaltOrders(driven).get(1)?.order).toBe('resume')
    const fresh = createKeyPair()
    const rotation = await rotateDelegated(driven, 'halt', fresh)
    expect(describeProposal(rotation, driven).join('\n')).toContain(`invalidates: halt document ${highest('halt')}`)
    const { state: rotated } = await publish(driven, [rotation], undefined)
    expect([...effectiveHaltOrders(rotated)]).toEqual([...effectiveHaltOrders(driven)])
    const order = createHaltOrder(rotated, { version: 1, order: 'halt', reason: 'it burns', nowMs })
    const again = createProposal('halt', { orders: [order] }, { trusted: rotated, nowMs })
    const { documents, state } = await publish(driven, [rotation, await signAll(again, [fresh], rotated)])
    expect([...effectiveHaltOrders(state).values()]).toMatchObject([
      { version: 1, order: 'halt', reason: 'it burns' },
      { version: 2, order: 'halt' }
    ])
    expect(formatVerdict(state, stolen)).toBe('ignore NeedsNewerTrust')
    expectAgreed([net.state, genuine, driven], documents, state)
  })

  it('for admission is repaired by the next targets, and admission is closed again', async () => {
    const liar = { peer: '12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp' }
    const stolen = await signAdmission(highest('admission'), [net.key('admission')])
    const genuine = applyDocuments(net.state, [
      await signAdmission(2, [net.key('admission')], [[excludedPeersTargetPath, { format: 1, peers: [liar] }]])
    ])
    const driven = applyDocuments(genuine, [stolen])
    expect(effectiveAdmissionRules(driven).excluded.size).toBe(0)
    const fresh = createKeyPair()
    const rotation = await rotateDelegated(driven, 'admission', fresh)
    const { state: rotated } = await publish(driven, [rotation], undefined)
    // Until the new key signs an admission document, peers need a certificate. Otherwise an attacker could open the network to all peers by
    // withholding that document.
    expect(rotated.admission).toBeUndefined()
    const again = createProposal('admission', { exclude: [liar] }, { trusted: rotated, nowMs })
    expect(describeProposal(again, rotated)[0]).toBe('0 certificates will be revoked in total')
    const { documents, state } = await publish(driven, [rotation, await signAll(again, [fresh], rotated)])
    expect(effectiveAdmissionRules(state)).toEqual(effectiveAdmissionRules(genuine))
    expect([...effectiveAdmissionRules(state).excluded.values()]).toEqual([liar])
    expect(formatVerdict(state, stolen)).toBe('ignore NeedsNewerTrust')
    expectAgreed([net.state, driven], documents, state)
  })
})

describe('a stolen root key below the threshold', () => {
  it('is removed by the next root, which the other holders sign', async () => {
    const stolen = net.key('root', 0)
    const fresh = createKeyPair()
    const rotation = await rotate(net.state, 'root', stolen, fresh)
    const { state } = await publish(net.state, [rotation])
    expect(authorizedKeyIds(state, 'root')).toContain(fresh.key.keyId)
    expect(authorizedKeyIds(state, 'root')).not.toContain(stolen.key.keyId)
    expect(listTrustedUpgrades(state)).toHaveLength(1)
  })

  it('cannot publish a root alone, nor sign one after it was removed', async () => {
    const stolen = net.key('root', 0)
    const coup = createProposal(
      'root',
      {
        roles: {
          root: { add: [], remove: [net.key('root', 1).key.keyId, net.key('root', 2).key.keyId], threshold: 1 }
        },
        decisions: []
      },
      { trusted: net.state, nowMs }
    )
    const alone = await signAll(coup, [stolen], net.state)
    await expect(publish(net.state, [alone])).rejects.toMatchObject({ code: 'NotTrusted' })
    const { state } = await publish(net.state, [await rotate(net.state, 'root', stolen, createKeyPair())])
    const next = createProposal('root', { roles: {}, decisions: [] }, { trusted: state, nowMs })
    await expect(signAll(next, [stolen], state)).rejects.toMatchObject({ code: 'KeyNotAuthorized' })
  })

  it('a new root needs enough signatures by the old keys and enough by the new keys', async () => {
    const [a, b, c] = [createKeyPair(), createKeyPair(), createKeyPair()]
    const old = [0, 1, 2].map(i => net.key('root', i))
    const roles = { root: { add: [a.key, b.key, c.key], remove: old.map(each => each.key.keyId) } }
    const proposal = createProposal('root', { roles, decisions: [] }, { trusted: net.state, nowMs })
    const byOld = await signAll(proposal, [old[0]!, old[1]!], net.state)
    await expect(publish(net.state, [byOld])).rejects.toMatchObject({ code: 'NotTrusted' })
    const byNew = await signAll(proposal, [a, b], net.state)
    await expect(publish(net.state, [byNew])).rejects.toMatchObject({ code: 'NotTrusted' })
    const { state } = await publish(net.state, [await signAll(byOld, [a, c], net.state)])
    expect(state.roots.at(-1)?.version).toBe(2)
    expect(describeProposal(byOld, net.state).slice(-2)).toEqual([
      expect.stringMatching(/^signed by 2 of 2 root keys of root 1 /),
      expect.stringMatching(/^signed by 0 of 2 root keys of root 2/)
    ])
  })
})

describe('one stolen key of an author, below the threshold', () => {
  it('invalidates a targets document that too few other authors signed, and a new one lists the same versions again', async () => {
    const { documents } = await publishVersion('colours')
    const before = applyDocuments(net.state, documents)
    expect(listTrustedUpgrades(before)).toHaveLength(2)
    const [stolen, fresh] = [net.key('targets', 0), createKeyPair()]
    const rotation = await rotate(before, 'targets', stolen, fresh)
    const { state: rotated } = await publish(before, [rotation], undefined)
    const again = createProposal('targets', { roles: {} }, { trusted: rotated, nowMs })
    // After the key rotation, document numbers continue above all numbers that the old keys could sign. So the new document cannot conflict
    // with an earlier one.
    expect(again.body['version']).toBe(highest('targets') + 1)
    const signed = await signAll(again, [net.key('targets', 1), fresh], rotated)
    const all = await publish(before, [rotation, signed])
    expect(listTrustedUpgrades(all.state).map(each => each.descriptorHash)).toEqual(
      listTrustedUpgrades(before).map(each => each.descriptorHash)
    )
    expectAgreed([net.state, before], [...all.documents, nextDescriptor(net.state, 'colours')], all.state)
  })

  it('requires that the next targets document is signed at a peer that has the previous one', async () => {
    const before = applyDocuments(net.state, (await publishVersion('colours')).documents)
    const rotation = await rotate(before, 'targets', net.key('targets', 0), createKeyPair())
    const { state: rotated } = await publish(before, [rotation], undefined)
    const newcomer = applyDocuments(
      createEmptyTrustState(net.network),
      listDocumentsPeerLacks(rotated, summariseTrustHeads(createEmptyTrustState(net.network)), nowMs)
    )
    expect(newcomer.roots).toHaveLength(2)
    expect(() => createProposal('targets', { roles: {} }, { trusted: newcomer, nowMs })).toThrow(
      'holds no trusted targets'
    )
    const renewal = createProposal('targets', { roles: {} }, { trusted: rotated, nowMs })
    await expect(signAll(renewal, [net.key('targets', 1)], newcomer)).rejects.toThrow('never saw')
  })

  async function publishVersion(title: string): Promise<{ documents: readonly Uint8Array[] }> {
    const descriptor = nextDescriptor(net.state, title)
    const signers = [net.key('targets', 0), net.key('targets', 1)]
    const targets = await signTargets(2, [net.created.descriptor, descriptor], signers, expiresAfter(9 * dayMs))
    return { documents: [targets, descriptor] }
  }
})

describe('renewal', () => {
  it.each(['root', 'targets', 'halt', 'admission'] as const)(
    'of %s keeps the content and extends the expiry',
    async role => {
      const state = applyDocuments(net.state, [
        await signHalt(2, [createTestHaltOrder(net.state, 1)], [net.key('halt')])
      ])
      const change = {
        root: { roles: {}, decisions: [] },
        targets: { roles: {} },
        halt: { orders: [] },
        admission: {}
      }[role]
      const proposal = createProposal<ProposalKind>(role, change as never, {
        trusted: state,
        nowMs: nowMs + 100 * dayMs
      }) as Proposal
      const signers = [0, 1].flatMap(i => net.keystore.keysFor(role)[i] ?? [])
      const { state: renewed } = await publish(state, [await signAll(proposal, signers, state)])
      expect(summariseTrustHeads(renewed)[role]?.version).toBe((summariseTrustHeads(state)[role]?.version ?? 0) + 1)
      expect(authorizedKeyIds(renewed, role)).toEqual(authorizedKeyIds(state, role))
      expect([...effectiveHaltOrders(renewed)]).toEqual([...effectiveHaltOrders(state)])
      expect(effectiveAdmissionRules(renewed)).toEqual(effectiveAdmissionRules(state))
      expect(listTrustedUpgrades(renewed)).toEqual(listTrustedUpgrades(state))
      expect(describeProposal(proposal, state)[0]).toMatch(/^renews the /)
    }
  )
})

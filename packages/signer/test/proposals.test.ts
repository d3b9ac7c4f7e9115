import { InstarError } from '@instar/formats'
import { beforeAll, describe, expect, it } from 'vitest'
import type { JsonObject } from '../src/metadata/canonical-json.js'
import type { MetadataRole, TopLevelRole } from '../src/metadata/document.js'
import {
  buildNextGroupConfiguration,
  buildPublishableDocuments,
  createHaltOrder,
  createKeyPair,
  createProposal,
  describeProposal,
  effectiveAdmissionRules,
  effectiveHaltOrders,
  encodeProposal,
  forkDecisionsOf,
  hasEnoughSignatures,
  type LedgerEntry,
  listTrustedUpgrades,
  listUnresolvedForks,
  type OnlineKeys,
  parseProposal,
  type Proposal,
  proposedDocumentNumber,
  rebaseProposal,
  type RoleKeyChange,
  type Signer,
  type SigningLedger,
  signProposal,
  type TrustState
} from '../src/internal.js'
import type { HaltOrder } from '../src/metadata/halt.js'
import {
  applyDocuments,
  buildDelegations,
  createPeerIds,
  createTestHaltOrder,
  createTestNetwork,
  dayMs,
  expiresAfter,
  nextDescriptor,
  nowMs,
  signHalt,
  signTargets,
  type TestNetwork,
  toTargetEntry
} from './network-kit.js'

let net: TestNetwork
let online: OnlineKeys
beforeAll(async () => {
  net = await createTestNetwork({ root: 2, targets: 2, halt: 2, admission: 1 })
  online = { snapshot: net.key('snapshot'), timestamp: net.key('timestamp') }
})

const codeOf = async (run: () => unknown): Promise<string> => {
  try {
    await run()
    return 'nothing thrown'
  } catch (thrown) {
    return thrown instanceof InstarError ? thrown.code : String(thrown)
  }
}

/** A fake ledger that, like the real ledger, refuses two different documents with the same number. */
function strictLedger(): Pick<SigningLedger, 'record'> & { readonly entries: LedgerEntry[] } {
  const entries: LedgerEntry[] = []
  return {
    entries,
    async record(more) {
      for (const each of more) {
        const same = (other: LedgerEntry) =>
          other.keyId === each.keyId && other.kind === each.kind && other.number === each.number
        if (entries.some(other => same(other) && other.hash !== each.hash))
          throw new InstarError('ProposalConflict', 'Another body is recorded for this number.')
      }
      entries.push(...more)
    }
  }
}

async function signAll<P extends Proposal>(
  proposal: P,
  signers: readonly Signer[],
  trusted = net.state,
  ledger: Pick<SigningLedger, 'record'> = strictLedger()
): Promise<P> {
  let signed = proposal
  for (const signer of signers) signed = await signProposal(signed, { trusted, signer, ledger, nowMs })
  return signed
}

const init = (trusted = net.state) => ({ trusted, nowMs })
const newcomer = createKeyPair()

/** Creates one proposal of each kind except `upgrade`. */
const every: Record<Exclude<Proposal['kind'], 'upgrade'>, (trusted?: TrustState) => Proposal> = {
  root: trusted =>
    createProposal(
      'root',
      { roles: { timestamp: { add: [newcomer.key], remove: [] } }, decisions: [{ version: 3, keep: 'none' }] },
      init(trusted)
    ),
  targets: trusted =>
    createProposal(
      'targets',
      { roles: { halt: { add: [newcomer.key], remove: [net.key('halt').key.keyId] } } },
      init(trusted)
    ),
  halt: trusted => createProposal('halt', { orders: [haltOrder(trusted)] }, init(trusted)),
  admission: trusted =>
    createProposal(
      'admission',
      {
        revoke: ['0a'.repeat(16)],
        exclude: [{ peer: 'C'.repeat(52) }, { peer: 'D'.repeat(52), upToEpoch: 3 }],
        groups: [
          buildNextGroupConfiguration(trusted ?? net.state, {
            group: 'north',
            members: ['B'.repeat(52), 'A'.repeat(52)],
            limit: 1
          })
        ]
      },
      init(trusted)
    )
}

const haltOrder = (trusted = net.state, reason = 'it leaks'): HaltOrder =>
  createHaltOrder(trusted, { version: 1, order: 'halt', unload: true, reason, nowMs })

const signersOf: Record<keyof typeof every, () => readonly Signer[]> = {
  root: () => [net.key('root', 0), net.key('root', 1)],
  targets: () => [net.key('targets', 0), net.key('targets', 1)],
  halt: () => [net.key('halt', 1)],
  admission: () => [net.key('admission')]
}

describe.each(Object.keys(every) as (keyof typeof every)[])('a proposal of kind %s', kind => {
  it('passes from signer to signer as a file, and is published once enough have signed', async () => {
    let proposal = every[kind]()
    for (const signer of signersOf[kind]()) {
      expect(hasEnoughSignatures(proposal, net.state)).toBe(false)
      expect(await codeOf(() => buildPublishableDocuments([proposal], net.state, undefined, nowMs))).toBe('NotTrusted')
      proposal = parseProposal(encodeProposal(await signAll(proposal, [signer])))
    }
    expect(hasEnoughSignatures(proposal, net.state)).toBe(true)
    const { state, documents } = await buildPublishableDocuments([proposal], net.state, undefined, nowMs)
    expect(documents).toHaveLength(1)
    expect(describeProposal(proposal, state).join('\n')).toContain('(published already)')
    // Publishing signs a new snapshot only if the online keys are given. Otherwise other peers sign it.
    const joined = await buildPublishableDocuments([proposal], net.state, online, nowMs)
    expect(joined.documents.length).toBeGreaterThan(1)
    expect(await buildPublishableDocuments([proposal], joined.state, undefined, nowMs)).toMatchObject({ documents })
  })

  it('can only be signed if its body follows from the documents that the signer trusts', async () => {
    const proposal = every[kind]()
    const change = (body: JsonObject): Proposal =>
      parseProposal(encodeProposal({ ...proposal, body: { ...proposal.body, ...body } }))
    const [signer] = signersOf[kind]() as [Signer]
    expect(await codeOf(() => signAll(change({ extra: 1 }), [signer]))).toBe('BadInput')
    expect(await codeOf(() => signAll(change({ targets: {}, roles: {} }), [signer]))).toBe('BadInput')
    expect(await codeOf(() => signAll(change({ version: 9_000_000_000 }), [signer]))).toBe('BadInput')
    expect(describeProposal(change({ extra: 1 }), net.state).join('\n')).toContain('CANNOT BE SIGNED')
  })

  it('cannot be signed with the keys of other roles', async () => {
    expect(await codeOf(() => signAll(every[kind](), [createKeyPair()]))).toBe('KeyNotAuthorized')
    const own = new Set(signersOf[kind]().map(each => each.key.keyId))
    for (const { key, signer } of net.keystore.keys) {
      if (own.has(key.keyId) || (kind === 'halt' && key.keyId === net.key('halt', 0).key.keyId)) continue
      expect(await codeOf(() => signAll(every[kind](), [signer!]))).toBe('KeyNotAuthorized')
    }
  })

  it('cannot be signed twice with different bodies, unless they have different numbers', async () => {
    const ledger = strictLedger()
    const proposal = await signAll(every[kind](), signersOf[kind](), net.state, ledger)
    expect(ledger.entries).toMatchObject(
      signersOf[kind]().map(() => ({ kind, number: proposedDocumentNumber(proposal) }))
    )
    const other = { ...every[kind](), body: { ...proposal.body, expires: expiresAfter(77 * dayMs) } } as Proposal
    expect(await codeOf(() => signAll(other, signersOf[kind](), net.state, ledger))).toBe('ProposalConflict')
    const number = proposedDocumentNumber(proposal) + 1
    const skipping = () => rebaseProposal(proposal, { ...init(), number, expiry: { [`${kind}Ms`]: dayMs } })
    if (kind === 'root') expect(await codeOf(skipping)).toBe('BadInput')
    else
      expect(hasEnoughSignatures(await signAll(skipping(), signersOf[kind](), net.state, ledger), net.state)).toBe(true)
  })

  it('is outdated once another one was published, and can be rebased on it', async () => {
    const proposal = await signAll(every[kind](), signersOf[kind]())
    const renewal = {
      root: () => createProposal('root', { roles: {}, decisions: [] }, init()),
      targets: () => createProposal('targets', { roles: {} }, init()),
      halt: () => createProposal('halt', { orders: [createTestHaltOrder(net.state, 1, { reason: 'first' })] }, init()),
      admission: () => createProposal('admission', {}, init())
    }[kind]
    const { state } = await buildPublishableDocuments(
      [await signAll<Proposal>(renewal(), signersOf[kind]())],
      net.state,
      online,
      nowMs
    )
    expect(await codeOf(() => signAll(proposal, signersOf[kind](), state))).toBe('ProposalOutdated')
    expect(await codeOf(() => buildPublishableDocuments([proposal], state, online, nowMs))).toBe('ProposalOutdated')
    expect(describeProposal(proposal, state).join('\n')).toContain('OUTDATED')
    const rebased = rebaseProposal(proposal, init(state))
    expect(rebased).toMatchObject({ kind, signatures: [], change: proposal.change })
    expect(hasEnoughSignatures(await signAll(rebased, signersOf[kind](), state), state)).toBe(true)
  })
})

it('refuses a file with an unknown kind, or with the change of another kind', async () => {
  const text = Buffer.from(encodeProposal(every.halt())).toString()
  const read = (changed: string) => codeOf(() => parseProposal(Buffer.from(changed)))
  expect(await read(text)).toBe('nothing thrown')
  for (const kind of ['upgrade', 'targets', 'root', 'timestamp', '__proto__'])
    expect(await read(text.replace('"halt"', JSON.stringify(kind)))).toBe('BadInput')
  const root = Buffer.from(encodeProposal(every.root())).toString()
  const otherKey = root.replace(/"keyId": "[0-9a-f]{8}/, '"keyId": "00000000')
  expect(await read(otherKey)).toBe('BadInput')
})

describe('the description', () => {
  it('of a root lists new and removed keys, thresholds, decisions, and documents that become invalid', () => {
    const [stays, goes] = [net.key('targets', 0), net.key('targets', 1)]
    const roles = { targets: { add: [newcomer.key], remove: [goes.key.keyId] } }
    const proposal = createProposal('root', { roles, decisions: [{ version: 2, keep: 'ab'.repeat(32) }] }, init())
    const short = (signer: Signer) => signer.key.keyId.slice(0, 8)
    expect(describeProposal(proposal, net.state)).toEqual([
      `targets: 2 of 2 keys (${net.keystore.keysFor('targets').map(short).join(', ')}) → 2 of 2 keys (${[stays, newcomer].map(short).join(', ')})`,
      `  removes: ${goes.key.keyId}`,
      `  adds: ${newcomer.key.keyId}`,
      '  WARNING: one dishonest holder could keep all others from signing; 3 of 4 keys withstand that',
      `decides: version 2 is descriptor ${'ab'.repeat(32)}, which is not here`,
      'invalidates: targets 1. Until the new keys sign the next ones (instar network renew --role targets), no valid document lists the 1 version of the network, and no upgrade starts',
      'root 1 → 2, expires 2034-12-31T00:00:00Z, the current one 2034-12-31T00:00:00Z',
      'signed by 0 of 2 root keys of root 1',
      'signed by 0 of 2 root keys of root 2'
    ])
  })

  it.each([
    ['targets', 1, 1, undefined],
    ['targets', 2, 3, 'have two descriptors signed for one version, and so fork it at every peer; 3 of 4'],
    ['targets', 3, 5, 'have two descriptors signed for one version, and so fork it at every peer; 4 of 5'],
    ['targets', 3, 4, undefined],
    ['root', 1, 3, 'replace every key alone; 3 of 4'],
    ['root', 2, 3, 'have two roots signed for one number, and so split the network; 3 of 4'],
    ['root', 3, 4, undefined]
  ] as const)(
    '%s by %i of %i keys warns of what one dishonest holder could do: %s',
    async (role, threshold, keys, harm) => {
      const founded = await createTestNetwork()
      const add = Array.from({ length: keys - 1 }, () => createKeyPair().key)
      const proposal = createProposal(
        'root',
        { roles: { [role]: { add, remove: [], threshold } }, decisions: [] },
        init(founded.state)
      )
      const warnings = describeProposal(proposal, founded.state).filter(line => line.includes('WARNING'))
      expect(warnings).toEqual(
        harm === undefined ? [] : [`  WARNING: one dishonest holder could ${harm} keys withstand that`]
      )
    }
  )

  it('of a halt names the version, the reason and the effects', () => {
    const order = { ...haltOrder(), reason: 'line one\u2028signed by 2 of 2' }
    expect(describeProposal(createProposal('halt', { orders: [order] }, init()), net.state)).toEqual([
      'halts version 1 "a set"',
      '  peers do not introduce it or upgrade to it; peers on trial roll back',
      '  its simulation objects are withdrawn, so its callers are refused',
      '  reason: line one signed by 2 of 2',
      '  issued 2030-01-01T00:00:00.000Z',
      'halt 1 → 2, expires 2032-01-01T00:00:00Z, the current one 2032-01-01T00:00:00Z',
      'signed by 0 of 1 halt keys, which 2 keys may give'
    ])
  })

  it('of an admission document lists certificates, excluded peers and groups', () => {
    expect(describeProposal(every.admission(), net.state).slice(0, 7)).toEqual([
      `revokes: certificate ${'0a'.repeat(16)}`,
      '1 certificate will be revoked in total',
      `revokes: ${'C'.repeat(52)}; all peers ignore its announcements`,
      `gone: ${'D'.repeat(52)}; other peers do not wait for it until it restarts (after start 3)`,
      'group north: configuration none → 1, 2 members, at most 1 down at once',
      `  adds: ${'A'.repeat(52)}`,
      `  adds: ${'B'.repeat(52)}`
    ])
  })

  it('of targets lists the new halt keys, and documents that become invalid', async () => {
    const halted = applyDocuments(net.state, [
      await signHalt(2, [createTestHaltOrder(net.state, 1)], [net.key('halt')])
    ])
    const words = describeProposal(every.targets(halted), halted)
    expect(words).toContain(`  removes: ${net.key('halt').key.keyId}`)
    expect(words).toContain(`  adds: ${newcomer.key.keyId}`)
    expect(words.find(each => each.startsWith('invalidates:'))).toContain('halt document 2')
  })
})

describe('a proposal is refused', () => {
  it('for a root with unusable keys or thresholds', async () => {
    const own = (role: MetadataRole) => net.keystore.keysFor(role).map(each => each.key)
    const gone = own('targets').map(each => each.keyId)
    const flawed: Record<string, Partial<Record<TopLevelRole, RoleKeyChange>>> = {
      'a role without keys': { targets: { add: [], remove: gone } },
      'a threshold that two separate groups of authors could meet': { targets: { add: [], remove: [], threshold: 1 } },
      'a threshold of two for online signers': { timestamp: { add: [newcomer.key], remove: [], threshold: 2 } },
      'a threshold above the number of keys': { root: { add: [], remove: [], threshold: 3 } },
      'a removed key that the role does not have': { root: { add: [], remove: ['ab'.repeat(32)] } },
      'an added key that the role has already': { root: { add: own('root'), remove: [] } }
    }
    for (const [flaw, roles] of Object.entries(flawed)) {
      expect(await codeOf(() => createProposal('root', { roles, decisions: [] }, init())), flaw).toBe('BadInput')
    }
  })

  it('for an order with an unknown version or a reason that is too long', async () => {
    expect(await codeOf(() => createHaltOrder(net.state, { version: 2, order: 'halt', reason: '', nowMs }))).toBe(
      'UnknownVersion'
    )
    expect(await codeOf(() => haltOrder(net.state, 'x'.repeat(301)))).toBe('BadInput')
    const elsewhere = createTestHaltOrder(net.state, 1, { chainId: 'cd'.repeat(32) })
    expect(await codeOf(() => createProposal('halt', { orders: [elsewhere] }, init()))).toBe('BadInput')
  })

  it('for more support members than peers accept', async () => {
    const mark = createPeerIds(2000)
    expect(await codeOf(() => createProposal('admission', { mark }, init()))).toBe('BadInput')
  })

  it('for a group configuration that does not follow the current one', async () => {
    const { state } = await buildPublishableDocuments(
      [await signAll(every.admission(), signersOf.admission())],
      net.state,
      online,
      nowMs
    )
    const next = buildNextGroupConfiguration(state, { group: 'north', members: ['C'.repeat(52)], limit: 1 })
    expect(next.configuration).toBe(2)
    const make = (group: typeof next) => codeOf(() => createProposal('admission', { groups: [group] }, init(state)))
    expect(await make(next)).toBe('nothing thrown')
    expect(await make({ ...next, configuration: 3 })).toBe('BadInput')
    expect(await make({ ...next, previous: net.network })).toBe('BadInput')
  })
})

it('the content of an admission document stays until it is changed', async () => {
  const next = async (state: TrustState, change: Parameters<typeof createProposal<'admission'>>[1]) => {
    const signed = await signAll(createProposal('admission', change, init(state)), signersOf.admission(), state)
    return (await buildPublishableDocuments([signed], state, online, nowMs)).state
  }
  const first = await next(net.state, every.admission().change as never)
  const second = await next(first, { revoke: ['0b'.repeat(16)] })
  expect([...effectiveAdmissionRules(second).revoked]).toEqual(['0a'.repeat(16), '0b'.repeat(16)])
  expect([...effectiveAdmissionRules(second).excluded.keys()]).toEqual(['C'.repeat(52), 'D'.repeat(52)])
  expect([...effectiveAdmissionRules(second).groups.keys()]).toEqual(['north'])
  const change = { forget: ['0a'.repeat(16)], exclude: [{ peer: 'D'.repeat(52) }] } as const
  const third = await next(second, { ...change, readmit: ['C'.repeat(52)] })
  expect(effectiveAdmissionRules(third)).toMatchObject({ revoked: new Set(['0b'.repeat(16)]) })
  expect([...effectiveAdmissionRules(third).excluded.values()]).toEqual([{ peer: 'D'.repeat(52) }])
})

it('a halt can be added to a full document, because old resume orders are dropped', async () => {
  const orders = Array.from({ length: 24 }, (_, i) =>
    createTestHaltOrder(net.state, i + 1, {
      reason: 'r'.repeat(300),
      order: i < 12 ? 'resume' : 'halt',
      ...(i === 0 ? {} : { chainId: 'ee'.repeat(32) })
    })
  )
  const full = applyDocuments(net.state, [await signHalt(2, orders, [net.key('halt')])])
  expect(effectiveHaltOrders(full).size).toBe(24)
  const order = createHaltOrder(full, { version: 1, order: 'halt', reason: 'r'.repeat(300), nowMs })
  const proposal = await signAll(createProposal('halt', { orders: [order] }, init(full)), [net.key('halt')], full)
  const { state } = await buildPublishableDocuments([proposal], full, online, nowMs)
  expect(effectiveHaltOrders(state).get(1)?.order).toBe('halt')
  const halted = [...effectiveHaltOrders(state).values()].filter(each => each.order === 'halt')
  expect(halted).toHaveLength(13)
})

it('a fork ends with the decision of a root, and later roots repeat it', async () => {
  const [one, two] = [nextDescriptor(net.state, 'one'), nextDescriptor(net.state, 'two')]
  const delegations = buildDelegations({
    halt: net.keystore.keysFor('halt'),
    admission: net.keystore.keysFor('admission')
  })
  const revision = (descriptor: Uint8Array) =>
    signTargets(2, [net.created.descriptor, descriptor], signersOf.targets(), expiresAfter(dayMs), delegations)
  const forked = applyDocuments(net.state, [await revision(one), one, await revision(two), two])
  expect(listUnresolvedForks(forked)).toHaveLength(1)
  const decide = async (state: TrustState, keep: string) => {
    const proposal = createProposal('root', { roles: {}, decisions: [{ version: 2, keep }] }, init(state))
    expect(describeProposal(proposal, state)[0]).toMatch(/^decides: version 2 /)
    const decided = await buildPublishableDocuments(
      [await signAll(proposal, signersOf.root(), state)],
      state,
      online,
      nowMs
    )
    // Offer the descriptors again. The winning descriptor was not trusted until the root key holders chose it.
    return applyDocuments(decided.state, [one, two])
  }
  const kept = await decide(forked, toTargetEntry(two).hash)
  expect(listUnresolvedForks(kept)).toEqual([])
  expect(listTrustedUpgrades(kept).at(-1)?.descriptorHash).toBe(toTargetEntry(two).hash)
  const renewed = await buildPublishableDocuments(
    [await signAll(createProposal('root', { roles: {}, decisions: [] }, init(kept)), signersOf.root(), kept)],
    kept,
    online,
    nowMs
  )
  expect([...forkDecisionsOf(renewed.state)]).toEqual([[2, toTargetEntry(two).hash]])
  const none = await decide(renewed.state, 'none')
  expect(listTrustedUpgrades(none)).toHaveLength(1)
})

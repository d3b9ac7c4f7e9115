import { descriptorHash, encodeDescriptor, InstarError, parseDescriptor, type Descriptor } from '@instar/formats'
import { beforeAll, describe, expect, it } from 'vitest'
import { nextDocumentNumberForSigner } from '../src/authoring/online-signing.js'
import {
  buildNextDescriptorHeader,
  buildPublishableDocuments,
  createEmptyTrustState,
  createKeyPair,
  createNetwork,
  describeProposal,
  encodeProposal,
  hasEnoughSignatures,
  listTrustedUpgrades,
  parseProposal,
  createProposal as proposeChange,
  rebaseProposal,
  refreshTimestamp,
  signProposal,
  summariseTrustHeads,
  trustFreshUntilMs,
  type OnlineKeys,
  type Proposal,
  type ProposalOf,
  type TrustState
} from '../src/internal.js'
import {
  applyDocuments,
  createTestNetwork,
  dayMs,
  descriptorAt,
  formatVerdict,
  manifest,
  memoryKeystore,
  memoryLedger,
  nowMs,
  signersByRole,
  signTargets,
  type TestNetwork
} from './network-kit.js'

let net: TestNetwork
let online: OnlineKeys
beforeAll(async () => {
  net = await createTestNetwork({ targets: 3 })
  online = { snapshot: net.key('snapshot'), timestamp: net.key('timestamp') }
})

const propose = (trusted: TrustState, title?: string): ProposalOf<'upgrade'> =>
  proposeUpgrade(trusted, descriptorAt(buildNextDescriptorHeader(trusted), title))

const proposeUpgrade = (trusted: TrustState, descriptor: Descriptor, manifests = [manifest]) =>
  proposeChange('upgrade', { descriptor, manifests }, { trusted, nowMs })

const sign = <P extends Proposal>(proposal: P, author: number, trusted = net.state) =>
  signProposal(proposal, { trusted, signer: net.key('targets', author), ledger: memoryLedger(), nowMs })

const codeOf = async (run: () => unknown): Promise<string> => {
  try {
    await run()
    return 'nothing thrown'
  } catch (thrown) {
    return thrown instanceof InstarError ? thrown.code : String(thrown)
  }
}

describe('creating a network', () => {
  it('creates documents that any peer can verify with the network id alone', () => {
    const { documents, descriptor } = net.created
    const state = applyDocuments(createEmptyTrustState(net.network), [...Object.values(documents), descriptor])
    expect(listTrustedUpgrades(state)).toHaveLength(1)
    expect(trustFreshUntilMs(state)).toBe(nowMs + 7 * dayMs)
  })

  it('requires signatures by more than half of the authors and of the root keys', () => {
    expect(net.state.roots[0]!.model.roles.targets.threshold).toBe(2)
  })

  it('refuses a threshold that two separate groups of authors could both meet', async () => {
    const keystore = memoryKeystore({ targets: 4 })
    const descriptor = (network: string) => descriptorAt({ network, version: 1, previous: network })
    expect(await codeOf(() => createNetwork({ keystore, descriptor, nowMs, thresholds: { targets: 2 } }))).toBe(
      'BadInput'
    )
    expect(await codeOf(() => createNetwork({ keystore: memoryKeystore({ root: 0 }), descriptor, nowMs }))).toBe(
      'KeyNotFound'
    )
  })

  it('refuses a first descriptor with another network or version', async () => {
    const descriptor = (network: string) => descriptorAt({ network, version: 2, previous: network })
    expect(await codeOf(() => createNetwork({ keystore: memoryKeystore(), descriptor, nowMs }))).toBe('BadInput')
  })
})

describe('from proposal to publication', () => {
  it('is signed by one author after the other, and published at the threshold', async () => {
    const proposed = propose(net.state)
    const first = parseProposal(encodeProposal(await sign(proposed, 0)))
    expect(hasEnoughSignatures(first, net.state)).toBe(false)
    expect(await codeOf(() => buildPublishableDocuments([first], net.state, online, nowMs))).toBe('NotTrusted')
    const second = parseProposal(encodeProposal(await sign(first, 2)))
    expect(hasEnoughSignatures(second, net.state)).toBe(true)

    const { documents, descriptor } = await buildPublishableDocuments([second], net.state, online, nowMs + 1000)
    const state = applyDocuments(net.state, [...documents, descriptor!])
    expect(listTrustedUpgrades(state).map(each => each.version)).toEqual([1, 2])
    expect(summariseTrustHeads(state)).toMatchObject({
      targets: { version: 2 },
      snapshot: { version: 2 },
      timestamp: { version: 2 }
    })
    expect(trustFreshUntilMs(state)).toBe(nowMs + 1000 + 7 * dayMs)

    // `publish` can be repeated safely.
    const again = await buildPublishableDocuments([second], state, online, nowMs + 2000)
    expect(formatVerdict(state, again.documents[0]!)).toBe('ignore Known')
    expect(listTrustedUpgrades(applyDocuments(state, again.documents))).toHaveLength(2)
  })

  it('counts an author who signs twice once', async () => {
    expect(hasEnoughSignatures(await sign(await sign(propose(net.state), 0), 0), net.state)).toBe(false)
  })

  it('does not count unknown keys or signatures on another document', async () => {
    const complete = await sign(await sign(propose(net.state), 0), 1)
    const other = propose(net.state, 'other')
    expect(hasEnoughSignatures({ ...other, signatures: complete.signatures }, net.state)).toBe(false)
    const stranger = { trusted: net.state, signer: createKeyPair(), ledger: memoryLedger(), nowMs }
    expect(await codeOf(() => signProposal(other, stranger))).toBe('KeyNotAuthorized')
  })

  it('is outdated once another document was published, and loses its signatures when it is rebased', async () => {
    const proposal = await sign(await sign(propose(net.state), 0), 1)
    const renewed = applyDocuments(net.state, [
      await signTargets(2, [net.created.descriptor], signersByRole(net).targets)
    ])
    expect(await codeOf(() => buildPublishableDocuments([proposal], renewed, online, nowMs))).toBe('ProposalOutdated')
    expect(await codeOf(() => sign(proposal, 2, renewed))).toBe('ProposalOutdated')
    const rebased = rebaseProposal(proposal, { trusted: renewed, nowMs })
    expect(rebased).toMatchObject({ base: { version: 2 }, signatures: [] })
    const signed = await sign(await sign(rebased, 0, renewed), 1, renewed)
    const { documents, descriptor } = await buildPublishableDocuments([signed], renewed, online, nowMs)
    expect(listTrustedUpgrades(applyDocuments(renewed, [...documents, descriptor!]))).toHaveLength(2)

    const first = await sign(await sign(propose(net.state, 'first'), 0), 1)
    const published = await buildPublishableDocuments([first], net.state, online, nowMs)
    const taken = applyDocuments(net.state, [...published.documents, published.descriptor!])
    expect(await codeOf(() => rebaseProposal(proposal, { trusted: taken, nowMs }))).toBe('ProposalConflict')
  })

  it('cannot be signed if peers would be unable to read its document', async () => {
    const proposal = propose(net.state)
    const edited = parseProposal(encodeProposal({ ...proposal, body: { ...proposal.body, expires: 'next year' } }))
    await expect(sign(edited, 0)).rejects.toThrow('its expiry is not a time')
  })

  it('cannot be signed if its body changes more than it states', async () => {
    const proposal = propose(net.state)
    const body = structuredClone(proposal.body) as { targets: Record<string, unknown> }
    body.targets['upgrades/3'] = { length: 5, hashes: { sha256: 'ab'.repeat(32) } }
    const forged = parseProposal(encodeProposal({ ...proposal, body: body as Proposal['body'] }))
    expect(await codeOf(() => sign(forged, 0))).toBe('BadInput')
  })

  it('cannot be signed if its body names another descriptor than it states', async () => {
    const text = Buffer.from(encodeProposal(propose(net.state))).toString()
    const forged = parseProposal(Buffer.from(text.replace('"a set"', '"another"')))
    expect(await codeOf(() => sign(forged, 0))).toBe('BadInput')
    expect(describeProposal(forged, net.state).join('\n')).toContain('CANNOT BE SIGNED')
    expect(describeProposal(propose(net.state), net.state).join('\n')).not.toContain('CANNOT')
  })

  it('cannot be created for a descriptor that does not follow the newest version', async () => {
    const place = buildNextDescriptorHeader(net.state)
    const make = (descriptor: Descriptor, manifests = [manifest]) =>
      codeOf(() => proposeUpgrade(net.state, descriptor, manifests))
    const good = descriptorAt(place)
    expect(await make(good)).toBe('nothing thrown')
    expect(await make({ ...good, version: 1, previous: net.network })).toBe('ProposalConflict')
    expect(await make({ ...good, version: 3 })).toBe('BadInput')
    expect(await make({ ...good, previous: net.network })).toBe('BadInput')
    expect(await make({ ...good, network: 'ab'.repeat(32) })).toBe('WrongNetwork')
    expect(await make(good, [])).toBe('BadInput')
    expect(await make({ ...good, classes: [{ ...good.classes[0]!, oldClass: 'Unknown' }] })).toBe('BadInput')
    expect(await make({ ...good, classes: [{ ...good.classes[0]!, entry: 'other.js' }] })).toBe('BadInput')
    const { oldClass: _, ...brought } = good.classes[0]!
    expect(await make({ ...good, classes: [{ ...brought, newClass: 'Set1' }] })).toBe('BadInput')
    expect(await codeOf(() => propose(createEmptyTrustState(net.network)))).toBe('NotTrusted')
  })

  it('refuses a file whose parts do not match', async () => {
    const text = Buffer.from(encodeProposal(propose(net.state))).toString()
    const read = (bytes: string) => codeOf(() => parseProposal(Buffer.from(bytes)))
    expect(await read(text)).toBe('nothing thrown')
    expect(await read(text.slice(0, -20))).toBe('BadInput')
    expect(await read(text.replace('"format": 1', '"format": 2'))).toBe('BadInput')
    for (const junk of [
      '',
      '{}',
      '[]',
      'null',
      '{"format":1,"descriptor":{},"targets":{}}',
      '{"format":1,"descriptor":{"classes":7}}'
    ]) {
      expect(await read(junk), junk).toBe('BadInput')
    }
  })
})

it('shows signers what they approve, and text from authors cannot forge lines in that description', () => {
  const descriptor = {
    ...descriptorAt(buildNextDescriptorHeader(net.state)),
    title: 'Colours\u001b[2K\nsigned by 3 of 3',
    notes: 'why\nnot'
  }
  const proposal = proposeUpgrade(net.state, descriptor)
  const lines = describeProposal(proposal, net.state)
  expect(lines.join('\n')).not.toContain('\u001b')
  expect(lines).toEqual([
    `version 2 "Colours [2K signed by 3 of 3" of network ${net.network.slice(0, 8)}`,
    'created 2030-01-01T00:00:00Z, for Instar >=0.1.0',
    'upgrades class Set1 → Set2',
    `  code: set.js in bundle ${descriptor.classes[0]!.bundle}, 3 bytes in 1 file`,
    '  before the upgrade: version 2 is not served: its callers wait until the peer has upgraded',
    '  after it: version 1 is not served: a peer that has upgraded refuses its callers',
    '  state: kept unchanged; an acknowledged call survives a killed process',
    '  rollback: NONE: a peer that has upgraded stays on the new version',
    '  trial: committed after 1 s without a crash; if its error rate rises by 5 points (over at least 20 calls and 5 errors), or it crashes twice, it keeps running and needs a person',
    '  schedule: as soon as the safety checks pass; at the latest 31 d after a peer is ready, spread over 10 min',
    '  the previous version is retired after 1 d without calls',
    'notes: why not',
    'targets revision 1 → 2, expires 2032-01-01T00:00:00Z, the current one 2032-01-01T00:00:00Z',
    'signed by 0 of 2 authors, which 3 keys may give'
  ])
})

describe('refreshing the timestamp', () => {
  it('extends freshness without the authors', async () => {
    const { documents } = await refreshTimestamp(net.state, online, nowMs + dayMs / 2)
    expect(documents).toHaveLength(1)
    expect(trustFreshUntilMs(applyDocuments(net.state, documents))).toBe(nowMs + 7.5 * dayMs)
  })

  it('renews the snapshot at half its life, or if it does not name the newest targets', async () => {
    expect((await refreshTimestamp(net.state, online, nowMs + 200 * dayMs)).documents).toHaveLength(2)
    const behind = applyDocuments(net.state, [
      await signTargets(2, [net.created.descriptor], signersByRole(net).targets)
    ])
    expect(trustFreshUntilMs(behind)).toBe(0)
    const { documents } = await refreshTimestamp(behind, online, nowMs)
    expect(trustFreshUntilMs(applyDocuments(behind, documents))).toBe(nowMs + 7 * dayMs)
  })

  it('can be done by two key holders at the same time', async () => {
    const one = await refreshTimestamp(net.state, online, nowMs + dayMs / 4)
    const two = await refreshTimestamp(net.state, online, nowMs + dayMs / 2)
    const states = [
      [one, two],
      [two, one]
    ].map(order =>
      applyDocuments(
        net.state,
        order.flatMap(each => each.documents)
      )
    )
    expect(summariseTrustHeads(states[0]!)).toEqual(summariseTrustHeads(states[1]!))
    expect(trustFreshUntilMs(states[0]!)).toBe(nowMs + 7.5 * dayMs)
  })

  it('needs a key that the root lists, and documents that the snapshot can list', async () => {
    const stranger = { ...online, timestamp: createKeyPair() }
    expect(await codeOf(() => refreshTimestamp(net.state, stranger, nowMs))).toBe('KeyNotAuthorized')
    const rootOnly = applyDocuments(createEmptyTrustState(net.network), [net.created.documents.root])
    expect(await codeOf(() => refreshTimestamp(rootOnly, online, nowMs))).toBe('NotTrusted')
  })

  it('uses only the document numbers that are reserved for its signer', () => {
    const numbers = (index: number, signers: number) =>
      [0, 1, 2, 3, 4].map(after => nextDocumentNumberForSigner(after, { index, signers }))
    expect(numbers(0, 1)).toEqual([1, 2, 3, 4, 5])
    expect(numbers(0, 3)).toEqual([3, 3, 3, 6, 6])
    expect(numbers(1, 3)).toEqual([1, 4, 4, 4, 7])
  })
})

it('a descriptor keeps exactly the same bytes in a proposal file', () => {
  const proposal = propose(net.state)
  const read = parseProposal(encodeProposal(proposal)) as typeof proposal
  expect(descriptorHash(read.change.descriptor)).toBe(descriptorHash(proposal.change.descriptor))
  expect(parseDescriptor(encodeDescriptor(read.change.descriptor)).verdict).toBe('accept')
})

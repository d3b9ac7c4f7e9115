import { beforeAll, describe, expect, test } from 'vitest'
import { signDocument } from '../src/authoring/document-bodies.js'
import {
  buildPublishableDocuments,
  createKeyPair,
  createProposal,
  describeProposal,
  documentBytesMax,
  effectiveAdmissionRules,
  encodeProposal,
  listDocumentsPeerLacks,
  listDocumentsToStore,
  mayPeerHaveNewTrustDocuments,
  missingAdmissionPages,
  parseProposal,
  restoreTrustState,
  signProposal,
  summariseTrustHeads,
  trustFreshUntilMs,
  type AdmissionChange,
  type PeerExclusion,
  type TrustState
} from '../src/internal.js'
import { admissionPageEntriesMax, createAdmissionPage, toExclusionJson } from '../src/metadata/admission-page.js'
import { encodePageLinkAsExclusion, excludedPeersTargetPath } from '../src/metadata/admission.js'
import { encodeDocument } from '../src/metadata/document.js'
import { admissionRulesWithoutPages, includesRemoval, listAdmissionRemovals } from '../src/trust/admission-pages.js'
import {
  applyDocuments,
  createPeerIds,
  createTestNetwork,
  formatVerdict,
  memoryLedger,
  nowMs,
  signAdmission,
  type TestNetwork
} from './network-kit.js'

const revoke = (count: number, from = 0) => ({ exclude: createPeerIds(count, from).map(peer => ({ peer })) })
const gone = (count: number, from = 0) => ({
  exclude: createPeerIds(count, from).map(peer => ({ peer, upToEpoch: 1 }))
})
const [thief] = createPeerIds(1, 99_999) as [string]
const revokeThief = { exclude: [{ peer: thief }] }

let net: TestNetwork
/** 3,500 peers are revoked. */
let full: TrustState
beforeAll(async () => {
  net = await createTestNetwork()
  full = await change(net.state, revoke(3500))
})

async function change(trusted: TrustState, given: AdmissionChange, signer = net.key('admission')) {
  const proposal = parseProposal(encodeProposal(createProposal('admission', given, { trusted, nowMs })))
  const signed = await signProposal(proposal, { trusted, signer, ledger: memoryLedger(), nowMs })
  const online = { snapshot: net.key('snapshot'), timestamp: net.key('timestamp') }
  return applyDocuments(trusted, (await buildPublishableDocuments([signed], trusted, online, nowMs)).documents)
}

/** The first response of a sync has no pages. */
const pull = (state: TrustState, from: TrustState) =>
  applyDocuments(state, listDocumentsPeerLacks(from, summariseTrustHeads(state), nowMs))
const sync = (state: TrustState, from: TrustState): TrustState =>
  mayPeerHaveNewTrustDocuments(state, summariseTrustHeads(from), nowMs) ? sync(pull(state, from), from) : state
const restart = (state: TrustState) =>
  restoreTrustState(
    state.network,
    listDocumentsToStore(state).map(each => each.bytes)
  )
const countExcluded = (state: TrustState) => effectiveAdmissionRules(state).excluded.size

test('a document that fits has no link, also after it had pages', async () => {
  const plain = await signAdmission(
    2,
    [net.key('admission')],
    [[excludedPeersTargetPath, { format: 1, peers: sort(gone(783).exclude) }]]
  )
  const fitting = await change(net.state, gone(783))
  const undone = await change(await change(fitting, revokeThief), { readmit: [thief] })
  for (const state of [fitting, undone]) {
    expect(state.admission!.signed['targets']).toEqual(applyDocuments(net.state, [plain]).admission!.signed['targets'])
    expect(summariseTrustHeads(state)).not.toHaveProperty('missingPages')
  }
})

function sort(entries: readonly PeerExclusion[]) {
  return entries.toSorted((a, b) => (a.peer < b.peer ? -1 : 1)).map(toExclusionJson)
}

test('revocations get into the document before 10,000 gone members, and a further change costs one page', async () => {
  const lost = await change(net.state, gone(10_000))
  expect(lost.paged!.listed).toHaveLength(10_000 / admissionPageEntriesMax)
  const state = await change(lost, revoke(100, 20_000))
  expect(revoke(100, 20_000).exclude.every(each => includesRemoval(admissionRulesWithoutPages(state), each))).toBe(true)
  expect(countExcluded(restart(sync(net.state, state)))).toBe(10_100)
  expect(missingAdmissionPages(pull(pull(lost, state), state))).toEqual([])
})

test.each<[string, (count: number) => AdmissionChange]>([
  ['revoked peers', revoke],
  ['revoked certificates', count => ({ revoke: Array.from({ length: count }, (_, i) => String(i).padStart(32, '0')) })],
  ['support members', count => ({ mark: createPeerIds(count) })],
  [
    'a group',
    count => ({
      groups: [
        {
          format: 1,
          group: 'a',
          configuration: 1,
          previous: net.network,
          limit: 1,
          members: createPeerIds(count).sort()
        }
      ]
    })
  ]
])('a document that is full of %s takes a revocation, and loses none', async (_, fill) => {
  let [count, before] = [0, net.state]
  for (let step = 1024; step >= 1; step /= 2) {
    const sign = async () =>
      signDocument(createProposal('admission', fill(count + step), { trusted: net.state, nowMs }).body, [
        net.key('admission')
      ])
    const state = await sign().then(
      document => applyDocuments(net.state, [document]),
      () => undefined
    )
    if (state !== undefined && state.paged === undefined) [count, before] = [count + step, state]
  }
  const after = await change(before, revokeThief)
  expect([effectiveAdmissionRules(after).excluded.has(thief), after.paged?.listed.length]).toEqual([true, 1])
  expect(listAdmissionRemovals(admissionRulesWithoutPages(after))).toEqual(
    listAdmissionRemovals(admissionRulesWithoutPages(before))
  )
  const signatures = Array.from({ length: 16 }, () => ({ keyId: '0'.repeat(64), sig: '0'.repeat(144) }))
  expect(encodeDocument(after.admission!.body, signatures).length).toBeLessThanOrEqual(documentBytesMax.admission)
})

describe('a peer that lacks a page', () => {
  test('keeps all earlier revocations across a restart, and is stale until the page arrives', async () => {
    // The support members push revocations from the document to a page.
    const next = await change(full, { ...revokeThief, mark: createPeerIds(30, 5000) })
    const partial = restart(pull(full, next))
    expect([countExcluded(partial), trustFreshUntilMs(partial)]).toEqual([3500, 0])
    expect(
      mayPeerHaveNewTrustDocuments(partial, { ...summariseTrustHeads(next), missingPages: undefined }, nowMs)
    ).toBe(false)
    expect(listDocumentsToStore(sync(partial, next))).toEqual(listDocumentsToStore(next))
    expect(trustFreshUntilMs(sync(partial, next))).toBeGreaterThan(nowMs)
  })

  test('stays fresh if the pages have only gone members', async () => {
    const partial = pull(net.state, await change(net.state, gone(900)))
    expect([missingAdmissionPages(partial).length, trustFreshUntilMs(partial) > nowMs]).toEqual([1, true])
  })

  test('takes neither a forged page nor that of an older document', async () => {
    const partial = pull(net.state, await change(full, revokeThief))
    for (const { bytes } of [createAdmissionPage([]), full.paged!.listed[0]!])
      expect(formatVerdict(partial, bytes)).toBe('ignore NeedsNewerTrust')
  })

  test('can revoke without ending another revocation, but cannot undo', async () => {
    const partial = pull(net.state, full)
    expect(countExcluded(sync(full, await change(partial, revokeThief)))).toBe(3501)
    await expect(change(partial, { readmit: createPeerIds(1) })).rejects.toThrow('lacks a page')
  })
})

test('a command that sees no pages ends none of their revocations, even if it declares such a peer gone', async () => {
  const { excluded, links = [] } = admissionRulesWithoutPages(full)
  const [paged] = gone(1, 3000).exclude
  const peers = sort([...excluded.values(), ...links.map(encodePageLinkAsExclusion), paged!])
  const edited = applyDocuments(full, [
    await signAdmission(3, [net.key('admission')], [[excludedPeersTargetPath, { format: 1, peers }]])
  ])
  const { excluded: after } = effectiveAdmissionRules(sync(net.state, edited))
  expect([edited.admission!.version, after.size, after.get(paged!.peer)]).toEqual([3, 3500, { peer: paged!.peer }])
})

test('signers see what changes in a page, and refuse an undeclared change', () => {
  const [peer] = createPeerIds(1, 3000) as [string]
  const proposal = createProposal('admission', { ...revokeThief, readmit: [peer] }, { trusted: full, nowMs })
  expect(describeProposal(proposal, full).slice(0, 3)).toEqual([
    `revokes: ${thief}; all peers ignore its announcements`,
    `no longer excludes: ${peer}`,
    expect.stringContaining('the document is full')
  ])
  expect(describeProposal({ ...proposal, change: revokeThief }, full).join()).toContain('CANNOT BE SIGNED')
})

test('pages stay in force when the admission keys are replaced, and the new holders read them before they sign', async () => {
  const signer = createKeyPair()
  const admission = { add: [signer.key], remove: [net.key('admission').key.keyId] }
  const { body } = createProposal('targets', { roles: { admission } }, { trusted: full, nowMs })
  const trusted = restart(applyDocuments(full, [await signDocument(body, [net.key('targets')])]))
  const shown = describeProposal(createProposal('admission', {}, { trusted, nowMs }), trusted)
  expect([countExcluded(trusted), shown.filter(each => each.startsWith('revokes')).length]).toEqual([3500, 3500])
  expect(countExcluded(sync(net.state, await change(trusted, {}, signer)))).toBe(3500)
})

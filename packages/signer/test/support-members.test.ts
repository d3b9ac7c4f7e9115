import { expect, test } from 'vitest'
import { signDocument } from '../src/authoring/document-bodies.js'
import {
  createKeyPair,
  createProposal,
  describeProposal,
  effectiveAdmissionRules,
  type AdmissionChange,
  type TrustState
} from '../src/internal.js'
import { applyDocuments, createTestNetwork, nowMs } from './network-kit.js'

const [anna, ben] = ['a', 'b'].map(letter => `12D3KooW${letter.repeat(44)}`) as [string, string]

async function start() {
  const { state, keystore } = await createTestNetwork()
  const change = async (trusted: TrustState, given: AdmissionChange) => {
    const { body } = createProposal('admission', given, { trusted, nowMs })
    return applyDocuments(trusted, [await signDocument(body, keystore.keysFor('admission'))])
  }
  return { keystore, change, marked: await change(state, { mark: [ben, anna] }) }
}

const marksOf = (state: TrustState) => [...effectiveAdmissionRules(state).support]

test('a mark lasts until it is taken away, or its peer is revoked', async () => {
  const { change, marked } = await start()
  expect(marksOf(await change(marked, { exclude: [{ peer: anna, upToEpoch: 3 }] }))).toEqual([anna, ben])
  expect(marksOf(await change(marked, { unmark: [anna] }))).toEqual([ben])
  const revoked = await change(marked, { exclude: [{ peer: anna }] })
  expect(marksOf(await change(revoked, { readmit: [anna] }))).toEqual([ben])
})

test('no mark counts after the admission keys were replaced, and the new holders read all marks before they sign', async () => {
  const { keystore, marked } = await start()
  const admission = { add: [createKeyPair().key], remove: keystore.keysFor('admission').map(each => each.key.keyId) }
  const { body } = createProposal('targets', { roles: { admission } }, { trusted: marked, nowMs })
  const rotated = applyDocuments(marked, [await signDocument(body, keystore.keysFor('targets'))])
  expect(marksOf(rotated)).toEqual([])
  const renewal = createProposal('admission', {}, { trusted: rotated, nowMs })
  expect(describeProposal(renewal, rotated).join()).toContain(`adds the support member: ${anna}`)
})

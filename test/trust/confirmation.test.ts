// Only a witness can make a certificate outlast its invitation, and only while the invitation is valid.

import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { expect, it } from 'vitest'
import {
  confirmCertificate,
  createCertificateFromInvitation,
  createEmptyTrustState,
  createInvitation,
  verifyCurrentCertificate
} from '../../packages/signer/src/internal.js'
import { excludedPeersTargetPath, revokedSerialsTargetPath } from '../../packages/signer/src/metadata/admission.js'
import {
  applyDocuments,
  createTestNetwork,
  dayMs,
  nowMs,
  signAdmission
} from '../../packages/signer/test/network-kit.js'

async function createPeer() {
  const key = await generateKeyPair('Ed25519')
  return { peer: peerIdFromPrivateKey(key).toString(), sign: (bytes: Uint8Array) => key.sign(bytes) }
}

const { network, keystore, state } = await createTestNetwork({ admission: 1 })
const keys = keystore.keysFor('admission')
const [witness, guest, thief] = [await createPeer(), await createPeer(), await createPeer()]
const terms = { network, class: 'Set1', nowMs, lifeMs: 30 * dayMs, witnesses: [witness.peer] }
const { bearer, invitation } = await createInvitation(terms, keys)
const provisional = await createCertificateFromInvitation(bearer, { network, peer: guest.peer, nowMs })
const confirmed = (await confirmCertificate(state, provisional, witness, nowMs))!

function inTenYears(bytes: Uint8Array, trusted = state): string {
  const verdict = verifyCurrentCertificate(trusted, bytes, nowMs + 3650 * dayMs)
  return verdict.verdict === 'accept' ? 'accept' : verdict.code
}

it('only a confirmed certificate outlasts its invitation', () => {
  expect([inTenYears(provisional), inTenYears(confirmed)]).toEqual(['CertificateExpired', 'accept'])
})

it('a witness confirms nothing after the invitation has expired', async () => {
  expect(await confirmCertificate(state, provisional, witness, nowMs + 30 * dayMs)).toBeUndefined()
})

it('another peer cannot confirm, even in the name of the witness', async () => {
  expect(await confirmCertificate(state, provisional, thief, nowMs)).toBeUndefined()
  const forged = await confirmCertificate(state, provisional, { ...thief, peer: witness.peer }, nowMs)
  expect(inTenYears(forged!)).toBe('BadSignature')
})

it('a confirmation fits no other certificate', async () => {
  const read = (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString()) as object
  const other = await createCertificateFromInvitation(bearer, { network, peer: thief.peer, nowMs })
  expect(inTenYears(Buffer.from(JSON.stringify({ ...read(confirmed), ...read(other) })))).toBe('BadSignature')
})

it('a verified invitation does not vouch for a changed copy, or under other admission keys', () => {
  const text = Buffer.from(confirmed).toString()
  const [sig] = /[0-9a-f]{128}/.exec(Buffer.from(bearer.document).toString())!
  expect(inTenYears(confirmed)).toBe('accept')
  expect(inTenYears(Buffer.from(text.replace(sig, '0'.repeat(128))))).toBe('BadSignature')
  expect(inTenYears(Buffer.from(text.replace(witness.peer, thief.peer)))).toBe('BadSignature')
  expect(inTenYears(confirmed, createEmptyTrustState(network))).toBe('NeedsNewerTrust')
})

it.each([
  ['its invitation is revoked', 'CertificateRevoked', revokedSerialsTargetPath, { serials: [invitation.serial] }],
  ['its witness is revoked', 'CertificateExpired', excludedPeersTargetPath, { peers: [{ peer: witness.peer }] }],
  ['its witness is gone', 'accept', excludedPeersTargetPath, { peers: [{ peer: witness.peer, upToEpoch: 1 }] }]
])('if %s, a confirmed certificate gets the verdict %s', async (_what, expected, path, value) => {
  const trusted = applyDocuments(state, [await signAdmission(2, keys, [[path, { format: 1, ...value }]])])
  expect(inTenYears(confirmed, trusted)).toBe(expected)
})

it('an invitation cannot stay open for more than 90 days', async () => {
  await expect(createInvitation({ ...terms, lifeMs: 91 * dayMs }, keys)).rejects.toMatchObject({ code: 'BadInput' })
})

import {
  confirmCertificate,
  createCertificateFromInvitation,
  createEmptyTrustState,
  createInvitation,
  dropConfirmationByRevokedWitness,
  isCertificateRevoked,
  issueCertificate,
  parseCertificate,
  verifyCertificate,
  type TrustState
} from '@instar/signer/internal'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { propertyRuns } from '../property-budget.js'
import { excludedPeersTargetPath, revokedSerialsTargetPath } from '../../packages/signer/src/metadata/admission.js'
import {
  applyDocuments,
  createTestNetwork,
  dayMs,
  nowMs,
  signAdmission
} from '../../packages/signer/test/network-kit.js'
import {
  AdmissionChecker,
  CachedCertificateVerification,
  toPeerAdmission
} from '../../packages/network/src/admission/admission-checker.js'

const peer = '12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp'
const { network, keystore, state } = await createTestNetwork({ admission: 1 })
const keys = keystore.keysFor('admission')
const key = await generateKeyPair('Ed25519')
const witness = { peer: peerIdFromPrivateKey(key).toString(), sign: (bytes: Uint8Array) => key.sign(bytes) }
const terms = { network, peer, class: 'Set1', nowMs, lifeMs: 30 * dayMs, witnesses: [witness.peer] }
const { bearer, invitation } = await createInvitation(terms, keys)
const direct = await issueCertificate(terms, keys)
const provisional = await createCertificateFromInvitation(bearer, terms)
const forged = Buffer.from(Buffer.from(direct).toString().replace('Set1', 'Set2'))
const certificates = [
  direct,
  provisional,
  forged,
  (await confirmCertificate(state, provisional, witness, nowMs))!,
  await issueCertificate({ ...terms, peer: witness.peer }, keys)
]
const changed = async (path: string, value: object) =>
  applyDocuments(state, [await signAdmission(2, keys, [[path, { format: 1, ...value }]])])
const states = [
  state,
  createEmptyTrustState(network),
  { ...(await createTestNetwork({ admission: 1 })).state, network },
  await changed(revokedSerialsTargetPath, { serials: [invitation.serial] }),
  await changed(revokedSerialsTargetPath, { serials: [parseCertificate(direct, network).serial] }),
  await changed(excludedPeersTargetPath, { peers: [{ peer: witness.peer }] })
]
const toText = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64')

function judgeWithoutCache(trusted: TrustState, bytes: Uint8Array) {
  // A copy of the state shares no verified invitation.
  const verdict = verifyCertificate({ ...trusted }, bytes)
  if (verdict.verdict !== 'accept') return verdict.code
  if (verdict.value.peer !== peer) return 'NotAdmitted'
  return isCertificateRevoked(trusted, verdict.value)
    ? 'CertificateRevoked'
    : toPeerAdmission(dropConfirmationByRevokedWitness(trusted, verdict.value))
}

test('cached and stored results equal a new verification, through revocations, other keys and restarts', async () => {
  const steps = fc.array(fc.tuple(fc.nat(states.length - 1), fc.boolean()))
  await fc.assert(
    fc.property(fc.constantFrom(...certificates), steps, (bytes, history) => {
      let trusted = state
      let verification = new CachedCertificateVerification()
      const checker = new AdmissionChecker(() => trusted)
      for (const [index, restarts] of history) {
        trusted = states[index]!
        if (restarts) verification = new CachedCertificateVerification(verification.verifiedUnder)
        for (const cache of [verification, undefined]) {
          const judged = checker.evaluateAdmission({ peer, epoch: 1, certificate: toText(bytes), verification: cache })
          expect(judged.by === 'nothing' ? judged.code : judged).toEqual(judgeWithoutCache(trusted, bytes))
        }
      }
    }),
    { numRuns: propertyRuns(100) }
  )
})

test('a repeat reads no certificate, and a stored result skips the signatures', () => {
  const checker = new AdmissionChecker(() => state)
  const verification = new CachedCertificateVerification()
  const first = checker.evaluateAdmission({ peer, epoch: 1, certificate: toText(direct), verification })
  expect(
    checker.evaluateAdmission({ peer, epoch: 1, certificate: () => expect.fail('it was read'), verification })
  ).toBe(first)
  const stored = new CachedCertificateVerification(verification.verifiedUnder)
  expect(checker.evaluateAdmission({ peer, epoch: 1, certificate: toText(forged), verification: stored }).by).toBe(
    'certificate'
  )
})

test('the cached certificate of one peer does not admit another', () => {
  const checker = new AdmissionChecker(() => state)
  const judged = [peer, witness.peer].map(each =>
    checker.evaluateAdmission({ peer: each, epoch: 1, certificate: toText(direct) })
  )
  expect(judged.map(({ by }) => by)).toEqual(['certificate', 'nothing'])
})

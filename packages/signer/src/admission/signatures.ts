import { accept, ignore, reject, type Verdict } from '@instar/core'
import { verifies } from '../metadata/public-key.js'
import type { Signature } from '../metadata/document.js'
import { authorizedKeys, keyOf, thresholdOf } from '../trust/holders.js'
import type { TrustState } from '../trust/state.js'
import type { AdmissionEnvelope } from './envelope.js'

/**
 * Checks the signatures of a certificate or invitation against the admission keys and their threshold. Returns the valid signatures.
 *
 * If a known key's signature is invalid, the result is `reject`, because the document can never become valid. If too few known keys have
 * signed, the result is `ignore`, because this peer may learn of more keys later.
 */
export function verifyByRole(trusted: TrustState, envelope: AdmissionEnvelope): Verdict<readonly Signature[]> {
  const holders = authorizedKeys(trusted, 'admission')
  const threshold = thresholdOf(trusted, 'admission')
  const claimed = envelope.signatures.filter(({ keyId }) => holders.includes(keyId))
  // Do not spend time on verification if there are too few signatures anyway (R19).
  if (claimed.length < threshold) return tooFew(claimed.length, threshold)
  const verified: Signature[] = []
  for (const signature of claimed) {
    const key = keyOf(trusted, 'admission', signature.keyId)
    if (key === undefined) continue
    if (!verifies(key, envelope.body, signature.sig)) return badSignature(signature)
    verified.push(signature)
  }
  return verified.length < threshold ? tooFew(verified.length, threshold) : accept(verified)
}

export function badSignature({ keyId }: Signature): Verdict<never> {
  return reject('BadSignature', `the signature by key ${keyId.slice(0, 8)} does not match`)
}

function tooFew(known: number, threshold: number): Verdict<never> {
  const detail = Number.isFinite(threshold)
    ? `it needs signatures by ${threshold} of the admission keys known here, and has ${known}`
    : 'no key known here holds the admission role'
  return ignore('NeedsNewerTrust', detail)
}

import { accept, ignore, reject, type Verdict } from '@instar/core'
import { verifies } from './public-key.js'
import type { Document, Envelope, MetadataRole, Signature } from './document.js'
import type { Delegator } from './role-keys.js'

/**
 * Checks a document's signatures against the keys and threshold that `delegator` lists for a role. Returns the valid signatures.
 *
 * The verdict is `reject` if a known key's signature is invalid, because that signature can never become valid. The verdict is `ignore` if
 * too few known keys have signed, because a newer root may list more keys.
 */
export function verifyThreshold(
  document: Document,
  role: MetadataRole,
  delegator: Delegator
): Verdict<readonly Signature[]> {
  const claimed = claimedSignatures(document, role, delegator)
  if (claimed.verdict !== 'accept') return claimed
  const threshold = delegator.roles[role]?.threshold ?? Infinity
  const verified: Signature[] = []
  for (const signature of claimed.value) {
    const key = delegator.keys.get(signature.keyId)
    if (key === undefined) continue
    if (!verifies(key, document.body, signature.sig)) {
      return reject('BadSignature', `the signature by key ${signature.keyId.slice(0, 8)} does not match this document`)
    }
    verified.push(signature)
  }
  return verified.length < threshold ? tooFew(document, verified.length, threshold) : accept(verified)
}

/**
 * Returns the signatures whose key ids belong to the role, without verifying them. If there are too few, the caller can skip the expensive
 * verification.
 */
export function claimedSignatures(
  envelope: Envelope,
  role: MetadataRole,
  delegator: Delegator
): Verdict<readonly Signature[]> {
  const holders = delegator.roles[role]
  if (holders === undefined) return ignore('NeedsNewerTrust', `no targets known here name keys for the role ${role}`)
  const { keyIds, threshold } = holders
  const claimed = envelope.signatures.filter(({ keyId }) => keyIds.includes(keyId))
  return claimed.length < threshold ? tooFew(envelope, claimed.length, threshold) : accept(claimed)
}

function tooFew(document: Envelope, known: number, threshold: number): Verdict<never> {
  return ignore(
    'NeedsNewerTrust',
    `${document.role} ${document.version} needs signatures by ${threshold} of the keys known here, and has ${known}`
  )
}

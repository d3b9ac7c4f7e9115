// Thousands of certificates can contain the same invitation and name the same witness, so this file caches the parsing and verification of
// those parts. Each cache key covers all inputs of its result, so a cache hit never changes a verdict. A flood of different invitations can
// only cause cache misses.

import { setAndEvictOldest, type Json, type Verdict } from '@instar/formats'
import { validateJsonValues } from '../metadata/canonical-json.js'
import { createPublicKeyFromText, type PublicKey } from '../metadata/public-key.js'
import type { TrustState } from '../trust/state.js'
import { readAdmissionEnvelope, verifyAdmissionSignatures, type AdmissionEnvelope } from './envelope.js'
import { readInvitation, type Invitation } from './invitation.js'

const cacheEntriesMax = 256
const envelopes = new Map<string, Verdict<AdmissionEnvelope>>()
const terms = new WeakMap<AdmissionEnvelope, Verdict<Invitation>>()
const verdicts = new WeakMap<TrustState, WeakMap<AdmissionEnvelope, Verdict<unknown>>>()
const witnessKeys = new Map<string, PublicKey>()

/** Like {@link readAdmissionEnvelope}, but cached: it returns the same object for recently seen invitations with identical JSON. */
export function readCachedInvitationEnvelope(value: Json, network: string): Verdict<AdmissionEnvelope> {
  // Bypass the cache for values without a canonical form, because two such values could have the same cache key. For example,
  // `JSON.stringify` writes both -0 and 0 as 0.
  if (validateJsonValues(value) !== undefined) return readAdmissionEnvelope(value, 'invitation', network)
  const key = `${network} ${JSON.stringify(value)}`
  const known = envelopes.get(key)
  const verdict = known ?? readAdmissionEnvelope(value, 'invitation', network)
  if (known === undefined) setAndEvictOldest(envelopes, key, verdict, cacheEntriesMax)
  return verdict
}

/** Like {@link readInvitation}, but caches the result. The cache key is the envelope object that {@link readCachedInvitationEnvelope} returned. */
export function loadCachedInvitationTerms(envelope: AdmissionEnvelope): Verdict<Invitation> {
  return getOrInsert(terms, envelope, () => readInvitation(envelope))
}

/**
 * Like {@link verifyAdmissionSignatures}, but caches the verdict. The cache key is the trust state together with the envelope object that
 * {@link readCachedInvitationEnvelope} returned.
 */
export function verifyCachedInvitationSignatures(trusted: TrustState, envelope: AdmissionEnvelope): Verdict<unknown> {
  const known = getOrInsert(verdicts, trusted, () => new WeakMap())
  return getOrInsert(known, envelope, () => verifyAdmissionSignatures(trusted, envelope))
}

const base58 = '123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz'

/** Returns the public key in a peer id, or undefined if the id contains no valid key. */
export function extractPeerPublicKey(peer: string): PublicKey | undefined {
  const known = witnessKeys.get(peer)
  if (known !== undefined) return known
  // A peer id is the base 58 encoding of a fixed prefix followed by the peer's Ed25519 public key.
  const id = Array.from(peer).reduce((sum, digit) => sum * 58n + BigInt(base58.indexOf(digit)), 0n)
  try {
    const key = createPublicKeyFromText('ed25519', /^2408011220(.{64})$/.exec(id.toString(16))?.[1] ?? '')
    setAndEvictOldest(witnessKeys, peer, key, cacheEntriesMax)
    return key
  } catch {
    // The id contains no valid key, so no signature can match it.
    return undefined
  }
}

function getOrInsert<K extends object, V>(map: WeakMap<K, V>, key: K, compute: () => V): V {
  const value = map.get(key) ?? compute()
  map.set(key, value)
  return value
}

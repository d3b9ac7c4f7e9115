// Thousands of certificates can contain the same invitation, and name the same witness. This file caches the work on those parts. Each
// cache key covers all inputs of its result, so a hit never changes a verdict. A flood of invitations can only cause misses.

import { setNewest, type Json, type Verdict } from '@instar/core'
import { flawOfValues } from '../metadata/canonical.js'
import { createPublicKeyOf, type PublicKey } from '../metadata/public-key.js'
import type { TrustState } from '../trust/state.js'
import { readEnvelope, verifyByRole, type AdmissionEnvelope } from './envelope.js'
import { readInvitation, type Invitation } from './invitation.js'

const cachedMax = 256
const envelopes = new Map<string, Verdict<AdmissionEnvelope>>()
const terms = new WeakMap<AdmissionEnvelope, Verdict<Invitation>>()
const verdicts = new WeakMap<TrustState, WeakMap<AdmissionEnvelope, Verdict<unknown>>>()
const witnessKeys = new Map<string, PublicKey>()

/** Like {@link readEnvelope}, but returns one object for all recent invitations with the same JSON. */
export function readSharedInvitation(value: Json, network: string): Verdict<AdmissionEnvelope> {
  // Values without a canonical form can have the text of another value: -0 looks like 0.
  if (flawOfValues(value) !== undefined) return readEnvelope(value, 'invitation', network)
  const key = `${network} ${JSON.stringify(value)}`
  const known = envelopes.get(key)
  const verdict = known ?? readEnvelope(value, 'invitation', network)
  if (known === undefined) setNewest(envelopes, key, verdict, cachedMax)
  return verdict
}

/** Like {@link readInvitation}, but reads each result of {@link readSharedInvitation} only once. */
export function termsOfSharedInvitation(envelope: AdmissionEnvelope): Verdict<Invitation> {
  return getOrInsert(terms, envelope, () => readInvitation(envelope))
}

/** Like {@link verifyByRole}, but verifies each result of {@link readSharedInvitation} only once for each trust state. */
export function verifySharedInvitation(trusted: TrustState, envelope: AdmissionEnvelope): Verdict<unknown> {
  const known = getOrInsert(verdicts, trusted, () => new WeakMap())
  return getOrInsert(known, envelope, () => verifyByRole(trusted, envelope))
}

const base58 = '123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz'

/** Returns the public key in a peer id, or undefined if the id contains no valid key. */
export function findWitnessKey(peer: string): PublicKey | undefined {
  const known = witnessKeys.get(peer)
  if (known !== undefined) return known
  // A peer id is the peer's Ed25519 public key after a fixed prefix, in base 58.
  const id = Array.from(peer).reduce((sum, digit) => sum * 58n + BigInt(base58.indexOf(digit)), 0n)
  try {
    const key = createPublicKeyOf('ed25519', /^2408011220(.{64})$/.exec(id.toString(16))?.[1] ?? '')
    setNewest(witnessKeys, peer, key, cachedMax)
    return key
  } catch {
    // No signature matches such an id.
    return undefined
  }
}

function getOrInsert<K extends object, V>(map: WeakMap<K, V>, key: K, compute: () => V): V {
  const value = map.get(key) ?? compute()
  map.set(key, value)
  return value
}

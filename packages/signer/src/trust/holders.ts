import type { PublicKey } from '../metadata/public-key.js'
import type { MetadataRole } from '../metadata/document.js'
import { delegatorOf } from './settle.js'
import type { TrustState } from './state.js'

/** Returns the ids of the keys that are allowed to sign for a role, according to the newest root or targets. Empty if there are none. */
export function authorizedKeys(state: TrustState, role: MetadataRole): readonly string[] {
  return delegatorOf(state, role)?.model.roles[role]?.keyIds ?? []
}

/**
 * Returns the key with this id, if it is allowed to sign for the role. Undefined if it is not allowed, or if its algorithm is unknown here.
 */
export function keyOf(state: TrustState, role: MetadataRole, keyId: string): PublicKey | undefined {
  return authorizedKeys(state, role).includes(keyId) ? delegatorOf(state, role)?.model.keys.get(keyId) : undefined
}

/** Returns how many keys of a role must sign. Infinite if the role has no keys. */
export function thresholdOf(state: TrustState, role: MetadataRole): number {
  return delegatorOf(state, role)?.model.roles[role]?.threshold ?? Infinity
}

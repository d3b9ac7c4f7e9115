import { verifies } from '../metadata/public-key.js'
import { isDelegated, type Signature } from '../metadata/document.js'
import type { Delegator } from '../metadata/role-keys.js'
import { readRootKeys } from '../metadata/root.js'
import { delegatorOf } from '../trust/settle.js'
import type { TrustState } from '../trust/state.js'
import type { Proposal } from './proposal.js'
import { bodyOf, roleOf } from './propose.js'

/** A threshold that a proposal has to meet, and the signatures that count toward it. */
export interface Quorum {
  /** The document that sets the threshold, such as `root 3` or `targets 7`. */
  readonly by: string
  readonly threshold: number
  /** The ids of all keys that are allowed to sign. */
  readonly keyIds: readonly string[]
  /** The valid signatures of the keys in `keyIds`. */
  readonly signed: readonly Signature[]
}

/**
 * Returns the signature thresholds that a proposal must meet. A new root must meet both the current root's threshold and its own. The
 * result is empty if this peer does not know which keys may sign.
 */
export function quorumsOf(proposal: Proposal, trusted: TrustState): readonly Quorum[] {
  const body = bodyOf(proposal)
  return delegatorsOf(proposal, trusted).map(({ by, delegator }) => {
    const { keyIds = [], threshold = Infinity } = delegator.roles[roleOf(proposal)] ?? {}
    const signed = proposal.signatures.filter(({ keyId, sig }) => {
      const key = keyIds.includes(keyId) ? delegator.keys.get(keyId) : undefined
      return key !== undefined && verifies(key, body, sig)
    })
    return { by, threshold, keyIds, signed }
  })
}

function delegatorsOf(proposal: Proposal, trusted: TrustState): Array<{ by: string; delegator: Delegator }> {
  const role = roleOf(proposal)
  const newest = delegatorOf(trusted, role)
  if (newest === undefined) return []
  const by = isDelegated(role) ? 'targets' : 'root'
  const before = { by: `${by} ${newest.version}`, delegator: newest.model }
  return role === 'root' ? [before, { by: `root ${newest.version + 1}`, delegator: readNext(proposal) }] : [before]
}

/** Reads the keys in a proposed root. These keys must sign the new root too. */
function readNext({ body }: Proposal): Delegator {
  try {
    return readRootKeys(body)
  } catch {
    // Treat a malformed proposed root as having no keys. The error is reported when the proposal is signed or published.
    return { keys: new Map(), roles: {} }
  }
}

/** Returns the ids of all keys that are authorized to sign the proposal. */
export function signersOf(proposal: Proposal, trusted: TrustState): readonly string[] {
  return [...new Set(quorumsOf(proposal, trusted).flatMap(each => each.keyIds))]
}

export function validSignatures(proposal: Proposal, trusted: TrustState): readonly Signature[] {
  const signed = quorumsOf(proposal, trusted).flatMap(each => each.signed)
  return [...new Map(signed.map(each => [each.keyId, each])).values()]
}

/** Whether all thresholds of a proposal are met. */
export function isComplete(proposal: Proposal, trusted: TrustState): boolean {
  const quorums = quorumsOf(proposal, trusted)
  return quorums.length > 0 && quorums.every(({ signed, threshold }) => signed.length >= threshold)
}

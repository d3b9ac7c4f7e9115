import type { Decision } from '../metadata/root.js'
import type { Fork, TrustState } from './state.js'

/** Two descriptors that were signed for one version, and the keys that signed each (R20). */
export interface ForkEvidence extends Fork {
  readonly sides: readonly ForkSide[]
}

/**
 * One of the two conflicting descriptors of a forked version. `revision` is the number of the newest targets document that lists the
 * descriptor. `signedBy` holds the ids of that document's signing keys.
 */
interface ForkSide {
  readonly hash: string
  readonly revision: number
  readonly signedBy: readonly string[]
}

/** Returns, in ascending order, the versions that have two conflicting descriptors and await a decision by the root key holders. */
export function forksOf(state: TrustState): readonly ForkEvidence[] {
  return state.named.forks.map(({ version, hashes }) => ({
    version,
    hashes,
    sides: hashes.map(hash => sideOf(state, version, hash))
  }))
}

function sideOf({ targets, targetsEvidence }: TrustState, version: number, hash: string): ForkSide {
  const revision = [targets, ...targetsEvidence].find(each => each?.model.upgrades.get(version)?.hash === hash)
  return { hash, revision: revision?.version ?? 0, signedBy: revision?.signatures.map(each => each.keyId) ?? [] }
}

/**
 * Returns the newest root's decisions between conflicting descriptors, by version. A decision is the hash of the winner, or `none` (§6).
 */
export function decisionsOf({ named }: TrustState): ReadonlyMap<number, Decision> {
  return named.decisions
}

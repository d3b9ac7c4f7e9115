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
export interface ForkSide {
  readonly hash: string
  readonly revision: number
  readonly signedBy: readonly string[]
}

/** Returns the forked versions that the root has not decided yet, in ascending order. */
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

/** Returns the newest root's fork decisions, by version. A decision is the hash of the winning descriptor, or `none` (§6). */
export function decisionsOf({ named }: TrustState): ReadonlyMap<number, Decision> {
  return named.decisions
}

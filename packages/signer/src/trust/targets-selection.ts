import { compareDocuments, compareHashes, type VerifiedDocument } from '../metadata/document.js'
import type { ForkDecision } from '../metadata/root.js'
import type { TargetsMetadata } from '../metadata/targets.js'
import type { TrustState } from './state.js'

type TargetsDocument = VerifiedDocument<TargetsMetadata>

export interface TargetsSelection extends Pick<TrustState, 'targets' | 'targetsEvidence'> {
  /**
   * The newest targets document and the documents that conflict with it, if a key rotation has invalidated the newest one. They are kept
   * until the new keys sign a replacement.
   */
  readonly lapsedTargets: readonly TargetsDocument[]
}

/**
 * The maximum number of targets documents kept as evidence. A few are enough to prove that descriptors conflict or that an upgrade was
 * dropped.
 */
const evidenceMax = 8

/**
 * Picks the active targets document (§5), regardless of arrival order. The highest number wins. If a key rotation invalidated the winner,
 * no targets document is active.
 *
 * A losing document is kept as evidence if it has the winner's number, or lists an upgrade that the winner lacks (R20). Only a few such
 * documents are kept. Documents that list a descriptor chosen by the root key holders have priority.
 */
export function selectTargetsDocuments(
  verified: readonly TargetsDocument[],
  lapsed: readonly TargetsDocument[],
  decisions: ReadonlyMap<number, ForkDecision>
): TargetsSelection {
  const highest = (revisions: readonly TargetsDocument[]) => Math.max(0, ...revisions.map(each => each.version))
  // A key rotation invalidated the newest targets document. Do not fall back to an older document, which could reauthorize removed halt or
  // admission keys (R19).
  if (lapsed.length > 0 && highest(lapsed) >= highest(verified)) {
    const { targets, targetsEvidence } = selectWinnerAndEvidence([...verified, ...lapsed], decisions)
    return {
      targets: undefined,
      targetsEvidence: [],
      lapsedTargets: targets === undefined ? [] : [targets, ...targetsEvidence]
    }
  }
  return { ...selectWinnerAndEvidence(verified, decisions), lapsedTargets: [] }
}

function selectWinnerAndEvidence(
  revisions: readonly TargetsDocument[],
  decisions: ReadonlyMap<number, ForkDecision>
): Pick<TargetsSelection, 'targets' | 'targetsEvidence'> {
  const sorted = [...revisions].sort((a, b) => compareDocuments(b, a))
  const [winner, ...others] = sorted
  if (winner === undefined || others.length === 0) return { targets: winner, targetsEvidence: [] }
  const targetsEvidence = new Set<TargetsDocument>()
  const rival = others.find(each => each.version === winner.version)
  if (rival !== undefined) targetsEvidence.add(rival)
  for (const [, { revision }] of findContradictions(winner, others, decisions)) {
    if (targetsEvidence.size === evidenceMax) break
    targetsEvidence.add(revision)
  }
  return { targets: winner, targetsEvidence: sorted.filter(each => targetsEvidence.has(each)) }
}

/**
 * Finds upgrades that `winner` omits or lists differently, compared with the other targets documents. For each such version, returns one
 * descriptor hash and the newest document that lists this hash. In the result, descriptors that the root key holders have chosen come
 * first, and the rest are sorted by version.
 */
function findContradictions(
  winner: TargetsDocument,
  others: readonly TargetsDocument[],
  decisions: ReadonlyMap<number, ForkDecision>
): readonly [number, Contradiction][] {
  const found = new Map<number, Contradiction>()
  for (const revision of others) {
    for (const [version, { hash, byteLength }] of revision.model.upgrades) {
      const named = winner.model.upgrades.get(version)
      if (named?.hash === hash && named.byteLength === byteLength) continue
      const isKept = decisions.get(version) === hash
      const known = found.get(version)
      // Prefer the descriptor that the root key holders chose, then the lowest hash. On a tie, keep the earlier entry, which comes from the
      // newer document.
      const better = known === undefined ? 1 : Number(isKept) - Number(known.isKept) || compareHashes(hash, known.hash)
      if (better > 0) found.set(version, { hash, revision, isKept })
    }
  }
  return [...found].sort(([v, a], [w, b]) => Number(b.isKept) - Number(a.isKept) || v - w)
}

interface Contradiction {
  readonly hash: string
  readonly revision: TargetsDocument
  readonly isKept: boolean
}

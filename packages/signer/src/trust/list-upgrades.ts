import { computeChainId } from '@instar/formats'
import type { VerifiedDocument } from '../metadata/document.js'
import type { ForkDecision } from '../metadata/root.js'
import type { TargetEntry } from '../metadata/target-entry.js'
import type { TargetsMetadata } from '../metadata/targets.js'
import type { Fork, ListedUpgrade, ListedUpgrades, TrustState } from './state.js'

type TargetsDocument = VerifiedDocument<TargetsMetadata>

/**
 * Lists the upgrades in the trusted targets document and in the targets documents kept as evidence. A later document cannot remove an
 * upgrade (§6).
 *
 * If a version has two conflicting descriptors, the list keeps the one that this peer saw first, because the peer may already run it. Once
 * the root key holders choose a descriptor, the list contains their choice. If they reject both, the list ends before that version.
 */
export function listUpgradesInTargets(
  network: string,
  revisions: readonly TargetsDocument[],
  before: ListedUpgrades,
  decisions: ReadonlyMap<number, ForkDecision>
): ListedUpgrades {
  const run: ListedUpgrade[] = []
  for (let version = 1; ; version++) {
    const known = before.run[version - 1]
    const kept = decisions.get(version)
    const entry = selectTargetEntry(revisions, version, kept ?? known?.hash)
    if (entry === undefined || (kept !== undefined && kept !== entry.hash)) break
    const previous = run.at(-1)
    // Reuse known entries. Otherwise each new targets document would hash all versions again, and a network would become slower with every
    // upgrade.
    const unchanged =
      known?.hash === entry.hash && known.byteLength === entry.byteLength && previous === before.run[version - 2]
    run.push(
      unchanged
        ? known
        : { version, ...entry, chainId: computeChainId(previous?.chainId ?? network, version, entry.hash) }
    )
  }
  return { run, forks: findForks(revisions, decisions), decisions }
}

/**
 * Returns the upgrades listed in the targets documents that a key rotation invalidated. If a version has conflicting descriptors, the
 * decision in the newest root document picks one. These upgrades are not trusted until a new targets document lists them again.
 */
export function listUpgradesInInvalidatedTargets({ network, lapsed, roots }: TrustState): ListedUpgrades {
  const decisions = roots.at(-1)?.model.decisions ?? new Map<number, ForkDecision>()
  return listUpgradesInTargets(network, lapsed.targets, { run: [], forks: [], decisions }, decisions)
}

function selectTargetEntry(
  revisions: readonly TargetsDocument[],
  version: number,
  hash: string | undefined
): TargetEntry | undefined {
  let [first, chosen]: readonly (TargetEntry | undefined)[] = []
  for (const revision of revisions) {
    const entry = revision.model.upgrades.get(version)
    first ??= entry
    // Take the descriptor's length from the oldest targets document that lists the descriptor. A later document could state a wrong length,
    // and new peers would then reject the descriptor.
    if (entry?.hash === (hash ?? first?.hash)) chosen = entry ?? chosen
  }
  return chosen ?? first
}

function findForks(
  revisions: readonly TargetsDocument[],
  decisions: ReadonlyMap<number, ForkDecision>
): readonly Fork[] {
  if (revisions.length < 2) return []
  const hashes = new Map<number, Set<string>>()
  for (const { model } of revisions) {
    for (const [version, { hash }] of model.upgrades)
      hashes.set(version, (hashes.get(version) ?? new Set<string>()).add(hash))
  }
  return [...hashes]
    .filter(([version, set]) => set.size > 1 && !decisions.has(version))
    .sort(([a], [b]) => a - b)
    .map(([version, set]) => ({ version, hashes: [...set].sort().slice(0, 2) as [string, string] }))
}

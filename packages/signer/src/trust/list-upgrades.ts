import { chainId } from '@instar/core'
import type { Held } from '../metadata/document.js'
import type { Decision } from '../metadata/root.js'
import type { TargetEntry } from '../metadata/target-entry.js'
import type { TargetsMetadata } from '../metadata/targets.js'
import type { Fork, NamedUpgrade, NamedUpgrades, TrustState } from './state.js'

type Revision = Held<TargetsMetadata>

/**
 * Lists the upgrades in the trusted targets document and in the targets documents kept as evidence. A later document cannot remove an
 * upgrade (§6).
 *
 * If a version has two conflicting descriptors, the list keeps the one that this peer saw first, because the peer may already run it. Once
 * the root key holders choose a descriptor, the list contains their choice. If they reject both, the list ends before that version.
 */
export function listUpgrades(
  network: string,
  revisions: readonly Revision[],
  before: NamedUpgrades,
  decisions: ReadonlyMap<number, Decision>
): NamedUpgrades {
  const run: NamedUpgrade[] = []
  for (let version = 1; ; version++) {
    const known = before.run[version - 1]
    const kept = decisions.get(version)
    const entry = choose(revisions, version, kept ?? known?.hash)
    if (entry === undefined || (kept !== undefined && kept !== entry.hash)) break
    const previous = run.at(-1)
    // Reuse known entries. Otherwise each new targets document would hash all versions again, and a network would become slower with every
    // upgrade.
    const unchanged =
      known?.hash === entry.hash && known.byteLength === entry.byteLength && previous === before.run[version - 2]
    run.push(
      unchanged ? known : { version, ...entry, chainId: chainId(previous?.chainId ?? network, version, entry.hash) }
    )
  }
  return { run, forks: findForks(revisions, decisions), decisions }
}

/**
 * Returns the upgrades from targets documents that a key rotation invalidated. Conflicting descriptors are resolved as the newest root has
 * decided. These upgrades are not trusted until a new targets document lists them again.
 */
export function lapsedUpgrades({ network, lapsed, roots }: TrustState): NamedUpgrades {
  const decisions = roots.at(-1)?.model.decisions ?? new Map<number, Decision>()
  return listUpgrades(network, lapsed.targets, { run: [], forks: [], decisions }, decisions)
}

function choose(revisions: readonly Revision[], version: number, hash: string | undefined): TargetEntry | undefined {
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

function findForks(revisions: readonly Revision[], decisions: ReadonlyMap<number, Decision>): readonly Fork[] {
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

// An extension has no code for its simulation objects, because the host derives them from the old and the new contract (§7). So the host
// also needs a module that contains the old contract.

import {
  classAtVersion,
  type ClassLineage,
  type ClassUpgrade,
  findClassUpgrade,
  findContractIdAtVersion,
  type HostPlan,
  isExtension,
  listUpgradePathToVersion,
  previousVersionOnUpgradePath
} from '@instar/formats'
import type { PeerState } from '../state/state.js'
import { isVersionSkippedByThisPeer, listVersionsSupersededBy } from '../state/upgrade-path.js'

/**
 * Returns the module from which a host reads the old contract that `version` extends. If possible, this is neither the module of a skipped
 * version, nor the module that the extension repairs. Even importing such code may crash the host.
 */
export function findExtensionBaseCode(
  state: Readonly<PeerState>,
  lineage: ClassLineage,
  version: number
): ClassUpgrade {
  const { log } = state
  const source = classAtVersion(log, lineage, previousVersionOnUpgradePath(log, lineage, version))
  const repaired = listVersionsSupersededBy(state, version)
  let code = source
  while (isVersionSkippedByThisPeer(state, code.codeVersion) || repaired.includes(code.codeVersion)) {
    if (code.codeVersion === code.revision) return source.upgrade
    code = classAtVersion(log, lineage, previousVersionOnUpgradePath(log, lineage, code.codeVersion))
  }
  // Use the earlier code only if its contract is really the same. Comparing the revisions is not enough. A program that was first released
  // as a plain folder can later declare routes, which changes its contract but not its revision.
  return code.upgrade.contract === source.upgrade.contract ? code.upgrade : source.upgrade
}

/** Returns the fields of a host plan for a lossless (`exact`) rollback from version `from` to the earlier version `to`. */
export function planLosslessRollback(
  { log, lineage }: Readonly<PeerState>,
  from: number,
  to: number
): Pick<HostPlan, 'rollBack' | 'undoneExtensions'> {
  const undoneExtensions =
    lineage === undefined
      ? []
      : listUpgradePathToVersion(log, lineage, from)
          .filter(version => version > to && isExtension(findClassUpgrade(log, lineage, version) ?? {}))
          .flatMap(version => findContractIdAtVersion(log, lineage, version) ?? [])
  return { rollBack: 'exact', ...(undoneExtensions.length > 0 && { undoneExtensions }) }
}

// An extension has no code for its simulation objects. The host derives them from two contracts (§7), so it also needs a module with the
// old contract.

import { isExtension, type ClassUpgrade } from '../descriptor/descriptor.js'
import type { HostPlan } from '../host-plan/host-plan.js'
import type { PeerState } from '../state/state.js'
import { isVersionSkippedByThisPeer, listVersionsSupersededBy } from '../state/upgrade-path.js'
import { findContractIdAtVersion } from '../version-log/contract-ids.js'
import {
  classAtVersion,
  findClassUpgrade,
  listUpgradePathToVersion,
  previousVersionOnUpgradePath,
  type ClassLineage
} from '../version-log/version-log.js'

/**
 * Returns the module from which a host reads the contract that `version` extends. The function avoids modules that this peer skips or that
 * the extension repairs, because even the import of such code may crash the host.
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
  // Use the earlier code only if its contract is the same. An equal revision does not guarantee that: a program that was first released as
  // a plain folder can later declare routes without a new revision.
  return code.upgrade.contract === source.upgrade.contract ? code.upgrade : source.upgrade
}

/** Returns the fields of a host plan for a lossless (`exact`) rollback from version `from` to the earlier version `to`. */
export function planExactRollback(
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

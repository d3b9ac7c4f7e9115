// The fetch client names a contract by its fingerprint: a hash of its methods and types. If two contracts share a fingerprint, a peer that
// serves both refuses each new page. A peer that serves only one of them accepts calls that were meant for the other, and stores cents as
// dollars. So a new contract must look different from all contracts that peers serve beside it.

import { canClientConfuse, describeFingerprintGap } from '@instar/bundler/contracts'
import {
  classesAtVersion,
  findCalledContractId,
  isExtension,
  listUpgradePathToVersion,
  sourceVersionOf,
  type ClassUpgrade,
  type VersionLog
} from '@instar/formats'
import { listServiceMembers } from '../roll-out/roll-out.js'
import { findLowestServedVersion } from './affected-callers.js'
import type { ReleaseDraft } from './draft-upgrade.js'
import { createBadInputError, maybeLoadPublishedClass, type BuiltClass, type PlannerContext } from './inputs.js'

/**
 * Refuses a release with a new contract that a client cannot tell apart from an older one.
 * @throws InstarError BadInput
 */
export async function assertClientsCanTellContractsApart(draft: ReleaseDraft, context: PlannerContext): Promise<void> {
  const { log, descriptor, modules } = draft
  for (const [i, upgrade] of descriptor.classes.entries()) {
    // A patch from any version shows that the contract is already published. A repair must be able to keep such a contract.
    const isPublished = descriptor.classes.some(each => each.newClass === upgrade.newClass && each.compatible)
    if (upgrade.oldClass === undefined || upgrade.program !== undefined || isPublished) continue
    const { facts, source } = modules[i] as BuiltClass
    const start = sourceVersionOf(upgrade, descriptor.version)
    for (const version of listServedContractVersions(log, upgrade, start, context)) {
      // An extension keeps the meaning of all types, so a client may take it for the contract that it extends.
      if (version === start && isExtension(upgrade)) continue
      const old =
        (version === start ? facts.oldContract : undefined) ??
        (await maybeLoadPublishedClass(context, upgrade.newClass, version))?.facts.contract
      if (old === undefined || !canClientConfuse(old, facts.contract)) continue
      const otherwise =
        version === start
          ? 'If only the stored data changes, write a migration without simulation objects.'
          : `To return to that contract, use instar revert, or wait until version ${version} is retired.`
      throw createBadInputError(
        `The contract of ${source} has the same methods and types as version ${version}, so a client could call the wrong one. Rename the field whose meaning changes, or give its new type a revision: revision(2, <validator>). ${describeFingerprintGap(facts.contract) ?? otherwise}`
      )
    }
  }
}

/** Returns one version for each contract of this name that peers serve up to version `start`, newest first. */
function listServedContractVersions(
  log: VersionLog,
  { newClass: className }: ClassUpgrade,
  start: number,
  { status }: PlannerContext
): number[] {
  const lowest = Math.min(start, findLowestServedVersion(log, className, listServiceMembers(status)))
  const served = listUpgradePathToVersion(log, { since: 1, className }, start).filter(
    version => version >= lowest && classesAtVersion(log, version).has(className)
  )
  return [
    ...new Map(served.map(version => [findCalledContractId(log, { className, version }), version])).values()
  ].reverse()
}

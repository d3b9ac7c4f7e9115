import { healthPolicyOf, type HealthPolicy } from '../../descriptor/health.js'
import { upgradeAt } from '../../version-log/version-log.js'
import type { PeerState } from '../state.js'

/** Returns the rules by which this peer judges the trial of a version. */
export function trialPolicy({ lineage, log }: Readonly<PeerState>, version: number): HealthPolicy {
  return healthPolicyOf(lineage === undefined ? undefined : upgradeAt(log, lineage, version))
}

/** Whether the upgrade to a version has a rollback. A version that does not change the class always has one. */
export function canRollBack({ lineage, log }: PeerState, version: number): boolean {
  return lineage !== undefined && upgradeAt(log, lineage, version)?.back !== 'none'
}

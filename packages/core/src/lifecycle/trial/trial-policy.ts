import { healthPolicyOf, type HealthPolicy } from '../../descriptor/health.js'
import { upgradeAt } from '../../version-log/version-log.js'
import type { PeerState } from '../state.js'

/** Returns the rules by which this peer judges the trial of a version. */
export function trialPolicy({ lineage, log }: Readonly<PeerState>, version: number): HealthPolicy {
  return healthPolicyOf(lineage === undefined ? undefined : upgradeAt(log, lineage, version))
}

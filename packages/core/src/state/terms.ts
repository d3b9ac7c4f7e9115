// An update of Instar uses the same gates, operator commands and trial as a version of the service. This file handles the differences.
//
// A peer keeps two progress records for the version of an update. The record in `versions` treats it like a version that changes only
// another class, so the service never waits for an update. The record in `update.versions` tracks the installation of the release, and has
// the flag `isUpdate`.

import type { ClassUpgrade } from '../descriptor/descriptor.js'
import { healthPolicyOf, type HealthPolicy } from '../health/policy.js'
import { occupiesLimit } from '../phase.js'
import { classAt, classNameAt, updateAt, upgradeAt, type Lineage, type VersionLog } from '../version-log/version-log.js'
import { trialPolicy } from './policy.js'
import type { PeerState, VersionProgress } from './state.js'

/** The roll-out settings of a version: its schedule, and the duration of its trial. */
export type Terms = Pick<ClassUpgrade, 'schedule' | 'stableMs'>

/** In the roll-out of an update, all peers that have opted in count as this class. */
export const updatingClass = 'Instar'

/**
 * Returns the schedule and the trial duration of a version for the peers of a class. Returns undefined if the version changes nothing at
 * those peers.
 */
export function termsAt(log: VersionLog, lineage: Lineage | undefined, version: number): Terms | undefined {
  return updateAt(log, version) ?? (lineage && upgradeAt(log, lineage, version))
}

/**
 * Returns the schedule and the trial duration for one of this peer's progress records. For an update of Instar, only the record with
 * `isUpdate` has them.
 */
export function termsOf(
  { log, lineage }: Readonly<PeerState>,
  { version, isUpdate }: VersionProgress
): Terms | undefined {
  return isUpdate ? updateAt(log, version) : lineage && upgradeAt(log, lineage, version)
}

/** Returns the name of the class under which a peer is counted in the waves of a version's roll-out. */
export function rollOutClassAt(log: VersionLog, lineage: Lineage | undefined, version: number): string | undefined {
  return updateAt(log, version) === undefined ? lineage && classNameAt(log, lineage, version) : updatingClass
}

/** Returns the progress record that tracks the installation of a version or an update of Instar at this peer. */
export function installationOf(state: Readonly<PeerState>, version: number): VersionProgress | undefined {
  return state.update.versions.get(version) ?? state.versions.get(version)
}

/** Whether this peer has not switched to the version yet, or has rolled it back. */
export function isAhead({ running }: Readonly<PeerState>, { version, phase, isUpdate }: VersionProgress): boolean {
  return isUpdate ? !occupiesLimit(phase) : version > running
}

/**
 * Returns the health policy for the trial of a version or of an update of Instar. An update uses the default policy, with the probe of the
 * running service.
 */
export function judgingPolicy(state: Readonly<PeerState>, { version, isUpdate }: VersionProgress): HealthPolicy {
  const { log, lineage, running } = state
  const policy = trialPolicy(state, version)
  return isUpdate && lineage
    ? { ...policy, probe: healthPolicyOf(classAt(log, lineage, running).upgrade).probe }
    : policy
}

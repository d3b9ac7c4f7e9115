// An update of Instar uses the same gates, operator commands and trial as a version of the service. This file handles the differences.
//
// A peer keeps two progress records for the version of an update. The record in `versions` treats the update as a version that changes
// nothing at this peer. So an update never delays later versions of the service. The record in `update.versions` tracks the installation of
// the release, and has the flag `isUpdate`.

import {
  classAtVersion,
  type ClassLineage,
  classNameAtVersion,
  type ClassUpgrade,
  findClassUpgrade,
  findInstarUpdate,
  type HealthPolicy,
  isSwitchingOrOnTrial,
  resolveHealthPolicy,
  type VersionLog
} from '@instar/formats'
import { resolveTrialHealthPolicy } from './policy.js'
import type { PeerState, VersionProgress } from './state.js'

/** The roll-out settings of a version: its schedule, and the duration of its trial. */
export type RollOutSettings = Pick<ClassUpgrade, 'schedule' | 'stableMs'>

/** The roll-out of an update of Instar treats all peers that have opted in to updates as one class. This is the name of that class. */
export const classNameForInstarUpdates = 'Instar'

/**
 * Returns the schedule and the trial duration of a version for the peers of a class. Returns undefined if the version changes nothing at
 * those peers.
 */
export function findRollOutSettingsForClass(
  log: VersionLog,
  lineage: ClassLineage | undefined,
  version: number
): RollOutSettings | undefined {
  return findInstarUpdate(log, version) ?? (lineage && findClassUpgrade(log, lineage, version))
}

/**
 * Returns the schedule and the trial duration for one of this peer's progress records. An update of Instar has two progress records. For
 * the one without `isUpdate`, the result is undefined.
 */
export function findRollOutSettings(
  { log, lineage }: Readonly<PeerState>,
  { version, isUpdate }: VersionProgress
): RollOutSettings | undefined {
  return isUpdate ? findInstarUpdate(log, version) : lineage && findClassUpgrade(log, lineage, version)
}

/** Returns the class name that a version's roll-out uses for a peer when it divides the peers into waves. */
export function findClassNameUsedInRollOut(
  log: VersionLog,
  lineage: ClassLineage | undefined,
  version: number
): string | undefined {
  return findInstarUpdate(log, version) === undefined
    ? lineage && classNameAtVersion(log, lineage, version)
    : classNameForInstarUpdates
}

/** Returns the progress record that tracks the installation of a version or an update of Instar at this peer. */
export function findInstallationProgress(state: Readonly<PeerState>, version: number): VersionProgress | undefined {
  return state.update.versions.get(version) ?? state.versions.get(version)
}

/** Whether this peer has not switched to the version yet, or has rolled it back. */
export function isNotYetInstalled(
  { running }: Readonly<PeerState>,
  { version, phase, isUpdate }: VersionProgress
): boolean {
  return isUpdate ? !isSwitchingOrOnTrial(phase) : version > running
}

/**
 * Returns the health policy for the trial of a version or of an update of Instar. An update uses the default policy, except that it sends
 * the same test query (`probe`) as the running service.
 */
export function resolveHealthPolicyForVersionOrUpdate(
  state: Readonly<PeerState>,
  { version, isUpdate }: VersionProgress
): HealthPolicy {
  const { log, lineage, running } = state
  const policy = resolveTrialHealthPolicy(state, version)
  return isUpdate && lineage
    ? { ...policy, probe: resolveHealthPolicy(classAtVersion(log, lineage, running).upgrade).probe }
    : policy
}

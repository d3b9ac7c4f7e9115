// An update of Instar changes no class, so every peer advances past the update's version number immediately. That says nothing about the
// installation, so the status shows the progress of installing the new release of Instar instead.

import {
  type AnnouncementContent,
  committedInstarRelease,
  createVersionProgress,
  extractUpdateProgress,
  findFirstUnsupportedVersion,
  findInstarUpdate,
  findInstarUpdateStop,
  findSupersedingVersion,
  followedChannel,
  hasJoined,
  hasService,
  isFailurePhase,
  isStoppedPhase,
  isVersionOfOtherChannel,
  listPendingUpdates,
  listPublishedUpdates,
  type PeerState,
  selectChannelToJoin,
  takesPartInRollOut,
  versionEntryOf,
  versionInUse,
  type VersionLog,
  type VersionProgress
} from '@instar/core'
import type { ProblemRecord } from '../schema/problem.js'

/** Returns the progress of all versions at this peer, in ascending order. Retired versions are included. */
export function listDisplayedVersions(state: Readonly<PeerState>): VersionProgress[] {
  const shown = new Map(
    [...state.versions].filter(
      ([version, { phase }]) => phase !== 'superseded' || !isVersionOfOtherChannel(state, version)
    )
  )
  const pending = listPendingUpdates(state)
  for (const update of listPublishedUpdates(state.log)) {
    const { announced = { instar: state.config.instar } } = state
    const { version } = update
    const passed = shown.get(version)
    const createdMs = Date.parse(versionEntryOf(state.log, version).descriptor.createdAt)
    if (!pending.includes(update)) {
      // This release of Instar is installed, so show the update's version as committed. Do so even if an earlier version of the service
      // keeps the peer from advancing to the update's version.
      // Also do so if the update's version is part of a multi-version upgrade, which would commit it only at the end of the trial.
      const isInMultiVersionUpgrade = passed !== undefined && ['known', 'introduced', 'waiting'].includes(passed.phase)
      if (
        (version > state.running || isInMultiVersionUpgrade) &&
        findSupersedingVersion(state.log, version) === undefined
      )
        shown.set(version, createVersionProgress(version, 'committed', passed?.sinceWallMs ?? createdMs))
      continue
    }
    const own = state.config.updates && state.update.versions.get(version)
    const { phase, reason } = findInstarUpdateStop(state, version) ?? extractUpdateProgress(announced, update)
    shown.set(version, own ?? { ...createVersionProgress(version, phase, passed?.sinceWallMs ?? createdMs), reason })
  }
  return [...shown.values()].sort((a, b) => a.version - b.version)
}

/**
 * Returns the versions that another peer announces. The entry for an update of Instar shows the progress of its installation, for as long
 * as the installation is unfinished.
 */
export function listAnnouncedVersionsAndUpdates(
  log: VersionLog,
  announced: AnnouncementContent
): AnnouncementContent['versions'] {
  const { versions, updates } = announced
  // Keep a committed entry even if its version is an update of Instar. A peer announces a committed version only to report a problem of its
  // service, so the entry is about the service.
  const ofService = versions.filter(({ version, phase }) => phase === 'committed' || !findInstarUpdate(log, version))
  return [...ofService, ...(updates?.versions ?? [])]
}

/** Whether a member takes part in the roll-out of a version. A member without a service takes part only in updates of Instar. */
export function isRollOutParticipant(log: VersionLog, announced: AnnouncementContent, version: number): boolean {
  return (
    (hasService(announced) || findInstarUpdate(log, version) !== undefined) &&
    takesPartInRollOut(log, { channel: announced.channel, running: announced.running.version }, version)
  )
}

/**
 * Returns the status field `runs`: the version whose code serves calls. That version is lower than `running` if `running` is an update of
 * Instar that is not installed yet. The field is omitted if the two are equal.
 */
export function toVersionInUseField(log: VersionLog, running: number, instar: string): { runs?: number } {
  const runs = versionInUse(log, running, instar)
  return runs === running ? {} : { runs }
}

/**
 * If the version is an update of Instar, returns a copy of the announcement that lists only the progress of that update. Otherwise it
 * returns the announcement unchanged.
 */
export function narrowAnnouncementToUpdate<Content extends AnnouncementContent>(
  log: VersionLog,
  announced: Content,
  version: number
): Content {
  const update = findInstarUpdate(log, version)
  return update ? { ...announced, versions: [extractUpdateProgress(announced, { ...update, version })] } : announced
}

/** Whether a version is an update of Instar that a newer update has followed. Its failures and its halt then need no attention from a person. */
export function isOutdatedInstarUpdate(log: VersionLog, version: number): boolean {
  return findInstarUpdate(log, version) !== undefined && listPublishedUpdates(log).at(-1)?.version !== version
}

/** Reports a version that needs a newer Instar, unless the peer is about to install an update. */
export function findInstarTooOldProblem(state: Readonly<PeerState>): ProblemRecord | undefined {
  const release = committedInstarRelease(state)
  const [running, channel] =
    state.lineage === undefined ? [0, selectChannelToJoin(state)] : [state.running, followedChannel(state)]
  const needed = findFirstUnsupportedVersion(state.log, running, release, channel)?.descriptor
  if (needed === undefined || state.halted.has(needed.version)) return undefined
  if ([...state.update.versions.values()].some(({ phase }) => !isStoppedPhase(phase) && !isFailurePhase(phase)))
    return undefined
  const updatesItself = state.config.updates !== undefined && hasJoined(state)
  const remedy = updatesItself ? ', or ask the authors to publish it with `instar release --instar <archive>`' : ''
  const text = `Version ${needed.version} needs Instar ${needed.runtime}, and this peer runs ${release}: install the newer Instar here${remedy}.`
  return { code: 'tooOld', version: needed.version, text }
}

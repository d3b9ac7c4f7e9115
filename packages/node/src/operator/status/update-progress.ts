// An update of Instar has a version number, but does not change the service. So every peer's version advances past that number immediately,
// even if the peer has not installed the update. For such a version, the status therefore shows the progress of installing the new release
// of Instar.

import {
  committedInstarRelease,
  createVersionProgress,
  effectiveRunningVersion,
  explainPhase,
  findReasonToStopInstarUpdate,
  findWait,
  followedChannel,
  getAnnouncedUpdateProgress,
  hasJoined,
  hasService,
  isVersionOfOtherChannel,
  listPendingUpdates,
  listPublishedUpdates,
  type Now,
  type PeerState,
  selectChannelToJoin,
  type VersionProgress
} from '@instar/core'
import {
  type AnnouncementContent,
  findFirstUnsupportedVersion,
  findInstarUpdate,
  findSupersedingVersion,
  isFailurePhase,
  isStoppedPhase,
  type ReasonOrText,
  takesPartInRollOut,
  versionEntryOf,
  type VersionLog
} from '@instar/formats'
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
    const { version } = update
    const passed = shown.get(version)
    const createdMs = Date.parse(versionEntryOf(state.log, version).descriptor.createdAt)
    if (!pending.includes(update)) {
      // This update of Instar is installed, so show its version as committed. The core may not have committed that version yet, for one of
      // two reasons. An earlier version of the service may still be pending. Or the update's version may be part of a multi-version
      // upgrade, which commits its versions only at the end of the trial.
      const isInMultiVersionUpgrade = passed !== undefined && ['known', 'introduced', 'waiting'].includes(passed.phase)
      if (
        (version > state.running || isInMultiVersionUpgrade) &&
        findSupersedingVersion(state.log, version) === undefined
      )
        shown.set(version, createVersionProgress(version, 'committed', passed?.sinceWallMs ?? createdMs))
      continue
    }
    const own = state.config.updates && state.update.versions.get(version)
    const { phase } = describeUntrackedUpdate(state, update)
    shown.set(version, own ?? createVersionProgress(version, phase, passed?.sinceWallMs ?? createdMs))
  }
  return [...shown.values()].sort((a, b) => a.version - b.version)
}

/** Returns why a version of `listDisplayedVersions` is in its phase. */
export function explainDisplayedVersion(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  now: Now
): ReasonOrText | undefined {
  const update = progress.isUpdate
    ? undefined
    : listPendingUpdates(state).find(each => each.version === progress.version)
  return update
    ? describeUntrackedUpdate(state, update).reason
    : explainPhase(state, progress, findWait(state, progress, now))
}

/** Describes a pending update that the core does not track, because the peer has not opted in. */
function describeUntrackedUpdate(state: Readonly<PeerState>, update: { version: number; release: string }) {
  const { announced = { instar: state.config.instar } } = state
  return findReasonToStopInstarUpdate(state, update.version) ?? getAnnouncedUpdateProgress(announced, update)
}

/**
 * Returns the versions that another peer announces, including updates of Instar. While an update is not completely installed, its entry
 * shows the progress of the installation.
 */
export function listAnnouncedVersionsAndUpdates(
  log: VersionLog,
  announced: AnnouncementContent
): AnnouncementContent['versions'] {
  const { versions, updates } = announced
  // Drop the entries for updates of Instar, because `updates` describes those. Keep an entry whose phase is `committed`, though: a peer
  // announces that phase only to report a problem of its service.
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
 * Returns the status field `runs`: the version whose code serves calls. The field is present only if it differs from `running`. That
 * happens if version `running` is an update of Instar that the peer has not installed yet.
 */
export function toVersionInUseField(log: VersionLog, running: number, instar: string): { runs?: number } {
  const runs = effectiveRunningVersion(log, running, instar)
  return runs === running ? {} : { runs }
}

/**
 * If the version is an update of Instar, returns a copy of the announcement that lists only the progress of that update. Otherwise it
 * returns the announcement unchanged.
 */
export function narrowAnnouncementToInstarUpdate<Content extends AnnouncementContent>(
  log: VersionLog,
  announced: Content,
  version: number
): Content {
  const update = findInstarUpdate(log, version)
  return update
    ? { ...announced, versions: [getAnnouncedUpdateProgress(announced, { ...update, version })] }
    : announced
}

/**
 * Whether a version is an update of Instar, and a newer update has been published since. A failure or a halt of such a version needs no
 * attention from a person.
 */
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

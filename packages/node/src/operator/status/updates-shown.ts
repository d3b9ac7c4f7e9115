// Every peer passes the version of an update at once. Users must see how far the installation of its release has come instead.

import {
  committedRelease,
  entryOf,
  firstTooNew,
  isFailurePhase,
  isStopped,
  newProgress,
  pendingUpdates,
  publishedUpdates,
  updateAt,
  updateProgressIn,
  updateStopOf,
  versionInUse,
  hasJoined,
  hasService,
  type AnnouncementContent,
  type PeerState,
  type VersionLog,
  type VersionProgress,
  isOfOtherChannel,
  channelToJoin,
  ownChannel,
  supersederOf,
  getsVersion
} from '@instar/core'
import type { ProblemRecord } from '../schema/problem.js'

/** Returns the progress of all versions at this peer, in ascending order. Retired versions are included. */
export function shownVersions(state: Readonly<PeerState>): VersionProgress[] {
  const shown = new Map(
    [...state.versions].filter(([version, { phase }]) => phase !== 'superseded' || !isOfOtherChannel(state, version))
  )
  const pending = pendingUpdates(state)
  for (const update of publishedUpdates(state.log)) {
    const { announced = { instar: state.config.instar } } = state
    const { version } = update
    const passed = shown.get(version)
    const createdMs = Date.parse(entryOf(state.log, version).descriptor.createdAt)
    if (!pending.includes(update)) {
      // The release is installed, even if an earlier version of the service keeps the peer from passing this one.
      // A multi-version upgrade can pass it too, and commits it only at the end of its trial.
      const isWalkedOver = passed !== undefined && ['known', 'introduced', 'waiting'].includes(passed.phase)
      if ((version > state.running || isWalkedOver) && supersederOf(state.log, version) === undefined)
        shown.set(version, newProgress(version, 'committed', passed?.sinceWallMs ?? createdMs))
      continue
    }
    const own = state.config.updates && state.update.versions.get(version)
    const { phase, reason } = updateStopOf(state, version) ?? updateProgressIn(announced, update)
    shown.set(version, own ?? { ...newProgress(version, phase, passed?.sinceWallMs ?? createdMs), reason })
  }
  return [...shown.values()].sort((a, b) => a.version - b.version)
}

/** Returns the versions that another peer announces. For an update, it has the progress of the installation, unless that is over. */
export function announcedVersions(log: VersionLog, announced: AnnouncementContent): AnnouncementContent['versions'] {
  const { versions, updates } = announced
  // A peer lists a committed version only to report trouble of the service.
  const ofService = versions.filter(({ version, phase }) => phase === 'committed' || !updateAt(log, version))
  return [...ofService, ...(updates?.versions ?? [])]
}

/** Whether a member takes part in the roll-out of a version. One without a service takes only updates of Instar. */
export function takesPart(log: VersionLog, announced: AnnouncementContent, version: number): boolean {
  return (
    (hasService(announced) || updateAt(log, version) !== undefined) &&
    getsVersion(log, { channel: announced.channel, running: announced.running.version }, version)
  )
}

/** Returns the field `runs` of a status. */
export function runsShown(log: VersionLog, running: number, instar: string): { runs?: number } {
  const runs = versionInUse(log, running, instar)
  return runs === running ? {} : { runs }
}

/** If a version is an update, returns an announcement whose list of versions has only that update. */
export function withUpdate<Content extends AnnouncementContent>(
  log: VersionLog,
  announced: Content,
  version: number
): Content {
  const update = updateAt(log, version)
  return update ? { ...announced, versions: [updateProgressIn(announced, { ...update, version })] } : announced
}

/** Whether a version is an update, and a newer release has been published. Its failures and its halt then need no person. */
export function isOutdatedUpdate(log: VersionLog, version: number): boolean {
  return updateAt(log, version) !== undefined && publishedUpdates(log).at(-1)?.version !== version
}

/** Reports a version that needs a newer Instar, unless the peer is about to install an update. */
export function tooOldProblem(state: Readonly<PeerState>): ProblemRecord | undefined {
  const release = committedRelease(state)
  const [running, channel] =
    state.lineage === undefined ? [0, channelToJoin(state)] : [state.running, ownChannel(state)]
  const needed = firstTooNew(state.log, running, release, channel)?.descriptor
  if (needed === undefined || state.halted.has(needed.version)) return undefined
  if ([...state.update.versions.values()].some(({ phase }) => !isStopped(phase) && !isFailurePhase(phase)))
    return undefined
  const updatesItself = state.config.updates !== undefined && hasJoined(state)
  const remedy = updatesItself ? ', or ask the authors to publish it with `instar release --instar <archive>`' : ''
  const text = `Version ${needed.version} needs Instar ${needed.runtime}, and this peer runs ${release}: install the newer Instar here${remedy}.`
  return { code: 'tooOld', version: needed.version, text }
}

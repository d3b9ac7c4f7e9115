// Determines which releases of Instar this peer must store, and how far each peer has got with an update of Instar.

import {
  type Announcement,
  type AnnouncementContent,
  findInstarUpdate,
  firstReleaseOfMinorVersion,
  type InstarUpdate,
  isLaterRelease,
  isMoreThanOneMinorVersionAhead,
  type Phase,
  satisfiesInstarRequirement,
  type VersionLog
} from '@instar/formats'
import type { PeerState } from '../state/state.js'
import { findReasonToStopInstarUpdate } from '../state/stop.js'

/** An update of Instar, together with the version number under which it was published. */
export type PublishedUpdate = InstarUpdate & { readonly version: number }

type AnnouncedVersion = Announcement['versions'][number]

/**
 * Peers keep the bundles of at least this many minor versions of Instar, even if no member needs them. A new peer may need them, because it
 * may start from an old installation.
 */
const retainedSeriesMin = 3

/** A cache of each log's updates. The rules need them in every step, and a log is immutable. */
const updatesByLog = new WeakMap<VersionLog, readonly PublishedUpdate[]>()

/** Returns all updates of a log, the oldest release first. */
export function listPublishedUpdates(log: VersionLog): readonly PublishedUpdate[] {
  const updates =
    updatesByLog.get(log) ??
    log
      .flatMap(({ version, descriptor: { instar } }) => (instar === undefined ? [] : { ...instar, version }))
      .sort((a, b) => Number(isLaterRelease(a.release, b.release)) - Number(isLaterRelease(b.release, a.release)))
  updatesByLog.set(log, updates)
  return updates
}

/**
 * Returns the release of Instar that this peer has committed. That is normally the running release, but during the trial of an update it is
 * the previous release.
 */
export function committedInstarRelease({ update, config }: Readonly<PeerState>): string {
  return update.launch.trial?.previous ?? config.instar
}

/**
 * Returns the updates that deliver a newer Instar than this peer has committed. Older releases are left out, so that publishing one again
 * cannot downgrade a peer.
 */
export function listPendingUpdates(state: Readonly<PeerState>): readonly PublishedUpdate[] {
  return listPublishedUpdates(state.log).filter(({ release }) => isLaterRelease(release, committedInstarRelease(state)))
}

/**
 * Returns the bundles of Instar itself that this peer must keep. They are the releases that this peer may start, and the releases that
 * other peers still need for their own updates.
 */
export function listNeededInstarBundles(state: Readonly<PeerState>): readonly string[] {
  const usable = listPublishedUpdates(state.log).filter(
    ({ version }) => findReasonToStopInstarUpdate(state, version) === undefined
  )
  const recent = [...new Set(usable.map(({ release }) => firstReleaseOfMinorVersion(release)))].slice(
    -retainedSeriesMin
  )
  const isAwaited = (release: string): boolean =>
    isLaterRelease(release, committedInstarRelease(state)) ||
    [...state.roster.values()].some(
      ({ admission, announcement }) => admission.by !== 'nothing' && isLaterRelease(release, announcement.instar)
    )
  const newest = new Map<string, string>()
  for (const { release, files } of usable)
    if (recent.includes(firstReleaseOfMinorVersion(release)) || isAwaited(release))
      for (const [platform, bundle] of Object.entries(files))
        newest.set(`${firstReleaseOfMinorVersion(release)} ${platform}`, bundle)
  // Keep the bundles of the newest update if it is halted, because it can be resumed.
  const halted = listPublishedUpdates(state.log)
    .slice(-1)
    .filter(({ version }) => state.halted.has(version))
  const kept = halted.flatMap(({ files }) => Object.values(files)).filter(bundle => state.bundles.has(bundle))
  return [...state.update.launch.bundles, ...newest.values(), ...kept]
}

/** Why this peer does not install a pending update, and the phase that the update then has. */
interface UpdateStop {
  readonly phase: Phase
  readonly reason: string
}

/** Returns why this peer does not install a pending update. Returns undefined for the newest update that it can install. */
export function findUpdateStop(state: Readonly<PeerState>, version: number): UpdateStop | undefined {
  const pending = listPendingUpdates(state)
  const next = pending.findLast(each => findUpdateBlocker(state, each) === undefined)
  const update = pending.find(each => each.version === version)
  if (update === undefined || update === next) return undefined
  const blocker = findUpdateBlocker(state, update)
  if (blocker === undefined)
    return { phase: 'superseded', reason: `the update of version ${next?.version} replaces it` }
  if (blocker.phase !== 'known' || next !== undefined) return blocker
  return { phase: 'halted', reason: `${blocker.reason}, which no version delivers: install it by hand` }
}

function findUpdateBlocker(
  state: Readonly<PeerState>,
  { version, release, files }: PublishedUpdate
): UpdateStop | undefined {
  const { instar, updates: { platform = '' } = {} } = state.config
  const stop = findReasonToStopInstarUpdate(state, version)
  if (stop !== undefined) return stop
  if (files[platform] === undefined)
    return { phase: 'halted', reason: `Instar ${release} has no archive for ${platform}` }
  if (!isMoreThanOneMinorVersionAhead(release, instar)) return undefined
  return { phase: 'known', reason: `the peer must first run the series after Instar ${instar}` }
}

/**
 * Returns the version whose code serves a peer's calls. That is normally `running`. But if `running` is an update of Instar that the peer
 * has not installed, the result is the version before that update.
 */
export function effectiveRunningVersion(log: VersionLog, running: number, instar: string): number {
  const update = findInstarUpdate(log, running)
  return update !== undefined && isLaterRelease(update.release, instar)
    ? effectiveRunningVersion(log, running - 1, instar)
    : running
}

/**
 * Returns a peer's progress with an update of Instar, from its announcement. The update counts as committed only if the peer has committed
 * that release of Instar. It is not enough that the peer's service has moved past the update's version number.
 */
export function getAnnouncedUpdateProgress(
  { updates, instar }: Pick<AnnouncementContent, 'updates' | 'instar'>,
  { version, release }: Pick<PublishedUpdate, 'version' | 'release'>
): AnnouncedVersion {
  const of = { version, chainId: '' }
  if (satisfiesInstarRequirement(`>=${release}`, updates?.committed ?? instar)) return { ...of, phase: 'committed' }
  if (updates !== undefined) return updates.versions.find(each => each.version === version) ?? { ...of, phase: 'known' }
  const reason = `Instar ${release} is available, but the peer has not opted in: install it by hand, or restart the peer with --set selfUpdate=true`
  return { ...of, phase: 'halted', reason }
}

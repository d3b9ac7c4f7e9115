// Says when `instar release` stops following a roll-out, and what it advises then (promises B and C). Nothing here does I/O.
import {
  channelOf,
  channelsOf,
  entryOf,
  getsVersion,
  isRevertibleToSnapshot,
  occupiesLimit,
  remedyWords,
  restartMsMax,
  shortPeer,
  supersederOf,
  toClause,
  updateAt,
  wayOf,
  type Descriptor,
  type VersionLog
} from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import { forkWords } from './forks.js'
import {
  allMembersOf,
  doubtAt,
  failureAt,
  haltOf,
  isRollingBack,
  isWithoutUpgrade,
  awaitsConsent,
  type PeerProgress,
  peersGetting
} from './roll-out.js'
import { canSkip } from './predictions.js'

/** Why a roll-out cannot finish without a person. `error` is a sentence without a full stop, and `next` has the remedy. */
export interface Obstacle {
  readonly peer?: string
  /** The version that has failed or is in doubt at that peer. */
  readonly version?: number
  readonly error: string
  readonly next: string
  /** The obstacle must last for this many times `--timeout`, because it may end by itself. */
  readonly patience: number
  /** Set if other peers can go on. The command then follows them first. */
  readonly isLocal?: boolean
}

/** Returns the live peers of its channels that have not committed a version, or at which it has failed since. */
export function pendingPeersOf(log: VersionLog, status: PeerStatus, version: number): readonly PeerProgress[] {
  return peersGetting(log, status, version).filter(
    each => each.floor < version || failureAt(each, version) !== undefined
  )
}

/** Returns the peers that can hold up an update of Instar. A silent peer counts if the update has failed there, or restarts it. */
function updatingPeersOf(status: PeerStatus, version: number): readonly PeerProgress[] {
  return (
    allMembersOf(status)
      // A peer lists a committed version only to report trouble of the service.
      .map(at => ({ ...at, versions: at.versions.filter(each => each.phase !== 'committed') }))
      .filter(at => at.reachable || isInstalling(at, version) || failureAt(at, version) !== undefined)
  )
}

function isInstalling({ versions }: PeerProgress, version: number): boolean {
  return versions.some(each => each.version === version && occupiesLimit(each.phase))
}

/** With the default timeout, this is long enough for the next wave to pass over a blocked peer. */
const longPatience = 3

/** Returns what keeps the last version of the log from reaching all live peers, if a person must act. */
export function obstacleOf(log: VersionLog, status: PeerStatus): Obstacle | undefined {
  const version = log.length
  const isUpdate = updateAt(log, version) !== undefined
  const behind = isUpdate ? updatingPeersOf(status, version) : pendingPeersOf(log, status, version)
  // An operator may take weeks to answer, so the command does not wait for that.
  const pending = behind.filter(each => !awaitsConsent(log, each, version))
  if (pending.length === 0) return undefined
  const fork = status.trust.forks.find(each => each <= version)
  if (fork !== undefined) return { ...forkWords(fork), patience: 0 }
  const isSuperseded = (at: PeerProgress) =>
    at.versions.some(each => each.version === version && each.phase === 'superseded')
  if (status.newest > version && pending.some(isSuperseded))
    return { error: `A later version supersedes version ${version}`, next: 'See instar status newest.', patience: 0 }
  const found = pending.map(at => (isUpdate ? updateObstacleAt(log, at) : obstacleAt(log, status, at)))
  const obstacles = found.filter(each => each !== undefined).sort((a, b) => a.patience - b.patience)
  const others = pending.filter((_, i) => found[i] === undefined)
  const [first] = obstacles
  const stopsAll = obstacles.find(each => each.isLocal !== true)
  if (stopsAll !== undefined || first === undefined || others.some(isBusy)) return stopsAll
  return others.length === 0 ? first : { ...first, patience: longPatience }
}

/** Whether a peer takes a step that ends by itself. A trial that has failed, is in doubt or needs a person may last for ever. */
function isBusy({ versions }: PeerProgress): boolean {
  return versions
    .filter(({ hasFailed, doubt, needs }) => (hasFailed ?? doubt ?? needs) === undefined)
    .some(({ phase }) => occupiesLimit(phase) || phase === 'introducing' || phase === 'probation')
}

/** Goes through the versions that a peer must still pass, and returns the first obstacle. */
function obstacleAt(log: VersionLog, status: PeerStatus, at: PeerProgress): Obstacle | undefined {
  const { peer, floor, running, versions } = at
  const repair = repairWords(entryOf(log, log.length).descriptor)
  const patience = versions.some(each => each.phase === 'rollingBack') ? 1 : 0
  // Only a repair ends a trial. After a change of the channel, the next version need not be one.
  const [next] = wayOf(log, channelOf(at), running)
  const isUnrepaired = next !== undefined && !entryOf(log, next).descriptor.supersedes.includes(running)
  for (const { version } of log.slice(Math.min(floor, log.length - 1))) {
    const isOnWay =
      (version === running && isUnrepaired) ||
      (supersederOf(log, version, channelOf(at)) === undefined && getsVersion(log, at, version))
    if (!isOnWay || updateAt(log, version) !== undefined) continue
    const halt = haltOf(status, version)
    const there = versions.find(each => each.version === version)
    if (halt === undefined && there?.code === 'skipped') continue
    const trouble =
      halt === undefined
        ? (failureObstacle(at, version, repair, patience) ?? doubtObstacle(at, version, repair))
        : { peer, error: halt, next: repair, patience }
    // A plain release supersedes neither a resumed version, nor one that the author's peer has passed.
    if (trouble !== undefined && (version < log.length || (halt === undefined && there?.isExcused === true))) {
      const goOn = halt === undefined ? nextAt(at, version) : `If the version is sound, run instar resume ${version}.`
      const next = `${skipAdvice(log, status, at, version)} ${goOn}`
      // The peer announces its skip only when it has learned of the later version.
      return { ...trouble, isLocal: true, next, ...(canSkip(log, status, at, version) && { patience: 1 }) }
    }
    if (trouble !== undefined) return trouble
    if (isWithoutUpgrade(log, at, version)) return isRollingBack(at) ? undefined : leftBehind(log, at, version)
    const wait = waitObstacle(log, at, version)
    if (wait !== undefined) return wait
  }
  return undefined
}

/** Describes a wait that the peer has announced as needing a person. */
function waitObstacle(log: VersionLog, { peer, versions }: PeerProgress, version: number): Obstacle | undefined {
  const { needs, reason = 'no cause is known' } = versions.find(each => each.version === version) ?? {}
  if (needs === undefined) return undefined
  const error = `Version ${version} waits at peer ${shortPeer(peer)}: ${toClause(reason)}`
  const next = `${remedyWords(needs, log, version).replaceAll('`', '')}. The roll-out then continues.`
  return { peer, error, next, patience: longPatience, isLocal: true }
}

/** Like {@link obstacleAt}, for an update of Instar, which waits for no earlier version. */
function updateObstacleAt(log: VersionLog, at: PeerProgress): Obstacle | undefined {
  const version = log.length
  const found =
    failureObstacle(at, version, `Release another update, or go on with instar resume ${version}.`, 0) ??
    (at.reachable
      ? (doubtObstacle(at, version, 'Release another update.') ?? waitObstacle(log, at, version))
      : silenceObstacle(at))
  return found && { ...found, next: `${found.next} Releases of the service do not wait for it.` }
}

function silenceObstacle({ peer, lastHeardMs = 0 }: PeerProgress): Obstacle | undefined {
  if (lastHeardMs < restartMsMax) return undefined
  const error = `Peer ${shortPeer(peer)} has gone silent during the update, and has not come back`
  return { peer, error, next: 'Start the peer again, or read its log.', patience: 0, isLocal: true }
}

function skipAdvice(log: VersionLog, status: PeerStatus, at: PeerProgress, version: number): string {
  const { running } = at
  if (canSkip(log, status, at, version))
    return `To let the peer skip version ${version}, run instar peer approve ${log.length} there.`
  const from = running < version ? '' : ` --reads ${running}, if your code reads the data of that version`
  return `To let the peer skip version ${version}, release again with --supersedes ${version}${from}.`
}

function nextAt(at: PeerProgress, version: number): string {
  return failureAt(at, version) === undefined
    ? `If the version is sound, run instar peer approve ${version} there.`
    : `To try it again, run instar resume --local ${version} there.`
}

function failureObstacle(at: PeerProgress, version: number, next: string, patience: number): Obstacle | undefined {
  const error = failureAt(at, version)
  if (error === undefined) return undefined
  // A peer whose old version does not start either keeps trying, because a server may be down.
  const isRetried = at.versions.some(each => each.version === version && each.hasFailed && at.running < version)
  return { peer: at.peer, version, error, next, patience: isRetried ? 1 : patience }
}

function doubtObstacle(at: PeerProgress, version: number, repair: string): Obstacle | undefined {
  const error = doubtAt(at, version)
  if (error === undefined) return undefined
  const approve = `run instar peer approve ${version} there`
  const { phase, isCaught, isExcused } = at.versions.find(each => each.version === version) ?? {}
  if (isCaught === true) {
    const accept = `To accept the difference at all peers, run instar resume ${version}.`
    // A resume that is on its way ends this doubt.
    return {
      peer: at.peer,
      version,
      error,
      next: `The old release serves on there. ${repair} ${accept}`,
      patience: isExcused ? 1 : 0
    }
  }
  const isTrial = phase === 'trial'
  const next = isTrial
    ? `${repair} If the version is sound, ${approve}.`
    : `Remove the cause and run instar peer rehearse at that peer. If only the isolation is the cause, ${approve}.`
  // A trial can recover soon, for example when its caches are warm.
  return { peer: at.peer, version, error, next, patience: isTrial ? 1 : 0 }
}

/** Describes a peer that runs a version from which `version` has no upgrade. Undefined while the peer waits for its operator. */
function leftBehind(log: VersionLog, { peer, running, versions }: PeerProgress, version: number): Obstacle | undefined {
  const { descriptor } = entryOf(log, version)
  const back = versions.find(each => each.phase === 'rollingBack')
  const there = back ?? versions.find(each => each.version === version)
  const stays = `Peer ${shortPeer(peer)} stays at version ${running}`
  const rest = { peer, patience: 1, isLocal: true }
  if (descriptor.reverts === 'snapshot' && version === log.length) {
    // An operator may take any time to approve, as with a manual schedule.
    if (there?.code === 'approval') return undefined
    const next = repairWords(descriptor)
    return { ...rest, error: `${stays}: ${there?.reason ?? 'it has not answered'}`, next }
  }
  const reason = descriptor.reverts === 'snapshot' ? there?.reason : back?.reason
  return {
    ...rest,
    error: `${stays}: ${reason ?? `version ${version} has no upgrade from it`}`,
    next: `If its operator's policy does not delay it, write an upgrade from version ${running}, and run instar release <module> --supersedes ${running} --from ${running}=<upgrade>.`
  }
}

function repairWords(descriptor: Descriptor): string {
  const option = descriptor.channels === undefined ? '' : ` --channel ${channelsOf(descriptor).join()}`
  return `Release a fix with instar release${option}${otherWayBack(descriptor, option)}.`
}

function otherWayBack({ reverts, classes }: Descriptor, option: string): string {
  if (reverts === undefined) return `, or take the version back with instar revert${option}`
  if (!classes.some(isRevertibleToSnapshot)) return ''
  return `, or try instar revert${option} --on ${reverts === 'snapshot' ? 'current' : 'snapshot'}`
}

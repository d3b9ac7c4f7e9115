// Says when `instar release` stops following a roll-out (promises B and C). The advice comes from the core's table.
import {
  adviceOn,
  adviceOnSkip,
  channelOf,
  channelsOf,
  entryOf,
  getsVersion,
  InstarError,
  isInconclusiveCode,
  isWait,
  occupiesLimit,
  restartMsMax,
  shortPeer,
  supersederOf,
  updateAt,
  upgradePathOf,
  wordsThere,
  type Problem,
  type Remedy,
  type VersionLog
} from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import {
  allMembersOf,
  failureAt,
  haltOf,
  isRollingBack,
  isWithoutUpgrade,
  awaitsConsent,
  type PeerProgress,
  peersGetting,
  problemsAt
} from './roll-out.js'
import { canSkip } from './predictions.js'

/** Why a roll-out cannot finish without a person. `error` is a sentence without a full stop, and `next` has the remedy. */
export interface Obstacle {
  readonly peer?: string
  /** Set if a version has failed or is inconclusive at that peer. */
  readonly trouble?: Problem
  readonly error: string
  readonly next: string
  readonly remedies?: readonly Remedy[]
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
  if (stopsAll !== undefined || first === undefined || others.some(at => isBusy(status, at))) return stopsAll
  return others.length === 0 ? first : { ...first, patience: longPatience }
}

/** Whether a peer takes a step that ends by itself. A trial that is halted, has failed, is inconclusive or needs a person may last for ever. */
function isBusy(status: PeerStatus, { versions }: PeerProgress): boolean {
  return versions
    .filter(({ version, phase }) => phase !== 'trial' || haltOf(status, version) === undefined)
    .filter(
      ({ hasFailed, doubt, needs, code }) => (hasFailed ?? doubt ?? needs) === undefined && code !== 'rollbackFailed'
    )
    .some(({ phase }) => occupiesLimit(phase) || phase === 'introducing' || phase === 'probation')
}

/** Goes through the versions that a peer must still pass, and returns the first obstacle. */
function obstacleAt(log: VersionLog, status: PeerStatus, at: PeerProgress): Obstacle | undefined {
  const { floor, running, versions } = at
  // Only a repair ends a trial. After a change of the channel, the next version need not be one.
  const [next] = upgradePathOf(log, channelOf(at), running)
  const isUnrepaired = next !== undefined && !entryOf(log, next).descriptor.supersedes.includes(running)
  for (const { version } of log.slice(Math.min(floor, log.length - 1))) {
    const isOnPath =
      (version === running && isUnrepaired) ||
      (supersederOf(log, version, channelOf(at)) === undefined && getsVersion(log, at, version))
    if (!isOnPath || updateAt(log, version) !== undefined) continue
    const halt = haltOf(status, version)
    const there = versions.find(each => each.version === version)
    if (halt === undefined && there?.code === 'skipped') continue
    const [problem] = halt === undefined ? problemsAt(at, version) : [{ code: 'halted', version } as const]
    if (problem === undefined || isWait(problem.code)) {
      if (isWithoutUpgrade(log, at, version)) return isRollingBack(at) ? undefined : leftBehind(log, at, version)
      if (problem === undefined) continue
    }
    const skips = canSkip(log, status, at, version)
    // The peer announces its skip only when it has learned of the later version.
    const found = {
      ...toObstacle(log, at, problem, halt),
      ...(skips && version < log.length && !isWait(problem.code) && { patience: 1 })
    }
    // Only a release ends the wait for a step.
    if (isWait(problem.code)) return problem.code === 'steps' && !skips ? { ...found, patience: 0 } : found
    // A plain release supersedes neither a resumed version, nor one that the author's peer has passed.
    if (version === log.length && (halt !== undefined || there?.isExcused !== true)) return found
    return { ...found, ...adviceOnSkip(problem, settingAt(log, at), skips), isLocal: true }
  }
  return undefined
}

function settingAt(log: VersionLog, { running }: PeerProgress) {
  const { descriptor } = entryOf(log, log.length)
  return { log, running, channel: descriptor.channels && channelsOf(descriptor).join() }
}

/** @param error the words for a problem that the peer does not announce itself */
function toObstacle(log: VersionLog, at: PeerProgress, problem: Problem, error?: string): Obstacle {
  const { next, remedies } = adviceOn(problem, settingAt(log, at))
  const found = { peer: at.peer, error: error ?? wordsThere(problem, at.peer), next, remedies }
  // A peer announces lost code only after two downloads have failed.
  const patience = problem.code === 'lostCode' ? 1 : longPatience
  if (isWait(problem.code)) return { ...found, next: `${next} The roll-out then continues.`, patience, isLocal: true }
  return { ...found, ...(error === undefined && { trouble: problem }), patience: Number(mayEndSoon(at, problem)) }
}

function mayEndSoon({ versions, running }: PeerProgress, { code, version }: Problem): boolean {
  const { hasFailed = false, isExcused = false } = versions.find(each => each.version === version) ?? {}
  // A trial can recover, for example when its caches are warm. A resume that is on its way ends the inconclusive result of a replay.
  if (isInconclusiveCode(code)) return code === 'inconclusiveTrial' || (code === 'caught' && isExcused)
  // A peer whose old version does not start either keeps trying, because a server may be down.
  return (code === 'failed' && hasFailed && running < version) || versions.some(each => each.phase === 'rollingBack')
}

/** Like {@link obstacleAt}, for an update of Instar, which waits for no earlier version. */
function updateObstacleAt(log: VersionLog, at: PeerProgress): Obstacle | undefined {
  const [problem] = problemsAt(at, log.length)
  const found =
    at.reachable || problem?.code === 'failed' ? problem && toObstacle(log, at, problem) : silenceObstacle(at)
  return found && { ...found, next: `${found.next} Releases of the service do not wait for it.` }
}

function silenceObstacle({ peer, lastHeardMs = 0 }: PeerProgress): Obstacle | undefined {
  if (lastHeardMs < restartMsMax) return undefined
  const error = `Peer ${shortPeer(peer)} has gone silent during the update, and has not come back`
  return { peer, error, next: 'Start the peer again, or read its log.', patience: 0, isLocal: true }
}

/** Describes a peer that runs a version from which `version` has no upgrade. Undefined while the peer waits for its operator. */
function leftBehind(log: VersionLog, at: PeerProgress, version: number): Obstacle | undefined {
  const isRevert = entryOf(log, version).descriptor.reverts === 'snapshot'
  const back = at.versions.find(each => each.phase === 'rollingBack')
  const there = back ?? at.versions.find(each => isRevert && each.version === version)
  const code = isRevert && version === log.length ? 'notReverted' : 'noUpgrade'
  // An operator may take any time to approve, as with a manual schedule.
  if (code === 'notReverted' && there?.code === 'approval') return undefined
  const reason = there?.reason ?? (isRevert ? 'it has not responded' : `version ${version} has no upgrade from it`)
  const error = `Peer ${shortPeer(at.peer)} stays at version ${at.running}: ${reason}`
  return { ...toObstacle(log, at, { code, version }, error), patience: 1, isLocal: true }
}

/** Describes a fork in a sentence without a full stop, and names the remedy. */
function forkWords(version: number): { readonly error: string; readonly next: string } {
  return {
    error: `Version ${version} is forked: authors have published two different releases with that number`,
    next: `No peer upgrades to it or to a later version until the holders of the root keys choose one. Compare the two with instar network show, and then run instar network resolve ${version} <hash>.`
  }
}

/**
 * Checks that no version is forked. A fork stops all later versions too, so no release can get anywhere (R20).
 *
 * @throws InstarError ProposalConflict, for which {@link isFork} holds
 */
export function assertNotForked({ trust }: Pick<PeerStatus, 'trust'>): void {
  const [forked] = trust.forks
  if (forked === undefined) return
  const { error, next } = forkWords(forked)
  throw new InstarError('ProposalConflict', `${error}. ${next}`, { detail: { forked } })
}

/** Whether an error reports a fork. Another attempt cannot help then. */
export function isFork(thrown: unknown): boolean {
  return thrown instanceof InstarError && 'forked' in thrown.detail
}

// Decides when `instar release` stops following a roll-out and reports a blocker (promises B and C in docs/internals/rules.md). The
// remedies come from the advice table of the core.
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

/** The reason why a roll-out cannot finish until a person acts. `error` is a sentence without a full stop, and `next` describes the remedy. */
export interface Obstacle {
  readonly peer?: string
  /** Set if a version has failed or is inconclusive at `peer`. */
  readonly trouble?: Problem
  readonly error: string
  readonly next: string
  readonly remedies?: readonly Remedy[]
  /**
   * The grace period, as a multiple of `--timeout`. The command reports the blocker only after this time, because the blocker may clear by
   * itself.
   */
  readonly patience: number
  /** Set if the blocker affects only this peer. The command then keeps following the other peers before it reports the blocker. */
  readonly isLocal?: boolean
}

/** Returns the live peers that should get a version but have not committed it, or at which it has failed after the commit. */
export function pendingPeersOf(log: VersionLog, status: PeerStatus, version: number): readonly PeerProgress[] {
  return peersGetting(log, status, version).filter(
    each => each.floor < version || failureAt(each, version) !== undefined
  )
}

/** Returns the peers that can delay an update of Instar. A silent peer counts if the update has failed there, or is restarting that peer. */
function updatingPeersOf(status: PeerStatus, version: number): readonly PeerProgress[] {
  return (
    allMembersOf(status)
      // Ignore committed versions. A peer announces them only to report a problem of the service, which does not concern the update.
      .map(at => ({ ...at, versions: at.versions.filter(each => each.phase !== 'committed') }))
      .filter(at => at.reachable || isInstalling(at, version) || failureAt(at, version) !== undefined)
  )
}

function isInstalling({ versions }: PeerProgress, version: number): boolean {
  return versions.some(each => each.version === version && occupiesLimit(each.phase))
}

/**
 * The grace period for a waiting peer, as a multiple of `--timeout`. With the default timeout, it is long enough for the next wave to start
 * without a blocked peer.
 */
const longPatience = 3

/** Returns the blocker that keeps the last version of the log from reaching all live peers. Returns undefined if no person needs to act. */
export function obstacleOf(log: VersionLog, status: PeerStatus): Obstacle | undefined {
  const version = log.length
  const isUpdate = updateAt(log, version) !== undefined
  const behind = isUpdate ? updatingPeersOf(status, version) : pendingPeersOf(log, status, version)
  // Ignore peers that wait for their operator's approval, which may take weeks.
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

/** Checks the versions that a peer must still commit, in order, and returns the first blocker. */
function obstacleAt(log: VersionLog, status: PeerStatus, at: PeerProgress): Obstacle | undefined {
  const { floor, running, versions } = at
  // Only a repair can end the trial of the running version. If the peer has changed its channel, the next version on its path may not be a repair.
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
    // Allow a grace period if the peer can skip this version. It announces the skip only after it has received the later version.
    const found = {
      ...toObstacle(log, at, problem, halt),
      ...(skips && version < log.length && !isWait(problem.code) && { patience: 1 })
    }
    // A peer that waits because of migration steps needs a new release, so report that blocker without a grace period.
    if (isWait(problem.code)) return problem.code === 'steps' && !skips ? { ...found, patience: 0 } : found
    // By default, a release does not supersede a resumed version, or a version that the author's peer is already past. In those cases, add
    // advice on how to skip the version.
    if (version === log.length && (halt !== undefined || there?.isExcused !== true)) return found
    return { ...found, ...adviceOnSkip(problem, settingAt(log, at), skips), isLocal: true }
  }
  return undefined
}

function settingAt(log: VersionLog, { running }: PeerProgress) {
  const { descriptor } = entryOf(log, log.length)
  return { log, running, channel: descriptor.channels && channelsOf(descriptor).join() }
}

/**
 * Converts a peer's problem to a blocker with a remedy.
 * @param error the message for a problem that the peer does not announce itself, such as a halt
 */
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
  // An inconclusive trial can still pass, for example once its caches are warm. A version that a replay has caught continues once the
  // authors' resume reaches the peer.
  if (isInconclusiveCode(code)) return code === 'inconclusiveTrial' || (code === 'caught' && isExcused)
  // If the old version does not start either, the peer keeps retrying, because the cause may be temporary, such as a server that is down.
  return (code === 'failed' && hasFailed && running < version) || versions.some(each => each.phase === 'rollingBack')
}

/** Like {@link obstacleAt}, but for an update of Instar, which does not wait for earlier versions. */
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

/**
 * Returns the blocker for a peer that is left behind, because `version` has no upgrade from the version that the peer runs. Returns
 * undefined while the peer waits for its operator's approval.
 */
function leftBehind(log: VersionLog, at: PeerProgress, version: number): Obstacle | undefined {
  const isRevert = entryOf(log, version).descriptor.reverts === 'snapshot'
  const back = at.versions.find(each => each.phase === 'rollingBack')
  const there = back ?? at.versions.find(each => isRevert && each.version === version)
  const code = isRevert && version === log.length ? 'notReverted' : 'noUpgrade'
  // Waiting for an operator's approval is not a blocker. It may take any time, as with a manual schedule.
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
 * Throws if any version is forked. A fork also blocks all later versions, so no peer would install a new release (R20).
 * @throws InstarError ProposalConflict, which {@link isFork} recognises
 */
export function assertNotForked({ trust }: Pick<PeerStatus, 'trust'>): void {
  const [forked] = trust.forks
  if (forked === undefined) return
  const { error, next } = forkWords(forked)
  throw new InstarError('ProposalConflict', `${error}. ${next}`, { detail: { forked } })
}

/** Whether an error reports a forked version. Retrying does not help after such an error. */
export function isFork(thrown: unknown): boolean {
  return thrown instanceof InstarError && 'forked' in thrown.detail
}

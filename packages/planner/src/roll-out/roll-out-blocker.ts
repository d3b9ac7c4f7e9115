// Decides when `instar release` stops following a roll-out and reports a blocker (promises B and C in docs/internals/rules.md). The
// suggested remedies come from `buildProblemAdvice` in `@instar/core`.
import {
  buildAdviceToSkipVersion,
  buildProblemAdvice,
  describeRemoteProblem,
  isInconclusiveCode,
  isWaitCode,
  type Problem,
  type Remedy
} from '@instar/core'
import {
  channelOf,
  channelsOf,
  findInstarUpdate,
  findSupersedingVersion,
  InstarError,
  instarUpdateDowntimeMsMax,
  isSwitchingOrOnTrial,
  listChannelUpgradePath,
  shortenPeerId,
  takesPartInRollOut,
  versionEntryOf,
  type VersionLog
} from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import {
  describeVersionFailureAtPeer,
  describeVersionHalt,
  isAwaitingOperatorApproval,
  isPeerRollingBack,
  lacksUpgradeFromPeerVersion,
  listAllMembers,
  listLiveRollOutParticipants,
  listVersionProblemsAtPeer,
  type PeerProgress
} from './roll-out.js'
import { canPeerSkipVersion } from './predictions.js'

/** The reason why a roll-out cannot finish until a person acts. `error` is a sentence without a full stop, and `next` describes the remedy. */
export interface RollOutBlocker {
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
  /**
   * Set if the blocker affects only the one peer that it names. The command then keeps following the roll-out at the other peers before it
   * reports the blocker.
   */
  readonly isLocal?: boolean
}

/**
 * Returns the live peers at which the roll-out of a version is unfinished. Either the peer has not committed the version yet, or the
 * version has failed there after the commit.
 */
export function listPendingPeers(log: VersionLog, status: PeerStatus, version: number): readonly PeerProgress[] {
  return listLiveRollOutParticipants(log, status, version).filter(
    each => each.floor < version || describeVersionFailureAtPeer(each, version) !== undefined
  )
}

/**
 * Returns the members that can delay an update of Instar. These are all reachable members. An unreachable member is included if the update
 * has failed there, or if the member is restarting for the update.
 */
function listUpdatingPeers(status: PeerStatus, version: number): readonly PeerProgress[] {
  return listAllMembers(status)
    // Ignore the entries for committed versions. A peer announces such an entry only to report a problem of the service, and problems of
    // the service do not affect an update of Instar.
    .map(member => ({ ...member, versions: member.versions.filter(each => each.phase !== 'committed') }))
    .filter(
      member =>
        member.reachable || isInstalling(member, version) || describeVersionFailureAtPeer(member, version) !== undefined
    )
}

function isInstalling({ versions }: PeerProgress, version: number): boolean {
  return versions.some(each => each.version === version && isSwitchingOrOnTrial(each.phase))
}

/**
 * How long the command waits before it reports that a waiting peer blocks the roll-out, as a multiple of `--timeout`. With the default
 * timeout, this leaves the next wave enough time to start without the blocked peer.
 */
const longTimeoutFactor = 3

/** Returns the blocker that keeps the last version of the log from reaching all live peers. Returns undefined if no person needs to act. */
export function findRollOutBlocker(log: VersionLog, status: PeerStatus): RollOutBlocker | undefined {
  const version = log.length
  const isUpdate = findInstarUpdate(log, version) !== undefined
  const behind = isUpdate ? listUpdatingPeers(status, version) : listPendingPeers(log, status, version)
  // Ignore peers that wait for their operator's approval, which may take weeks.
  const pending = behind.filter(each => !isAwaitingOperatorApproval(log, each, version))
  if (pending.length === 0) return undefined
  const fork = status.trust.forks.find(each => each <= version)
  if (fork !== undefined) return { ...describeFork(fork), patience: 0 }
  const isSuperseded = (member: PeerProgress) =>
    member.versions.some(each => each.version === version && each.phase === 'superseded')
  if (status.newest > version && pending.some(isSuperseded))
    return { error: `A later version supersedes version ${version}`, next: 'See instar status newest.', patience: 0 }
  const found = pending.map(member =>
    isUpdate ? findPeerUpdateBlocker(log, member) : findPeerBlocker(log, status, member)
  )
  const blockers = found.filter(each => each !== undefined).sort((a, b) => a.patience - b.patience)
  const others = pending.filter((_, i) => found[i] === undefined)
  const [first] = blockers
  const stopsAll = blockers.find(each => each.isLocal !== true)
  if (stopsAll !== undefined || first === undefined || others.some(member => isMakingProgress(status, member)))
    return stopsAll
  return others.length === 0 ? first : { ...first, patience: longTimeoutFactor }
}

/**
 * Whether a peer is in a phase of an upgrade that will end without anyone's help. A trial does not qualify if it is halted, has failed, is
 * inconclusive or needs a person, because such a trial may never end.
 */
function isMakingProgress(status: PeerStatus, { versions }: PeerProgress): boolean {
  return versions
    .filter(({ version, phase }) => phase !== 'trial' || describeVersionHalt(status, version) === undefined)
    .filter(
      ({ hasFailed, doubt, needs, code }) => (hasFailed ?? doubt ?? needs) === undefined && code !== 'rollbackFailed'
    )
    .some(({ phase }) => isSwitchingOrOnTrial(phase) || phase === 'introducing' || phase === 'probation')
}

/** Checks the versions that a peer must still commit, in order, and returns the first blocker. */
function findPeerBlocker(log: VersionLog, status: PeerStatus, member: PeerProgress): RollOutBlocker | undefined {
  const { floor, running, versions } = member
  // A peer that is stuck in a trial needs a version that supersedes the running one. Check whether the next version on the peer's upgrade
  // path does so. It may not, if the peer has changed its channel.
  const [next] = listChannelUpgradePath(log, channelOf(member), running)
  const isUnrepaired = next !== undefined && !versionEntryOf(log, next).descriptor.supersedes.includes(running)
  for (const { version } of log.slice(Math.min(floor, log.length - 1))) {
    const isOnPath =
      (version === running && isUnrepaired) ||
      (findSupersedingVersion(log, version, channelOf(member)) === undefined &&
        takesPartInRollOut(log, member, version))
    if (!isOnPath || findInstarUpdate(log, version) !== undefined) continue
    const halt = describeVersionHalt(status, version)
    const progress = versions.find(each => each.version === version)
    if (halt === undefined && progress?.code === 'skipped') continue
    const [problem] =
      halt === undefined ? listVersionProblemsAtPeer(member, version) : [{ code: 'halted', version } as const]
    if (problem === undefined || isWaitCode(problem.code)) {
      if (lacksUpgradeFromPeerVersion(log, member, version))
        return isPeerRollingBack(member) ? undefined : findLeftBehindBlocker(log, member, version)
      if (problem === undefined) continue
    }
    const skips = canPeerSkipVersion(log, status, member, version)
    // If the peer can skip this version, wait before reporting a blocker. The peer may not have received the later version yet, and it
    // announces the skip only after that.
    const found = {
      ...toBlocker(log, member, problem, halt),
      ...(skips && version < log.length && !isWaitCode(problem.code) && { patience: 1 })
    }
    // Report the blocker immediately if the peer waits because of migration steps and cannot skip the version. Waiting longer is pointless,
    // because only a new release can help.
    if (isWaitCode(problem.code)) return problem.code === 'steps' && !skips ? { ...found, patience: 0 } : found
    // Add advice on how to skip the version if the next release would not supersede it by default. That is the case if the authors have
    // resumed the version, or if the author's own peer has already upgraded beyond it.
    if (version === log.length && (halt !== undefined || progress?.isExcused !== true)) return found
    return { ...found, ...buildAdviceToSkipVersion(problem, toAdviceContext(log, member), skips), isLocal: true }
  }
  return undefined
}

function toAdviceContext(log: VersionLog, { running }: PeerProgress) {
  const { descriptor } = versionEntryOf(log, log.length)
  return { log, running, channel: descriptor.channels && channelsOf(descriptor).join() }
}

/**
 * Converts a peer's problem to a blocker with a remedy.
 * @param error the message for a problem that the peer does not announce itself, such as a halt
 */
function toBlocker(log: VersionLog, member: PeerProgress, problem: Problem, error?: string): RollOutBlocker {
  const { next, remedies } = buildProblemAdvice(problem, toAdviceContext(log, member))
  const found = { peer: member.peer, error: error ?? describeRemoteProblem(problem, member.peer), next, remedies }
  // Use the short grace period if the peer has lost its code, because the peer announces that problem only after two downloads have already failed.
  const patience = problem.code === 'lostCode' ? 1 : longTimeoutFactor
  if (isWaitCode(problem.code))
    return { ...found, next: `${next} The roll-out then continues.`, patience, isLocal: true }
  return {
    ...found,
    ...(error === undefined && { trouble: problem }),
    patience: Number(mayResolveSoon(member, problem))
  }
}

function mayResolveSoon({ versions, running }: PeerProgress, { code, version }: Problem): boolean {
  const { hasFailed = false, isExcused = false } = versions.find(each => each.version === version) ?? {}
  // Two kinds of inconclusive results can clear by themselves. A trial can still pass, for example once the program's caches are warm. And
  // a version that failed the replay of recent requests (`caught`) continues once the authors' `instar resume` reaches the peer.
  if (isInconclusiveCode(code)) return code === 'inconclusiveTrial' || (code === 'caught' && isExcused)
  // A failure may still clear if the peer keeps trying to start the new version. The peer does that if the old version fails to start too,
  // because the cause may then be temporary, such as a server that is down.
  return (code === 'failed' && hasFailed && running < version) || versions.some(each => each.phase === 'rollingBack')
}

/** Like {@link findPeerBlocker}, but for an update of Instar, which does not wait for earlier versions. */
function findPeerUpdateBlocker(log: VersionLog, member: PeerProgress): RollOutBlocker | undefined {
  const [problem] = listVersionProblemsAtPeer(member, log.length)
  const found =
    member.reachable || problem?.code === 'failed'
      ? problem && toBlocker(log, member, problem)
      : findSilentPeerBlocker(member)
  return found && { ...found, next: `${found.next} Releases of the service do not wait for it.` }
}

function findSilentPeerBlocker({ peer, lastHeardMs = 0 }: PeerProgress): RollOutBlocker | undefined {
  if (lastHeardMs < instarUpdateDowntimeMsMax) return undefined
  const error = `Peer ${shortenPeerId(peer)} has gone silent during the update, and has not come back`
  return { peer, error, next: 'Start the peer again, or read its log.', patience: 0, isLocal: true }
}

/**
 * Returns the blocker for a peer that cannot install `version`, because there is no upgrade from the version that the peer runs. Returns
 * undefined while the peer waits for its operator's approval.
 */
function findLeftBehindBlocker(log: VersionLog, member: PeerProgress, version: number): RollOutBlocker | undefined {
  const isRevert = versionEntryOf(log, version).descriptor.reverts === 'snapshot'
  const back = member.versions.find(each => each.phase === 'rollingBack')
  const progress = back ?? member.versions.find(each => isRevert && each.version === version)
  const code = isRevert && version === log.length ? 'notReverted' : 'noUpgrade'
  // Waiting for an operator's approval is not a blocker. It may take any time, as with a manual schedule.
  if (code === 'notReverted' && progress?.code === 'approval') return undefined
  const reason = progress?.reason ?? (isRevert ? 'it has not responded' : `version ${version} has no upgrade from it`)
  const error = `Peer ${shortenPeerId(member.peer)} stays at version ${member.running}: ${reason}`
  return { ...toBlocker(log, member, { code, version }, error), patience: 1, isLocal: true }
}

/** Describes a fork in a sentence without a full stop, and names the remedy. */
function describeFork(version: number): { readonly error: string; readonly next: string } {
  return {
    error: `Version ${version} is forked: authors have published two different releases with that number`,
    next: `No peer upgrades to it or to a later version until the holders of the root keys choose one. Compare the two with instar network show, and then run instar network resolve ${version} <hash>.`
  }
}

/**
 * Throws if any version is forked. A fork also blocks all later versions, so no peer would install a new release (R20).
 * @throws InstarError ProposalConflict, which {@link isForkError} recognises
 */
export function assertNotForked({ trust }: Pick<PeerStatus, 'trust'>): void {
  const [forked] = trust.forks
  if (forked === undefined) return
  const { error, next } = describeFork(forked)
  throw new InstarError('ProposalConflict', `${error}. ${next}`, { detail: { forked } })
}

/** Whether an error reports a forked version. Retrying does not help after such an error. */
export function isForkError(thrown: unknown): boolean {
  return thrown instanceof InstarError && 'forked' in thrown.detail
}

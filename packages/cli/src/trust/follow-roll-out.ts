import { setTimeout } from 'node:timers/promises'
import { describeRemoteProblem } from '@instar/core'
import {
  cannotReachVersionInChannel,
  channelOf,
  findInstarUpdate,
  formatCount,
  formatShortPeerIds,
  InstarError,
  shortenPeerId,
  stripFullStop,
  takesPartInRollOut,
  versionEntryOf,
  type VersionLog
} from '@instar/formats'
import type { PeerStatus, RollOut, WhyReport } from '@instar/node/control'
import {
  findRollOutBlocker,
  isAwaitingOperatorApproval,
  listAllMembers,
  listLiveRollOutParticipants,
  listPendingPeers,
  listServiceMembers,
  type PeerProgress,
  type RollOutBlocker
} from '@instar/planner'
import { retryAcrossPeerRestarts, withControlClient } from '../control/connect.js'
import { CheckFailedError, MembersLeftBehindError, UndeclaredLossesError } from '../exit-code.js'
import type { Io } from '../io.js'
import type { PeerCommandOptions } from '../options/global.js'
import { summariseRehearsalCoverage } from '../output/coverage-text.js'
import { listNamesToDeclare } from '../output/loss-declaration.js'
import { RollOutProgressPrinter } from '../output/roll-out-progress.js'
import { formatVersionDiagnostics } from '../output/why-text.js'
import { createRollOutPoller } from './roll-out-poller.js'

/** The options of a command that follows a roll-out. */
export interface FollowOptions extends PeerCommandOptions {
  /** Set if the command takes `--drops`. */
  readonly canDeclareLosses?: true
}

/** Waits before the next poll of the peer's status. The delay grows with the number of peers. */
export function waitBeforeNextStatusPoll(status: PeerStatus): Promise<void> {
  return setTimeout(300 + status.peers.length)
}

/**
 * Prints the roll-out progress of the newest version in `log`. Returns once every live peer has either committed that version or is waiting
 * for its operator's consent.
 * @throws CheckFailedError if the roll-out cannot finish. The error names the peer, its problem and the command to run next
 * @throws MembersLeftBehindError if it has finished without a live member that has no upgrade path
 */
export async function followRollOut(log: VersionLog, options: FollowOptions, io: Io): Promise<void> {
  io.line('Following the roll-out. It continues if you press Ctrl-C.')
  const page = io.isJson ? undefined : await io.openPage?.()
  const { classes, instar } = versionEntryOf(log, log.length).descriptor
  const progress = new RollOutProgressPrinter(instar ? [{ ...instar, probationMs: 0 }] : classes, io, page)
  await pollUntilRollOutEnds(log, progress, options, io).finally(() => progress.close())
}

async function pollUntilRollOutEnds(
  log: VersionLog,
  progress: RollOutProgressPrinter,
  options: FollowOptions,
  io: Io
): Promise<void> {
  const version = log.length
  const isUpdate = findInstarUpdate(log, version) !== undefined
  const watch = createRollOutPoller(version)
  let isBlocked = false
  const poll = () => withControlClient(options, io, client => watch(client, isBlocked))
  for (let unblockedAtMs = io.now(); ;) {
    const { rollOut, status, hasLists } = await (isUpdate ? retryAcrossPeerRestarts(poll, io) : poll())
    if (!hasLists) {
      progress.showCounts(rollOut, io.now())
      unblockedAtMs = io.now()
      await waitBeforeNextStatusPoll(status)
      continue
    }
    const asking = listAllMembers(status).flatMap(each =>
      each.reachable && takesPartInRollOut(log, each, version) && isAwaitingOperatorApproval(log, each, version)
        ? each.peer
        : []
    )
    const tally = isUpdate ? tallyUpdateRollOut(rollOut, asking) : tallyServiceRollOut(log, rollOut, status, asking)
    const counts = { version, committed: tally.committed, peers: tally.peers }
    progress.show(tally.shown, listLiveRollOutParticipants(log, status, version), io.now())
    const blocker = findRollOutBlocker(log, status) ?? tally.stop
    isBlocked = blocker !== undefined
    if (blocker === undefined) unblockedAtMs = io.now()
    else if (io.now() - unblockedAtMs >= blocker.patience * options.timeout) {
      const why = blocker.trouble && (await fetchPeerExplanation(blocker.peer, options, io))
      const { peer, error, next } = addFullErrorToBlocker(blocker, why)
      const words = `${counts.committed} of ${counts.peers} peers have committed version ${version}.`
      const drops = listNamesToDeclare(why?.losses?.filter(each => each.version === version) ?? [])
      progress.close()
      io.result({ ...counts, done: false, peer, error, next, ...(drops.length > 0 && { drops }) }, () => [
        words,
        ...(why === undefined ? [] : formatVersionDiagnostics(why, blocker.trouble?.version, io.now()))
      ])
      const message = `${error}. ${next}`
      throw drops.length > 0 && options.canDeclareLosses
        ? new UndeclaredLossesError(message, drops)
        : new CheckFailedError(message)
    }
    // A member always lists itself as reachable. So no member is reachable only if the command uses a temporary peer, which is not a member.
    if (!listAllMembers(status).some(each => each.reachable))
      throw new InstarError('Unreachable', `No member responds any more: see instar status ${version} at one of them.`)
    if (tally.end !== undefined && blocker === undefined) {
      const { words, notes = [], error, ...details } = tally.end
      const peers = listLiveRollOutParticipants(log, status, version)
      const [differences, coverage] = await Promise.all([
        describeReplayDifferences(peers, version, options, io),
        fetchCoverageSummary(log, peers, options, io)
      ])
      progress.close()
      const consentNote = `It waits for approval at ${formatShortPeerIds(asking)}. The operator of each such peer must run instar peer approve; see instar status ${version}.`
      const remarks = { ...(asking.length > 0 && { asking }), ...(differences.length > 0 && { differences }) }
      io.result({ ...counts, done: true, ...details, ...remarks, ...(coverage.length > 0 && { coverage }) }, () => [
        io.style('green', words),
        notes.map(each => io.style('yellow', each)),
        coverage.map(({ result, text }) => (result === 'tested' ? text : io.style('yellow', text))),
        differences.map(each => io.style('yellow', each)),
        asking.length === 0 ? [] : io.style('yellow', consentNote)
      ])
      if (error !== undefined) throw new MembersLeftBehindError(error)
      return
    }
    await waitBeforeNextStatusPoll(status)
  }
}

/** The progress of a roll-out, counted over the peers that take part in it. */
export interface RollOutTally {
  readonly shown: RollOut
  readonly committed: number
  readonly peers: number
  /** Set if the roll-out is stopped for all peers. Describes the cause and the next step. */
  readonly stop?: RollOutBlocker
  /** The final summary. It is set once no participating peer is left to wait for. */
  readonly end?: {
    readonly words: string
    readonly silent?: number
    readonly untested?: number
    /** The members of the release's channels, live or silent, that have no upgrade path to it. */
    readonly leftBehind?: readonly string[]
    /** Sentences that name those members, with the remedy. */
    readonly notes?: readonly string[]
    /** Set if one of those members is live. */
    readonly error?: string
  }
}

/** Counts the peers of a release of the service, and words the ending once no peer is pending. */
export function tallyServiceRollOut(
  log: VersionLog,
  rollOut: RollOut,
  status: PeerStatus,
  asking: readonly string[]
): RollOutTally {
  const { version } = rollOut
  const live = listLiveRollOutParticipants(log, status, version)
  // These members count, but are in no wave. They must not block a fix for all others, so the command does not wait for them.
  const left = listServiceMembers(status).filter(each => cannotReachVersionInChannel(log, each, version))
  const leftIds = new Set(left.map(each => each.peer))
  const shown =
    left.length === 0 ? rollOut : { ...rollOut, peers: rollOut.peers.filter(each => !leftIds.has(each.peer)) }
  const liveLeft = left.filter(each => each.reachable).map(each => each.peer)
  const peers = live.length + liveLeft.length
  const pending = listPendingPeers(log, status, version)
  const committed = live.length - pending.length
  const askers = new Set(asking)
  if (pending.some(each => !askers.has(each.peer))) return { shown, committed, peers }
  const silent = listServiceMembers(status).filter(
    each => !each.reachable && each.floor < version && takesPartInRollOut(log, each, version)
  ).length
  const untested = live.filter(each => each.untested === version).length
  const later = silent === 0 ? '' : ` ${formatCount(silent, 'silent peer')} will get it later.`
  const of = shown.channels === undefined ? '' : ` in ${shown.channels.join(' and ')}`
  const where =
    peers === 0
      ? 'is published, but no member with a service is live'
      : `is committed at ${committed} of ${peers} live peers`
  const words = `Version ${version} ${where}${of}.${later}${describeUntestedPeers(untested, committed)}`
  const missed = left.length > 0 && { leftBehind: [...leftIds], notes: describeLeftBehind(left, version) }
  const failed = liveLeft.length > 0 && {
    error: `${formatShortPeerIds(liveLeft)} cannot install version ${version}: release again with --reads or --from.`
  }
  return { shown, committed, peers, end: { words, silent, untested, ...missed, ...failed } }
}

/** Names the members that a version does not reach, with one remedy for each channel and running version. */
function describeLeftBehind(members: readonly PeerProgress[], version: number): string[] {
  const places = Map.groupBy(members, each => `${channelOf(each)} ${each.running}`)
  return [...places.values()].flatMap(same =>
    same.slice(0, 1).map(first => {
      const [names, { running }] = [formatShortPeerIds(same.map(each => each.peer)), first]
      return `Version ${version} does not reach ${names}, because it has no upgrade path from version ${running}, which runs there. If your code reads the data of version ${running}, release again with --channel ${channelOf(first)} --reads ${running}. Otherwise use --from ${running}=<module> instead of --reads.`
    })
  )
}

/** Counts the progress of an update of Instar itself. A peer that has not opted in to updates has the state `stopped`, and is left out. */
function tallyUpdateRollOut(rollOut: RollOut, asking: readonly string[]): RollOutTally {
  const { version, outcome, summary, states } = rollOut
  const peers = rollOut.peers.filter(each => each.state !== 'stopped')
  const tally = { shown: { ...rollOut, peers }, committed: states.committed, peers: peers.length }
  const see = `see instar status ${version}.`
  if (outcome === 'stopped')
    return { ...tally, stop: { error: stripFullStop(summary), next: `For the next step, ${see}`, patience: 0 } }
  const others = states.committed < rollOut.peers.length ? ` For the others, ${see}` : ''
  const askers = new Set(asking)
  const isLeft = ({ peer, state, reachable }: RollOut['peers'][number]): boolean =>
    state !== 'committed' && !askers.has(peer) && (reachable || state !== 'waiting')
  return outcome === 'complete' || (asking.length > 0 && !peers.some(isLeft))
    ? { ...tally, end: { words: summary + others } }
    : tally
}

function describeUntestedPeers(untested: number, peers: number): string {
  if (untested === 0) return ''
  const [where, who] = untested < peers ? [`At ${untested} of them, no`, 'those peers'] : ['No', 'the peers']
  return ` ${where} call has tested it yet, or too few for a verdict, so ${who} keep monitoring its health.`
}

/**
 * Summarises which tests the newest version in `log` went through. Includes only the peers whose class that version upgrades, and that have
 * committed the version.
 */
function fetchCoverageSummary(log: VersionLog, peers: readonly PeerProgress[], options: PeerCommandOptions, io: Io) {
  const version = log.length
  const changed = versionEntryOf(log, version).descriptor.classes.flatMap(each =>
    each.oldClass === undefined ? [] : each.newClass
  )
  const upgraded = peers.filter(each => each.floor >= version && changed.includes(each.class))
  return summariseRehearsalCoverage(
    upgraded,
    version,
    async peer => (await fetchPeerExplanation(peer, options, io))?.coverage
  )
}

const differingPeersMax = 5

/**
 * Returns a sentence for each distinct difference that peers found when they replayed requests against the new version. If the reporting
 * peer shares its error output with other peers, the sentence also names the affected routes.
 */
async function describeReplayDifferences(
  peers: readonly PeerProgress[],
  version: number,
  options: PeerCommandOptions,
  io: Io
) {
  const found = peers.flatMap(({ peer, differences }) =>
    differences?.version === version ? { peer, ...differences } : []
  )
  const distinct = [...Map.groupBy(found, each => each.text).values()].flatMap(same => same.slice(0, 1))
  return Promise.all(
    distinct.slice(0, differingPeersMax).map(async ({ peer, text }) => {
      const why = await fetchPeerExplanation(peer, options, io)
      return `It responds differently at peer ${shortenPeerId(peer)}: ${stripFullStop(why?.differences ?? text)}.`
    })
  )
}

/**
 * Fetches a peer's explanation of its status, as `instar why` shows it. The result includes the peer's error output if the peer shares it.
 * Returns undefined if the request fails.
 */
function fetchPeerExplanation(
  peer: string | undefined,
  options: PeerCommandOptions,
  io: Io
): Promise<WhyReport | undefined> {
  // The result of the roll-out must be reported even if this request fails.
  return withControlClient(options, io, client => client.why(peer)).catch(() => undefined)
}

/**
 * Adds a failed peer's full error message to the description of what blocks the roll-out. Announcements carry only the kind of a failure.
 * If the peer does not share its error output, adds a hint on where to read the error instead.
 */
function addFullErrorToBlocker(blocker: RollOutBlocker, why: WhyReport | undefined): RollOutBlocker {
  const { trouble, peer = '', next } = blocker
  if (trouble === undefined || why?.self === true) return blocker
  const whole = why?.sharesOutput === true ? why.versions.find(each => each.version === trouble.version) : undefined
  if (whole !== undefined)
    return { ...blocker, error: describeRemoteProblem({ ...trouble, cause: whole.summary }, peer) }
  const where = why?.noOutput?.replaceAll('`', '') ?? 'For the full error, run instar why at that peer.'
  return { ...blocker, next: `${where} ${next}` }
}

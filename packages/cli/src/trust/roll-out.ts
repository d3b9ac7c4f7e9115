import { setTimeout } from 'node:timers/promises'
import {
  bundlesOfUpgrade,
  entryOf,
  findLineage,
  InstarError,
  isRevertibleToSnapshot,
  lacksUpgrade,
  reportsFailure,
  supersederOf,
  type Descriptor,
  type VersionLog,
  comparePhases,
  plural,
  shortPeer,
  phaseWords,
  toClause,
  updateAt,
  announcedCodeOf
} from '@instar/core'
import type { NeighbourStatus, PeerStatus } from '@instar/node/control'
import { withPeer, acrossRestarts } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import { CheckFailed } from '../exit-code.js'
import type { Io } from '../io.js'
import type { PeerOptions } from '../options/global.js'
import { RollOutProgress } from '../output/roll-out-progress.js'

// These functions read from a peer's status how far the published versions have come, and what that means for the next version.

/** The progress of one peer, in the form in which peers announce it. */
export type PeerProgress = Pick<
  NeighbourStatus,
  'peer' | 'class' | 'running' | 'floor' | 'served' | 'versions' | 'reachable' | 'untested'
>

/** Returns the local peer and all admitted peers. Announcements of other peers do not count (R21). */
export function admittedPeersOf(status: PeerStatus): readonly PeerProgress[] {
  const running = status.running.version
  const { crashLoop } = status.host
  const versions = status.versions.flatMap(({ version, phase, reason, trial, doubt }): PeerProgress['versions'] => {
    if (trial?.failure !== undefined) return [{ version, phase, reason: trial.failure, hasFailed: true }]
    if (phase !== 'committed') return [{ version, phase, reason, doubt }]
    return version === running && crashLoop !== undefined
      ? [{ version, phase, reason: crashLoop, hasFailed: true }]
      : []
  })
  const bad = status.failsCalls
  if (bad !== undefined && !versions.some(each => each.version === bad.version))
    versions.unshift({ version: bad.version, phase: 'committed', reason: bad.cause, hasFailed: true, failsCalls: true })
  const self = { ...status, running, versions, reachable: true }
  return [...(status.joined ? [self] : []), ...status.peers.filter(each => each.admitted)]
}

/** Like {@link admittedPeersOf}, but without silent peers. */
export function livePeersOf(status: PeerStatus): readonly PeerProgress[] {
  return admittedPeersOf(status).filter(each => each.reachable)
}

/** Describes how a version has failed at a peer, or returns undefined. */
function failureAt({ peer, versions }: PeerProgress, version: number): string | undefined {
  const failed = versions.find(each => each.version === version && reportsFailure(each))
  if (failed === undefined) return undefined
  return `Version ${version} failed at peer ${shortPeer(peer)}: ${toClause(failed.reason ?? phaseWords(failed.phase))}`
}

/** Describes why a version is in doubt at a peer, or returns undefined. */
function doubtAt({ peer, versions }: PeerProgress, version: number): string | undefined {
  const doubt = versions.find(each => each.version === version)?.doubt
  return doubt && `Version ${version} is in doubt at peer ${shortPeer(peer)}: ${toClause(doubt)}`
}

/** Whether a peer is rolling back, and no attempt has failed so far. */
export function isRollingBack({ versions }: PeerProgress): boolean {
  return versions.some(each => each.phase === 'rollingBack' && announcedCodeOf(each) !== 'rollbackFailed')
}

/** Describes the halt of a version, or returns undefined. */
export function haltOf({ trust }: PeerStatus, version: number): string | undefined {
  const halt = trust.halts.find(each => each.version === version)
  return halt && `Version ${version} is halted: ${halt.reason}`
}

/** Returns the newest version, up to this one, that is not an update of Instar. */
export function serviceVersionAt(log: VersionLog, version: number): number {
  return updateAt(log, version) === undefined ? version : serviceVersionAt(log, version - 1)
}

/** A version that is halted, has failed or is in doubt. `cause` is a sentence without a full stop. */
export interface BadVersion {
  readonly version: number
  readonly cause: string
}

/** Returns the bad versions that no version supersedes, lowest first. A version no longer counts once the local peer is past it. */
export function badVersionsOf(log: VersionLog, status: PeerStatus): readonly BadVersion[] {
  // A failure still counts if its peer has gone silent, because the version may be the cause.
  // A bad verdict after the commit makes no release supersede, because any caller can cause it.
  const peers = admittedPeersOf(status).map(peer => ({
    ...peer,
    versions: peer.versions.filter(each => !each.failsCalls)
  }))
  const floor = status.joined ? status.floor : peers.reduce((high, each) => Math.max(high, each.floor), 0)
  return log.slice(Math.max(1, serviceVersionAt(log, floor) - 1)).flatMap(({ version, descriptor }) => {
    if (descriptor.instar !== undefined) return []
    const cause =
      haltOf(status, version) ?? [failureAt, doubtAt].flatMap(at => peers.map(each => at(each, version))).find(Boolean)
    return cause === undefined || supersederOf(log, version) !== undefined ? [] : [{ version, cause }]
  })
}

/** Whether the last version of the log has no upgrade for this peer. */
function isWithoutUpgrade(log: VersionLog, peer: PeerProgress): boolean {
  const lineage = findLineage(log, peer.class, peer.running)
  return lineage !== undefined && lacksUpgrade(log, lineage, peer.running, log.length)
}

/**
 * Checks that nothing known keeps the live peers from installing a new version.
 *
 * @param log all versions, with the new one as the last
 * @throws InstarError BadInput
 */
export function assertNotBlocked(log: VersionLog, status: PeerStatus): void {
  const { version: next, supersedes, reverts } = entryOf(log, log.length).descriptor
  const peers = livePeersOf(status)
  for (const { version, cause } of badVersionsOf(log, status).filter(each => each.version < next)) {
    const behind = peers.filter(each => each.floor < version)
    // The authors may go on without the peers that have failed, once all other peers have committed.
    if (behind.length < peers.length && behind.every(each => failureAt(each, version) ?? doubtAt(each, version)))
      continue
    const goOn = peers.some(each => doubtAt(each, version) === cause) ? 'peer approve' : 'resume'
    throw new InstarError(
      'BadInput',
      `${cause}. Version ${next} would wait behind it: build again with --supersedes ${version}, or first finish the roll-out with instar ${goOn} ${version}.`
    )
  }
  const left = reverts === undefined ? peers.find(each => isWithoutUpgrade(log, each)) : undefined
  if (left === undefined) return
  const before = next - supersedes.length - 1
  throw new InstarError(
    'BadInput',
    `Peer ${shortPeer(left.peer)} runs ${left.class} at version ${left.running}, whose state may have another layout than at version ${before}. Add --from ${left.running}=<module or folder> with code that reads or converts that state. If your code already expects that state, add --from ${before}=<module> instead.`
  )
}

/**
 * Checks that the new version does not follow one whose code is lost, for example because its release from a build server was cancelled.
 *
 * @param log all versions, with the new one as the last
 * @throws InstarError BadInput
 */
export async function assertCodeIsHeld(log: VersionLog, status: PeerStatus, client: ControlClient): Promise<void> {
  const peers = livePeersOf(status)
  for (const { version, descriptor } of log.slice(1, -1)) {
    const hasFetched = ({ floor, versions }: PeerProgress): boolean =>
      floor >= version || versions.some(each => each.version === version && comparePhases(each.phase, 'fetching') > 0)
    if (peers.length === 0 || peers.some(hasFetched) || supersederOf(log, version) !== undefined) continue
    for (const bundle of new Set(descriptor.classes.flatMap(bundlesOfUpgrade))) {
      if ((await client.bundle(bundle)).complete || (await client.copies(bundle)).some(each => each.complete)) continue
      throw new InstarError(
        'BadInput',
        `No connected member has the code of version ${version}, so version ${log.length} would wait behind it: build again with --supersedes ${version}, or first run instar peer add-bundle with that code.`
      )
    }
  }
}

/** Yields the status with all peers, again and again. The pause grows with the number of peers. */
export async function* pollStatus(options: PeerOptions, io: Io): AsyncGenerator<PeerStatus> {
  for (;;) {
    const status = await withPeer(options, io, client => client.wholeStatus())
    yield status
    await setTimeout(300 + status.peers.length)
  }
}

/**
 * Prints the progress of the log's last version until all live peers have committed it.
 *
 * @throws CheckFailed with the peer, its error and the next command, if the roll-out cannot finish
 */
export async function followRollOut(log: VersionLog, options: PeerOptions, io: Io): Promise<void> {
  io.line('Following the roll-out. It continues if you press Ctrl-C.')
  const page = io.isJson ? undefined : await io.openPage?.()
  const { classes, instar } = entryOf(log, log.length).descriptor
  const progress = new RollOutProgress(instar ? [{ ...instar, probationMs: 0 }] : classes, io, page)
  await (instar ? awaitUpdate : awaitEnd)(log, progress, options, io).finally(() => progress.close())
}

/** Follows an update of Instar at the peers that take it. */
async function awaitUpdate(
  { length: version }: VersionLog,
  progress: RollOutProgress,
  options: PeerOptions,
  io: Io
): Promise<void> {
  const look = () => withPeer(options, io, client => Promise.all([client.rollOut(version), client.wholeStatus()]))
  for (;;) {
    const [rollOut, status] = await acrossRestarts(look, io)
    const { outcome, summary, states } = rollOut
    const peers = rollOut.peers.filter(each => each.state !== 'stopped')
    progress.show({ ...rollOut, peers }, livePeersOf(status), io.now())
    const failed = peers.find(each => each.state === 'failed')
    const counts = { version, committed: states.committed, peers: peers.length }
    if (failed !== undefined || outcome === 'stopped') {
      const error = failed
        ? `The update failed at peer ${shortPeer(failed.peer)}: ${toClause(failed.detail ?? '')}`
        : toClause(summary)
      const next = `Release another update, or go on with instar resume ${version}. Releases of the service do not wait for it.`
      progress.close()
      io.result({ ...counts, done: false, peer: failed?.peer, error, next })
      throw new CheckFailed(`${error}. ${next}`)
    }
    if (outcome === 'complete') {
      const others = states.committed < rollOut.peers.length ? ` For the others, see instar status ${version}.` : ''
      progress.close()
      io.result({ ...counts, done: true }, () => io.style('green', summary + others))
      return
    }
    await setTimeout(300 + status.peers.length)
  }
}

async function awaitEnd(log: VersionLog, progress: RollOutProgress, options: PeerOptions, io: Io): Promise<void> {
  const version = log.length
  let unhinderedAtMs = io.now()
  for await (const status of pollStatus(options, io)) {
    progress.show(await withPeer(options, io, client => client.rollOut(version)), livePeersOf(status), io.now())
    const peers = livePeersOf(status)
    const pending = pendingPeersOf(status, version)
    const counts = { version, committed: peers.length - pending.length, peers: peers.length }
    const obstacle = obstacleOf(log, status)
    if (obstacle === undefined) unhinderedAtMs = io.now()
    else if (obstacle.isSettled || io.now() - unhinderedAtMs > options.timeout) {
      const { peer, error, next } = await withWholeError(obstacle, status, options, io)
      const words = `${counts.committed} of ${peers.length} peers have committed version ${version}.`
      progress.close()
      io.result({ ...counts, done: false, peer, error, next }, () => words)
      throw new CheckFailed(`${error}. ${next}`)
    }
    // Only a visitor can see no live peer at all.
    if (peers.length === 0)
      throw new InstarError('Unreachable', `No member answers any more: see instar status ${version} at one of them.`)
    if (pending.length === 0) {
      const silent = admittedPeersOf(status).filter(each => !each.reachable && each.floor < version).length
      const untested = peers.filter(each => each.untested === version).length
      const later = silent === 0 ? '' : ` ${plural(silent, 'silent peer')} will get it later.`
      const words = `Version ${version} is committed at ${peers.length} of ${peers.length} live peers.${later}${untestedNote(untested, peers.length)}`
      progress.close()
      io.result({ ...counts, done: true, silent, untested }, () => io.style('green', words))
      return
    }
  }
}

/** Returns the live peers that have not committed a version, or at which it has failed since. */
export function pendingPeersOf(status: PeerStatus, version: number): readonly PeerProgress[] {
  return livePeersOf(status).filter(each => each.floor < version || failureAt(each, version) !== undefined)
}

function untestedNote(untested: number, peers: number): string {
  if (untested === 0) return ''
  const [where, who] = untested < peers ? [`At ${untested} of them, no`, 'those peers'] : ['No', 'the peers']
  return ` ${where} call has tested it yet, or too few for a verdict, so ${who} go on judging it.`
}

interface Obstacle {
  readonly peer?: string
  /** The version that has failed or is in doubt at that peer. */
  readonly version?: number
  readonly error: string
  readonly next: string
  /** False while the peer may still change its version. The command then waits up to `--timeout`, so that the next command sees the result. */
  readonly isSettled: boolean
}

/** Another peer announces only the kind of its failure. Puts in the whole error if that peer shares it, or says where to read it. */
async function withWholeError(obstacle: Obstacle, status: PeerStatus, options: PeerOptions, io: Io): Promise<Obstacle> {
  const { peer, version, error, next } = obstacle
  if (version === undefined || peer === status.peer) return obstacle
  // The failure must be reported even if this question fails.
  const why = await withPeer(options, io, client => client.why(peer)).catch(() => undefined)
  const whole = why?.sharesOutput === true ? why.versions.find(each => each.version === version) : undefined
  if (whole !== undefined) return { ...obstacle, error: error.replace(/: .*/s, () => `: ${toClause(whole.summary)}`) }
  const where = 'For the whole error, run instar why at that peer, or start it with --set shareOutput=true.'
  return { ...obstacle, next: `${where} ${next}` }
}

/** Returns what keeps the last version of the log from reaching all live peers, if a person must act. */
export function obstacleOf(log: VersionLog, status: PeerStatus): Obstacle | undefined {
  const version = log.length
  const pending = pendingPeersOf(status, version)
  if (
    pending.some(({ versions }) => versions.some(each => each.version === version && each.phase === 'superseded')) &&
    status.newest > version
  )
    return {
      error: `A later version supersedes version ${version}`,
      next: 'See instar status newest.',
      isSettled: true
    }
  const { descriptor } = entryOf(log, version)
  const next = `Release a fix with instar release${otherWayBack(descriptor)}.`
  const needed = log
    .map(each => each.version)
    .filter(each => supersederOf(log, each) === undefined && !updateAt(log, each))
  for (const at of pending) {
    const { peer, running, floor } = at
    const back = at.versions.find(each => each.phase === 'rollingBack')
    for (const each of needed.filter(above => above > floor || above === version)) {
      const [halt, error, isSettled] = [haltOf(status, each), failureAt(at, each), back === undefined]
      if (halt !== undefined) return { peer, error: halt, next, isSettled }
      if (error !== undefined) return { peer, version: each, error, next, isSettled }
    }
    if (descriptor.reverts === 'snapshot' && isWithoutUpgrade(log, at) && !isRollingBack(at)) {
      const why = back ?? at.versions.find(each => each.version === version) ?? {}
      const { reason = 'it has not answered' }: { reason?: string | undefined } = why
      // An operator may take any time to approve, as with a manual schedule.
      if (announcedCodeOf(why) === 'approval') continue
      return { peer, error: `Peer ${shortPeer(peer)} stays at version ${running}: ${reason}`, next, isSettled: false }
    }
    // A revert's reverse transform can take long, so only a failed attempt counts.
    if (isWithoutUpgrade(log, at) && !isRollingBack(at))
      return {
        peer,
        error: `Peer ${shortPeer(peer)} stays at version ${running}: ${back?.reason ?? `version ${version} has no upgrade from it`}`,
        next: `If its operator's policy does not delay it, write an upgrade from version ${running}, and run instar release <module> --supersedes ${running} --from ${running}=<upgrade>.`,
        isSettled: false
      }
  }
  return pending.flatMap(at => needed.flatMap(each => doubtObstacle(at, each, next) ?? []))[0]
}

function otherWayBack({ reverts, classes }: Descriptor): string {
  if (reverts === undefined) return ', or take the version back with instar revert'
  if (!classes.some(isRevertibleToSnapshot)) return ''
  return `, or try instar revert --on ${reverts === 'snapshot' ? 'current' : 'snapshot'}`
}

function doubtObstacle(at: PeerProgress, version: number, repair: string): Obstacle | undefined {
  const error = doubtAt(at, version)
  if (error === undefined) return undefined
  const approve = `run instar peer approve ${version} there`
  const isTrial = at.running === version
  const next = isTrial
    ? `${repair} If the version is sound, ${approve}.`
    : `Remove the cause and run instar peer rehearse at that peer. If only the isolation is the cause, ${approve}.`
  // A trial can recover soon, for example when its caches are warm.
  return { peer: at.peer, version, error, next, isSettled: !isTrial }
}

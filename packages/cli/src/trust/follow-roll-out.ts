import { setTimeout } from 'node:timers/promises'
import { entryOf, InstarError, type VersionLog, plural, shortPeer, toClause } from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import { withPeer, acrossRestarts } from '../control/connect.js'
import { CheckFailed } from '../exit-code.js'
import type { Io } from '../io.js'
import type { PeerOptions } from '../options/global.js'
import { RollOutProgress } from '../output/roll-out-progress.js'
import { obstacleOf, pendingPeersOf, updateObstacleOf, type Obstacle } from './obstacle.js'
import { admittedPeersOf, livePeersOf } from './roll-out.js'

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
  let unhinderedAtMs = io.now()
  for (;;) {
    const [rollOut, status] = await acrossRestarts(look, io)
    const { outcome, summary, states } = rollOut
    const peers = rollOut.peers.filter(each => each.state !== 'stopped')
    progress.show({ ...rollOut, peers }, livePeersOf(status), io.now())
    const failed = peers.find(each => each.state === 'failed')
    const counts = { version, committed: states.committed, peers: peers.length }
    const obstacle = updateObstacleOf(status, version)
    if (obstacle === undefined) unhinderedAtMs = io.now()
    const lasting = obstacle && io.now() - unhinderedAtMs >= obstacle.patience * options.timeout ? obstacle : undefined
    if (failed !== undefined || outcome === 'stopped' || lasting !== undefined) {
      const error = failed
        ? `The update failed at peer ${shortPeer(failed.peer)}: ${toClause(failed.detail ?? '')}`
        : (lasting?.error ?? toClause(summary))
      const again = `Release another update, or go on with instar resume ${version}.`
      const next = `${failed ? again : (lasting?.next ?? again)} Releases of the service do not wait for it.`
      progress.close()
      io.result({ ...counts, done: false, peer: (failed ?? lasting)?.peer, error, next })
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
    else if (io.now() - unhinderedAtMs >= obstacle.patience * options.timeout) {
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

function untestedNote(untested: number, peers: number): string {
  if (untested === 0) return ''
  const [where, who] = untested < peers ? [`At ${untested} of them, no`, 'those peers'] : ['No', 'the peers']
  return ` ${where} call has tested it yet, or too few for a verdict, so ${who} go on judging it.`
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

import { setTimeout } from 'node:timers/promises'
import { comparePhases, occupiesLimit, supersederOf, type VersionLog } from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import {
  admittedPeersOf,
  failureAt,
  haltOf,
  isRollingBack,
  isWithoutUpgrade,
  livePeersOf,
  type PeerProgress
} from '../authoring/roll-out.js'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import type { PeerOptions } from '../options/common.js'
import { CheckFailed } from '../refused.js'
import { shortPeer } from './peer-name.js'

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
  const version = log.length
  io.line('Following the roll-out. It continues if you press Ctrl-C.')
  let shown = ''
  let unhinderedAtMs = io.now()
  for await (const status of pollStatus(options, io)) {
    const peers = livePeersOf(status)
    const pending = peers.filter(each => each.floor < version || failureAt(each, version) !== undefined)
    const counts = { version, committed: peers.length - pending.length, peers: peers.length }
    const obstacle = obstacleOf(log, status, pending)
    if (obstacle === undefined) unhinderedAtMs = io.now()
    else if (obstacle.isSettled || io.now() - unhinderedAtMs > options.timeout) {
      const { peer, error, next } = obstacle
      const words = `${counts.committed} of ${peers.length} peers have committed version ${version}.`
      io.result({ ...counts, done: false, peer, error, next }, () => words)
      throw new CheckFailed(`${error}. ${next}`)
    }
    if (pending.length === 0) {
      const silent = admittedPeersOf(status).filter(each => !each.reachable && each.floor < version).length
      const later = silent === 0 ? '' : ` ${silent} silent peer(s) will get it when they return.`
      const words = `Version ${version} is committed at ${peers.length} of ${peers.length} live peers.${later}`
      io.result({ ...counts, done: true, silent }, () => io.style('green', words))
      return
    }
    const step = stepOf(pending, version)
    // A reason can contain a countdown or a counter, which is not worth a new line.
    const key = `${counts.committed} ${step?.replace(/[\d.]+/g, '')}`
    if (step === undefined || key === shown) continue
    shown = key
    io.result({ ...counts, step }, () => `  ${counts.committed} of ${peers.length} committed; ${step}`)
  }
}

interface Obstacle {
  readonly peer?: string
  readonly error: string
  readonly next: string
  /** False while the peer may still change its version. The command then waits up to `--timeout`, so that the next command sees the result. */
  readonly isSettled: boolean
}

function obstacleOf(log: VersionLog, status: PeerStatus, pending: readonly PeerProgress[]): Obstacle | undefined {
  const version = log.length
  if (
    pending.some(({ versions }) => versions.some(each => each.version === version && each.phase === 'superseded')) &&
    status.newest > version
  )
    return {
      error: `A later version supersedes version ${version}`,
      next: 'See instar upgrade status.',
      isSettled: true
    }
  const revert = log.at(-1)?.descriptor.reverts ? '' : ', or take the version back with instar revert'
  const next = `Release a fix with instar release${revert}.`
  const needed = log.map(each => each.version).filter(each => supersederOf(log, each) === undefined)
  for (const at of pending) {
    const { peer, running, floor } = at
    const back = at.versions.find(each => each.phase === 'rollingBack')
    for (const each of needed.filter(above => above > floor || above === version)) {
      const error = haltOf(status, each) ?? failureAt(at, each)
      if (error !== undefined) return { peer, error, next, isSettled: back === undefined }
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
  return undefined
}

/** Describes what the most advanced peer is doing. Returns undefined if no peer has anything to report. */
function stepOf(pending: readonly PeerProgress[], version: number): string | undefined {
  const [first] = pending
    .flatMap(({ peer, versions }) => versions.filter(each => each.version === version).map(each => ({ ...each, peer })))
    .filter(({ phase, reason }) => reason !== undefined || occupiesLimit(phase))
    .sort((a, b) => comparePhases(b.phase, a.phase))
  if (first === undefined) return undefined
  // Every switch passes these phases, even if it has no transform.
  const phase = ['draining', 'transforming', 'activating'].includes(first.phase) ? 'switching' : first.phase
  return `${shortPeer(first.peer)} ${phase}${first.reason === undefined ? '' : `: ${first.reason}`}`
}

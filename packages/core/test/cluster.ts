import {
  appendVersion,
  sha256Hex,
  type ClassUpgrade,
  type Descriptor,
  type Program,
  type VersionLog
} from '@instar/formats'
import type { Effect } from '../src/index.js'
import { classUpgrade, descriptor } from '../../formats/test/descriptors.js'
import { Simulation, type SimulatedPeer, type SimulationOptions } from './simulation.js'

/** The fields that make a version a replicated program. */
export function replicatedProgramFields(version: number): Partial<ClassUpgrade> {
  const files = { any: sha256Hex(`files ${version}`) }
  const program: Program = { files, run: ['./serve'], ready: '/', config: [], replicated: true, caughtUpMs: 1000 }
  return { program, state: 'directory', transform: 'none', back: 'exact' }
}

/**
 * Simulated peers that start at version 1. The cluster tracks which peers Instar has taken down. It infers that from their effects,
 * independently of the slots that they claim.
 */
export class Cluster extends Simulation {
  log: VersionLog = []
  /** The peers that are down: their restart has begun, and either the restart or the trial after it has not ended. */
  readonly down = new Set<SimulatedPeer>()
  downMax = 0
  /** Called when a peer is added to `down`. */
  onDown: ((peer: SimulatedPeer) => void) | undefined
  readonly #shape: (version: number) => Partial<ClassUpgrade>

  constructor(options: Partial<SimulationOptions> = {}, shape = replicatedProgramFields) {
    super({ peers: 3, seed: 1, config: () => ({ programs: { platform: 'linux-x64' } }), ...options })
    this.#shape = shape
    for (const peer of this.peers) {
      const act = peer.act.bind(peer)
      peer.act = effect => {
        this.#watch(peer, effect)
        act(effect)
      }
      peer.boot()
    }
    this.release()
    this.run(() => this.peers.every(peer => peer.state.host.status === 'up'))
    this.pass(2000)
  }

  /** Publishes the next version. */
  release(over: Partial<ClassUpgrade> = {}): void {
    const version = this.log.length + 1
    this.publish(descriptor(this.log, { classes: [classUpgrade(version, { ...this.#shape(version), ...over })] }))
  }

  override publish(next: Descriptor): void {
    this.log = appendVersion(this.log, next)
    super.publish(next)
  }

  /** Delivers the signed member list and limit of the group `g` to the peers in `to`. */
  sign(members: readonly SimulatedPeer[], limit: number, to = this.peers): void {
    const groups = [{ group: 'g', members: members.map(each => each.id).sort(), limit }]
    for (const peer of to) {
      peer.disk.groups = groups
      peer.input({ fact: 'groups', groups })
    }
  }

  pass(durationMs: number): void {
    let isOver = false
    this.always(this.peers[0]!, durationMs, () => (isOver = true))
    this.run(() => isOver, durationMs)
  }

  /** Runs until these peers have committed the newest version, and use their newest configuration. */
  finish(peers = this.peers): void {
    const isConfigured = ({ state: { host } }: SimulatedPeer) => host.plan?.configChanges === host.configChanges
    this.run(() => peers.every(peer => peer.isCommittedAt(this.log.length) && isConfigured(peer)))
  }

  running(): number[] {
    return this.peers.map(peer => peer.state.running)
  }

  #watch(peer: SimulatedPeer, effect: Effect): void {
    const { host, versions, running } = peer.state
    const isOnTrial = ['trial', 'rollingBack'].includes(versions.get(running)?.phase ?? '')
    if (effect.effect === 'switchHost' && host.status === 'up') {
      const isRestart =
        effect.plan.object.version !== host.plan?.object.version ||
        effect.plan.configChanges !== host.plan.configChanges
      if (isRestart && !this.down.has(peer)) {
        this.downMax = Math.max(this.downMax, this.down.add(peer).size)
        this.onDown?.(peer)
      } else if (!isRestart && !isOnTrial) this.down.delete(peer)
    } else if (host.status === 'up' && host.switching === undefined && !isOnTrial) this.down.delete(peer)
  }
}

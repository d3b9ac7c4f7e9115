import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/local-network'
import { fixture } from '../fixture.js'
import { spreadTimes, type SpreadSample } from './spread-times.js'
import { writeUpgradeModule } from './upgrade-module.js'
import { watchPhases } from './watch-phases.js'

const benchClass = fixture('bench-class')

export function spreadNetworkName(peers: number): string {
  return `${peers} peers`
}

/** A network of real peers, in which the benchmark publishes one upgrade after the other. */
export class SpreadNetwork {
  readonly #network: LocalNetwork
  readonly #modules: string
  readonly #signal: AbortSignal
  #version = 1

  private constructor(network: LocalNetwork, modules: string, signal: AbortSignal) {
    this.#network = network
    this.#modules = modules
    this.#signal = signal
  }

  /** Starts a network. Its first peer publishes the upgrades. */
  static async start(count: number, signal: AbortSignal): Promise<SpreadNetwork> {
    const modules = await mkdtemp(join(tmpdir(), 'instar-bench-'))
    const network = await createLocalNetwork({ classes: [benchClass] })
    const started = new SpreadNetwork(network, modules, signal)
    try {
      signal.throwIfAborted()
      const [publisher] = await network.startPeers(Array.from({ length: count }, (_, i) => `peer ${i + 1} of ${count}`))
      if (publisher === undefined) throw new Error('the network has no peers')
      await publisher.until(
        'is connected to all others',
        ({ peers }) => peers.filter(each => each.connected).length === count - 1
      )
      return started
    } catch (thrown) {
      await started.stop()
      throw thrown
    }
  }

  get name(): string {
    return spreadNetworkName(this.#network.peers.length)
  }

  /** Publishes an upgrade with a bundle of about this size, and waits until all peers have finished the upgrade. */
  async publish(bundleBytes: number): Promise<SpreadSample> {
    this.#signal.throwIfAborted()
    const { peers } = this.#network
    const publisher = peers[0] as LocalPeer
    const version = ++this.#version
    const module = await writeUpgradeModule(this.#modules, `upgrade-${version}`, bundleBytes)
    const upgrade = { modules: [module], probation: '0s', stable: '0s', retireAfter: '0s' }
    const proposal = await this.#network.buildUpgrade(publisher, upgrade)
    const watches = peers.map(peer => watchPhases(peer, version))
    await Promise.all(watches.map(watch => watch.listening))
    await this.#network.publish(publisher, proposal)
    const [first, ...rest] = await Promise.all(watches.map(watch => watch.done))
    await Promise.all(
      peers.map(peer => peer.until('has retired the old version', ({ served }) => served?.[0] === version))
    )
    return spreadTimes(first ?? new Map(), rest)
  }

  async stop(): Promise<void> {
    await this.#network.stop()
    await rm(this.#modules, { recursive: true, force: true })
  }
}

import { setPriority } from 'node:os'
import { setTimeout as wait } from 'node:timers/promises'
import { omitUndefined, versionPhases, type Phase } from '@instar/formats'
import type { LocalNetwork, LocalPeer } from '@instar/cli/testing'
import type { store } from '../fixtures/store.js'
import { importFromClone, loadInstarBuild, type InstarBuild } from '../other-build.js'
import { PeerUsageProbe } from '../probe/probe.js'
import { readCpuMsWithExitedChildren, readLoopbackBytes, readProcessTreeMemoryMB } from '../processes/usage.js'
import { VerifyingWriteClient } from './verified-writes.js'

/**
 * The unit of each metric of the fleet benchmark. Processor time, traffic and memory are per peer. `cpu` is the sum of `join cpu` and
 * `release cpu`.
 */
export const fleetMetricUnits = {
  known: 's',
  code: 's',
  committed: 's',
  complete: 's',
  cpu: 's',
  'join cpu': 's',
  'release cpu': 's',
  'join sent': 'MB',
  'release sent': 'MB',
  'release gossip': 'MB',
  'gossip writes': 'writes',
  memory: 'MB',
  calls: 'calls',
  lost: 'calls',
  'bad patch': 'peers'
} as const
export type FleetSample = Record<keyof typeof fleetMetricUnits, number>

type PeerUsage = Readonly<Record<'cpuMs' | 'gossipBytes' | 'gossipWrites', number>>

export interface FleetBenchmarkInit {
  /** The folder of another clone, whose build is measured. Undefined for this build. */
  readonly clone: string | undefined
  readonly count: number
  readonly signal: AbortSignal
  readonly progress: (text: string) => void
}

/**
 * The number of peers from which a fleet counts as large. In a large fleet, the benchmark kills peers and uses a canary schedule. A smaller
 * fleet upgrades in the default waves and no peer is killed, so that the duration of its roll-out does not depend on chance.
 */
const largeFleetMin = 10
const startBatchSize = 4
const lowPriority = 10
const finePollMs = 50
const waitTimeoutMs = 600_000

/** Starts real peers, and releases patches while a client calls them and some peers are killed. Then stops all peers. */
export async function measureFleet(init: FleetBenchmarkInit): Promise<FleetSample> {
  const build = await loadInstarBuild(init.clone)
  const network = await build.createLocalNetwork({ classes: [build.fixture('store')] })
  try {
    return await new Fleet({ ...init, build }, network).measure()
  } finally {
    await network.stop()
  }
}

/**
 * The real peers of one benchmark run. It tracks their progress through their log lines, because polling their status would add to their
 * processor time.
 */
class Fleet {
  readonly #init: FleetBenchmarkInit & { readonly build: InstarBuild }
  readonly #network: LocalNetwork
  readonly #first: LocalPeer
  /** The start time of each upgrade phase, keyed by the peer's name and the version. */
  readonly #phaseStartTimes = new Map<string, Map<Phase, number>>()
  readonly #usageOfKilledPeers: PeerUsage[] = []

  constructor(init: FleetBenchmarkInit & { readonly build: InstarBuild }, network: LocalNetwork) {
    this.#init = init
    this.#network = network
    this.#first = network.addPeer('peer 1')
    for (let i = 2; i <= init.count; i++) network.addPeer(`peer ${i}`)
  }

  async measure(): Promise<FleetSample> {
    const { build, count, clone } = this.#init
    const { peers } = this.#network
    const before = await this.#measureUsagePerPeer()
    await this.#join()
    const joined = await this.#measureUsagePerPeer()
    const fixture = await importFromClone<{ store: typeof store }>(build.clone, 'bench/dist/fixtures/store.js')
    const client = await this.#network.client()
    const calls = new VerifyingWriteClient(
      peers.map(({ id }) => client.object(fixture.store, id, { version: 1, deadlineMs: 120_000 }))
    )
    try {
      await this.#releasePatch()
      const completeAtMs = Date.now()
      const released = await this.#measureUsagePerPeer()
      if (released.gossip === joined.gossip) throw new Error('the probe has found no stream of gossipsub')
      const memory = this.#sum(readProcessTreeMemoryMB) / count
      const ranBadPatch = clone === undefined ? await this.#releaseBadPatch() : NaN
      const checked = await calls.stopAndVerify()
      for (const reason of new Set(checked.lost)) console.error(`A call was lost: ${reason}`)
      return {
        known: this.#secondsUntil('known'),
        code: this.#secondsUntil('rehearsing'),
        committed: this.#secondsUntil('committed'),
        complete: (completeAtMs - findPhaseStartMs(this.#phasesOf(this.#first, 2), 'known')) / 1000,
        cpu: released.cpu,
        'join cpu': joined.cpu,
        'release cpu': released.cpu - joined.cpu,
        'join sent': joined.sent - before.sent,
        'release sent': released.sent - joined.sent,
        'release gossip': released.gossip - joined.gossip,
        'gossip writes': released.writes - joined.writes,
        memory,
        calls: checked.calls,
        lost: checked.lost.length,
        'bad patch': ranBadPatch
      }
    } finally {
      calls.stop()
    }
  }

  async #join(): Promise<void> {
    const { count, signal, progress } = this.#init
    const { peers } = this.#network
    await this.#start(this.#first)
    for (let i = 1; i < count; i += startBatchSize) {
      signal.throwIfAborted()
      progress(`${i} peers have started`)
      // Start the next peers only when this batch serves calls. All join through the first peer, and too many at once would overload it.
      const newcomers = peers.slice(i, i + startBatchSize)
      await Promise.all(newcomers.map(peer => this.#start(peer)))
      for (const peer of newcomers)
        await this.#waitUntil(`${peer.name} serves`, async () => (await peer.status()).served !== undefined)
    }
    await this.#waitUntilAllPeers('serve, and know all others', async peer => {
      const { served, peerCounts } = await peer.status()
      return served !== undefined && peerCounts.known === count - 1
    })
  }

  /**
   * Releases a good patch, and waits until all peers have committed it. In a large fleet, it kills and restarts a tenth of the peers during
   * the first half of the roll-out.
   */
  async #releasePatch(): Promise<void> {
    const { peers } = this.#network
    const modules = [this.#init.build.fixture('store-patch')]
    const isLarge = peers.length >= largeFleetMin
    const schedule = isLarge ? 'canary:1%,10%,50%' : 'waves'
    // Turn off the replay. On an overloaded machine, it can wrongly report a good version as slow.
    const health = isLarge ? 'replay:off' : undefined
    peers.slice(1).forEach(lowerPriority)
    await this.#network.upgrade(this.#first, { modules, schedule, stable: '2s', ...omitUndefined({ health }) })
    const hasCommitted = (peer: LocalPeer): boolean => this.#phasesOf(peer, 2).has('committed')
    const killed = isLarge ? peers.slice(-Math.ceil(peers.length / 10)) : []
    for (const [i, peer] of killed.entries()) {
      await this.#waitUntil(`${5 * i + 1} peers have committed`, () => peers.filter(hasCommitted).length > 5 * i)
      this.#usageOfKilledPeers.push(await measureUsage(peer))
      await peer.kill()
      await this.#start(peer)
      lowerPriority(peer)
    }
    await this.#waitUntil('all peers have committed the patch', () => peers.every(hasCommitted), finePollMs)
    const isComplete = async () => (await this.#first.control.rollOut(2)).outcome === 'complete'
    await this.#waitUntil('the first peer knows of all commits', isComplete, finePollMs)
  }

  /** Releases a patch that crashes, with the default schedule. Returns the number of peers that began to run it. */
  async #releaseBadPatch(): Promise<number> {
    const modules = [this.#init.build.fixture('store-bad-patch')]
    await this.#network.upgrade(this.#first, { modules, schedule: 'waves', stable: '1m' })
    await this.#waitUntilAllPeers('have paused or failed', async peer => {
      const progress = (await peer.status()).versions.find(({ version }) => version === 3)
      // On a busy machine, the patch can crash before its trial begins. The phase is then `failed` instead of `rolledBack`.
      return progress?.phase === 'rolledBack' || progress?.phase === 'failed' || /paused/.test(progress?.reason ?? '')
    })
    return this.#network.peers.filter(peer => this.#phasesOf(peer, 3).has('preparing')).length
  }

  /** Starts a peer, and records the phases that it logs. A restarted peer listens at its old address again, as it would on a server. */
  async #start(peer: LocalPeer): Promise<void> {
    await peer.start({
      env: createProbe(peer).env,
      words: peer.addresses.flatMap(address => ['--listen', address.replace(/\/p2p\/.*/, '')]),
      onLine: line => {
        if (!line.includes('"type":"phase"')) return
        const { version, phase, at } = JSON.parse(line) as { version: number; phase: Phase; at: string }
        const began = this.#phasesOf(peer, version)
        if (!began.has(phase)) began.set(phase, Date.parse(at))
      }
    })
  }

  #phasesOf({ name }: LocalPeer, version: number): Map<Phase, number> {
    const key = `${name} ${version}`
    const began = this.#phaseStartTimes.get(key) ?? new Map<Phase, number>()
    this.#phaseStartTimes.set(key, began)
    return began
  }

  #secondsUntil(phase: Phase): number {
    const lastMs = Math.max(...this.#network.peers.map(peer => findPhaseStartMs(this.#phasesOf(peer, 2), phase)))
    return (lastMs - findPhaseStartMs(this.#phasesOf(this.#first, 2), 'known')) / 1000
  }

  async #measureUsagePerPeer(): Promise<Record<'cpu' | 'sent' | 'gossip' | 'writes', number>> {
    const { count } = this.#init
    const running = this.#network.peers.filter(peer => peer.running)
    const all = [...this.#usageOfKilledPeers, ...(await Promise.all(running.map(measureUsage)))]
    const perPeer = (key: keyof PeerUsage): number => all.reduce((sum, each) => sum + each[key], 0) / count
    return {
      cpu: perPeer('cpuMs') / 1000,
      gossip: perPeer('gossipBytes') / 1e6,
      writes: perPeer('gossipWrites'),
      sent: readLoopbackBytes() / 1e6 / count
    }
  }

  #sum(measure: (pid: number) => number): number {
    return this.#network.peers.reduce((sum, { pid }) => sum + (pid === undefined ? 0 : measure(pid)), 0)
  }

  async #waitUntilAllPeers(what: string, condition: (peer: LocalPeer) => boolean | Promise<boolean>): Promise<void> {
    for (const peer of this.#network.peers) await this.#waitUntil(`all peers ${what}`, () => condition(peer))
  }

  async #waitUntil(what: string, condition: () => boolean | Promise<boolean>, pollMs = 500): Promise<void> {
    const { signal, progress } = this.#init
    const endMs = performance.now() + waitTimeoutMs
    while (!(await condition())) {
      progress(`waiting until ${what}`)
      const ended = this.#network.peers.find(peer => !peer.running && peer.lastEnd !== undefined)
      if (ended !== undefined) throw new Error(`${ended.name} has ended: ${ended.output.slice(-5).join(' | ')}`)
      if (performance.now() > endMs) throw new Error(`gave up waiting until ${what}`)
      await wait(pollMs, undefined, { signal })
    }
  }
}

function createProbe({ dataDirectory }: LocalPeer): PeerUsageProbe {
  return new PeerUsageProbe({ socketPath: `${dataDirectory}.probe` })
}

async function measureUsage(peer: LocalPeer): Promise<PeerUsage> {
  return { ...(await createProbe(peer).fetchUsage()), cpuMs: readCpuMsWithExitedChildren(peer.pid ?? 0) }
}

/**
 * Lowers a peer's CPU priority, because the whole fleet shares one machine. This leaves more processor time for the peers that need it: a
 * restarting peer, and the first peer, to which all others connect.
 */
function lowerPriority({ pid }: LocalPeer): void {
  if (pid !== undefined) setPriority(pid, lowPriority)
}

/** Returns when a peer entered a phase. If the peer skipped that phase, returns when it entered the next one. */
function findPhaseStartMs(began: ReadonlyMap<Phase, number>, phase: Phase): number {
  const at = Math.min(
    ...[...began].filter(([each]) => versionPhases.indexOf(each) >= versionPhases.indexOf(phase)).map(([, at]) => at)
  )
  if (!Number.isFinite(at)) throw new Error(`a peer never reached ${phase}, only ${[...began.keys()].join(', ')}`)
  return at
}

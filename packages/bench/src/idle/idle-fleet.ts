import { execFileSync } from 'node:child_process'
import { setTimeout as wait } from 'node:timers/promises'
import { invariant } from '@instar/formats'
import type { LocalNetwork, LocalPeer } from '@instar/cli/testing'
import { loadInstarBuild } from '../other-build.js'
import type { BenchmarkSuiteContext } from '../suite.js'

/**
 * Each metric is the time until all members show a stopped, killed or frozen peer as unreachable. `newcomer` is the time until a peer that
 * joins after the stop shows the stopped peer as unreachable. That time is counted from when the joining peer begins to serve calls.
 */
export const peerLossMetricUnits = { stop: 's', newcomer: 's', kill: 's', freeze: 's' } as const

/** The timeout for a lost peer to be shown as unreachable. If the detection takes longer, the benchmark reports this value. */
const lossDetectionMsMax = 150_000
const dayMs = 86_400_000
/** The size of the IPv4 and TCP headers of one packet, with TCP timestamps. */
const headerBytes = 52

/** Real peers of one build, which get no calls and no releases. */
export class IdleFleet {
  readonly #network: LocalNetwork
  readonly #context: BenchmarkSuiteContext

  private constructor(network: LocalNetwork, context: BenchmarkSuiteContext) {
    this.#network = network
    this.#context = context
  }

  /** Creates the fleet's network, without starting peers. @param other - the folder of another clone, or undefined for this build */
  static async create(other: string | undefined, context: BenchmarkSuiteContext): Promise<IdleFleet> {
    const build = await loadInstarBuild(other)
    return new IdleFleet(await build.createLocalNetwork({ classes: [build.fixture('store')] }), context)
  }

  async start(count: number): Promise<void> {
    for (let i = 1; i <= count; i++) {
      this.#context.signal.throwIfAborted()
      this.#context.progress(`starting peer ${i}`)
      await this.#startPeer(`peer ${i}`)
    }
  }

  stop(): Promise<void> {
    return this.#network.stop()
  }

  /**
   * Returns the megabytes that an idle peer sends in a day. It ignores connections that open during the measurement, because a stable
   * network opens none.
   */
  async measureIdle(settleMs: number, spanMs: number) {
    const { signal, progress } = this.#context
    const { peers } = this.#network
    progress(`idle for ${(settleMs + spanMs) / 1000} s`)
    await wait(settleMs, undefined, { signal })
    const before = readSentBytesBySocket(peers)
    await wait(spanMs, undefined, { signal })
    const after = readSentBytesBySocket(peers)
    const bytes = [...before].reduce((sum, [socket, sent]) => sum + (after.get(socket) ?? sent) - sent, 0)
    const sent = (bytes * dayMs) / spanMs / peers.length / 1e6
    return { sent, connections: before.size / peers.length }
  }

  /**
   * Measures how soon members detect a lost peer. It stops one peer, kills a second and freezes a third, each after the previous loss has
   * been detected.
   */
  async measureLossDetection(): Promise<Record<keyof typeof peerLossMetricUnits, number>> {
    const others = [...this.#network.peers]
    const [stopped, killed, frozen] = others.splice(-3) as [LocalPeer, LocalPeer, LocalPeer]
    const [stop] = await Promise.all([
      this.#secondsUntilUnreachable(stopped, [...others, killed, frozen]),
      stopped.stop()
    ])
    const newcomer = this.#secondsUntilUnreachable(stopped, [await this.#startPeer('newcomer')])
    const deaths = async () => {
      const [kill] = await Promise.all([this.#secondsUntilUnreachable(killed, [...others, frozen]), killed.kill()])
      invariant(frozen.pid !== undefined, 'the peer runs')
      process.kill(frozen.pid, 'SIGSTOP')
      return { kill, freeze: await this.#secondsUntilUnreachable(frozen, others).finally(() => frozen.kill()) }
    }
    const [newcomerSeconds, died] = await Promise.all([newcomer, deaths()])
    return { stop, newcomer: newcomerSeconds, ...died }
  }

  async #startPeer(name: string): Promise<LocalPeer> {
    const peer = this.#network.addPeer(name)
    await peer.start()
    await peer.until('serves', ({ served }) => served !== undefined)
    return peer
  }

  async #secondsUntilUnreachable({ id, name }: LocalPeer, observers: readonly LocalPeer[]): Promise<number> {
    const { signal, progress } = this.#context
    progress(`waiting until ${name} is unreachable`)
    const fromMs = performance.now()
    for (const observer of observers)
      while ((await observer.status()).peers.find(({ peer }) => peer === id)?.reachable !== false) {
        if (performance.now() - fromMs > lossDetectionMsMax) return lossDetectionMsMax / 1000
        await wait(500, undefined, { signal })
      }
    return (performance.now() - fromMs) / 1000
  }
}

/** Returns the bytes that each TCP socket of these peers has sent, with the headers of IP and TCP. Other traffic on the machine does not count. */
function readSentBytesBySocket(peers: readonly LocalPeer[]): Map<string, number> {
  const pids = new Set(peers.map(({ pid }) => pid))
  const lines = execFileSync('ss', ['-tinpOH', 'state', 'established'], { encoding: 'utf8', maxBuffer: 2 ** 26 })
  const sent = new Map<string, number>()
  for (const line of lines.split('\n')) {
    const field = (name: string): number => Number(new RegExp(`\\b${name}(\\d+)`).exec(line)?.[1] ?? 0)
    const socket = line.split(/\s+/).slice(2, 4).join()
    if (pids.has(field('pid='))) sent.set(socket, field('bytes_sent:') + headerBytes * field('segs_out:'))
  }
  return sent
}

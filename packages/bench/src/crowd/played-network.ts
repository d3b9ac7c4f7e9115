import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate as nextTurn, setTimeout as wait } from 'node:timers/promises'
import { invariant } from '@instar/core'
import type { Build } from '../other-build.js'
import type { Usage } from '../probe/probe.js'
import { loadBuildModules } from './build-modules.js'
import { createIssuer } from './credentials.js'
import { Crowd, toContent, type Published } from './crowd.js'
import { Neighbours } from './neighbours.js'
import { RealPeer, tryCall } from './real-peer.js'

export interface PlayedNetworkInit {
  readonly build: Build
  readonly memberCount: number
  readonly signal: AbortSignal
  /** The path prefix of the CPU profile files. Without it, the peer is not profiled. */
  readonly profilePrefix?: string | undefined
}

/** The resources that the real peer used for some work, in seconds and megabytes. `memory` is its resident size when the work ended. */
export type Cost = Readonly<Record<'time' | 'cpu' | 'received' | 'sent' | 'memory', number>>

const patience = { ms: 120_000, msPerMember: 30 }
/** Flow control for replaying announcements. These values stay below the peer's limits for reading and queueing gossip. */
const replay = { perSecond: 500, windowLength: 1000, stallMs: 15_000 }

/**
 * Starts a real peer and creates the emulated members, without connecting them, and runs `work`. Afterwards, stops everything and removes
 * the temporary folder.
 */
export async function withPlayedNetwork<T>(
  init: PlayedNetworkInit,
  work: (network: PlayedNetwork) => Promise<T>
): Promise<T> {
  const directory = await mkdtemp(join(tmpdir(), 'instar-'))
  let peer: RealPeer | undefined
  let network: PlayedNetwork | undefined
  try {
    peer = await RealPeer.create(init.build, directory, init.profilePrefix !== undefined)
    await startServing(peer, init)
    network = await createPlayedNetwork(init, peer)
    return await work(network)
  } finally {
    await network?.neighbours.disconnect()
    await peer?.stop()
    await rm(directory, { recursive: true, force: true })
  }
}

/** One real peer among many emulated members. */
export class PlayedNetwork {
  readonly init: PlayedNetworkInit
  readonly peer: RealPeer
  readonly crowd: Crowd
  readonly neighbours: Neighbours
  #nextSendMs = 0

  constructor(init: PlayedNetworkInit, peer: RealPeer, crowd: Crowd, neighbours: Neighbours) {
    this.init = init
    this.peer = peer
    this.crowd = crowd
    this.neighbours = neighbours
  }

  /** Runs `work`, and returns the resources that the peer used for it. If profiling is on, saves the CPU profile under `name`. */
  async measure(name: string, work: () => Promise<unknown>): Promise<Cost> {
    if (this.init.profilePrefix !== undefined) await this.peer.probe.takeProfile()
    const before = await this.peer.probe.usage()
    const startMs = performance.now()
    await work()
    return this.#endMeasurement(name, startMs, before)
  }

  /** Restarts the peer with its neighbours disconnected. Returns the resources that the peer used until its service responded. */
  async measureRestart(): Promise<Cost> {
    await this.peer.stop()
    await this.neighbours.disconnect()
    const startMs = performance.now()
    await startServing(this.peer, this.init)
    return this.#endMeasurement('restart', startMs)
  }

  /** Gossips announcements as fast as the real peer forwards them, up to a rate limit. */
  async replay(published: readonly Published[]): Promise<void> {
    const { counts } = this.neighbours
    for (const each of published) {
      // The peer does not forward an announcement that it has already received in a sync. So the send window can stay full for ever, and is
      // reset after a timeout.
      if (!(await this.poll(() => counts.sent - counts.relayed < replay.windowLength, replay.stallMs)))
        counts.relayed = counts.sent
      await this.sendPaced(each, replay.perSecond)
    }
  }

  /** Gossips an announcement at the fixed rate `perSecond`, even if the real peer cannot keep up. */
  async sendPaced(published: Published, perSecond: number): Promise<void> {
    const catchUpMs = 250
    this.#nextSendMs = Math.max(this.#nextSendMs, performance.now() - catchUpMs) + 1000 / perSecond
    const earlyMs = this.#nextSendMs - performance.now()
    if (earlyMs > 15) await wait(earlyMs, undefined, { signal: this.init.signal })
    // Even when sending is behind schedule, yield to the event loop now and then, so that the connections are still served.
    else if (this.neighbours.counts.sent % 8 === 0) await nextTurn()
    this.neighbours.send(published)
  }

  /** Waits until the real peer has forwarded all announcements, or has stopped making progress. */
  async drain(): Promise<void> {
    const { neighbours } = this
    for (let left = Infinity; neighbours.unrelayedCount > 0 && neighbours.unrelayedCount < left;) {
      left = neighbours.unrelayedCount
      const quietMs = neighbours.counts.relayed === neighbours.counts.sent ? 2000 : replay.stallMs
      await this.poll(() => neighbours.unrelayedCount < left, quietMs)
    }
  }

  /** Polls a condition, and returns whether it became true before the timeout. @throws Error if the peer exits */
  poll(holds: () => boolean | Promise<boolean>, timeoutMs: number, everyMs?: number): Promise<boolean> {
    return pollWhileRunning(this.peer, this.init.signal, holds, timeoutMs, everyMs)
  }

  /** Like `poll`, but throws if the condition does not become true in time. */
  async until(what: string, holds: () => boolean | Promise<boolean>, everyMs?: number): Promise<void> {
    if (!(await this.poll(holds, toPatienceMs(this.init), everyMs))) throw new Error(`gave up waiting until ${what}`)
  }

  async #endMeasurement(name: string, startMs: number, before?: Usage): Promise<Cost> {
    const time = (performance.now() - startMs) / 1000
    const after = await this.peer.probe.usage()
    const { profilePrefix } = this.init
    if (profilePrefix !== undefined)
      await writeFile(`${profilePrefix}-${name}.cpuprofile`, await this.peer.probe.takeProfile())
    const used = (key: keyof Usage): number => after[key] - (before?.[key] ?? 0)
    return {
      time,
      cpu: used('cpuMs') / 1000,
      received: used('receivedBytes') / 1e6,
      sent: used('sentBytes') / 1e6,
      memory: after.residentBytes / 1e6
    }
  }
}

async function createPlayedNetwork(init: PlayedNetworkInit, peer: RealPeer): Promise<PlayedNetwork> {
  const modules = await loadBuildModules(init.build.clone)
  const issue = await createIssuer(modules, await peer.run('ticket'), peer.identity)
  const { announcements } = JSON.parse(await peer.get('announcements')) as { announcements: [{ envelope: string }] }
  const realPeer = modules.readStoredAnnouncement(Buffer.from(announcements[0].envelope, 'base64'))
  invariant(realPeer?.served !== undefined, 'the peer has announced that it serves')
  const crowd = new Crowd(modules, realPeer.network)
  const published: Published[] = []
  while (crowd.members.length < init.memberCount) {
    init.signal.throwIfAborted()
    crowd.add(await issue(), toContent(realPeer))
    published.push(...(await crowd.advance()))
  }
  const neighbours = new Neighbours({ modules, members: crowd.members, published, realPeer, address: peer.address })
  return new PlayedNetwork(init, peer, crowd, neighbours)
}

function toPatienceMs({ memberCount }: PlayedNetworkInit): number {
  return patience.ms + patience.msPerMember * memberCount
}

async function startServing(peer: RealPeer, init: PlayedNetworkInit): Promise<void> {
  peer.start()
  if (!(await pollWhileRunning(peer, init.signal, () => tryCall(peer.httpPort), toPatienceMs(init))))
    throw new Error('the service of the peer does not respond')
}

async function pollWhileRunning(
  peer: RealPeer,
  signal: AbortSignal,
  holds: () => boolean | Promise<boolean>,
  timeoutMs: number,
  everyMs = 25
): Promise<boolean> {
  const endMs = performance.now() + timeoutMs
  while (!(await holds())) {
    peer.assertRunning()
    if (performance.now() > endMs) return false
    await wait(everyMs, undefined, { signal })
  }
  return true
}

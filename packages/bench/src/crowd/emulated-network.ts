import { rm, writeFile } from 'node:fs/promises'
import { setImmediate as nextTurn, setTimeout as wait } from 'node:timers/promises'
import { invariant } from '@instar/formats'
import { createTemporaryFolder } from '@instar/cli/testing'
import type { InstarBuild } from '../other-build.js'
import type { PeerResourceUsage } from '../probe/probe.js'
import { loadInstarInternalModules } from './build-modules.js'
import { createMemberCredentialIssuer } from './credentials.js'
import { EmulatedMemberCrowd, toAnnouncementContent, type PublishedAnnouncement } from './crowd.js'
import { EmulatedNeighbours } from './neighbours.js'
import { MeasuredPeer, tryServiceCall } from './real-peer.js'

export interface EmulatedNetworkInit {
  readonly build: InstarBuild
  readonly memberCount: number
  readonly signal: AbortSignal
  /** The path prefix of the CPU profile files. Without it, the peer is not profiled. */
  readonly profilePrefix?: string | undefined
}

/** The resources that the real peer used for some work, in seconds and megabytes. `memory` is its resident size when the work ended. */
export type PeerResourceCost = Readonly<Record<'time' | 'cpu' | 'received' | 'sent' | 'memory', number>>

const waitTimeout = { ms: 120_000, msPerMember: 30 }
/** Flow control for sending announcements to the real peer. These values stay below the peer's limits for reading and queueing gossip. */
const replay = { perSecond: 500, windowLength: 1000, stallMs: 15_000 }

/**
 * Starts a real peer and creates the emulated members, without connecting them, and runs `work`. Afterwards, stops everything and removes
 * the temporary folder.
 */
export async function withEmulatedNetwork<T>(
  init: EmulatedNetworkInit,
  work: (network: EmulatedNetwork) => Promise<T>
): Promise<T> {
  const directory = createTemporaryFolder('instar-')
  let peer: MeasuredPeer | undefined
  let network: EmulatedNetwork | undefined
  try {
    peer = await MeasuredPeer.create(init.build, directory, init.profilePrefix !== undefined)
    await startServing(peer, init)
    network = await createEmulatedNetwork(init, peer)
    return await work(network)
  } finally {
    await network?.neighbours.disconnect()
    await peer?.stop()
    await rm(directory, { recursive: true, force: true })
  }
}

/** One real peer among many emulated members. */
export class EmulatedNetwork {
  readonly init: EmulatedNetworkInit
  readonly peer: MeasuredPeer
  readonly crowd: EmulatedMemberCrowd
  readonly neighbours: EmulatedNeighbours
  #nextSendMs = 0

  constructor(
    init: EmulatedNetworkInit,
    peer: MeasuredPeer,
    crowd: EmulatedMemberCrowd,
    neighbours: EmulatedNeighbours
  ) {
    this.init = init
    this.peer = peer
    this.crowd = crowd
    this.neighbours = neighbours
  }

  /** Runs `work`, and returns the resources that the peer used for it. If profiling is on, saves the CPU profile under `name`. */
  async measure(name: string, work: () => Promise<unknown>): Promise<PeerResourceCost> {
    if (this.init.profilePrefix !== undefined) await this.peer.probe.takeProfile()
    const before = await this.peer.probe.fetchUsage()
    const startMs = performance.now()
    await work()
    return this.#endMeasurement(name, startMs, before)
  }

  /** Restarts the peer with its neighbours disconnected. Returns the resources that the peer used until its service responded. */
  async measureRestart(): Promise<PeerResourceCost> {
    await this.peer.stop()
    await this.neighbours.disconnect()
    const startMs = performance.now()
    await startServing(this.peer, this.init)
    return this.#endMeasurement('restart', startMs)
  }

  /** Gossips announcements as fast as the real peer forwards them, up to a rate limit. */
  async replayAnnouncements(published: readonly PublishedAnnouncement[]): Promise<void> {
    const { counts } = this.neighbours
    for (const each of published) {
      // The peer does not forward an announcement that it has already received in a sync. So the window of sent but unforwarded
      // announcements can stay full for ever. Reset the window after a timeout.
      if (!(await this.poll(() => counts.sent - counts.relayed < replay.windowLength, replay.stallMs)))
        counts.relayed = counts.sent
      await this.sendPaced(each, replay.perSecond)
    }
  }

  /** Gossips an announcement at the fixed rate `perSecond`, even if the real peer cannot keep up. */
  async sendPaced(published: PublishedAnnouncement, perSecond: number): Promise<void> {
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
  poll(condition: () => boolean | Promise<boolean>, timeoutMs: number, everyMs?: number): Promise<boolean> {
    return pollWhileRunning(this.peer, this.init.signal, condition, timeoutMs, everyMs)
  }

  /** Like `poll`, but throws if the condition does not become true in time. */
  async waitUntil(what: string, condition: () => boolean | Promise<boolean>, everyMs?: number): Promise<void> {
    if (!(await this.poll(condition, computeWaitTimeoutMs(this.init), everyMs)))
      throw new Error(`gave up waiting until ${what}`)
  }

  async #endMeasurement(name: string, startMs: number, before?: PeerResourceUsage): Promise<PeerResourceCost> {
    const time = (performance.now() - startMs) / 1000
    const after = await this.peer.probe.fetchUsage()
    const { profilePrefix } = this.init
    if (profilePrefix !== undefined)
      await writeFile(`${profilePrefix}-${name}.cpuprofile`, await this.peer.probe.takeProfile())
    const used = (key: keyof PeerResourceUsage): number => after[key] - (before?.[key] ?? 0)
    return {
      time,
      cpu: used('cpuMs') / 1000,
      received: used('receivedBytes') / 1e6,
      sent: used('sentBytes') / 1e6,
      memory: after.residentBytes / 1e6
    }
  }
}

async function createEmulatedNetwork(init: EmulatedNetworkInit, peer: MeasuredPeer): Promise<EmulatedNetwork> {
  const modules = await loadInstarInternalModules(init.build.clone)
  const issue = await createMemberCredentialIssuer(modules, await peer.runCommand('ticket'), peer.identity)
  const { announcements } = JSON.parse(await peer.fetchControlApi('announcements')) as {
    announcements: [{ envelope: string }]
  }
  const realPeer = modules.readStoredAnnouncement(Buffer.from(announcements[0].envelope, 'base64'))
  invariant(realPeer?.served !== undefined, 'the peer has announced that it serves')
  const crowd = new EmulatedMemberCrowd(modules, realPeer.network)
  const published: PublishedAnnouncement[] = []
  while (crowd.members.length < init.memberCount) {
    init.signal.throwIfAborted()
    crowd.add(await issue(), toAnnouncementContent(realPeer))
    published.push(...(await crowd.advance()))
  }
  const neighbours = new EmulatedNeighbours({
    modules,
    members: crowd.members,
    published,
    realPeer,
    address: peer.address
  })
  return new EmulatedNetwork(init, peer, crowd, neighbours)
}

function computeWaitTimeoutMs({ memberCount }: EmulatedNetworkInit): number {
  return waitTimeout.ms + waitTimeout.msPerMember * memberCount
}

async function startServing(peer: MeasuredPeer, init: EmulatedNetworkInit): Promise<void> {
  peer.start()
  if (!(await pollWhileRunning(peer, init.signal, () => tryServiceCall(peer.httpPort), computeWaitTimeoutMs(init))))
    throw new Error('the service of the peer does not respond')
}

async function pollWhileRunning(
  peer: MeasuredPeer,
  signal: AbortSignal,
  condition: () => boolean | Promise<boolean>,
  timeoutMs: number,
  everyMs = 25
): Promise<boolean> {
  const endMs = performance.now() + timeoutMs
  while (!(await condition())) {
    peer.assertRunning()
    if (performance.now() > endMs) return false
    await wait(everyMs, undefined, { signal })
  }
  return true
}

import { setTimeout as wait } from 'node:timers/promises'
import type { AnnouncementContent } from '@instar/formats'
import { median } from '../measurement/statistics.js'
import { readExitedChildrenCpuMs } from '../processes/usage.js'
import { WorkerProcess } from '../processes/worker.js'
import { toAnnouncementContent, type PublishedAnnouncement } from './crowd.js'
import {
  withEmulatedNetwork,
  type EmulatedNetwork,
  type EmulatedNetworkInit,
  type PeerResourceCost
} from './emulated-network.js'
import { EmulatedRollOut } from './emulated-roll-out.js'

export type CallerWorkerRequest = { readonly port: number } | 'stop'
export type CallerWorkerResult = Readonly<Record<'slowestMs' | 'failedCount', number>>

interface StageOptions {
  readonly recording: readonly AnnouncementContent[]
  readonly quick: boolean
}

/** One stage of the crowd benchmark, such as `join` or `release`. `run` returns one value for each metric in `units`. */
export interface CrowdStage<Metric extends string = string> {
  readonly name: string
  readonly units: Readonly<Record<Metric, string>>
  run(network: EmulatedNetwork, options: StageOptions): Promise<Readonly<Record<NoInfer<Metric>, number>>>
}

const defineStage = <Metric extends string>(stage: CrowdStage<Metric>): CrowdStage => stage

/** The stages in the order in which they run. `burst` must be the last, because it leaves a paused roll-out behind. */
export const crowdStages: readonly CrowdStage[] = [
  defineStage({ name: 'join', units: { cpu: 's', time: 's', received: 'MB', memory: 'MB' }, run: measureJoin }),
  defineStage({ name: 'idle', units: { cpu: '% of a core', sent: 'MB/day', memory: 'MB' }, run: measureIdle }),
  defineStage({
    name: 'release',
    units: {
      cpu: 's',
      received: 'MB',
      sent: 'MB',
      memory: 'MB',
      'plan cpu': 's',
      'first dashboard cpu': 's',
      'dashboard cpu': 's',
      'dashboard size': 'MB',
      'announcements per member': 'announcements',
      'announcements of the peer': 'announcements',
      'wave of the peer': 'wave',
      'emulated time': 's',
      'replay time': 's',
      'early upgrades': 'upgrades',
      'unfinished roll-outs': 'roll-outs'
    },
    run: measureRelease
  }),
  defineStage({
    name: 'restart',
    units: { cpu: 's', time: 's', 'cpu until all are live': 's', memory: 'MB' },
    run: measureRestart
  }),
  defineStage({
    name: 'burst',
    units: {
      cpu: 's',
      rate: '1/s',
      'passed on': '%',
      'failure known': 's',
      'lost reports': 'reports',
      'slowest call': 'ms',
      'failed calls': 'calls'
    },
    run: measureBurst
  })
]

const dashboardRequests = ['overview', 'status', 'names', 'roll-out']
/**
 * The benchmark sends the dashboard's requests each time that this fraction of the members has committed the release. The first time is the
 * dashboard's initial load, and the others are refreshes. Several refreshes are measured, because a garbage collection can distort a single
 * measurement.
 */
const refreshAtShares = [0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8]
const burstPerSecond = 1000
const minuteMs = 60_000

/**
 * Records the states that a real peer announces during a patch. The network has only four other members, so that the peer announces every
 * state and skips none.
 */
export function recordPeerStatesDuringPatch({ build, signal }: EmulatedNetworkInit): Promise<AnnouncementContent[]> {
  return withEmulatedNetwork({ build, signal, memberCount: 4 }, async network => {
    const { neighbours } = network
    await measureJoin(network)
    await publishPatch(network, '--schedule', 'eager', '--stable', '1s')
    await network.waitUntil('the peer has committed a patch', () => neighbours.real.floor === 2)
    return neighbours.heard.filter(({ newest }) => newest === 2).map(toAnnouncementContent)
  })
}

/**
 * Measures the real peer's resource use until it knows all members. The benchmark keeps triggering syncs (exchanges of announcements
 * between neighbours), so that the peer's pauses between syncs do not lengthen the run.
 */
async function measureJoin(network: EmulatedNetwork) {
  const { neighbours, peer, init } = network
  const { counts } = neighbours
  const cost = await network.measure('join', async () => {
    await neighbours.connect()
    let checkedCount = 0
    await network.waitUntil('the peer knows all members', async () => {
      const { syncs } = counts
      await neighbours.triggerSync()
      const hasSynced = await network.poll(() => counts.syncs > syncs, 3000)
      // A status request adds to the measured processor time. So request the status only when the syncs have stopped delivering new members.
      if (hasSynced && counts.emptySyncs === checkedCount) return false
      checkedCount = counts.emptySyncs
      return (await peer.status()).peerCounts.admitted === init.memberCount
    })
  })
  await network.waitUntil('the peer gossips', () => neighbours.isListening)
  return cost
}

async function measureIdle(network: EmulatedNetwork, { quick }: StageOptions) {
  const rest = (ms: number) => wait(quick ? ms / 20 : ms, undefined, { signal: network.init.signal })
  await rest(minuteMs / 4)
  const { cpu, sent, time, memory } = await network.measure('idle', () => rest(minuteMs))
  return { cpu: (100 * cpu) / time, sent: (86_400 * sent) / time, memory }
}

async function measureRelease(network: EmulatedNetwork, { recording, quick }: StageOptions) {
  const { neighbours, peer, crowd } = network
  const before = { seq: neighbours.real.seq, sent: neighbours.counts.sent, commandsMs: readExitedChildrenCpuMs() }
  const from = neighbours.real.running
  const publishing = await network.measure('plan', () => publishPatch(network, ...(quick ? ['--stable', '1s'] : [])))
  const planMs = readExitedChildrenCpuMs() - before.commandsMs
  const to = await neighbours.exchangeHellos()
  const rollOut = new EmulatedRollOut({ crowd, recording, from, to, realPeer: neighbours.real.peer })
  let isEarly = false
  async function playUntil(committedShare: number): Promise<void> {
    while (crowd.clock.hasTimers && rollOut.committedShare < committedShare) {
      await network.replayAnnouncements(await rollOut.advance())
      // Detect whether the real peer upgrades before its wave has begun. Allow a difference of one wave: the emulation leaves the real peer
      // out of its counts, so it may lag one wave behind the real schedule.
      isEarly ||= rollOut.wave < rollOut.realWave - 1 && hasBegunUpgrade(neighbours.real, to.version)
    }
    await network.drain()
  }
  const costs = [publishing]
  const refreshes: number[] = []
  let bodies: string[] = []
  const refresh = async () => (bodies = await Promise.all(dashboardRequests.map(path => peer.fetchControlApi(path))))
  for (const [index, share] of refreshAtShares.entries()) {
    costs.push(await network.measure(`release-${index + 1}`, () => playUntil(share)))
    refreshes.push((await network.measure(`dashboard-${index + 1}`, refresh)).cpu)
  }
  const rest = await network.measure('release-rest', () => playUntil(Infinity))
  const trial = await network.measure('release-trial', () =>
    network.poll(() => neighbours.real.floor === to.version, 3 * minuteMs)
  )
  const isComplete = async () =>
    (JSON.parse(await peer.fetchControlApi('roll-out')) as { outcome: string }).outcome === 'complete'
  const sum = (key: keyof PeerResourceCost): number =>
    [...costs, rest, trial].reduce((total, each) => total + each[key], 0)
  return {
    cpu: sum('cpu'),
    received: sum('received'),
    sent: sum('sent'),
    memory: rest.memory,
    'plan cpu': planMs / 1000,
    'first dashboard cpu': refreshes[0] ?? NaN,
    'dashboard cpu': median(refreshes.slice(1)),
    'dashboard size': Buffer.byteLength(bodies.join('')) / 1e6,
    'announcements per member': (neighbours.counts.sent - before.sent) / crowd.members.length,
    'announcements of the peer': neighbours.real.seq - before.seq,
    'wave of the peer': rollOut.realWave + 1,
    'emulated time': rollOut.elapsedMs / 1000,
    'replay time': sum('time') - publishing.time - trial.time,
    'early upgrades': Number(isEarly),
    'unfinished roll-outs': Number(!(await network.poll(isComplete, minuteMs / 4, 3000)))
  }
}

async function measureRestart(network: EmulatedNetwork) {
  const { neighbours, peer, init } = network
  const { cpu, time } = await network.measureRestart()
  await network.measure('reconnect', async () => {
    await neighbours.connect()
    await network.waitUntil('the peer gossips', () => neighbours.isListening)
    async function areAllLive(): Promise<boolean> {
      const { admitted, silent } = (await peer.status()).peerCounts
      return admitted === init.memberCount && silent === 0
    }
    await network.waitUntil('the peer finds all members live', areAllLive, 3000)
  })
  const { cpuMs, residentBytes } = await peer.probe.fetchUsage()
  return { cpu, time, 'cpu until all are live': cpuMs / 1000, memory: residentBytes / 1e6 }
}

/**
 * Measures a burst of announcements: all members become ready to upgrade, and their announcements arrive at a fixed rate. The burst ends
 * with a failure report from the first member to upgrade. That report is sent without any priority over the other announcements.
 */
async function measureBurst(network: EmulatedNetwork, { recording }: StageOptions) {
  const { neighbours, peer, init } = network
  const burst = await prepareBurst(network, recording)
  const unrelayedBefore = neighbours.unrelayedCount
  const isPaused = async () => (await peer.status()).versions.some(({ reason }) => reason?.includes('paused'))
  const caller = new WorkerProcess<CallerWorkerRequest, CallerWorkerResult>(
    new URL('./caller/main.js', import.meta.url),
    init.signal
  )
  try {
    await caller.request({ port: peer.httpPort })
    let [sendingMs, knownMs] = [NaN, NaN]
    const { cpu } = await network.measure('burst', async () => {
      const startMs = performance.now()
      for (const each of burst) await network.sendPaced(each, burstPerSecond)
      sendingMs = performance.now() - startMs
      if (await network.poll(isPaused, minuteMs, 500)) knownMs = performance.now() - startMs - sendingMs
      await network.drain()
    })
    const calls = await caller.request('stop')
    return {
      cpu,
      rate: (1000 * burst.length) / sendingMs,
      'passed on': 100 * (1 - (neighbours.unrelayedCount - unrelayedBefore) / burst.length),
      'failure known': knownMs / 1000,
      'lost reports': Number(Number.isNaN(knownMs)),
      'slowest call': calls.slowestMs,
      'failed calls': calls.failedCount
    }
  } finally {
    await caller.terminate()
  }
}

async function prepareBurst(
  network: EmulatedNetwork,
  recording: StageOptions['recording']
): Promise<PublishedAnnouncement[]> {
  const { neighbours, peer, crowd } = network
  const { running: from, peer: realPeer } = neighbours.real
  if (neighbours.real.floor < neighbours.real.newest) throw new Error('the peer has not committed the last release')
  await publishPatch(network)
  const rollOut = new EmulatedRollOut({
    crowd,
    recording,
    from,
    to: await neighbours.exchangeHellos(),
    realPeer,
    isHeld: true
  })
  if (rollOut.realWave === 0) throw new Error('the real peer has drawn the first place, so run the suite again')
  rollOut.failFirstMember(minuteMs)
  const burst: PublishedAnnouncement[] = []
  while (rollOut.elapsedMs < minuteMs) burst.push(...(await rollOut.advance()))
  const isReady = async () => (await peer.status()).versions.some(({ phase }) => phase === 'waiting')
  await network.waitUntil('the peer is ready', isReady, 500)
  // In some builds, a member announces twice that it is ready. Keep only each member's newest announcement, so that all builds receive the
  // same burst of announcements.
  const failure = burst.splice(-1)
  return [...new Map(burst.map(each => [each.statement.peer, each])).values(), ...failure]
}

/** Publishes a patch without the replay. On an overloaded machine, the replay can wrongly report a good version as slow. */
function publishPatch({ peer, neighbours, init }: EmulatedNetwork, ...options: readonly string[]): Promise<string> {
  const module = init.build.fixture(neighbours.real.floor === 1 ? 'store-patch' : 'store')
  return peer.runCommand(
    'release',
    module,
    '--yes',
    '--no-wait',
    '--timeout',
    '10m',
    '--health',
    'replay:off',
    ...options
  )
}

function hasBegunUpgrade({ running, versions }: AnnouncementContent, version: number): boolean {
  return running.version === version || versions.some(({ phase }) => phase === 'preparing')
}

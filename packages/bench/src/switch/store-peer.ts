import { setTimeout as wait } from 'node:timers/promises'
import { join } from 'node:path'
import { omitUndefined } from '@instar/formats'
import type { LocalNetwork, LocalPeer } from '@instar/cli/testing'
import { fixturePath } from '../fixture.js'
import type { InstarBuild } from '../other-build.js'
import { store } from '../fixtures/store.js'
import { fillStoreToSize } from './fill-store.js'
import { FixedRateCaller, type CallCountSnapshot } from './paced-caller.js'

/**
 * How an upgrade builds the new state: `patch` reuses the old state, `twin` maintains a second state, `entries` converts entry by entry,
 * and `whole` runs one transform while calls wait.
 */
export type StateUpgradeKind = 'patch' | 'twin' | 'entries' | 'whole'

interface StorePeerInit {
  readonly build: InstarBuild
  /** The size of the state. */
  readonly bytes: number
  /** The number of calls per second. Half of the calls are commands. `Infinity` means that 64 calls are always in flight. */
  readonly pace: number
  readonly signal: AbortSignal
}

export const switchMetricUnits = {
  'worst call': 'ms',
  p99: 'ms',
  p50: 'ms',
  pause: 'ms',
  errors: '',
  'calls/s': '',
  /** The call rate during the upgrade, divided by the same peer's call rate while no upgrade is running. */
  kept: '',
  took: 's'
} as const
export type SwitchSample = Record<keyof typeof switchMetricUnits, number>

interface EventSample {
  readonly whole: SwitchSample
  /** Results for the period in which the peer built the new state in the background. Absent if there was no measurable period. */
  readonly building?: SwitchSample
}

const warmUpMs = 5000
/** Duration of the baseline measurement. Shorter measurements vary by up to a third. */
const baselineDurationMs = 10_000
/** How long the measurement continues after an event such as an upgrade has finished. */
const afterMs = 500
const pollEveryMs = 50
const deadlineMs = 60_000
const hourMs = 3_600_000

type Status = Awaited<ReturnType<LocalPeer['status']>>
type Phase = Status['versions'][number]['phase']

/** One peer with a state of a given size, and a client that calls it all the time. */
export class StorePeerUnderLoad {
  readonly #network: LocalNetwork
  readonly #peer: LocalPeer
  readonly #caller: FixedRateCaller
  readonly #init: StorePeerInit
  #baselineRate: number

  private constructor(network: LocalNetwork, peer: LocalPeer, caller: FixedRateCaller, init: StorePeerInit) {
    this.#network = network
    this.#peer = peer
    this.#caller = caller
    this.#init = init
    this.#baselineRate = init.pace
  }

  /** Starts a peer, fills its state and begins to call it. */
  static async start(init: StorePeerInit): Promise<StorePeerUnderLoad> {
    const { build, bytes, pace, signal } = init
    const network = await build.createLocalNetwork({ classes: [fixturePath('store')] })
    let caller: FixedRateCaller | undefined
    try {
      const [peer] = (await network.startPeers(['store'])) as [LocalPeer]
      const object = (await network.client()).object(store, peer.id, { version: 1, deadlineMs })
      const entries = await fillStoreToSize(object, bytes, signal)
      caller = new FixedRateCaller(pace, i =>
        i % 2 === 0 ? object.write((i * 7919) % entries, i) : object.read((i * 31) % entries)
      )
      await wait(warmUpMs, undefined, { signal })
      return new StorePeerUnderLoad(network, peer, caller, init)
    } catch (thrown) {
      await caller?.stop()
      await network.stop()
      throw thrown
    }
  }

  /** Measures the baseline: calls to the peer while no upgrade is running. */
  async measureBaseline(): Promise<SwitchSample> {
    const { whole } = await this.#measure(() => wait(baselineDurationMs))
    this.#baselineRate = whole['calls/s']
    return { ...whole, kept: 1 }
  }

  /** Publishes version 2, and measures until the peer serves version 2 calls through a simulation object. */
  measureIntroduction(shape: StateUpgradeKind): Promise<EventSample> {
    return this.#measure(() => introduce(this.#network, this.#peer, shape))
  }

  /** Upgrades the peer to version 2. Measures from the operator's approval until version 2 is on trial. */
  measureUpgrade(): Promise<EventSample> {
    return this.#measure(async () => {
      await this.#peer.control.approve(2)
      await this.#peer.until('has version 2 on trial', phaseIs('trial'), hourMs)
    })
  }

  /** Halts version 2, and measures until the peer has rolled back to version 1. */
  async measureRollback(): Promise<SwitchSample> {
    const { whole } = await this.#measure(async () => {
      await halt(this.#init.build, this.#network, this.#peer)
      await this.#peer.until('has rolled back to version 1', phaseIs('rolledBack'), hourMs)
    })
    return whole
  }

  /** Measures how long an idle peer takes to stop and start. An upgrade without Instar would take at least this long. */
  async measureRestart(): Promise<number> {
    await this.#caller.stop()
    const startedMs = performance.now()
    await this.#peer.stop()
    await this.#peer.start()
    await this.#peer.until('serves again', ({ served }) => served !== undefined)
    return performance.now() - startedMs
  }

  async stop(): Promise<void> {
    await this.#caller.stop()
    await this.#network.stop()
  }

  async #measure(event: () => Promise<unknown>): Promise<EventSample> {
    this.#init.signal.throwIfAborted()
    const from = this.#caller.takeSnapshot()
    const over = new AbortController()
    const watching = watchBuilding(this.#peer, () => this.#caller.takeSnapshot(), over.signal)
    // Avoid an unhandled rejection: if the measured event throws, the code below never awaits `watching`.
    watching.catch(() => {})
    await event().finally(() => over.abort())
    const ended = this.#caller.takeSnapshot()
    await wait(afterMs, undefined, { signal: this.#init.signal })
    const whole = this.#buildSample(lastPauseMsOf(await this.#peer.status()), from, this.#caller.takeSnapshot(), ended)
    const built = await watching
    return { whole, ...omitUndefined({ building: built && this.#buildSample(NaN, built.from, built.to) }) }
  }

  #buildSample(pause: number, from: CallCountSnapshot, to: CallCountSnapshot, ended = to): SwitchSample {
    const { worst, p99, p50, errors, rate } = this.#caller.computeStatistics(from, to)
    const took = (ended.atMs - from.atMs) / 1000
    return { 'worst call': worst, p99, p50, pause, errors, 'calls/s': rate, kept: rate / this.#baselineRate, took }
  }
}

/** Polls the peer's status every 50 ms to find out when the peer starts and finishes building a new state. */
async function watchBuilding(
  peer: LocalPeer,
  mark: () => CallCountSnapshot,
  over: AbortSignal
): Promise<{ from: CallCountSnapshot; to: CallCountSnapshot } | undefined> {
  let from: CallCountSnapshot | undefined
  let to: CallCountSnapshot | undefined
  while (!over.aborted) {
    if (isBuilding(await peer.status())) from ??= mark()
    else if (from !== undefined) to ??= mark()
    await wait(pollEveryMs)
  }
  return from === undefined ? undefined : { from, to: to ?? mark() }
}

function isBuilding({ versions }: Status): boolean {
  return versions.some(({ progress }) => progress?.stage === 'building')
}

async function introduce(network: LocalNetwork, peer: LocalPeer, shape: StateUpgradeKind): Promise<void> {
  await network.upgrade(peer, {
    modules: [fixturePath(`store-${shape}`)],
    schedule: 'manual',
    probation: '0s',
    stable: '1h',
    retireAfter: '1h'
  })
  await peer.until('serves version 2', ({ served }) => served?.[1] === 2, hourMs)
}

async function halt({ runInstar }: InstarBuild, network: LocalNetwork, peer: LocalPeer): Promise<void> {
  const { code, err } = await runInstar([
    ...['halt', '2', '--reason', 'the benchmark measures rolling back', '--yes', '--keys', network.keysDirectory],
    ...['--data', peer.dataDirectory, '-o', join(network.directory, 'halt.json'), '--wait', '0s']
  ])
  if (code !== 0) throw new Error(`the halt of version 2 could not be published: ${err}`)
}

function phaseIs(phase: Phase): (status: Status) => boolean {
  return ({ versions }) => versions.some(each => each.version === 2 && each.phase === phase)
}

/** Returns how long the peer paused calls during its latest version change, according to its status. */
function lastPauseMsOf({ versions }: Status): number {
  return versions.findLast(each => each.lastPauseMs !== undefined)?.lastPauseMs ?? 0
}

import { setTimeout as wait } from 'node:timers/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { defined } from '@instar/core'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/local-network'
import { store } from '../fixtures/store.js'
import { fill } from './fill.js'
import { startCaller, type Mark, type PacedCaller } from './paced-caller.js'

/**
 * How an upgrade builds the new state: `patch` reuses the old state, `twin` maintains a second state, `entries` converts entry by entry,
 * and `whole` runs one transform while calls wait.
 */
export type Shape = 'patch' | 'twin' | 'entries' | 'whole'

export const switchUnits = {
  'worst call': 'ms',
  p99: 'ms',
  p50: 'ms',
  pause: 'ms',
  errors: '',
  'calls/s': '',
  /** Calls per second during the upgrade, divided by the calls per second that the same peer answers without an upgrade. */
  kept: '',
  took: 's'
} as const
export type SwitchSample = Record<keyof typeof switchUnits, number>

interface EventSample {
  readonly whole: SwitchSample
  /** Results for the period in which the peer built the new state in the background. Absent if there was no measurable period. */
  readonly building?: SwitchSample
}

/** One peer with a state of a given size, and a client that calls it all the time. */
export interface StorePeer {
  /** Measures the baseline: calls to the peer while no upgrade is running. */
  rest(): Promise<SwitchSample>
  /** Introduces version 2. Measures from its publication until the peer serves it with a simulation object. */
  introduce(shape: Shape): Promise<EventSample>
  /** Upgrades the peer to version 2. Measures from the operator's approval until version 2 is on trial. */
  upgrade(): Promise<EventSample>
  /** Halts version 2, and measures until the peer has rolled back to version 1. */
  goBack(): Promise<SwitchSample>
  /** Measures how long it takes to stop and start the peer without calls. An upgrade without Instar would take at least this time. */
  restart(): Promise<number>
  stop(): Promise<void>
}

const fixture = (name: string): string => fileURLToPath(new URL(`../fixtures/${name}.js`, import.meta.url))
/** Duration of the baseline measurement. Shorter measurements vary by up to a third. */
const restMs = 10_000
/** How long the measurement continues after an event such as an upgrade has finished. */
const afterMs = 500
const lookEveryMs = 50
const deadlineMs = 60_000
const hourMs = 3_600_000

type Status = Awaited<ReturnType<LocalPeer['status']>>
type Phase = Status['versions'][number]['phase']

/**
 * Starts a peer, fills its state and begins to call it.
 *
 * @param pace calls per second, half of them commands. With `Infinity`, 64 calls are open all the time
 */
export async function startStorePeer(init: {
  readonly bytes: number
  readonly pace: number
  readonly signal: AbortSignal
}): Promise<StorePeer> {
  const { bytes, pace, signal } = init
  const network = await createLocalNetwork({ classes: [fixture('store')] })
  let caller: PacedCaller | undefined
  const stop = async (): Promise<void> => {
    await caller?.stop()
    await network.stop()
  }
  try {
    const [peer] = (await network.startPeers(['store'])) as [LocalPeer]
    const object = (await network.client()).object(store, peer.id, { version: 1, deadlineMs })
    const entries = await fill(object, bytes, signal)
    caller = startCaller(pace, i =>
      i % 2 === 0 ? object.write((i * 7919) % entries, i) : object.read((i * 31) % entries)
    )
    const calls = caller
    await wait(restMs, undefined, { signal })
    let restRate = NaN
    const sampleOf = (pause: number, from: Mark, to: Mark, ended = to): SwitchSample => {
      const { worst, p99, p50, errors, rate } = calls.seen(from, to)
      if (Number.isNaN(restRate)) restRate = rate
      const took = (ended.atMs - from.atMs) / 1000
      return { 'worst call': worst, p99, p50, pause, errors, 'calls/s': rate, kept: rate / restRate, took }
    }
    const measured = async (event: () => Promise<unknown>): Promise<EventSample> => {
      signal.throwIfAborted()
      const from = calls.mark()
      const over = new AbortController()
      const watching = watchBuilding(peer, () => calls.mark(), over.signal)
      // Avoid an unhandled rejection if the measured event fails before `watching` is awaited below.
      watching.catch(() => {})
      await event().finally(() => over.abort())
      const ended = calls.mark()
      await wait(afterMs, undefined, { signal })
      const whole = sampleOf(pauseOf(await peer.status()), from, calls.mark(), ended)
      const built = await watching
      return { whole, ...defined({ building: built && sampleOf(NaN, built.from, built.to) }) }
    }
    return {
      stop,
      rest: async () => (await measured(() => wait(restMs))).whole,
      introduce: shape => measured(() => introduce(network, peer, shape)),
      upgrade: () =>
        measured(async () => {
          await peer.control.approve(2)
          await peer.until('has version 2 on trial', phaseIs('trial'), hourMs)
        }),
      async goBack() {
        const { whole } = await measured(async () => {
          await halt(network, peer)
          await peer.until('has gone back to version 1', phaseIs('wentBack'), hourMs)
        })
        return whole
      },
      async restart() {
        await calls.stop()
        const startedMs = performance.now()
        await peer.stop()
        await peer.start()
        await peer.until('serves again', ({ served }) => served !== undefined)
        return performance.now() - startedMs
      }
    }
  } catch (thrown) {
    await stop()
    throw thrown
  }
}

/** Polls the peer's status every 50 ms to find out when the peer starts and finishes building a new state. */
async function watchBuilding(
  peer: LocalPeer,
  mark: () => Mark,
  over: AbortSignal
): Promise<{ from: Mark; to: Mark } | undefined> {
  let from: Mark | undefined
  let to: Mark | undefined
  while (!over.aborted) {
    if (isBuilding(await peer.status())) from ??= mark()
    else if (from !== undefined) to ??= mark()
    await wait(lookEveryMs)
  }
  return from === undefined ? undefined : { from, to: to ?? mark() }
}

function isBuilding({ versions }: Status): boolean {
  return versions.some(({ progress }) => progress?.stage === 'building')
}

async function introduce(network: LocalNetwork, peer: LocalPeer, shape: Shape): Promise<void> {
  await network.upgrade(peer, {
    modules: [fixture(`store-${shape}`)],
    schedule: 'manual',
    ...defined({ command: shape === 'patch' ? 'patch' : undefined }),
    // Twins and patches roll back without loss by default. The other kinds of upgrade need a copy of the old state.
    ...defined({ back: shape === 'twin' || shape === 'patch' ? undefined : 'copy' }),
    probation: '0s',
    stable: '1h',
    retireAfter: '1h'
  })
  await peer.until('serves version 2', ({ served }) => served?.[1] === 2, hourMs)
}

async function halt(network: LocalNetwork, peer: LocalPeer): Promise<void> {
  const { code, err } = await runInstar([
    ...['halt', '2', '--reason', 'the benchmark measures going back', '--yes', '--keys', network.keysDirectory],
    ...['--data', peer.dataDirectory, '-o', join(network.directory, 'halt.json'), '--wait', '0s']
  ])
  if (code !== 0) throw new Error(`the halt of version 2 could not be published: ${err}`)
}

function phaseIs(phase: Phase): (status: Status) => boolean {
  return ({ versions }) => versions.some(each => each.version === 2 && each.phase === phase)
}

/** Returns how long the peer paused calls during its latest version change, according to its status. */
function pauseOf({ versions }: Status): number {
  return versions.findLast(each => each.lastPauseMs !== undefined)?.lastPauseMs ?? 0
}

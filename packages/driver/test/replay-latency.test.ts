// The clock is fake, and each response advances it. test/programs/replay-rules.slow.test.ts has the other rules of the replay.

import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { defaultReplayTiming, recordReplayBaselines, replayReads } from '../src/replay/replay.js'
import type { ReplayTarget, SampledRead } from '../src/replay/response-summary.js'

/** The latency of one response, and the sums over the release's threads during that response. */
type Timing = readonly [elapsedMs: number, runMs: number, waitMs: number]

beforeEach(() => void vi.useFakeTimers({ toFake: ['performance'] }))
afterEach(() => void vi.useRealTimers())

/** Replays a read that took 20 ms at the running release. The new release's responses take these times, and the last one repeats. */
async function replay(timings: readonly Timing[]): Promise<string[]> {
  let queue: Timing[] = [[20, 20, 0]]
  const total = { runMs: 0, waitMs: 0 }
  const read: SampledRead = {
    route: 'GET /',
    revision: 1,
    hasSameCaller: () => true,
    withoutCredentials: () => undefined,
    listKeyHeaders: () => [],
    withoutCookies: () => read,
    follow: () => undefined,
    send() {
      const [elapsedMs, runMs, waitMs] = queue.length > 1 ? queue.shift()! : queue[0]!
      vi.advanceTimersByTime(elapsedMs)
      total.runMs += runMs
      total.waitMs += waitMs
      return Promise.resolve({ status: 200, contentType: '', body: Buffer.from('page') })
    }
  }
  const target: ReplayTarget = {
    connect: () => undefined,
    startCpuMeter() {
      const before = { ...total }
      return () => ({ runMs: total.runMs - before.runMs, waitMs: total.waitMs - before.waitMs })
    }
  }
  const pace = { ...defaultReplayTiming, settleMs: 0, signal: new AbortController().signal }
  const baselines = await recordReplayBaselines([read], work => work(target), pace)
  queue = [...timings]
  return (await replayReads(baselines, target, pace, false)).findings.map(each => each.result)
}

const onBusyDisk: Timing = [400, 20, 0]

it.for<[string, ...Timing[]]>([
  ['waits for a CPU', [400, 20, 380]],
  ['waits for a CPU with several threads', [400, 60, 1100]],
  ['meets a busy disk four times', onBusyDisk, onBusyDisk, onBusyDisk, onBusyDisk, [30, 20, 0]]
])('does not call a release slow that %s', async ([, ...timings]) => {
  expect(await replay(timings)).toEqual([])
})

it.for<[string, Timing, ownMs: number]>([
  ['sleeps on an idle machine', [900, 20, 0], 900],
  ['sleeps on a busy machine', [1280, 20, 380], 900],
  ['computes on a busy machine', [2800, 300, 2500], 300],
  ['keeps all CPUs busy by itself', [600, 1200, 3600], 600]
])('catches a slow release that %s', async ([, timing, ownMs]) => {
  expect(await replay([timing])).toEqual([`takes ${ownMs} ms instead of 20 ms`])
})

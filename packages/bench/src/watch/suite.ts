import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '@instar/client'
import { createLocalNetwork } from '@instar/cli/testing'
import { fixturePath } from '../fixture.js'
import { benchRoomsContract } from '../fixtures/rooms.js'
import { measureSelectedCases } from '../measurement/cases.js'
import { generateLoad } from '../measurement/generate-load.js'
import { workloadMetricUnits } from '../measurement/load.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import { readCpuMsWithExitedChildren, readProcessTreeMemoryMB } from '../processes/usage.js'
import { WorkerProcess } from '../processes/worker.js'
import type { BenchmarkSuite, BenchmarkSuiteContext } from '../suite.js'
import { EventStreamSubscribers } from './subscribers.js'

interface CaseContext extends BenchmarkSuiteContext {
  /** Registers a function that runs after the case. */
  readonly defer: (stop: () => unknown) => void
  readonly caseOf: (subject: string) => string
}

const sharingCount = 1000
const distinctCount = 5000
const textBytes = 100
const plainNodeCaseName = 'plain Node'
const noSubscriptionsCaseName = 'no subscriptions'
/** The warm-up is a number of commands and not a duration, because V8 optimizes code after a number of calls. */
const warmUpCommands = { full: 30_000, quick: 3000 }

const cases = {
  [`events, ${sharingCount} subscribers`]: measureEvents,
  'commands, 64 in flight': measureCommands,
  idle: measureIdle
}

/** Measures what subscriptions cost a peer and its host. Linux only. */
export const watchSuite: BenchmarkSuite = {
  name: 'watch',
  summary: 'events compared with a plain Node server, and the cost of subscriptions that no write touches',
  async run(context) {
    for (const [name, measure] of Object.entries(cases)) {
      if (context.only?.test(name) === false) continue
      const stops: Array<() => unknown> = []
      const caseOf = (subject: string): string => `${name}: ${subject}`
      try {
        context.progress(`${name}: starting`)
        await measure({ ...context, only: undefined, caseOf, defer: stop => void stops.unshift(stop) })
      } finally {
        for (const stop of stops) await stop()
      }
    }
  }
}

async function measureEvents(context: CaseContext): Promise<void> {
  const { quick, runs: rounds = quick ? 3 : 5, caseOf, report } = context
  const writes = quick ? 10 : 50
  const plain = new WorkerProcess<'listen', string>(new URL('./plain-server/main.js', import.meta.url), context.signal)
  context.defer(() => plain.terminate())
  const servers = [
    { name: plainNodeCaseName, pid: plain.pid, url: await plain.request('listen') },
    { name: 'Instar', ...(await startPeer(context)) }
  ]
  const subjects = []
  for (const server of servers) {
    const urls = Array.from({ length: sharingCount }, () => `${server.url}/get?args=[0]`)
    subjects.push({ ...server, subscribers: await subscribe(context, urls) })
  }
  const samples = await measureSelectedCases(context, {
    subjects,
    caseOf,
    rounds,
    warmUps: 1,
    async measure({ pid, url, subscribers }) {
      const [beforeMs, startMs] = [readCpuMsWithExitedChildren(pid), performance.now()]
      // Each write waits until the subscribers have received the events of the previous write. Otherwise the peer would skip intermediate
      // results, and do less work.
      for (let i = 0; i < writes; i++) {
        const text = `${i}`.padEnd(textBytes, 'x')
        await subscribers.expectEvent(text, () => post(`${url}/put`, [0, text]))
      }
      const cpu = ((readCpuMsWithExitedChildren(pid) - beforeMs) * 1000) / (writes * sharingCount)
      return { cpu, delivery: (performance.now() - startMs) / writes }
    }
  })
  const units = { cpu: 'µs', delivery: 'ms' }
  compareWithBaselines({ suite: 'watch', samples, units, baselines: [plainNodeCaseName], caseOf }).forEach(report)
}

async function measureCommands(context: CaseContext): Promise<void> {
  const { quick, runs: rounds = quick ? 3 : 9, caseOf, report } = context
  const subjects = await startPair(context)
  const samples = await measureSelectedCases(context, {
    subjects,
    caseOf,
    rounds,
    warmUps: 1,
    async measure({ pid, writeUnwatched }, isWarmUp) {
      const echo = (bytes: Uint8Array) => writeUnwatched().then(() => bytes)
      // Measure a full second, so that the sample includes the peer's periodic work for its subscriptions.
      const run = () =>
        generateLoad({ echo, load: { bytes: 0, inFlight: 64 }, durationMs: 1000, now: () => performance.now() })
      for (let made = 0; isWarmUp && made < warmUpCommands[quick ? 'quick' : 'full']; made += (await run()).calls)
        context.signal.throwIfAborted()
      const beforeMs = readCpuMsWithExitedChildren(pid)
      const sample = await run()
      return { ...sample, cpu: ((readCpuMsWithExitedChildren(pid) - beforeMs) * 1000) / sample.calls }
    }
  })
  for (const subject of subjects) await subject.assertWatching()
  compareWithBaselines({
    suite: 'watch',
    samples,
    units: workloadMetricUnits,
    baselines: [noSubscriptionsCaseName],
    caseOf
  }).forEach(report)
}

async function measureIdle(context: CaseContext): Promise<void> {
  const { quick, caseOf, signal, report } = context
  const subjects = await startPair(context)
  const seconds = quick ? 15 : 60
  context.progress(`idle: waiting for ${2 * seconds} s`)
  // Wait before measuring, because after a start V8 collects garbage a few times to shrink the heap.
  await sleep(seconds * 1000, undefined, { signal })
  const measured = subjects.map(async ({ name, pid }) => {
    const beforeMs = readCpuMsWithExitedChildren(pid)
    await sleep(seconds * 1000, undefined, { signal })
    return [
      name,
      [{ 'idle cpu': (readCpuMsWithExitedChildren(pid) - beforeMs) / seconds, memory: readProcessTreeMemoryMB(pid) }]
    ] as const
  })
  const samples = new Map(await Promise.all(measured))
  for (const subject of subjects) await subject.assertWatching()
  const units = { 'idle cpu': 'ms/s', memory: 'MB' }
  compareWithBaselines({ suite: 'watch', samples, units, baselines: [noSubscriptionsCaseName], caseOf }).forEach(report)
}

async function startPair(context: CaseContext) {
  return [
    { name: noSubscriptionsCaseName, ...(await startWatchedPeer(context, 0)) },
    { name: `${distinctCount} subscriptions`, ...(await startWatchedPeer(context, distinctCount)) }
  ]
}

/**
 * Starts a peer with `count` subscriptions. The subscribers watch the even rooms, and the measured commands write the odd rooms. So each
 * written key lies between two watched keys.
 */
async function startWatchedPeer(context: CaseContext, count: number) {
  const { pid, url, id, network } = await startPeer(context)
  const client = await connect({ ticket: await network.clientTicket() })
  context.defer(() => client.close())
  const object = client.object(benchRoomsContract, id, { version: 1 })
  const urls = Array.from({ length: count }, (_, i) => `${url}/${i % 2 === 0 ? 'get' : 'list'}?args=[${2 * i}]`)
  const subscribers = await subscribe(context, urls)
  const text = 'x'.repeat(textBytes)
  let writes = 0
  async function writeWatched(): Promise<void> {
    for (let at = 0; at < count && !context.signal.aborted; at += 100)
      await Promise.all(Array.from({ length: 100 }, (_, i) => object.put(2 * (at + i), text)))
  }
  return {
    pid,
    writeUnwatched: () => object.put(2 * (writes++ % distinctCount) + 1, text),
    /** Writes all watched rooms and waits for their events, which proves that all subscriptions were open during the measurement. */
    assertWatching: () => subscribers.expectEvent(text, writeWatched)
  }
}

async function startPeer({ defer, signal }: CaseContext) {
  signal.throwIfAborted()
  const network = await createLocalNetwork({ classes: [fixturePath('rooms')], durability: 'os' })
  defer(() => network.stop())
  const peer = network.addPeer('rooms')
  await peer.start({ words: ['--http', '0'] })
  await peer.until('serves its class', ({ served }) => served !== undefined)
  return { network, id: peer.id, pid: peer.pid ?? 0, url: peer.httpUrl }
}

async function subscribe({ defer, signal }: CaseContext, urls: readonly string[]): Promise<EventStreamSubscribers> {
  const subscribers = new EventStreamSubscribers(signal)
  defer(() => subscribers.close())
  await subscribers.open(urls)
  return subscribers
}

async function post(url: string, args: readonly unknown[]): Promise<void> {
  const headers = { 'content-type': 'application/json' }
  const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(args) })
  const text = await response.text()
  if (!response.ok) throw new Error(`${url} has answered with status ${response.status}: ${text}`)
}

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as wait } from 'node:timers/promises'
import { createLocalNetwork, type LocalPeer } from '@instar/local-network'
import { fixture } from '../fixture.js'
import { store } from '../fixtures/store.js'
import { measureCases } from '../measurement/cases.js'
import { compare } from '../measurement/measurement.js'
import type { Suite } from '../suite.js'
import { fill } from '../switch/fill.js'
import { PacedCaller } from '../switch/paced-caller.js'

const baseline = 'no function'
/**
 * Source code of the scheduling functions to measure. Both loop forever: the first hits the sandbox's instruction limit, and the second
 * hits its time limit.
 */
const subjects = {
  [baseline]: undefined,
  'a function that loops': 'for (;;);',
  'a function that runs into the time limit': 'for (;;) facts.timeIn("UTC")'
}
const units = { p50: 'ms', p99: 'ms', 'worst call': 'ms', errors: '' } as const
type Sample = Record<keyof typeof units, number>

const callsPerSecond = 500
const warmUpMs = 3000

export const scheduleSuite: Suite = {
  name: 'schedule',
  summary: 'latencies of calls while a scheduling function loops or hangs',
  async run(context) {
    const { runs, quick, signal, report } = context
    const samples = await measureCases(context, {
      subjects: Object.entries(subjects).map(([name, body]) => ({ name, body })),
      rounds: runs ?? (quick ? 1 : 3),
      measure: ({ body }) => measure(body, quick ? 5000 : 15_000, signal)
    })
    compare({ suite: 'schedule', samples, units, baselines: [baseline] }).forEach(report)
  }
}

/**
 * Measures call latency at a peer that is waiting to upgrade. The retry delay is capped at one second, so a failing scheduling function
 * runs repeatedly.
 */
async function measure(body: string | undefined, durationMs: number, signal: AbortSignal): Promise<Sample> {
  const network = await createLocalNetwork({ classes: [fixture('store')] })
  try {
    const [peer] = (await network.startPeers(['store'], { timing: { retryMaxMs: 1000 } })) as [LocalPeer]
    const object = (await network.client()).object(store, peer.id, { version: 1 })
    const entries = await fill(object, 64 * 1024, signal)
    const schedule = body === undefined ? 'manual' : join(network.directory, 'schedule.ts')
    if (body !== undefined) await writeFile(schedule, `export default facts => { ${body} }`)
    await network.upgrade(peer, { modules: [fixture('store-patch')], schedule })
    await peer.until('waits', ({ versions }) => versions.some(({ reason = '' }) => /manual|did not end/.test(reason)))
    const caller = new PacedCaller(callsPerSecond, i => object.read(i % entries))
    try {
      await wait(warmUpMs, undefined, { signal })
      const from = caller.mark()
      await wait(durationMs, undefined, { signal })
      const { p50, p99, worst, errors } = caller.seen(from, caller.mark())
      return { p50, p99, 'worst call': worst, errors }
    } finally {
      await caller.stop()
    }
  } finally {
    await network.stop()
  }
}

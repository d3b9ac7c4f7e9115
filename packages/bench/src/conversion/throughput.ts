import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createTemporaryFolder } from '@instar/cli/testing'
import { createTestObject, type TestObject } from '@instar/simulator-runtime/testing'
import renamed from '../fixtures/notes-renamed.js'
import notes from '../fixtures/notes.js'
import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import type { BenchmarkSuiteContext } from '../suite.js'

const units = { throughput: 'entries/s' }
const entriesPerCommand = 1000

/** With one entry per call, the cost of the call dominates. With 100 entries, the cost of the conversion does. */
const loads = (['get', 'put'] as const).flatMap(method => [
  { method, label: `${method}, 1 per call`, entriesPerCall: 1, calls: 1000 },
  { method, label: `${method}, 100 per call`, entriesPerCall: 100, calls: 100 }
])
type Load = (typeof loads)[number]

const [before, unfinished] = ['before the upgrade', 'unfinished']

/** Measures reads and writes in one host whose conversion has not swept any entry, beside a host that has not upgraded. */
export async function measureConversionThroughput(context: BenchmarkSuiteContext, entries: number): Promise<void> {
  const { only, quick, signal, report } = context
  const toCase = ({ label }: Load, name: string): string => `${entries} entries, ${label}: ${name}`
  const selected = loads.filter(load => [before, unfinished].some(name => only?.test(toCase(load, name)) ?? true))
  if (selected.length === 0) return
  const directory = createTemporaryFolder('instar-')
  const start = (name: string) => createTestObject({ directory: join(directory, name), versions: [notes, renamed] })
  const [old, upgraded] = [await start('old'), await start('upgraded')]
  try {
    for (let first = 0; first < entries; first += entriesPerCommand) {
      signal.throwIfAborted()
      for (const object of [old, upgraded]) await object.call(1, 'putMany', [first, entriesPerCommand, 1, 0])
    }
    await upgraded.upgrade()
    await upgraded.commit()
    // The upgrade has reopened one database, which empties its caches. So reopen both.
    for (const object of [old, upgraded]) await object.restart()
    for (const load of selected) {
      const caseOf = (name: string): string => toCase(load, name)
      const samples = await measureSelectedCases(
        { ...context, only: undefined },
        {
          subjects: [
            { name: before, measure: createThroughputMeter(old, load, entries) },
            { name: unfinished, measure: createThroughputMeter(upgraded, load, entries) }
          ],
          rounds: quick ? 3 : 25,
          warmUps: 3,
          caseOf,
          measure: async ({ measure }) => ({ throughput: await measure() })
        }
      )
      compareWithBaselines({ suite: 'conversion', samples, units, baselines: [before], caseOf }).forEach(report)
    }
    if ((await upgraded.restart()).conversions?.length !== 1) throw new Error('the conversion has finished too early')
  } finally {
    await old.close()
    await upgraded.close()
    await rm(directory, { recursive: true })
  }
}

/** Returns a function that makes the calls of one round, and returns their entries per second. Each round uses other entries. */
function createThroughputMeter(object: TestObject, load: Load, entries: number): () => Promise<number> {
  const { method, entriesPerCall, calls } = load
  let made = 0
  return async () => {
    const begunMs = performance.now()
    for (let i = 0; i < calls; i++) {
      const first = (made++ * 7919 * entriesPerCall) % entries
      if (method === 'put') await object.call(object.current, 'putMany', [first, entriesPerCall, 1, made])
      else if ((await object.call(object.current, 'getMany', [first, entriesPerCall])) !== entriesPerCall)
        throw new Error(`a note from index ${first} on is missing`)
    }
    return (1000 * calls * entriesPerCall) / (performance.now() - begunMs)
  }
}

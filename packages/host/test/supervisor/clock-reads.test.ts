import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import type { WatchedQueryResult } from '@instar/simulator-runtime/peer'
import { expect, test } from 'vitest'
import { manager, neverAbortedSignal, startHost, useWatchedHost } from '../watched-host.js'

const clockReads = [
  'this.ctx.now()',
  'Date.now()',
  'new Date()',
  'Date()',
  'capturedNow()',
  'new CapturedDate()',
  'new (class extends Date {})()',
  'new (new Date(0).constructor)()',
  'performance.timeOrigin + performance.now()',
  'importedPerformance.now()',
  'process.hrtime()',
  'process.hrtime.bigint()',
  'process.uptime()',
  'uptime()',
  'new Intl.DateTimeFormat().format()',
  'new Intl.DateTimeFormat().formatToParts()',
  ...('Temporal' in globalThis ? ['Temporal.Now.instant()'] : [])
]
/** These expressions do not read the clock, and each is true. */
const others = [
  'new Date(5) instanceof Date && new Date(5).constructor === Date && Date.name === "Date"',
  'structuredClone(new Date(5)) instanceof Date',
  '+new Date(Date.UTC(2026, 0)) === Date.parse("2026-01-01")',
  'new (class extends Date { isOwn() { return +this === 5 } })(5).isOwn()',
  'new Intl.DateTimeFormat("en", { timeZone: "UTC" }).format(0) === "1/1/1970"'
]
const expressions = [...clockReads, ...others]

useWatchedHost(`
import { uptime } from 'node:os'
import { performance as importedPerformance } from 'node:perf_hooks'
const [CapturedDate, capturedNow] = [Date, Date.now]
const any = { '~standard': { version: 1, vendor: 'test', validate: value => ({ value }) } }
class Counter {
  constructor (ctx) { this.ctx = ctx }
  async get (index) {
    await this.ctx.state.values().all()
    await crypto.subtle.digest('SHA-256', new Uint8Array(1))
    return [${expressions.map(each => `() => ${each}`).join(', ')}][index]() === true
  }
}
const contract = { name: 'Counter', methods: { get: { kind: 'query', input: any, output: any } } }
export default { instar: 'class', format: 1, contract, implementation: Counter }
`)

test('a watched query depends on the time however it reads the clock, and the queries beside it do not', async () => {
  await startHost()
  const header = { version: 1, revision: 1, className: 'Counter', method: 'get', caller: 'me', seq: 0, doneBelow: 0 }
  const outcomes = await Promise.all(
    expressions.map(async (expression, index) => {
      const watched = { ...header, remainingMs: 30_000, watchId: index + 1 }
      const response = await manager.call(watched, encodeValue([index]), neverAbortedSignal)
      const { inputs, bytes } = decodeValue(response) as WatchedQueryResult
      return [expression, inputs.includes('time') ? 'time' : decodeValue(bytes)]
    })
  )
  expect(outcomes).toEqual([...clockReads.map(each => [each, 'time']), ...others.map(each => [each, true])])
})

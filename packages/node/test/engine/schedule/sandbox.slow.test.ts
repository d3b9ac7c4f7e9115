import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import type { CodeRef, ScheduleInputs, Strategy } from '@instar/formats'
import { evaluateSchedule } from '@instar/scheduler/evaluate-schedule'
import { describe, expect, it } from 'vitest'
import { ScheduleSandbox } from '../../../src/engine/schedule/sandbox.js'

const inputs: ScheduleInputs = {
  version: 2,
  nowMs: Date.parse('2030-07-06T00:30:00Z'),
  approved: false,
  stableMs: 1000,
  members: [],
  counts: [],
  isWholeClass: false,
  self: { peer: 'me', class: 'Set', groups: [], labels: {}, running: 1, place: 0.5, callsPerSecond: 0, readyMs: 0 }
}
const moduleOf = (body: string): string =>
  `import { canary, go, rolling, wait, window } from '@instar/scheduler'\nexport default facts => { ${body} }`

// Use a long timeout, so that a slow machine does not time out before reaching the limit under test.
const sandbox = new ScheduleSandbox({ timeoutMs: 60_000 })
const decide = (body: string) => sandbox.decide(moduleOf(body), inputs)

describe('the sandbox', () => {
  it('lets a function call built-in strategies', async () => {
    const night = (zone: string) =>
      decide(`return window({ days: ['sat'], from: '02:00', to: '05:00', zone: '${zone}' })(facts)`)
    expect(await Promise.all([night('Europe/Berlin'), night('UTC')])).toMatchObject([
      { decision: 'upgrade' },
      { decision: 'wait', kind: 'time', reason: 'window: opens Saturday 02:00 (UTC)' }
    ])
  })

  it('has room for 30,000 peers with a label of their own', async () => {
    const counts = Array.from({ length: 30_000 }, (_, i) => ({
      class: 'Set',
      groups: [],
      labels: { region: `r${i % 5}`, host: `h${i}` },
      running: 1,
      reachable: true,
      place: 1,
      count: 1,
      named: [String(i).padStart(52, 'a')]
    }))
    const code = moduleOf("return wait(`${facts.peers.count('behind', { region: 'r1' })} behind`)")
    expect(await sandbox.decide(code, { ...inputs, counts })).toMatchObject({ reason: '6000 behind' })
  })

  it('keeps nothing from one evaluation to the next', async () => {
    const body = 'go.runs = (go.runs ?? 0) + 1; return wait(`run ${go.runs}`)'
    expect([await decide(body), await decide(body)]).toMatchObject([{ reason: 'run 1' }, { reason: 'run 1' }])
  })

  it('gives a function no access to the process or to files', async () => {
    const { reason } = await decide(
      'return wait([typeof process, typeof require, typeof fetch, typeof setTimeout].join())'
    )
    expect(reason).toBe('undefined,undefined,undefined,undefined')
    for (const name of ['node:fs', import.meta.url, '../../../src/engine/schedule/guest.js'])
      await expect(sandbox.load(`import '${name}'`, 0)).rejects.toThrow('cannot import')
  })

  it('shortens the lists of awaited peers to fit the size limit of an answer', async () => {
    const peers = `Array(5000).fill('12D3KooW${'a'.repeat(44)}')`
    const decision = await decide(`return { ...wait('x'), waitsFor: ${peers}, blockedBy: ${peers} }`)
    expect(decision).toMatchObject({ waitsFor: { length: 500 }, blockedBy: { length: 400 } })
  })

  it('shortens a reason to one printable line', async () => {
    expect((await decide('return wait("a\\u001bb\\n" + "c".repeat(999))')).reason).toBe(`a b ${'c'.repeat(296)}`)
  })

  it.each([
    ['throw new Error("no luck")', 'Error: no luck (line 2)'],
    ['throw "text"', 'text'],
    ['throw null', 'it threw null'],
    ['for (;;) try { for (;;); } catch {}', 'did not end within 5000000 steps'],
    ['const all = []; for (;;) all.push(new Uint8Array(1e6))', 'more than 32 MiB'],
    ['const f = () => f() + 1; f()', 'stack'],
    ['return true', 'returned true instead of go() or wait(reason)'],
    ['return Promise.resolve(go())', 'returned [object Promise]'],
    ['return { decision: "maybe" }', 'its answer is not valid: decision'],
    ['return wait("x", { waitsFor: ["ben"] })', 'expected a peer id'],
    ['return wait("x", { untilMs: 1e300 })', 'untilMs'],
    ['return wait("x", { lookAgainMs: NaN })', 'lookAgainMs'],
    ['return wait("x".repeat(1e6))', 'the limit is 65536'],
    ['Math.random()', 'use self.place'],
    ['facts.timeIn()', 'there is no time zone undefined'],
    ['return rolling({ maxUnavailable: 1 })(facts)', 'rolling needs the name of a group'],
    ['return canary({ stages: [{ peers: ["a"] }] })(facts)', 'give these peers a label']
  ])('reports the failure of `%s`, and works afterwards', async (body, words) => {
    await expect(decide(body)).rejects.toThrow(words)
    expect(await decide('return go()')).toMatchObject({ decision: 'upgrade' })
  })

  it('ends its thread if a function takes too long, and starts another one', async () => {
    const strict = new ScheduleSandbox()
    const slow = moduleOf('for (;;) facts.timeIn("UTC")')
    await expect(strict.decide(slow, inputs)).rejects.toThrow('it did not end within 1000 ms')
    expect(await strict.decide(moduleOf('return go()'), inputs)).toMatchObject({ decision: 'upgrade' })
  })

  it.each([
    ['America/New_York', 20],
    ['Asia/Kolkata', 6]
  ])('makes the same decision in a process with TZ=%s', async (TZ, hourThere) => {
    const code = moduleOf(
      'return wait([Date(), new Date(2030, 0).toISOString(), facts.timeIn("Asia/Tokyo").minute].join())'
    )
    const program = `import { ScheduleSandbox } from '@instar/node/schedule'
      const { reason } = await new ScheduleSandbox().decide(...${JSON.stringify([code, inputs])})
      console.log(new Date(${inputs.nowMs}).getHours() + ' ' + reason)`
    const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], {
      cwd: import.meta.dirname,
      env: { ...process.env, TZ }
    })
    expect(stdout).toBe(`${hourThere} Sat Jul 06 2030 00:30:00 GMT+0000,2030-01-01T00:00:00.000Z,570\n`)
  })
})

describe('a function that is combined with other strategies', () => {
  const goes = { type: 'function', bundle: '', entry: 'return go()' } as const
  const fails = { ...goes, entry: 'throw "broken"' }
  const manual = { type: 'manual' } as const
  it.each<[string, Strategy, object]>([
    ['does not override `and`', { type: 'all', of: [goes, manual] }, { decision: { kind: 'approval' } }],
    ['does not block `or` by failing', { type: 'any', of: [fails, goes] }, { decision: { decision: 'upgrade' } }],
    ['reports its failure while the peer waits', { type: 'any', of: [fails, manual] }, { ok: false }],
    [
      'does not run at peers of another stage',
      { type: 'firstThen', peers: { percent: 60 }, first: manual, others: fails },
      { ok: true }
    ]
  ])('%s', async (_, strategy, outcome) => {
    expect(await evaluateSchedule(strategy, inputs, ({ entry }: CodeRef) => decide(entry))).toMatchObject(outcome)
  })
})

// The replay of a class's queries, with real host processes and without a peer.

import { type HostPlan, isBlockingFinding } from '@instar/formats'
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ScratchFolderManager } from '@instar/disk'
import { RecentQuerySampler } from '@instar/gateway'
import { ClassDriver } from '@instar/host'
import { encodeValue } from '@instar/simulator-runtime/codec'
import { pino } from 'pino'
import { expect, it, onTestFinished } from 'vitest'
import { createTemporaryFolder } from '../../packages/program/test/files/folders.js'
import { createHostPlans, driversUnderTest } from './subjects.js'

const { signal } = new AbortController()
const good = `return [{ title: 'first', done: true }]`
const source = (body: string, exported = 'to'): string => `
const any = { '~standard': { version: 1, vendor: 'test', validate: value => ({ value }) } }
const contract = { name: 'Counter', methods: { list: { kind: 'query', input: any, output: any } } }
const isCopy = 'permission' in process
const implement = list => class { constructor(ctx) { this.ctx = ctx } list(secret) { return list(this.ctx, secret) } }
const to = { instar: 'class', format: 1, contract, implementation: implement(async (ctx, secret) => { ${body} }) }
const upgrade = past => ({ instar: 'upgrade', format: 1, from: contract, to, past: { model: 'direct', disallow: {}, ...past } })
export default ${exported}`

/** Replays one query. `next` and `running` are its bodies, and `past` has the options of a past simulation object. */
async function replay({ running = good, next = good, past = '', stateBytes = 0 }) {
  const folder = createTemporaryFolder(tmpdir())
  for (const name of ['state', 'scratch', 'code']) mkdirSync(join(folder, name))
  const modulePath = ({ entry }: { entry: string }): string => join(folder, 'code', `${entry}.mjs`)
  writeFileSync(modulePath({ entry: '1' }), source(running))
  writeFileSync(modulePath({ entry: '2' }), source(next, past === '' ? 'to' : `upgrade(${past})`))
  const reached: unknown[] = []
  const now = (): number => performance.now()
  const driver = new ClassDriver({
    modulePath,
    now,
    network: 'ab'.repeat(32),
    stateDirectory: join(folder, 'state'),
    onExit: () => undefined,
    scratch: new ScratchFolderManager(join(folder, 'scratch')),
    sample: new RecentQuerySampler(now, () => undefined),
    log: pino({ level: 'trace' }, { write: line => void reached.push(line) }),
    onException: report => reached.push(report),
    outgoing: ({ peer }) => Promise.resolve(encodeValue(reached.push(peer)))
  })
  onTestFinished(() => driver.stop())
  const { first, commit, upgrade } = createHostPlans(driversUnderTest[0]!)
  await driver.switchTo(first)
  const header = { version: 1, revision: 1, className: 'Counter', method: 'list', seq: 0, doneBelow: 0, caller: 'me' }
  await driver.call({ ...header, remainingMs: 60_000 }, encodeValue(['hunter2']), signal)
  writeFileSync(join(folder, 'state', 'padding'), Buffer.alloc(stateBytes, 1))
  const revision = past === '' ? 1 : 2
  const plan: HostPlan = {
    ...commit,
    object: { ...commit.object, revision },
    steps: upgrade.steps.map(step => ({ ...step, transform: 'none', toRevision: revision })),
    past: past === '' ? [] : [{ ...commit.object, model: 'direct' }]
  }
  const order = { plan, replays: true, isSample: true, skipsEntries: true } as const
  const result = await driver.rehearseState({ ...order, signal, onProgress: () => undefined })
  if (!result.ok) throw result.error
  expect(JSON.stringify([reached, result])).not.toContain('hunter2')
  expect(readdirSync(join(folder, 'scratch'))).toEqual([])
  return result.report
    .replay!.findings.map(each => `${isBlockingFinding(each) ? 'caught' : 'named'}: ${each.result}`)
    .join()
}

const crash = 'console.error(secret); process.exit(1)'

it.each<[string, Parameters<typeof replay>[0], RegExp]>([
  ['passes a good patch', {}, /^$/],
  ['catches an error', { next: 'console.log(secret); throw new Error(secret)' }, /caught.*status 500/],
  ['catches a crash', { next: crash }, /caught.*no answer/],
  ['catches an endless loop', { next: 'for (;;);' }, /caught.*no answer/],
  ['catches an empty list', { next: 'return []' }, /caught.*empty list/],
  ['only names a new call to another peer', { next: 'return ctx.peer(secret, contract).list()' }, /named.*422/],
  ['stops the clock', { next: `if (ctx.now() > Date.now() - 1000 * process.uptime()) return []; ${good}` }, /^$/],
  [
    'catches a field that a past simulation object loses',
    { past: `{ implementation: implement(() => [{ title: 'first' }]) }` },
    /caught.*done/
  ],
  [
    'leaves out a disallowed method',
    { past: `{ implementation: class {}, disallow: { list: 'gone' } }` },
    /offers none/
  ],
  ['lets the repair of crashing code pass', { running: `if (isCopy) { ${crash} } ${good}` }, /running release/],
  ['catches a patch on a large state', { next: 'return []', stateBytes: 257 * 1024 * 1024 }, /caught.*empty list/]
])('%s, and reveals no argument (R23)', async (_, code, expected) => {
  expect(await replay(code)).toMatch(expected)
})

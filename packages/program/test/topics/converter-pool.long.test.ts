import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pino } from 'pino'
import { expect, onTestFinished, test } from 'vitest'
import { MessageConverterPool } from '../../src/topics/converter-pool.js'

/** An upgrade whose converter upper-cases a text, unless the text tells it to misbehave. */
const upgrade = `
const any = { '~standard': { validate: value => ({ value }) } }
const codec = { encode: text => Buffer.from(text), decode: bytes => Buffer.from(bytes).toString() }
const contract = { name: 'Feed', methods: { posts: { topic: 'posts', input: any, message: any, codec } } }
class Past {
  constructor(ctx) { this.ctx = ctx }
  posts(text) {
    while (text === 'hang');
    if (text === 'exit') process.exit(3)
    if (text === 'throw') throw new Error('a bug')
    return this.ctx.delegate.posts(text === 'pid' ? String(process.pid) : text.toUpperCase())
  }
}
export default { instar: 'upgrade', from: contract, to: { contract }, past: { implementation: Past, disallow: {} } }`

async function startPool() {
  const bundles = await mkdtemp(join(tmpdir(), 'instar-'))
  const module = join(bundles, 'upgrade.mjs')
  await writeFile(module, upgrade)
  const pool = new MessageConverterPool({ bundles, log: pino({ level: 'silent' }), timeoutMs: 3000 })
  onTestFinished(() => pool.stop().then(() => rm(bundles, { recursive: true })))
  return async (text: string, group = ''): Promise<string> => {
    const request = { steps: [{ version: 2, direction: 'up', module }] as const, topic: 'posts', message: btoa(text) }
    const result = await pool.convert(group, request)
    return 'code' in result ? result.code : atob(result.message)
  }
}

test.for(['throw', 'exit', 'hang'])('a message that makes the converter %s costs no other message', async text => {
  const convert = await startPool()
  expect(await Promise.all(['a', text, 'b'].map(each => convert(each)))).toEqual(['A', 'OutOfContract', 'B'])
})

test('each group has its own process, and a new group replaces an idle one', async () => {
  const convert = await startPool()
  const groups = ['', '2', '3', '4', '5']
  const pids = await Promise.all(groups.map(group => convert('pid', group)))
  expect([new Set(pids).size, pids.at(-1)]).toEqual([5, 'Busy'])
  expect([await convert('a', '5'), await convert('pid', '4')]).toEqual(['A', pids[3]])
})

import { expect, test } from 'vitest'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

const notes = (fields: string, methods: string): string => `
  import { command, defineClass, defineContract, query } from '@instar/simulator-runtime'
  import * as z from 'zod'
  const Note = z.object({ text: z.string(), ${fields} })
  const contract = defineContract('Notes', {
    put: command(z.tuple([z.enum(['a', 'b']), Note]), z.void()),
    get: query(z.tuple([z.enum(['a', 'b'])]), Note.nullable()),
    echo: query(z.tuple([Note]), Note),
    ${methods}
  })
  export default defineClass(contract, class {
    constructor(readonly ctx: any) {}
    async put(key: string, note: object) { await this.ctx.state.put(key, { ...(await this.get(key)), ...note }) }
    async get(key: string) { return (await this.ctx.state.get(key)) ?? null }
    echo(note: any) { return note }
    async has(key: string) { return (await this.get(key)) !== null }
  })`

test('an extension needs no upgrade code, gets the plain HTTP calls that use it, and its revert keeps all writes', async () => {
  const author = await AuthorWorkspace.with({
    'v1.ts': notes('', ''),
    'v2.ts': notes('label: z.string().optional()', "has: query(z.tuple([z.enum(['a', 'b'])]), z.boolean())"),
    'package.json': '{}'
  })
  const [peer] = await author.start('--class v1.ts', 1)
  const plan = await author.succeed(`release v2.ts ${quickReleaseOptions}`)
  expect(plan).toContain('+ method has')
  expect(plan).not.toMatch(/lose/i)
  const [plain, red] = [{ text: 'hi' }, { text: 'hi', label: 'red' }]
  await fetchJson(peer, 'put', ['a', red])
  await fetchJson(peer, 'put', ['b', red], 1)
  expect([await fetchJson(peer, 'get', ['a'], 2), await fetchJson(peer, 'get', ['b'], 2)]).toEqual([red, plain])
  expect([await fetchJson(peer, 'get', ['a']), await fetchJson(peer, 'has', ['a'])]).toEqual([plain, true])
  for (const accept of ['application/json', 'text/event-stream'])
    for (const [version, note] of [
      ['1', plain],
      ['2', red]
    ] as const) {
      const response = await fetch(new URL(`echo?args=${JSON.stringify([note])}`, peer.httpUrl), {
        headers: { accept }
      })
      await response.body?.cancel()
      expect([response.status, response.headers.get('instar-version')], accept).toEqual([200, version])
    }

  await author.succeed(`revert ${quickReleaseOptions}`)
  expect([await fetchJson(peer, 'get', ['a'], 1), await fetchJson(peer, 'get', ['b'], 3)]).toEqual([plain, plain])
})

import type { LocalPeer } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'

/** Returns the source of a program whose health check always passes, and that responds to all other requests with this status. */
const serverSource = (status: number): string => `
import { createServer } from 'node:http'
createServer(({ url }, response) => response.writeHead(url === '/ready' ? 200 : ${status}).end())
  .listen(Number(process.argv[2]), '127.0.0.1')`

/** Sends requests, each of which must get this status. */
async function send(peer: LocalPeer, count: number, status: number): Promise<void> {
  for (let i = 0; i < count; i++) expect((await fetch(new URL('/', peer.httpUrl))).status).toBe(status)
}

test('an idle peer commits, says so, and reports the errors of later calls', async () => {
  const author = await AuthorWorkspace.with({
    'good/main.mjs': serverSource(200),
    'fails/main.mjs': serverSource(500),
    'fixed/main.mjs': serverSource(204)
  })
  const [peer] = await author.start('--program good --ready /ready -- {node} main.mjs {port}', 1)
  await peer.until('serves', ({ served }) => served !== undefined)
  const released = await author.succeed(`release fails ${quickReleaseOptions}`)
  expect(released).toContain('1 of 1 live peers. No call has tested it yet')
  expect(released).toMatch(/Not tested: \S+ replayed nothing, because no recent read was sampled since the last start/)
  expect(await author.succeed('status --check')).toContain('untested v2: no call has tested it yet')

  await peer.stop()
  await peer.start({ words: ['--http', '0'] })
  await peer.until('serves', ({ served }) => served !== undefined)
  await send(peer, 150, 500)
  await peer.until('has a verdict', ({ failsCalls }) => failsCalls?.version === 2)
  const { code, out, err } = await author.run('status --check')
  expect([code, out + err]).toEqual([
    1,
    expect.stringMatching(/Version 2 is committed here.*100 % of its calls failed/)
  ])

  const result = await author.succeed(`release fixed ${quickReleaseOptions} --json`)
  expect(JSON.parse(result.trim().split('\n').at(-1)!)).toMatchObject({ version: 3, done: true, untested: 1 })
  expect(result).toContain('{"kind":"noSample","result":"untested","peers":1,')
  expect((await peer.control.rollOut(2)).outcome).toBe('complete')
  await send(peer, 20, 204)
  await peer.until('has tested the fix', ({ untested }) => untested === undefined)
  await author.succeed('status --check')
})

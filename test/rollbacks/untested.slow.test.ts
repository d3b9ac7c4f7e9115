import type { LocalPeer } from '@instar/local-network'
import { expect, test } from 'vitest'
import { Author, quickly } from '../fixtures/releases.js'

/** A program whose health check always passes, and that answers all other requests with this status. */
const server = (status: number): string => `
import { createServer } from 'node:http'
createServer(({ url }, response) => response.writeHead(url === '/ready' ? 200 : ${status}).end())
  .listen(Number(process.argv[2]), '127.0.0.1')`

async function start(count: number) {
  const author = await Author.with({
    'good/main.mjs': server(200),
    'fails/main.mjs': server(500),
    'fixed/main.mjs': server(204),
    'refuses/main.mjs': server(403)
  })
  const peers = await author.start('--program good --ready /ready -- {node} main.mjs {port}', count)
  for (const peer of peers) await peer.until('serves', ({ served }) => served !== undefined)
  return { author, peers }
}

async function send(peer: LocalPeer, count: number, status: number): Promise<void> {
  for (let i = 0; i < count; i++) expect((await fetch(new URL('/', peer.httpUrl))).status).toBe(status)
}

test('an idle peer commits, says so, and reports the errors of later calls', { timeout: 120_000 }, async () => {
  const { author, peers } = await start(1)
  const [peer] = peers
  expect(await author.succeed(`release fails ${quickly}`)).toContain('1 of 1 live peers. No call has tested it yet')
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

  const result = await author.succeed(`release fixed ${quickly} --json`)
  expect(JSON.parse(result.trim().split('\n').at(-1)!)).toMatchObject({ version: 3, done: true, untested: 1 })
  expect((await peer.control.rollOut(2)).outcome).toBe('complete')
  await send(peer, 20, 204)
  await peer.until('has tested the fix', ({ untested }) => untested === undefined)
  await author.succeed('status --check')
})

test('a canary that refuses all calls holds the other peer past the deadline', { timeout: 120_000 }, async () => {
  const { author, peers } = await start(2)
  for (const peer of peers) await send(peer, 20, 200)
  const terms = '--health idle-commit:1h --deadline 20s --deadline-spread 0s --timeout 1s'
  const release = author.fail(1, `release refuses ${quickly} ${terms}`)
  const runs = () => Promise.all(peers.map(async peer => (await peer.status()).running.version))
  await expect.poll(runs, { timeout: 60_000 }).toContain(2)
  const first = (await runs()).indexOf(2)
  const [canary, other] = [peers[first]!, peers[1 - first]!]
  await send(canary, 20, 403)
  expect(await release).toContain('Version 2 is in doubt')
  await other.until('knows of the doubt', ({ problems }) => problems.some(each => each.includes('is in doubt at')))
  const { code, out, err } = await author.run(`status --check --data peer-${2 - first}`)
  expect([code, out + err]).toEqual([1, expect.stringMatching(/accepted only 0 of 20 calls.*`instar resume 2`/)])

  await other.until('is overdue', ({ problems }) => problems.some(each => /overdue.*in doubt/.test(each)))
  await author.succeed('resume 2 --reason expected --yes')
  await other.until('goes on', ({ running }) => running.version === 2)
})

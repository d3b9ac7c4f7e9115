import type { LocalPeer } from '@instar/cli/testing'
import { expect } from 'vitest'
import { AuthorWorkspace } from '../fixtures/releases.js'

/** Returns the source of a program whose health check always passes, and that responds to all other requests with this status. */
const serverSource = (status: number): string => `
import { createServer } from 'node:http'
createServer(({ url }, response) => response.writeHead(url === '/ready' ? 200 : ${status}).end())
  .listen(Number(process.argv[2]), '127.0.0.1')`

/** Starts peers of a good program. The author also has releases that fail or refuse all calls. */
export async function start(count: number) {
  const author = await AuthorWorkspace.with({
    'good/main.mjs': serverSource(200),
    'fails/main.mjs': serverSource(500),
    'fixed/main.mjs': serverSource(204),
    'refuses/main.mjs': serverSource(403)
  })
  const peers = await author.start('--program good --ready /ready -- {node} main.mjs {port}', count)
  for (const peer of peers) await peer.until('serves', ({ served }) => served !== undefined)
  return { author, peers }
}

/** Sends requests, each of which must get this status. */
export async function send(peer: LocalPeer, count: number, status: number): Promise<void> {
  for (let i = 0; i < count; i++) expect((await fetch(new URL('/', peer.httpUrl))).status).toBe(status)
}

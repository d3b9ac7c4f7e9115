// A web application without local data, and its callers.

import { once } from 'node:events'
import { request, type IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { setTimeout as delay } from 'node:timers/promises'
import type { LocalPeer } from '@instar/cli/testing'
import { expect, onTestFinished } from 'vitest'
import { fetchJson } from '../fixtures/releases.js'
import { findChildPids } from './programs.js'

/**
 * Returns the source of a server that responds to each request and each WebSocket message with its release name. `/run` returns an id of
 * the process, and `/exit` makes the process exit.
 * @param first code that runs before the server listens, except in a rehearsal
 */
export const overlapServerSource = (release: string, first = ''): string => `
import { createServer } from 'node:http'
const run = Math.random()
if (!process.env.INSTAR_REHEARSAL) { process.title = 'is ${release}'; ${first} }
createServer((request, response) => {
  if (request.url === '/exit') process.exit(1)
  request.resume().on('end', () => response.end(JSON.stringify(request.url === '/run' ? run : '${release}')))
}).on('upgrade', (_, socket) => {
  socket.write('HTTP/1.1 101 OK\\r\\nconnection: upgrade\\r\\nupgrade: websocket\\r\\n\\r\\n')
  socket.on('error', () => {}).on('data', message => '' + message === 'exit' ? process.exit(1) : socket.write('${release}'))
}).listen(Number(process.env.PORT), '127.0.0.1')`

export const pollOptions = { timeout: 60_000 }

/** Whether a process of this release runs. */
export const isRunning = async (peer: LocalPeer, release: string) =>
  (await findChildPids(peer, `is ${release}`)).length > 0

/**
 * Keeps making a call, such as a POST on a kept-alive connection, which the peer must not retry. `stop` returns the responses, without
 * consecutive duplicates.
 */
export function keepCalling(call: () => Promise<unknown>) {
  const seen: unknown[] = []
  const over = new AbortController()
  const calling = (async () => {
    for (let isLast = false; !isLast;) {
      await delay(5)
      isLast = over.signal.aborted
      const answer = await call().catch(String)
      if (answer !== seen.at(-1)) seen.push(answer)
    }
    return seen
  })()
  const stop = () => {
    over.abort()
    return calling
  }
  onTestFinished(() => over.abort())
  return { stop }
}

export const createPostCall = (peer: LocalPeer) => () => fetchJson(peer, '/', 'x')

/** Begins an upload. The returned function finishes the upload, and returns the response. */
export function beginUpload(peer: LocalPeer): () => Promise<unknown> {
  const upload = request(new URL('/', peer.httpUrl), { method: 'POST' })
  const answered = once(upload, 'response') as Promise<[IncomingMessage]>
  answered.catch(() => undefined)
  const sending = setInterval(() => upload.writableEnded || upload.write('x'), 50)
  onTestFinished(() => clearInterval(sending))
  return async () => {
    upload.end()
    return JSON.parse(await text((await answered)[0])) as unknown
  }
}

export async function openWebSocket(peer: LocalPeer): Promise<Socket> {
  const opening = request(new URL('/', peer.httpUrl), { headers: { connection: 'upgrade', upgrade: 'websocket' } })
  const [, socket] = (await once(opening.end(), 'upgrade')) as [IncomingMessage, Socket]
  onTestFinished(() => void socket.destroy())
  return socket.on('error', () => undefined)
}

/** Sends a WebSocket message, and returns the response. */
export async function sendWebSocketMessage(socket: Socket): Promise<string> {
  socket.write('?')
  return String(await once(socket, 'data', { signal: AbortSignal.timeout(pollOptions.timeout) }))
}

/** Waits until no process of this release is left. */
export const untilReleaseExited = (peer: LocalPeer, release: string) =>
  expect.poll(() => isRunning(peer, release), pollOptions).toBe(false)

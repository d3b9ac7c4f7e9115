import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { onTestFinished, vi } from 'vitest'
import * as z from 'zod'
import { topic, topics, type TopicsInit } from '../src/index.js'

export const json = {
  encode: (value: unknown) => new TextEncoder().encode(JSON.stringify(value)),
  decode: (bytes: Uint8Array): unknown => JSON.parse(new TextDecoder().decode(bytes))
}
export const oldPosts = topic('posts', z.object({ text: z.string() }), json)
export const newPosts = topic('posts', z.object({ body: z.string(), tags: z.array(z.string()) }), json)

/** A stand-in for a signature: a signed message ends with the sum of its bytes. */
export const signing = {
  sign: (bytes: Uint8Array) => Uint8Array.of(...bytes, sumOf(bytes)),
  verify: (bytes: Uint8Array) => bytes.at(-1) === sumOf(bytes.subarray(0, -1)) && bytes.subarray(0, -1)
}
const sumOf = (bytes: Uint8Array): number => bytes.reduce((sum, each) => sum + each, 0) % 256

interface Request {
  readonly id: number
  readonly version: number
  readonly message: string
  readonly isBroadcast: boolean
  readonly counts?: unknown[]
}

/** Speaks the protocol of an Instar peer, and converts between `oldPosts` in version 1 and `newPosts` in version 2. */
export async function startFakePeer(version: 1 | 2) {
  const folder = await mkdtemp(join(tmpdir(), 'instar-'))
  const [socket, sockets] = [join(folder, 'socket'), new Set<Socket>()]
  const { fingerprint } = version === 1 ? oldPosts : newPosts
  const peer = {
    requests: new Array<Request>(),
    counts: new Array<unknown>(),
    /** While this is pending, the peer does not respond. */
    responding: Promise.resolve(),
    /** Ends all connections in the middle of a line. */
    disconnect: () => sockets.forEach(each => each.end('{"id":', () => each.destroy())),
    /** Creates the service as a program of this peer would. */
    topics(init: Partial<TopicsInit> = {}) {
      vi.stubEnv(
        'INSTAR_TOPICS',
        JSON.stringify({ socket, key: 'k', version, contract: version, topics: { posts: { first: 1, fingerprint } } })
      )
      const factory = topics({ ...signing, ...init })
      vi.unstubAllEnvs()
      return factory
    }
  }
  const server = createServer(connection => {
    // A write fails if the service has closed its end.
    sockets.add(connection.on('error', () => undefined).on('close', () => sockets.delete(connection)))
    createInterface(connection)
      .on('error', () => undefined)
      .on('line', line => {
        const request = JSON.parse(line) as Request
        peer.counts.push(...(request.counts ?? []))
        if (!('id' in request)) return
        peer.requests.push(request)
        void peer.responding.then(() =>
          connection.write(`${JSON.stringify({ id: request.id, ...convert(request) })}\n`)
        )
      })
  })
  await once(server.listen(socket), 'listening')
  onTestFinished(async () => {
    peer.disconnect()
    await once(server.close(), 'close')
    await rm(folder, { recursive: true })
  })
  return peer
}

function convert({ version, message }: Request): object {
  if (version > 2) return { code: 'NotYet', reason: 'unknown' }
  const { text, body, tags = [] } = json.decode(Buffer.from(message, 'base64')) as Record<string, string>
  if (tags.length > 0) return { code: 'Disallowed', reason: 'it has tags' }
  const converted = version === 1 ? { body: text, tags } : { text: body }
  return { message: Buffer.from(json.encode(converted)).toString('base64') }
}

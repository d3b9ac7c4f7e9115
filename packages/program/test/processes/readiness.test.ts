import { once } from 'node:events'
import { createServer } from 'node:http'
import { createServer as createHttp2Server, type ServerHttp2Stream } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { expect, it, onTestFinished } from 'vitest'
import { checkReady, type ReadyCheck } from '../../src/processes/readiness.js'

it('names the setting that raises the time limit of a check, and obeys it', async () => {
  const server = createServer((_, response) => setTimeout(() => response.end(), 200)).listen(0, '127.0.0.1')
  onTestFinished(() => server.close().closeAllConnections())
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const check: ReadyCheck = {
    ready: '/',
    endpoints: [{ name: 'port', kind: 'http', host: '127.0.0.1', port }],
    launch: () => Promise.reject(new Error('this check has no command'))
  }
  const { signal } = new AbortController()
  expect((await checkReady(check, 1, signal))?.words).toMatch(/no answer within 1 ms .*timing\.limitFactor/)
  expect(await checkReady({ ...check, checkMs: 60_000 }, 1, signal)).toBeUndefined()
})

const answer = (status: number, body: number[]) => (stream: ServerHttp2Stream) => {
  stream.respond({ 'content-type': 'application/grpc' }, { waitForTrailers: true })
  stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': status })).end(Buffer.from(body))
}

it.for<[string, (stream: ServerHttp2Stream) => void, object | undefined]>([
  ['passes a server that says SERVING', answer(0, [0, 0, 0, 0, 2, 8, 1]), undefined],
  ['fails a server that says NOT_SERVING', answer(0, [0, 0, 0, 0, 2, 8, 2]), { isSilent: false }],
  ['fails a server without the service', answer(12, []), { words: expect.stringContaining('UNIMPLEMENTED') as string }],
  ['finds a server silent that drops the call', stream => stream.session?.destroy(), { isSilent: true }]
])('the check grpc %s', async ([, onCall, unready]) => {
  const server = createHttp2Server().on('stream', onCall).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const check: ReadyCheck = {
    ready: 'grpc',
    endpoints: [{ name: 'port', kind: 'grpc', host: '127.0.0.1', port }],
    launch: () => Promise.reject(new Error('this check has no command'))
  }
  expect(await checkReady(check, 60_000, new AbortController().signal)).toEqual(
    unready && expect.objectContaining(unready)
  )
})

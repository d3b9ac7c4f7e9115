import { hash } from 'node:crypto'
import { once } from 'node:events'
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { CallError } from '@instar/formats'
import { expect, test } from 'vitest'
import { resolveQuotaAccount } from '../../src/http/connection-limiter.js'
import { startListener } from '../http-listener.js'
import { needs } from '../../../../test/fixtures/needs.js'

const mirror: RequestListener = (request, response) => void request.pipe(response)
const silent: RequestListener = () => undefined
const head = (line: string, more = '') => `${line} HTTP/1.1\r\nHost: localhost\r\n${more}\r\n`
const closed = (socket: Socket) => new Promise(resolve => socket.resume().on('close', resolve))
type Arrival = [IncomingMessage, ServerResponse]

test('pipes bodies that are larger than its memory limit, with a length or in chunks', async () => {
  const { ask } = await startListener({ program: mirror, memoryBytesMax: 3 * 2 ** 20 })
  const sent = 'abcdefg'.repeat(700_000)
  for (const headers of [{}, { 'transfer-encoding': 'chunked' }])
    expect((await ask('PUT /file', headers, `"${sent}"`)).body === sent).toBe(true)
})

test('a switch repeats an interrupted PUT with its body, and never a POST', async () => {
  const { ask, gate, open, server } = await startListener({ program: silent })
  const put = ask('PUT /a', { 'transfer-encoding': 'chunked' }, '1')
  await once(server, 'request')
  const post = ask('POST /a', {}, '2')
  await once(server, 'request')
  await gate.drain(0)
  const held = ask('POST /a', {}, '3')
  expect(await post).toMatchObject({ status: 502, body: { code: 'Upgrading', executed: 'unknown' } })
  server.on('request', mirror)
  open()
  expect([await put, await held]).toMatchObject([{ body: 1 }, { body: 3 }])
})

test('a request that breaks the program is sent only twice, and counts as a fault', async () => {
  const { ask, outcomes } = await startListener({ program: ({ socket }) => socket.destroy() })
  expect(await ask('GET /a')).toMatchObject({ status: 502 })
  expect(outcomes).toEqual(['OutOfContract', 'OutOfContract'])
})

test('a program that switches protocols unasked causes status 502', async () => {
  const { ask } = await startListener({
    program: (_, response) => response.writeHead(101, { connection: 'upgrade', upgrade: 'other' }).end()
  })
  expect(await ask('POST /a')).toMatchObject({ status: 502 })
})

test('a request that has waited too long for a switch is told to retry', async () => {
  const { ask, gate } = await startListener({ holdMs: 5 })
  gate.hold()
  expect(await ask('POST /a')).toMatchObject({
    status: 503,
    headers: { 'retry-after': '1', 'content-type': 'application/problem+json' },
    body: { executed: 'no' }
  })
})

test('a peer that refuses commands forwards only requests that change nothing', async () => {
  const { ask } = await startListener({ refusal: new CallError('Copied', { message: 'a copy runs' }) })
  expect([await ask('GET /a'), await ask('PUT /a')]).toMatchObject([{ status: 200 }, { body: { code: 'Copied' } }])
})

test('a switch closes WebSockets and event streams at once, and does not wait for a slow small upload', async () => {
  const { port, server, gate, begin, raw } = await startListener({
    program: (_, response) => response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders()
  })
  server.on('upgrade', ({ headers }, socket) => {
    const accept = hash('sha1', `${headers['sec-websocket-key'] ?? ''}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`, 'base64')
    socket.write(
      `HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: ${accept}\r\n\r\n`
    )
    socket.once('data', () => socket.write('\x81\x04pong', 'latin1')).on('end', () => socket.end())
  })
  raw(`${head('POST /a', 'Content-Length: 2\r\n')}1`)
  const events = await begin('GET /events')
  const webSocket = new WebSocket(`ws://127.0.0.1:${port}/live`)
  await once(webSocket, 'open')
  webSocket.send('ping')
  expect(await once(webSocket, 'message')).toMatchObject([{ data: 'pong' }])
  await Promise.all([once(webSocket, 'close'), expect(text(events)).rejects.toThrow('aborted'), gate.drain(3_600_000)])
})

test('closes connections that stop sending or reading, and keeps one that waits for the program', async () => {
  const { ask, raw, server, gate } = await startListener({ program: silent, stallMs: 300 })
  const patient = ask('GET /slow')
  const [, slow] = (await once(server, 'request')) as Arrival
  const stalled = ['GET /a HT', `${head('POST /a', 'Content-Length: 2\r\n')}1`].map(bytes => closed(raw(bytes)))
  const notReading = raw(head('GET /endless'))
  const [, endless] = (await once(server, 'request')) as Arrival
  const zeros: Readable = new Readable({ read: () => zeros.push(Buffer.alloc(65_536)) })
  await Promise.all([...stalled, once(zeros.pipe(endless), 'close')])
  notReading.destroy()
  slow.end('1')
  expect(await patient).toMatchObject({ body: 1 })
  await gate.drain(3_600_000)
})

test('neither a busy caller nor idle connections lock out another caller', async () => {
  const { ask, begin, raw, tokens } = await startListener({
    requestsMax: 2,
    unknownConnectionsMax: 1,
    memoryBytesMax: 100,
    program: ({ url }, response) => (url === '/stream' ? response.flushHeaders() : response.end())
  })
  const other = { 'instar-token': (await tokens.create({ name: 'other' })).secret }
  const stream = await begin('GET /stream')
  await Promise.race([closed(raw('')), closed(raw(''))])
  expect(await ask('GET /a')).toMatchObject({ status: 503, body: { code: 'Busy' } })
  expect(await ask('PUT /a', other, 'x'.repeat(51))).toMatchObject({ status: 503, body: { code: 'Busy' } })
  expect(await ask('PUT /a', other, 'x'.repeat(50))).toMatchObject({ status: 200 })
  stream.destroy()
  await expect.poll(() => ask('GET /a')).toMatchObject({ status: 200 })
})

test.for(['directly', 'through a local proxy'])(
  'an address that fills a public port %s makes room for others',
  needs('Linux'),
  async way => {
    const { raw } = await startListener({ settings: { public: true }, connectionsMax: 3, program: mirror })
    async function idle(address: string) {
      const socket =
        way === 'directly' ? raw(head('GET /'), address) : raw(head('GET /', `X-Forwarded-For: ${address}\r\n`))
      await once(socket, 'data')
      return socket
    }
    const [early, first, second] = [await idle('127.0.0.2'), await idle('127.0.0.3'), await idle('127.0.0.3')]
    const [late] = await Promise.all([idle('127.0.0.4'), closed(first)])
    for (const socket of [early, second, late]) {
      socket.write(head('GET /', 'Connection: close\r\n'))
      expect(await text(socket)).toContain('200 OK')
    }
  }
)

test('silent connections of one address do not displace a slow caller', needs('Linux'), async () => {
  const { raw } = await startListener({ settings: { public: true }, unknownConnectionsMax: 2 })
  const slow = raw('')
  await once(slow, 'connect')
  await Promise.race([closed(raw('', '127.0.0.2')), closed(raw('', '127.0.0.2'))])
  slow.write(head('GET /', 'Connection: close\r\n'))
  expect(await text(slow)).toContain('200 OK')
})

test('the open requests of one caller behind a local proxy do not lock out the others', async () => {
  const { ask, begin } = await startListener({
    settings: { public: true },
    requestsMax: 2,
    program: ({ url }, response) => (url === '/stream' ? response.flushHeaders() : response.end())
  })
  const stream = await begin('GET /stream', { 'x-forwarded-for': '192.0.2.1' })
  expect(await ask('GET /a', { 'x-forwarded-for': '192.0.2.9, 192.0.2.1' })).toMatchObject({ status: 503 })
  await expect.poll(() => ask('GET /a', { 'x-forwarded-for': '192.0.2.2' })).toMatchObject({ status: 200 })
  stream.destroy()
})

test.for([
  ['::ffff:192.0.2.1', '192.0.2.2', '192.0.2.1'],
  ['127.0.0.1', 'unknown', '127.0.0.1'],
  ['::1', '2001:db8::1', '2001:db8:0:0::/64'],
  ['2001:db8::7:1:2:3:4', '', '2001:db8:0:7::/64']
])('a connection from %s that is forwarded for "%s" counts as %s', ([address, forwardedFor, account]) => {
  expect(resolveQuotaAccount(address, forwardedFor)).toBe(account)
})

test('answers pipelined requests in order, and closes a connection with too many', async () => {
  const { raw } = await startListener({ pipelinedMax: 2 })
  const requests = `${head('GET /1')}${head('POST /2', 'Content-Length: 1\r\n')}x${head('GET /3', 'Connection: close\r\n')}`
  expect(await text(raw(requests))).toMatch(/"\/1".*"\/2".*"\/3"/s)
  await closed(raw(head('GET /a').repeat(4)))
})

test('ends the request to the program if a caller leaves before its WebSocket is accepted', async () => {
  const { raw, server } = await startListener({ program: silent })
  const caller = raw(head('GET /live', 'Connection: upgrade\r\nUpgrade: websocket\r\n'))
  const [, response] = (await once(server, 'request')) as Arrival
  caller.end()
  await once(response, 'close')
})

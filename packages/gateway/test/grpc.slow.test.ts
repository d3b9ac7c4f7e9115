// A client and a server of grpc-js, with the listener between them. Their messages are plain text.

import { once } from 'node:events'
import {
  connect,
  createServer as createHttp2Server,
  type IncomingHttpHeaders,
  type ServerHttp2Stream
} from 'node:http2'
import { createServer, type AddressInfo, type Socket } from 'node:net'
import { promisify } from 'node:util'
import * as grpc from '@grpc/grpc-js'
import { CallError } from '@instar/formats'

import { decodeValue, encodeValue, frameGrpcMessage } from '@instar/simulator-runtime/codec'
import { expect, onTestFinished, test } from 'vitest'
import { checkListener } from '../src/check-listeners.js'
import { rejectGrpcConnection } from '../src/grpc/grpc-connection.js'
import type { ServedVersionsSnapshot } from '../src/http/route-request.js'
import { startListener } from './http-listener.js'

type Duplex = grpc.ServerDuplexStream<string, string>
const { status } = grpc
const codec = [(text: string) => Buffer.from(text), String] as const

function metadataOf(entries: Record<string, string | Buffer | string[]>): grpc.Metadata {
  const metadata = new grpc.Metadata()
  for (const [name, values] of Object.entries(entries)) for (const value of [values].flat()) metadata.add(name, value)
  return metadata
}

const echo = (call: Duplex) => void call.on('data', (text: string) => call.write(text)).on('end', () => call.end())
const failWith = (call: Duplex, code: number) => call.emit('error', { code, details: 'on purpose: 100 %' })

function clientAt(port: number, settings = {}) {
  const client = new grpc.Client(`127.0.0.1:${port}`, grpc.credentials.createInsecure(), {
    'grpc.enable_retries': 0,
    ...settings
  })
  onTestFinished(() => client.close())
  const open = (entries = {}, options = {}, path = '/test.Any/Call') => {
    const call = client.makeBidiStreamRequest<string, string>(path, ...codec, metadataOf(entries), options)
    const texts: string[] = []
    call.on('error', () => undefined).on('data', (text: string) => texts.push(text))
    const ended = new Promise<grpc.StatusObject>(resolve => call.on('status', resolve))
    return { call, texts, ended: ended.then(({ code, details, metadata }) => ({ code, details, metadata, texts })) }
  }
  const ask = (text: string, ...rest: Parameters<typeof open>) => {
    const { call, ended } = open(...rest)
    call.end(text)
    return ended
  }
  return { open, ask }
}

async function start(handler: (call: Duplex) => void = echo, options: Parameters<typeof startListener>[0] = {}) {
  const server = new grpc.Server()
  const arrivals: Duplex[] = []
  const handle = (call: Duplex) => arrivals.push(call) && handler(call)
  for (const path of ['/test.Any/Call', '/grpc.health.v1.Health/Check']) server.register(path, handle, ...codec, 'bidi')
  const bind = promisify(server.bindAsync.bind(server))
  const grpcPort = await bind('127.0.0.1:0', grpc.ServerCredentials.createInsecure())
  onTestFinished(() => server.forceShutdown())
  const listener = await startListener({ ...options, grpcPort })
  const arrival = async (index = 0) => {
    await expect.poll(() => arrivals.length, { interval: 2 }).toBeGreaterThan(index)
    return arrivals[index]!
  }
  return {
    ...listener,
    ...clientAt(listener.port),
    askHttp: listener.ask,
    reopen: listener.open,
    arrivals,
    arrival,
    server,
    grpcPort
  }
}

test('metadata, messages and trailers pass in both directions', async () => {
  const sent = { 'key-bin': Buffer.from([0, 255]), colour: 'red', 'instar-caller': 'forged' }
  const { open, arrival } = await start(call => {
    call.sendMetadata(metadataOf({ first: '1' }))
    call.on('data', (text: string) => call.write(text)).on('end', () => call.end(metadataOf({ last: '2' })))
  })
  const { call, ended } = open(sent)
  const headers = once(call, 'metadata') as Promise<[grpc.Metadata]>
  const texts = ['a', '', 'b'.repeat(3e6)]
  for (const text of texts) call.write(text)
  call.end()
  expect((await arrival()).metadata.getMap()).toMatchObject({ ...sent, 'instar-caller': 'http:(local)' })
  expect((await headers)[0].getMap()).toMatchObject({ first: '1', 'instar-version': '1' })
  const { code, metadata, texts: received } = await ended
  expect([code, metadata.get('last'), received.map(each => each.length)]).toEqual([status.OK, ['2'], [1, 0, 3e6]])
})

test("the program's status reaches the caller, and counts like the HTTP status with the same meaning", async () => {
  const { ask, outcomes } = await start(call => call.on('data', code => failWith(call, Number(code))))
  const refusals = [status.NOT_FOUND, status.INVALID_ARGUMENT, status.UNIMPLEMENTED, status.RESOURCE_EXHAUSTED]
  const errors = [status.INTERNAL, status.UNKNOWN, status.UNAVAILABLE, status.DATA_LOSS, status.DEADLINE_EXCEEDED]
  for (const code of [...refusals, ...errors])
    expect(await ask(`${code}`)).toMatchObject({ code, details: 'on purpose: 100 %' })
  expect(outcomes).toEqual([...refusals.map(() => 'Failed'), ...errors.map(() => 'OutOfContract')])
})

test('the program gets the deadline', async () => {
  const { ask, arrival } = await start(() => undefined)
  const deadline = Date.now() + 3_600_000
  const ended = ask('a', {}, { deadline })
  const call = await arrival()
  expect(Math.abs(Number(call.getDeadline()) - deadline)).toBeLessThan(60_000)
  call.end()
  await ended
})

test('a missed deadline cancels the call at the program, and is no error', async () => {
  const { ask, arrivals, outcomes } = await start(() => undefined)
  // On a slow machine, a short deadline can pass before the call reaches the program.
  for (let ms = 200; arrivals.length === 0; ms *= 2)
    expect(await ask('a', {}, { deadline: Date.now() + ms })).toMatchObject({ code: status.DEADLINE_EXCEEDED })
  await expect.poll(() => arrivals[0]!.cancelled).toBe(true)
  expect(outcomes).toEqual([])
})

test('a call ends at its deadline while it waits for a switch, even if its client does not end it', async () => {
  const { port, gate } = await start()
  gate.hold()
  const session = connect(`http://127.0.0.1:${port}`)
  onTestFinished(() => session.destroy())
  const headers = { ':method': 'POST', ':path': '/test.Any/Call', 'content-type': 'application/grpc' }
  const [answer] = (await once(session.request({ ...headers, 'grpc-timeout': '20m' }), 'response')) as [
    IncomingHttpHeaders
  ]
  expect(answer['grpc-status']).toBe(`${status.DEADLINE_EXCEEDED}`)
})

test('a cancelled upload reaches the program as a cancellation, and not as its end', async () => {
  const program = createHttp2Server().listen(0, '127.0.0.1')
  onTestFinished(() => void program.close())
  await once(program, 'listening')
  const { port } = await startListener({ grpcPort: (program.address() as AddressInfo).port })
  const session = connect(`http://127.0.0.1:${port}`)
  onTestFinished(() => session.destroy())
  const cancel = new AbortController()
  const headers = { ':method': 'POST', ':path': '/a.B/C', 'content-type': 'application/grpc', colour: ['red', 'blue'] }
  session
    .request(headers, { signal: cancel.signal })
    .on('error', () => undefined)
    .write(frameGrpcMessage(Buffer.from('half')))
  const [stream, , , raw] = (await once(program, 'stream')) as [ServerHttp2Stream, unknown, unknown, string[]]
  expect(raw.join()).toContain('colour,red,colour,blue')
  let isEnded = false
  await once(
    stream.on('end', () => (isEnded = !stream.closed)),
    'data'
  )
  cancel.abort()
  await once(stream, 'close')
  expect([stream.rstCode, isEnded]).toEqual([8, false])
})

test('a caller that does not read holds the program back', async () => {
  const { open, arrival } = await start(() => undefined)
  open().call.pause().end('a')
  const call = await arrival()
  let megabytes = 0
  for (let turn = 0; turn < 3000; turn++) {
    await new Promise(setImmediate)
    if (call.writableLength === 0) megabytes += Number(call.write('x'.repeat(1e6)) || true)
  }
  expect(megabytes).toBeLessThan(40)
})

test('at a switch, streams end with UNAVAILABLE, a running call finishes, and a new call waits', async () => {
  const { open, ask, gate, arrival, arrivals, outcomes, reopen } = await start(() => undefined)
  const watching = ask('a stream of answers')
  ;(await arrival(0)).write('first')
  const idle = open().ended
  await arrival(1)
  const running = ask('slow')
  const slow = await arrival(2)
  const drained = gate.drain(60_000)
  const waiting = ask('new')
  expect(await Promise.all([watching, idle])).toMatchObject([
    { code: status.UNAVAILABLE, texts: ['first'] },
    { code: status.UNAVAILABLE }
  ])
  slow.end()
  await drained
  expect([(await running).code, arrivals.length]).toEqual([status.OK, 3])
  reopen()
  ;(await arrival(3)).end()
  expect((await waiting).code).toBe(status.OK)
  expect(outcomes).toEqual(['ok', 'ok', 'ok'])
})

test('a stream that is cut within a message ends with UNAVAILABLE too', async () => {
  const program = createHttp2Server().listen(0, '127.0.0.1')
  onTestFinished(() => void program.close())
  program.on('stream', (stream: ServerHttp2Stream) => {
    stream.on('error', () => undefined).respond({ 'content-type': 'application/grpc' })
    stream.write(
      Buffer.concat([frameGrpcMessage(Buffer.from('whole')), frameGrpcMessage(Buffer.from('half')).subarray(0, 7)])
    )
  })
  await once(program, 'listening')
  const { port, gate } = await startListener({ grpcPort: (program.address() as AddressInfo).port })
  const { call, ended } = clientAt(port).open()
  await once(call, 'data')
  await gate.drain(0)
  expect(await ended).toMatchObject({ code: status.UNAVAILABLE, texts: ['whole'] })
})

test('a call that never reached the program is sent again, and one that the program drops is an error', async () => {
  const { ask, gate, reopen, server, arrival, outcomes } = await start(() => undefined)
  const closed = createServer().listen(0, '127.0.0.1')
  await once(closed, 'listening')
  gate.open({ revision: 1, ports: new Map([['port', (closed.address() as AddressInfo).port]]) })
  closed.close()
  const entered = gate.enter.bind(gate)
  gate.enter = (...args) => {
    const result = entered(...args)
    reopen()
    return result
  }
  const ended = ask('once')
  expect(await once(await arrival(), 'data')).toEqual(['once'])
  server.forceShutdown()
  const { code, metadata } = await ended
  expect([code, metadata.get('instar-executed'), outcomes]).toEqual([
    status.UNAVAILABLE,
    ['unknown'],
    ['OutOfContract']
  ])
})

test('tokens work as for HTTP, and a revoked token ends its stream', async () => {
  const { ask, open, tokens, arrivals } = await start(echo, { settings: { requireToken: true } })
  const bearer = async (name: string, scope: 'read' | 'write') => ({
    authorization: `Bearer ${(await tokens.create({ name, scope })).secret}`
  })
  const [reader, writer] = [await bearer('reader', 'read'), await bearer('writer', 'write')]
  expect((await ask('a')).code).toBe(status.UNAUTHENTICATED)
  expect((await ask('a', reader)).code).toBe(status.PERMISSION_DENIED)
  expect(arrivals).toEqual([])
  expect((await ask('a', reader, {}, '/grpc.health.v1.Health/Check')).code).toBe(status.OK)
  const { call, ended } = open(writer)
  call.write('a')
  await once(call, 'data')
  const seen = arrivals[1]!.metadata.getMap()
  expect([seen['instar-caller'], seen['authorization']]).toEqual(['token:writer', undefined])
  await tokens.revoke('writer')
  expect((await ended).code).toBe(status.PERMISSION_DENIED)
  tokens.revokeDuringDowntime('reader')
  expect((await ask('a', reader, {}, '/grpc.health.v1.Health/Check')).code).toBe(status.UNAUTHENTICATED)
})

test('one caller gets only half of the open calls', async () => {
  const { open, ask, arrival } = await start(echo, { requestsMax: 4 })
  const streams = [open(), open()]
  await arrival(1)
  expect((await ask('a')).metadata.get('instar-code')).toEqual(['Busy'])
  for (const { call } of streams) call.end()
  await expect.poll(async () => (await ask('a')).code).toBe(status.OK)
})

test('an HTTP/1.1 request never reaches a gRPC program, so it cannot fail a trial', async () => {
  const { askHttp, outcomes } = await start()
  expect(await askHttp('GET /metrics')).toMatchObject({
    status: 404,
    body: { detail: expect.stringContaining('gRPC') as string }
  })
  expect(outcomes).toEqual(['UnknownMethod'])
})

test('the check of an update passes a listener that forwards, although the program lacks the health service', async () => {
  const { port, grpcPort, arrivals, tokens } = await start(call => failWith(call, status.UNIMPLEMENTED))
  const service = { host: '127.0.0.1', port: grpcPort }
  const { secret } = await tokens.create({ name: 'check', scope: 'read' })
  const checked = { url: `http://127.0.0.1:${port}`, isGrpc: true, path: '/', secret, service }
  // Each of five kinds of access arrives directly and through the listener.
  expect([await checkListener(checked, AbortSignal.timeout(120_000)), arrivals.length]).toEqual([undefined, 10])
  expect(await checkListener({ ...checked, public: true }, AbortSignal.timeout(120_000))).toContain(
    'public caller behind a proxy'
  )
})

test('each call to an absent member gets UNAVAILABLE on a new connection', async () => {
  const error = new CallError('Unreachable', { message: 'The member is absent.' })
  const sockets: Socket[] = []
  const server = createServer(
    { pauseOnConnect: true },
    socket => sockets.push(socket) && rejectGrpcConnection(socket, error)
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const { ask } = clientAt((server.address() as AddressInfo).port)
  for (const count of [1, 2]) {
    expect(await ask('a')).toMatchObject({ code: status.UNAVAILABLE, details: error.message })
    await expect.poll(() => sockets.map(each => each.closed)).toEqual(Array(count).fill(true))
  }
})

/** Version 1 runs. A future simulation object passes `Call` on, translates `New`, and disallows `Watch`. */
function mixedMode(): ServedVersionsSnapshot {
  const method = (name: string, isStream: boolean, isPassed: boolean, more = {}) =>
    ({
      name,
      kind: 'command',
      http: { verb: 'POST', path: `/test.Any/${name}` },
      grpc: { isStream, isPassed },
      ...more
    }) as const
  const future = [
    method('Call', true, true),
    method('New', false, false),
    method('Watch', true, false, { disallowed: 'not yet' })
  ]
  const named = { className: 'Any', implementation: '' }
  const entries = [1, 2].map(
    version => ({ version, revision: version, className: 'Any', chainId: '', state: 'served' }) as const
  )
  return {
    running: 1,
    routes: { entries, served: [1, 2], newest: 2 },
    contractIdOf: () => undefined,
    facades: [
      { ...named, revision: 1, role: 'object', methods: [method('Call', true, false)] },
      { ...named, revision: 2, role: 'future', methods: future }
    ]
  }
}

test('at another version, an unchanged stream is piped, a changed one is refused, and a unary call is translated', async () => {
  const { ask, port } = await start(echo, {
    serving: mixedMode(),
    async router(_caller, { method }, envelope) {
      const [, sent, args] = decodeValue(envelope) as [string, string[], Uint8Array]
      const [request] = decodeValue(args) as [Uint8Array]
      const answer = encodeValue(Buffer.from(`${method} ${Buffer.from(request).toString()}`))
      return encodeValue([200, ['instar-trailer-colour', sent[sent.indexOf('colour') + 1]], answer])
    }
  })
  const newer = { 'instar-version': '2', colour: 'red' }
  expect(await ask('a', newer)).toMatchObject({ code: status.OK, texts: ['a'] })
  expect(await ask('a', newer, {}, '/test.Any/Watch')).toMatchObject({
    code: status.UNIMPLEMENTED,
    details: expect.stringContaining('not yet') as string
  })
  const compressing = clientAt(port, { 'grpc.default_compression_algorithm': grpc.compressionAlgorithms.gzip })
  const { texts, metadata } = await compressing.ask('a', newer, {}, '/test.Any/New')
  expect([texts, metadata.getMap()]).toEqual([['New a'], { colour: 'red' }])
  expect((await ask('a'.repeat(5e6), newer, {}, '/test.Any/New')).code).toBe(status.RESOURCE_EXHAUSTED)
})

test("a member's calls have its own version, and their statuses count for its error rate", async () => {
  const { listener } = await start(call => call.on('data', code => failWith(call, Number(code))), {
    serving: mixedMode()
  })
  const reports: string[] = []
  const server = createServer(socket => {
    const reporting = Object.assign(socket, { reportOutcome: (outcome: string) => reports.push(outcome) })
    listener.acceptMember({ peer: 'neighbour', isSelf: false, socket: reporting as never, version: () => 1 })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const { ask } = clientAt((server.address() as AddressInfo).port)
  for (const code of [
    status.NOT_FOUND,
    status.UNAVAILABLE,
    status.INVALID_ARGUMENT,
    status.UNIMPLEMENTED,
    status.INTERNAL
  ])
    await ask(`${code}`)
  expect((await ask('a', { 'instar-version': '2' }, {}, '/test.Any/New')).code).toBe(status.UNIMPLEMENTED)
  expect(reports).toEqual(['ok', 'InvalidInput', 'UnknownMethod', 'OutOfContract', 'UnknownMethod'])
})

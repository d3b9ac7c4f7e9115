import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { expect, test } from 'vitest'
import { startListener } from '../http-listener.js'
import { authenticateHttpRequest } from '../../src/http/access.js'
import { parseRequestHead } from '../../src/http/request-head.js'
import { needs } from '../../../../test/fixtures/needs.js'

test('a caller on another machine needs a token, and so does every caller if the operator requires it', () => {
  const head = parseRequestHead({ method: 'GET', url: '/', headers: { host: 'localhost' } })
  const from = (address: string, requireToken = false) =>
    authenticateHttpRequest(
      head,
      address,
      { address: '0', requireToken },
      { findTokenBySecret: () => expect.unreachable() }
    )
  for (const address of ['127.0.0.1', '::1', '::ffff:127.0.0.1']) expect(from(address)).toBeUndefined()
  for (const address of ['192.0.2.1', '::ffff:192.0.2.1', '2001:db8::1'])
    expect(() => from(address)).toThrow(/Bearer.*--http-public/)
  expect(() => from('127.0.0.1', true)).toThrow('Bearer')
})

test('after a restart, only callers with a token wait for the newest revocations', async () => {
  const { ask, tokens } = await startListener()
  const { secret } = await tokens.create({ name: 'shop' })
  tokens.revokeDuringDowntime('shop')
  expect((await ask('GET /')).status).toBe(200)
  expect((await ask('GET /', { 'instar-token': secret })).status).toBe(401)
})

test('cross-origin web pages, DNS rebinding and forwarded requests need a token', async () => {
  const { ask, tokens } = await startListener()
  const { secret } = await tokens.create({ name: 'shop' })
  for (const [status, headers] of [
    [403, { origin: 'https://foreign.example' }],
    [403, { origin: 'https://foreign.example', connection: 'upgrade', upgrade: 'websocket' }],
    [403, { host: 'rebound.example', origin: 'http://rebound.example' }],
    [403, { 'sec-fetch-site': 'cross-site', 'sec-fetch-dest': 'image' }],
    [401, { 'x-forwarded-for': '192.0.2.1' }],
    [401, { 'instar-token': 'instar_wrong' }]
  ] as const) {
    expect(await ask('GET /notes/1', headers)).toMatchObject({ status, body: { executed: 'no' } })
    expect(await ask('GET /notes/1', { ...headers, 'instar-token': secret })).toMatchObject({ status: 200 })
  }
})

test("a public listener leaves logins and Idempotency-Keys to the program, and protects Instar's own paths", async () => {
  const { ask } = await startListener({ settings: { public: true } })
  const headers = {
    host: 'git.example',
    origin: 'https://other.example',
    authorization: 'Bearer own',
    cookie: 'a=1',
    'idempotency-key': 'same',
    'x-forwarded-proto': 'https'
  }
  for (const url of ['/a', '/b'])
    expect((await ask(`POST ${url}`, headers)).body).toMatchObject({
      url,
      headers: { ...headers, 'instar-caller': 'http:(public)', 'x-forwarded-host': 'git.example' }
    })
  expect(await ask('GET /.instar/openapi.json', headers)).toMatchObject({ status: 403 })
  expect(await ask('GET /.instar/openapi.json', { 'x-forwarded-for': '192.0.2.1' })).toMatchObject({ status: 401 })
})

test('one public caller cannot lock out a caller with another address', needs('Linux'), async () => {
  const { begin, host, port } = await startListener({
    settings: { public: true },
    requestsMax: 3,
    program: (_, response) => response.flushHeaders()
  })
  const answers = [await begin('GET /a'), await begin('GET /a')]
  answers.push(...((await once(get({ host, port, localAddress: '127.0.0.2' }), 'response')) as [IncomingMessage]))
  expect(answers.map(answer => answer.destroy().statusCode)).toEqual([200, 503, 200])
})

test('an allowed web page passes the preflight, and can read answers and errors', async () => {
  const origin = 'https://app.example'
  const { ask } = await startListener({ settings: { origins: [origin] } })
  const headers = { 'access-control-allow-origin': origin }
  const question = { 'access-control-request-method': 'PUT', 'access-control-request-headers': 'instar-version' }
  expect(await ask('OPTIONS /notes/1', { origin, ...question })).toMatchObject({
    status: 204,
    headers: { ...headers, 'access-control-allow-methods': 'PUT', 'access-control-allow-headers': 'instar-version' }
  })
  expect(await ask('GET /notes/1', { origin })).toMatchObject({ status: 200, headers })
  expect(await ask('GET /notes/1', { origin, 'instar-version': '2' })).toMatchObject({ status: 503, headers })
  expect(await ask('OPTIONS /notes/1', { origin: `${origin}.org`, ...question })).toMatchObject({ status: 403 })
})

test("the program receives the caller's verified name, and never the secret", async () => {
  const { ask, tokens } = await startListener()
  const { secret } = await tokens.create({ name: 'shop' })
  const forged = { 'instar-caller': 'forged', instar_caller: 'forged', 'instar.caller': 'forged' }
  for (const { body } of [
    await ask('GET /a?b=1', { ...forged, authorization: `Bearer ${secret}` }),
    await ask('GET /a?b=1', { ...forged, 'instar-token': secret }),
    await ask(`GET /a?instar-token=${secret}&b=1&instar-version=1`)
  ]) {
    expect(body).toMatchObject({ url: '/a?b=1', headers: { 'instar-caller': 'token:shop' } })
    expect(JSON.stringify(body)).not.toMatch(/instar_|forged/)
  }
})

test('a token reaches only the class and the methods in its scope, however the path is spelled', async () => {
  const { ask, tokens } = await startListener()
  const reader = { 'instar-token': (await tokens.create({ name: 'a', class: 'Notes', methods: ['read'] })).secret }
  const stranger = { 'instar-token': (await tokens.create({ name: 'b', class: 'Mail' })).secret }
  expect(await ask('GET /notes/a%20b', reader)).toMatchObject({ status: 200 })
  for (const id of ['secrets', 'Secrets', '%73ecrets', '..', '%2e', 'a%2Fb', 'a;b', 'a/b', '1?_method=GET'])
    expect(await ask(`GET /notes/${id}`, reader), id).toMatchObject({ status: 403 })
  expect(await ask('DELETE /notes/1', reader)).toMatchObject({ status: 403 })
  expect(await ask('GET /notes/1', { ...reader, 'x-http-method-override': 'GET' })).toMatchObject({ status: 403 })
  expect(await ask('GET /notes/1', stranger)).toMatchObject({ status: 403 })
  const { body } = await ask('GET /notes/1', { ...reader, connection: 'upgrade', upgrade: 'other' })
  expect(body).toHaveProperty('url')
  expect(body).not.toHaveProperty('headers.upgrade')
})

test('revoking a token ends its open streams', async () => {
  const { begin, tokens } = await startListener({ program: (_, response) => response.flushHeaders() })
  const stream = await begin('GET /events', { 'instar-token': (await tokens.create({ name: 'a' })).secret })
  await Promise.all([expect(stream.toArray()).rejects.toThrow('aborted'), tokens.revoke('a')])
})

test('the expiry of a token ends its open streams, and later requests are told why', async () => {
  const { ask, begin, tokens, clock } = await startListener({ program: (_, response) => response.flushHeaders() })
  const headers = { 'instar-token': (await tokens.create({ name: 'a' })).secret }
  const stream = await begin('GET /events', headers)
  clock.aheadMs = 3_600_000
  await expect(stream.toArray()).rejects.toThrow('aborted')
  expect(await ask('GET /events', headers)).toMatchObject({
    status: 401,
    body: { detail: expect.stringContaining('a expired at') as string }
  })
})

test('the scope read allows only requests that change nothing, also on routes that no contract declares', async () => {
  const { ask, tokens } = await startListener()
  const reader = { 'instar-token': (await tokens.create({ name: 'a', scope: 'read' })).secret }
  for (const line of ['GET /notes/1', 'GET /other']) expect(await ask(line, reader)).toMatchObject({ status: 200 })
  for (const [line, headers] of [
    ['DELETE /notes/1', {}],
    ['GET /other?_method=DELETE', {}],
    ['GET /other', { 'x-http-method-override': 'DELETE' }],
    ['GET /notes/1', { connection: 'upgrade', upgrade: 'websocket' }]
  ] as const)
    expect(await ask(line, { ...reader, ...headers }), line).toMatchObject({
      status: 403,
      body: { code: 'NotAdmitted' }
    })
})

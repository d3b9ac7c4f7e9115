import type { IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import { CallError } from '@instar/formats'
import { decodeValue } from '@instar/simulator-runtime/codec'
import { expect, test } from 'vitest'
import { startListener } from '../http-listener.js'
import { createFakeSubscriptions, toRoutes } from '../watched-class.js'

const events = { accept: 'text/event-stream' }
const methods = [
  { name: 'list', kind: 'query' },
  { name: 'add', kind: 'command' },
  { name: 'read', kind: 'query', http: { verb: 'GET', path: '/notes/{id}' } }
] as const
const facades = [{ revision: 1, role: 'object', className: 'Notes', implementation: '', methods }] as const
const retired = new CallError('Retired', { message: 'gone' })
const large = 'x'.repeat(12_000_000)

async function start(options: Parameters<typeof startListener>[0] = {}) {
  const { all, subscribe, opened } = createFakeSubscriptions()
  const serving = { running: 1, facades, ...toRoutes([1]) }
  const router = () => Promise.reject(new CallError('Failed', { message: 'reached the host' }))
  const started = await startListener({ subscribe, serving, router, ...options })
  async function watch(first: unknown, line = 'GET /list', headers = {}, body?: string) {
    const response = started.begin(line, { ...events, ...headers }, body)
    const subscription = await opened(all.length)
    subscription.push(first)
    return { subscription, response: await response }
  }
  return { ...started, serving, opened, watch }
}

function collect(response: IncomingMessage): () => string {
  let received = ''
  response.setEncoding('utf8').on('data', (part: string) => (received += part))
  return () => received
}

test('results are messages with an id, a reset precedes its result, and a later error is the last event', async () => {
  const origin = 'https://app.example'
  const { watch } = await start({ settings: { origins: [origin] } })
  const { subscription, response } = await watch(['a\nb'], 'GET /list', { origin, 'last-event-id': 'old' })
  subscription.push([], { id: 'b', isReset: true })
  subscription.push(retired)
  expect(subscription.request.lastEventId).toBe('old')
  expect(response.headers).toMatchObject({ 'x-accel-buffering': 'no', 'access-control-allow-origin': origin })
  expect((await text(response)).replace(/^retry: \d+\n/, '').split('\n\n')).toEqual([
    'id: a\ndata: ["a\\nb"]',
    'event: reset\ndata: null',
    'id: b\ndata: []',
    'event: problem\ndata: {"title":"Gone","status":410,"code":"Retired","detail":"gone","executed":"no"}',
    ''
  ])
})

test.each([
  ['GET /list?args=[1]', undefined, [1]],
  ['POST /list', '[2]', [2]],
  ['GET /notes/3', undefined, [{ id: '3' }]]
])('%s subscribes with its arguments until the caller leaves', async (line, body, args) => {
  const { subscription, response } = await (await start()).watch(0, line, {}, body)
  expect(decodeValue(subscription.request.args)).toMatchObject(args)
  response.destroy()
  await expect.poll(() => subscription.isClosed).toBe(true)
})

test('a lasting error before the first result is an ordinary problem', async () => {
  expect((await (await start()).watch(retired)).response.statusCode).toBe(410)
})

test('no temporary error gives an EventSource another status than 200', async () => {
  const { watch, begin, serving } = await start({ holdMs: 1 })
  const responses = [await begin('GET /list?instar-version=2', events)]
  for (const code of ['Busy', 'Upgrading', 'Unreachable', 'DeadlineExceeded'] as const)
    responses.push((await watch(new CallError(code, { message: 'later' }))).response)
  Object.assign(serving, { facades: [] })
  responses.push(await begin('GET /list', events), await (await start({ requestsMax: 0 })).begin('GET /list', events))
  for (const response of responses) {
    expect([response.statusCode, response.headers['content-type']]).toEqual([200, events.accept])
    expect(await text(response)).toMatch(/^retry: \d+\n: \{.*\}\n$/)
  }
})

test('streams leave the quota of open requests to commands, which never subscribe', async () => {
  const { watch, ask } = await start({ requestsMax: 2 })
  for (const value of [1, 2, 3]) await watch(value)
  expect(await ask('POST /add', events)).toMatchObject({ body: { detail: 'reached the host' } })
})

test('a caller whose socket is full gets only the newest result', async () => {
  const { subscription, response } = await (await start()).watch(large)
  for (const value of [1, 2, 3]) subscription.push(value)
  const received = collect(response)
  await expect.poll(() => received().slice(-19)).toBe('x"\n\nid: a\ndata: 3\n\n')
})

test('a caller with too many unread bytes loses its stream', async () => {
  const { subscription } = await (await start({ streamBytesMax: 1000, heartbeatMs: 5 })).watch(large)
  await expect.poll(() => subscription.isClosed).toBe(true)
})

test('a quiet stream gets heartbeats, and ends cleanly as soon as the peer stops', async () => {
  const { watch, listener } = await start({ heartbeatMs: 5, stopMs: 600_000 })
  const { response } = await watch(1)
  await expect.poll(collect(response)).toContain('\n\n:\n:\n')
  await listener.stop()
  await expect.poll(() => response.complete).toBe(true)
})

test('a subscription sees that its token was revoked', async () => {
  const { watch, tokens } = await start()
  const { subscription } = await watch(1, `GET /list?instar-token=${(await tokens.create({ name: 'tab' })).secret}`)
  expect(subscription.request.authorize()).toMatchObject({ name: 'tab' })
  await tokens.revoke('tab')
  expect(subscription.request.authorize()).toMatchObject({ code: 'NotAdmitted' })
})

test('a stream without a version follows its contract through the rollback of a patch, and repeats no result', async () => {
  const { watch, serving, opened } = await start({ heartbeatMs: 5 })
  Object.assign(serving, toRoutes([1], [1]), { running: 2 })
  const { subscription, response } = await watch(1)
  Object.assign(serving, toRoutes([1], [1, 'halted']), { running: 1 })
  const moved = await opened(1)
  for (const value of [1, 2, retired]) moved.push(value)
  expect(subscription).toMatchObject({ isClosed: true, request: { header: { version: 2 } } })
  expect(moved.request).toMatchObject({ header: { version: 1 }, lastEventId: 'a' })
  expect((await text(response)).match(/data: \d/g)).toEqual(['data: 1', 'data: 2'])
})

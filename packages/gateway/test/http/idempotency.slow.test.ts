import { once } from 'node:events'
import type { RequestListener, ServerResponse } from 'node:http'
import { Failed } from '@instar/simulator-runtime'
import { expect, test } from 'vitest'
import { startListener } from '../http-listener.js'
import { toRoutes } from '../watched-class.js'
import { startWebClass } from '../web-class.js'

const key = (name: string) => ({ 'idempotency-key': name })

function counting(): RequestListener {
  let count = 0
  return (_, response) => response.writeHead(201, { location: `/${++count}` }).end(`${count}`)
}

test('concurrent requests with one key run once, and the key cannot be used for another request or user', async () => {
  const { ask } = await startListener({ program: counting() })
  for (const answer of await Promise.all([1, 2, 3].map(() => ask('POST /a', key('k'), 'body'))))
    expect(answer).toMatchObject({ status: 201, headers: { location: '/1' }, body: 1 })
  for (const answer of [
    await ask('POST /a', key('k'), 'other'),
    await ask('POST /b', key('k'), 'body'),
    await ask('POST /a', { ...key('k'), cookie: 'user=bob' }, 'body'),
    await ask('POST /a', { ...key('k'), 'x-api-key': 'bob' }, 'body')
  ])
    expect(answer).toMatchObject({ status: 422, body: { code: 'KeyReused', executed: 'unknown' } })
  expect(await ask('POST /a', { ...key('k'), 'x-request-id': '2' }, 'body')).toMatchObject({ body: 1 })
})

// With `keptBytesMax: -1`, the gateway stores no response, as after a crash. The host then has the only copy.
test.each(
  ['act', 'work'].flatMap(method =>
    ['result', 'Failed', 'redirect'].flatMap(ending =>
      [8192, -1].map(keptBytesMax => ({ method, ending, keptBytesMax }))
    )
  )
)(
  'the $ending of $method belongs to the headers that it has read, with $keptBytesMax',
  async ({ method, ending, keptBytesMax }) => {
    let runs = 0
    const { facades, call } = await startWebClass(ctx => {
      const text = `${ctx.header('X-User')}-${++runs}`
      if (ending === 'Failed') throw new Failed(text)
      return ending === 'result' ? text : ctx.redirect(text)
    })
    const { ask } = await startListener({
      keptBytesMax,
      subscribe: () => expect.unreachable(),
      serving: { running: 1, facades, ...toRoutes([1]) },
      router: (caller, header, body) => call({ ...header, caller, className: 'Site' }, body)
    })
    const send = (headers: object) => ask(`POST /${method}`, { ...key('k'), ...headers }, '[]')
    const first = await send({ 'x-user': 'ann' })
    expect(JSON.stringify(first)).toContain('ann-1')
    for (const other of [{ 'x-user': 'bob' }, {}])
      expect(await send(other)).toMatchObject({ status: 422, body: { code: 'KeyReused', executed: 'unknown' } })
    const { status, body } = first
    expect(await send({ 'x-user': 'ann', 'x-request-id': '2' })).toMatchObject({
      status,
      body,
      headers: { vary: 'x-user, Instar-Version' }
    })
    expect(runs).toBe(1)
  }
)

test("a new key evicts the caller's own oldest key, and never another caller's", async () => {
  const { ask, tokens } = await startListener({ program: counting(), keysMax: 2 })
  const other = { ...key('a'), 'instar-token': (await tokens.create({ name: 'other' })).secret }
  const counts = []
  for (const headers of [other, key('a'), key('b'), key('c'), key('b'), key('a'), other])
    counts.push((await ask('POST /a', headers)).body)
  expect(counts).toEqual([1, 2, 3, 4, 3, 5, 1])
})

test('a caller that lost its connection gets the answer by repeating the request', async () => {
  const { ask, raw, server } = await startListener({ program: () => undefined })
  const first = raw('POST /a HTTP/1.1\r\nHost: localhost\r\nIdempotency-Key: k\r\n\r\n')
  const [, response] = (await once(server, 'request')) as [unknown, ServerResponse]
  await once(first.end().resume(), 'close')
  response.end('7')
  expect(await ask('POST /a', key('k'))).toMatchObject({ body: 7, headers: { 'idempotent-replayed': 'true' } })
})

test('a request does not run again if it was interrupted, or if its answer was too large to keep', async () => {
  const { ask, outcomes } = await startListener({
    keptBytesMax: 2,
    program: ({ url, socket }, response) => (url === '/large' ? response.end('123') : socket.destroy())
  })
  for (const path of ['/large', '/broken']) {
    await ask(`POST ${path}`, key(path))
    expect(await ask(`POST ${path}`, key(path))).toMatchObject({ status: 409, body: { executed: 'unknown' } })
  }
  expect(outcomes).toHaveLength(2)
})

test('the key of a request that has not run can be used again', async () => {
  const { ask, gate, open } = await startListener({ program: counting(), holdMs: 1 })
  gate.hold()
  expect(await ask('POST /a', key('k'))).toMatchObject({ status: 503 })
  open()
  expect(await ask('POST /a', key('k'))).toMatchObject({ body: 1 })
})

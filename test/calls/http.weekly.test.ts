import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { network } from '../fixtures/network.js'
import { idempotencyHeader, peer, sendRequest, startHttpPeer, untilRuns, untilServes, versionHeader } from './http.js'

test('a command with an Idempotency-Key is answered, although its host dies before it can answer', async () => {
  await startHttpPeer('counter', 'kill-host:after:command:1')
  expect(await sendRequest('POST /increment', idempotencyHeader('first'))).toMatchObject({ status: 200, body: 1 })
  expect(await sendRequest('GET /value')).toMatchObject({ body: 1 })
  expect((await peer.status()).host.restarts).toBe(1)
})

test('a retired version answers 410, also to callers for which it is the default', async () => {
  await startHttpPeer('http/v1')
  await network.upgrade(peer, { modules: [fixtureModule('http/v2')], retireAfter: '0s' })
  await peer.until('has retired version 1', ({ served }) => served?.[0] === 2)
  expect(await sendRequest('POST /posts', versionHeader(1))).toMatchObject({
    status: 410,
    body: { code: 'Retired', served: [2, 2] }
  })
  expect(await sendRequest('POST /posts')).toMatchObject({ status: 200, headers: versionHeader(2) })
  await peer.stop()
  await peer.start({ words: ['--http', '0', '--set', 'http.version=1'] })
  await untilServes(2)
  expect(await sendRequest('POST /posts')).toMatchObject({ status: 410 })
})

test('a class with declared routes validates, answers and describes them', async () => {
  await startHttpPeer('http/trees')
  const tree = '{"children":[]}'
  expect(await sendRequest('POST /trees', {}, tree)).toMatchObject({ status: 201, body: { children: [] } })
  expect(await sendRequest('POST /trees', {}, '{}')).toMatchObject({ status: 400 })
  expect(await sendRequest('POST /trees', {}, 'a=1')).toMatchObject({ status: 415 })
  expect(await sendRequest('POST /trees', { origin: peer.httpUrl }, tree)).toMatchObject({ status: 415 })
  expect(await sendRequest('GET /trees/7?depth=2')).toMatchObject({
    status: 404,
    body: { id: '7', query: { depth: 2 } }
  })
  expect(await sendRequest('DELETE /trees/7')).toMatchObject({ status: 204 })
  expect(await sendRequest('GET /bytes?args=["abc"]')).toMatchObject({ body: 'YWJj' })
  const children = { items: { $ref: '#/components/schemas/plant.body' } }
  expect((await sendRequest('GET /.instar/openapi.json')).body).toMatchObject({
    paths: { '/trees/{id}': { get: { parameters: [{ name: 'id' }, { name: 'depth' }, { name: 'Instar-Version' }] } } },
    components: { schemas: { 'plant.body': { properties: { children } } } }
  })
})

test('a program on trial is rolled back if it drops the connections of translated requests', async () => {
  await startHttpPeer('http/v1')
  await network.upgrade(peer, { modules: [fixtureModule('http/v2')], stable: '1h' })
  await untilRuns(2)
  const other = { 'instar-token': await network.createToken('other') }
  const versionAfterDrops = async () => {
    await Promise.all([sendRequest('GET /old/drop'), sendRequest('GET /old/drop', other)])
    return (await peer.status()).running.version
  }
  await expect.poll(versionAfterDrops, { interval: 1, timeout: 40_000 }).toBe(1)
})

test('a program answers both versions during its upgrade, and rolls back when callers get status 500', async () => {
  await startHttpPeer('http/v1')
  await network.upgrade(peer, { modules: [fixtureModule('http/v2')], schedule: 'manual', stable: '1h' })
  await untilServes(2)
  const credentials = { cookie: 'user=ann', authorization: 'Basic YW5u' }
  for (const status of [202, 404])
    expect(await sendRequest(`GET /new/a%20b?status=${status}`, credentials)).toMatchObject({
      status,
      headers: { ...versionHeader(2), location: '/there', 'content-type': 'application/json' },
      cookies: ['a=1', 'b=2'],
      body: { version: 'one', url: `/old/a%20b?status=${status}`, headers: credentials }
    })
  expect(await sendRequest('GET /new/drop')).toMatchObject({ status: 502, body: { executed: 'unknown' } })
  expect((await sendRequest('GET /new/1')).body).toMatchObject({ dropped: 2 })
  const largest = JSON.stringify('x'.repeat(4 * 2 ** 20 - 2))
  expect(await sendRequest('POST /posts', versionHeader(2), largest)).toMatchObject({ body: { bytes: largest.length } })
  expect(await sendRequest('POST /posts', versionHeader(2), `${largest} `)).toMatchObject({ status: 413 })
  const before = await sendRequest('POST /posts', idempotencyHeader('before'))
  const stream = (await fetch(`${peer.httpUrl}/events`)).text().catch(() => 'cut')

  let posts = 2
  const calling = [1, 2].map(async version => {
    for (let by: unknown; by !== 'two'; posts++) {
      const answer = await sendRequest('POST /posts', versionHeader(version))
      expect(answer).toMatchObject({ status: 200, headers: versionHeader(version) })
      by = answer.body['version']
    }
  })
  await Promise.all([peer.control.approve(2), untilRuns(2), ...calling])
  expect(await stream).toBe('cut')
  expect((await sendRequest('POST /posts', idempotencyHeader('before'))).body).toEqual(before.body)
  expect((await sendRequest('POST /posts', idempotencyHeader('on trial'))).body).toMatchObject({ posts: posts + 1 })

  // The peer counts the errors of requests that it forwards unchanged, and of translated requests.
  const fail = () => Promise.all([sendRequest('GET /new/1?status=500'), sendRequest('GET /old/1?status=500')])
  await fail()
  await peer.until('has counted both', ({ versions }) => versions.at(-1)?.trial?.errors === 2)
  await expect.poll(async () => (await fail())[1].body['version'], { interval: 1, timeout: 60_000 }).toBe('one')
  expect((await sendRequest('POST /posts', idempotencyHeader('before'))).body).toEqual(before.body)
  expect(await sendRequest('POST /posts', idempotencyHeader('on trial'))).toMatchObject({
    status: 409,
    body: { executed: 'unknown' }
  })
})

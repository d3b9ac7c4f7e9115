import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { network } from '../fixtures/network.js'
import { ask, at, key, peer, runs, serves, start } from './http.js'

test('a command with an Idempotency-Key is answered, although its host dies before it can answer', async () => {
  await start('counter', 'kill-host:after:command:1')
  expect(await ask('POST /increment', key('first'))).toMatchObject({ status: 200, body: 1 })
  expect(await ask('GET /value')).toMatchObject({ body: 1 })
  expect((await peer.status()).host.restarts).toBe(1)
})

test('a retired version answers 410, also to callers for which it is the default', async () => {
  await start('http/v1')
  await network.upgrade(peer, { modules: [fixtureModule('http/v2')], retireAfter: '0s' })
  await peer.until('has retired version 1', ({ served }) => served?.[0] === 2)
  expect(await ask('POST /posts', at(1))).toMatchObject({ status: 410, body: { code: 'Retired', served: [2, 2] } })
  expect(await ask('POST /posts')).toMatchObject({ status: 200, headers: at(2) })
  await peer.stop()
  await peer.start({ words: ['--http', '0', '--set', 'http.version=1'] })
  await serves(2)
  expect(await ask('POST /posts')).toMatchObject({ status: 410 })
})

test('a class with declared routes validates, answers and describes them', async () => {
  await start('http/trees')
  const tree = '{"children":[]}'
  expect(await ask('POST /trees', {}, tree)).toMatchObject({ status: 201, body: { children: [] } })
  expect(await ask('POST /trees', {}, '{}')).toMatchObject({ status: 400 })
  expect(await ask('POST /trees', {}, 'a=1')).toMatchObject({ status: 415 })
  expect(await ask('POST /trees', { origin: peer.httpUrl }, tree)).toMatchObject({ status: 415 })
  expect(await ask('GET /trees/7?depth=2')).toMatchObject({ status: 404, body: { id: '7', query: { depth: 2 } } })
  expect(await ask('DELETE /trees/7')).toMatchObject({ status: 204 })
  expect(await ask('GET /bytes?args=["abc"]')).toMatchObject({ body: 'YWJj' })
  const children = { items: { $ref: '#/components/schemas/plant.body' } }
  expect((await ask('GET /.instar/openapi.json')).body).toMatchObject({
    paths: { '/trees/{id}': { get: { parameters: [{ name: 'id' }, { name: 'depth' }, { name: 'Instar-Version' }] } } },
    components: { schemas: { 'plant.body': { properties: { children } } } }
  })
})

test('a program on trial is rolled back if it drops the connections of translated requests', async () => {
  await start('http/v1')
  await network.upgrade(peer, { modules: [fixtureModule('http/v2')], stable: '1h' })
  await runs(2)
  const other = { 'instar-token': await network.createToken('other') }
  const versionAfterDrops = async () => {
    await Promise.all([ask('GET /old/drop'), ask('GET /old/drop', other)])
    return (await peer.status()).running.version
  }
  await expect.poll(versionAfterDrops, { interval: 1, timeout: 40_000 }).toBe(1)
})

test('a program answers both versions during its upgrade, and rolls back when callers get status 500', async () => {
  await start('http/v1')
  await network.upgrade(peer, { modules: [fixtureModule('http/v2')], schedule: 'manual', stable: '1h' })
  await serves(2)
  const credentials = { cookie: 'user=ann', authorization: 'Basic YW5u' }
  for (const status of [202, 404])
    expect(await ask(`GET /new/a%20b?status=${status}`, credentials)).toMatchObject({
      status,
      headers: { ...at(2), location: '/there', 'content-type': 'application/json' },
      cookies: ['a=1', 'b=2'],
      body: { version: 'one', url: `/old/a%20b?status=${status}`, headers: credentials }
    })
  expect(await ask('GET /new/drop')).toMatchObject({ status: 502, body: { executed: 'unknown' } })
  expect((await ask('GET /new/1')).body).toMatchObject({ dropped: 2 })
  const largest = JSON.stringify('x'.repeat(4 * 2 ** 20 - 2))
  expect(await ask('POST /posts', at(2), largest)).toMatchObject({ body: { bytes: largest.length } })
  expect(await ask('POST /posts', at(2), `${largest} `)).toMatchObject({ status: 413 })
  const before = await ask('POST /posts', key('before'))
  const stream = (await fetch(`${peer.httpUrl}/events`)).text().catch(() => 'cut')

  let posts = 2
  const calling = [1, 2].map(async version => {
    for (let by: unknown; by !== 'two'; posts++) {
      const answer = await ask('POST /posts', at(version))
      expect(answer).toMatchObject({ status: 200, headers: at(version) })
      by = answer.body['version']
    }
  })
  await Promise.all([peer.control.approve(2), runs(2), ...calling])
  expect(await stream).toBe('cut')
  expect((await ask('POST /posts', key('before'))).body).toEqual(before.body)
  expect((await ask('POST /posts', key('on trial'))).body).toMatchObject({ posts: posts + 1 })

  // The peer counts the errors of requests that it forwards unchanged, and of translated requests.
  const fail = () => Promise.all([ask('GET /new/1?status=500'), ask('GET /old/1?status=500')])
  await fail()
  await peer.until('has counted both', ({ versions }) => versions.at(-1)?.trial?.errors === 2)
  await expect.poll(async () => (await fail())[1].body['version'], { interval: 1, timeout: 60_000 }).toBe('one')
  expect((await ask('POST /posts', key('before'))).body).toEqual(before.body)
  expect(await ask('POST /posts', key('on trial'))).toMatchObject({ status: 409, body: { executed: 'unknown' } })
})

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

import { runInstar } from '@instar/local-network'
import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { network } from '../fixtures/network.js'
import { ask, at, key, peer, runs, serves, start } from './http.js'

const token = async (...words: string[]) =>
  (await runInstar(['service', 'token', ...words, '--data', peer.dataDirectory])).out.trim()
const signed = () => ['--keys', network.keysDirectory, '--yes', '--out', `${network.directory}/token.json`]

test('a class is called as JSON, and its tokens and Idempotency-Keys survive SIGKILL', async () => {
  await start('counter')
  expect(await ask('POST /increment', key('first'))).toMatchObject({ status: 200, body: 1, headers: at(1) })
  expect(await ask('POST /increment', {}, '[5]')).toMatchObject({ status: 400, body: { executed: 'no' } })
  expect(await ask('GET /increment')).toMatchObject({ status: 405, headers: { allow: 'POST' } })
  expect((await ask('GET /.instar/openapi.json')).body).toMatchObject({
    paths: { '/increment': { post: { operationId: 'increment' } } },
    components: { schemas: { 'increment.result': { type: 'integer' } } }
  })
  const reader = { authorization: `Bearer ${await token('create', 'reader', '--method', 'value', ...signed())}` }

  await peer.kill()
  await peer.start()
  await serves(1)
  expect(await ask('POST /increment', key('first'))).toMatchObject({ status: 200, body: 1 })
  expect(await ask('POST /increment', reader)).toMatchObject({ status: 403 })
  expect(await ask('GET /value', reader)).toMatchObject({ status: 200, body: 1 })
  expect(await token('list')).toMatch(/reader +value/)
  await token('revoke', 'reader', ...signed())
  expect(await ask('GET /value', reader)).toMatchObject({ status: 401 })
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

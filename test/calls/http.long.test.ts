import { runInstar } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { network } from '../fixtures/network.js'
import { idempotencyHeader, peer, sendRequest, startHttpPeer, untilServes, versionHeader } from './http.js'

const token = async (...words: string[]) =>
  (await runInstar(['service', 'token', ...words, '--data', peer.dataDirectory])).out.trim()
const signed = () => ['--keys', network.keysDirectory, '--yes', '--out', `${network.directory}/token.json`]

test('a class is called as JSON, and its tokens and Idempotency-Keys survive SIGKILL', async () => {
  await startHttpPeer('counter')
  expect(await sendRequest('POST /increment', idempotencyHeader('first'))).toMatchObject({
    status: 200,
    body: 1,
    headers: versionHeader(1)
  })
  expect(await sendRequest('POST /increment', {}, '[5]')).toMatchObject({ status: 400, body: { executed: 'no' } })
  expect(await sendRequest('GET /increment')).toMatchObject({ status: 405, headers: { allow: 'POST' } })
  expect((await sendRequest('GET /.instar/openapi.json')).body).toMatchObject({
    paths: { '/increment': { post: { operationId: 'increment' } } },
    components: { schemas: { 'increment.result': { type: 'integer' } } }
  })
  const reader = { authorization: `Bearer ${await token('create', 'reader', '--method', 'value', ...signed())}` }

  await peer.kill()
  await peer.start()
  await untilServes(1)
  expect(await sendRequest('POST /increment', idempotencyHeader('first'))).toMatchObject({ status: 200, body: 1 })
  expect(await sendRequest('POST /increment', reader)).toMatchObject({ status: 403 })
  expect(await sendRequest('GET /value', reader)).toMatchObject({ status: 200, body: 1 })
  expect(await token('list')).toMatch(/reader +value/)
  await token('revoke', 'reader', ...signed())
  expect(await sendRequest('GET /value', reader)).toMatchObject({ status: 401 })
})

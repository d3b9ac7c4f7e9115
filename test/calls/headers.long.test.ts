import { expect, test } from 'vitest'
import { network } from '../fixtures/network.js'
import { idempotencyHeader, peer, sendRequest, startHttpPeer } from './http.js'

test("a login's cookie survives a crash of the host, and only the traceparent reaches another peer", async () => {
  await startHttpPeer('login', 'kill-host:after:command:1')
  const logIn = () =>
    fetch(`${peer.httpUrl}/logIn`, {
      method: 'POST',
      body: '["Ada"]',
      headers: idempotencyHeader('a'),
      redirect: 'manual'
    })
  const { status, headers } = await logIn()
  expect([status, headers.get('location')]).toEqual([303, '/me'])
  expect((await logIn()).headers.getSetCookie()).toEqual(headers.getSetCookie())
  const cookie = headers.get('set-cookie')?.split(';')[0] ?? ''
  expect(await sendRequest('GET /me', { cookie })).toMatchObject({
    body: 'Ada',
    headers: { 'cache-control': 'private, no-cache' }
  })
  expect(await sendRequest('POST /logIn', { 'sec-fetch-site': 'same-site' }, '["Eve"]')).toMatchObject({ status: 403 })

  const other = network.addPeer('two')
  await other.start()
  const { peer: id } = await other.until('has joined', ({ joined }) => joined)
  const seenWith = async (traceparent: string) =>
    (await sendRequest('POST /seenAt', { cookie, traceparent }, JSON.stringify([id]))).body
  const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
  expect(await seenWith(traceparent)).toEqual([traceparent, null])
  expect(await seenWith('invalid')).toEqual([null, null])
})

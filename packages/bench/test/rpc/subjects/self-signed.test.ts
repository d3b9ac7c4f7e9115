import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { connect, createServer } from 'node:tls'
import { expect, test } from 'vitest'
import { needs } from '../../../../../test/fixtures/needs.js'
import { createSelfSignedCertificate } from '../../../src/rpc/subjects/self-signed.js'

test('a TLS client accepts the certificate only if it is in its list of trusted ones', needs('openssl'), async () => {
  const { certificate, privateKey } = createSelfSignedCertificate({ hostName: 'localhost' })
  const server = createServer({ cert: certificate, key: privateKey }, socket => socket.end('hello')).listen(
    0,
    '127.0.0.1'
  )
  server.on('tlsClientError', () => undefined)
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const options = { host: '127.0.0.1', port, servername: 'localhost' }
  try {
    const trusting = connect({ ...options, ca: certificate })
    expect(String((await once(trusting, 'data'))[0])).toBe('hello')
    const stranger = connect(options)
    expect((await once(stranger, 'error'))[0]).toMatchObject({ code: 'DEPTH_ZERO_SELF_SIGNED_CERT' })
  } finally {
    server.close()
  }
})

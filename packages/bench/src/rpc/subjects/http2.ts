import { once } from 'node:events'
import { connect, createSecureServer, type ServerHttp2Stream } from 'node:http2'
import type { AddressInfo } from 'node:net'
import type { EchoFunction } from '../../measurement/generate-load.js'
import { createSelfSignedCertificate } from './self-signed.js'
import type { RpcBenchTarget } from './target.js'

// The benchmark case `HTTP/2`: one TLS connection, with one stream per call. Messages are sent as raw bytes.

const hostName = 'localhost'

export async function serveHttp2(): Promise<RpcBenchTarget> {
  const { certificate, privateKey } = createSelfSignedCertificate({ hostName })
  const server = createSecureServer({ cert: certificate, key: privateKey })
  server.on('stream', (stream: ServerHttp2Stream) => {
    const chunks: Buffer[] = []
    stream.on('data', (chunk: Buffer) => chunks.push(chunk))
    stream.on('end', () => {
      stream.respond({ ':status': 200 })
      stream.end(Buffer.concat(chunks))
    })
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return { kind: 'http2', address: `https://127.0.0.1:${(server.address() as AddressInfo).port}`, certificate }
}

export async function connectHttp2(address: string, certificate: string): Promise<EchoFunction> {
  const session = connect(address, { ca: certificate, servername: hostName })
  await once(session, 'connect')
  return bytes =>
    new Promise((resolve, reject) => {
      const stream = session.request({ ':method': 'POST', ':path': '/echo' })
      const chunks: Buffer[] = []
      stream.on('data', (chunk: Buffer) => chunks.push(chunk))
      stream.on('end', () => resolve(Buffer.concat(chunks)))
      stream.on('error', reject)
      stream.end(bytes)
    })
}

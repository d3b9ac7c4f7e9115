import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import http from 'node:http'
import https from 'node:https'
import { connect, type AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pipeline } from 'node:stream'
import { promisify } from 'node:util'
import { expect, onTestFinished, test } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { openMirror } from '../../src/transfer/mirror-fetcher.js'

const run = promisify(execFile)

async function listen(server: http.Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return (server.address() as AddressInfo).port
}

const read = (url: string, env: Record<string, string>, timeoutMs = 3_600_000) =>
  openMirror(url, { cwd: '/', env, timeouts: { silenceMs: timeoutMs, wholeMs: timeoutMs } }).fetch(
    'metadata',
    ['a'],
    10
  )

test('a mirror is read through HTTPS_PROXY, if the system trusts its certificate', needs('openssl'), async () => {
  const folder = await mkdtemp(join(tmpdir(), 'instar-tls-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const [key, cert] = [join(folder, 'key.pem'), join(folder, 'cert.pem')]
  const words = 'req -x509 -newkey ed25519 -nodes -subj /CN=mirror -addext subjectAltName=DNS:mirror.invalid'
  await run('openssl', [...words.split(' '), '-keyout', key, '-out', cert])
  const tls = { key: await readFile(key), cert: await readFile(cert) }
  const port = await listen(https.createServer(tls, (_, response) => response.end('signed')))
  const tunnels: unknown[] = []
  const proxy = http.createServer().on('connect', ({ url }, socket) => {
    tunnels.push(url)
    socket.write('HTTP/1.1 200 OK\r\n\r\n')
    pipeline(socket, connect(port, '127.0.0.1'), socket, () => undefined)
  })
  const HTTPS_PROXY = `127.0.0.1:${await listen(proxy)}`

  // Node reads the system's certificates only once in a process.
  const fetcher = new URL('../../dist/transfer/mirror-fetcher.js', import.meta.url)
  const script = `const mirror = (await import('${fetcher.href}')).openMirror('https://mirror.invalid', { env: process.env })
    process.stdout.write(await mirror.fetch('metadata', ['a'], 10))`
  const env = { HTTPS_PROXY, SSL_CERT_FILE: cert }
  expect((await run(process.execPath, ['--input-type=module', '--eval', script], { env })).stdout).toBe('signed')
  expect(tunnels).toEqual(['mirror.invalid:443'])
  await expect(read('https://mirror.invalid', { HTTPS_PROXY })).rejects.toThrow('self-signed certificate')
})

test('NO_PROXY leads past the proxy', async () => {
  const [direct, proxy] = [http.createServer((_, to) => to.end('d')), http.createServer((_, to) => to.end('p'))]
  const [url, http_proxy] = [`http://127.0.0.1:${await listen(direct)}`, `http://127.0.0.1:${await listen(proxy)}`]
  expect(await read(url, { http_proxy })).toEqual(new TextEncoder().encode('p'))
  expect(await read(url, { http_proxy, NO_PROXY: '127.0.0.1' })).toEqual(new TextEncoder().encode('d'))
})

test.each([
  ['refuses', 'http', 'HTTP/1.1 407 Denied\r\n\r\n', 'Unreachable'],
  ['is silent', 'http', '', 'Timeout'],
  ['does not speak HTTP', 'socks5', '', 'BadInput']
])('the error for a proxy that %s hides its password', async (_, scheme, answer, code) => {
  const proxy = http.createServer().on('connect', (_request, socket) => {
    onTestFinished(() => void socket.destroy())
    socket.on('error', () => undefined).write(answer)
  })
  const HTTPS_PROXY = `${scheme}://ann:sesame@127.0.0.1:${await listen(proxy)}`
  const timeoutMs = code === 'Timeout' ? 500 : undefined
  await expect(async () => read('https://mirror.invalid', { HTTPS_PROXY }, timeoutMs)).rejects.toMatchObject({
    code,
    message: expect.not.stringContaining('sesame') as string
  })
})

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { createServer, request, type IncomingMessage } from 'node:http'
import { once } from 'node:events'
import type { AddressInfo, Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { parseListenAddress } from '@instar/gateway/control'
import { pino } from 'pino'
import { afterEach, expect, it, onTestFinished } from 'vitest'
import { MetricsServer } from '../../../src/operator/metrics/metrics-server.js'

const servers: MetricsServer[] = []
afterEach(() => Promise.all(servers.splice(0).map(server => server.stop())))

async function serve(address: string, metrics = async () => 'up 1\n'): Promise<string> {
  const server = new MetricsServer({ address: parseListenAddress(address), metrics, log: pino({ enabled: false }) })
  servers.push(server)
  await server.start()
  return server.url!
}

async function ask(url: string, method = 'GET', headers = {}): Promise<{ status: number | undefined; text: string }> {
  const response = await new Promise<IncomingMessage>((resolve, reject) =>
    request(url, { method, headers }, resolve).on('error', reject).end()
  )
  return { status: response.statusCode, text: await text(response) }
}

it('serves metrics in the Prometheus format, on loopback if only a port is given', async () => {
  const url = await serve('0')
  expect(url).toMatch(/^http:\/\/127\.0\.0\.1:\d+\/metrics$/)
  const response = await fetch(url)
  expect(response.headers.get('content-type')).toBe('text/plain; version=0.0.4; charset=utf-8')
  expect(await response.text()).toBe('up 1\n')
})

it('serves nothing else', async () => {
  const url = await serve('0')
  expect(await ask(new URL('/v1/status', url).href)).toMatchObject({ status: 404 })
  expect(await ask(url, 'POST')).toMatchObject({ status: 405 })
})

it('refuses cross-origin web pages on loopback, and accepts any host name on other addresses', async () => {
  const url = await serve('127.0.0.1:0')
  expect(await ask(url, 'GET', { host: 'evil.example' })).toMatchObject({ status: 403 })
  expect(await ask(url, 'GET', { origin: 'https://evil.example' })).toMatchObject({ status: 403 })
  const open = (await serve('0.0.0.0:0')).replace('0.0.0.0', '127.0.0.1')
  expect(await ask(open, 'GET', { host: 'peer-1.example' })).toMatchObject({ status: 200 })
})

it('serves another machine only with a token that the peer admits', async () => {
  const server = new MetricsServer({
    address: parseListenAddress('0'),
    metrics: async () => 'up 1\n',
    admitsRemote: secret => secret === 'right',
    log: pino({ enabled: false })
  })
  servers.push(server)
  await server.start()
  // The requests come over loopback, so give each accepted socket the address of another machine.
  const disguise = (event: unknown): void =>
    void Object.defineProperty((event as { socket: Socket }).socket, 'remoteAddress', { value: '192.0.2.1' })
  subscribe('http.server.request.start', disguise)
  onTestFinished(() => void unsubscribe('http.server.request.start', disguise))
  const headers = [{}, { authorization: 'Bearer wrong' }, { authorization: 'Bearer right' }]
  const responses = await Promise.all(headers.map(each => ask(server.url!, 'GET', each)))
  expect(responses.map(each => each.status)).toEqual([403, 403, 200])
})

it('reads the metrics once for simultaneous requests', async () => {
  let reads = 0
  const { promise, resolve } = Promise.withResolvers<string>()
  const url = await serve('0', () => {
    reads++
    return promise
  })
  const asked = [1, 2, 3].map(() => ask(url))
  await expect.poll(() => reads).toBe(1)
  resolve('up 1\n')
  for (const answer of await Promise.all(asked)) expect(answer.text).toBe('up 1\n')
})

it('reports an address that is in use and an invalid address', async () => {
  const other = createServer().listen(0, '127.0.0.1')
  await once(other, 'listening')
  const { port } = other.address() as AddressInfo
  await expect(serve(`127.0.0.1:${port}`)).rejects.toMatchObject({
    code: 'PortInUse',
    message: expect.stringContaining(`127.0.0.1:${port}`) as string
  })
  other.close()
  await expect(serve('192.0.2.1:9464')).rejects.toMatchObject({ code: 'BadConfig' })
  for (const text of ['', 'metrics', '127.0.0.1', '127.0.0.1:', ':9464', '::1:9464', '127.0.0.1:99999', 'http://x:1'])
    expect(() => parseListenAddress(text), text).toThrow(/give a port, or host and port/)
  expect(parseListenAddress('[::1]:9464')).toEqual({ host: '::1', port: 9464 })
})

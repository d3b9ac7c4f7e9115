import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { expect, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { AuthorWorkspace, fetchJson } from '../fixtures/releases.js'

/** Each endpoint answers with its name and the release. After `/break`, the endpoint `admin` refuses everything. */
const server = (release: string): string => `
import { createSocket } from 'node:dgram'
import http from 'node:http'
import net from 'node:net'
const [port, admin, raw, ping, host] = process.argv.slice(2)
let status = 200
http.createServer((request, response) => {
  if (request.url === '/break') status = 403
  response.end('"main ${release}"')
}).listen(port, '127.0.0.1')
http.createServer((_, response) => response.writeHead(status).end('admin ${release}')).listen(admin, '127.0.0.1')
net.createServer(socket => socket.on('error', () => {}).end('raw ${release}')).listen(raw, '127.0.0.1')
const udp = createSocket('udp4', (_, from) => udp.send('ping ${release}', from.port, from.address)).bind(Number(ping), host)`

async function askUdp(port: number): Promise<string> {
  const socket = createSocket('udp4')
  socket.send('?', port, '127.0.0.1')
  return String((await once(socket, 'message').finally(() => socket.close()))[0])
}

test('endpoints keep their addresses, hold callers at a switch, and count in the trial', async () => {
  const author = await AuthorWorkspace.with({ 'one/main.mjs': server('one'), 'two/main.mjs': server('two') })
  const declared = ['port:http', 'admin:http:/health', 'raw:tcp', 'ping:udp']
    .map(each => `--endpoint ${each}`)
    .join(' ')
  const [peer] = await author.start(
    `--program one ${declared} -- {node} main.mjs {port} {admin} {raw} {ping} {ping.host}`,
    1
  )
  await peer.until('serves', ({ served }) => served !== undefined)
  expect(await author.succeed('status')).toMatch(/endpoint admin: port \d+, no listener yet/)

  const at = { admin: await reserveFreePort(), raw: await reserveFreePort(), ping: await reserveFreePort() }
  const bind = 'service endpoint bind'
  expect(await author.fail(2, `${bind} raw 0.0.0.0:${at.raw}`)).toContain(`${at.raw} --public`)
  expect(await author.fail(2, `${bind} raw ${new URL(peer.httpUrl).port}`)).toContain('EADDRINUSE')
  expect(await author.fail(2, `${bind} port ${at.raw}`)).toContain('peer start --http')
  for (const [name, port] of Object.entries(at))
    expect(await author.succeed(`${bind} ${name} ${port} --json`)).not.toContain('unread')
  await expect.poll(async () => (await peer.control.config()).pending, { timeout: 240_000 }).toBeUndefined()
  const admin = (headers = {}) => fetch(`http://127.0.0.1:${at.admin}`, { headers })
  const answers = async () =>
    [
      await fetchJson(peer, '/'),
      await (await admin()).text(),
      await text(connect(at.raw, '127.0.0.1')),
      await askUdp(at.ping)
    ].join()
  expect(await answers()).toBe('main one,admin one,raw one,ping one')
  expect((await admin({ 'x-forwarded-for': '192.0.2.1' })).status).toBe(401)
  const { endpoints } = await peer.status()

  expect(await author.succeed('release two --yes --stable 1h --no-wait --verbose')).toContain(
    'endpoint admin: http, check "/health"'
  )
  const seen = new Set(['admin one'])
  await expect
    .poll(async () => seen.add(await admin().then(each => each.text(), String)).size, {
      timeout: 240_000,
      interval: 10
    })
    .toBe(2)
  expect([...seen]).toEqual(['admin one', 'admin two'])
  expect(await answers()).toBe('main two,admin two,raw two,ping two')

  await peer.until('is on trial', ({ running }) => running.version === 2)
  await fetchJson(peer, '/break')
  await peer.until('has rolled back', ({ running }) => running.version === 1)
  expect(await author.succeed('why')).toContain('(admin) gave the status 403')
  await peer.stop()
  await peer.start({ words: ['--http', '0'] })
  expect(await answers()).toBe('main one,admin one,raw one,ping one')
  expect((await peer.status()).endpoints?.map(each => each.port)).toEqual(endpoints?.map(each => each.port))
})

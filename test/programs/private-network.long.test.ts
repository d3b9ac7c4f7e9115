// A peer of an ordinary user runs a program that listens on all addresses. The program runs the code in each request.

import { writeFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { createLab, needsLab } from '../fixtures/lab/lab.js'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'

const patience = { timeout: 60_000 }

/** Both functions resolve with the answer, or with `closed`. */
const askers = `
const tcp = (host, port) => new Promise(end => require('net').connect(port, host).on('error', () => end('closed')).on('data', text => end('' + text)).on('close', () => end('closed')).write('?'))
const udp = (host, port) => new Promise(end => { const socket = require('dgram').createSocket('udp4'); setTimeout(end, 1000, 'closed')
  socket.on('message', text => end('' + text)).send('?', port, host) })
const answer = (host, port) => { require('net').createServer(socket => socket.on('error', () => {}).resume().end(socket.remoteAddress)).listen(port, host)
  const socket = require('dgram').createSocket('udp4'); socket.on('message', (_, from) => socket.send(from.address, from.port, from.address)).bind(port, host) }
`
const server = `${askers}
for (const port of [...process.argv.slice(3), 9999]) answer('0.0.0.0', Number(port))
require('http').createServer(async (request, response) =>
  response.end(JSON.stringify(await eval(await require('stream/consumers').text(request))))).listen(Number(process.argv[2]))`

const moduleWith = (more: string) => `
import { defineContract, defineProgram } from '@instar/simulator-runtime'
export default defineProgram(defineContract('Site', {}), { files: 'files', run: ['{node}', 'main.cjs', '{port}', '{sync}', '{dns}', '{mail}'], ${more} })`

test(
  'only endpoints lead into a private network, which starts offline and reaches only databases and DNS on loopback',
  needsLab('bubblewrap', 'pasta'),
  async () => {
    const author = await AuthorWorkspace.with({
      'files/main.cjs': server,
      'resolv.conf': '',
      'private.ts': moduleWith(`privateNetwork: true, volumes: { db: { kind: 'postgresql' } },
        endpoints: { port: { kind: 'http', port: 80 }, sync: { kind: 'direct', port: 81 }, dns: { kind: 'udp', port: 82 }, mail: { kind: 'tcp', port: 25 } }`),
      'forgets.ts': moduleWith(
        `endpoints: { port: { kind: 'http' }, sync: { kind: 'direct' }, dns: { kind: 'udp' }, mail: { kind: 'tcp' } }`
      ),
      'open.ts': moduleWith(
        `privateNetwork: false, endpoints: { port: { kind: 'http' }, sync: { kind: 'direct' }, dns: { kind: 'udp' }, mail: { kind: 'tcp' } }`
      )
    })
    const lab = await createLab()
    const [machine, stranger] = [await lab.addServer(), await lab.addServer()]
    const on = async (at: typeof machine, code: string): Promise<unknown> =>
      JSON.parse(
        await at.node(
          '-e',
          `${askers}; Promise.resolve(${code}).then(all => process.stdout.write(JSON.stringify(all), process.exit))`
        )
      )
    const inside = (code: string) =>
      on(
        machine,
        `fetch('${peer.httpUrl}', { method: 'POST', body: ${JSON.stringify(code)} }).then(each => each.json())`
      )
    const serveAt = (at: typeof machine, code: string) => {
      writeFileSync(author.path(`${at.ip}.cjs`), `${askers}; ${code}; console.log()`)
      return at.keepRunning(`'${process.execPath}' ${author.path(`${at.ip}.cjs`)}`)
    }
    await serveAt(machine, `answer('127.0.0.1', 5432); answer('127.0.0.1', 6379); answer('127.0.0.53', 53)`)
    await serveAt(stranger, `answer('0.0.0.0', 443)`)
    machine.sh(
      `mount --bind ${author.path('resolv.conf')} /etc/resolv.conf; ip link set wan down; ip address flush dev wan`
    )

    await author.succeed('network create --no-passphrase --class private.ts')
    const peer = author.network.addPeer('one')
    const options = machine.peerOptions('--http', '0', '--allow-programs', '--listen', '/ip4/127.0.0.1/tcp/0')
    await startAsOrdinaryUser(peer, options)
    const addresses = { 'endpoint.sync': '0.0.0.0:8081', 'endpoint.dns': '0.0.0.0:8082' }
    await peer.control.changeConfig({ set: { ...addresses, 'database.db': 'shared:postgres://localhost/db' } })
    await peer.until('serves', ({ served }) => served !== undefined)
    const loopback = `Promise.all([tcp('localhost', 5432), tcp('127.0.0.1', 6379), udp('127.0.0.1', 6379), udp('10.0.2.2', 6379)])`
    expect(await inside(loopback)).toEqual(['127.0.0.1', 'closed', 'closed', 'closed'])

    machine.sh(`ip address add ${machine.ip}/24 dev wan; ip link set wan up`)
    writeFileSync(author.path('resolv.conf'), 'nameserver 127.0.0.53\n')
    const out = `Promise.all([tcp('${stranger.ip}', 443), udp('${stranger.ip}', 443), tcp('127.0.0.53', 53), udp('127.0.0.53', 53)])`
    await expect.poll(() => inside(out), patience).toEqual([machine.ip, machine.ip, '127.0.0.1', '127.0.0.1'])
    const port = (await peer.status()).endpoints?.find(each => each.name === 'mail')?.port ?? 0
    // Many programs trust a caller from loopback.
    expect(await on(machine, `tcp('127.0.0.1', ${port})`)).toBe('10.0.2.100')
    const fromOutside = `Promise.all([tcp(ip, 8081), udp(ip, 8082), ...[80, 81, 9999, ${port}].map(port => tcp(ip, port)), udp(ip, 9999)])`
    const expected = [stranger.ip, stranger.ip, ...Array<string>(5).fill('closed')]
    expect(await on(stranger, `(ip => ${fromOutside})('${machine.ip}')`)).toEqual(expected)
    expect((await peer.status()).warnings?.join()).not.toContain('all addresses')

    await peer.kill()
    await expect.poll(() => on(stranger, `tcp('${machine.ip}', 8081)`), patience).toBe('closed')
    await startAsOrdinaryUser(peer, options)
    expect(await author.fail(2, 'release forgets.ts --dry-run')).toContain('add privateNetwork: false')
    await author.succeed(`release open.ts ${quickReleaseOptions} --back none --irreversible`)
    await expect
      .poll(async () => (await peer.status()).warnings?.join(), patience)
      .toContain(`port ${port} at all addresses`)
  }
)

// A container on a machine with a neighbour, a local resolver and a second disk.

import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { createNodeLayer } from '../fixtures/images.js'
import { createLab, needsLab } from '../fixtures/lab/lab.js'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { sh, untilRunsVersion } from './shell-image.js'
import { createStackWorkspace, options, pollOptions, serveAfterScript } from './stacks.js'

const answer = (word: string, host = '0.0.0.0') =>
  `s = require("dgram").createSocket("udp4"); s.on("message", (_, to) => s.send("${word}", to.port, to.address)).bind(53, "${host}", console.log)`
const ask = (host: string, port: number) =>
  `setTimeout(process.exit, 5000); require("dgram").createSocket("udp4").on("message", text => process.stdout.write(text, process.exit)).send("?", ${port}, "${host}")`

test(
  'a container keeps a quiet connection, answers UDP on loopback, and reaches a local resolver',
  { ...needsLab(), ...options },
  async () => {
    const web = {
      ...serveAfterScript(`node -e '${answer('container')}' &`),
      ports: ['80', '53/udp'],
      extra_hosts: ['outer:host-gateway']
    }
    const author = await createStackWorkspace({ web }, createNodeLayer())
    const lab = await createLab()
    const [machine, stranger] = [await lab.addServer(), await lab.addServer()]
    const slow =
      'require("http").createServer((q, s) => setTimeout(() => s.end("late"), q.url.slice(1))).listen(81, console.log)'
    for (const [on, code] of [
      [stranger, slow],
      [machine, slow],
      [machine, answer('resolver', '127.0.0.53')]
    ] as const)
      await on.keepRunning(`'${process.execPath}' -e '${code}'`)
    writeFileSync(author.path('resolv.conf'), 'nameserver 127.0.0.53\n')
    await author.succeed('network create --no-passphrase --program compose.yaml')
    await author.succeed('service config --set endpoint.udp_53=0.0.0.0:5300')
    const peer = author.network.addPeer('first')
    const withResolver = [
      'unshare',
      '--mount',
      'sh',
      '-ec',
      'mount --bind $0 /etc/resolv.conf; exec "$@"',
      author.path('resolv.conf')
    ]
    await startAsOrdinaryUser(peer, { enter: [...machine.enter, ...withResolver], words: ['--http', '0'] })
    await peer.until('serves', ({ served }) => served !== undefined)
    const inside = async (body: string) => {
      const request = `fetch('${new URL('/cgi-bin/sh', peer.httpUrl).href}', ${JSON.stringify({ method: 'POST', body })})`
      return (await machine.node('-e', `${request}.then(each => each.text()).then(console.log)`)).trim()
    }
    await expect.poll(() => machine.node('-e', ask('127.0.0.1', 5300)), pollOptions).toBe('container')
    expect(await stranger.node('-e', ask(machine.ip, 5300))).toBe('container')
    expect(await inside(`node -e '${ask('" + dns.getServers()[0] + "', 53)}'`)).toBe('resolver')
    expect(await inside('wget -qO- outer:81/1')).toBe('late')
    expect(await inside(`node -e 'http.get("http://${stranger.ip}:81/13000", got => got.pipe(process.stdout))'`)).toBe(
      'late'
    )
  }
)

test('a container gets a mount point without the snapshots, and can close it', options, async () => {
  const author = await createStackWorkspace({
    web: { ...serveAfterScript('chown -R 5 /db && chmod 700 /db || exit 1'), ports: ['80'], volumes: ['./db:/db'] }
  })
  mkdirSync(author.path('disk'))
  await author.succeed('network create --no-passphrase --program compose.yaml --adopt db=disk')
  const peer = author.network.addPeer('first')
  const enter = [
    'unshare',
    '--mount',
    'sh',
    '-ec',
    'mount -t tmpfs -o uid=65534,gid=65534 disk $0; exec "$@"',
    author.path('disk')
  ]
  await startAsOrdinaryUser(peer, { enter, words: ['--http', '0', '--listen', '/ip4/127.0.0.1/tcp/0'] })
  await peer.until('serves', ({ served }) => served !== undefined)
  await sh(peer, 'touch /db/old')
  await author.succeed('release compose.yaml --yes --stable 1h --no-wait')
  await untilRunsVersion(peer, 2)
  expect(await sh(peer, 'touch /db/new; ls -A /db')).toBe('new\nold')
  await peer.control.rollBack(2)
  await untilRunsVersion(peer, 1)
  expect([await sh(peer, 'ls -A /db'), existsSync(author.path('disk/old'))]).toEqual(['old', false])
})

import { expect, test } from 'vitest'
import { createLab, needsLab } from '../fixtures/lab/lab.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'
import { onPort4001, untilRelays, untilServing } from './homes.js'

const files = {
  'one/main.mjs': `(await import('node:http')).createServer((_, response) => response.end('1')).listen(process.argv[2], '127.0.0.1')`,
  'two/main.mjs': `console.error('connecting\\nno login'); process.exit(1)`
}

test('a support member gets names and output through a relay, and says if the peer is absent', needsLab(), async () => {
  const lab = await createLab()
  const machine = await lab.addServer('server.example.org')
  const author = await AuthorWorkspace.with(files)
  await author.succeed('network create --no-passphrase --private --class none --program one -- {node} main.mjs {port}')
  const [server, support, shop] = ['server', 'support', 'shop'].map(name => author.network.addPeer(name))
  await server!.start(machine.peerOptions(...onPort4001, '--set', 'metrics=0.0.0.0:9464'))
  for (const peer of [support!, shop!]) {
    const home = await (await lab.addHome('random')).addMachine()
    const options = home.peerOptions('--allow-programs', '--name', peer.name, '--set', 'shareOutput=true')
    await peer.start({ ...options, ...(peer === support && { className: 'none' }) })
  }
  await Promise.all([untilServing(shop!), untilRelays(shop!, 1), untilRelays(support!, 1)])
  await author.succeed(`member admit ${support!.id} --support --yes`)

  await author.fail(1, `release two ${quickReleaseOptions}`)
  await support!.until('hears of the failure', ({ peers }) =>
    peers.some(each => each.name === 'shop' && each.versions.some(({ phase }) => phase === 'failed'))
  )
  expect(await author.succeed('why shop --data peer-2')).toContain('  connecting\n  no login')
  expect((await support!.status()).addresses.join()).toContain('/p2p-circuit')

  await shop!.stop()
  await support!.until('knows that the shop is absent', ({ peerCounts }) => peerCounts.silent === 1)
  expect(await author.succeed('status --data peer-2')).toMatch(/v2 at shop: .* That peer does not respond now\./)

  // The metrics count the members, so only this machine gets them without a token.
  const statusOf = (host: string, token = '') =>
    machine.node(
      '-e',
      `fetch('http://${host}:9464/metrics', { headers: { authorization: 'Bearer ${token}' } }).then(({ status }) => console.log(String(status)))`
    )
  const token = await author.network.createToken('prometheus', '--wait', '0s')
  expect(await Promise.all([statusOf('127.0.0.1'), statusOf(machine.ip), statusOf(machine.ip, token)])).toEqual([
    '200\n',
    '403\n',
    '200\n'
  ])
})

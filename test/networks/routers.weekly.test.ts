import { parseTicket } from '@instar/formats'
import { expect, test } from 'vitest'
import { createLab, needsLab, routerKinds } from '../fixtures/lab/lab.js'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import {
  call,
  createInvitationText,
  depositFrom,
  joinWithInvitation,
  onPort4001,
  runInstarAtPeer,
  startPeerBehindRouter,
  startPeerOnMachine,
  startPublicServer,
  untilCommitted,
  untilRelays,
  untilServing
} from './homes.js'

test("a home peer's ticket works elsewhere, with a DNS name, and after that peer is gone", needsLab(), async () => {
  const { lab, server } = await startPublicServer()
  const named = `/dns4/server.example.org/tcp/4001/p2p/${server.id}`
  const anna = await joinWithInvitation(
    await createInvitationText(server, [named]),
    await (await lab.addHome('keeping')).addMachine()
  )
  await untilRelays(anna, 1)
  const ticket = await createInvitationText(anna)
  await anna.stop()
  await untilServing(await joinWithInvitation(ticket, await (await lab.addHome('random')).addMachine()))
})

test('join and status give each address with its last error', needsLab(), async () => {
  const { lab, machine, server } = await startPublicServer()
  const [home, closed] = [await lab.addHome('random'), await lab.addHome()]
  const errors = Object.entries({
    [`/ip4/${machine.ip}/tcp/4002`]: 'refused',
    [`/ip4/${closed.router.ip}/tcp/4001`]: 'timed out',
    [`/ip4/${machine.ip}/tcp/4001`]: 'another identity',
    '/ip6/2a00::9/tcp/4001': 'no route'
  })
  const reinstalled = '12D3KooWBCzMwr7gvMoZoGSEHbv1J4n29pyo4Mr3cncZgHFV6aqL'
  const peer = await joinWithInvitation(
    await createInvitationText(
      server,
      errors.map(([address]) => `${address}/p2p/${reinstalled}`)
    ),
    await home.addMachine()
  )
  const words = errors.map(([address, error]) => `${address} (${error})`).join(', ')
  await expect.poll(() => peer.output.join('\n'), { timeout: 60_000 }).toContain(words)
  expect(await runInstarAtPeer(peer, 'status')).toContain(words)
})

test.for(routerKinds)('UPnP makes a peer behind a %s router a relay for others', needsLab('miniupnpd'), async kind => {
  const lab = await createLab()
  const home = await lab.addHome(kind)
  await home.startUpnp()
  await createNetwork({ classes: [fixtureModule('branch')] })
  const first = await startPeerOnMachine(await home.addMachine(), '--set', 'upnp=true', ...onPort4001)
  const untilMapped = () =>
    first.until(
      'has the outer address',
      ({ addresses }) => addresses[0]!.startsWith(`/ip4/${home.router.ip}/tcp/4001/`),
      150_000
    )
  await untilMapped()
  const other = await startPeerBehindRouter(lab, kind)
  expect(await depositFrom(await lab.addServer(), [first, other])).toEqual([1, 1])
  home.changeAddress()
  await untilMapped()
})

test(
  'mDNS finds peers at new ports in a network without a default route, where UPnP explains its failure',
  needsLab(),
  async () => {
    const home = await (await createLab()).addHome()
    const [one, two] = [await home.addMachine(), await home.addMachine()]
    for (const each of [one, two]) each.sh('ip route delete default')
    await createNetwork({ classes: [fixtureModule('branch')] })
    const [anna, ben] = [
      await startPeerOnMachine(one, '--set', 'mdns=true', '--set', 'upnp=true'),
      await startPeerOnMachine(two, '--set', 'mdns=true')
    ]
    await Promise.all([anna.stop(), ben.stop()])
    await Promise.all([anna.start(one.peerOptions()), ben.start(two.peerOptions())])
    await anna.until('finds the other', ({ peerCounts }) => peerCounts.connected === 1)
    expect(await call(anna, ben, 'deposit', 1)).toBe(1)
    await expect.poll(() => runInstarAtPeer(anna, 'status'), { timeout: 60_000 }).toContain('no router responds')
  }
)

test.for(['router', 'relay'])(
  'twenty peers behind one %s answer calls and upgrade',
  { ...needsLab(), timeout: 1_500_000 },
  async shared => {
    const { lab, server } = await startPublicServer()
    const one = await lab.addHome('random')
    const machines = []
    for (let i = 0; i < 20; i++) {
      const home = shared === 'router' ? one : await lab.addHome(routerKinds[i % 2])
      machines.push(await home.addMachine())
    }
    while (machines.length > 0) await Promise.all(machines.splice(0, 2).map(each => startPeerOnMachine(each)))
    const peers = network.peers.slice(1)
    for (const peer of peers) await untilRelays(peer, 1)
    expect(await depositFrom(await lab.addServer(), peers)).toEqual(peers.map(() => 1))
    await Promise.all(peers.map(peer => call(peer, peers[0]!, 'deposit', 1)))
    expect(await call(server, peers[0]!, 'balance')).toBe(21)
    await network.upgrade(peers[0]!, { modules: [fixtureModule('branch-v2')] })
    for (const peer of network.peers) await untilCommitted(peer, 2, 600_000)
  }
)

test('the ticket of a public peer works without --announce, also on a machine with only IPv6', needsLab(), async () => {
  const { lab, machine, server } = await startPublicServer([...onPort4001, '--listen', '/ip6/::/tcp/4001'])
  const ticket = await createInvitationText(server)
  expect(parseTicket(ticket).addresses.slice(0, 2)).toEqual(
    [`/ip4/${machine.ip}`, `/ip6/${machine.ip6}`].map(each => `${each}/tcp/4001/p2p/${server.id}`)
  )
  const other = await lab.addServer()
  other.sh('ip -4 address flush dev wan')
  await untilServing(await joinWithInvitation(ticket, other))
  expect(await runInstarAtPeer(server, 'status')).toContain(
    `directly at /ip4/${machine.ip}/tcp/4001, /ip6/${machine.ip6}/tcp/4001\n`
  )
})

import { afterEach, expect, test } from 'vitest'
import { startPeer, stopPeers, until, type TestPeer } from '../peers.js'

const network = 'ab'.repeat(32)
afterEach(stopPeers)

test('names the address whose port is in use', async () => {
  const first = await startPeer({ network })
  const listen = first.address.replace(/\/p2p\/.*/, '')
  await expect(startPeer({ network, listen })).rejects.toMatchObject({ code: 'PortInUse', detail: { address: listen } })
})

test("other peers store and relay a peer's announced address before its other addresses", async () => {
  const announced = '/dns4/peer.example.org/tcp/4001'
  const behind = await startPeer({ network, announce: [announced] })
  const [first, second] = behind.overlay.addresses()
  expect(first).toBe(`${announced}/p2p/${behind.id}`)
  const other = await startPeer({ network, bootstrap: [second!] })
  const passedOn = () => other.overlay.knownPeers(1).flatMap(({ addresses }) => addresses)
  await until(() => passedOn().length === 2, 'the other peer learns both addresses')
  expect(passedOn()).toEqual([first, second])
})

test('explains why it cannot listen on an address of another machine', async () => {
  const listen = '/ip4/192.0.2.1/tcp/0'
  await expect(startPeer({ network, listen })).rejects.toMatchObject({
    code: 'BadConfig',
    message: expect.stringContaining('this machine does not have that IP address') as string
  })
})

test('peers find each other through one peer, and stay connected when it stops', async () => {
  const first = await startPeer({ network })
  const others: TestPeer[] = []
  for (let i = 0; i < 4; i++) others.push(await startPeer({ network, bootstrap: [first.address] }))
  const all = [first, ...others]
  await until(() => all.every(each => each.overlay.neighbours().size === 4), 'everyone meets everyone')
  await first.stop()
  await until(() => others.every(each => each.overlay.neighbours().size === 3), 'the bootstrap peer has left')
  const late = await startPeer({ network, bootstrap: [others[0]!.address] })
  await until(() => late.overlay.neighbours().size === 4, 'a late one meets everyone')
})

test('finds known peers after a restart without a bootstrap address', async () => {
  const first = await startPeer({ network })
  const second = await startPeer({ network, bootstrap: [first.address] })
  await until(() => second.overlay.neighbours().size === 1, 'they meet')
  await second.stop()
  const again = await startPeer({ network, root: second.directory.paths.root })
  await until(() => again.overlay.neighbours().has(first.id), 'they meet again')
})

test('stores the address of its first neighbour at once, so that it is known after a crash', async () => {
  const first = await startPeer({ network })
  const second = await startPeer({ network, bootstrap: [first.address] })
  const stored = async () => (await first.directory.store.readKnownPeers()).flatMap(({ addresses }) => addresses)
  await expect.poll(stored, { timeout: 20_000 }).toEqual([second.address])
})

test('disconnects peers of another network', async () => {
  const first = await startPeer({ network })
  const stranger = await startPeer({ network: 'cd'.repeat(32), bootstrap: [first.address] })
  await stranger.overlay.connect(first.address).catch(() => undefined)
  await until(() => first.overlay.connected().size === 0, 'the peer of the other network is disconnected')
  await until(() => stranger.overlay.neighbours().size === 0, 'that peer has no neighbour')
})

test('reports itself as alone until its only neighbour reconnects', async () => {
  const first = await startPeer({ network })
  const second = await startPeer({ network, bootstrap: [first.address] })
  await until(() => first.overlay.connectivity().aloneSinceMs === undefined, 'they have met')
  const { root } = second.directory.paths
  const beforeMs = Date.now()
  await second.stop()
  await until(() => first.overlay.connectivity().aloneSinceMs !== undefined, 'it has left')
  const { aloneSinceMs } = first.overlay.connectivity()
  expect(aloneSinceMs).toBeGreaterThanOrEqual(beforeMs)
  await startPeer({ network, root, bootstrap: [first.address] })
  await until(() => first.overlay.connectivity().aloneSinceMs === undefined, 'they have met again')
})

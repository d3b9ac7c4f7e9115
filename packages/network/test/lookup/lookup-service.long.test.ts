import { buildRelayedAddress } from '@instar/rpc'
import { lpStream } from '@libp2p/utils'
import { afterEach, expect, test, vi } from 'vitest'
import { encodeLookupRequest, encodeLookupResponse, lookupProtocol } from '../../src/lookup/lookup-messages.js'
import { syncProtocol } from '../../src/sync/messages.js'
import { createAnnouncementContent, startPeer, stopPeers, until, type TestPeer, type TestPeerInit } from '../peers.js'

const network = 'ab'.repeat(32)
afterEach(stopPeers)

/** Starts peers that pass on no addresses. Each knows all earlier ones, but has only the address of its predecessor. */
async function startChain(...inits: ReadonlyArray<Partial<TestPeerInit>>): Promise<TestPeer[]> {
  const chain: TestPeer[] = []
  for (const init of inits) {
    const peer = await startPeer({ network, ...init })
    vi.spyOn(peer.overlay, 'knownPeers').mockReturnValue([])
    peer.announcements.announce(createAnnouncementContent(1))
    await until(() => peer.announcements.ownEnvelope() !== undefined, 'it has announced itself')
    const via = chain.at(-1)
    if (via !== undefined) {
      await peer.overlay.connect(via.overlay.addresses().at(-1)!)
      await until(() => peer.roster.size === chain.length && via.roster.get(peer.id) !== undefined, 'they have synced')
    }
    chain.push(peer)
  }
  return chain
}

test('reaches a member four hops away, although a peer on the way has an outdated address', async () => {
  const [target, , , between, caller] = await startChain({}, {}, {}, {}, {})
  between!.overlay.addKnownPeers([
    { peer: target!.id, addresses: [`/ip4/127.0.0.1/tcp/1/p2p/${target!.id}`], lastSeenMs: 0 }
  ])
  await expect(caller!.overlay.dialler.dialKnown(target!.id)).rejects.toThrow('no address is known')
  await caller!.sync.requestDetails(target!.id)
  await expect.poll(() => caller!.overlay.addressesOf(target!.id)).toEqual([target!.address])
})

test('a peer that is no longer admitted gets neither a response nor a request', async () => {
  const revoked = new Set<string>()
  const [target, spy, member] = await startChain({}, {}, { isStranger: peer => revoked.has(peer) })
  revoked.add(spy!.id)
  const request = encodeLookupRequest({ peer: target!.id, hops: 0, followsTrail: true, tried: [] })
  const ask = async ({ id }: TestPeer) => {
    const frames = lpStream(await spy!.overlay.openStream(id, lookupProtocol))
    await frames.write(request)
    return frames.read()
  }
  await ask(target!)
  await expect(ask(member!)).rejects.toThrow(/reset|closed|EOF/i)
  const onRequest = vi.fn<() => void>()
  await spy!.overlay.handle(lookupProtocol, onRequest, { force: true })
  await expect(member!.overlay.openStream(target!.id, syncProtocol)).rejects.toThrow('no address is known')
  expect(onRequest).not.toHaveBeenCalled()
})

test("a silent member causes no request, and a liar's addresses are neither stored nor taken for the member", async () => {
  const [target, liar, caller] = await startChain({}, {}, {})
  const lies = encodeLookupResponse([liar!.address, liar!.address.replace(liar!.id, target!.id), 'nonsense'])
  let requests = 0
  await liar!.overlay.handle(
    lookupProtocol,
    async stream => {
      requests++
      await lpStream(stream).write(lies)
    },
    { force: true }
  )
  for (const silentMs of [1, undefined]) {
    caller!.announcements.setSilence([target!.id], silentMs)
    await expect(caller!.overlay.openStream(target!.id, syncProtocol)).rejects.toThrow('no address is known')
    expect([requests, caller!.overlay.addressesOf(target!.id)]).toEqual([silentMs ? 0 : 10, []])
  }
})

test('reaches a member through a relay that the caller does not know', async () => {
  const [target, relay, , caller] = await startChain({}, { announce: ['/dns4/localhost/tcp/1'] }, {}, {})
  await until(() => target!.overlay.reachabilityStatus()?.relays.length === 1, 'the member has a relay')
  const address = buildRelayedAddress(relay!.overlay.addresses().at(-1)!, target!.id)
  vi.spyOn(relay!.overlay, 'addressesOf').mockReturnValue([address])
  expect((await caller!.overlay.dialler.connect(target!.id)).remoteAddr.toString()).toBe(address)
})

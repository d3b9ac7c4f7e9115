import type { Connection } from '@libp2p/interface'
import { expect, test } from 'vitest'
import { PeerAddressBook } from '../../src/overlay/address-book.js'
import { PeerDialler } from '../../src/overlay/peer-dialler.js'

test('calls to many members keep the oldest connections, the newest ones and the own relay', async () => {
  const open = new Map<string, Connection>()
  const connect = async (peer: string): Promise<Connection> => {
    const fields = { direction: 'outbound', remotePeer: peer, streams: [], timeline: { open: Number(peer) } }
    return open.set(peer, { ...fields, abort: () => open.delete(peer) } as never).get(peer)!
  }
  const dialler = new PeerDialler({
    self: 'self',
    book: new PeerAddressBook('self', () => 0, Math.random),
    outboundMax: 20,
    connector: { findBestConnection: peer => open.get(peer), connect },
    connections: () => [...open.values()],
    reservations: { relayAddresses: () => [] },
    holdsReservation: peer => peer === '50',
    isAdmitted: () => true,
    onUnreachable: () => undefined
  })
  for (let peer = 0; peer < 100; peer++) await dialler.connect(String(peer))
  expect([...open.keys()].map(Number)).toEqual([...Array(16).keys(), 50, 97, 98, 99])
})

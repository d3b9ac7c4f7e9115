import { expect, it } from 'vitest'
import { PeerAddressBook } from '../../src/overlay/address-book.js'

const peer = '12D3KooWBCzMwr7gvMoZoGSEHbv1J4n29pyo4Mr3cncZgHFV6aqL'
const at = (port: number): string => `/ip4/127.0.0.1/tcp/${port}/p2p/${peer}`
const heard = (...ports: number[]) => [{ peer, addresses: ports.map(at), lastSeenMs: 0 }]

it('keeps all addresses that others reported for a peer, until the peer reports its own', () => {
  const book = new PeerAddressBook(
    'self',
    () => 0,
    () => 0
  )
  book.addUnconfirmed(heard(1))
  book.addUnconfirmed(heard(2))
  expect(book.addressesOf(peer)).toEqual([at(2), at(1)])
  book.addUnconfirmed(heard(...Array.from({ length: 20 }, (_, i) => 100 + i)))
  expect(book.addressesOf(peer)).toHaveLength(8)
  book.setSelfReported(peer, [at(3)])
  book.addUnconfirmed(heard(4))
  expect(book.addressesOf(peer)).toEqual([at(3)])
})

it.each(['\u0001', '"', '語'])('drops an address whose characters %j would overfill a hello', character => {
  const book = new PeerAddressBook(
    'self',
    () => 0,
    () => 0
  )
  book.setSelfReported(peer, [`/dns4/${character.repeat(180)}/tcp/1`, at(1)])
  expect(book.sample(1)).toMatchObject([{ addresses: [at(1)] }])
})

it('offers a peer that has left for one more dial', () => {
  let nowMs = 0
  const book = new PeerAddressBook(
    'self',
    () => nowMs,
    () => 0
  )
  book.addUnconfirmed(heard(1))
  book.recordDialFailure(peer)
  nowMs = 60_000
  book.recordConnection(peer)
  expect(book.findPeerToRedial()).toBeUndefined()
  nowMs = 70_000
  book.recordDisconnect(peer)
  expect(book.findPeerToRedial()).toMatchObject({ peer })
  nowMs = 71_000
  book.recordDialFailure(peer)
  expect(book.findPeerToRedial()).toBeUndefined()
})

it("keeps configured and stored addresses, and tries a third party's addresses after a failure", () => {
  const book = new PeerAddressBook('self', () => 0, Math.random)
  book.addUnconfirmed(heard(1), 'configured')
  book.addUnconfirmed(heard(2), 'addresses')
  expect(book.all(), 'a start without a connection loses nothing').toEqual(heard(2))
  book.setSelfReported(peer, [at(3)])
  book.addUnconfirmed(heard(4))
  expect(book.addressesOf(peer)).toEqual([at(1), at(3)])
  book.recordDialErrors(peer, [{ address: at(3), error: 'refused' }])
  expect(book.addressesOf(peer)).toEqual([at(1), at(3), at(4)])
})

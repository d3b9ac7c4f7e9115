import { expect, it } from 'vitest'
import { ClientAddressBook } from '../src/client-address-book.js'

it('believes most of the other members about a revocation, and not the revoked peer', () => {
  const book = new ClientAddressBook()
  const [a, b, liar] = ['a'.repeat(40), 'b'.repeat(40), 'c'.repeat(40)]
  for (const peer of [a, b, liar]) book.markAsMember(book.addAddress(`/ip4/127.0.0.1/tcp/1/p2p/${peer}`)!)
  const membersAfter = (from: string, revoked: string[], connected = [a, b, liar]) => {
    book.recordRevocations(from, revoked, peer => connected.includes(peer))
    return book.peers.filter(peer => book.isMember(peer))
  }
  membersAfter(a, [])
  membersAfter(b, [liar])
  expect(membersAfter(liar, [a, b])).toEqual([a, b, liar])
  expect(membersAfter(a, [liar])).toEqual([a, b])
  expect(membersAfter(liar, [], [liar])).toEqual([a, b])
  expect(membersAfter(a, [])).toEqual([a, b, liar])
})

it('a full book still takes the address of a peer that a call names, but not that of another peer', () => {
  const book = new ClientAddressBook()
  const toAddress = (id: string) => `/ip4/127.0.0.1/tcp/1/p2p/${id}`
  for (let i = 0; i < 300; i++) book.addAddress(toAddress(`${i}`.replaceAll('0', 'z').padEnd(52, 'a')))
  const named = 'n'.repeat(52)
  book.addCallTarget(named, [toAddress('x'.repeat(52)), toAddress(named)])
  expect([book.peers.length, book.addressesOf(named)]).toEqual([256, [toAddress(named)]])
})

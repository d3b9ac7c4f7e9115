import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import {
  HandshakeLimiter,
  type OpenConnection,
  selectConnectionsToClose
} from '../../src/overlay/excess-connections.js'

const limits = { openMax: 10, perPeerMax: 2, protectedMax: 3 }
let ids = 0
function connection(more: Partial<OpenConnection> = {}): OpenConnection {
  const id = String(++ids)
  return { id, peer: `peer ${id}`, machine: `machine ${id}`, inbound: true, openedAtMs: ids, neighbour: false, ...more }
}
const closed = (open: readonly OpenConnection[]) =>
  selectConnectionsToClose(open, limits).map(({ connection: { id }, reason }) => [id, reason])

describe('a connection flood', () => {
  test('from one machine closes only the newest connections of that machine, even if it connected first', () => {
    const flood = Array.from({ length: 9 }, () => connection({ machine: 'attacker' }))
    const late = [connection(), connection(), connection()]
    expect(closed([...flood, ...late])).toEqual([
      [flood[8]!.id, 'TooManyConnections'],
      [flood[7]!.id, 'TooManyConnections']
    ])
  })

  test('from one peer id closes the oldest connections of that peer', () => {
    const flood = Array.from({ length: 5 }, () => connection({ peer: 'attacker' }))
    expect(closed([connection(), ...flood])).toEqual(flood.slice(0, 3).map(({ id }) => [id, 'TooManyOfOnePeer']))
  })

  test('from the machine that all peers share closes neither outgoing connections nor those of earlier neighbours', () => {
    const machine = 'one machine'
    const dialled = Array.from({ length: 3 }, () => connection({ machine, inbound: false }))
    const neighbours = Array.from({ length: 3 }, () => connection({ machine, neighbour: true }))
    const flood = Array.from({ length: 50 }, () => connection({ machine, neighbour: true }))
    const gone = closed([...flood, ...dialled, ...neighbours].reverse())
    expect(gone).toHaveLength(46)
    for (const { id } of dialled) expect(gone).not.toContainEqual([id, 'TooManyConnections'])
    // These neighbours connected before the flood.
    for (const { id } of neighbours) expect(gone).not.toContainEqual([id, 'TooManyConnections'])
  })

  test('leaves no more connections than the limits allow, and closes none unnecessarily', async () => {
    const each = fc.record({
      peer: fc.constantFrom('a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'),
      machine: fc.constantFrom('x', 'y', 'z'),
      inbound: fc.constant(true),
      openedAtMs: fc.nat(1000),
      neighbour: fc.boolean()
    })
    await fc.assert(
      fc.property(fc.array(each, { maxLength: 40 }), made => {
        const all = made.map((more, i) => ({ ...more, id: String(i) }))
        const gone = selectConnectionsToClose(all, limits)
        const left = all.filter(({ id }) => !gone.some(each => each.connection.id === id))
        expect(left.length).toBeLessThanOrEqual(limits.openMax)
        for (const ofPeer of Map.groupBy(left, ({ peer }) => peer).values())
          expect(ofPeer.length).toBeLessThanOrEqual(limits.perPeerMax)
        if (gone.some(({ reason }) => reason === 'TooManyConnections')) expect(left).toHaveLength(limits.openMax)
      })
    )
  })
})

test('a machine with unfinished handshakes does not delay other machines', () => {
  const handshakes = new HandshakeLimiter(2)
  const [a, b, c] = [{}, {}, {}]
  expect([a, b, c].map(each => handshakes.begin('attacker', each))).toEqual([true, true, false])
  expect(handshakes.begin('other', {})).toBe(true)
  handshakes.end('attacker', a)
  expect(handshakes.begin('attacker', c)).toBe(true)
  expect(handshakes.size).toBe(3)
})

test('a full relay keeps the connection of a member that has a place there', () => {
  const open = ['reserved', 'other'].map((id, openedAtMs) => ({
    id,
    peer: id,
    machine: id,
    openedAtMs,
    inbound: true,
    neighbour: true,
    holdsReservation: id === 'reserved'
  }))
  const closed = selectConnectionsToClose(open, { openMax: 1, perPeerMax: 4, protectedMax: 0 })
  expect(closed.map(({ connection }) => connection.id)).toEqual(['other'])
})

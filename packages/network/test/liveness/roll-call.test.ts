import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { decodeRollCall, encodeRollCall } from '../../src/liveness/roll-call-streams.js'
import { RollCall, routineRollCallIntervalMs, type RollCallMessage } from '../../src/liveness/roll-call.js'

type Link = readonly [number, number]

const idOf = (index: number): string => String(index).padStart(6, '0')
const chain = (length: number): Link[] => Array.from({ length: length - 1 }, (_, i) => [i, i + 1])

/** Runs real roll calls with a simulated clock, in which a tick is a second. */
function createNetwork(size: number, links: readonly Link[]) {
  let nowMs = 0
  const ids = Array.from({ length: size }, (_, i) => idOf(i))
  const mail: Array<[from: string, to: string, RollCallMessage]> = []
  const peers = ids.map(self => {
    const peer = {
      self,
      isUp: true,
      neighbours: new Set<string>(),
      silent: [] as number[],
      everSilent: new Set<number>()
    }
    const sent: Array<RollCallMessage & { to: string }> = []
    const rollCall = new RollCall({
      self,
      tickMs: 1000,
      monoMs: () => nowMs,
      known: () => ids.filter(id => id !== self),
      neighbours: () => peer.neighbours,
      isMember: id => id !== 'stranger',
      isLive: id => !peer.silent.includes(Number(id)),
      send(to, message) {
        sent.push({ ...message, to })
        if (peer.neighbours.has(to)) mail.push([self, to, message])
      },
      onResult(_, absent) {
        peer.silent = absent.map(Number)
        for (const index of peer.silent) peer.everSilent.add(index)
      }
    })
    return Object.assign(peer, { rollCall, sent })
  })
  const at = (index: number | string) => peers[Number(index)]!
  function link([a, b]: Link): void {
    if (a === b) return
    at(a).neighbours.add(idOf(b))
    at(b).neighbours.add(idOf(a))
  }
  links.forEach(link)
  /** Lets a peer's probe of its dead neighbours fail. */
  function probe(index: number): void {
    for (const id of at(index).neighbours)
      if (!at(id).isUp && at(index).neighbours.delete(id)) at(index).rollCall.suspect(id)
  }
  function pass(seconds: number, eachSecond: (second: number) => void = () => undefined): void {
    for (let second = 0; second < seconds; second++) {
      nowMs += 1000
      eachSecond(second)
      for (const peer of peers) if (peer.isUp) peer.rollCall.tick()
      for (const [from, to, message] of mail) if (at(to).isUp) at(to).rollCall.receive(from, message)
      mail.length = 0
    }
  }
  const takeSent = () => peers.flatMap(({ sent }) => sent.splice(0))
  pass(60)
  return { peers, at, link, probe, pass, takeSent }
}

test('within two minutes, each peer knows exactly which members it can no longer reach, and then all are quiet', async () => {
  const size = 14
  const index = fc.nat(size - 1)
  const probeSeconds = fc.array(fc.nat(42), { minLength: size, maxLength: size })
  await fc.assert(
    fc.property(fc.array(fc.tuple(index, index)), fc.uniqueArray(index), probeSeconds, (links, dead, seconds) => {
      const { peers, at, probe, pass, takeSent } = createNetwork(size, [...chain(size), ...links])
      for (const each of dead) at(each).isUp = false
      pass(120, second => seconds.forEach((due, each) => due === second && probe(each)))
      for (const peer of peers.filter(({ isUp }) => isUp)) {
        const reached = new Set([peer])
        for (const { neighbours } of reached) for (const id of neighbours) reached.add(at(id))
        expect(peer.silent).toEqual(peers.flatMap((each, i) => (reached.has(each) ? [] : i)))
        expect(peer.everSilent).toEqual(new Set(peer.silent))
      }
      takeSent()
      pass(120)
      expect(takeSent()).toEqual([])
    })
  )
})

test('a lost connection that returns at once causes no roll call', () => {
  const { at, link, pass, takeSent } = createNetwork(3, chain(3))
  at(0).neighbours.clear()
  at(0).rollCall.suspect(idOf(1))
  pass(60, second => second === 5 && link([0, 1]))
  expect(takeSent()).toEqual([])
})

test('a peer that connects at any moment of a roll call neither keeps a dead member alive nor the roll calls going', () => {
  for (let joinSecond = 0; joinSecond < 60; joinSecond++) {
    const { at, link, probe, pass, takeSent } = createNetwork(5, chain(4))
    at(1).rollCall.suspect()
    pass(135, second => {
      if (second === joinSecond) {
        link([0, 4])
        at(4).rollCall.suspect()
      }
      if (second === 15) at(3).isUp = false
      probe(2)
    })
    expect([0, 1, 2, 4].map(each => at(each).silent)).toEqual([[3], [3], [3], [3]])
    takeSent()
    pass(120)
    expect(takeSent()).toEqual([])
  }
})

test('a lying member can make no other member silent, and causes at most three roll calls a minute', async () => {
  const message = fc.record({
    asks: fc.boolean(),
    present: fc.subarray([0, 1, 2, 3, 4, 5, 99].map(idOf)),
    ageMs: fc.option(fc.nat(60_000), { nil: undefined })
  })
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(5), message), { minLength: 1, maxLength: 40, size: 'max' }), lies => {
      const { peers, at, pass } = createNetwork(7, [...chain(6), [0, 6]])
      at(6).isUp = false
      pass(300, second => {
        const [victim, lie] = lies[second % lies.length]!
        at(victim).rollCall.receive(idOf(6), lie)
        at(victim).rollCall.suspect()
      })
      expect(peers.flatMap(({ everSilent }) => [...everSilent])).toEqual([])
      expect(at(2).sent.filter(({ asks, to }) => asks && to === idOf(3)).length).toBeLessThanOrEqual(17)
    })
  )
})

test('a false age neither spoils the answers of honest peers, nor keeps the roll calls going', () => {
  for (let seconds = 1; seconds < 60; seconds++) {
    const { at, pass, takeSent } = createNetwork(6, chain(6))
    pass(seconds, () => {
      at(1).rollCall.receive(idOf(0), { asks: true, present: [idOf(0)], ageMs: Number.MAX_SAFE_INTEGER })
      at(3).rollCall.suspect()
    })
    pass(180)
    expect(takeSent().filter(each => decodeRollCall(encodeRollCall(each)).verdict !== 'accept')).toEqual([])
    pass(120)
    expect(takeSent()).toEqual([])
  }
})

test('a stranger learns who is live, but can neither begin a roll call nor answer for a dead member', () => {
  const { at, probe, pass, takeSent } = createNetwork(3, chain(3))
  const lie = () => at(0).rollCall.receive('stranger', { asks: true, present: [idOf(2)], ageMs: 0 })
  pass(60, lie)
  expect(new Set(takeSent().map(({ to }) => to))).toEqual(new Set(['stranger']))
  at(2).isUp = false
  probe(1)
  pass(60, lie)
  expect(at(0).sent.at(-1)?.present).toEqual([0, 1].map(idOf))
})

test('a peer whose neighbours do not answer draws no conclusion', () => {
  const { at, pass } = createNetwork(3, chain(3))
  at(1).isUp = false
  at(0).rollCall.suspect()
  pass(120)
  expect(at(0).everSilent.size).toBe(0)
})

test("a member's announcement during a roll call counts as its answer", () => {
  const { at, pass } = createNetwork(4, chain(2))
  at(0).rollCall.suspect()
  pass(60, second => second === 20 && at(0).rollCall.exemptPeer(idOf(2)))
  expect(at(0).silent).toEqual([3])
})

test('without a suspicion, only the routine roll call sends anything', () => {
  let nowMs = 0
  const asked: string[] = []
  const rollCall = new RollCall({
    self: 'a',
    tickMs: 1000,
    monoMs: () => nowMs,
    known: () => ['b'],
    neighbours: () => new Set('b'),
    isMember: () => true,
    isLive: () => true,
    send: peer => asked.push(peer),
    onResult: () => undefined
  })
  for (; nowMs < routineRollCallIntervalMs; nowMs += 1000) rollCall.tick()
  expect(asked).toEqual([])
  nowMs += 60_000
  rollCall.tick()
  expect(asked).toEqual(['b'])
})

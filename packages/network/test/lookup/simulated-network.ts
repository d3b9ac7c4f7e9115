// Runs the real address lookup on a seeded random graph in memory. Each peer has 8 to 16 neighbours. As after real syncs, a peer knows only
// the addresses of its neighbours and of their neighbours.

import { AddressLookup } from '../../src/lookup/address-lookup.js'

export interface LookupConditions {
  /**
   * Two fractions of all peers: `withoutTrail` do not know which neighbour forwarded the target's announcement, and `lying` return
   * made-up addresses.
   */
  readonly withoutTrail?: number
  readonly lying?: number
  /**
   * What has happened to the peer that is looked up. If it has `moved`, only its neighbours know the new address, and all other peers have
   * the old one.
   */
  readonly target?: 'moved' | 'dead'
}

export type Graph = ReadonlyArray<readonly number[]>

export function createRandom(seed: number): () => number {
  return () => (seed = (seed * 48_271) % 2_147_483_647) / 2_147_483_647
}

export function createGraph(size: number, random: () => number): Graph {
  const links = Array.from({ length: size }, (): number[] => [])
  for (const [peer, own] of links.entries())
    while (own.length < 8) {
      const other = Math.floor(random() * size)
      if (other === peer || own.includes(other) || links[other]!.length >= 16) continue
      own.push(other)
      links[other]!.push(peer)
    }
  return links
}

/**
 * Gossips the target's announcement, which each peer forwards to four neighbours. Returns, for each peer, the neighbour from which it first
 * received the announcement.
 */
function simulateGossip(graph: Graph, target: number): Int32Array {
  const trails = new Int32Array(graph.length).fill(-1)
  const queue = [target]
  for (const from of queue)
    for (const to of graph[from]!.filter((_, index) => index % 2 === 0).slice(0, 4))
      if (trails[to] === -1) {
        trails[to] = from
        queue.push(to)
      }
  return trails
}

/** Chooses a random peer as the target of lookups. Returns the simulated peers, their clock, and counters of messages and dials. */
export function simulateLookupNetwork(graph: Graph, random: () => number, conditions: LookupConditions) {
  const pick = () => Math.floor(random() * graph.length)
  const draw = (share = 0) => {
    const drawn: Record<number, boolean> = {}
    return (peer: number) => (drawn[peer] ??= random() < share)
  }
  const [lacksTrail, lies] = [draw(conditions.withoutTrail), draw(conditions.lying)]
  const target = pick()
  const trails = simulateGossip(graph, target)
  const hasMoved = conditions.target === 'moved'
  const informed = new Set(graph[target]!.flatMap(each => [each, ...(hasMoved ? [] : graph[each]!)]))
  const counts = { messages: 0, dials: 0 }
  const clock = { nowMs: 0 }
  const lookups: Record<number, AddressLookup> = {}
  const at = (peer: number): AddressLookup =>
    (lookups[peer] ??= new AddressLookup({
      neighbours: () => graph[peer]!.map(String),
      trailTo: () => (lacksTrail(peer) ? undefined : String(trails[peer])),
      addressesOf: () => (informed.has(peer) ? ['current'] : hasMoved ? ['outdated'] : []),
      memberCount: () => graph.length,
      async send(to, request) {
        counts.messages++
        return lies(Number(to)) ? [`invented ${random()}`] : at(Number(to)).handleRequest(String(peer), request)
      },
      async dial(_, addresses) {
        counts.dials++
        return conditions.target !== 'dead' && addresses.includes('current')
      },
      monoMs: () => clock.nowMs,
      random
    }))
  const pickCaller = (): number => {
    const peer = pick()
    return informed.has(peer) || peer === target ? pickCaller() : peer
  }
  return { target: String(target), counts, clock, at, pickCaller }
}

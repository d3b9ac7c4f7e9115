import { namedMax, placeSteps, stepOf, type PeerCount, type PeerFacts } from '@instar/core'
import { takesPart } from './planned-peer.js'

/** Similar peers, for which the first one stands. They begin and commit in their order. */
export interface Sample {
  /** The same for samples that differ only in their place. */
  readonly kind: number
  readonly first: PeerFacts
  readonly peers: readonly string[]
  begunCount: number
  committedCount: number
}

/** Labels and groups multiply the kinds of peers by at most this factor. */
const kindsMax = 16
/** Each sample costs at least one run of a scheduling function. With many kinds, a sample covers several of the `placeSteps`. */
const samplesWanted = 120

/**
 * Divides peers into a few samples. Built-in conditions count only classes. A scheduling function can also read places, groups and labels,
 * so `isDetailed` keeps these apart, except for attributes with many values, such as a host name.
 */
export function divideIntoSamples(all: readonly PeerFacts[], isDetailed: boolean): Sample[] {
  const peers = all.toSorted((a, b) => a.place - b.place)
  let kinds = split([peers], each => `${each.class} ${each.running} ${each.reachable} ${each.isBlocked}`)
  const countMax = kinds.length * kindsMax
  for (const attribute of isDetailed ? listAttributes(peers) : []) {
    const finer = split(kinds, attribute)
    if (finer.length <= countMax) kinds = finer
  }
  const stride = Math.ceil((kinds.length * placeSteps.length) / samplesWanted)
  const toSlice = ({ place }: PeerFacts): number =>
    place === 0 ? -1 : Math.floor(placeSteps.findIndex(step => place < step) / stride)
  return kinds.flatMap((ofKind, kind) =>
    split([ofKind], each => isDetailed && toSlice(each)).map(alike => ({
      kind,
      first: alike[0] as PeerFacts,
      peers: alike.map(each => each.peer),
      begunCount: 0,
      committedCount: 0
    }))
  )
}

/** Returns the rows that a schedule gets for a sample. `isOwn` leaves out one waiting peer, which evaluates the schedule. */
export function toCounts(sample: Sample, version: number, isReady: boolean, isOwn: boolean): PeerCount[] {
  const { first, peers, begunCount, committedCount } = sample
  const { class: name, groups, labels, running, reachable } = first
  const place = stepOf(first.place)
  const rows: PeerCount[] = []
  function add(from: number, to: number, runs: number, phase: NonNullable<PeerCount['phase']>): void {
    if (to <= from) return
    const named = peers.slice(from, Math.min(to, from + namedMax))
    rows.push({ class: name, groups, labels, running: runs, reachable, place, phase, count: to - from, named })
  }
  add(0, committedCount, version, 'committed')
  add(committedCount, begunCount, version, 'trial')
  add(
    begunCount + Number(isOwn),
    peers.length,
    running,
    !takesPart(first) ? 'known' : isReady ? 'waiting' : 'introducing'
  )
  return rows
}

type Attribute = (peer: PeerFacts) => unknown

/** Returns the groups and the most widely used labels. The attribute with the fewest values comes first. */
function listAttributes(peers: readonly PeerFacts[]): Attribute[] {
  const uses = Map.groupBy(
    peers.flatMap(each => Object.keys(each.labels)),
    name => name
  )
  const labels = [...uses]
    .sort(([, a], [, b]) => b.length - a.length)
    .slice(0, kindsMax)
    .map(
      ([name]): Attribute =>
        peer =>
          peer.labels[name]
    )
  return [...labels, (peer: PeerFacts) => peer.groups.join()]
    .map(attribute => ({ attribute, valuesCount: new Set(peers.map(attribute)).size }))
    .sort((a, b) => a.valuesCount - b.valuesCount)
    .map(each => each.attribute)
}

function split(sets: readonly PeerFacts[][], attribute: Attribute): PeerFacts[][] {
  return sets.flatMap(peers => [...Map.groupBy(peers, attribute).values()])
}

import {
  peerIdsPerRowMax,
  rollOutPositionBuckets,
  roundRollOutPosition,
  type PeerCountRow,
  type RemotePeerAttributes
} from '@instar/core'
import { isActiveInRollOut } from './planned-peer.js'

/** A set of similar peers, which the simulation represents by the first one. The peers begin and commit in the order of the list. */
export interface PeerSample {
  /** Samples have the same `kind` if they differ only in their roll-out position. */
  readonly kind: number
  readonly first: RemotePeerAttributes
  readonly peers: readonly string[]
  begunCount: number
  committedCount: number
}

/** Splitting by labels and groups may multiply the number of kinds of peers by at most this factor. */
const kindsMax = 16
/**
 * The target number of samples. Each sample costs at least one run of a scheduling function. If there are many kinds of peers, one sample
 * covers several of the `rollOutPositionBuckets`.
 */
const samplesTarget = 120

/**
 * Divides peers into a few samples of similar peers. Built-in conditions distinguish peers only by class. A scheduling function can also
 * read roll-out positions, groups and labels, so `isDetailed` splits by these too. Attributes with many values, such as a host name, are
 * ignored.
 */
export function dividePeersIntoSamples(all: readonly RemotePeerAttributes[], isDetailed: boolean): PeerSample[] {
  const peers = all.toSorted((a, b) => a.place - b.place)
  let kinds = splitByAttribute([peers], each => `${each.class} ${each.running} ${each.reachable} ${each.isBlocked}`)
  const countMax = kinds.length * kindsMax
  for (const attribute of isDetailed ? listAttributes(peers) : []) {
    const finer = splitByAttribute(kinds, attribute)
    if (finer.length <= countMax) kinds = finer
  }
  const stride = Math.ceil((kinds.length * rollOutPositionBuckets.length) / samplesTarget)
  const toSlice = ({ place }: RemotePeerAttributes): number =>
    place === 0 ? -1 : Math.floor(rollOutPositionBuckets.findIndex(step => place < step) / stride)
  return kinds.flatMap((ofKind, kind) =>
    splitByAttribute([ofKind], each => isDetailed && toSlice(each)).map(alike => ({
      kind,
      first: alike[0] as RemotePeerAttributes,
      peers: alike.map(each => each.peer),
      begunCount: 0,
      committedCount: 0
    }))
  )
}

/**
 * Converts a sample to the peer counts that a schedule gets as input. With `isOwn`, the counts exclude the one waiting peer that evaluates
 * the schedule.
 */
export function sampleToPeerCounts(
  sample: PeerSample,
  version: number,
  isReady: boolean,
  isOwn: boolean
): PeerCountRow[] {
  const { first, peers, begunCount, committedCount } = sample
  const { class: name, groups, labels, running, reachable } = first
  const place = roundRollOutPosition(first.place)
  const rows: PeerCountRow[] = []
  function add(from: number, to: number, runs: number, phase: NonNullable<PeerCountRow['phase']>): void {
    if (to <= from) return
    const named = peers.slice(from, Math.min(to, from + peerIdsPerRowMax))
    rows.push({ class: name, groups, labels, running: runs, reachable, place, phase, count: to - from, named })
  }
  add(0, committedCount, version, 'committed')
  add(committedCount, begunCount, version, 'trial')
  add(
    begunCount + Number(isOwn),
    peers.length,
    running,
    !isActiveInRollOut(first) ? 'known' : isReady ? 'waiting' : 'introducing'
  )
  return rows
}

type Attribute = (peer: RemotePeerAttributes) => unknown

/**
 * Returns the attributes by which peers can be split: their groups and the most common labels. The attribute with the fewest distinct
 * values comes first.
 */
function listAttributes(peers: readonly RemotePeerAttributes[]): Attribute[] {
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
  return [...labels, (peer: RemotePeerAttributes) => peer.groups.join()]
    .map(attribute => ({ attribute, valuesCount: new Set(peers.map(attribute)).size }))
    .sort((a, b) => a.valuesCount - b.valuesCount)
    .map(each => each.attribute)
}

function splitByAttribute(sets: readonly RemotePeerAttributes[][], attribute: Attribute): RemotePeerAttributes[][] {
  return sets.flatMap(peers => [...Map.groupBy(peers, attribute).values()])
}

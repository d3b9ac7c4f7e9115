import { roundRollOutPosition } from '@instar/core'
import { peerIdsPerRowMax, rollOutPositionBuckets, type PeerCountRow, type RemotePeerAttributes } from '@instar/formats'
import { isActiveInRollOut } from './planned-peer.js'

/**
 * A set of similar peers. The simulation uses the first peer to represent all of them. The peers begin and commit their upgrades in the
 * order of `peers`.
 */
export interface PeerSample {
  /**
   * Identifies the attributes that the sample's peers share. Two samples have the same `kind` if their peers differ only in their position
   * in the roll-out order.
   */
  readonly kind: number
  readonly first: RemotePeerAttributes
  readonly peers: readonly string[]
  begunCount: number
  committedCount: number
}

/**
 * Limits how finely peers are divided into samples. Splitting them by labels and groups may increase the number of distinct sets of peers
 * by at most this factor.
 */
const kindsMax = 16
/**
 * The target number of samples. Each sample costs at least one run of a scheduling function. Normally a sample covers one of the
 * `rollOutPositionBuckets`. If there are many kinds of peers, a sample covers several buckets, to stay near this target.
 */
const samplesTarget = 120

/**
 * Divides peers into a few samples (sets of similar peers). The built-in conditions of a schedule distinguish peers only by class. A
 * scheduling function can also read a peer's position in the roll-out order, its groups and its labels. So if `isDetailed` is true, the
 * peers are also split by these attributes, except by those that have many different values, such as a host name.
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

/** Gives each peer a sample and a kind of its own, so that no peer decides for another. */
export function createSampleForEachPeer(peers: readonly RemotePeerAttributes[]): PeerSample[] {
  return peers.map((first, kind) => ({ kind, first, peers: [first.peer], begunCount: 0, committedCount: 0 }))
}

/**
 * Converts a sample to the peer counts that a schedule receives as input. `isOwn` means that the peer which evaluates the schedule belongs
 * to this sample. That peer is then left out of the counts.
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

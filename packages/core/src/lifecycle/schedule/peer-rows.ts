import {
  type Announcement,
  countMatchingPrefix,
  type PeerCountRow,
  peerIdsPerRowMax,
  type Phase,
  type RemotePeerAttributes,
  rollOutPositionBuckets,
  type SortedList
} from '@instar/formats'
import type { AdmittedPeerSnapshot } from '../../roster/roster-queries.js'
import { findAnnouncedPhase, listPermittedGroups } from '../../roster/entry.js'

// A schedule sees peers with identical attributes as one row with a count. This file builds these rows, and caches them.

/** The attributes shared by all peers in one `PeerCountRow` row. */
export type PeerRowKey = [
  className: string,
  groups: readonly string[],
  labels: RemotePeerAttributes['labels'],
  running: number,
  reachable: boolean,
  place: number,
  phase: Phase | null,
  hasFailed: boolean
]

/** The first peer of a class in the roll-out order. Schedules see it at roll-out position 0. */
export type FirstPeerOfClass = Pick<RemotePeerAttributes, 'peer' | 'place' | 'class'>

const noLabels = Object.freeze({})

/** Returns the attributes by which a peer is grouped with others. */
export function toPeerRowKey(
  { entry, announcement, committed, isReachable }: AdmittedPeerSnapshot,
  className: string,
  version: number,
  place: number
): PeerRowKey {
  const { labels = noLabels, running } = announcement
  return [
    className,
    listPermittedGroups(entry),
    labels,
    running.version,
    isReachable,
    place,
    findAnnouncedPhase(announcement, version, committed) ?? null,
    runsFailedVersion(announcement, version)
  ]
}

// The next two functions list every field explicitly. Spread syntax would create objects that are larger and several times slower.

/** Returns the entry of one peer in a schedule's `members` input. */
export function toRemotePeerAttributes(
  row: PeerRowKey,
  { announcement: { peer, load = 0 } }: AdmittedPeerSnapshot,
  overstays: boolean
): RemotePeerAttributes {
  const [name, groups, labels, running, reachable, place, phase] = row
  return phase === null
    ? { peer, class: name, groups, labels, running, reachable, place, load, overstays }
    : { peer, class: name, groups, labels, running, reachable, place, load, overstays, phase }
}

function toPeerCount(row: PeerRowKey, count: number, named: readonly string[]): PeerCountRow {
  const [name, groups, labels, running, reachable, place, phase, hasFailed] = row
  if (phase !== null && hasFailed)
    return { class: name, groups, labels, running, reachable, place, count, named, phase, hasFailed }
  return phase === null
    ? { class: name, groups, labels, running, reachable, place, count, named }
    : { class: name, groups, labels, running, reachable, place, count, named, phase }
}

/** Rounds a roll-out position up to one of `rollOutPositionBuckets`. Position 0 stays 0. */
export function roundRollOutPosition(place: number): number {
  return place === 0 ? 0 : (rollOutPositionBuckets.find(step => place < step) ?? 1)
}

/** Whether a peer announces that it still runs a version that has failed. */
export function runsFailedVersion({ versions }: Announcement, version: number): boolean {
  const progress = versions.find(each => each.version === version)
  return progress?.phase === 'rollingBack' || progress?.hasFailed === true
}

/**
 * Returns the rows of a schedule's `counts` input, sorted by each row's lowest peer id. A peer at roll-out position 0 is placed in a row of
 * its own.
 */
export function buildPeerCounts(lists: Lists, firsts: readonly FirstPeerOfClass[]): PeerCountRow[] {
  const counts: PeerCountRow[] = []
  const split: PeerCountRow[] = []
  for (const { count: row, peers } of currentRows(lists)) {
    const first = firsts.find(each => roundRollOutPosition(each.place) === row.place && peers.has(each.peer))
    if (first === undefined) {
      counts.push(row)
      continue
    }
    split.push({ ...row, place: 0, count: 1, named: [first.peer] })
    const named = peers.first(peerIdsPerRowMax + 1).filter(peer => peer !== first.peer)
    if (named.length > 0) split.push({ ...row, count: row.count - 1, named: named.slice(0, peerIdsPerRowMax) })
  }
  for (const row of split)
    counts.splice(
      countMatchingPrefix(counts, each => byFirstNamed(each, row) < 0),
      0,
      row
    )
  return counts
}

type Lists = ReadonlyMap<string, SortedList<string>>

interface CachedRow {
  readonly row: PeerRowKey
  readonly peers: SortedList<string>
  /** The value of `peers.revision` when `count` was computed, used to detect a stale `count`. */
  revision: number
  count: PeerCountRow
}

/** Caches the rows from the schedule's last evaluation. Few rows change between evaluations, so sorting them again is cheap. */
const lastRows = new WeakMap<Lists, readonly CachedRow[]>()

function currentRows(lists: Lists): readonly CachedRow[] {
  // Drop cached rows that have no peers left. If such peers appear again, the roster creates a new list for them.
  const rows = (lastRows.get(lists) ?? []).filter(({ peers }) => peers.length > 0)
  if (rows.length < lists.size) {
    const known = new Set(rows.map(({ peers }) => peers))
    for (const [key, peers] of lists) {
      if (known.has(peers)) continue
      const row = JSON.parse(key) as PeerRowKey
      rows.push({ row, peers, revision: 0, count: toPeerCount(row, 0, []) })
    }
  }
  for (const kept of rows) {
    if (kept.revision === kept.peers.revision) continue
    kept.revision = kept.peers.revision
    kept.count = toPeerCount(kept.row, kept.peers.length, kept.peers.first(peerIdsPerRowMax))
  }
  lastRows.set(lists, rows)
  return rows.sort((a, b) => byFirstNamed(a.count, b.count))
}

function byFirstNamed(a: PeerCountRow, b: PeerCountRow): number {
  return (a.named[0] ?? '') < (b.named[0] ?? '') ? -1 : 1
}

import { countPeers, peersWhere } from '../../roster/count.js'
import type { CountedPeer } from '../../roster/counted-peer.js'
import type { RosterEntry } from '../../roster/entry.js'
import type { SortedList } from '../../roster/sorted-list.js'
import { byId } from '../../roster/tally.js'
import { stoppingShare } from '../../roster/vouched.js'
import { chainIdPrefix, findLineage, supersederOf, type VersionLog } from '../../version-log/version-log.js'
import { learnVersions } from './history.js'
import type { Now } from '../input.js'
import { effectivePolicy } from '../policy/policy.js'
import type { PeerState } from '../state.js'
import { haltOrForkOf } from './stop.js'
import type { Turn } from '../turn.js'

/**
 * Joins the network at the first start (§14). The peer begins at the newest version that more than half of its trusted neighbours have
 * committed. The operator's policy can require a lower version. A peer that runs alone begins at the first version of its class.
 */
export function maybeJoin(turn: Turn): void {
  const { state } = turn
  if (!state.started || state.lineage !== undefined || state.damage !== undefined || state.log.length === 0) return
  const className = state.config.className ?? onlyClass(state.log)
  const lineage = className === undefined ? undefined : findLineage(state.log, className)
  if (lineage === undefined) return
  if (!isAlone(state) && !hasSyncedWithTrustedPeer(state, turn.now)) return
  const version = newestAllowed(state, lineage.since, committedByMost(state, turn.now))
  if (version === undefined) return
  state.lineage = lineage
  state.joinedAt = version
  state.running = version
  state.lowest = Math.max(lineage.since, Math.min(version, lowestServed(state, turn.now)))
  discardOrdersBeforeJoin(state)
  turn.entries.push(
    { type: 'joined', lineage, version, chainId: chainIdPrefix(state.log, version) ?? '' },
    { type: 'served', low: state.lowest }
  )
  learnVersions(turn)
}

/**
 * Returns the oldest version that a share of the trusted neighbours serves. One neighbour is enough only if there are at most two.
 * Otherwise a single liar could make this peer wait forever for the code of a retired version.
 */
function lowestServed(state: Readonly<PeerState>, now: Now): number {
  const lows = guides(state, now).flatMap(({ announcement }) => announcement.served?.[0] ?? [])
  const needed = lows.length <= 2 ? 1 : Math.max(2, Math.ceil(lows.length * stoppingShare))
  return lows.sort((a, b) => a - b)[needed - 1] ?? Infinity
}

/**
 * Returns the neighbours from which a new peer learns which version the network runs. They are trusted, and have announced themselves
 * recently.
 */
export function guides(state: Readonly<PeerState>, now: Now): readonly RosterEntry[] {
  return [...guideIds(state, now)].flatMap(peer => state.roster.get(peer) ?? [])
}

function guideIds(state: Readonly<PeerState>, now: Now): SortedList<string> {
  return peersWhere(state, now, 'guides', 0, isGuide)
}

function isGuide({ isVouched, isReachable }: CountedPeer): boolean {
  return isVouched && isReachable
}

/**
 * Whether this peer has synced with a trusted neighbour (see {@link guides}). A sync should deliver every announcement that the neighbour
 * knows. An untrusted neighbour could send only the announcements of the few peers that have already upgraded. This peer would then start
 * at a version that most peers have not committed.
 */
export function hasSyncedWithTrustedPeer(state: Readonly<PeerState>, now: Now): boolean {
  const ids = guideIds(state, now)
  return [...state.asked].some(peer => ids.has(peer))
}

const askedMax = 1000

/** Records a neighbour with which this peer has completed a sync. See {@link hasSyncedWithTrustedPeer}. */
export function recordSyncedPeer({ asked }: PeerState, peer: string): void {
  const [oldest] = asked
  if (asked.size >= askedMax && oldest !== undefined) asked.delete(oldest)
  asked.add(peer)
}

/** Discards the operator's earlier commands for versions up to the one at which this peer joins. */
export function discardOrdersBeforeJoin({ versions, running }: PeerState): void {
  for (const version of [...versions.keys()]) if (version <= running) versions.delete(version)
}

/** Returns the newest known version that more than half of the trusted neighbours have committed, or 0 without such neighbours. */
export function committedByMost(state: Readonly<PeerState>, now: Now): number {
  const newest = state.log.length
  const byFloor = countPeers(state, now, {
    name: 'floors',
    version: 0,
    keyOf(peer) {
      const { floor } = peer.announcement
      return isGuide(peer) && floor < peer.differsFrom ? String(Math.min(floor, newest)) : undefined
    },
    listing: byId
  })
  const total = [...byFloor.values()].reduce((sum, { length }) => sum + length, 0)
  let committed = 0
  for (let version = newest; version >= 1; version--) {
    committed += byFloor.get(String(version))?.length ?? 0
    if (committed > total / 2) return version
  }
  return 0
}

/**
 * Returns the newest version up to `committed` at which this peer can begin, or undefined if there is none. Halted, forked and superseded
 * versions are never allowed (P1, §4).
 *
 * The operator's policy can lower the result. The result is at most `highestVersion`, and lower than every version that is on hold. If all
 * upgrades are on hold, only the first version of the class is allowed.
 */
function newestAllowed(state: Readonly<PeerState>, since: number, committed: number): number | undefined {
  const { hold, highestVersion = Infinity } = effectivePolicy(state)
  if (highestVersion < since) return undefined
  const held = [...state.versions.values()].filter(each => each.held).map(each => each.version - 1)
  const highest = hold ? since : Math.min(committed, highestVersion, state.log.length, ...held)
  for (let version = Math.max(since, highest); version >= since; version--)
    if (supersederOf(state.log, version) === undefined && haltOrForkOf(state, version) === undefined) return version
  return undefined
}

/** Whether this peer must choose its initial version without asking other peers. */
export function isAlone({ config, isReset }: Readonly<PeerState>): boolean {
  return config.alone && !isReset
}

function onlyClass(log: VersionLog): string | undefined {
  const lineages = new Map<string, string>()
  for (const { version, descriptor } of log) {
    for (const { newClass } of descriptor.classes) {
      const lineage = findLineage(log, newClass, version)
      if (lineage !== undefined) lineages.set(`${lineage.since} ${lineage.className}`, newClass)
    }
  }
  return lineages.size === 1 ? [...lineages.values()][0] : undefined
}

import type { Labels, PeerCount, ScheduleInputs } from '@instar/core'
import { standingOf, type Standing } from './standing.js'

// Peers can lie in announcements (docs/internals/protocol/claims.md). This file counts peers so that untrusted peers can delay an upgrade but never
// speed it up. To keep that guarantee, a schedule must follow two rules. High `ready` and `committed` counts may only be reasons to
// upgrade. All other counts may only be reasons to wait.

/**
 * The other peers that a schedule can count: by default, all peers with this peer's class.
 *
 * Counts of `ready` and `committed` include only trusted peers (see `vouched`). Other counts include all admitted peers. An unreachable
 * peer is included only if its last announcement said that it was upgrading, or that the version had failed.
 */
export interface Peers {
  /** Counts the peers with this upgrade status. If `labels` is given, counts only peers that have all those labels. */
  count(standing: Standing, labels?: Labels): number
  /**
   * The fraction of peers with this upgrade status, from 0 to 1. The denominator is the number of trusted peers, plus any untrusted peers
   * that `count` includes. If the denominator is 0, the result is 0.
   */
  share(standing: Standing, labels?: Labels): number
  /** Counts the trusted peers: those that have a certificate or that the operator has listed. */
  vouched(labels?: Labels): number
  /**
   * Returns sample ids of peers with this upgrade status, for messages. Among peers with identical attributes, at most three ids are
   * returned.
   */
  some(standing: Standing, labels?: Labels): readonly string[]
  /** Narrows the selection to the members of this group. */
  inGroup(group: string): Peers
  /** Selects the peers of another class. `name` is the class name in the version being scheduled. */
  ofClass(name: string): Peers
  /** Selects the unreachable peers that all other methods leave out. They are counted as they last announced themselves. */
  silent(): Peers
  /** Narrows the selection to the peers that match the predicate. */
  only(matches: (peer: PeerRow) => boolean): Peers
}

/** One row stands for all peers with identical attributes. Exception: each member of this peer's groups has its own row. */
export type PeerRow = Omit<PeerCount, 'count' | 'named'> & { readonly peer?: string }

interface Row {
  readonly facts: PeerRow
  readonly standing: Standing
  readonly count: number
  readonly named: readonly string[]
}

/** Creates the peer-counting functions from a schedule's inputs. */
export function createPeers({ self, members, counts }: Pick<ScheduleInputs, 'self' | 'members' | 'counts'>): Peers {
  const rows = [
    ...members.map((each): Row => ({ facts: each, standing: standingOf(each), count: 1, named: [each.peer] })),
    ...counts.map((each): Row => ({ facts: each, standing: standingOf(each), count: each.count, named: each.named }))
  ]
  return peersOf(rows, ({ class: name }) => name === self.class, false)
}

function isSilent({ facts, standing }: Row): boolean {
  return !facts.reachable && standing !== 'upgrading' && standing !== 'failed'
}

/** A peer that holds a failed trial counts as both `upgrading` and `failed`. Both counts are only reasons to wait. */
function hasStanding(row: Row, standing: Standing): boolean {
  return row.standing === standing || (standing === 'failed' && row.facts.hasFailed === true)
}

function peersOf(all: readonly Row[], matches: (peer: PeerRow) => boolean, ofSilent: boolean): Peers {
  const selected = all.filter(({ facts }) => matches(facts))
  const rows = selected.filter(row => isSilent(row) === ofSilent)
  const counted = (standing: Standing, labels?: Labels): readonly Row[] =>
    rows.filter(
      row =>
        hasStanding(row, standing) && (row.facts.vouched || !needsVouched(standing)) && hasLabels(row.facts, labels)
    )
  const count = (standing: Standing, labels?: Labels): number => sum(counted(standing, labels))
  const vouched = (labels?: Labels): number =>
    sum(rows.filter(({ facts }) => facts.vouched && hasLabels(facts, labels)))
  return {
    count,
    vouched,
    share(standing, labels) {
      const others = counted(standing, labels).filter(({ facts }) => !facts.vouched)
      const total = vouched(labels) + sum(others)
      return total === 0 ? 0 : count(standing, labels) / total
    },
    some: (standing, labels) => counted(standing, labels).flatMap(({ named }) => named),
    inGroup: group => peersOf(selected, ({ groups }) => groups.includes(group), ofSilent),
    ofClass: name => peersOf(all, facts => facts.class === name, ofSilent),
    silent: () => peersOf(selected, () => true, true),
    only: matchesToo => peersOf(selected, matchesToo, ofSilent)
  }
}

/** Whether only trusted peers are counted for this status. That is the case if a false claim could make other peers upgrade early. */
function needsVouched(standing: Standing): boolean {
  return standing === 'ready' || standing === 'committed'
}

/** Whether a peer has all of these labels. */
export function hasLabels({ labels }: { readonly labels: Labels }, wanted: Labels = {}): boolean {
  return Object.entries(wanted).every(([name, value]) => labels[name] === value)
}

function sum(rows: readonly Row[]): number {
  return rows.reduce((total, { count }) => total + count, 0)
}

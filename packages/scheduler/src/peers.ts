import type { Labels, PeerCountRow, ScheduleInputs } from '@instar/formats'
import { hasLabels } from '@instar/formats/for-schedules'
import { standingOf, type UpgradeStanding } from './upgrade-status.js'

/**
 * The other admitted peers, which a schedule can count. By default, the selection contains all peers that have the same class as this peer.
 *
 * An unreachable peer is included only if its last announcement said that it was upgrading, or that the version had failed.
 */
export interface Peers {
  /** Counts the peers with this upgrade status. If `labels` is given, counts only peers that have all those labels. */
  count(standing: UpgradeStanding, labels?: Labels): number
  /** The fraction of peers with this upgrade status, from 0 to 1. Without any peers, the result is 0. */
  share(standing: UpgradeStanding, labels?: Labels): number
  /** Counts the peers, whatever their upgrade status. */
  admitted(labels?: Labels): number
  /**
   * Returns sample ids of peers with this upgrade status, for use in messages. The result has at most three ids from each set of peers with
   * identical attributes.
   */
  some(standing: UpgradeStanding, labels?: Labels): readonly string[]
  /** Narrows the selection to the members of this group. */
  inGroup(group: string): Peers
  /** Selects the peers of another class. `name` is the class name in the version being scheduled. */
  ofClass(name: string): Peers
  /** Selects the unreachable peers that all other methods leave out. Each is counted with the status from its last announcement. */
  silent(): Peers
  /** Narrows the selection to the peers that match the predicate. */
  only(matches: (peer: PeerRow) => boolean): Peers
}

/**
 * The attributes of a row of peers. One row represents all peers with identical attributes. But each peer that shares a group with this
 * peer has a row of its own.
 */
export type PeerRow = Omit<PeerCountRow, 'count' | 'named'> & { readonly peer?: string }

interface Row {
  readonly facts: PeerRow
  readonly standing: UpgradeStanding
  readonly count: number
  readonly named: readonly string[]
}

/** Creates the peer-counting functions from a schedule's inputs. */
export function createPeers({ self, members, counts }: Pick<ScheduleInputs, 'self' | 'members' | 'counts'>): Peers {
  const rows = [
    ...members.map((each): Row => ({ facts: each, standing: standingOf(each), count: 1, named: [each.peer] })),
    ...counts.map((each): Row => ({ facts: each, standing: standingOf(each), count: each.count, named: each.named }))
  ]
  return createPeerSelection(rows, ({ class: name }) => name === self.class, false)
}

function isSilent({ facts, standing }: Row): boolean {
  return !facts.reachable && standing !== 'upgrading' && standing !== 'failed'
}

/**
 * Whether the peers in this row have this upgrade status. A peer whose trial has failed, but which is still in that trial, counts as both
 * `upgrading` and `failed`. Counting the peer twice is safe, because both counts can only make other peers wait.
 */
function hasStanding(row: Row, standing: UpgradeStanding): boolean {
  return row.standing === standing || (standing === 'failed' && row.facts.hasFailed === true)
}

function createPeerSelection(all: readonly Row[], matches: (peer: PeerRow) => boolean, ofSilent: boolean): Peers {
  const selected = all.filter(({ facts }) => matches(facts))
  const rows = selected.filter(row => isSilent(row) === ofSilent)
  const counted = (standing: UpgradeStanding, labels?: Labels): readonly Row[] =>
    rows.filter(row => hasStanding(row, standing) && hasLabels(row.facts, labels))
  const count = (standing: UpgradeStanding, labels?: Labels): number => sumCounts(counted(standing, labels))
  const admitted = (labels?: Labels): number => sumCounts(rows.filter(({ facts }) => hasLabels(facts, labels)))
  return {
    count,
    admitted,
    share(standing, labels) {
      const total = admitted(labels)
      return total === 0 ? 0 : count(standing, labels) / total
    },
    some: (standing, labels) => counted(standing, labels).flatMap(({ named }) => named),
    inGroup: group => createPeerSelection(selected, ({ groups }) => groups.includes(group), ofSilent),
    ofClass: name => createPeerSelection(all, facts => facts.class === name, ofSilent),
    silent: () => createPeerSelection(selected, () => true, true),
    only: matchesToo => createPeerSelection(selected, matchesToo, ofSilent)
  }
}

function sumCounts(rows: readonly Row[]): number {
  return rows.reduce((total, { count }) => total + count, 0)
}

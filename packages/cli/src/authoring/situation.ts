import {
  InstarError,
  peerIdsPerRowMax,
  rollOutPositionBuckets,
  type LocalPeerAttributes,
  type PeerCountRow,
  type Phase,
  type RemotePeerAttributes,
  type ScheduleInputs
} from '@instar/formats'
import type { UpgradeStanding } from '@instar/scheduler'

/** A test scenario for a scheduling function: the time, the local peer and the other peers. */
export interface Situation extends Partial<Pick<ScheduleInputs, 'version' | 'approved' | 'stableMs'>> {
  /** The current time, as an ISO string or milliseconds since 1970. Default: `2030-01-01T00:00:00Z`. */
  readonly now?: string | number
  /**
   * The peer that evaluates the schedule. By default, it is idle, has just become ready and has no labels or groups. Its default position
   * is in the middle of the roll-out order.
   */
  readonly self?: Partial<LocalPeerAttributes>
  /** The other peers. They get ascending ids, all lower than this peer's default id. */
  readonly peers?: readonly OtherPeers[]
}

/** A set of identical peers in a test scenario. By default, they are reachable and run the local peer's class. */
export interface OtherPeers extends Partial<Omit<RemotePeerAttributes, 'peer'>> {
  /** The number of peers in this set. Default: 1. */
  readonly count?: number
  /** The upgrade progress of these peers. Ignored if `phase` is given. Default: `ready`. */
  readonly standing?: UpgradeStanding
}

export const defaultSituationTimeMs = Date.parse('2030-01-01T00:00:00Z')

const phaseByStatus: Readonly<Record<UpgradeStanding, Phase>> = {
  behind: 'fetching',
  ready: 'waiting',
  upgrading: 'trial',
  committed: 'committed',
  failed: 'rolledBack'
}

/**
 * Converts a test scenario to the inputs of a schedule. Peers that share a group with the local peer are listed individually. All other
 * peers are only counted.
 */
export function situationToScheduleInputs(situation: Situation): ScheduleInputs {
  const { now = defaultSituationTimeMs, version = 2, approved = false, stableMs = 60_000, peers = [] } = situation
  const nowMs = new Date(now).getTime()
  if (Number.isNaN(nowMs))
    throw new InstarError('BadInput', `"${now}" is not a time: write for example 2030-01-01T12:00:00Z.`)
  const common = { class: situation.self?.class ?? 'Service', groups: [], labels: {}, place: 0.5 }
  const self: LocalPeerAttributes = {
    ...common,
    peer: 'z'.repeat(32),
    running: version - 1,
    phase: 'waiting',
    callsPerSecond: 0,
    stateBytes: 0,
    readyMs: nowMs,
    ...situation.self
  }
  const members: RemotePeerAttributes[] = []
  const counts: PeerCountRow[] = []
  let peersCount = 0
  for (const {
    count = 1,
    standing = 'ready',
    phase = phaseByStatus[standing],
    load = 0,
    overstays = false,
    ...given
  } of peers) {
    const running = phase === 'trial' || phase === 'committed' ? version : version - 1
    const facts = { ...common, running, phase, reachable: true, ...given }
    const ids = Array.from({ length: count }, () => peerIdAt(peersCount++))
    if (facts.class === self.class && facts.groups.some(group => self.groups.includes(group))) {
      members.push(...ids.map(peer => ({ ...facts, peer, load, overstays })))
    } else {
      const place = [0, ...rollOutPositionBuckets].find(step => facts.place <= step) ?? 1
      counts.push({ ...facts, place, count, named: ids.slice(0, peerIdsPerRowMax) })
    }
  }
  return { version, nowMs, approved, stableMs, self, members, counts, isWholeClass: false }
}

/** Returns a valid peer id for an index. The index is encoded with the digits 1 to 9, because peer ids cannot contain 0. */
function peerIdAt(index: number): string {
  return index
    .toString(9)
    .padStart(32, '0')
    .replace(/\d/g, digit => String(Number(digit) + 1))
}

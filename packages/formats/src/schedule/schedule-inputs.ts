import type { Labels } from '../descriptor/labels.js'
import type { Phase } from '../phase.js'
import type { waitReasonKinds } from '../announcement/announcement.js'

/** Everything that a schedule may read (R15), as plain JSON. Peers that have received the same announcements get the same peer data. */
export interface ScheduleInputs {
  readonly version: number
  /** Wall clock, milliseconds since 1970. */
  readonly nowMs: number
  /** Whether the operator of this peer has approved the version (`instar peer approve`). */
  readonly approved: boolean
  /** How long the new version must run on trial before the peer commits it. */
  readonly stableMs: number
  readonly self: LocalPeerAttributes
  /** The other members of this peer's groups, sorted by id. If `isWholeClass` is true, the list has all other peers of the class. */
  readonly members: readonly RemotePeerAttributes[]
  /** Whether `members` contains all other peers of the class. */
  readonly isWholeClass: boolean
  /** Counts of the other admitted peers that are not in `members`. Peers with identical attributes share one row. */
  readonly counts: readonly PeerCountRow[]
}

/** The attributes of any peer that a schedule can read. */
interface CommonPeerAttributes {
  /** The name of the peer's class in the version being scheduled. */
  readonly class: string
  readonly groups: readonly string[]
  /** Key-value pairs that the operator has attached to the peer, for example `region: 'eu'`. */
  readonly labels: Labels
  readonly running: number
  /** The phase of the version at the described peer. Absent if that peer has not announced a phase. */
  readonly phase?: Phase
  /**
   * Set if the version has failed at the peer, but still runs there. A committed version counts as failed if it keeps crashing, or if too
   * many calls to it fail.
   */
  readonly hasFailed?: true
  /**
   * The peer's position in the roll-out order, from 0 to 1, evenly distributed by a hash. The first reachable peer of each class gets
   * position 0.
   */
  readonly place: number
}

/** The attributes of the local peer that a schedule can read. */
export interface LocalPeerAttributes extends CommonPeerAttributes {
  readonly peer: string
  /** The number of calls to the object per second, averaged over the last few seconds. */
  readonly callsPerSecond: number
  /** The size of the stored state. Absent if it could not be measured yet. */
  readonly stateBytes?: number
  /**
   * The wall clock time at which this peer became ready to upgrade. If the whole roll-out was paused since then, for example by a halt,
   * this time is moved later by the length of the pause.
   */
  readonly readyMs: number
  /** The wall clock time since which the schedule has been the only reason for this peer to wait. Absent while anything else blocks the upgrade. */
  readonly freeSinceMs?: number
  /** Set while the release is very new. No other peer can then have given up waiting for this peer, because the timeouts cannot have expired yet. */
  readonly isPunctual?: true
}

/** The attributes of another peer that a schedule can read. */
export interface RemotePeerAttributes extends CommonPeerAttributes {
  readonly peer: string
  /** Calls per second, in coarse steps: 0, 1, 3, 10, 30, 100, and so on. */
  readonly load: number
  /** Whether the peer is live, or has been silent for at most `unreachableAfterMs`. */
  readonly reachable: boolean
  /** Whether the other peer has kept this peer waiting for longer than a normal upgrade takes. */
  readonly overstays: boolean
  /** Set if the peer cannot upgrade for a local reason, such as a hold, a full disk or a failed rehearsal. */
  readonly isBlocked?: true
  /** Set if the peer's trial has neither passed nor failed, and no other peer of its class has passed a trial with real calls. */
  readonly isInconclusive?: true
  /**
   * Set if the roll-out is paused at this other peer because the version has failed somewhere. The value is the id of a peer at which the
   * version has failed.
   */
  readonly pausedBy?: string
}

/** A set of other peers with identical attributes, summarised as one row with a count. */
export interface PeerCountRow extends CommonPeerAttributes {
  readonly reachable: boolean
  /** The roll-out position of the peers in this row, rounded up to one of {@link rollOutPositionBuckets}. Position 0 stays 0. */
  readonly place: number
  readonly count: number
  /** The lowest peer ids in this row, at most `peerIdsPerRowMax`. A schedule can list them to explain which peers it is waiting for. */
  readonly named: readonly string[]
}

/** The values to which {@link PeerCountRow} rounds roll-out positions. With exact positions, each peer would need its own row. */
export const rollOutPositionBuckets = [
  0.01, 0.02, 0.05, 0.1, 0.2, 0.25, 0.3, 0.4, 0.5, 0.6, 0.7, 0.75, 0.8, 0.9, 1
] as const

/** The maximum number of peer ids listed in one {@link PeerCountRow} row. */
export const peerIdsPerRowMax = 3

/** The category of a wait; one of {@link waitReasonKinds}. */
export type WaitKind = (typeof waitReasonKinds)[number]

/**
 * Why a peer must wait for its wave of the roll-out. `waitsFor` lists the peers that cause the wait. These are either the peers at which
 * the version has failed, or the peers that must go first.
 */
export interface WaveWaitReason {
  readonly kind: 'peers' | 'failures'
  readonly reason: string
  readonly waitsFor: readonly string[]
}

/** The result of evaluating a schedule, as plain JSON. */
export type ScheduleDecision =
  | { readonly decision: 'upgrade'; readonly reason: string }
  | {
      readonly decision: 'wait'
      readonly kind: WaitKind
      /** Why the peer must wait, worded so that it can be embedded in a sentence. */
      readonly reason: string
      /** The ids of the peers that must act first. Operators see this list. The wait for each listed peer eventually times out. */
      readonly waitsFor?: readonly string[]
      /**
       * Further peers that block the upgrade. This list is only shown to operators, and starts no timeout. When the schedule combinator
       * `and` joins two waits, it keeps all peers of this list, but may drop some of `waitsFor`.
       */
      readonly blockedBy?: readonly string[]
      /** The wall clock time at which the wait ends. Present only if the wait depends on time alone. */
      readonly untilMs?: number
      /** The peer evaluates the schedule again after this delay, or earlier if the status of another peer changes. */
      readonly lookAgainMs?: number
    }

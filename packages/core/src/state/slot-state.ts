import type { AnnouncedSlot } from '../announcement/announcement.js'
import type { LimitedGroup } from '../roster/slots.js'
import type { LastProgramCheck } from './program-check.js'

/** This peer's state in the slot protocol, which limits how many members of a group are down at once (§3). This state is not persisted. */
export interface SlotState {
  /** All signed groups of the network. */
  signed: readonly LimitedGroup[]
  /** The peers that have announced a slot state, and so a group membership, while they were admitted. */
  readonly onceAdmitted: Set<string>
  /** The slot state that this peer announces. Undefined if the peer is in no group. */
  own: AnnouncedSlot | undefined
  /** When this peer made its current slot request. */
  askedMonoMs: number
  /** Whether a lifecycle rule has requested a slot in the current step. */
  isWanted: boolean
  /** The purpose of the last slot request: the version to upgrade to, or `restart` for a revert or a new configuration. */
  purpose: number | 'restart' | undefined
  /** The monotonic time since which no lifecycle rule has requested a slot. Infinity while a rule requests one. */
  unwantedMonoMs: number
  check: MemberCheck
  /**
   * The time since which all other members have run this version without going down. The schedule option `beforeLast` makes the last member
   * wait for such a period.
   */
  soak: { readonly version: number; readonly sinceMonoMs: number } | undefined
}

/** The results of a program's `ready` and `caughtUp` checks since its start. */
interface MemberCheck {
  /** The check that is running now, and the slot requests of other members that this peer had received before the check began. */
  running?: { readonly effect: number; readonly requests: readonly string[] }
  /**
   * Detects flapping checks. Counts how often the result has changed to a failure, or to a different failure, since the member was last up.
   * Also has the times of the first and the latest change.
   */
  relapses?: { readonly count: number; readonly firstMonoMs: number; readonly lastMonoMs: number } | undefined
  last?: LastProgramCheck & { readonly requests: readonly string[] }
}

export function createSlotState(): SlotState {
  return {
    signed: [],
    onceAdmitted: new Set(),
    own: undefined,
    askedMonoMs: 0,
    isWanted: false,
    purpose: undefined,
    unwantedMonoMs: -Infinity,
    check: {},
    soak: undefined
  }
}

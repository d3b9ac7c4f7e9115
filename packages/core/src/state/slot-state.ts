import type { AnnouncedSlot } from '../announcement/announcement.js'
import type { DownLimitGroup } from '../roster/slots.js'
import type { LastProgramCheck } from './program-check.js'

/** This peer's state in the slot protocol, which limits how many members of a group are down at once (§3). This state is not persisted. */
export interface SlotState {
  /** All signed groups of the network. */
  signed: readonly DownLimitGroup[]
  /**
   * The peers that have at some time announced a group membership while they were admitted. A peer does so by announcing its state in the
   * slot protocol.
   */
  readonly onceAdmitted: Set<string>
  /**
   * This peer's announced state in the slot protocol: its availability, its request to go down, and its grants to other members. Undefined
   * if the peer is in no group.
   */
  own: AnnouncedSlot | undefined
  /** When this peer made its current request for a slot (permission to go down). */
  askedMonoMs: number
  /** Whether a lifecycle rule has requested a slot (permission to go down) in the current call of `step`. */
  isWanted: boolean
  /** Why this peer last requested a slot (permission to go down): the version to upgrade to, or `restart` for a revert or a new configuration. */
  purpose: number | 'restart' | undefined
  /** The monotonic time since which no lifecycle rule has requested a slot (permission to go down). Infinity while a rule requests one. */
  unwantedMonoMs: number
  check: MemberCheck
  /**
   * The soak period: the time since which all other group members have run `version` without going down. With the schedule option
   * `beforeLast`, the last member of a group waits for a soak period before it upgrades.
   */
  soak: { readonly version: number; readonly sinceMonoMs: number } | undefined
}

/** The results of a program's `ready` and `caughtUp` checks since the program started. */
interface MemberCheck {
  /**
   * The health check that is running now. `requests` lists the other members' requests to go down that this peer had received before the
   * check began.
   */
  running?: { readonly effect: number; readonly requests: readonly string[] }
  /**
   * Detects flapping checks. `count` is how often the result has changed to a failure, or to a different failure, since the member was last
   * up. The two times are those of the first and the latest change.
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

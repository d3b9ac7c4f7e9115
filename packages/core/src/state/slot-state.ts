import type { AnnouncedSlotState } from '@instar/formats'
import type { AvailabilityGroup } from '../roster/slots.js'
import type { LastProgramCheck } from './program-check.js'

/** This peer's state in the slot protocol, which limits how many members of a group are down at once (§3). This state is not persisted. */
export interface SlotState {
  /** All groups that the network's signed documents define. */
  signed: readonly AvailabilityGroup[]
  /**
   * The peers that have at some time announced that they belong to a group, and were admitted at that time. Such a replica stays in its
   * cluster even if its certificate becomes invalid, for example because of a wrong clock.
   */
  readonly onceAdmitted: Set<string>
  /**
   * What this peer announces to the other members of its groups: whether it is available, its own request to go down, and the requests that
   * it grants. Undefined if the peer is in no group.
   */
  own: AnnouncedSlotState | undefined
  /** When this peer made its current request for permission to go down. */
  askedMonoMs: number
  /** Whether a lifecycle rule has requested permission to go down in the current call of `step`. */
  isWanted: boolean
  /** Why this peer last requested permission to go down. The value is the version to upgrade to, or `restart` for a revert or a new configuration. */
  purpose: number | 'restart' | undefined
  /** The monotonic time at which the lifecycle rules stopped requesting permission to go down. Infinity while a rule still requests it. */
  unwantedMonoMs: number
  check: MemberCheck
  /**
   * The time since which all other group members have run `version` without going down. With the schedule option `beforeLast`, the last
   * member of a group upgrades only after this has lasted long enough (the soak period).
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
   * Detects flapping checks. `count` is the number of times that a check has begun to fail, or has begun to fail in a different way, since
   * the member was last up. `firstMonoMs` and `lastMonoMs` are the times of the first and the latest such change.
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

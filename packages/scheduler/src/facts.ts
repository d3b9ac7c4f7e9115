import type { LocalPeerAttributes, LocalTime, RollOutStage, ScheduleDecision, ScheduleInputs } from '@instar/formats'
import { createPeers, type Peers } from './peers.js'

/** The only inputs of a scheduling function. It cannot access files, the network or the system clock (R15). */
export interface ScheduleFacts {
  readonly version: number
  /** The current wall clock time, in milliseconds since 1970. */
  readonly now: number
  /** Whether the operator of this peer has approved the version (`instar peer approve`). */
  readonly approved: boolean
  readonly self: LocalPeerAttributes
  /** Counts and filters the other peers, for example by their upgrade status. */
  readonly peers: Peers
  /** Returns the current local time in a zone of the IANA time zone database, for example `Europe/Berlin`. */
  readonly timeIn: (zone: string) => LocalTime
  /** The schedule's inputs as plain data, including an entry for each member of this peer's groups. */
  readonly inputs: ScheduleInputs
  /**
   * The roll-out stages of the enclosing strategy. The combinators `all` and `firstThen` set this field, so that a `rolling` strategy
   * nested in them upgrades the peers of earlier stages first.
   */
  readonly stages?: readonly RollOutStage[]
}

/** Decides whether a peer should upgrade now. The same inputs must always give the same decision. */
export interface ScheduleFunction {
  (facts: ScheduleFacts): ScheduleDecision
  /** The roll-out stages of a built-in strategy, in the order in which they upgrade. Absent if the strategy has no stages. */
  readonly stages?: readonly RollOutStage[]
}

/**
 * Defines an author's scheduling function. Make the result a module's default export, and pass that module to `--schedule`. The function
 * must return `go()` or `wait(reason)`. If it throws, the peer waits.
 */
export function defineSchedule(schedule: ScheduleFunction): ScheduleFunction {
  return schedule
}

/** Converts a timestamp to the local time of a zone. The caller supplies this function, because the scheduler has no time zone data. */
export type TimeIn = (zone: string, ms: number) => LocalTime

/** Builds the argument of a scheduling function from the plain inputs. */
export function factsOf(inputs: ScheduleInputs, timeIn: TimeIn): ScheduleFacts {
  const { version, nowMs, approved, self } = inputs
  let peers: Peers | undefined
  return {
    version,
    now: nowMs,
    approved,
    self,
    // Count peers lazily: there may be many, and not every schedule needs the counts.
    get peers() {
      return (peers ??= createPeers(inputs))
    },
    timeIn: zone => timeIn(zone, nowMs),
    inputs
  }
}

import type { ScheduleDecision, WaitKind } from '@instar/formats'

/** Optional details of a schedule's decision to wait. */
export interface WaitOptions {
  /** The machine-readable reason (default: `condition`). */
  readonly kind?: WaitKind
  /** The peers that must act first, by id. */
  readonly waitsFor?: readonly string[]
  /** The wall-clock time at which the wait ends. Set only if the wait depends on nothing but time. */
  readonly untilMs?: number
  /**
   * Maximum delay before the next evaluation of the schedule. By default, the peer evaluates it again at `untilMs`, or after one minute if
   * that is not set. Changes at other peers also trigger an evaluation.
   */
  readonly lookAgainMs?: number
}

/**
 * Tells the peer that the schedule allows the upgrade now. The peer still checks its other conditions, such as trust and health, before it
 * upgrades.
 */
export function go(reason = 'its schedule lets it upgrade'): ScheduleDecision {
  return { decision: 'upgrade', reason }
}

/** Tells the peer to wait. `reason` is a short phrase that operators see in `instar why`. */
export function wait(reason: string, options: WaitOptions = {}): Extract<ScheduleDecision, { decision: 'wait' }> {
  return { decision: 'wait', kind: 'condition', reason, ...options }
}

/**
 * Returns a decision to wait for these peers. `instar why` lists all of these peers, even if this schedule is combined with another
 * schedule that waits for different peers.
 */
export function waitForPeers(reason: string, peers: readonly string[]): ScheduleDecision {
  return { decision: 'wait', kind: 'peers', reason, waitsFor: peers, blockedBy: peers }
}

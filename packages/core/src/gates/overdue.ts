import type { Now } from '../now.js'
import { comparePhases } from '../phase.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { findFirstClosedGate } from './all-gates.js'
import { isRollOutPaused } from './health-gate.js'
import {
  effectiveDeadlineMs,
  evaluateDowntimeGate,
  evaluateOperatorPolicyGate,
  lacksScheduleApproval,
  scheduleOf
} from './schedule-gate.js'
import { findInconclusiveReason } from '../hosting/monitored-version.js'
import { fullTextOf } from '../reason.js'
import { findRollOutSettings, isNotYetInstalled } from '../state/roll-out-settings.js'

/** A version whose deadline has passed, and the reason why this peer has not upgraded to it. */
export interface OverdueVersion {
  readonly version: number
  /** The deadline plus this peer's individual delay, as wall clock time. The delay keeps late peers from upgrading all at once. */
  readonly sinceMs: number
  readonly reason: string
}

/**
 * Returns the versions whose deadline has passed while something still blocks their upgrade. The peer reports them to its operator (R16).
 */
export function listOverdueVersions(state: Readonly<PeerState>, now: Now): readonly OverdueVersion[] {
  return [...state.versions.values()].flatMap(progress => {
    const { version, phase } = progress
    if (version <= state.running || (phase !== 'introduced' && phase !== 'waiting')) return []
    const schedule = scheduleOf(state, version)
    if (schedule === undefined) return []
    const sinceMs = effectiveDeadlineMs(state, schedule, version)
    const gate = now.wallMs < sinceMs ? undefined : findFirstClosedGate(state, progress, now)
    return gate === undefined ? [] : [{ version, sinceMs, reason: fullTextOf(gate.why) }]
  })
}

/** The deadline of a version that this peer has not upgraded to yet. */
export interface UpgradeDeadline {
  readonly version: number
  /** The deadline plus this peer's individual delay, as wall clock time. The delay keeps late peers from upgrading all at once. */
  readonly atMs: number
  /** What happens at the deadline. The text is a clause that a message can embed. */
  readonly then: string
  /** Whether this peer needs an operator's approval even after the deadline (`manual`). */
  readonly needsApproval: boolean
}

/** Describes what happens at the deadline of a version (R16). Undefined if the version has no schedule or its upgrade has begun. */
export function describeUpgradeDeadline(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  now: Now
): UpgradeDeadline | undefined {
  const { version, phase } = progress
  const schedule = findRollOutSettings(state, progress)?.schedule
  if (!isNotYetInstalled(state, progress) || schedule === undefined || comparePhases(phase, 'waiting') > 0)
    return undefined
  const atMs = effectiveDeadlineMs(state, schedule, version)
  // Pass no schedule, so that the gate ignores maintenance windows. A closed window only postpones the upgrade, and does not prevent it.
  const policy = evaluateOperatorPolicyGate(state, progress, undefined, now)
  const deadline = (then: string, needsApproval = false): UpgradeDeadline => ({ version, atMs, then, needsApproval })
  if (!policy.open) return deadline(`nothing changes: ${policy.reason}`)
  if (isRollOutPaused(state, progress, now))
    return deadline('nothing changes: the deadline ends no pause after a failure or an inconclusive result')
  const isUnapproved = lacksScheduleApproval(state, progress, schedule) || !evaluateDowntimeGate(state, progress).open
  if (isUnapproved || findInconclusiveReason(progress) !== undefined)
    return deadline(`nothing changes: the peer still waits for \`instar peer approve ${version}\``, true)
  const limit = state.slots.own === undefined ? '' : '; the limit of its group still holds'
  return deadline(
    `this peer upgrades without waiting for the schedule or for other peers, unless it is cut off${limit}`
  )
}

import { comparePhases, publicTextOf, toIsoTime } from '@instar/formats'
import type { Now } from '../now.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { isRollOutPaused } from '../gates/health-gate.js'
import {
  effectiveDeadlineMs,
  findDowntimeWait,
  findOperatorPolicyWait,
  lacksScheduleApproval
} from '../gates/schedule-gate.js'
import { findInconclusiveReason } from '../hosting/monitored-version.js'
import { findRollOutSettings, isNotYetInstalled } from '../state/roll-out-settings.js'
import type { Problem } from '../problems/advice.js'
import { isReadyToUpgrade } from '../problems/problems.js'
import { isBriefWait, type Wait } from '../state/wait.js'

/** A warning about a pending upgrade can begin this long before the upgrade's deadline. */
const deadlineWarningMs = 86_400_000

/**
 * Warns that a version's deadline is near, or that it has passed while a gate still blocks the upgrade (R16).
 * @param isOwnOnly whether to leave out the warnings about a wait that other peers cause
 */
export function listDeadlineProblems(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  wait: Wait | undefined,
  now: Now,
  isOwnOnly: boolean
): Problem[] {
  const deadline = describeUpgradeDeadline(state, progress, now)
  if (deadline === undefined || deadline.atMs - now.wallMs > deadlineWarningMs) return []
  const { version, atMs, then, needsApproval } = deadline
  const [leftMs, details] = [atMs - now.wallMs, { version, at: toIsoTime(atMs), cause: then }]
  if (leftMs > 0 && needsApproval) return [{ code: 'due', ...details }]
  if (wait?.gate === undefined || isBriefWait(wait) || !isReadyToUpgrade(progress)) return []
  if (isOwnOnly && (wait.gate !== 'schedule' || wait.kind === 'failures' || wait.kind === 'peers')) return []
  if (leftMs <= 0) return progress.isUpdate ? [] : [{ code: 'overdue', ...details, cause: wait.reason }]
  // Warn only in the second half of the wait for the deadline. Otherwise a short deadline would cause an immediate warning.
  if (now.wallMs - (progress.readyMs ?? now.wallMs) < leftMs) return []
  // The deadline overrides only the schedule, so warn only if the schedule would block the upgrade past the deadline.
  if (wait.gate !== 'schedule' || (wait.untilMs ?? Infinity) <= atMs) return []
  return [{ code: 'deadlineNear', ...details, endsByItself: true }]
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
  const policy = findOperatorPolicyWait(state, progress, undefined, now)
  const deadline = (then: string, needsApproval = false): UpgradeDeadline => ({ version, atMs, then, needsApproval })
  if (policy !== undefined) return deadline(`nothing changes: ${publicTextOf(policy.reason)}`)
  if (isRollOutPaused(state, progress, now))
    return deadline('nothing changes: the deadline ends no pause after a failure or an inconclusive result')
  const isUnapproved =
    lacksScheduleApproval(state, progress, schedule) || findDowntimeWait(state, progress) !== undefined
  if (isUnapproved || findInconclusiveReason(progress) !== undefined)
    return deadline(`nothing changes: the peer still waits for \`instar peer approve ${version}\``, true)
  const limit = state.slots.own === undefined ? '' : '; the limit of its group still holds'
  return deadline(
    `this peer upgrades without waiting for the schedule or for other peers, unless it is cut off${limit}`
  )
}

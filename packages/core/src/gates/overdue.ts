import type { Now } from '../now.js'
import { comparePhases } from '../phase.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { firstClosed } from './all-gates.js'
import { isPaused } from './health-gate.js'
import { downtimeGate, lacksApproval, overdueFromMs, policyGate, scheduleOf } from './schedule-gate.js'
import { whyInconclusive } from '../hosting/judged-version.js'
import { wholeWords } from '../reason.js'
import { isAhead, termsOf } from '../state/terms.js'

/** A version whose deadline has passed, and the reason why this peer has not upgraded to it. */
export interface Overdue {
  readonly version: number
  /** The deadline plus this peer's individual delay, as wall clock time. The delay keeps late peers from upgrading all at once. */
  readonly sinceMs: number
  readonly reason: string
}

/**
 * Returns the versions whose deadline has passed while something still blocks their upgrade. The peer reports them to its operator (R16).
 */
export function overdueVersions(state: Readonly<PeerState>, now: Now): readonly Overdue[] {
  return [...state.versions.values()].flatMap(progress => {
    const { version, phase } = progress
    if (version <= state.running || (phase !== 'introduced' && phase !== 'waiting')) return []
    const schedule = scheduleOf(state, version)
    if (schedule === undefined) return []
    const sinceMs = overdueFromMs(state, schedule, version)
    const gate = now.wallMs < sinceMs ? undefined : firstClosed(state, progress, now)
    return gate === undefined ? [] : [{ version, sinceMs, reason: wholeWords(gate.why) }]
  })
}

/** The deadline of a version that this peer has not upgraded to yet. */
export interface Deadline {
  readonly version: number
  /** The deadline plus this peer's individual delay, as wall clock time. The delay keeps late peers from upgrading all at once. */
  readonly atMs: number
  /** What happens at the deadline, worded as a part of a sentence. */
  readonly then: string
  /** Whether this peer needs an operator's approval even after the deadline (`manual`). */
  readonly needsApproval: boolean
}

/** Describes what happens at the deadline of a version (R16). Undefined if the version has no schedule or its upgrade has begun. */
export function deadlineOf(state: Readonly<PeerState>, progress: VersionProgress, now: Now): Deadline | undefined {
  const { version, phase } = progress
  const schedule = termsOf(state, progress)?.schedule
  if (!isAhead(state, progress) || schedule === undefined || comparePhases(phase, 'waiting') > 0) return undefined
  const atMs = overdueFromMs(state, schedule, version)
  // Pass no schedule, so that the gate ignores maintenance windows. A closed window only postpones the upgrade, and does not prevent it.
  const policy = policyGate(state, progress, undefined, now)
  const deadline = (then: string, needsApproval = false): Deadline => ({ version, atMs, then, needsApproval })
  if (!policy.open) return deadline(`nothing changes: ${policy.reason}`)
  if (isPaused(state, progress, now))
    return deadline('nothing changes: the deadline ends no pause after a failure or an inconclusive result')
  const isUnapproved = lacksApproval(state, progress, schedule) || !downtimeGate(state, progress).open
  if (isUnapproved || whyInconclusive(progress) !== undefined)
    return deadline(`nothing changes: the peer still waits for \`instar peer approve ${version}\``, true)
  const limit = state.slots.own === undefined ? '' : '; the limit of its group still holds'
  return deadline(
    `this peer upgrades without waiting for the schedule or for other peers, unless it is cut off${limit}`
  )
}

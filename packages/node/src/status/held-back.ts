import {
  deadlineOf,
  firstClosed,
  healthGate,
  isStopped,
  isFailurePhase,
  overdueVersions,
  type Now,
  type PeerState,
  type VersionProgress
} from '@instar/core'
import { toIsoTime } from '../clock.js'
import { revokeCommand } from './silent-peers.js'

/** How long before an upgrade's deadline the status may start warning that the upgrade is still pending. */
const warningMs = 86_400_000

/**
 * Describes what keeps this peer from upgrading, if the operator or the authors have to do something about it. One sentence for each cause.
 */
export function heldBackProblems(state: Readonly<PeerState>, now: Now): string[] {
  const versions = [...state.versions.values()]
  return [
    ...versions.flatMap(progress => stoppedByPeers(state, progress, now)),
    ...versions.flatMap(progress => pausedByPeers(state, progress, now)),
    ...versions.flatMap(progress => deadlineNear(state, progress, now)),
    ...overdueVersions(state, now).map(
      ({ version, sinceMs, reason }) =>
        `Version ${version} has been overdue here since ${toIsoTime(sinceMs)}, and this peer is held back: ${reason}.`
    )
  ]
}

/** Reports a version that this peer does not upgrade to, because it failed at too many other peers (§1). */
function stoppedByPeers(state: Readonly<PeerState>, { version, phase }: VersionProgress, now: Now): string[] {
  const isPending = version > state.running ? !isFailurePhase(phase) && !isStopped(phase) : phase === 'trial'
  const gate = isPending ? healthGate(state, version, now) : undefined
  if (gate === undefined || gate.open) return []
  const problem = `Version ${version} is blocked at this peer: ${gate.reason}.`
  // Peers that report local failures may be an attacker's victims, so do not suggest revoking them.
  if (gate.cause.kind !== 'failures') return [problem]
  return [`${problem} ${revokeCommand(version, [...gate.waitsFor])} excludes all of them.`]
}

/**
 * Warns that the schedule has paused an upgrade because it failed at a few other peers. There are too few failures to block the upgrade
 * permanently, so the pause ends at the deadline.
 */
function pausedByPeers(state: Readonly<PeerState>, progress: VersionProgress, now: Now): string[] {
  const { version, phase, schedule } = progress
  if (phase !== 'waiting' || schedule?.cause.kind !== 'failures') return []
  const deadline = deadlineOf(state, progress, now)
  if (deadline === undefined || deadline.atMs <= now.wallMs || !healthGate(state, version, now).open) return []
  return [
    `Version ${version} is paused here by its schedule (${schedule.reason}). At ${toIsoTime(deadline.atMs)}, ${deadline.then}. If the failures are real, \`instar halt ${version} --reason <text> --keys <dir>\` stops the version. If not, ${revokeCommand(version)} excludes these peers.`
  ]
}

/** Warns that a pending upgrade is near its deadline, and explains what will happen at the deadline (R16). */
function deadlineNear(state: Readonly<PeerState>, progress: VersionProgress, now: Now): string[] {
  const deadline = deadlineOf(state, progress, now)
  if (deadline === undefined) return []
  const { version, atMs, then, needsApproval } = deadline
  const leftMs = atMs - now.wallMs
  // After the deadline, `overdueVersions` reports the upgrade.
  if (leftMs <= 0 || leftMs > warningMs) return []
  if (needsApproval)
    return [
      `Version ${version} is due here by ${toIsoTime(atMs)}, and needs your approval: \`instar upgrade approve ${version}\` lets this peer upgrade. The deadline does not replace your approval.`
    ]
  const { phase, readyMs = now.wallMs } = progress
  // Warn only once half of the time to the deadline has passed, so that a short deadline does not cause an immediate warning.
  if (phase !== 'waiting' || now.wallMs - readyMs < leftMs) return []
  const gate = firstClosed(state, progress, now)
  // The deadline overrides only the schedule, so warn only if the schedule would block the upgrade past the deadline.
  if (gate?.gate !== 'schedule' || (gate.cause.untilMs ?? Infinity) <= atMs) return []
  return [
    `Version ${version} still waits here, and its deadline is near. At ${toIsoTime(atMs)}, ${then}. \`instar why\` shows what it waits for, and \`instar upgrade hold ${version}\` keeps it waiting.`
  ]
}

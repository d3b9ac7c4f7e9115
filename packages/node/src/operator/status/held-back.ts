import {
  alarmingDoubts,
  alarmingFailures,
  badVerdictOf,
  deadlineOf,
  doubtWords,
  stuckPeers,
  type PeerWait,
  firstOf,
  namePeers,
  remedyWords,
  revertMark,
  firstClosed,
  haltOrForkOf,
  healthGate,
  isAhead,
  isFailurePhase,
  isStopped,
  overdueVersions,
  toIsoTime,
  updateAt,
  type Now,
  type PeerState,
  type VersionProgress,
  toClause,
  bundlesOfVersion,
  wholeWords,
  isOffWay
} from '@instar/core'
import type { FetchProgress } from '@instar/network'
import { revokeCommand } from './silent-peers.js'
import { channelOption } from './status-words.js'

/** The status may start warning about a pending upgrade this long before the upgrade's deadline. */
const warningMs = 86_400_000

/** Describes the obstacles to this peer's upgrade that need action from the operator or the authors, one sentence each. With `isOwnOnly`, it leaves out those at other peers. */
export function heldBackProblems(state: Readonly<PeerState>, now: Now, { isOwnOnly = false } = {}): string[] {
  const versions = [...state.versions.values(), ...state.update.versions.values()]
  const ofOthers = () => [
    ...versions.flatMap(progress => stoppedByPeers(state, progress, now)),
    ...state.log
      .slice(Math.max(0, state.running - 1))
      .flatMap(({ version }) => [...failedElsewhere(state, version, now), ...inDoubtElsewhere(state, version, now)])
  ]
  return [
    ...versions.flatMap(progress => inDoubt(state, progress)),
    ...badVerdict(state),
    ...versions.flatMap(progress => waitsForPerson(state, progress)),
    ...(isOwnOnly ? [] : ofOthers()),
    ...versions.flatMap(progress => deadlineNear(state, progress, now, isOwnOnly)),
    ...overdueVersions(state, now)
      .filter(({ version }) => !isOwnOnly || isHeldBackHere(state, version, now))
      .map(
        ({ version, sinceMs, reason }) =>
          `Version ${version} has been overdue here since ${toIsoTime(sinceMs)}, and this peer is held back: ${toClause(reason)}.`
      )
  ]
}

/** Whether the cause of a wait lies at this peer, for example in its operator's policy. */
function isHeldBackHere(state: Readonly<PeerState>, version: number, now: Now): boolean {
  const progress = state.versions.get(version)
  const gate = progress && firstClosed(state, progress, now)
  return gate?.gate === 'schedule' && gate.cause.kind !== 'failures' && gate.cause.kind !== 'peers'
}

/** Reports each bundle that no other peer sends, with the command that adds it. */
export function bundleProblems(
  { bundles, log }: Readonly<PeerState>,
  fetches: ReadonlyMap<string, FetchProgress>
): string[] {
  return [...bundles].flatMap(([bundle, { status, cause }]) => {
    const fetch = fetches.get(bundle)
    const isArriving = fetch !== undefined && fetch.done > 0 && fetch.reason === undefined
    const reason = fetch?.isStalled === true ? fetch.reason : wholeWords(cause)
    if (status !== 'fetching' || isArriving || reason === undefined) return []
    const missing = `Bundle ${bundle.slice(0, 12)}… is not here yet: ${toClause(reason)}.`
    const user = log.find(({ descriptor }) => bundlesOfVersion(descriptor).includes(bundle))
    if (user === undefined) return missing
    return `${missing} If no peer has it, run \`instar peer add-bundle <path>\` with the code of version ${user.version}.`
  })
}

/** Reports the live peers for which this peer waits, although they make no progress. */
export function stuckPeerProblems(state: Readonly<PeerState>, now: Now, waits: readonly PeerWait[]): string[] {
  const stuck = stuckPeers(state, now, waits)
  return stuck.slice(0, 1).map(({ version, peer }) => {
    const { reason } = state.roster.get(peer)?.announcement.versions.find(each => each.reason !== undefined) ?? {}
    return `Version ${version} waits here for ${namePeers(stuck.map(each => each.peer))}, where it makes no progress: ${announcedClause(reason)}. Run \`instar why\` there.`
  })
}

/** The kinds of wait that need a person, and for which the status has no problem with more details. */
const plainWaits: ReadonlySet<string> = new Set(['rehearsal', 'schedule', 'pause', 'settled', 'window', 'verdict'])

function waitsForPerson(
  { announced, log }: Readonly<PeerState>,
  { version, reason, isUpdate }: VersionProgress
): string[] {
  const { needs = '' } =
    (isUpdate ? announced?.updates : announced)?.versions.find(each => each.version === version) ?? {}
  if (!plainWaits.has(needs)) return []
  return [
    `Version ${version} waits here: ${toClause(wholeWords(reason) ?? 'no cause is known')}. ${remedyWords(needs, log, version)}.`
  ]
}

function inDoubt(state: Readonly<PeerState>, progress: VersionProgress): string[] {
  // No answer of the operator would let a halted version go on.
  if (progress.phase !== 'trial' && haltOrForkOf(state, progress.version) !== undefined) return []
  const words = doubtWords(state, progress)
  return words === undefined ? [] : [`Version ${progress.version} is ${wholeWords(words)}.`]
}

function badVerdict(state: Readonly<PeerState>): string[] {
  const bad = badVerdictOf(state)
  if (bad === undefined) return []
  const { version, cause } = bad
  return [
    `Version ${version} is committed here, and then failed with real calls: ${toClause(wholeWords(cause))}. This ends when the figures recover. Release a repair, or run \`instar revert${channelOption(state)}\`. If you have removed the cause, \`instar resume --local ${version}\` counts the calls anew. If the figures are normal, \`instar peer approve ${version}\` accepts them.`
  ]
}

/** Reports a version that is blocked at this peer because too many other peers have left it (§1). */
function stoppedByPeers(state: Readonly<PeerState>, progress: VersionProgress, now: Now): string[] {
  const { version, phase } = progress
  const isPending = isAhead(state, progress) ? !isFailurePhase(phase) && !isStopped(phase) : phase === 'trial'
  const gate = isPending ? healthGate(state, version, now, progress) : undefined
  if (gate === undefined || gate.open || gate.cause.kind === 'failures') return []
  return [`Version ${version} is blocked at this peer: ${toClause(gate.reason)}.`]
}

/** Reports a roll-out that has failed or is paused. Every peer reports it, even one that has committed the version. */
function failedElsewhere(state: Readonly<PeerState>, version: number, now: Now): string[] {
  // The peers that wait for an update of Instar report its failures.
  const isReported = !isOffWay(state, version) && updateAt(state.log, version) === undefined
  const peers = isReported ? alarmingFailures(state, version, now) : []
  const [first] = firstOf(peers, 1)
  if (first === undefined) return []
  const announced = state.roster.get(first)?.announcement.versions.find(each => each.version === version)
  // After a plain release, the waiting peers would still pass through a version that has only a bad verdict.
  const repair = announced?.failsCalls === true ? `a repair with \`--supersedes ${version}\`` : 'a repair'
  const next =
    state.halted.get(version)?.reason.startsWith(revertMark) === true
      ? 'The version is reverted, and the next release supersedes it.'
      : `Release ${repair}, run \`instar revert${channelOption(state)}\`, or go on with \`instar resume ${version}\`. If the reports are false, ${revokeCommand(version, [...peers])} excludes all of them.`
  return [
    `Version ${version} has failed at ${namePeers(peers)}: ${announcedClause(announced?.reason)}. \`instar why\` there shows the whole error. ${next}`
  ]
}

/** Reports a trial in doubt at other peers, while it holds the roll-out. */
function inDoubtElsewhere(state: Readonly<PeerState>, version: number, now: Now): string[] {
  const isOver = isOffWay(state, version) || haltOrForkOf(state, version) !== undefined
  const peers = isOver || updateAt(state.log, version) !== undefined ? [] : alarmingDoubts(state, version, now)
  const [first] = firstOf(peers, 1)
  if (first === undefined) return []
  const announced = state.roster.get(first)?.announcement.versions.find(each => each.version === version)
  return [
    `Version ${version} is in doubt at ${namePeers(peers)}, so later waves wait: ${announcedClause(announced?.doubt)}. Release a repair, run \`instar revert${channelOption(state)}\`, or go on with \`instar resume ${version}\`.`
  ]
}

/** Keeps another peer's reason from posing as this peer's advice, which has its own sentences and marks commands with backticks. */
function announcedClause(reason = 'no cause is known'): string {
  return toClause(reason).replaceAll('`', "'").replaceAll('. ', '; ')
}

/** Warns that a pending upgrade is near its deadline, and explains what will happen at the deadline (R16). */
function deadlineNear(state: Readonly<PeerState>, progress: VersionProgress, now: Now, isOwnOnly: boolean): string[] {
  const deadline = deadlineOf(state, progress, now)
  if (deadline === undefined) return []
  const { version, atMs, then, needsApproval } = deadline
  const leftMs = atMs - now.wallMs
  // After the deadline, `overdueVersions` reports the upgrade.
  if (leftMs <= 0 || leftMs > warningMs) return []
  if (needsApproval)
    return [
      `Version ${version} is due here by ${toIsoTime(atMs)}, and needs your approval: \`instar peer approve ${version}\` lets this peer upgrade. The deadline does not replace your approval.`
    ]
  const { phase, readyMs = now.wallMs } = progress
  // Warn only after half of the time until the deadline has passed, so that a short deadline does not cause an immediate warning.
  if (phase !== 'waiting' || now.wallMs - readyMs < leftMs) return []
  const gate = firstClosed(state, progress, now)
  // The deadline overrides only the schedule, so warn only if the schedule would block the upgrade past the deadline.
  if (gate?.gate !== 'schedule' || (gate.cause.untilMs ?? Infinity) <= atMs) return []
  if (isOwnOnly && !isHeldBackHere(state, version, now)) return []
  return [
    `Version ${version} still waits here, and its deadline is near. At ${toIsoTime(atMs)}, ${then}. \`instar why\` shows what it waits for, and \`instar halt --local ${version}\` keeps it waiting.`
  ]
}

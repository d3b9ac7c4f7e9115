import {
  chainIdPrefixOf,
  channelOf,
  classAtVersion,
  type ClassLineage,
  type ClassUpgrade,
  doesClassCallContract,
  findClassUpgrade,
  findContractIdAtVersion,
  formatCount,
  formatDuration,
  formatShortPeerIds,
  invariant,
  listUpgradePathToVersion,
  omitUndefined,
  publicTextOf,
  type Reason,
  type Sequence
} from '@instar/formats'
import { adjustDeadlineForThisPeerMs } from '../../gates/schedule-gate.js'
import { findTrustWait } from '../../gates/trust-gate.js'
import type { Wait } from '../../state/wait.js'
import { hasService, type RosterEntry } from '../../roster/entry.js'
import { listMatchingPeers } from '../../gates/peer-queries.js'
import { servingMs, wakeAtServingTime } from '../../hosting/serving-clock.js'
import type { Now } from '../../now.js'
import { lowestRunnableVersion, wasVersionSkipped } from '../../state/history.js'
import type { PeerState, VersionIdleState } from '../../state/state.js'
import { createVersionProgress, setPhase, wakeAtWallClockTime, type StepContext } from '../../state/step-context.js'
import { isVersionOfOtherChannel, isVersionSkippedByThisPeer } from '../../state/upgrade-path.js'
import type { AdmittedPeerSnapshot } from '../../roster/roster-queries.js'
import { findFaultThatRetiredVersion, findSimulationFault } from '../../hosting/past-failures.js'
import type { JournalEntry, SimulationFault } from '../../state/journal-entries.js'

/**
 * Stops serving old versions, lowest first (§14). A version is retired when all of these conditions hold:
 *
 * - This peer no longer runs the version and cannot roll back to it.
 * - No admitted peer can still run the version, according to its announced `floor`.
 * - No member's class calls the version's contract.
 * - None of the object's timers needs the version.
 * - The version has been unused for long enough.
 *
 * After the retirement date in the descriptor, only the first condition applies. In each case, the host first converts its stored calls.
 */
export function retireVersions(context: StepContext): void {
  const { state } = context
  if (state.lineage === undefined) return
  for (let version = state.lowest; version < lowestRunnableVersion(state); version++)
    if (!isVersionOfOtherChannel(state, version)) maybePersistIdleTime(context, version)
  while (state.lowest < lowestRunnableVersion(state)) {
    const version = state.lowest
    if (advancePastSkipped(context, version)) continue
    const progress = state.versions.get(version) ?? createVersionProgress(version, 'committed', context.now.wallMs)
    state.versions.set(version, progress)
    const status = computeRetirementStatus(state, version, context.now, listPathUpgrades(state))
    if (status.reason !== undefined) {
      // Some waits outlast the date. Waking at a past time would keep the processor busy.
      if (status.notAfterMs !== undefined && status.notAfterMs > context.now.wallMs)
        wakeAtWallClockTime(context, status.notAfterMs)
      if (status.quietLeftMs !== undefined && status.quietLeftMs > 0)
        wakeAtServingTime(context, servingMs(context.state, context.now) + status.quietLeftMs)
      return
    }
    const fault = findSimulationFault(state, version, context.now)
    retireVersion(context, version, fault && { ...fault.cause, code: 'retiredAfterFailure' })
    state.quiet.delete(version)
  }
}

/** Returns why the peer still serves a version, if it is the next one to be retired. */
export function findRetirementWait(state: PeerState, version: number, now: Now): Wait | undefined {
  if (version !== state.lowest || version >= lowestRunnableVersion(state)) return undefined
  const { reason, peers } = computeRetirementStatus(state, version, now, listPathUpgrades(state))
  return reason === undefined ? undefined : { code: 'retirement', reason, peers }
}

/** Retires all versions below `low` at once, although callers may still need them. */
export function retireVersionsBelow(context: StepContext, low: number, cause: Reason): void {
  const { state } = context
  for (let version = state.lowest; version < low; version++) {
    if (advancePastSkipped(context, version)) continue
    if (!state.versions.has(version))
      state.versions.set(version, createVersionProgress(version, 'committed', context.now.wallMs))
    retireVersion(context, version, cause)
  }
}

/**
 * Retires a version and all older ones at the operator's command. Some of these versions may already have been retired because of a
 * failure. The command acknowledges such failures, so that the status stops reporting them.
 */
export function retireByOperatorCommand(context: StepContext, newest: number): void {
  const { state, entries } = context
  const reason: Reason = { code: 'operator', words: 'the operator has retired it' }
  for (const progress of state.versions.values()) {
    const { version, phase } = progress
    if (version > newest || findFaultThatRetiredVersion(state, version) === undefined) continue
    progress.cause = reason
    const chainId = chainIdPrefixOf(state.log, version) ?? ''
    entries.push({ type: 'phase', version, chainId, phase, cause: reason.words, reason })
  }
  retireVersionsBelow(context, Math.min(newest + 1, lowestRunnableVersion(state)), reason)
}

/**
 * Retires one version. If this peer has skipped the version, the peer stops serving it, but does not set the phase `retired`. Otherwise a
 * revert could roll back to the skipped version.
 */
function retireVersion(context: StepContext, version: number, cause?: Reason): void {
  if (isVersionSkippedByThisPeer(context.state, version)) context.entries.push({ type: 'served', low: version + 1 })
  else setPhase(context, version, 'retired', omitUndefined({ cause }))
  context.state.lowest = version + 1
}

/** If this peer has skipped `version`, sets the lowest served version to `version + 1` and returns true. Otherwise returns false. */
function advancePastSkipped({ state, entries }: StepContext, version: number): boolean {
  if (!wasVersionSkipped(state, version)) return false
  state.lowest = version + 1
  entries.push({ type: 'served', low: state.lowest })
  return true
}

/** Why this peer still serves an older version, and when it can stop (§14). */
export interface RetirementStatus {
  readonly version: number
  /** Why the version is still served. If undefined, the peer retires the version the next time the rules run. */
  readonly reason: string | undefined
  /** Admitted peers that can still run this version or an older one. */
  readonly peers: readonly PeerBehind[]
  /** The wall clock time of the last known call to the version. */
  readonly usedAtMs?: number
  /** How much longer the version must stay unused before it can be retired. */
  readonly quietLeftMs?: number
  /** After this wall clock time, other peers and callers no longer delay the retirement. */
  readonly notAfterMs?: number
}

interface PathUpgrade {
  readonly version: number
  readonly upgrade: ClassUpgrade
}

interface PeerBehind {
  readonly peer: string
  /** The lowest version that the peer can still run, according to its last announcement. */
  readonly floor: number
  /** The wall clock time at which the peer's certificate expires. From then on, the peer no longer delays the retirement. Usually Infinity. */
  readonly countsUntilMs: number
}

/** Returns the old versions that this peer still serves, in the order in which it will retire them. */
export function listServedOldVersions(state: PeerState, now: Now): readonly RetirementStatus[] {
  if (state.lineage === undefined) return []
  const statuses: RetirementStatus[] = []
  const upgrades = listPathUpgrades(state)
  for (let version = state.lowest; version < lowestRunnableVersion(state); version++) {
    if (isVersionOfOtherChannel(state, version)) continue
    const status = computeRetirementStatus(state, version, now, upgrades)
    const entries = [...status.peers].flatMap(peer => state.roster.get(peer) ?? [])
    statuses.push({ ...status, peers: entries.map(entry => toPeerBehind(entry)) })
  }
  return statuses
}

function computeRetirementStatus(
  state: PeerState,
  version: number,
  now: Now,
  upgrades: readonly PathUpgrade[]
): Omit<RetirementStatus, 'peers'> & { readonly peers: Sequence<string> } {
  const next = upgrades.find(each => each.version > version)?.upgrade
  // Keep serving the version if no later version changes the class. The object serves such calls directly, so retirement would gain nothing.
  if (next === undefined)
    return { version, reason: 'no later version changes this class, so its calls go to the object itself', peers: [] }
  const rule = next.retirement
  const behind = listMatchingPeers(state, now, 'behind', version, peer => needsVersion(state, peer, version, next))
  const { usedAtMs, fromMs } = lastUseOf(state, version)
  const quietLeftMs = Math.max(0, fromMs + rule.quietMs - servingMs(state, now))
  const notAfterMs = retirementDeadlineMs(state, version, upgrades)
  const known = {
    version,
    peers: behind,
    ...omitUndefined({ usedAtMs, notAfterMs })
  }
  const trust = findTrustWait(state, state.running, now)
  if (trust !== undefined) return { ...known, reason: `it is still served: ${publicTextOf(trust.reason)}` }
  if (!next.compatible && mayHaveUnconvertedCalls(state, version))
    return { ...known, reason: 'the host first converts its timers, queued calls and dead letters' }
  if (notAfterMs !== undefined && now.wallMs >= notAfterMs) return { ...known, reason: undefined }
  if (behind.length > 0) {
    const peers = formatCount(behind.length, 'peer')
    const names = formatShortPeerIds(behind)
    return {
      ...known,
      quietLeftMs,
      reason: `${peers} may still run it (${names}): it is served until every peer has upgraded`
    }
  }
  // Objects and timers address their calls to a contract, and not to a version. So they do not block the retirement if the next version has
  // the same contract, because the next version can serve their calls.
  const called = next.compatible
    ? undefined
    : (findCallerBlocker(state, version, now) ?? findTimerBlocker(state, version))
  if (called !== undefined) return { ...known, quietLeftMs, reason: called }
  if (quietLeftMs === 0) return { ...known, reason: undefined }
  // Leave the time of the last call out of the reason, or each call would trigger a new announcement.
  return {
    ...known,
    quietLeftMs,
    reason: `it is retired after ${formatDuration(rule.quietMs, 'exact')} without a call`
  }
}

/**
 * Whether another peer still needs this peer to serve `version`. A peer of another channel may stay behind for years. So such a peer needs
 * the version only if the upgrade `next` changes the contract.
 */
function needsVersion(
  { log, lineage }: PeerState,
  { announcement }: AdmittedPeerSnapshot,
  version: number,
  next: ClassUpgrade
): boolean {
  const { floor } = announcement
  if (!hasService(announcement)) return false
  if (lineage === undefined || channelOf(announcement) === channelOf(lineage)) return floor <= version
  if (next.compatible || floor < lineage.since || floor > log.length) return false
  return (
    floor <= version || findContractIdAtVersion(log, lineage, floor) === findContractIdAtVersion(log, lineage, version)
  )
}

function findCallerBlocker(state: PeerState, version: number, now: Now): string | undefined {
  const { log, lineage, running } = state
  if (lineage === undefined) return undefined
  const contractId = findContractIdAtVersion(log, lineage, version)
  // A repair may have returned to this version's contract. The repair then serves the contract's callers, so these callers do not block the
  // retirement.
  if (contractId === findContractIdAtVersion(log, lineage, lowestRunnableVersion(state))) return undefined
  if (doesClassCallContract(log, { lineage, floor: lowestRunnableVersion(state), running }, contractId))
    return "this peer's class calls its contract: it is served until a release ends these calls"
  const callers = listMatchingPeers(state, now, 'callers', version, ({ objectsAs, announcement }) => {
    const versions = { floor: announcement.floor, running: announcement.running.version }
    return (
      objectsAs !== undefined &&
      doesClassCallContract(log, { lineage: withChannel(objectsAs, announcement.channel), ...versions }, contractId)
    )
  })
  if (callers.length === 0) return undefined
  return `the class of ${formatCount(callers.length, 'peer')} calls its contract (${formatShortPeerIds(callers)}): it is served until a release ends these calls`
}

function withChannel(lineage: ClassLineage, channel: string | undefined): ClassLineage {
  return channel === undefined ? lineage : { ...lineage, channel }
}

/** The converters of a contract leave the host when it is retired. */
function mayHaveUnconvertedCalls({ host, log, lineage }: PeerState, version: number): boolean {
  const revision = lineage && classAtVersion(log, lineage, version).revision
  return host.goal === undefined || host.unconvertedRevisions?.includes(revision ?? 0) === true
}

function findTimerBlocker({ host, log, lineage }: PeerState, version: number): string | undefined {
  if (lineage === undefined || host.goal === undefined) return 'the host has not yet reported whether timers need it'
  // A timer delays the retirement only if the host can still serve the version that the timer calls.
  const isNeeded =
    version >= host.goal.low && host.timerRevisions.includes(classAtVersion(log, lineage, version).revision)
  return isNeeded ? 'timers of the object will call it (`instar service timers`)' : undefined
}

function toPeerBehind({ announcement: { peer, floor }, admission }: RosterEntry): PeerBehind {
  invariant(admission.by === 'certificate', 'only admitted peers keep a version from being retired')
  return { peer, floor, countsUntilMs: admission.untilMs }
}

/**
 * Returns the deadline for retiring a version. Calls to this version pass through the simulation objects of later versions. So this version
 * cannot be served any longer than those versions, and the result is the earliest of all their retirement dates.
 */
function retirementDeadlineMs(state: PeerState, version: number, upgrades: readonly PathUpgrade[]): number | undefined {
  const dates: number[] = []
  const floor = lowestRunnableVersion(state)
  for (const next of upgrades) {
    if (next.version <= version) continue
    const { notAfter } = next.upgrade.retirement
    if (notAfter !== undefined) dates.push(adjustDeadlineForThisPeerMs(state, next.version, notAfter))
    if (next.version >= floor) break
  }
  return dates.length === 0 ? undefined : Math.min(...dates)
}

/**
 * Returns the class upgrades after the lowest served version, up to the running version, in ascending order. This function scans the whole
 * version log, so call it once and pass the result on.
 */
function listPathUpgrades({ log, lineage, lowest, running }: PeerState): PathUpgrade[] {
  if (lineage === undefined) return []
  return listUpgradePathToVersion(log, lineage, running).flatMap(version => {
    const upgrade = version > lowest ? findClassUpgrade(log, lineage, version) : undefined
    return upgrade === undefined ? [] : { version, upgrade }
  })
}

// A peer retires an old version after a long enough *quiet time*, in which no call has used the version (§14). Refused calls do not count
// as use. The journal stores the quiet time as a duration, for three reasons:
//
// - A peer that restarts every day must still be able to retire a version.
// - Downtime of the peer or its host must not count, because no caller could reach the version then.
// - A clock that jumps must not make the quiet time longer.
//
// All times below therefore come from `servingMs`, a clock that pauses while the peer cannot serve.

/** How often the peer writes a version's idle time to the journal. A restart loses at most this much idle time. */
const quietWriteEveryMs = 3_600_000

/** Returns when a version was last called. If no call is known, the version counts as unused since the process started. */
function lastUseOf({ quiet, downtime }: Readonly<PeerState>, version: number): Readonly<VersionIdleState> {
  return (
    quiet.get(version) ?? {
      fromMs: downtime.sinceMonoMs,
      usedAtMs: undefined,
      writtenMs: downtime.sinceMonoMs,
      writtenFromMs: downtime.sinceMonoMs
    }
  )
}

/** Records that a call has used this version. */
export function recordVersionUse(context: StepContext, version: number): void {
  const { state, now } = context
  const quiet = { ...lastUseOf(state, version), fromMs: servingMs(state, now), usedAtMs: now.wallMs }
  state.quiet.set(version, quiet)
  // The running version cannot be retired, so the journal needs no record of its calls.
  if (version >= state.running) return
  // The call resets the version's idle time. Update the journal, or a restart would restore the old idle time.
  if (quiet.writtenMs > quiet.writtenFromMs) writeIdleTimeToJournal(context, version, quiet)
}

/**
 * Records a failure of this version's simulation object. Callers retry failed calls, so failures of the same bundle are written to the
 * journal at most once per hour.
 */
export function recordSimulationFault(context: StepContext, version: number, fault: SimulationFault): void {
  const last = lastUseOf(context.state, version)
  if (last.fault?.bundle === fault.bundle && Math.abs(fault.atMs - last.fault.atMs) < quietWriteEveryMs) return
  const quiet = { ...last, fault }
  context.state.quiet.set(version, quiet)
  writeIdleTimeToJournal(context, version, quiet)
}

/** Once an hour, records in the journal how long a version has been unused. */
function maybePersistIdleTime(context: StepContext, version: number): void {
  const { state, now } = context
  const quiet = { ...lastUseOf(state, version) }
  state.quiet.set(version, quiet)
  const dueInMs = Math.max(quiet.writtenMs, quiet.fromMs) + quietWriteEveryMs - servingMs(state, now)
  if (dueInMs <= 0) writeIdleTimeToJournal(context, version, quiet)
  else wakeAtServingTime(context, servingMs(state, now) + dueInMs)
}

function writeIdleTimeToJournal({ state, now, entries }: StepContext, version: number, quiet: VersionIdleState): void {
  quiet.writtenMs = servingMs(state, now)
  quiet.writtenFromMs = quiet.fromMs
  entries.push(toIdleTimeJournalEntry(state, version, quiet))
}

export function toIdleTimeJournalEntry(
  state: Readonly<PeerState>,
  version: number,
  quiet: VersionIdleState
): JournalEntry {
  return {
    type: 'quiet',
    version,
    chainId: chainIdPrefixOf(state.log, version) ?? '',
    quietMs: Math.max(0, Math.round(quiet.writtenMs - quiet.writtenFromMs)),
    ...omitUndefined({ usedAtMs: quiet.usedAtMs, fault: quiet.fault })
  }
}

/** Restores from the journal for how long a version has had no calls. The peer's downtime is not included. */
export function restoreIdleTimeFromJournal(
  state: PeerState,
  entry: Extract<JournalEntry, { type: 'quiet' }>,
  monoMs: number
): void {
  const fromMs = monoMs - entry.quietMs
  const { version, usedAtMs, fault } = entry
  state.quiet.set(version, { fromMs, usedAtMs, fault, writtenMs: monoMs, writtenFromMs: fromMs })
}

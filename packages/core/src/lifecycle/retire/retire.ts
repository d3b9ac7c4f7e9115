import { invariant } from '../../errors.js'
import type { ClassUpgrade } from '../../descriptor/descriptor.js'
import { postponedMs } from '../../gates/schedule-gate.js'
import { trustGate } from '../../gates/trust-gate.js'
import { namePeers } from '../../state/gate.js'
import type { RosterEntry } from '../../roster/entry.js'
import { peersWhere } from '../../gates/count.js'
import type { Sequence } from '../../roster/sorted-list.js'
import { callsContract, contractIdAt } from '../../version-log/same-contract.js'
import { classAt, upgradeAt, upgradePathTo, type Lineage } from '../../version-log/version-log.js'
import type { Now } from '../../now.js'
import { floorOf, isSkipped } from '../../state/history.js'
import { lastUseOf, recordUnusedTime, servingMs } from './unused-time.js'
import type { PeerState } from '../../state/state.js'
import { newProgress, setPhase, wakeAtMono, wakeAtWall, type Turn } from '../../state/turn.js'
import { defined } from '../../primitives/defined.js'
import { durationWords, plural } from '../../words.js'
import type { Reason } from '../../reason.js'
import { hasService } from '../../roster/admission.js'
import { isOfOtherChannel, isSkippedHere } from '../../state/upgrade-path.js'
import { channelOf } from '../../version-log/channels.js'
import type { CountedPeer } from '../../roster/counted-peer.js'

/**
 * Stops serving old versions, lowest first (§14). A version is retired when all of these conditions hold:
 *
 * - This peer no longer runs the version and cannot roll back to it.
 * - No admitted peer can still run the version, according to its announced `floor`.
 * - No member's class calls the version's contract.
 * - None of the object's timers needs the version.
 * - The version has been unused for long enough.
 *
 * After the retirement date in the descriptor, only the first condition applies.
 */
export function retireVersions(turn: Turn): void {
  const { state } = turn
  if (state.lineage === undefined) return
  for (let version = state.lowest; version < floorOf(state); version++)
    if (!isOfOtherChannel(state, version)) recordUnusedTime(turn, version)
  while (state.lowest < floorOf(state)) {
    const version = state.lowest
    if (passSkipped(turn, version)) continue
    const progress = state.versions.get(version) ?? newProgress(version, 'committed', turn.now.wallMs)
    state.versions.set(version, progress)
    const need = needOf(state, version, turn.now, upgradesOf(state))
    if (need.reason !== undefined) {
      progress.reason = need.reason
      if (need.notAfterMs !== undefined) wakeAtWall(turn, need.notAfterMs)
      if (need.quietLeftMs !== undefined && need.quietLeftMs > 0) wakeAtMono(turn, turn.now.monoMs + need.quietLeftMs)
      return
    }
    retire(turn, version)
    state.quiet.delete(version)
  }
}

/** Retires all versions below `low` at once, because the peer can no longer answer their calls correctly. */
export function retireBelow(turn: Turn, low: number, cause: Reason): void {
  const { state } = turn
  for (let version = state.lowest; version < low; version++) {
    if (passSkipped(turn, version)) continue
    const progress = state.versions.get(version) ?? newProgress(version, 'committed', turn.now.wallMs)
    state.versions.set(version, progress)
    retire(turn, version, cause)
  }
}

/** A version that this peer has skipped keeps its phase, so that no revert returns to it. */
function retire(turn: Turn, version: number, cause?: Reason): void {
  if (isSkippedHere(turn.state, version)) turn.entries.push({ type: 'served', low: version + 1 })
  else setPhase(turn, version, 'retired', defined({ cause, reason: cause }))
  turn.state.lowest = version + 1
}

/** Moves the lowest served version past this one, if the peer has skipped it. Returns whether it did. */
function passSkipped({ state, entries }: Turn, version: number): boolean {
  if (!isSkipped(state, version)) return false
  state.lowest = version + 1
  entries.push({ type: 'served', low: state.lowest })
  return true
}

/** Why this peer still serves an older version, and when it can stop (§14). */
export interface Need {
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
  /** The wall clock time at which a silent peer stops delaying retirement, because its certificate expires. Usually Infinity. */
  readonly countsUntilMs: number
}

/** Returns the old versions that this peer still serves, in the order in which it will retire them. */
export function servedOldVersions(state: PeerState, now: Now): readonly Need[] {
  if (state.lineage === undefined) return []
  const needs: Need[] = []
  const upgrades = upgradesOf(state)
  for (let version = state.lowest; version < floorOf(state); version++) {
    if (isOfOtherChannel(state, version)) continue
    const need = needOf(state, version, now, upgrades)
    const entries = [...need.peers].flatMap(peer => state.roster.get(peer) ?? [])
    needs.push({ ...need, peers: entries.map(entry => toPeerBehind(entry)) })
  }
  return needs
}

function needOf(
  state: PeerState,
  version: number,
  now: Now,
  upgrades: readonly PathUpgrade[]
): Omit<Need, 'peers'> & { readonly peers: Sequence<string> } {
  const next = upgrades.find(each => each.version > version)?.upgrade
  // Keep serving the version if no later version changes the class. The object answers such calls directly, so retirement would gain
  // nothing.
  if (next === undefined)
    return { version, reason: 'no later version changes this class, so its calls go to the object itself', peers: [] }
  const rule = next.retirement
  const behind = peersWhere(state, now, 'behind', version, peer => needsVersion(state, peer, version, next))
  const { usedAtMs, fromMs } = lastUseOf(state, version)
  const quietLeftMs = Math.max(0, fromMs + rule.quietMs - servingMs(state, now))
  const notAfterMs = dateOf(state, version, upgrades)
  const known = {
    version,
    peers: behind,
    ...defined({ usedAtMs, notAfterMs })
  }
  const trust = trustGate(state, state.running, now)
  if (!trust.open) return { ...known, reason: `it is still served: ${trust.reason}` }
  if (notAfterMs !== undefined && now.wallMs >= notAfterMs) return { ...known, reason: undefined }
  if (behind.length > 0) {
    const peers = plural(behind.length, 'peer')
    const names = namePeers(behind)
    return {
      ...known,
      quietLeftMs,
      reason: `${peers} may still run it (${names}): it is served until every peer has upgraded`
    }
  }
  // Objects and timers call a contract, and not a version. After a compatible upgrade, the next version answers them.
  const called = next.compatible ? undefined : (callerReason(state, version, now) ?? timerReason(state, version))
  if (called !== undefined) return { ...known, quietLeftMs, reason: called }
  if (quietLeftMs === 0) return { ...known, reason: undefined }
  // Leave the time of the last call out of the reason, or each call would trigger a new announcement.
  return { ...known, quietLeftMs, reason: `it is retired after ${durationWords(rule.quietMs, 'exact')} without a call` }
}

/** Whether another peer can still run a version. A peer of another channel may stay behind for years, and needs only its contract. */
function needsVersion(
  { log, lineage }: PeerState,
  { announcement }: CountedPeer,
  version: number,
  next: ClassUpgrade
): boolean {
  const { floor } = announcement
  if (!hasService(announcement)) return false
  if (lineage === undefined || channelOf(announcement) === channelOf(lineage)) return floor <= version
  if (next.compatible || floor < lineage.since || floor > log.length) return false
  return floor <= version || contractIdAt(log, lineage, floor) === contractIdAt(log, lineage, version)
}

function callerReason(state: PeerState, version: number, now: Now): string | undefined {
  const { log, lineage, running } = state
  if (lineage === undefined) return undefined
  const contractId = contractIdAt(log, lineage, version)
  // A repair can bring an earlier contract back.
  if (contractId === contractIdAt(log, lineage, floorOf(state))) return undefined
  if (callsContract(log, { lineage, floor: floorOf(state), running }, contractId))
    return "this peer's class calls its contract: it is served until a release ends these calls"
  const callers = peersWhere(state, now, 'callers', version, ({ objectsAs, announcement }) => {
    const versions = { floor: announcement.floor, running: announcement.running.version }
    return (
      objectsAs !== undefined &&
      callsContract(log, { lineage: withChannel(objectsAs, announcement.channel), ...versions }, contractId)
    )
  })
  if (callers.length === 0) return undefined
  return `the class of ${plural(callers.length, 'peer')} calls its contract (${namePeers(callers)}): it is served until a release ends these calls`
}

function withChannel(lineage: Lineage, channel: string | undefined): Lineage {
  return channel === undefined ? lineage : { ...lineage, channel }
}

function timerReason({ host, log, lineage }: PeerState, version: number): string | undefined {
  if (lineage === undefined || host.goal === undefined) return 'the host has not yet reported whether timers need it'
  // A timer delays the retirement only if the host can still serve the version.
  const isNeeded = version >= host.goal.low && host.timerRevisions.includes(classAt(log, lineage, version).revision)
  return isNeeded ? 'timers of the object will call it (`instar service timers`)' : undefined
}

function toPeerBehind({ announcement: { peer, floor }, admission }: RosterEntry): PeerBehind {
  invariant(admission.by === 'certificate', 'only admitted peers keep a version from being retired')
  return { peer, floor, countsUntilMs: admission.untilMs }
}

/**
 * Returns the latest date for retiring a version. Calls to the version pass through the later versions, so the result is the earliest
 * retirement date among all of them.
 */
function dateOf(state: PeerState, version: number, upgrades: readonly PathUpgrade[]): number | undefined {
  const dates: number[] = []
  const floor = floorOf(state)
  for (const next of upgrades) {
    if (next.version <= version) continue
    const { notAfter } = next.upgrade.retirement
    if (notAfter !== undefined) dates.push(postponedMs(state, next.version, notAfter))
    if (next.version >= floor) break
  }
  return dates.length === 0 ? undefined : Math.min(...dates)
}

/** Returns the class upgrades that have replaced a served version, in ascending order. It reads the whole log, so callers share the result. */
function upgradesOf({ log, lineage, lowest, running }: PeerState): PathUpgrade[] {
  if (lineage === undefined) return []
  return upgradePathTo(log, lineage, running).flatMap(version => {
    const upgrade = version > lowest ? upgradeAt(log, lineage, version) : undefined
    return upgrade === undefined ? [] : { version, upgrade }
  })
}

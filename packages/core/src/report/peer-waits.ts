import { comparePhases, findClassUpgrade, isSwitchingOrOnTrial } from '@instar/formats'
import { nextUpgradeVersion } from '../hosting/goal.js'
import type { Now } from '../now.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { announcesBlockedUpgrade, findAnnouncedPhase, isLive, isReachable, type RosterEntry } from '../roster/entry.js'
import { findWait } from '../lifecycle/find-wait.js'
import { effectiveDeadlineMs } from '../gates/schedule-gate.js'

/** Another peer that this peer must wait for before it can load a version (§2b) or upgrade to it (§1). */
export interface WaitForPeer {
  readonly version: number
  readonly peer: string
  /** The wall clock time at which this peer stops waiting if the other peer stays silent. */
  readonly untilMs: number
}

/** Returns the other peers for which this peer waits before its next step. */
export function listWaitsForPeers(state: Readonly<PeerState>, now: Now): readonly WaitForPeer[] {
  const version = nextUpgradeVersion(state)
  const progress = version === undefined ? undefined : state.versions.get(version)
  if (progress === undefined) return []
  const { ahead, untilMs } = findAwaitedPeers(state, progress, now)
  return [...ahead].flatMap(peer => {
    const entry = state.roster.get(peer)
    return entry === undefined ? [] : [{ version: progress.version, peer, untilMs: untilMs(entry) }]
  })
}

/**
 * Selects the waits for peers that are stuck, and so need an operator's attention. A peer is stuck if it is live but blocked, or if it is
 * still not ready long after this peer became ready. A peer that is ready and only waits for its wave is not stuck.
 */
export function selectWaitsForStuckPeers(
  state: Readonly<PeerState>,
  now: Now,
  waits: readonly WaitForPeer[]
): readonly WaitForPeer[] {
  const { introduceGraceMs } = state.config.timing
  return waits.filter(({ version, peer }) => {
    const entry = state.roster.get(peer)
    const upgrade = state.lineage && findClassUpgrade(state.log, state.lineage, version)
    if (entry === undefined || upgrade === undefined || !isLive(entry)) return false
    const { readyMs = now.wallMs } = state.versions.get(version) ?? {}
    // A peer is not stuck while it loads or tests the version's simulation object, or waits for its turn to do so. That turn can come much
    // later than this peer's, because the waves run sequentially.
    const { phase, wait } = entry.announcement.versions.find(each => each.version === version) ?? {}
    if (phase === 'introducing' || phase === 'probation' || (phase === 'rehearsing' && wait !== undefined)) return false
    const isLate = now.wallMs - readyMs > upgrade.probationMs + introduceGraceMs
    const isBlocked = announcesBlockedUpgrade(entry.announcement, version)
    const isReady = comparePhases(findAnnouncedPhase(entry.announcement, version) ?? 'known', 'introduced') >= 0
    // A peer that is ready but blocked was blocked by its operator on purpose, for example with a hold. Report such a peer as stuck only
    // after the grace period has also passed (`isLate`).
    return isReady ? isBlocked && isLate : isBlocked || isLate
  })
}

interface AwaitedPeers {
  readonly ahead: Iterable<string>
  readonly untilMs: (entry: RosterEntry) => number
}

function findAwaitedPeers(state: Readonly<PeerState>, progress: VersionProgress, now: Now): AwaitedPeers {
  const { introduceGraceMs, unreachableAfterMs } = state.config.timing
  const wallMsOf = (monoMs: number): number => now.wallMs + Math.max(0, monoMs - now.monoMs)
  const { version, loading } = progress
  const upgrade = state.lineage && findClassUpgrade(state.log, state.lineage, version)
  const { code, peers: ahead = [] } = findWait(state, progress, now) ?? {}
  if (upgrade === undefined || (code !== 'strategy' && code !== 'readiness'))
    return { ahead: [], untilMs: () => now.wallMs }
  const deadlineMs = effectiveDeadlineMs(state, upgrade.schedule, version)
  if (loading !== undefined) {
    const untilMs = ({ announcement: { peer } }: RosterEntry): number => {
      const monoMs = (loading.waited.sinceMonoMs.get(peer) ?? now.monoMs) + introduceGraceMs + upgrade.probationMs
      // If this peer is still waiting although the timeout has passed, all peers of an earlier roll-out stage must be unavailable. Such a
      // wait lasts until the deadline.
      return loading.decidedMonoMs > monoMs ? deadlineMs : wallMsOf(monoMs)
    }
    return { ahead, untilMs }
  }
  // The timeout depends on why this peer waits. It is `unreachableAfterMs` if the schedule's strategy demands the wait (R15). It is
  // `introduceGraceMs` if other peers do not serve the version yet (§1).
  const timeoutMs = code === 'strategy' ? unreachableAfterMs : introduceGraceMs
  return {
    ahead,
    untilMs(entry) {
      const there = findAnnouncedPhase(entry.announcement, version)
      // The wait for a silent peer normally ends after a timeout. It lasts until the deadline instead in two cases:
      //
      // - The other peer went silent during its own upgrade (R18).
      // - The schedule still waits for the other peer although the timeout has passed, for example because that peer is the only canary.
      const keepsPlace =
        (there !== undefined && isSwitchingOrOnTrial(there)) || !isReachable(entry, now.monoMs, timeoutMs)
      return keepsPlace ? deadlineMs : Math.min(deadlineMs, wallMsOf((entry.silentMonoMs ?? now.monoMs) + timeoutMs))
    }
  }
}

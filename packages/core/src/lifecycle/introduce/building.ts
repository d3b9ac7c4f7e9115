import { classAt } from '../../version-log/version-log.js'
import type { PeerState, VersionProgress } from '../state.js'
import { setPhase, wakeAtWall, type Turn } from '../turn.js'
import { maybeMeasureMachine } from './preflight.js'

/**
 * Whether a version cannot serve calls yet, because the state of a twin is still being built. A twin is a simulation object with its own
 * state.
 */
export function isBeingBuilt({ host, log, lineage }: PeerState, version: number): boolean {
  if (lineage === undefined || host.building.size === 0) return false
  const { revision } = classAt(log, lineage, version)
  return [...host.building].some(each => each <= revision)
}

/**
 * Whether the running host is still building the state of this version's twin, a simulation object with its own state. A host crash during
 * the build is blamed on this version (§2c, P2).
 */
export function isBuilding(state: PeerState, { version, phase }: VersionProgress): boolean {
  return phase === 'introducing' && isBeingBuilt(state, version)
}

/** The slowest build that other peers wait for: 100 kB/s. A host without idle time builds about ten times as fast. */
const builtBytesPerMsMin = 100

/**
 * Marks a twin's build as a local problem if it takes too long, so that other peers stop waiting for this peer (§1). One caller can delay
 * the build forever, by slow commands or by crashing the host. The build itself continues.
 */
export function maybeMarkBuildAsSlow(turn: Turn, progress: VersionProgress): void {
  const { state, now } = turn
  if (!isBuilding(state, progress) || !maybeMeasureMachine(turn, progress.version, Infinity)) return
  const allowedMs = state.config.timing.introduceGraceMs + (state.machine.facts?.stateBytes ?? 0) / builtBytesPerMsMin
  if (now.wallMs < progress.sinceWallMs + allowedMs) wakeAtWall(turn, progress.sinceWallMs + allowedMs)
  else progress.isLocal = true
}

/**
 * Marks a version as `introduceFailed` after its code failed in the host. If a twin failed while building its state, other peers are not
 * stopped, because any caller may have written the entry that caused the failure.
 */
export function failIntroduction(turn: Turn, version: number, cause: string, mayBeByStrangers = false): void {
  const { state } = turn
  // A starting host may already be building the twin's state, although it has not reported that yet.
  const isStarting = state.host.switching?.plan.future.some(each => each.revision === version && each.model === 'twin')
  const isLocal = mayBeByStrangers || isStarting === true || isBeingBuilt(state, version)
  setPhase(turn, version, 'introduceFailed', { cause, reason: cause, isLocal })
}

export function simulationBuilt(turn: Turn, plan: number, revision: number): void {
  const { host } = turn.state
  if (host.plan?.plan === plan) host.building.delete(revision)
}

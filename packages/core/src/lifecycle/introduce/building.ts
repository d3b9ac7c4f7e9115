import { classAt } from '../../version-log/version-log.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import { wakeAtWall, type Turn } from '../../state/turn.js'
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

/** The slowest build that other peers wait for: 100 kB/s. A host without idle time builds at least ten times as fast. */
const builtBytesPerMsMin = 100

/** Marks a twin's build as slow if it takes too long, so that other peers stop waiting for this peer (§1). The build itself continues. */
export function maybeMarkBuildAsSlow(turn: Turn, progress: VersionProgress): void {
  const { state, now } = turn
  if (!isBeingBuilt(state, progress.version) || !maybeMeasureMachine(turn, progress.version, Infinity)) return
  const allowedMs = state.config.timing.introduceGraceMs + (state.machine.facts?.stateBytes ?? 0) / builtBytesPerMsMin
  if (now.wallMs < progress.sinceWallMs + allowedMs) wakeAtWall(turn, progress.sinceWallMs + allowedMs)
  else progress.isBuildSlow = true
}

export function simulationBuilt(turn: Turn, plan: number, revision: number): void {
  const { host } = turn.state
  if (host.plan?.plan === plan) host.building.delete(revision)
}

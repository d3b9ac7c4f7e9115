import { isInHost, isSwitching } from '../phase.js'
import type { LeftOut, PeerState, VersionProgress } from '../state.js'
import { setPhase, wakeAtMono, type Turn } from '../turn.js'

// A new version's simulation object can fail while it merely observes a call to the running version. The peer must still answer that call
// (P2), so the host unloads the simulation object. The upgrade continues, because one such failure does not prove the version faulty (see
// evidence.ts).
//
// After a pause, the host rebuilds the simulation object. After the third failure, the simulation object stays unloaded until the upgrade.
// So callers who trigger such failures cannot stop the upgrade, and can disturb the old version at most three times.

const firstPauseMs = 60_000
const timesMax = 3

/** Removes a simulation object from the host, together with the simulation objects that depend on it. */
export function leaveOut(turn: Turn, version: number, cause: string): void {
  const progress = turn.state.versions.get(version)
  if (progress === undefined || !isInHost(progress.phase) || isLeftOut(progress)) return
  const times = (progress.leftOut?.times ?? 0) + 1
  const pauseMs = times < timesMax ? firstPauseMs * 2 ** (times - 1) : Infinity
  progress.leftOut = { times, cause, untilMonoMs: turn.now.monoMs + pauseMs }
}

/** Reloads a failed simulation object once its pause is over. Its state is rebuilt, because it missed calls during the pause. */
export function maybeServeAgain(turn: Turn, progress: VersionProgress): void {
  const { leftOut, version } = progress
  if (leftOut?.untilMonoMs === undefined || isSwitching(progress.phase)) return
  if (!isInHost(progress.phase)) {
    progress.leftOut = undefined
    return
  }
  if (turn.now.monoMs < leftOut.untilMonoMs) {
    wakeAtMono(turn, leftOut.untilMonoMs)
    return
  }
  // The host must first run without the simulation object, so that the simulation object's stale state is deleted.
  const { goal, switching } = turn.state.host
  if (switching !== undefined || (goal !== undefined && goal.high >= version)) return
  progress.leftOut = { ...leftOut, untilMonoMs: undefined }
  setPhase(turn, version, 'introducing')
}

/** Lets the host reload a failed simulation object without further delay. Called when its version is resumed. */
export function endLeaveOut({ now }: Turn, progress: VersionProgress): void {
  const { leftOut } = progress
  if (leftOut === undefined) return
  progress.leftOut = { ...leftOut, times: 0, untilMonoMs: isLeftOut(progress) ? now.monoMs : undefined }
}

/** Whether the host must run without the simulation object of this version. */
export function isLeftOut({ leftOut }: Pick<VersionProgress, 'leftOut'>): boolean {
  return leftOut?.untilMonoMs !== undefined
}

/** Whether a simulation object that this version needs has failed too often. The peer then serves the version only after the upgrade. */
export function isLeftOutPermanently({ running, versions }: Readonly<PeerState>, version: number): boolean {
  const below = [...versions.values()].filter(each => each.version > running && each.version <= version)
  return below.some(({ leftOut }) => leftOut?.untilMonoMs === Infinity)
}

/** Explains to people why the version is not served, and until when. */
export function leftOutWords({ cause, untilMonoMs }: LeftOut, now: { wallMs: number; monoMs: number }): string {
  const untilMs = now.wallMs + Math.max(0, (untilMonoMs ?? Infinity) - now.monoMs)
  // Round to seconds. Otherwise jitter between the wall clock and the monotonic clock would keep changing the announced text.
  const until = untilMs === Infinity ? 'the peer upgrades' : new Date(Math.ceil(untilMs / 1000) * 1000).toISOString()
  return `its simulation object was unloaded after a failure, so it is not served here until ${until}: ${cause}`
}

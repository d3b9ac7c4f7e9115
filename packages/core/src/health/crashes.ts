import { createFailureReason, fullTextOf, type Reason } from '@instar/formats'

/** A version is in a crash loop if it has crashed this many times within this period. */
export const crashLoopThreshold = { times: 3, withinMs: 10 * 60_000 } as const

/**
 * The host is considered unable to stay up after this many consecutive failures. A failure is a failed start, or an exit while no call was
 * running.
 */
export const restartLoopThreshold = 5

/** Describes a running version that keeps crashing. */
export interface CrashLoop {
  readonly crashes: number
  readonly cause: Reason
}

/** The crash history of a peer's host. It is recorded whether or not a version is on trial. */
export interface CrashCounts {
  /** The last few crashes of the running code, oldest first. */
  objectCrashes: ReadonlyArray<{ readonly monoMs: number; readonly cause: Reason }>
  /** The number of consecutive failures of the host: failed starts, and exits while no call was running. See `isInRestartLoop`. */
  loopCrashes: number
  /** The cause of the last crash that `loopCrashes` counts. */
  loopCause: Reason | undefined
}

/** The part of a peer's state that crash loop detection reads. */
interface CrashTrackingState {
  readonly host: CrashCounts & {
    readonly status: string
    readonly upMonoMs: number
    readonly lastError: Reason | undefined
  }
  readonly config: { readonly timing: { readonly retryMaxMs: number } }
}

/** Returns the current crash loop of this peer, or undefined if its host does not keep crashing (R18). */
export function detectCrashLoop(state: CrashTrackingState, monoMs: number): CrashLoop | undefined {
  const recent = recentCrashes(state, monoMs)
  const last = recent[crashLoopThreshold.times - 1]
  return detectRestartLoop(state, monoMs) ?? (last && { crashes: recent.length, cause: last.cause })
}

/** Counts a crash of the running code. */
export function recordObjectCrash(host: CrashCounts, monoMs: number, cause: Reason): void {
  host.objectCrashes = [...host.objectCrashes, { monoMs, cause }].slice(-crashLoopThreshold.times)
}

/** Returns the recent crashes of the running code, oldest first. At most `crashLoopThreshold.times` are kept. */
export function recentCrashes({ host }: CrashTrackingState, monoMs: number): CrashCounts['objectCrashes'] {
  return host.objectCrashes.filter(each => each.monoMs >= monoMs - crashLoopThreshold.withinMs)
}

/** Returns a `CrashLoop` if the host process keeps failing to start, or keeps exiting while no call is running. Otherwise returns undefined. */
export function detectRestartLoop({ host, config }: CrashTrackingState, monoMs: number): CrashLoop | undefined {
  const { loopCrashes: crashes, lastError } = host
  if (crashes < restartLoopThreshold || isStableSinceLastCrash(host, config.timing.retryMaxMs, monoMs)) return undefined
  return { crashes, cause: host.loopCause ?? lastError ?? createFailureReason('failed', 'unknown') }
}

/** Describes a crash loop for the status and for announcements. */
export function describeCrashLoop({ cause }: CrashLoop): Reason {
  const words = `its ${cause.process === undefined ? 'host process' : `process ${cause.process}`} keeps crashing`
  return { code: 'crashLoop', words, withOutput: `${words}: ${fullTextOf(cause)}` }
}

/** Whether the host has run long enough since its last crash. */
export function isStableSinceLastCrash(
  host: CrashTrackingState['host'],
  runsWellAfterMs: number,
  monoMs: number
): boolean {
  return host.status === 'up' && monoMs - host.upMonoMs > runsWellAfterMs
}

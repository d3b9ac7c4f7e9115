// The *serving clock* runs only while the peer can serve calls (§15). Time in which no call can reach a version says nothing about that
// version. So this clock measures the probation, the trial, and the quiet time of an old version.
//
// An *outage* is any time in which the clock stands still:
//
// - The service is down, or the peer is stopped.
// - The calling code reports one, such as a full disk.
// - A database of the program on trial does not respond.
// - The peer's process is suspended.

import type { Now } from '../now.js'
import type { ReportedOutage } from '../state/input.js'
import type { PeerState } from '../state/state.js'
import { wakeAtMonotonicTime, type StepContext } from '../state/step-context.js'

/** Whether the serving clock runs. */
export function isServing(state: Readonly<PeerState>): boolean {
  const trial = state.versions.get(state.running)?.trial
  return (
    state.host.status === 'up' &&
    // Other peers cannot call while the roster is being loaded.
    !state.isLoadingRoster &&
    state.downtime.reported === undefined &&
    trial?.outage === undefined &&
    trial?.databaseCheck.silent === undefined
  )
}

/** Reads the serving clock. At the peer's start, it equals the monotonic clock. */
export function servingMs(state: Readonly<PeerState>, { monoMs }: Now): number {
  const { ms, lookMonoMs } = state.downtime
  return (isServing(state) ? monoMs : lookMonoMs) - ms
}

/**
 * Adds the time since the previous step to the downtime, if the peer could not serve then. Call it before the step changes the state.
 * @param suspendedMs for how much of that time the peer's process has not run
 */
export function accumulateDowntime({ state, now }: StepContext, suspendedMs: number): void {
  const { downtime } = state
  const elapsedMs = now.monoMs - downtime.lookMonoMs
  if (isServing(state)) downtime.outageMonoMs = now.monoMs
  downtime.ms += isServing(state) ? Math.min(suspendedMs, elapsedMs) : elapsedMs
  downtime.lookMonoMs = now.monoMs
}

/** Records why the running service cannot take calls, or that it can again. */
export function recordOutage({ downtime }: PeerState, outage: ReportedOutage | undefined): void {
  downtime.reported = outage
}

/** Requests that the rules run again at this future time of the serving clock. The end of an outage is an event, so it needs no timer. */
export function wakeAtServingTime(context: StepContext, atMs: number): void {
  const { state, now } = context
  const leftMs = atMs - servingMs(state, now)
  if (leftMs > 0 && isServing(state)) wakeAtMonotonicTime(context, now.monoMs + leftMs)
}

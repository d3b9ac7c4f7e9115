// The *serving clock* runs only while the peer can serve calls (§15). Time in which no call can reach a version says nothing about that
// version. So this clock measures the probation, the trial, and the quiet time of an old version.
//
// An *outage* is any time in which the clock stands still:
//
// - The service is down, or the peer is stopped.
// - The calling code reports one, such as a full disk.
// - A database of the program on trial does not respond.
// - The peer's process is suspended.

import { embedReasonInSentence, type ReasonOrText } from '@instar/formats'
import type { TrialMonitor } from '../health/evaluate-health.js'
import type { Now } from '../now.js'
import type { ReportedOutage } from '../state/input.js'
import type { PeerState } from '../state/state.js'
import { wakeAtMonotonicTime, type StepContext } from '../state/step-context.js'
import type { Wait } from '../state/wait.js'
import { createHostDownWait } from './supervise.js'

/** An outage needs a person only after this time. A shorter one is probably a restart, which ends by itself. */
const outageMsMax = 60_000

/** Whether the serving clock runs. */
export function isServing(state: Readonly<PeerState>): boolean {
  const trial = trialOf(state)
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

/** Returns why the serving clock stands still, as the wait of a trial or a probation. Returns undefined while it runs. */
export function findOutageWait(state: PeerState, now: Now, period: 'trial' | 'probation'): Wait | undefined {
  const { reported, outageMonoMs } = state.downtime
  const endsByItself = now.monoMs - outageMonoMs <= outageMsMax
  const frame = (clause: string): string => `its ${period} waits until the peer can serve: ${clause}`
  const explain = (cause: ReasonOrText): ReasonOrText => embedReasonInSentence(cause, frame)
  const { outage, databaseCheck } = trialOf(state) ?? {}
  if (outage !== undefined) {
    const reason =
      outage.silent === undefined
        ? 'the peer checks whether its databases answer'
        : `it waits for its database ${outage.silent}, which does not answer; its trial then begins afresh`
    return { code: 'database', reason, cause: outage.silent, endsByItself }
  }
  if (state.host.status !== 'up') return createHostDownWait(state, error => frame(`the host process is down: ${error}`))
  if (reported?.isPlanned === true) return { code: 'host', reason: explain(reported.cause) }
  const silent = databaseCheck?.silent
  const cause = reported?.cause ?? (silent === undefined ? undefined : `its database ${silent} does not answer`)
  return cause === undefined
    ? undefined
    : { code: 'outage', reason: explain(cause), cause: explain(cause), endsByItself }
}

function trialOf({ versions, running }: Readonly<PeerState>): TrialMonitor | undefined {
  return versions.get(running)?.trial
}

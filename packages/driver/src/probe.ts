import type { ProbeOutcome } from '@instar/core'
import {
  CallError,
  createFailureReason,
  formatHintToRaiseTimeout,
  messageOf,
  unlessAborted,
  type Json
} from '@instar/formats'
import { encodeValue } from '@instar/simulator-runtime/codec'
import type { ProbeEffect, ServiceCallTarget } from './driver.js'

/** Calls the probe method that the upgrade specifies. A timeout gives the code `DeadlineExceeded`. Never throws. */
export async function callProbeMethod(
  host: ServiceCallTarget,
  self: string,
  { version, className, revision, method, args, timeoutMs }: ProbeEffect,
  stopping: AbortSignal
): Promise<ProbeOutcome> {
  if (!host.serving)
    return toFailedProbeOutcome(new CallError('Upgrading', { message: 'no host process accepts calls now' }))
  // The arguments are a valid JSON array, because they were checked when the descriptor was validated.
  const body = encodeValue(JSON.parse(args) as Json[])
  const late = AbortSignal.timeout(timeoutMs)
  const signal = AbortSignal.any([stopping, late])
  const tooLate = () =>
    new CallError('DeadlineExceeded', {
      message: `it did not answer within ${timeoutMs} ms ${formatHintToRaiseTimeout('limitFactor', 'health.probe.timeoutMs')}`
    })
  const call = {
    version,
    className,
    seq: 0,
    doneBelow: 0,
    remainingMs: timeoutMs,
    caller: self,
    isProbe: true
  } as const
  try {
    await unlessAborted(host.call({ ...call, revision, method }, body, signal), late, tooLate)
    return { of: 'probe', ok: true }
  } catch (thrown) {
    return toFailedProbeOutcome(thrown)
  }
}

/** Converts the error that a probe has thrown into a failed outcome. */
export function toFailedProbeOutcome(thrown: unknown): ProbeOutcome {
  const code = thrown instanceof CallError ? thrown.code : 'Failed'
  return { of: 'probe', ok: false, code, cause: createFailureReason('probe', messageOf(thrown, 200)) }
}

import type { ProbeOutcome, ProgramCheckOutcome } from '@instar/core'
import { CallError, createFailureReason, messageOf, readyCheckTimeoutMs, type Reason } from '@instar/formats'
import { type ProbeEffect, toFailedProbeOutcome } from '@instar/driver'
import type { ProgramRunner } from './program-runner.js'
import type { ReadinessFailure } from './readiness.js'

/**
 * Runs a program's `ready` check as a probe. If the peer could not run the check, the result is `Busy`, which does not count against the
 * program. Never throws.
 */
export async function runReadinessProbe(
  programs: Pick<ProgramRunner, 'check'>,
  { timeoutMs }: ProbeEffect
): Promise<ProbeOutcome> {
  try {
    const unready = await programs.check(timeoutMs)
    return unready === undefined
      ? { of: 'probe', ok: true }
      : { of: 'probe', ok: false, code: 'Failed', cause: toUnreadyReason('probe', unready) }
  } catch (thrown) {
    return toFailedProbeOutcome(new CallError('Busy', { message: messageOf(thrown) }))
  }
}

/** Runs a program's `ready` check, and then its check `name`. Never throws. */
export async function runProgramCheck(
  programs: Pick<ProgramRunner, 'check'>,
  name: 'caughtUp' | 'settled'
): Promise<ProgramCheckOutcome> {
  const of = 'checkProgram'
  try {
    const unready = await programs.check()
    if (unready !== undefined)
      return { of, ok: false, result: 'unready', cause: toUnreadyReason('programCheck', unready) }
    const behind = await programs.check(readyCheckTimeoutMs, name)
    return behind === undefined
      ? { of, ok: true }
      : { of, ok: false, result: 'behind', cause: createFailureReason('programCheck', behind.words) }
  } catch (thrown) {
    return { of, ok: false, result: 'unknown', cause: createFailureReason('programCheck', messageOf(thrown, 200)) }
  }
}

function toUnreadyReason(code: 'probe' | 'programCheck', { words, process }: ReadinessFailure): Reason {
  const text = process === undefined ? words : `the process ${process} is not ready: ${words}`
  return createFailureReason(code, code === 'probe' ? messageOf(text, 200) : text, process)
}

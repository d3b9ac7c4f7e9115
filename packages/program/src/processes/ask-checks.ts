import {
  CallError,
  messageOf,
  readyCheckMs,
  toReason,
  type CheckOutcome,
  type ProbeOutcome,
  type Reason
} from '@instar/core'
import { failedProbe, type Probe } from '@instar/driver'
import type { ProgramRunner } from './program-runner.js'
import type { Unready } from './readiness.js'

/**
 * Runs a program's `ready` check as a probe. If the peer could not run the check, the result is `Busy`, which does not count against the
 * program. Never throws.
 */
export async function askReady(programs: Pick<ProgramRunner, 'check'>, { timeoutMs }: Probe): Promise<ProbeOutcome> {
  try {
    const unready = await programs.check(timeoutMs)
    return unready === undefined
      ? { of: 'probe', ok: true }
      : { of: 'probe', ok: false, code: 'Failed', cause: reasonOf('probe', unready) }
  } catch (thrown) {
    return failedProbe(new CallError('Busy', { message: messageOf(thrown) }))
  }
}

/** Runs a program's `ready` check, and then the check with this name. Never throws. */
export async function checkProgram(
  programs: Pick<ProgramRunner, 'check'>,
  name: 'caughtUp' | 'settled'
): Promise<CheckOutcome> {
  const of = 'checkProgram'
  try {
    const unready = await programs.check()
    if (unready !== undefined) return { of, ok: false, result: 'unready', cause: reasonOf('programCheck', unready) }
    const behind = await programs.check(readyCheckMs, name)
    return behind === undefined
      ? { of, ok: true }
      : { of, ok: false, result: 'behind', cause: toReason('programCheck', behind.words) }
  } catch (thrown) {
    return { of, ok: false, result: 'unknown', cause: toReason('programCheck', messageOf(thrown, 200)) }
  }
}

function reasonOf(code: 'probe' | 'programCheck', { words, process }: Unready): Reason {
  const text = process === undefined ? words : `the process ${process} is not ready: ${words}`
  return toReason(code, code === 'probe' ? messageOf(text, 200) : text, process)
}

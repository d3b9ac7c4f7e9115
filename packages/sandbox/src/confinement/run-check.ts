// Runs a check of an author's code in a confined process, and turns every way in which that process can end into a `CheckResult`.
// serve-check.ts is the other end.

import type { CheckResult, UndecidedCheck } from '@instar/formats'
import { forkSupervised, type SupervisedEnd, type SupervisedProcessInit } from './fork-supervised.js'

/** A message from the process of a check. Each message but `interim` is its last. */
export type CheckMessage<Report> =
  | { readonly interim: Report }
  | { readonly final: Report }
  | { readonly inapplicable: string }
  | { readonly error: string }

/** The input of {@link runConfinedCheck}. Its module must call `serveConfinedCheck`. */
export interface ConfinedCheckInit<Report> extends Omit<SupervisedProcessInit, 'onMessage' | 'isIdle'> {
  readonly request: object
  readonly isFailure: (report: Report) => boolean
  readonly onReport?: ((report: Report) => void) | undefined
  /** Receives the result of the first attempt, if that attempt has no verdict. */
  readonly onRetry?: ((first: UndecidedCheck) => void) | undefined
  readonly signal?: AbortSignal | undefined
}

/** The result of a confined check. If the check does not apply because one method of the running release fails, it names that method. */
export type ConfinedCheckResult<Report> = CheckResult<Report> & { readonly brokenMethod?: string | undefined }

/**
 * Runs a check, and retries it once if it has no verdict. A reported failure stands, whatever happens to the process afterwards. If the
 * code of version 1 hangs, or ends both attempts, the check does not apply: a broken release must not block its repair.
 *
 * @throws the reason of the aborted signal
 */
export async function runConfinedCheck<Report>(init: ConfinedCheckInit<Report>): Promise<ConfinedCheckResult<Report>> {
  const first = await attempt(init)
  if ('kind' in first) return first
  const isOld = first.activity?.version === 1
  // A hang is measured, so the machine cannot be its cause. But the machine can kill a process at any moment.
  if (isOld && first.isHung) return toInapplicable(first)
  if (!isOld) init.onRetry?.(toUndecided(first))
  const second = await attempt(init)
  if ('kind' in second) return second
  const isRepeated = isOld && second.activity?.method === first.activity.method
  return second.activity?.version === 1 && (second.isHung || isRepeated) ? toInapplicable(second) : toUndecided(second)
}

interface FailedAttempt extends SupervisedEnd {
  /** Whether `cause` is the message of an error that the process has caught. */
  readonly hasThrown: boolean
}

async function attempt<Report>(init: ConfinedCheckInit<Report>): Promise<CheckResult<Report> | FailedAttempt> {
  const { request, isFailure, onReport, signal } = init
  signal?.throwIfAborted()
  const seen: { result?: CheckResult<Report>; error?: string } = {}
  const child = forkSupervised({
    ...init,
    onMessage(received) {
      const message = received as CheckMessage<Report>
      if ('error' in message) seen.error = message.error
      else if ('inapplicable' in message) seen.result ??= { kind: 'inapplicable', cause: message.inapplicable }
      else {
        const report = 'final' in message ? message.final : message.interim
        if (isFailure(report)) seen.result = { kind: 'failure', report }
        else if ('final' in message) seen.result ??= { kind: 'pass', report }
        onReport?.(report)
      }
    }
  })
  const kill = (): void => void child.process.kill('SIGKILL')
  signal?.addEventListener('abort', kill)
  // Ignore a failed send. If the process has already exited, `ended` gives the reason.
  child.process.send(request, () => undefined)
  const end = await child.ended
  signal?.removeEventListener('abort', kill)
  signal?.throwIfAborted()
  return seen.result ?? { ...end, cause: seen.error ?? end.cause, hasThrown: seen.error !== undefined }
}

function toInapplicable({ cause, activity }: SupervisedEnd): ConfinedCheckResult<never> {
  const method = activity?.method
  const place = method === undefined ? '' : ` in ${method}`
  return { kind: 'inapplicable', cause: `the old version fails${place}: ${cause}`, brokenMethod: method }
}

function toUndecided(attempt: FailedAttempt): UndecidedCheck {
  if (!attempt.hasThrown) return describeUnexpectedEnd(attempt)
  return { kind: 'undecided', cause: `it ended with an error: ${attempt.cause}`, remedy: 'Correct that error.' }
}

/** Explains why a check has no verdict, after its process has hung or ended without an error message. */
export function describeUnexpectedEnd({ cause, isHung, activity }: SupervisedEnd): UndecidedCheck {
  return {
    kind: 'undecided',
    cause: activity?.method === undefined ? cause : `${cause}, in ${activity.method}`,
    remedy: isHung
      ? 'Look for an endless loop, or a promise that never settles. If a method cannot handle large numbers, limit them in its validator, or with `assume` in defineCalls.'
      : 'Look for code that ends the process or fills the memory. If the machine has killed the process, free some memory and try again.'
  }
}

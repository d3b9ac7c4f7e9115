// The confinement refuses connections and files that a real peer may allow. So a call that fails after a refusal shows no fault, and the
// history continues without that call.

import { countRefusals } from '@instar/sandbox/confinement'
import type { CheckedCall } from '../reference/calls.js'
import { hasFailed, type CallResponse } from '../reference/reference-object.js'
import type { CheckViolation } from '../violation.js'

/** Thrown if a history must begin again, because it has excluded a method. */
export class RestartHistoryError extends Error {}

/** Recognises the calls of one history that fail because of the confinement. */
export class RefusedCalls {
  readonly #excluded = new Set<string>()
  #countBeforeCall = 0

  beginCall(): void {
    this.#countBeforeCall = countRefusals()
  }

  /** Whether the current call has met a refusal, and has failed. Such a call has changed nothing. */
  hasFailed(response: CallResponse | undefined): boolean {
    return response !== undefined && hasFailed(response) && countRefusals() > this.#countBeforeCall
  }

  /**
   * Excludes the method of the current call if a refusal has made a simulation object or a predicting class crash. The states of the
   * versions may then disagree, so the history cannot continue.
   *
   * @throws RestartHistoryError
   */
  restartIfCause(call: CheckedCall, violation: CheckViolation | undefined): void {
    const isCrash = violation?.kind === 'type' || violation?.kind === 'simulation'
    if (!isCrash || countRefusals() === this.#countBeforeCall) return
    this.#excluded.add(toKey(call))
    throw new RestartHistoryError()
  }

  isExcluded(call: CheckedCall): boolean {
    return this.#excluded.has(toKey(call))
  }
}

const toKey = ({ version, method }: CheckedCall): string => `${version} ${method}`

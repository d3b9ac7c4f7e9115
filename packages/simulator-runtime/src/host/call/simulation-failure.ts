import { messageOf, type FailedCall } from '@instar/core'
import { isCallError } from './failures.js'
import { nameOf, type Facade, type FacadeCode } from './facade.js'

/** The reason why the host must stop using a simulation object (§7). */
export interface SimulationFailure {
  readonly facade: FacadeCode
  readonly cause: string
  /**
   * True if this simulation object is not at fault. It could not mirror a command, because the neighbouring version's shadow method
   * returned `opaque` instead of describing the change.
   */
  readonly lacksEquivalent: boolean
  /** True if the request must run again without this simulation object. */
  readonly again: boolean
  readonly by?: FailedCall
}

/** Thrown when a simulation object has failed and the request must run again without it. */
export class AttemptFailed extends Error {
  override readonly name = 'AttemptFailed'

  constructor(readonly failure: SimulationFailure) {
    super(failure.cause)
  }
}

export function failureOf(facade: FacadeCode, what: string, thrown: unknown, again = false): SimulationFailure {
  const why = isCallError(thrown) ? thrown.detail.message : messageOf(thrown)
  return { facade, cause: `${nameOf(facade)} failed in ${what}: ${why}`.slice(0, 500), lacksEquivalent: false, again }
}

export function missingEquivalent(facade: Facade, by: Facade, method: string): SimulationFailure {
  const cause = `${nameOf(facade)} cannot follow ${method}: ${nameOf(by)} has no equivalent call for it`
  return { facade, cause, lacksEquivalent: true, again: false }
}

/**
 * Returns the contract version that the host must stop serving. For an interceptor, this is the version that it simulates, not the object's
 * version.
 */
export function revisionOf(facade: FacadeCode): number {
  return facade.interceptorRevision ?? facade.revision
}

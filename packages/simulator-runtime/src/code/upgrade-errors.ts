// The errors of a failed upgrade or rollback, which classes and programs report in the same way.

import { InstarError, messageOf, omitUndefined, type HostPlan } from '@instar/formats'

/** Adds to an error the version whose upgrade step has failed. An upgrade through several versions can then report which one failed. */
export function addFailedVersionToError(step: number, error: unknown): Error {
  if (!(error instanceof InstarError)) return error as Error
  return new InstarError(error.code, error.message, { detail: { ...error.detail, step }, cause: error.cause ?? error })
}

/**
 * Wraps the error of a rehearsed reverse transform in a message that says that the peer would be unable to roll back. Returns other errors
 * unchanged.
 */
export function toRollbackRehearsalError(error: unknown, back: HostPlan): Error {
  if (!(error instanceof InstarError) || !error.code.startsWith('Transform')) return error as Error
  const what = `If the trial failed, this peer could not roll back to version ${back.object.version}: ${messageOf(error)}`
  const detail = { reason: 'rollbackTest', ...omitUndefined({ how: error.detail['how'] }) }
  return new InstarError(error.code, what, { cause: error, detail })
}

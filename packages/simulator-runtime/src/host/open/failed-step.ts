import { InstarError } from '@instar/core'

/** Rethrows an error with the version of the failed step, so that a multi-version upgrade can report that version. Pass it to `catch`. */
export function failedAt(step: number): (error: unknown) => never {
  return error => {
    if (!(error instanceof InstarError)) throw error
    throw new InstarError(error.code, error.message, { detail: { ...error.detail, step }, cause: error.cause ?? error })
  }
}

import { errorCodeOf, InstarError, messageOf } from '@instar/formats'
import { toPathError } from './path-errors.js'

/** Runs a file operation. If it fails, throws an `InstarError` that names the path. */
export async function translateDiskErrors<T>(path: string, operation: () => Promise<T>): Promise<T> {
  try {
    return await operation()
  } catch (thrown) {
    throw toDiskError(path, thrown)
  }
}

export function toDiskError(path: string, thrown: unknown): InstarError {
  if (thrown instanceof InstarError) return thrown
  // The `level` package wraps LevelDB's errors. The original text is only in the message of `cause`.
  const text = `${errorCodeOf(thrown)} ${messageOf(thrown)} ${messageOf((thrown as Error | undefined)?.cause)}`
  const full = /ENOSPC|EDQUOT|EFBIG|No space left|quota exceeded/i.test(text)
  const options = { detail: { path }, cause: thrown }
  if (full) {
    const message = `The disk is full: ${path} could not be written. Free some space; a running peer then continues.`
    return new InstarError('DiskFull', message, options)
  }
  return (
    toPathError(path, thrown) ??
    new InstarError('DataDirectoryDamaged', `${path} could not be read or written: ${messageOf(thrown)}.`, options)
  )
}

/** Whether an error means that another process has the LevelDB database open. */
export function isDatabaseLockedError(thrown: unknown): boolean {
  return [thrown, (thrown as Error | undefined)?.cause].some(each => errorCodeOf(each) === 'LEVEL_LOCKED')
}

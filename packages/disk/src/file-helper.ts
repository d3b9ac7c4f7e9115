// A container's files belong to subordinate user ids, so the peer's user cannot read them. A helper process in the containers' user
// namespace can read them. Once this process has such a helper, functions that need those files run in the helper
// (program/src/helper/file-helper.ts).

import { errorCodeOf } from '@instar/formats'

/** A helper process that accesses files as the root user of the containers' user namespace. */
export interface FileHelper {
  /**
   * Runs the function with this name in the helper process. The arguments can contain callbacks and abort signals, which work until the
   * call returns.
   */
  call<T>(name: string, ...args: unknown[]): Promise<T>
  /**
   * Runs a command in the containers' user namespace, and passes it an open folder as `/dev/fd/3`. Returns the command's output, or
   * undefined if it fails.
   */
  runSync(folder: number, argv: readonly string[]): string | undefined
}

/**
 * The file helper of this process. Undefined in the helper itself, in a process that runs as root, and until the process first handles a
 * container.
 */
export let fileHelper: FileHelper | undefined

/** Sets the file helper that this process uses for the files of containers. */
export function setFileHelper(helper: FileHelper): void {
  fileHelper = helper
}

/**
 * Returns the file helper, so that the caller can retry an operation in the helper process after a permission error. Rethrows `error` if it
 * is not a permission error, or if this process has no helper.
 */
export function getFileHelperOrRethrow(error: unknown): FileHelper {
  if (fileHelper === undefined || !['EACCES', 'EPERM'].includes(errorCodeOf(error))) throw error
  return fileHelper
}

// The files of a container belong to subordinate ids, and the peer's user cannot read them. A helper process in the containers' user
// namespace can. Functions that need such files run there instead, as soon as this process has a helper (program/src/helper/file-helper.ts).

import { errorCodeOf } from '@instar/core'

/** Works on files as the root of the containers. */
export interface FileHelper {
  /** Runs the function with this name in the helper. The arguments can contain callbacks and signals, which last until the result. */
  call<T>(name: string, ...args: unknown[]): Promise<T>
  /** Runs a tool on an open folder, which the tool finds at `/dev/fd/3`. Returns its output, or undefined if it fails. */
  runSync(folder: number, words: readonly string[]): string | undefined
}

/** Undefined in the helper itself, for root, and while the process has met no container. */
export let fileHelper: FileHelper | undefined

/** Gives this process its helper. */
export function setFileHelper(helper: FileHelper): void {
  fileHelper = helper
}

/** Returns the helper if it may overcome this error. Otherwise throws the error. */
export function helperFor(error: unknown): FileHelper {
  if (fileHelper === undefined || !['EACCES', 'EPERM'].includes(errorCodeOf(error))) throw error
  return fileHelper
}

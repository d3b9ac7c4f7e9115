import { InstarError, type ErrorCode } from '@instar/core'

/** Error codes of the operating system for a full or failing disk, and for a machine with too many open files. */
const systemCodes: ReadonlySet<string> = new Set(['ENOSPC', 'EDQUOT', 'EROFS', 'EIO', 'EMFILE', 'ENFILE'])
const databaseCodes: ReadonlySet<string> = new Set(['LEVEL_IO_ERROR', 'LEVEL_CORRUPTION'])
const errorCodes: ReadonlySet<ErrorCode> = new Set(['DiskFull', 'ProcessNotStarted', 'StateDamaged'])

/** How many nested causes of an error are searched. */
const causesMax = 8

/**
 * Returns the disk or operating system error in an error's `cause` chain, or `undefined` if there is none. Such failures must not be blamed
 * on the version's code (§1).
 */
export function machineFaultIn(error: unknown): Error | undefined {
  let each = error
  for (let i = 0; i < causesMax && each instanceof Error; i++, each = each.cause) if (isMachineFault(each)) return each
  return undefined
}

function isMachineFault(error: Error & { readonly code?: unknown; readonly syscall?: unknown }): boolean {
  if (error instanceof InstarError) return errorCodes.has(error.code)
  if (typeof error.code !== 'string') return false
  // The author's code can throw errors with any code. Only errors of the operating system have a `syscall` field.
  return databaseCodes.has(error.code) || (systemCodes.has(error.code) && typeof error.syscall === 'string')
}

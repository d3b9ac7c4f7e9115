import { errorCodeOf, InstarError, messageOf, type ErrorCode } from '@instar/core'
import { Level } from 'level'
import {
  type BinaryLevelDatabase,
  type LockTimeout,
  openVerifiedDatabase,
  type TableVerifier
} from '@instar/disk/level'
import { byteKeyToBuffer, type ByteKey } from './write-layer.js'

/**
 * Opens the state database of a peer and verifies that no stored batch is missing.
 *
 * @param how.tables checks the database files for damage. Omit it if the files are new or already checked.
 * @param how.patience how long to wait for a process that is about to close the database
 * @throws InstarError DataDirectoryInUse, StateDamaged, DiskFull
 */
export async function openStateDatabase(
  directory: string,
  how: { readonly tables?: TableVerifier; readonly patience?: LockTimeout } = {}
): Promise<BinaryLevelDatabase> {
  try {
    return await openVerifiedDatabase({
      directory,
      damaged: createDamagedStateFileError,
      ...how,
      make: () => new Level<Buffer, Buffer>(directory, { keyEncoding: 'buffer', valueEncoding: 'buffer' })
    })
  } catch (error) {
    throw toStateDatabaseError(error, directory)
  }
}

/** Returns the error for a state file whose contents have changed since they were written. */
export function createDamagedStateFileError(path: string, what: string): InstarError {
  return new InstarError(
    'StateDamaged',
    `The state is damaged: ${path} has changed since it was written (${what}). Restore the state and the journal from the same moment, or start over with a new peer.`,
    { detail: { path } }
  )
}

/** Node-only methods of `level`. Its type declarations omit them because they do not exist in browsers. */
interface NodeLevelMethods {
  compactRange(start: Buffer, end: Buffer): Promise<void>
  approximateSize(start: Buffer, end: Buffer): Promise<number>
  /** Reads a LevelDB statistic. An in-memory database lacks this method. */
  getProperty?(name: string): string
}

/** A key that is greater than every stored key. */
const afterAllKeys = Buffer.from([0xff])

/** Moves all entries from LevelDB's log into its tables. LevelDB does this whenever it is asked to compact, even for an empty range. */
export async function flushLogToTables(db: BinaryLevelDatabase): Promise<void> {
  await (db as BinaryLevelDatabase & NodeLevelMethods).compactRange(afterAllKeys, afterAllKeys)
}

/**
 * Compaction counts as lagging once LevelDB has this many level-0 tables. LevelDB begins a merge at 4 such tables, delays each write by 1
 * ms at 8, and stops all writes at 12. The limit is close to 12 because each merge rewrites much of the older data, so a few large merges
 * build a state faster than many small ones.
 */
const newTablesMax = 10

/** Returns whether LevelDB merges its tables more slowly than new ones arrive. Background work should then write less. */
export function isCompactionLagging(db: BinaryLevelDatabase): boolean {
  return (
    Number((db as BinaryLevelDatabase & NodeLevelMethods).getProperty?.('leveldb.num-files-at-level0')) >= newTablesMax
  )
}

/** Estimates how many bytes a range of entries uses in LevelDB's tables. Entries that are only in the log are not counted. */
export async function estimateRangeBytesOnDisk(db: BinaryLevelDatabase, from: ByteKey, to: ByteKey): Promise<number> {
  return (db as BinaryLevelDatabase & NodeLevelMethods).approximateSize(byteKeyToBuffer(from), byteKeyToBuffer(to))
}

/**
 * Returns the error for an open database that can no longer be written. The message asks the user to restart the peer, because only a
 * restart reveals whether the data is damaged.
 */
export function toStateWriteError(error: unknown, directory: string): InstarError {
  const explained = toStateDatabaseError(error, directory)
  if (explained.code !== 'StateDamaged') return explained
  const what = `The state in ${directory} cannot be written any more (${messageOf(causeOf(error))}): start the peer again. If that does not help, restore the state from a copy.`
  return createErrorFactory(directory, error)('StateDamaged', what)
}

/**
 * Returns the error for a new state that could not be built. The message does not ask the user to restore anything, because the current
 * state is not affected.
 */
export function toStateBuildError(error: unknown, directory: string): InstarError {
  const explained = toStateDatabaseError(error, directory)
  if (explained.code !== 'StateDamaged') return explained
  const what = `A state could not be read or written in ${directory}: ${messageOf(error)}.`
  return createErrorFactory(directory, error)('StateDamaged', what)
}

/** Converts a database error to an `InstarError` whose message tells the user what to do. */
export function toStateDatabaseError(error: unknown, directory: string): InstarError {
  if (error instanceof InstarError) return error
  const cause = causeOf(error)
  const code = errorCodeOf(cause)
  const text = messageOf(cause)
  const fail = createErrorFactory(directory, error)
  if (code === 'LEVEL_LOCKED')
    return fail('DataDirectoryInUse', `The state in ${directory} is open in another process. Stop that process first.`)
  if (/no space left|ENOSPC|EDQUOT|quota exceeded/i.test(text) || code === 'ENOSPC')
    return fail(
      'DiskFull',
      `The disk that holds ${directory} is full. Free some space; the peer then continues by itself.`
    )
  if (/too many open files|EMFILE|ENFILE/i.test(text))
    return fail(
      'ProcessNotStarted',
      `The state in ${directory} cannot be read or written, because too many files are open on this machine. The peer retries.`
    )
  return fail(
    'StateDamaged',
    `The state in ${directory} cannot be read or written (${text}): restore it from a copy, or start over with a new peer.`
  )
}

function createErrorFactory(directory: string, cause: unknown): (code: ErrorCode, message: string) => InstarError {
  return (code, message) => new InstarError(code, message, { detail: { directory }, cause })
}

function causeOf(error: unknown): unknown {
  return error instanceof Error && error.cause instanceof Error ? error.cause : error
}

/** A state database and its directory. */
export interface DatabaseWithDirectory {
  readonly db: BinaryLevelDatabase
  readonly directory: string
}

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
export function findDiskOrSystemError(error: unknown): Error | undefined {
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

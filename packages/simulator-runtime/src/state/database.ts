import { errorCodeOf, InstarError, messageOf, type ErrorCode } from '@instar/formats'
import { Level } from 'level'
import { type LockTimeout, openVerifiedDatabase, SerialDatabase, type TableVerifier } from '@instar/disk/level'
import { byteKeyToBuffer, type ByteKey } from './write-layer.js'

export type { LevelOperation, LevelRange } from '@instar/disk/level'

/**
 * The database of a host. `ConvertingDatabase` has the same methods, and shows each entry in its newest form. `keys` and `clearChunk` never
 * convert, so use them only for whole key spaces.
 */
export type StateDatabase = Omit<SerialDatabase, 'isOpen'>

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
): Promise<SerialDatabase> {
  try {
    const level = await openVerifiedDatabase({
      directory,
      damaged: createDamagedStateFileError,
      ...how,
      make: () => new Level<Buffer, Buffer>(directory, { keyEncoding: 'buffer', valueEncoding: 'buffer' })
    })
    return new SerialDatabase(level)
  } catch (error) {
    throw toStateDatabaseError(error, directory)
  }
}

/**
 * Opens a copy that `shareDatabase` has made for a rehearsal. It checks no file, because the tables are links to files that the peer has
 * checked and repaired.
 * @throws InstarError StateDamaged, DiskFull
 */
export async function openStateCopy(directory: string): Promise<SerialDatabase> {
  const db = new Level<Buffer, Buffer>(directory, { keyEncoding: 'buffer', valueEncoding: 'buffer' })
  await db.open().catch((error: unknown) => Promise.reject(toStateDatabaseError(error, directory)))
  return new SerialDatabase(db)
}

/** Returns the error for a state file whose contents have changed since they were written. */
export function createDamagedStateFileError(path: string, what: string): InstarError {
  return new InstarError(
    'StateDamaged',
    `The state is damaged: ${path} has changed since it was written (${what}). Restore the state and the journal from the same moment, or start over with a new peer.`,
    { detail: { path } }
  )
}

/** A key that is greater than every stored key. */
const afterAllKeys = Buffer.from([0xff])

/** Moves all entries from LevelDB's log into its tables. LevelDB does this whenever it is asked to compact, even for an empty range. */
export async function flushLogToTables(db: StateDatabase): Promise<void> {
  await db.compactRange(afterAllKeys, afterAllKeys)
}

/** Frees the disk space of the overwritten and deleted entries in a range. Reads and writes continue meanwhile. */
export async function compactRange(db: StateDatabase, from: ByteKey, to: ByteKey): Promise<void> {
  await db.compactRange(byteKeyToBuffer(from), byteKeyToBuffer(to))
}

/**
 * Compaction counts as lagging once LevelDB has this many level-0 tables. LevelDB begins a merge at 4 such tables, delays each write by 1
 * ms at 8, and stops all writes at 12. The limit is close to 12 because each merge rewrites much of the older data, so a few large merges
 * build a state faster than many small ones.
 */
const newTablesMax = 10

/**
 * Whether background work writes too fast. `true` means that LevelDB merges its tables more slowly than new ones arrive. `queries` means
 * that running queries would soon fail, because they need too many overwritten values.
 */
export type DatabaseLag = boolean | 'queries'

/** Returns whether background work should write less, and why. */
export function findDatabaseLag(db: StateDatabase): DatabaseLag {
  if (db.isBackgroundAheadOfReaders) return 'queries'
  return Number(db.getProperty('leveldb.num-files-at-level0')) >= newTablesMax
}

/** Estimates how many bytes a range of entries uses in LevelDB's tables. Entries that are only in the log are not counted. */
export async function estimateRangeBytesOnDisk(db: StateDatabase, from: ByteKey, to: ByteKey): Promise<number> {
  return db.approximateSize(byteKeyToBuffer(from), byteKeyToBuffer(to))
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
  readonly db: StateDatabase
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

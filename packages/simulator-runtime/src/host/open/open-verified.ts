import { setTimeout as wait } from 'node:timers/promises'
import { InstarError } from '@instar/core'
import type { Level } from 'level'
import type { Database } from '../state/merged-entries.js'
import type { Damaged } from './level-log/current.js'
import { assureWritten, readUnwritten } from './level-log/unwritten.js'
import type { TableVerifier } from './level-table/table-verifier.js'

export interface OpenVerifiedInit<K, V> {
  readonly directory: string
  /** Creates the database object. It does not have to be open yet. */
  readonly make: () => Level<K, V>
  /** Returns the error for a damaged file. */
  readonly damaged: Damaged
  /** Checks the database files for damage. Omit it if the caller has already checked them. */
  readonly tables?: TableVerifier | undefined
  /** How long to wait for a process that is about to close the database. Default: not at all. */
  readonly patience?: Patience | undefined
}

export interface Patience {
  readonly ms: number
  readonly signal: AbortSignal
}

/** The initial and maximum delay between attempts to open a locked database. The delay doubles after each attempt. */
const lockedMs = { first: 1, most: 20 }

/**
 * Opens a LevelDB database only if everything that was written to it can be read. LevelDB itself would skip damaged data without an error.
 *
 * @throws the error that `damaged` creates, InstarError DataDirectoryInUse, and errors of `level`
 */
export async function openVerified<K, V>(init: OpenVerifiedInit<K, V>): Promise<Level<K, V>> {
  const { directory, damaged, tables, patience } = init
  // Check the tables before LevelDB opens them. LevelDB may compact them immediately, which would hide any damage.
  await tables?.look({ directory, damaged })
  const until = performance.now() + (patience?.ms ?? 0)
  for (let pauseMs = lockedMs.first; ; pauseMs = Math.min(2 * pauseMs, lockedMs.most)) {
    try {
      return await openNow(init)
    } catch (error) {
      if (!isInUse(error) || performance.now() >= until || patience?.signal.aborted === true) throw error
    }
    await wait(pauseMs)
  }
}

/** Reads LevelDB's log and then opens the database. Each attempt reads the log again, because another process may have written to it. */
async function openNow<K, V>({ directory, make, damaged }: OpenVerifiedInit<K, V>): Promise<Level<K, V>> {
  const unwritten = await readUnwritten(directory, damaged)
  const db = make()
  try {
    await db.open()
    await assureWritten(db as unknown as Database, directory, unwritten, damaged)
    return db
  } catch (error) {
    await db.close().catch(() => undefined)
    throw error
  }
}

function isInUse(error: unknown): boolean {
  if (error instanceof InstarError) return error.code === 'DataDirectoryInUse'
  const { code, cause } = error as { readonly code?: unknown; readonly cause?: { readonly code?: unknown } }
  return code === 'LEVEL_LOCKED' || cause?.code === 'LEVEL_LOCKED'
}

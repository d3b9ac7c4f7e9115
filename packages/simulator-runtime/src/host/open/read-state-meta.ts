import { closing, unlessMissing, type StateMeta } from '@instar/core'
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { openDatabase } from './database.js'
import { TableVerifier } from './level-table/table-verifier.js'
import { readMeta } from './meta.js'

/**
 * Reads the version of the state in a directory, which the peer must know before starting its first host (§10). Returns `undefined` if
 * there has never been a state. Also looks for damage in database files that were not checked before.
 *
 * @throws InstarError StateDamaged, DiskFull, or DataDirectoryInUse if a host has the state open
 */
export async function readStateMeta(directory: string, tables = new TableVerifier()): Promise<StateMeta | undefined> {
  // A database exists only if LevelDB's file CURRENT exists. Check that first, because opening a missing database would create one.
  if ((await stat(join(directory, 'CURRENT')).catch(unlessMissing)) === undefined) return undefined
  return closing(await openDatabase(directory, { tables }), async db => (await readMeta(db, directory))?.meta)
}

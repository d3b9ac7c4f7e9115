// Instar 0.6 and earlier kept snapshots open, so their databases can have misplaced keys. The repair writes the newest version of each such
// key again, which hides all older versions for good. A compaction is no repair: it can drop a deletion, and keep the deleted value.
//
// The scan precedes the opening of the database, because LevelDB may compact at once. For the same reason, the deletions are noted first,
// so that they survive a kill.

import { errorCodeOf, InstarError } from '@instar/formats'
import type { Level } from 'level'
import type { LoggedWriteBatch } from './log.js'
import { type DamageErrorFactory, type LevelManifest, type NamedLevelManifest, readLevelManifest } from './manifest.js'
import { findMisplacedKeys, type MisplacedKeys } from './misplaced-keys.js'
import { iterateWithoutSnapshot } from './native-snapshots.js'
import { isNotedAsRepaired, loadNotedDeletions, noteDeletions } from './repair-note.js'

export interface RepairPlan extends MisplacedKeys {
  /** The number of the newest operation that the plan knows. */
  readonly sequence: number
}

const asStored = { keyEncoding: 'buffer', valueEncoding: 'buffer' } as const

/**
 * Scans a closed database, unless it was repaired before.
 *
 * @param logged the writes in its logs. Read them after the manifest, so that a write in between changes the list of tables.
 * @throws the error that `damaged` creates, and InstarError DataDirectoryInUse if another process changes the database
 */
export async function planRepair(
  directory: string,
  manifest: NamedLevelManifest,
  logged: readonly LoggedWriteBatch[],
  damaged: DamageErrorFactory
): Promise<RepairPlan | undefined> {
  if (await isNotedAsRepaired(directory, manifest.name)) return undefined
  const found = await findMisplacedKeys(directory, manifest, damaged).catch(async (error: unknown) => {
    if (errorCodeOf(error) !== 'ENOENT') throw error
    await assertTablesUnchanged(directory, manifest, damaged)
    throw damaged(directory, 'a table is missing')
  })
  await assertTablesUnchanged(directory, manifest, damaged)
  const overwritten = new Set(logged.flatMap(each => each.operations.map(({ key }) => key.toString('latin1'))))
  const last = logged.at(-1)
  const sequence = Math.max(manifest.lastSequence, last === undefined ? 0 : last.sequence + last.operations.length - 1)
  const noted = new Set(await loadNotedDeletions(directory, sequence))
  const added = found.deleted.filter(key => !overwritten.has(key) && !noted.has(key))
  const deleted = [...noted, ...added]
  if (added.length > 0) await noteDeletions(directory, sequence, deleted)
  return { sequence, deleted, present: found.present.filter(key => !overwritten.has(key) && !noted.has(key)) }
}

/** Writes the planned keys again, without a sync. No other write may have happened since the plan was made. */
export async function applyRepair(db: Level<Buffer, Buffer>, { deleted, present }: RepairPlan): Promise<void> {
  // The deletions are one batch, because any write outdates their note.
  const deletions = deleted.map(key => ({ type: 'del' as const, key: Buffer.from(key, 'latin1') }))
  await db.batch(deletions, asStored)
  for (const each of present) {
    const key = Buffer.from(each, 'latin1')
    const range = { ...asStored, gte: key, lte: key }
    const entries = await iterateWithoutSnapshot(db, snapshot =>
      db.iterator<Buffer, Buffer>({ ...range, snapshot })
    ).all()
    for (const [, value] of entries) await db.put(key, value, asStored)
  }
}

async function assertTablesUnchanged(
  directory: string,
  before: LevelManifest,
  damaged: DamageErrorFactory
): Promise<void> {
  const now = await readLevelManifest(directory, damaged)
  if (now?.tables.size !== before.tables.size || [...now.tables.keys()].some(table => !before.tables.has(table)))
    throw createChangedDatabaseError(directory)
}

/** Returns the error for a database that another process changes while this one reads its files. */
export function createChangedDatabaseError(directory: string, cause?: unknown): InstarError {
  return new InstarError(
    'DataDirectoryInUse',
    `The state in ${directory} is being changed by another process. Stop that process first.`,
    { detail: { directory }, cause }
  )
}

import { InstarError, omitUndefined, type RestorableState, type StateMeta, useAndClose } from '@instar/formats'
import { symlinkSafeFs } from '@instar/disk'
import { TableVerifier } from '@instar/disk/level'
import { toCheckpointPath } from '../state/checkpoints.js'
import { listConversionKeySpaces, toLossyEntriesKeySpace } from '../state/key-spaces.js'
import { copyKeySpace } from './changes.js'
import { markResponsesAsRolledBack } from '../sessions/session-records.js'
import { writeBatchSynced } from '../state/store.js'
import { openStateDatabase, type DatabaseWithDirectory } from '../state/database.js'
import { pickStateVersionFields, retainOldState } from './retained-states.js'
import { putMetaRecord, readMetaRecord } from '../state/meta.js'
import { clearUniqueWritesMark, markStatesWithUniqueWrites } from '../state/set-aside.js'
import { deleteSubscriptionHistoryIds } from '../watch/history-ids.js'

/** The input of {@link restoreRetainedState}. */
export interface RestoreRetainedStateInit {
  /** The directory of the state database. No host may have it open. */
  readonly directory: string
  /** The generation number that identifies the retained state to restore. */
  readonly generation: number
  /** The name of the class at the version of the old state. */
  readonly className: string
  readonly nowMs: number
  /** Verifies the database files before the restore. An old state may not have been read for a long time, so damage could have gone unnoticed. */
  readonly tables?: TableVerifier
}

/**
 * Makes an old state current again, in one synced batch. The replaced state is retained, so that the operator can undo the restore. The
 * states of simulation objects are not restored. The caller must first record its intent in the journal (§11).
 *
 * @throws InstarError BadInput if there is no such state, StateDamaged, DataDirectoryInUse, DiskFull
 */
export async function restoreRetainedState({
  directory,
  generation,
  className,
  nowMs,
  tables = new TableVerifier()
}: RestoreRetainedStateInit): Promise<StateMeta> {
  return useAndClose(await openStateDatabase(directory, { tables }), async db => {
    const stored = await readMetaRecord(db, directory)
    const chosen = stored?.meta.kept?.find(each => each.generation === generation)
    if (stored === undefined || chosen === undefined)
      throw new InstarError(
        'BadInput',
        `The state in ${directory} does not contain this old state any more. List the kept states again.`
      )
    const { format, network, spaces, unique, kept = [], conversions = [] } = stored.meta
    const imported = chosen.checkpoint && (await importCheckpoint({ db, directory }, chosen))
    const all = [...conversions, ...(imported?.conversions ?? [])]
    const object = imported?.object ?? chosen.spaces.object
    const rest = kept.filter(each => each !== chosen)
    const meta: StateMeta = {
      format,
      network,
      ...pickStateVersionFields(chosen),
      generation: stored.meta.generation + 1,
      // Restore only the object's state. The simulation objects are left without states, so the peer serves no older versions afterwards.
      spaces: { object, past: {}, future: {} },
      kept: rest,
      ...omitUndefined({ unique, conversions: all.length === 0 ? undefined : all })
    }
    // Mark all stored responses as undone, so that retries get an error. The restored state may lack the effects of those calls.
    const layer = await markResponsesAsRolledBack(db, 0)
    const left = { ...stored.meta, spaces: { object: spaces.object, past: {}, future: {} } }
    const listWithConversions = (state: string): string[] => [
      state,
      ...all.flatMap(each => (each.state === state ? [each.space, toLossyEntriesKeySpace(each.space)] : []))
    ]
    const unmarked = listWithConversions(object).reduce(clearUniqueWritesMark, meta)
    const marked = markStatesWithUniqueWrites(unmarked, listWithConversions(spaces.object), left.current)
    putMetaRecord(layer, { className, meta: retainOldState(marked, left, nowMs) })
    await writeBatchSynced(db, deleteSubscriptionHistoryIds(layer))
    return meta
  })
}

/**
 * Copies the state of a checkpoint into the live database, together with its unfinished conversions. They get new key spaces, because the
 * live database may still use the old ones. The next host builds the indexes.
 * @throws InstarError StateDamaged, DiskFull
 */
async function importCheckpoint({ db, directory }: DatabaseWithDirectory, { generation, spaces }: RestorableState) {
  const path = toCheckpointPath(directory, generation)
  // This listing follows no symbolic link, which the service's code could have planted.
  if (!symlinkSafeFs.list(path).includes('CURRENT'))
    throw new InstarError('StateDamaged', `The kept state in ${path} is missing: restore another state, or a backup.`)
  const attempt = Math.floor(Math.random() * 0x1_0000_0000).toString(36)
  const rename = (space: string): string => `${generation}.${attempt}.${space.split('.').slice(-4).join('.')}`
  return useAndClose(await openStateDatabase(path, { tables: new TableVerifier() }), async source => {
    const listed = (await readMetaRecord(source, path))?.meta.conversions ?? []
    const [object, conversions] = [rename(spaces.object), listed.filter(each => each.state === spaces.object)]
    const target = { db, signal: new AbortController().signal }
    await copyKeySpace(target, spaces.object, object, source)
    for (const { space } of conversions) {
      const renamed = listConversionKeySpaces(rename(space))
      for (const [i, each] of listConversionKeySpaces(space).entries())
        await copyKeySpace(target, each, renamed[i] as string, source)
    }
    const moved = { state: object, oldIndexes: {}, sharedIndexes: {} }
    return { object, conversions: conversions.map(each => ({ ...each, ...moved, space: rename(each.space) })) }
  })
}

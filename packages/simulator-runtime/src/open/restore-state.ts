import { InstarError, omitUndefined, type StateMeta, useAndClose } from '@instar/core'
import { TableVerifier } from '@instar/disk/level'
import { markResponsesAsRolledBack } from '../sessions/session-records.js'
import { writeBatchSynced } from '../state/store.js'
import { openStateDatabase } from '../state/database.js'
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
    const { format, network, spaces, unique, kept = [] } = stored.meta
    const rest = kept.filter(each => each !== chosen)
    const meta: StateMeta = {
      format,
      network,
      ...pickStateVersionFields(chosen),
      generation: stored.meta.generation + 1,
      // Restore only the object's state. The simulation objects are left without states, so the peer serves no older versions afterwards.
      spaces: { object: chosen.spaces.object, past: {}, future: {} },
      kept: rest,
      ...omitUndefined({ unique })
    }
    // Mark all stored responses as undone, so that retries get an error. The restored state may lack the effects of those calls.
    const layer = await markResponsesAsRolledBack(db, 0)
    const left = { ...stored.meta, spaces: { object: spaces.object, past: {}, future: {} } }
    const marked = markStatesWithUniqueWrites(
      clearUniqueWritesMark(meta, chosen.spaces.object),
      [spaces.object],
      left.current
    )
    putMetaRecord(layer, { className, meta: retainOldState(marked, left, nowMs) })
    await writeBatchSynced(db, deleteSubscriptionHistoryIds(layer))
    return meta
  })
}

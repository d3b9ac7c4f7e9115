import { type HostPlan, omitUndefined, type StateMeta } from '@instar/formats'
import type { TableVerifier } from '@instar/disk/level'
import {
  createInitialMetaRecord,
  openStateDatabase,
  prepareMetaRecordForServing,
  readValidatedMetaRecord,
  toStateDatabaseError,
  writeMetaRecord,
  type HostDatabaseContext,
  type StateVersionChange,
  type StoredMetaRecord
} from '@instar/simulator-runtime/peer'
import { findAdoptedState } from '../files/adopted.js'
import { createSnapshotDirectory } from '../files/directories.js'

/** The directory of a state record, and the network to which the record must belong. */
export interface StateRecordLocation {
  readonly stateDirectory: string
  readonly network: string
  /** Checks the files of the database for damage. */
  readonly tables?: TableVerifier | undefined
}

interface StateRecordInit extends StateRecordLocation {
  readonly plan: HostPlan
  readonly signal: AbortSignal
  readonly onRecord?: (meta: StateMeta) => void
}

/** How long to wait for the lock on the record's database. If the peer was killed, its host process may still have the database open. */
const lockTimeoutMs = 10_000

/** Whether a plan has translators, which need a host process. */
export function hasTranslators({ past, future }: HostPlan): boolean {
  return past.length + future.length > 0
}

/**
 * The record that says which version of a program runs on which files. It is stored in a database, like the record of a class.
 *
 * Translators keep their states in the same database, so their host process can write to the database's folder. The host process must have
 * exited before the peer opens the record. Otherwise the host could attack the peer by planting a symbolic link in that folder.
 */
export class StateRecord {
  readonly init: HostDatabaseContext
  readonly #onRecord: StateRecordInit['onRecord']
  #stored: StoredMetaRecord

  private constructor(init: HostDatabaseContext, stored: StoredMetaRecord, onRecord: StateRecordInit['onRecord']) {
    this.init = init
    this.#stored = stored
    this.#onRecord = onRecord
    onRecord?.(stored.meta)
  }

  /**
   * Opens the record, and creates it if it does not exist yet. A new record is `first`, if that is given. Otherwise it describes the
   * adopted files, or an empty folder.
   *
   * @throws InstarError StateDamaged, WrongNetwork, DataDirectoryInUse, DiskFull
   */
  static async open(place: StateRecordInit, first?: StoredMetaRecord): Promise<StateRecord> {
    const { stateDirectory: directory, network, plan, tables, signal } = place
    const db = await openStateDatabase(directory, {
      patience: { ms: lockTimeoutMs, signal },
      ...omitUndefined({ tables })
    })
    const init = { db, directory, network, plan, signal, random: Math.random, nowMs: Date.now() }
    try {
      const stored =
        (await readValidatedMetaRecord(init)) ?? (await writeMetaRecord(init, first ?? (await createFirstRecord(init))))
      return new StateRecord(init, stored, place.onRecord)
    } catch (error) {
      await db.close()
      throw toStateDatabaseError(error, directory)
    }
  }

  /** The record as it is on the disk. */
  get stored(): StoredMetaRecord {
    return this.#stored
  }

  get meta(): StateMeta {
    return this.#stored.meta
  }

  /** Writes a version change to the record. If this fails, the disk may have either the old or the new record. */
  async write(change: StateVersionChange, traces?: StateMeta['traces']): Promise<void> {
    this.#noteWritten(await change.record(omitUndefined({ traces })))
  }

  /** Replaces the record. */
  async replace(meta: StateMeta): Promise<void> {
    this.#noteWritten(await writeMetaRecord(this.init, { ...this.#stored, meta }))
  }

  /**
   * Finalizes the record before the program serves calls. If the plan has translators, this method leaves their states alone, because their
   * host process adds and drops those states.
   */
  async settle(): Promise<StateMeta> {
    this.#noteWritten(
      await prepareMetaRecordForServing(
        this.init,
        hasTranslators(this.init.plan) ? undefined : { past: [], future: [] }
      )
    )
    return this.meta
  }

  close(): Promise<void> {
    return this.init.db.close()
  }

  #noteWritten(stored: StoredMetaRecord): void {
    this.#stored = stored
    this.#onRecord?.(stored.meta)
  }
}

async function createFirstRecord(init: HostDatabaseContext): Promise<StoredMetaRecord> {
  const adopted = findAdoptedState(init.directory, init.plan)
  const first = createInitialMetaRecord(init, adopted)
  if (adopted === undefined) await createSnapshotDirectory(init.directory, first.meta.spaces.object)
  return first
}

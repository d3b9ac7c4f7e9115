import { defined, type HostPlan, type StateMeta } from '@instar/core'
import type { Database, TableVerifier } from '@instar/disk/level'
import {
  firstRecord,
  openDatabase,
  readRecord,
  settleRecord,
  stateError,
  writeRecord,
  type RecordInit,
  type StateChange,
  type StoredMeta
} from '@instar/simulator-runtime/host'
import { findAdopted } from '../files/adopted.js'
import { makeDirectory } from '../files/directories.js'

/** The directory of a state record, and the network to which the record must belong. */
export interface RecordPlace {
  readonly stateDirectory: string
  readonly network: string
  /** Checks the files of the database for damage. */
  readonly tables?: TableVerifier | undefined
}

interface OpenInit extends RecordPlace {
  readonly plan: HostPlan
  readonly signal: AbortSignal
  readonly onRecord?: (meta: StateMeta) => void
}

/** How long to wait for the host process of a killed peer, which may still have the database open. */
const lockedMs = 10_000

/** Whether a plan has translators (simulation objects), which need a host process. */
export function hasTranslators({ past, future }: HostPlan): boolean {
  return past.length + future.length > 0
}

/**
 * The record that says which version of a program runs on which files. It is stored in a database, like the record of a class. Translators
 * keep their own states there, so their host process can write to that folder. That process must have exited before the peer opens the
 * record, or it could redirect the peer with a symbolic link.
 */
export class StateRecord {
  readonly init: RecordInit
  readonly #onRecord: OpenInit['onRecord']
  #stored: StoredMeta

  private constructor(init: RecordInit, stored: StoredMeta, onRecord: OpenInit['onRecord']) {
    this.init = init
    this.#stored = stored
    this.#onRecord = onRecord
    onRecord?.(stored.meta)
  }

  /**
   * Opens the record. If none exists yet, writes `first`, or else a record for the adopted files or for an empty folder.
   *
   * @throws InstarError StateDamaged, WrongNetwork, DataDirectoryInUse, DiskFull
   */
  static async open(place: OpenInit, first?: StoredMeta): Promise<StateRecord> {
    const { stateDirectory: directory, network, plan, tables, signal } = place
    const db: Database = await openDatabase(directory, { patience: { ms: lockedMs, signal }, ...defined({ tables }) })
    const init = { db, directory, network, plan, signal, random: Math.random, nowMs: Date.now() }
    try {
      const stored = (await readRecord(init)) ?? (await writeRecord(init, first ?? (await beginState(init))))
      return new StateRecord(init, stored, place.onRecord)
    } catch (error) {
      await db.close()
      throw stateError(error, directory)
    }
  }

  /** The record as it is on the disk. */
  get stored(): StoredMeta {
    return this.#stored
  }

  get meta(): StateMeta {
    return this.#stored.meta
  }

  /** Records a change. If this fails, the disk may have either the old or the new record. */
  async write(change: StateChange, traces?: StateMeta['traces']): Promise<void> {
    this.#written(await change.record(defined({ traces })))
  }

  /** Replaces the record. */
  async replace(meta: StateMeta): Promise<void> {
    this.#written(await writeRecord(this.init, { ...this.#stored, meta }))
  }

  /** Finalizes the record before the program serves calls. If the plan has translators, their host process adds and drops their states itself. */
  async settle(): Promise<StateMeta> {
    this.#written(await settleRecord(this.init, hasTranslators(this.init.plan) ? undefined : { past: [], future: [] }))
    return this.meta
  }

  close(): Promise<void> {
    return this.init.db.close()
  }

  #written(stored: StoredMeta): void {
    this.#stored = stored
    this.#onRecord?.(stored.meta)
  }
}

async function beginState(init: RecordInit): Promise<StoredMeta> {
  const adopted = findAdopted(init.directory, init.plan)
  const first = firstRecord(init, adopted)
  if (adopted === undefined) await makeDirectory(init.directory, first.meta.spaces.object)
  return first
}

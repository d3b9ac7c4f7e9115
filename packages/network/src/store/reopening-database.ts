import { readdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissingFile } from '@instar/formats'
import { writeFileSynced } from '@instar/disk'
import {
  type DamageErrorFactory,
  iterateWithoutSnapshot,
  openVerifiedDatabase,
  syncOlderLevelLogs,
  TableVerifier
} from '@instar/disk/level'
import { Level } from 'level'

/** The new value of a key. `undefined` deletes the key. */
export type KeyValueChange = readonly [key: string, value: Uint8Array | undefined]

type StringKeyedLevel = Level<string, Uint8Array>

interface KeyRange {
  readonly gt?: string
  readonly lt?: string
  readonly limit?: number
  readonly highWaterMarkBytes?: number
}

/**
 * A LevelDB database that continues after a disk error, such as a full disk.
 *
 * After a failed write, LevelDB either refuses all later writes, or accepts them and loses them at the next start (see
 * findings/leveldb-loses-writes-after-a-full-disk.sh). So this class writes one batch at a time, and reopens the database after a failure.
 */
export class AutoReopeningDatabase {
  readonly #damaged: DamageErrorFactory
  #db: StringKeyedLevel
  /** The changes queued behind the write in progress. They are written next, in order and as one batch. */
  #waiting: { readonly changes: (readonly KeyValueChange[])[]; sync: boolean } | undefined
  #written: Promise<void> = Promise.resolve()
  #hasFailed = false
  #isClosed = false

  private constructor(db: StringKeyedLevel, damaged: DamageErrorFactory) {
    this.#db = db
    this.#damaged = damaged
  }

  /**
   * Checks all files of the database, and then opens or creates it.
   *
   * @throws the error that `damaged` creates, InstarError DataDirectoryInUse, and errors of `level`
   */
  static async open(directory: string, damaged: DamageErrorFactory): Promise<AutoReopeningDatabase> {
    return new AutoReopeningDatabase(await openDatabase(directory, damaged, new TableVerifier()), damaged)
  }

  /** The read methods of the database. None of them holds a snapshot, with which LevelDB can bring old values back. */
  readonly reader = {
    getSync: (key: string): Uint8Array | undefined => this.#db.getSync(key),
    keys: (range: KeyRange) => iterateWithoutSnapshot(this.#db, snapshot => this.#db.keys({ ...range, snapshot })),
    iterator: (range: KeyRange) =>
      iterateWithoutSnapshot(this.#db, snapshot => this.#db.iterator({ ...range, snapshot }))
  }

  /** Whether the last write has failed. Its changes may still appear when the database is reopened. */
  get hasFailed(): boolean {
    return this.#hasFailed
  }

  /**
   * Applies the changes atomically, after all earlier ones.
   *
   * @param options.sync whether to wait until the changes are on disk
   * @throws errors of `level` and of the file system, and the error that `damaged` creates
   */
  write(changes: readonly KeyValueChange[], { sync }: { readonly sync: boolean }): Promise<void> {
    if (this.#isClosed) return Promise.reject(new Error('the database is closed'))
    if (this.#waiting === undefined) {
      const waiting = (this.#waiting = { changes: [] as (readonly KeyValueChange[])[], sync })
      const flush = (): Promise<void> => this.#flush(waiting.changes.flat(), waiting.sync)
      this.#written = this.#written.then(flush, flush)
    }
    this.#waiting.changes.push(changes)
    this.#waiting.sync ||= sync
    return this.#written
  }

  /** Reopens the database if the last write has failed. Call it before a read that decides what to write. Throws like {@link write}. */
  async recover(): Promise<void> {
    if (this.#hasFailed) await this.write([], { sync: false })
  }

  /** Waits for all earlier writes, and closes the database. Later writes are refused. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.#written.catch(() => undefined)
    await this.#db.close()
  }

  async #flush(changes: readonly KeyValueChange[], sync: boolean): Promise<void> {
    this.#waiting = undefined
    try {
      if (this.#hasFailed) await this.#reopen()
      const batch = this.#db.batch()
      for (const [key, value] of changes) {
        if (value === undefined) batch.del(key)
        else batch.put(key, value)
      }
      await batch.write({ sync })
      if (sync) await syncOlderLevelLogs(this.#db)
    } catch (thrown) {
      this.#hasFailed = true
      throw thrown
    }
  }

  async #reopen(): Promise<void> {
    // Close the database only if the disk has enough space to open it again. While it is closed, it holds no lock and cannot be read.
    await assertSpaceToOpen(this.#db.location)
    await this.#db.close()
    this.#db = await openDatabase(this.#db.location, this.#damaged)
    this.#hasFailed = false
  }
}

function openDatabase(
  directory: string,
  damaged: DamageErrorFactory,
  tables?: TableVerifier
): Promise<StringKeyedLevel> {
  const make = () => new Level<string, Uint8Array>(directory, { valueEncoding: 'view' })
  return openVerifiedDatabase({ directory, damaged, tables, make })
}

/** The space for the manifest and the other small files that LevelDB creates when it opens. */
const smallFilesBytes = 64 * 1024

/**
 * Throws if the disk lacks space for the table into which LevelDB copies its logs when it opens. The check writes a test file, because the
 * disk's reported free space ignores quotas.
 */
async function assertSpaceToOpen(directory: string): Promise<void> {
  let bytes = smallFilesBytes
  for (const name of await readdir(directory)) {
    if (name.endsWith('.log')) bytes += (await stat(join(directory, name)).catch(ignoreMissingFile))?.size ?? 0
  }
  const path = join(directory, 'room-test')
  try {
    await writeFileSynced(path, Buffer.alloc(bytes), 'w')
  } finally {
    await rm(path, { force: true })
  }
}

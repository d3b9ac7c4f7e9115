import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import { InstarError } from '@instar/core'
import { Level } from 'level'
import { openVerified, syncOlderLogs, TableVerifier } from '@instar/disk/level'
import type { Answer } from './problem.js'

/** What the peer knows about the request with one Idempotency-Key. */
export interface KeyRecord {
  /** A hash of the request. It reveals whether the key is reused for a different request. */
  readonly fingerprint: string
  /** The position of the key in the ring buffer of the caller's keys. */
  readonly slot: number
  /** The session in which the host ran the request. The host may know the outcome even if the peer does not. */
  readonly session?: string | undefined
  /** The stored response. `version` is the version that was running then, and `backs` counts this peer's earlier rollbacks. */
  readonly outcome?: { readonly answer: Answer; readonly version: number; readonly backs: number }
}

/** `running` is the running version. `backs` lists the versions that this peer has rolled back to, oldest first. */
interface History {
  readonly running: number
  readonly backs: readonly number[]
}

type Change = readonly [key: string, value: unknown]
type Database = Level<string, Uint8Array>

/**
 * Stores the newest Idempotency-Keys of each caller in a ring buffer, where a new key replaces the oldest one. The database has the entries
 * `history`, `<caller>!next`, `<caller>!slot!<n>` and `<caller>!key!<key>`.
 */
export class KeyStore {
  readonly #path: string
  readonly #keysMax: number
  readonly #running: () => number
  readonly #nextSlots = new Map<string, number>()
  #db: Database
  #history: History
  #savedHistory: History
  /** The changes queued behind the write in progress. They are written next, in order and as one batch. */
  #waiting: { readonly changes: Change[]; isSynced: boolean } | undefined
  #written: Promise<void> = Promise.resolve()
  #hasFailed = false
  #reopening: Promise<void> | undefined

  private constructor(path: string, db: Database, keysMax: number, running: () => number) {
    this.#running = running
    this.#path = path
    this.#db = db
    this.#keysMax = keysMax
    this.#history = (this.#read('history') as History | undefined) ?? { running: 0, backs: [] }
    this.#savedHistory = this.#history
  }

  /**
   * @param running - returns the version of the object, or 0 before it has started
   * @throws InstarError DataDirectoryDamaged
   */
  static async open(path: string, keysMax: number, running: () => number): Promise<KeyStore> {
    return new KeyStore(path, await openDatabase(path, new TableVerifier()), keysMax, running)
  }

  async get(caller: string, key: string): Promise<KeyRecord | undefined> {
    // After a failed write, LevelDB must be reopened before it is safe to use.
    if (this.#hasFailed) await (this.#reopening ??= this.#reopen().finally(() => (this.#reopening = undefined)))
    return this.#read(`${caller}!key!${key}`) as KeyRecord | undefined
  }

  /** Records that a request is about to run. Resolves when the record is on the disk. */
  async begin(caller: string, key: string, fingerprint: string, session: string | undefined): Promise<KeyRecord> {
    const slot = this.#nextSlots.get(caller) ?? (this.#read(`${caller}!next`) as number | undefined) ?? 0
    const next = (slot + 1) % this.#keysMax
    this.#nextSlots.set(caller, next)
    const oldest = this.#read(`${caller}!slot!${slot}`) as string | undefined
    const record = { fingerprint, slot, session }
    const changes: Change[] = oldest === undefined ? [] : [[`${caller}!key!${oldest}`, undefined]]
    changes.push([`${caller}!key!${key}`, record], [`${caller}!slot!${slot}`, key], [`${caller}!next`, next])
    await this.#write(changes, true)
    return record
  }

  /** Stores the response to a request. If the request definitely did not run, pass no response: this frees its key. */
  async end(caller: string, key: string, record: KeyRecord, answer: Answer | undefined): Promise<void> {
    const slot = `${caller}!slot!${record.slot}`
    if (this.#read(slot) !== key) return
    const { running: version, backs } = this.#historyNow()
    const ended = answer && { ...record, outcome: { answer, version, backs: backs.length } }
    const changes: Change[] = [[`${caller}!key!${key}`, ended]]
    await this.#write(answer === undefined ? [...changes, [slot, undefined]] : changes, false)
  }

  /** Records the running version if it has changed. Call it whenever the version may have changed. */
  async saveHistory(): Promise<void> {
    if (this.#historyNow() !== this.#savedHistory && !this.#hasFailed) await this.#write([], true)
  }

  /** Whether the version that gave this response was later rolled back. If so, the request's effects may be lost. */
  hasRolledBack({ version, backs }: NonNullable<KeyRecord['outcome']>): boolean {
    return this.#historyNow()
      .backs.slice(backs)
      .some(to => to < version)
  }

  async forget(caller: string): Promise<void> {
    await this.#db.clear({ gt: `${caller}!`, lt: `${caller}"` })
  }

  async close(): Promise<void> {
    await Promise.allSettled([this.#written, this.#reopening])
    await this.#db.close()
  }

  #historyNow(): History {
    const { running: before, backs } = this.#history
    const running = this.#running()
    if (running !== before && running !== 0)
      this.#history = { running, backs: running < before ? [...backs, running] : backs }
    return this.#history
  }

  async #reopen(): Promise<void> {
    await this.#db.close()
    this.#db = await openDatabase(this.#path, undefined)
    this.#hasFailed = false
  }

  #read(key: string): unknown {
    const bytes = this.#db.getSync(key)
    return bytes && decodeValue(bytes)
  }

  #write(changes: readonly Change[], isSynced: boolean): Promise<void> {
    if (this.#waiting === undefined) {
      const waiting = (this.#waiting = { changes: [] as Change[], isSynced })
      const flush = (): Promise<void> => this.#flush(waiting.changes, waiting.isSynced)
      this.#written = this.#written.then(flush, flush)
    }
    this.#waiting.changes.push(...changes)
    this.#waiting.isSynced ||= isSynced
    return this.#written
  }

  async #flush(changes: readonly Change[], sync: boolean): Promise<void> {
    this.#waiting = undefined
    if (this.#hasFailed) throw new Error('an earlier write has failed')
    try {
      this.#savedHistory = this.#history
      const batch = this.#db.batch().put('history', encodeValue(this.#history))
      for (const [key, value] of changes) {
        if (value === undefined) batch.del(key)
        else batch.put(key, encodeValue(value))
      }
      await batch.write({ sync })
      if (sync) await syncOlderLogs(this.#db)
    } catch (thrown) {
      this.#hasFailed = true
      throw thrown
    }
  }
}

function openDatabase(directory: string, tables: TableVerifier | undefined): Promise<Database> {
  return openVerified({
    directory,
    tables,
    make: () => new Level<string, Uint8Array>(directory, { valueEncoding: 'view' }),
    damaged: (path, what) =>
      new InstarError(
        'DataDirectoryDamaged',
        `${path} is damaged (${what}): restore the data directory from a backup, or delete ${directory} to forget all Idempotency-Keys.`
      )
  })
}

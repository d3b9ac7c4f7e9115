import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import { InstarError } from '@instar/formats'
import { AutoReopeningDatabase } from '@instar/network/store'
import type { BufferedResponse } from './problem.js'

/** The stored record of one Idempotency-Key: the request's hash and, once it is known, the response. */
export interface IdempotencyKeyRecord {
  /** A hash of the request. It reveals whether the key is reused for a different request. */
  readonly fingerprint: string
  /** A hash of the request headers to which the stored response belongs. It is missing if any retry may get the response, and in records of Instar 0.5.0. */
  readonly headersHash?: string | undefined
  /** The position of the key in the ring buffer of the caller's keys. */
  readonly slot: number
  /** The wall clock time of the first attempt. It is missing in records that Instar 0.4.0 has written. */
  readonly atMs?: number
  /** The session in which the host ran the request. The host stores results per session, so it may know the outcome even if the peer does not. */
  readonly session?: string | undefined
  /**
   * The stored response. `version` is the version that was running when the response was stored. `backs` is the number of rollbacks that
   * this peer had made by then.
   */
  readonly outcome?: { readonly answer: BufferedResponse; readonly version: number; readonly backs: number }
}

/** This peer's history of rollbacks. `running` is the running version. `backs` lists the versions that the peer has rolled back to, oldest first. */
interface RollbackRecord {
  readonly running: number
  readonly backs: readonly number[]
}

type Change = readonly [key: string, value: unknown]

/**
 * Stores the newest Idempotency-Keys of each caller in a ring buffer, where a new key replaces the oldest one. The database has the entries
 * `history`, `<caller>!next`, `<caller>!evicted`, `<caller>!slot!<n>` and `<caller>!key!<key>`.
 */
export class IdempotencyKeyStore {
  readonly #keysMax: number
  readonly #running: () => number
  readonly #nextSlots = new Map<string, number>()
  readonly #db: AutoReopeningDatabase
  #history: RollbackRecord
  #savedHistory: RollbackRecord

  private constructor(db: AutoReopeningDatabase, keysMax: number, running: () => number) {
    this.#running = running
    this.#db = db
    this.#keysMax = keysMax
    this.#history = (this.#read('history') as RollbackRecord | undefined) ?? { running: 0, backs: [] }
    this.#savedHistory = this.#history
  }

  /**
   * @param running - returns the version of the object, or 0 before it has started
   * @throws InstarError DataDirectoryDamaged
   */
  static async open(path: string, keysMax: number, running: () => number): Promise<IdempotencyKeyStore> {
    const damaged = (file: string, what: string) =>
      new InstarError(
        'DataDirectoryDamaged',
        `${file} is damaged (${what}): restore the data directory from a backup, or delete ${path} to discard all Idempotency-Keys.`
      )
    return new IdempotencyKeyStore(await AutoReopeningDatabase.open(path, damaged), keysMax, running)
  }

  async get(caller: string, key: string): Promise<IdempotencyKeyRecord | undefined> {
    await this.#db.recover()
    return this.#read(`${caller}!key!${key}`) as IdempotencyKeyRecord | undefined
  }

  /** Records that a request is about to run. Resolves when the record is on the disk. */
  async begin(
    caller: string,
    key: string,
    fingerprint: string,
    session: string | undefined
  ): Promise<IdempotencyKeyRecord> {
    const slot = this.#nextSlots.get(caller) ?? (this.#read(`${caller}!next`) as number | undefined) ?? 0
    const next = (slot + 1) % this.#keysMax
    this.#nextSlots.set(caller, next)
    const oldest = this.#read(`${caller}!slot!${slot}`) as string | undefined
    const record = { fingerprint, slot, session, atMs: Date.now() }
    const changes = oldest === undefined ? [] : this.#buildEvictionChanges(caller, oldest)
    changes.push([`${caller}!key!${key}`, record], [`${caller}!slot!${slot}`, key], [`${caller}!next`, next])
    await this.#write(changes, true)
    return record
  }

  /** Whether the store has evicted a key of this caller that was at most `ageMs` old. */
  hasEvictedWithin(caller: string, ageMs: number): boolean {
    return Date.now() - ageMs <= ((this.#read(`${caller}!evicted`) as number | undefined) ?? -Infinity)
  }

  /** Stores the response to a request. If the request definitely did not run, pass no response: this frees its key. */
  async end(
    caller: string,
    key: string,
    record: IdempotencyKeyRecord,
    answer: BufferedResponse | undefined
  ): Promise<void> {
    const slot = `${caller}!slot!${record.slot}`
    if (this.#read(slot) !== key) return
    const ended = answer && { ...record, outcome: this.toOutcome(answer) }
    const changes: Change[] = [[`${caller}!key!${key}`, ended]]
    await this.#write(answer === undefined ? [...changes, [slot, undefined]] : changes, false)
  }

  /** Attaches the running version and the number of rollbacks so far to a response, so that `hasRolledBack` can later detect a rollback. */
  toOutcome(answer: BufferedResponse): NonNullable<IdempotencyKeyRecord['outcome']> {
    const { running: version, backs } = this.#refreshHistory()
    return { answer, version, backs: backs.length }
  }

  /** Records the running version if it has changed. Call it whenever the version may have changed. */
  async saveHistory(): Promise<void> {
    if (this.#refreshHistory() !== this.#savedHistory && !this.#db.hasFailed) await this.#write([], true)
  }

  /** Treats all responses so far as rolled back, because the state may lose their effects unobserved. Later responses are not affected. */
  async distrustResponses(): Promise<void> {
    // No version has run since the last call, so no response is new.
    if (this.#history.running === 0) return
    // A rollback to version 0 undoes the responses of every version.
    this.#history = { running: 0, backs: [...this.#history.backs, 0] }
    await this.#write([], true)
  }

  /** Whether the version that gave this response was later rolled back. If so, the request's effects may be lost. */
  hasRolledBack({ version, backs }: NonNullable<IdempotencyKeyRecord['outcome']>): boolean {
    return this.#refreshHistory()
      .backs.slice(backs)
      .some(to => to < version)
  }

  /** Deletes all keys of a caller. */
  async deleteCallerKeys(caller: string): Promise<void> {
    await this.#db.recover()
    const keys = await this.#db.reader.keys({ gt: `${caller}!`, lt: `${caller}"` }).all()
    await this.#write(
      keys.map(key => [key, undefined]),
      false
    )
  }

  async close(): Promise<void> {
    await this.#db.close()
  }

  #buildEvictionChanges(caller: string, key: string): Change[] {
    const entry = `${caller}!key!${key}`
    return [
      [entry, undefined],
      [`${caller}!evicted`, (this.#read(entry) as IdempotencyKeyRecord | undefined)?.atMs]
    ]
  }

  #refreshHistory(): RollbackRecord {
    const { running: before, backs } = this.#history
    const running = this.#running()
    if (running !== before && running !== 0)
      this.#history = { running, backs: running < before ? [...backs, running] : backs }
    return this.#history
  }

  #read(key: string): unknown {
    const bytes = this.#db.reader.getSync(key)
    return bytes && decodeValue(bytes)
  }

  async #write(changes: readonly Change[], sync: boolean): Promise<void> {
    const history = this.#history
    const all: readonly Change[] = history === this.#savedHistory ? changes : [['history', history], ...changes]
    await this.#db.write(
      all.map(([key, value]) => [key, value === undefined ? undefined : encodeValue(value)]),
      { sync }
    )
    this.#savedHistory = history
  }
}

import { hash, randomBytes } from 'node:crypto'
import { CallError, InFlightMap } from '@instar/formats'
import type { StateDatabase } from '../state/database.js'
import type { HeaderBinding, HeadersDigest, HostCallRequest, HostRuntimeLimits } from '../host-types.js'
import type { ByteKey, WriteLayer } from '../state/write-layer.js'
import { createBusyError } from '../code/call-errors.js'
import {
  createAnswerTooOldError,
  encodeSessionRecord,
  extractStoredOutcome,
  forEachSessionRecord,
  type SessionRecordContent,
  SessionRecordGrouper,
  type SessionRequestOutcome,
  toSessionRecordContent
} from './session-records.js'

export type SessionLimits = Pick<
  HostRuntimeLimits,
  'sessionsMax' | 'outcomesMax' | 'sessionWindow' | 'keptAnswerBytesMax'
>

export interface IncomingSessionRequest extends Pick<
  HostCallRequest,
  'caller' | 'seq' | 'doneBelow' | 'isRepeat' | 'method'
> {
  readonly session: string
  readonly binding?: HeaderBinding | undefined
}

/**
 * The quota against which a session counts. The sessions of an admitted peer's outbox have a separate quota. Otherwise strangers could get
 * those sessions evicted, by calling methods that make the admitted peer open many other sessions.
 */
export type SessionQuotaKind = 'stranger' | 'admitted' | 'admittedOutbox'

/** How a request in a session proceeds: it gets a stored response, joins a run that is already in progress, or runs now. */
export type SessionBeginResult =
  | { readonly answer: SessionRequestOutcome }
  | { readonly join: Promise<Uint8Array> }
  | { readonly permit: SessionRequestPermit }

/**
 * The permission to run one request of a session. There are two ways to release it: call `keep` and then `committed` to store an outcome,
 * or call `drop` to store none.
 */
export interface SessionRequestPermit {
  readonly session: string
  readonly seq: number
  /** Records that the request has begun, so that no retry reruns it. A flow must call this before its first effect (§9). */
  begin(layer: WriteLayer): void
  /** Registers the request's pending response, so that a retry that arrives while the request runs can wait for it. */
  setPendingResponse(answer: Promise<Uint8Array>): void
  /**
   * Adds the request's outcome to `layer`, the batch that stores the command's effects.
   * @param nextBatch the writes of earlier commands that are waiting to be stored. If it is given, the outcome can share a database entry
   *   with their outcomes; see {@link SessionRecordGrouper.append}.
   */
  keep(outcome: SessionRequestOutcome, layer: WriteLayer, nextBatch?: WriteLayer): void
  committed(): void
  /** Releases the permit without storing an outcome. A retry can then run the request, but only if `begin` was never called. */
  drop(): void
}

interface Session {
  readonly name: string
  readonly owner: SessionOwner
  /** The caller that opened the session. After a restart, the caller is unknown until the session is used again. */
  caller: string | undefined
  lastUse: number
  doneBelow: number
  /** The sequence numbers of the requests that have a stored record. */
  readonly kept: Set<number>
  readonly records: SessionRecordGrouper
  readonly running: InFlightMap<number, Promise<Uint8Array> | undefined>
  /** The sequence numbers of records that are no longer needed. The session's next request deletes these records. */
  stale: number[]
}

/** The number of idle sessions, and the number of records stored for them. */
interface IdleSessionCounts {
  sessions: number
  outcomes: number
}

interface SessionOwner extends IdleSessionCounts {
  /** The totals of idle sessions and their records for this caller's {@link SessionQuotaKind}. All callers of that kind share this object. */
  readonly pool: IdleSessionCounts
  /** The number of the caller's sessions, including those with running requests. */
  names: number
}

/**
 * Ensures that each request of a session runs only once (§12). A request's outcome is stored in the same batch as its effects, and a retry
 * gets the stored outcome. Errors are stored too, so that a delayed duplicate of a refused request cannot run.
 *
 * The database holds only request records, not a list of sessions. After a restart, a session exists if it has a record.
 *
 * Deleting a session is safe, because requests of unknown sessions never run and names are never reused. All of a session's records are
 * deleted in one batch.
 *
 * If there are too many sessions, the caller with the most sessions loses its least recently used session. Sessions with running requests
 * are never deleted. Each {@link SessionQuotaKind} has a pool of its own, so that strangers cannot evict the sessions of admitted callers or outboxes.
 */
export class SessionTable {
  readonly #db: StateDatabase
  readonly #limits: SessionLimits
  readonly #version: number
  readonly #sessions = new Map<string, Session>()
  readonly #owners = new Map<string, SessionOwner>()
  /**
   * The idle sessions and their records, counted for each kind of quota. The key is the quota's two-digit code, which is also part of each
   * session's name.
   */
  readonly #pools = new Map<string, IdleSessionCounts>()
  #uses = 0
  /** Keys of the records of deleted sessions. The next batch deletes these records. */
  #evictedKeys: ByteKey[] = []

  private constructor(db: StateDatabase, limits: SessionLimits, version: number) {
    this.#db = db
    this.#limits = limits
    this.#version = version
  }

  static async load(db: StateDatabase, limits: SessionLimits, version: number): Promise<SessionTable> {
    const sessions = new SessionTable(db, limits, version)
    await forEachSessionRecord(db, (name, seq, { doneBelow, use }, key) => {
      const session = sessions.#sessions.get(name) ?? sessions.#add(name)
      session.kept.add(seq)
      session.records.register(seq, key)
      session.doneBelow = Math.max(session.doneBelow, doneBelow)
      session.lastUse = Math.max(session.lastUse, use)
      sessions.#uses = Math.max(sessions.#uses, use)
    })
    for (const session of sessions.#sessions.values()) {
      markStale(session)
      sessions.#updateIdleCounts(session, 1)
    }
    for (const pool of sessions.#pools.values()) sessions.#evictOverLimit(pool)
    return sessions
  }

  get size(): number {
    return this.#sessions.size
  }

  /** Opens a session for the caller and returns the session's name. The name becomes valid once the batch is written. */
  open(caller: string, quota: SessionQuotaKind, layer: WriteLayer): string {
    const session = this.#add(`${hashCaller(caller)}${quotaMarks[quota]}${randomBytes(7).toString('hex')}`)
    session.caller = caller
    session.lastUse = ++this.#uses
    this.#write(session, openingSeq, '', ['opened'], layer)
    session.stale.push(openingSeq)
    this.#updateIdleCounts(session, 1)
    this.#evictOverLimit(session.owner.pool)
    return session.name
  }

  /**
   * Starts a request of a session. A retry gets the stored outcome or joins the running request, and a new request gets a permit to run.
   * @throws CallError if the request is not allowed to run: its session is unknown, its numbers are invalid, or too many requests are open
   */
  begin(request: IncomingSessionRequest): SessionBeginResult {
    const { seq, method, binding } = request
    const doneBelow = Math.max(request.doneBelow, 1)
    const session = this.#requireSession(request)
    if (!Number.isSafeInteger(seq) || !Number.isSafeInteger(doneBelow) || seq < doneBelow) {
      const message = 'the numbers of a session start at 1, and doneBelow must not exceed seq'
      throw new CallError('InvalidInput', { message })
    }
    session.lastUse = ++this.#uses
    if (seq < session.doneBelow) throw createAnswerTooOldError('the caller has already acknowledged this answer')
    const join = session.running.get(seq)
    if (join !== undefined) {
      if (binding === undefined) return { join }
      // The first run has not read all its headers yet, so they cannot be compared.
      throw new CallError('Busy', { message: 'the first attempt is still running', executed: 'unknown' })
    }
    if (session.kept.has(seq)) {
      return { answer: extractStoredOutcome(session.records.read(this.#db, seq), method, binding) }
    }
    if (seq >= Math.max(doneBelow, session.doneBelow) + this.#limits.sessionWindow) {
      throw createBusyError(`at most ${this.#limits.sessionWindow} requests of a session may be open`)
    }
    if (session.running.size === 0) this.#updateIdleCounts(session, -1)
    if (doneBelow > session.doneBelow) {
      session.doneBelow = doneBelow
      markStale(session)
    }
    session.running.set(seq, undefined)
    return { permit: this.#createPermit(session, seq, method, binding) }
  }

  /** Returns the session. @throws CallError if it does not exist or belongs to another caller */
  #requireSession({ caller, session: name, isRepeat = false }: IncomingSessionRequest): Session {
    const session = this.#sessions.get(name)
    if (session?.caller === caller) return session
    if (session !== undefined && name.startsWith(hashCaller(caller))) {
      session.caller = caller
      return session
    }
    const message = isRepeat
      ? 'this peer does not know the session of a repeated request: whether the request ran before is unknown'
      : 'this peer does not know the session of the request, which was not executed'
    throw new CallError('SessionLost', { message, executed: isRepeat ? 'unknown' : 'no' })
  }

  #add(name: string): Session {
    const tag = name.slice(0, ownerDigits)
    const mark = tag.slice(tagDigits)
    const pool = this.#pools.get(mark) ?? { sessions: 0, outcomes: 0 }
    this.#pools.set(mark, pool)
    const owner = this.#owners.get(tag) ?? { pool, names: 0, sessions: 0, outcomes: 0 }
    owner.names++
    this.#owners.set(tag, owner)
    const session: Session = {
      name,
      owner,
      caller: undefined,
      lastUse: 0,
      doneBelow: 1,
      kept: new Set(),
      records: new SessionRecordGrouper(name),
      running: new InFlightMap(),
      stale: []
    }
    this.#sessions.set(name, session)
    return session
  }

  #createPermit(
    session: Session,
    seq: number,
    method: string,
    binding: HeaderBinding | undefined
  ): SessionRequestPermit {
    let hasBegun = false
    return {
      session: session.name,
      seq,
      setPendingResponse: answer => session.running.set(seq, answer),
      begin: layer => {
        hasBegun = true
        session.kept.add(seq)
        this.#write(session, seq, method, ['begun'], layer)
      },
      keep: (outcome, layer, nextBatch) => {
        const content = toSessionRecordContent(outcome, this.#limits.keptAnswerBytesMax)
        // If `begin` has already written a record for this request, the outcome must overwrite that record. So do not pass `nextBatch`,
        // which would let the outcome join other records in a shared database entry.
        this.#write(session, seq, method, content, layer, hasBegun ? undefined : nextBatch, binding?.digest())
      },
      committed: () => {
        if (seq >= session.doneBelow) session.kept.add(seq)
        else session.stale.push(seq)
        this.#finishRequest(session, seq)
      },
      drop: () => this.#finishRequest(session, seq)
    }
  }

  #write(
    session: Session,
    seq: number,
    method: string,
    content: SessionRecordContent,
    layer: WriteLayer,
    nextBatch?: WriteLayer,
    readHeaders?: HeadersDigest
  ): void {
    for (const old of session.stale) session.records.delete(old, layer)
    session.stale = []
    for (const key of this.#evictedKeys) layer.entries.set(key, null)
    this.#evictedKeys = []
    const { doneBelow, lastUse: use } = session
    const record = encodeSessionRecord({ doneBelow, use, version: this.#version, method, content, readHeaders })
    if (nextBatch === undefined) layer.entries.set(session.records.keyOf(seq), record)
    else session.records.append(seq, record, layer, nextBatch)
  }

  #finishRequest(session: Session, seq: number): void {
    if (!session.running.delete(seq) || session.running.size > 0) return
    session.records.releaseBuffer()
    this.#updateIdleCounts(session, 1)
    this.#evictOverLimit(session.owner.pool)
  }

  /**
   * Updates the counts of idle sessions and of their records, both for the caller that owns the session and for the pool of all callers
   * with the same kind of quota.
   * @param sign 1 when the session becomes idle, -1 when it becomes active
   */
  #updateIdleCounts({ owner, kept }: Session, sign: 1 | -1): void {
    for (const each of [owner, owner.pool]) {
      each.sessions += sign
      each.outcomes += sign * kept.size
    }
  }

  #evictOverLimit(pool: IdleSessionCounts): void {
    const { sessionsMax, outcomesMax } = this.#limits
    while (pool.sessions > sessionsMax) this.#evictFromLargestOwner(pool, 'sessions')
    while (pool.outcomes > outcomesMax) this.#evictFromLargestOwner(pool, 'outcomes')
  }

  #evictFromLargestOwner(pool: IdleSessionCounts, what: keyof IdleSessionCounts): void {
    let found: Session | undefined
    for (const each of this.#sessions.values()) {
      if (each.running.size > 0 || each.owner.pool !== pool) continue
      const more = found === undefined ? 1 : each.owner[what] - found.owner[what] || found.lastUse - each.lastUse
      if (more > 0) found = each
    }
    if (found === undefined) return
    const { name, owner, kept, stale } = found
    this.#updateIdleCounts(found, -1)
    this.#sessions.delete(name)
    if (--owner.names === 0) this.#owners.delete(name.slice(0, ownerDigits))
    for (const seq of [...kept, ...stale]) this.#evictedKeys.push(found.records.keyOf(seq))
  }
}

/**
 * The sequence number of the placeholder record that marks a session as open. The placeholder is deleted once the session has another
 * record.
 */
const openingSeq = 0
const tagDigits = 16
/** The two-digit code of each kind of quota. In a session's name, this code follows the hash of the caller. */
const quotaMarks: Readonly<Record<SessionQuotaKind, string>> = { stranger: '00', admitted: '01', admittedOutbox: '02' }
const ownerDigits = tagDigits + quotaMarks.admitted.length

/** Returns a hash of the caller, used as the first half of a session's name. The hash identifies the session's owner after a restart. */
function hashCaller(caller: string): string {
  return hash('sha256', caller).slice(0, tagDigits)
}

/** Marks a request's record for deletion if the caller has received the response to that request. */
function markStale({ kept, stale, doneBelow }: Session): void {
  for (const seq of kept) {
    if (seq >= doneBelow) continue
    kept.delete(seq)
    stale.push(seq)
  }
}

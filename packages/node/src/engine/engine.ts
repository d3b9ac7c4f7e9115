import {
  buildCompactedJournal,
  buildRoutingTable,
  type CoreEvent,
  createPeerState,
  type Effect,
  isJournalEntry,
  type JournalEntry,
  type PeerState,
  type RoutingTable,
  step
} from '@instar/core'
import { describePhase, InstarError, type Json, messageOf, type PeerConfig } from '@instar/formats'
import type { Logger } from 'pino'
import type { Journal } from '../storage/journal.js'
import type { FaultInjector } from './faults.js'

export interface EngineInit {
  readonly config: PeerConfig
  readonly journal: Pick<Journal, 'append' | 'compact' | 'bytes'>
  /**
   * Starts an effect and returns immediately. The result reaches the core later through `input`. The engine handles the effects `persist`
   * and `wake` itself.
   */
  readonly perform: (effect: Effect) => void
  readonly onEntries?: (entries: readonly JournalEntry[]) => void
  /**
   * Runs after each input to the core. Announcements that cause no action are batched: the callback runs once for all of them, in the next
   * turn of the event loop.
   */
  readonly onChange: () => void
  readonly wallMs: () => number
  /** Returns the monotonic time in milliseconds. */
  readonly monoMs: () => number
  readonly log: Logger
  readonly faults?: FaultInjector
  readonly journalRetryMs?: number
}

/** The journal is compacted only if it is larger than this. */
const journalBytesMax = 1024 * 1024
const journalRetryMsDefault = 2000
/** A process that shows no sign of life for this long has been suspended, and could serve no call. */
const suspendedMsMin = 3000

/**
 * Connects the core to the outside world (§11). The core is the pure function `step`, which makes all of the peer's decisions. The engine
 * feeds input events (`CoreEvent`) to the core, writes the decisions to the journal, and then carries them out.
 */
export class Engine {
  readonly #init: EngineInit
  #state: PeerState
  #routes: RoutingTable | undefined
  #problem: string | undefined
  #stopped = false
  #journalFailure = createFailureSignal()
  #wakeTimer: NodeJS.Timeout | undefined
  #change: NodeJS.Immediate | undefined
  #queueTail: Promise<void> = Promise.resolve()
  #beatMonoMs: number | undefined

  /**
   * Creates the engine. Its method `input` throws InvariantViolation if an event contradicts the core's state. The process must restart
   * after that error.
   */
  constructor(init: EngineInit) {
    this.#init = init
    this.#state = createPeerState(init.config)
  }

  /**
   * Passes an input event to the core. Writes the resulting journal entries to disk, and then starts the other effects in order. Data from
   * another peer never makes this method throw.
   */
  input(fact: CoreEvent): void {
    // After a suspension, any timer or socket may run first. The core must hear of the suspension before it sees the later time.
    if (this.#beatMonoMs !== undefined) this.beat()
    for (const each of this.#init.faults?.filter(fact) ?? [fact]) this.#handle(each)
  }

  /**
   * Records a heartbeat. A long gap since the previous one is reported to the core as a suspension. After the first call, call it every
   * second. The monotonic clock does not reveal a suspension: it keeps running on macOS, in a paused container, and after SIGSTOP.
   */
  beat(): void {
    const monoMs = this.#init.monoMs()
    const ms = monoMs - (this.#beatMonoMs ?? monoMs)
    this.#beatMonoMs = monoMs
    if (ms >= suspendedMsMin) this.#handle({ fact: 'suspended', ms })
  }

  /** The core's current state. Do not modify or cache it: the next call of `input` invalidates it. */
  get state(): Readonly<PeerState> {
    return this.#state
  }

  routes(): RoutingTable {
    this.#routes ??= buildRoutingTable(this.#state)
    return this.#routes
  }

  /** Returns why the journal cannot be written, or undefined if writes succeed. No new action starts while writes fail. */
  problem(): string | undefined {
    return this.#problem
  }

  /** Resolves when all earlier decisions are on disk and their actions have started. */
  settled(): Promise<void> {
    return this.#queueTail
  }

  /**
   * Like {@link settled}, but rejects if the journal cannot be written, so that the caller does not hang on a full disk.
   *
   * @throws InstarError DiskFull, DataDirectoryDamaged
   */
  waitUntilPersisted(): Promise<void> {
    return Promise.race([this.#queueTail, this.#journalFailure.promise])
  }

  /** Compacts a long journal to the fewest entries that produce the same state. */
  compact(): void {
    if (this.#stopped || this.#init.journal.bytes <= journalBytesMax || this.#state.lineage === undefined) return
    const entries = buildCompactedJournal(this.#state, { wallMs: this.#init.wallMs(), monoMs: this.#init.monoMs() })
    // The compaction runs after the journal writes that are already queued. Entries written after it may repeat data that the compacted
    // journal already contains, which is harmless.
    this.#queueTail = this.#queueTail.then(() =>
      this.#init.journal
        .compact(entries.map(toJournalRecord))
        .catch((thrown: unknown) => this.#init.log.warn({ err: thrown }, 'the journal could not be compacted'))
    )
  }

  /** Ignores all further input. Resolves when all earlier decisions are on disk. */
  async stop(): Promise<void> {
    this.#stopped = true
    clearTimeout(this.#wakeTimer)
    clearImmediate(this.#change)
    await this.#queueTail
  }

  #handle(fact: CoreEvent): void {
    if (this.#stopped) return
    const { idleUntilMonoMs } = this.#state
    const result = step(this.#state, { now: { wallMs: this.#init.wallMs(), monoMs: this.#init.monoMs() }, ...fact })
    this.#state = result.state
    this.#routes = undefined
    // Fast path: most announcements cause only a `wake` effect, which sets the core's timer. Skip that effect if the timer's due time is unchanged.
    const isSameWake = this.#state.idleUntilMonoMs === idleUntilMonoMs
    if (fact.fact === 'announcement' && isSameWake && result.effects.every(({ effect }) => effect === 'wake'))
      return this.#reportChangeSoon()
    if (!result.isSettled)
      this.#init.log.warn('the versions changed too often for one step; the peer continues shortly')
    const entries = result.effects.flatMap(effect => (effect.effect === 'persist' ? effect.entries : []))
    const others = result.effects.filter(effect => effect.effect !== 'persist')
    clearTimeout(this.#wakeTimer)
    // Actions start in the order in which the core requested them. If an input produces both journal entries and actions, the actions wait
    // until the entries are on disk (§11).
    this.#queueTail = this.#queueTail.then(async () => {
      if (entries.length > 0) await this.#persist(entries)
      for (const effect of others) this.#start(effect)
    })
    this.#init.onChange()
    this.#init.faults?.afterStep(version => this.#state.versions.get(version)?.phase)
  }

  #reportChangeSoon(): void {
    this.#change ??= setImmediate(() => {
      this.#change = undefined
      this.#init.onChange()
    })
  }

  #start(effect: Effect): void {
    if (this.#stopped) return
    if (effect.effect === 'wake') {
      clearTimeout(this.#wakeTimer)
      this.#wakeTimer = setTimeout(() => this.input({ fact: 'tick' }), Math.min(effect.afterMs, 2 ** 31 - 1))
      return
    }
    this.#init.faults?.before(effect)
    this.#init.perform(effect)
    this.#init.faults?.after(effect)
  }

  /**
   * Retries until the entries are written, and blocks all later actions meanwhile. On a full disk, the peer therefore acts on no new
   * decisions, but the service keeps running.
   */
  async #persist(entries: readonly JournalEntry[]): Promise<void> {
    this.#init.faults?.before({ effect: 'persist', entries })
    for (;;) {
      try {
        await this.#init.journal.append(entries.map(toJournalRecord))
        this.#problem = undefined
        break
      } catch (thrown) {
        if (this.#stopped) return
        this.#problem = `the journal cannot be written, so this peer starts no upgrade step: ${messageOf(thrown)}`
        this.#init.log.error({ err: thrown }, this.#problem)
        const { reject } = this.#journalFailure
        this.#journalFailure = createFailureSignal()
        reject(createNotStoredError(thrown))
        this.#init.onChange()
        await new Promise(resolve => setTimeout(resolve, this.#init.journalRetryMs ?? journalRetryMsDefault).unref())
      }
    }
    for (const entry of entries) logEntry(this.#init.log, entry)
    this.#init.onEntries?.(entries)
    this.#init.faults?.after({ effect: 'persist', entries })
  }
}

/**
 * Creates a promise that rejects when a write to the journal fails. Often no caller waits for it, so its rejection is marked as handled.
 */
function createFailureSignal(): PromiseWithResolvers<never> {
  const failure = Promise.withResolvers<never>()
  failure.promise.catch(() => undefined)
  return failure
}

function createNotStoredError(thrown: unknown): InstarError {
  const code = thrown instanceof InstarError ? thrown.code : 'DataDirectoryDamaged'
  return new InstarError(
    code,
    `The peer has accepted the request, but a restart would lose it, because the journal cannot be written. ${messageOf(thrown)}`,
    { cause: thrown }
  )
}

/** Writes a journal entry to the log. Logs often go to other machines, so the hints of findings are left out (R23). */
export function logEntry(log: Logger, entry: JournalEntry): void {
  if ((entry.type === 'phase' || entry.type === 'update') && entry.cause !== undefined)
    log.warn({ entry }, `version ${entry.version} is ${describePhase(entry.phase)}: ${entry.cause}`)
  else if (entry.type === 'rehearsed' && entry.count?.findings !== undefined) {
    const findings = entry.count.findings.map(({ hint: _, ...rest }) => rest)
    log.info({ entry: { ...entry, count: { ...entry.count, findings } } }, 'journal')
  } else log.info({ entry }, 'journal')
}

/** Converts an entry to the format of the journal file. */
export function toJournalRecord(entry: JournalEntry): { type: string; body: Json } {
  const { type, ...body } = entry
  return { type, body: body as unknown as Json }
}

/** Converts records of the journal file to entries. Skips record types from later Instar releases, and reports them to `onUnknown`. */
export function toJournalEntries(
  records: readonly { type: string; body: Json }[],
  onUnknown: (type: string) => void
): readonly JournalEntry[] {
  return records.flatMap(({ type, body }) => {
    const entry: unknown = { type, ...(body as object) }
    if (isJournalEntry(entry)) return [entry]
    onUnknown(type)
    return []
  })
}

import type { HostLog, HostRuntimeLimits } from '../host-types.js'
import { WriteLayer } from '../state/write-layer.js'
import { iterateEntryChunks, iterateStoredEntries } from '../state/merged-entries.js'
import type { StateStore } from '../state/store.js'
import {
  deadLetterKeyRange,
  decodeDeadLetter,
  putDeadLetter,
  replaceDeadLetterCall,
  toDeadLetterKeys,
  wasCallDeclinedOrRemoved,
  type DeadLetter,
  type StoredDeadLetter
} from './dead-letter.js'
import type { QueuedCallListOptions, QueuedCallSelection } from './queued-call.js'
import { createOutboxStoppedError } from './pending-removals.js'
import { decodeOutboxCall, type OutboxCallConverter, type StoredOutboxCall } from './outbox-call.js'

/** Selects dead letters by their ids, by their receiver, or all of them. */
export type DeadLetterSelection = QueuedCallSelection | { readonly all: true }

/** An operator's request to send dead letters again. */
export interface DeadLetterRetryRequest {
  readonly target: DeadLetterSelection
  /** If true, also resends calls that may already have run. Such a call can then run twice. */
  readonly evenIfRun?: boolean | undefined
}

/** The result of a retry. Each selected dead letter is in one of the lists. */
export interface DeadLetterRetryResult {
  readonly retried: readonly DeadLetter[]
  readonly skipped: ReadonlyArray<{
    readonly id: string
    readonly why: 'deliberate' | 'mayHaveRun' | 'noRoom' | 'unreadable'
  }>
}

/** Counts the dead letters. The counts survive a restart. */
export interface DeadLetterStats {
  /** The number of dead letters whose delivery has failed. They need the operator's attention. */
  readonly undelivered: number
  /** The number of calls that are dead letters on purpose: the receiver has declined them, or the operator has removed them from the outbox. */
  readonly deliberate: number
  /** The number of undelivered calls that were lost, because the dead-letter queue was full. */
  readonly discarded: number
}

/** The operator's operations on the dead-letter queue. `retry` and `drop` throw InstarError Stopped if the host cannot store the change. */
export interface DeadLetterControl {
  readonly stats: DeadLetterStats
  /** Returns the dead letters in the order in which they were queued. Calls that were declined or removed on purpose come last. */
  list(query: QueuedCallListOptions): readonly DeadLetter[]
  /**
   * Moves dead letters to the end of the outbox, in their original order. A call that was declined or removed on purpose moves only if the
   * request gives its id.
   */
  retry(request: DeadLetterRetryRequest): Promise<DeadLetterRetryResult>
  /** Deletes dead letters permanently, and returns them. Dropping all of them also resets the counter `discarded`. */
  drop(target: DeadLetterSelection): Promise<readonly DeadLetter[]>
}

interface DeadLetterQueueInit {
  readonly store: StateStore
  readonly limits: HostRuntimeLimits
  readonly log: HostLog
  /**
   * Adds a call to the outbox as part of the batch `layer`. Returns a function to call once the batch is stored, or `undefined` if the
   * outbox is too full.
   */
  readonly requeue: (send: StoredOutboxCall, id: string, layer: WriteLayer) => (() => void) | undefined
}

const discardedKey = 'l!discarded'

/**
 * Stores the calls that the outbox no longer tries to deliver (§9). A call moves between the outbox and this queue atomically.
 *
 * When the queue is full, it makes space by evicting calls that their receivers have declined, oldest first. If no declined calls are left,
 * the queue discards new dead letters and only counts them. So a flood of new dead letters cannot displace an earlier undelivered call. A
 * full queue never blocks commands, because one unreachable receiver could then stop the service.
 */
export class DeadLetterQueue implements DeadLetterControl {
  readonly #init: DeadLetterQueueInit
  readonly #declined = new Set<StoredDeadLetter>()
  readonly #others = new Set<StoredDeadLetter>()
  #bytes = 0
  #discarded = 0

  constructor(init: DeadLetterQueueInit) {
    this.#init = init
  }

  /** Loads the metadata of all stored dead letters. Returns the highest outbox position that any of their calls had, or 0. */
  async load(): Promise<number> {
    const { store, log } = this.#init
    const found: StoredDeadLetter[] = []
    for await (const part of iterateEntryChunks(iterateStoredEntries(store.db, deadLetterKeyRange)))
      for (const [key, value] of part) {
        const stored = decodeDeadLetter(value)
        if (stored === undefined) log.warn({ key }, 'a dead letter cannot be read, and stays stored')
        else found.push(stored)
      }
    for (const stored of found.sort(byOrder)) this.#track(stored)
    this.#discarded = Number(store.read(discardedKey)?.toString() ?? 0)
    return found.at(-1)?.order ?? 0
  }

  get stats(): DeadLetterStats {
    const undelivered = [...this.#others].filter(({ letter }) => !wasCallDeclinedOrRemoved(letter)).length
    return { undelivered, deliberate: this.#size - undelivered, discarded: this.#discarded }
  }

  /** Adds a dead letter to the batch that removes its call from the outbox. */
  add(stored: StoredDeadLetter, call: Buffer, layer: WriteLayer): void {
    const { letter } = stored
    for (const oldest of this.#declined) {
      if (this.#hasCapacityFor(stored)) break
      this.#delete(oldest, layer)
    }
    if (this.#hasCapacityFor(stored)) {
      this.#track(stored)
      putDeadLetter(layer, stored, call)
      return
    }
    const { peer, method } = letter
    this.#init.log.warn({ peer, method }, 'a call was discarded, because the dead-letter queue is full')
    if (letter.cause !== 'declined') layer.entries.set(discardedKey, Buffer.from(String(++this.#discarded)))
  }

  list({ countMax, peer }: QueuedCallListOptions): readonly DeadLetter[] {
    return this.#select(peer === undefined ? { all: true } : { peer })
      .map(({ letter }) => letter)
      .sort((a, b) => Number(wasCallDeclinedOrRemoved(a)) - Number(wasCallDeclinedOrRemoved(b)))
      .slice(0, countMax)
  }

  async retry(request: DeadLetterRetryRequest): Promise<DeadLetterRetryResult> {
    const layer = new WriteLayer()
    const retried: DeadLetter[] = []
    const skipped: Array<DeadLetterRetryResult['skipped'][number]> = []
    const starts: Array<() => void> = []
    for (const stored of this.#select(request.target)) {
      const result = this.#maybeRequeue(stored.letter, request, layer)
      if (typeof result === 'string') {
        skipped.push({ id: stored.letter.id, why: result })
        continue
      }
      this.#delete(stored, layer)
      retried.push(stored.letter)
      starts.push(result)
    }
    await this.#commit(layer, retried, 'the operator has retried dead letters')
    for (const start of starts) start()
    return { retried, skipped }
  }

  async drop(target: DeadLetterSelection): Promise<readonly DeadLetter[]> {
    const layer = new WriteLayer()
    const chosen = this.#select(target)
    for (const stored of chosen) this.#delete(stored, layer)
    if ('all' in target) {
      this.#discarded = 0
      layer.entries.set(discardedKey, null)
    }
    const dropped = chosen.map(({ letter }) => letter)
    await this.#commit(layer, dropped, 'the operator has dropped dead letters')
    return dropped
  }

  get isEmpty(): boolean {
    return this.#size === 0
  }

  /** Replaces the calls of the dead letters, one at a time. @throws InstarError Stopped */
  async convertCalls(convert: OutboxCallConverter): Promise<void> {
    for (const stored of this.#select({ all: true })) {
      const send = this.#readCall(stored.letter)
      const converted = send && (await convert(send))
      // An operator may have retried or dropped it meanwhile.
      if (converted === undefined || !this.#setOf(stored).has(stored)) continue
      const layer = new WriteLayer()
      this.#delete(stored, layer)
      this.#track(replaceDeadLetterCall(layer, stored, converted))
      if (!(await this.#init.store.tryCommit(layer))) throw createOutboxStoppedError()
    }
  }

  #readCall({ id }: DeadLetter): StoredOutboxCall | undefined {
    const record = this.#init.store.read(toDeadLetterKeys(id).call)
    return record && decodeOutboxCall(record)
  }

  /** Queues a dead letter again if that is allowed. Returns the callback from `requeue`, or the reason why the dead letter is skipped. */
  #maybeRequeue(letter: DeadLetter, { target, evenIfRun = false }: DeadLetterRetryRequest, layer: WriteLayer) {
    const { id, mayHaveRun } = letter
    // Retry a removed or declined call only if the request names its id, because a bulk retry could do harm. The operator may already have
    // done a removed call's work by hand. A call that the receiver declined long ago could unexpectedly succeed today.
    if (wasCallDeclinedOrRemoved(letter) && !('ids' in target)) return 'deliberate'
    const send = this.#readCall(letter)
    if (send === undefined) return 'unreadable'
    if (mayHaveRun && !evenIfRun) return 'mayHaveRun'
    return this.#init.requeue({ ...send, mayHaveRun }, id, layer) ?? 'noRoom'
  }

  /**
   * Stores the batch and syncs it to the disk. After dropping a dead letter, the operator may do that call's work by hand, so a power loss
   * must not bring the dead letter back.
   */
  async #commit(layer: WriteLayer, { length: count }: readonly DeadLetter[], message: string): Promise<void> {
    if (!(await this.#init.store.tryCommitDurably(layer))) throw createOutboxStoppedError()
    this.#init.log.info({ count }, message)
  }

  #select(target: DeadLetterSelection): StoredDeadLetter[] {
    const ids = new Set('ids' in target ? target.ids : [])
    return [...this.#others, ...this.#declined]
      .filter(({ letter }) => 'all' in target || ('peer' in target ? letter.peer === target.peer : ids.has(letter.id)))
      .sort(byOrder)
  }

  get #size(): number {
    return this.#declined.size + this.#others.size
  }

  #hasCapacityFor({ letter, bytes }: StoredDeadLetter): boolean {
    const { deadLettersMax, declinedLettersMax, deadLetterBytesMax } = this.#init.limits
    if (letter.cause === 'declined' && this.#declined.size >= declinedLettersMax) return false
    return this.#size < deadLettersMax && this.#bytes + bytes <= deadLetterBytesMax
  }

  #track(stored: StoredDeadLetter): void {
    this.#setOf(stored).add(stored)
    this.#bytes += stored.bytes
  }

  #delete(stored: StoredDeadLetter, layer: WriteLayer): void {
    this.#setOf(stored).delete(stored)
    this.#bytes -= stored.bytes
    for (const key of Object.values(toDeadLetterKeys(stored.letter.id))) layer.entries.set(key, null)
  }

  #setOf({ letter }: StoredDeadLetter): Set<StoredDeadLetter> {
    return letter.cause === 'declined' ? this.#declined : this.#others
  }
}

function byOrder(a: StoredDeadLetter, b: StoredDeadLetter): number {
  return a.order - b.order
}

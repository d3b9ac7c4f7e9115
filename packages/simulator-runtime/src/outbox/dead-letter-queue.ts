import type { HostLog, HostRuntimeLimits } from '../host-types.js'
import { Layer } from '../state/layer.js'
import { partsOf, storedEntries } from '../state/merged-entries.js'
import type { Store } from '../state/store.js'
import {
  decodeLetter,
  isDeliberate,
  letterKeys,
  letterSpace,
  putLetter,
  type DeadLetter,
  type StoredLetter
} from './dead-letter.js'
import type { QueuedCallQuery, QueuedCallSelection } from './queued-call.js'
import { outboxStopped } from './removals.js'
import { decodeSend, type StoredSend } from './send.js'

/** Selects dead letters by their ids, by their receiver, or all of them. */
export type DeadLetterSelection = QueuedCallSelection | { readonly all: true }

/** An operator's request to send dead letters again. */
export interface DeadLetterRetry {
  readonly target: DeadLetterSelection
  /** Also sends the calls that may have run. They can then run twice. */
  readonly evenIfRun?: boolean | undefined
}

/** The result of a retry. Each selected dead letter is in one of the lists. */
export interface RetriedLetters {
  readonly retried: readonly DeadLetter[]
  readonly skipped: ReadonlyArray<{
    readonly id: string
    readonly why: 'deliberate' | 'mayHaveRun' | 'noRoom' | 'unreadable'
  }>
}

/** Counts the dead letters. The counts survive a restart. */
export interface DeadLetterStats {
  /** The number of dead letters that need an operator. */
  readonly undelivered: number
  /** The number of dead letters that their receivers have declined, or that the operator has removed from the outbox. */
  readonly deliberate: number
  /** The number of undelivered calls that are lost, because the queue was full. */
  readonly discarded: number
}

/** What an operator can do with the dead letters. A change throws InstarError Stopped if the host cannot store it. */
export interface DeadLetterControl {
  readonly stats: DeadLetterStats
  /** Returns the dead letters in the order of their commands, but the deliberate ones last. */
  list(query: QueuedCallQuery): readonly DeadLetter[]
  /** Moves dead letters to the end of the outbox, in the order of their commands. A deliberate one moves only if its id is given. */
  retry(request: DeadLetterRetry): Promise<RetriedLetters>
  /** Deletes dead letters for good, and returns them. Dropping all of them also resets the count `discarded`. */
  drop(target: DeadLetterSelection): Promise<readonly DeadLetter[]>
}

interface DeadLetterQueueInit {
  readonly store: Store
  readonly limits: HostRuntimeLimits
  readonly log: HostLog
  /** Adds a call to the outbox in this batch. Returns the function to call once the batch is stored, or undefined if there is no room. */
  readonly requeue: (send: StoredSend, id: string, layer: Layer) => (() => void) | undefined
}

const discardedKey = 'l!discarded'

/**
 * Keeps the calls that the outbox has given up (§9). A call moves between the outbox and this queue in one batch.
 *
 * A full queue first evicts its oldest declined letters. It then discards new letters and counts them, so a flood cannot displace an
 * earlier undelivered call. It never makes commands wait, because one dead receiver would then stop the service.
 */
export class DeadLetterQueue implements DeadLetterControl {
  readonly #init: DeadLetterQueueInit
  readonly #declined = new Set<StoredLetter>()
  readonly #others = new Set<StoredLetter>()
  #bytes = 0
  #discarded = 0

  constructor(init: DeadLetterQueueInit) {
    this.#init = init
  }

  /** Reads the stored descriptions. Returns the highest position that one of their calls had in the outbox, or 0. */
  async load(): Promise<number> {
    const { store, log } = this.#init
    const found: StoredLetter[] = []
    for await (const part of partsOf(storedEntries(store.db, letterSpace)))
      for (const [key, value] of part) {
        const stored = decodeLetter(value)
        if (stored === undefined) log.warn({ key }, 'a dead letter cannot be read, and stays stored')
        else found.push(stored)
      }
    for (const stored of found.sort(byOrder)) this.#remember(stored)
    this.#discarded = Number(store.read(discardedKey)?.toString() ?? 0)
    return found.at(-1)?.order ?? 0
  }

  get stats(): DeadLetterStats {
    const undelivered = [...this.#others].filter(({ letter }) => !isDeliberate(letter)).length
    return { undelivered, deliberate: this.#size - undelivered, discarded: this.#discarded }
  }

  /** Adds a dead letter to the batch that removes its call from the outbox. */
  add(stored: StoredLetter, call: Buffer, layer: Layer): void {
    const { letter } = stored
    for (const oldest of this.#declined) {
      if (this.#hasRoom(stored)) break
      this.#delete(oldest, layer)
    }
    if (this.#hasRoom(stored)) {
      this.#remember(stored)
      putLetter(layer, stored, call)
      return
    }
    const { peer, method } = letter
    this.#init.log.warn({ peer, method }, 'a call was discarded, because the dead-letter queue is full')
    if (letter.cause !== 'declined') layer.entries.set(discardedKey, Buffer.from(String(++this.#discarded)))
  }

  list({ countMax, peer }: QueuedCallQuery): readonly DeadLetter[] {
    return this.#select(peer === undefined ? { all: true } : { peer })
      .map(({ letter }) => letter)
      .sort((a, b) => Number(isDeliberate(a)) - Number(isDeliberate(b)))
      .slice(0, countMax)
  }

  async retry(request: DeadLetterRetry): Promise<RetriedLetters> {
    const layer = new Layer()
    const retried: DeadLetter[] = []
    const skipped: Array<RetriedLetters['skipped'][number]> = []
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
    const layer = new Layer()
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

  /** Returns the result of `requeue`, or why the letter stays. */
  #maybeRequeue(letter: DeadLetter, { target, evenIfRun = false }: DeadLetterRetry, layer: Layer) {
    const { id, mayHaveRun } = letter
    // The operator may have made up for a removed call by hand, and a call that was declined long ago may succeed today.
    if (isDeliberate(letter) && !('ids' in target)) return 'deliberate'
    const record = this.#init.store.read(letterKeys(id).call)
    const send = record && decodeSend(record)
    if (send === undefined) return 'unreadable'
    if (mayHaveRun && !evenIfRun) return 'mayHaveRun'
    return this.#init.requeue({ ...send, mayHaveRun }, id, layer) ?? 'noRoom'
  }

  /** Syncs the batch. The operator may make up for a call by hand, so a power loss must not bring its letter back. */
  async #commit(layer: Layer, { length: count }: readonly DeadLetter[], message: string): Promise<void> {
    if (!(await this.#init.store.tryCommitDurably(layer))) throw outboxStopped()
    this.#init.log.info({ count }, message)
  }

  #select(target: DeadLetterSelection): StoredLetter[] {
    const ids = new Set('ids' in target ? target.ids : [])
    return [...this.#others, ...this.#declined]
      .filter(({ letter }) => 'all' in target || ('peer' in target ? letter.peer === target.peer : ids.has(letter.id)))
      .sort(byOrder)
  }

  get #size(): number {
    return this.#declined.size + this.#others.size
  }

  #hasRoom({ letter, bytes }: StoredLetter): boolean {
    const { deadLettersMax, declinedLettersMax, deadLetterBytesMax } = this.#init.limits
    if (letter.cause === 'declined' && this.#declined.size >= declinedLettersMax) return false
    return this.#size < deadLettersMax && this.#bytes + bytes <= deadLetterBytesMax
  }

  #remember(stored: StoredLetter): void {
    this.#setOf(stored).add(stored)
    this.#bytes += stored.bytes
  }

  #delete(stored: StoredLetter, layer: Layer): void {
    this.#setOf(stored).delete(stored)
    this.#bytes -= stored.bytes
    for (const key of Object.values(letterKeys(stored.letter.id))) layer.entries.set(key, null)
  }

  #setOf({ letter }: StoredLetter): Set<StoredLetter> {
    return letter.cause === 'declined' ? this.#declined : this.#others
  }
}

function byOrder(a: StoredLetter, b: StoredLetter): number {
  return a.order - b.order
}

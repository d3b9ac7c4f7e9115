import { backoffMs, CallError, defined } from '@instar/core'
import type { Deadlines } from '../deadlines.js'
import { busy } from '../code/failures.js'
import type { Permit } from '../sessions/sessions.js'
import type { HostRuntimeInit, HostRuntimeLimits, OutboxStats, StalledCall } from '../host-types.js'
import { Layer, type ByteKey } from '../state/layer.js'
import { storedEntries, partsOf } from '../state/merged-entries.js'
import { DeadLetterQueue } from './dead-letter-queue.js'
import { toStoredLetter, toUnreadableLetter } from './dead-letter.js'
import { Delivery, type DeliveryInit, type Ending } from './delivery.js'
import { OwnCalls, type OwnCallsInit } from './own-calls.js'
import {
  idOf,
  toQueuedCall,
  type OutboxControl,
  type QueuedCall,
  type QueuedCallQuery,
  type QueuedCallSelection,
  createWaiting,
  type Waiting
} from './queued-call.js'
import { outboxStopped } from './removals.js'
import {
  decodeSend,
  encodeSend,
  orderOf,
  outboxSpace,
  sendKey,
  unnumbered,
  type Send,
  type StoredSend
} from './send.js'

export interface OutboxInit
  extends OwnCallsInit, Pick<HostRuntimeInit, 'outgoing' | 'now' | 'random' | 'log' | 'onCallEnded'> {
  readonly limits: HostRuntimeLimits
  readonly deadlines: Deadlines
}

/** The maximum number of receivers for which the outbox caches a session. A receiver with queued calls is never evicted. */
const receiversMax = 1000

/**
 * If more receivers than this have queued calls, the maximum retry delay grows in proportion. This limits the retry rate if a caller has
 * invented thousands of receivers.
 */
const promptReceiversMax = 100

/** Like {@link promptReceiversMax}, but for disallowed calls, which have a shorter retry delay. Each of their attempts costs two synced writes. */
const promptDisallowedMax = 10

/** `Outbox.stats` lists the stalled calls of at most this many receivers. */
const stalledShownMax = 5

/** Maps each final outcome of a call to the counter in `OutboxStats` that it increments. */
const counters = {
  delivered: 'delivered',
  error: 'refused',
  declined: 'refused',
  expired: 'givenUp',
  unknownOutcome: 'givenUp',
  unreadable: 'givenUp',
  removed: 'givenUp'
} as const

/** The peer's status warns the operator once this fraction of the outbox's capacity is used. */
const almostFullShare = 0.9

/**
 * Keeps the calls that commands have queued for other peers (§9). Each call is stored in the same batch as its command. A {@link Delivery}
 * for each receiver sends the calls, and retries each call until it gets a final response. An undelivered call becomes a dead letter.
 */
export class Outbox implements OutboxControl {
  readonly deadLetters: DeadLetterQueue
  readonly #init: OutboxInit
  readonly #receivers = new Map<string, Delivery>()
  readonly #stopping = new AbortController()
  readonly #deliveryInit: DeliveryInit
  readonly #ownCalls: OwnCalls
  #nextOrder = 1
  #waiting = 0
  #busyReceivers = 0
  #bytes = 0
  readonly #counts = { delivered: 0, refused: 0, givenUp: 0 }

  private constructor(init: OutboxInit) {
    this.#init = init
    this.#ownCalls = new OwnCalls(init)
    this.deadLetters = new DeadLetterQueue({ ...init, requeue: (...call) => this.#requeue(...call) })
    this.#deliveryInit = {
      ...init,
      startedAt: init.now(),
      signal: this.#stopping.signal,
      store: waiting => this.#store(waiting),
      remove: (waiting, ending) => this.#remove(waiting, ending),
      pause: (call, error, cut) => this.#pause(call, error, cut),
      isHalfFull: calls => this.#usedShare(calls) >= 0.5,
      isAlmostFull: calls => this.#usedShare(calls) >= almostFullShare,
      isUndone: version => version > init.meta().current && init.meta().futureBundles?.[version] === undefined,
      onBusy: change => (this.#busyReceivers += change)
    }
  }

  static async read(init: OutboxInit): Promise<Outbox> {
    const outbox = new Outbox(init)
    const lastLetterOrder = await outbox.deadLetters.load()
    const layer = new Layer()
    for await (const part of partsOf(storedEntries(init.store.db, outboxSpace, { reverse: false, limit: -1 })))
      for (const [key, value] of part) outbox.#found(key, value, layer)
    if (!(await init.store.tryCommit(layer))) outbox.stop()
    outbox.#nextOrder = Math.max(outbox.#nextOrder, (await outbox.#ownCalls.lastOrder()) + 1, lastLetterOrder + 1)
    return outbox
  }

  get stats(): OutboxStats {
    let [fullest, most] = ['', 0]
    let bannedBy: string | undefined
    for (const [peer, { size, first }] of this.#receivers) {
      if (size > most) [fullest, most] = [peer, size]
      if (first?.wasTried === true && first.lastError === 'MethodBanned') bannedBy ??= peer
    }
    const isAlmostFull = this.#usedShare(most) >= almostFullShare
    return {
      waiting: this.#waiting,
      ...this.#counts,
      ...(isAlmostFull && { fullest }),
      ...defined({ bannedBy, stalled: this.#stalledCalls() })
    }
  }

  list({ countMax, peer }: QueuedCallQuery): readonly QueuedCall[] {
    return [...this.#receivers.values()]
      .flatMap(({ calls }) => calls.filter(({ committed, send }) => committed && send.peer === (peer ?? send.peer)))
      .sort((a, b) => orderOf(a.key) - orderOf(b.key))
      .slice(0, countMax)
      .map(toQueuedCall)
  }

  async clear(selection: QueuedCallSelection): Promise<readonly QueuedCall[]> {
    const ids = new Set('ids' in selection ? selection.ids : [])
    const isChosen = (each: Waiting) => ('peer' in selection ? each.send.peer === selection.peer : ids.has(idOf(each)))
    const removals = [...this.#receivers.values()].map(async delivery => {
      const chosen = delivery.calls.filter(each => each.committed && isChosen(each))
      return chosen.length === 0 ? [] : delivery.clear(new Set(chosen))
    })
    const removed = await Promise.all(removals)
    // If a write has failed, the outbox has stopped and the call is still stored. So do not report the calls as removed.
    if (this.#stopping.signal.aborted) throw outboxStopped()
    return removed.flat().map(toQueuedCall)
  }

  /** Starts to send the calls that an earlier process has left. */
  start(): void {
    for (const delivery of this.#receivers.values()) delivery.pump()
  }

  /** Stops sending. Responses that arrive later are ignored. */
  stop(): void {
    this.#stopping.abort()
  }

  /**
   * Throws if the outbox has no capacity for another call.
   * @param staged the calls that the same command has already queued
   * @throws CallError Busy
   */
  assertRoom(peer: string, bytes: number, staged: { readonly calls: number; readonly toPeer: number }): void {
    const { outboxCallsMax, outboxCallsPerPeerMax, outboxBytesMax } = this.#init.limits
    const toPeer = (this.#receivers.get(peer)?.size ?? 0) + staged.toPeer
    if (toPeer >= outboxCallsPerPeerMax) throw busy(`${toPeer} calls to peer ${peer} wait in the outbox already`)
    if (this.#waiting + staged.calls >= outboxCallsMax || this.#bytes + bytes > outboxBytesMax) {
      throw busy(`the outbox is full: ${this.#waiting} calls to other peers wait in it`)
    }
  }

  /** Adds the calls that a command has queued to the command's batch. Once the batch is written, pass the result to `Outbox.committed`. */
  add(sends: readonly Send[], layer: Layer): readonly Waiting[] {
    return sends.map(send => {
      const waiting = this.#append(send, layer)
      waiting.countsForHealth = true
      this.#ownCalls.queued(waiting, layer)
      return waiting
    })
  }

  committed(added: readonly Waiting[]): void {
    for (const each of added) each.committed = true
    for (const each of added) this.#receivers.get(each.send.peer)?.pump()
  }

  /**
   * If a command came from this object's own outbox, records in the command's batch that the call has run. A rollback can then queue the
   * call again.
   * @returns the calls that the command may send. When a call runs again after a rollback, the calls that its first run has sent are left
   *   out.
   */
  noteRun({ session, seq }: Pick<Permit, 'session' | 'seq'>, queued: readonly Send[], layer: Layer): readonly Send[] {
    const own = this.#receivers.get(this.#init.peer ?? '')?.first
    return own?.send.session === session && own.send.seq === seq ? this.#ownCalls.ran(own, queued, layer) : queued
  }

  #append(send: Send, layer: Layer): Waiting {
    const stored = { ...send, ...unnumbered, at: this.#init.now() }
    const value = encodeSend(stored)
    const waiting = createWaiting(sendKey(this.#nextOrder++), stored, value.byteLength, false)
    layer.entries.set(waiting.key, value)
    this.#enqueue(waiting)
    return waiting
  }

  /** Queues a dead letter again. Retries may fill at most half of the outbox, so that new commands do not fail with `Busy`. */
  #requeue(send: StoredSend, id: string, layer: Layer): (() => void) | undefined {
    if (this.#deliveryInit.isHalfFull(this.#receivers.get(send.peer)?.size ?? 0)) return undefined
    const waiting = this.#append(send, layer)
    this.#ownCalls.retried(waiting, id, layer)
    return () => this.committed([waiting])
  }

  #stalledCalls(): StalledCall[] | undefined {
    const oldest = [...this.#receivers.values()]
      .flatMap(({ stalled, size }) => (stalled === undefined ? [] : { stalled, size }))
      .sort((a, b) => a.stalled.send.at - b.stalled.send.at)
      .slice(0, stalledShownMax)
    if (oldest.length === 0) return undefined
    return oldest.map(({ stalled, size }) => {
      const { send, lastError = '', reason = '' } = stalled
      const { peer, method, at: queuedMs } = send
      return { id: idOf(stalled), peer, method, queuedMs, lastError, reason, waiting: size }
    })
  }

  /** Returns how full the outbox is, from 0 to 1, for a receiver with this many queued calls. The limit that is nearest to being reached counts. */
  #usedShare(toPeer: number): number {
    const { outboxCallsMax, outboxCallsPerPeerMax, outboxBytesMax } = this.#init.limits
    return Math.max(toPeer / outboxCallsPerPeerMax, this.#waiting / outboxCallsMax, this.#bytes / outboxBytesMax)
  }

  #found(key: ByteKey, value: Buffer, layer: Layer): void {
    this.#nextOrder = orderOf(key) + 1
    const send = decodeSend(value)
    if (send === undefined) {
      this.#counts.givenUp++
      this.#init.log.warn({ key }, 'a call in the outbox cannot be read and is not sent')
      layer.entries.set(key, null)
      this.deadLetters.add(toUnreadableLetter(key, value.byteLength, this.#init.now()), value, layer)
      return
    }
    this.#enqueue(createWaiting(key, send, value.byteLength, true))
  }

  #enqueue(waiting: Waiting): void {
    const { peer } = waiting.send
    let delivery = this.#receivers.get(peer)
    if (delivery === undefined) {
      if (this.#receivers.size >= receiversMax) this.#forgetIdle()
      delivery = new Delivery(this.#deliveryInit)
      this.#receivers.set(peer, delivery)
    }
    delivery.add(waiting)
    this.#waiting++
    this.#bytes += waiting.bytes
  }

  /** Evicts the receivers that have no queued calls. The next call to such a receiver opens a new session. */
  #forgetIdle(): void {
    for (const [peer, { isIdle }] of this.#receivers) if (isIdle) this.#receivers.delete(peer)
  }

  /** Stores a queued call durably. If the write fails, the outbox stops, and the next host process sends the remaining calls. */
  async #store({ key, send }: Waiting): Promise<void> {
    const layer = new Layer()
    layer.entries.set(key, encodeSend(send))
    await this.#init.store.commitDurably(layer).catch(() => this.stop())
  }

  async #remove(waiting: Waiting, ending: Ending): Promise<void> {
    this.#waiting--
    this.#bytes -= waiting.bytes
    this.#counts[counters[ending]]++
    const layer = new Layer()
    layer.entries.set(waiting.key, null)
    if (ending !== 'delivered') {
      this.deadLetters.add(toStoredLetter(waiting, ending), encodeSend(waiting.send), layer)
      this.#ownCalls.givenUp(waiting, layer)
    }
    this.#ownCalls.removed(waiting, layer)
    // Sync an operator's removal to the disk. The operator may next do the call's work by hand, so a power loss must not restore the call.
    const { store } = this.#init
    if (!(await (ending === 'removed' ? store.tryCommitDurably(layer) : store.tryCommit(layer)))) this.stop()
  }

  async #pause(
    { attempts, wasDisallowed }: Pick<Waiting, 'attempts' | 'wasDisallowed'>,
    error: unknown,
    cut?: AbortSignal
  ): Promise<void> {
    const { outboxRetryMsMin, outboxRetryMsMax, outboxDisallowedRetryMsMax } = this.#init.limits
    const askedMs = error instanceof CallError ? (error.detail.retryAfterMs ?? 0) : 0
    const longestMs = Math.min(
      outboxRetryMsMax * Math.max(1, this.#busyReceivers / promptReceiversMax),
      wasDisallowed ? outboxDisallowedRetryMsMax * Math.max(1, this.#busyReceivers / promptDisallowedMax) : Infinity
    )
    const ownMs = backoffMs({ retryMinMs: outboxRetryMsMin, retryMaxMs: longestMs }, attempts)
    const waitMs = Math.min(Math.max(ownMs, askedMs), longestMs) * (0.75 + 0.25 * this.#init.random())
    await new Promise<void>(resolve => {
      const signals = cut === undefined ? [this.#stopping.signal] : [this.#stopping.signal, cut]
      const done = (): void => {
        deadline.cancel()
        for (const signal of signals) signal.removeEventListener('abort', done)
        resolve()
      }
      const deadline = this.#init.deadlines.add(waitMs, done)
      for (const signal of signals) signal.addEventListener('abort', done)
      if (signals.some(({ aborted }) => aborted)) done()
    })
  }
}

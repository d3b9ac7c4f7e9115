import { CallError, computeBackoffMs, omitUndefined } from '@instar/formats'
import type { DeadlineScheduler } from '../deadlines.js'
import { createBusyError } from '../code/call-errors.js'
import type { SessionRequestPermit } from '../sessions/sessions.js'
import type { HostRuntimeInit, HostRuntimeLimits, OutboxStats, StalledOutboxCall } from '../host-types.js'
import { WriteLayer, type ByteKey } from '../state/write-layer.js'
import { iterateEntryChunks, iterateStoredEntries } from '../state/merged-entries.js'
import { DeadLetterQueue } from './dead-letter-queue.js'
import { createDeadLetterForUnreadableCall, toStoredDeadLetter } from './dead-letter.js'
import { type DeliveryOutcome, PerReceiverSendQueue, type PerReceiverSendQueueInit } from './receiver-queue.js'
import { SelfCallUndoLog, type SelfCallUndoLogInit } from './self-call-undo-log.js'
import {
  computeQueuedCallId,
  createOutboxEntry,
  type OutboxControl,
  type OutboxEntry,
  type QueuedCall,
  type QueuedCallListOptions,
  type QueuedCallSelection,
  toQueuedCall
} from './queued-call.js'
import { createOutboxStoppedError } from './pending-removals.js'
import {
  decodeOutboxCall,
  encodeOutboxCall,
  mayReplaceQueuedCall,
  outboxKeyRange,
  toOutboxKey,
  toOutboxPosition,
  unassignedSessionFields,
  type OutboxCall,
  type OutboxCallConverter,
  type StoredOutboxCall
} from './outbox-call.js'

export interface OutboxInit
  extends SelfCallUndoLogInit, Pick<HostRuntimeInit, 'outgoing' | 'now' | 'random' | 'log' | 'onCallEnded'> {
  readonly limits: HostRuntimeLimits
  readonly deadlines: DeadlineScheduler
}

/** The maximum number of receivers for which the outbox caches a session. A receiver with queued calls is never evicted. */
const receiversMax = 1000

/**
 * If more receivers than this have queued calls, the maximum retry delay grows in proportion. This limits the retry rate if a malicious
 * caller makes the object queue calls to thousands of nonexistent peers.
 */
const backoffReceiversThreshold = 100

/**
 * Like {@link backoffReceiversThreshold}, but for calls that have failed with `Disallowed`: if more receivers than this have queued calls,
 * the maximum retry delay grows in proportion. This threshold is lower, because these calls are retried sooner, and each attempt costs two
 * synced writes.
 */
const disallowedReceiversThreshold = 10

/** `Outbox.stats` lists the stalled calls of at most this many receivers. */
const stalledShownMax = 5

/** Maps each final outcome of a call to the counter in `OutboxStats` that it increments. */
const counterByOutcome = {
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
 * Keeps the calls that commands have queued for other peers (§9). Each call is stored in the same batch as its command. A {@link PerReceiverSendQueue}
 * for each receiver sends the calls, and retries each call until it gets a final response. An undelivered call becomes a dead letter.
 */
export class Outbox implements OutboxControl {
  readonly deadLetters: DeadLetterQueue
  readonly #init: OutboxInit
  readonly #receivers = new Map<string, PerReceiverSendQueue>()
  readonly #stopping = new AbortController()
  readonly #deliveryInit: PerReceiverSendQueueInit
  readonly #ownCalls: SelfCallUndoLog
  #nextOrder = 1
  #waiting = 0
  #busyReceivers = 0
  #bytes = 0
  readonly #counts = { delivered: 0, refused: 0, givenUp: 0 }

  private constructor(init: OutboxInit) {
    this.#init = init
    this.#ownCalls = new SelfCallUndoLog(init)
    this.deadLetters = new DeadLetterQueue({ ...init, requeue: (...call) => this.#requeue(...call) })
    this.#deliveryInit = {
      ...init,
      startedAt: init.now(),
      signal: this.#stopping.signal,
      store: waiting => this.#store(waiting),
      remove: (waiting, outcome) => this.#remove(waiting, outcome),
      pause: (call, error, cut) => this.#waitBeforeRetry(call, error, cut),
      isHalfFull: calls => this.#usedShare(calls) >= 0.5,
      isAlmostFull: calls => this.#usedShare(calls) >= almostFullShare,
      isUndone: version => version > init.meta().current && init.meta().futureBundles?.[version] === undefined,
      onBusy: change => (this.#busyReceivers += change)
    }
  }

  static async load(init: OutboxInit): Promise<Outbox> {
    const outbox = new Outbox(init)
    const lastLetterOrder = await outbox.deadLetters.load()
    const layer = new WriteLayer()
    for await (const part of iterateEntryChunks(
      iterateStoredEntries(init.store.db, outboxKeyRange, { reverse: false, limit: -1 })
    ))
      for (const [key, value] of part) outbox.#loadStoredCall(key, value, layer)
    if (!(await init.store.tryCommit(layer))) outbox.stop()
    outbox.#nextOrder = Math.max(outbox.#nextOrder, (await outbox.#ownCalls.findLastOrder()) + 1, lastLetterOrder + 1)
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
      ...omitUndefined({ bannedBy, stalled: this.#stalledCalls() })
    }
  }

  list({ countMax, peer }: QueuedCallListOptions): readonly QueuedCall[] {
    return [...this.#receivers.values()]
      .flatMap(({ calls }) => calls.filter(({ committed, send }) => committed && send.peer === (peer ?? send.peer)))
      .sort((a, b) => toOutboxPosition(a.key) - toOutboxPosition(b.key))
      .slice(0, countMax)
      .map(toQueuedCall)
  }

  async clear(selection: QueuedCallSelection): Promise<readonly QueuedCall[]> {
    const ids = new Set('ids' in selection ? selection.ids : [])
    const isChosen = (each: OutboxEntry) =>
      'peer' in selection ? each.send.peer === selection.peer : ids.has(computeQueuedCallId(each))
    const removals = [...this.#receivers.values()].map(async delivery => {
      const chosen = delivery.calls.filter(each => each.committed && isChosen(each))
      return chosen.length === 0 ? [] : delivery.clear(new Set(chosen))
    })
    const removed = await Promise.all(removals)
    // If a write has failed, the outbox has stopped and the calls may still be stored. So do not report them as removed.
    if (this.#stopping.signal.aborted) throw createOutboxStoppedError()
    return removed.flat().map(toQueuedCall)
  }

  /** Whether a queued call has this contract, or a dead letter may have it. */
  hasContract(contractId: string | undefined): boolean {
    return !this.deadLetters.isEmpty || this.#listEntries().some(each => each.send.contractId === contractId)
  }

  /** Whether a queued call or a dead letter belongs to a later version. */
  hasVersionAfter(version: number): boolean {
    const calls = [...this.#listEntries().map(each => each.send), ...this.deadLetters.list({ countMax: Infinity })]
    return calls.some(each => each.version > version)
  }

  /** Replaces queued calls and dead letters with converted ones. They keep their places. @throws InstarError Stopped */
  async convertCalls(convert: OutboxCallConverter): Promise<void> {
    // A call can move between the two queues meanwhile.
    await this.deadLetters.convertCalls(convert)
    for (const entry of this.#listEntries()) {
      const converted = await convert(entry.send)
      // Keep the sequence number that the call has now.
      const send = converted && { ...converted, session: entry.send.session, seq: entry.send.seq }
      const isQueued = entry.committed && this.#init.store.read(entry.key) !== undefined
      if (send === undefined || !isQueued || !mayReplaceQueuedCall(entry.send, send)) continue
      entry.send = send
      const layer = new WriteLayer()
      layer.entries.set(entry.key, encodeOutboxCall(send))
      if (!(await this.#init.store.tryCommit(layer))) throw createOutboxStoppedError()
    }
    await this.deadLetters.convertCalls(convert)
  }

  #listEntries(): OutboxEntry[] {
    return [...this.#receivers.values()].flatMap(each => each.calls)
  }

  /** Starts to send the calls that an earlier host process has left in the outbox. */
  start(): void {
    for (const delivery of this.#receivers.values()) delivery.startSending()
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
  assertCapacity(peer: string, bytes: number, staged: { readonly calls: number; readonly toPeer: number }): void {
    const { outboxCallsMax, outboxCallsPerPeerMax, outboxBytesMax } = this.#init.limits
    const toPeer = (this.#receivers.get(peer)?.size ?? 0) + staged.toPeer
    if (toPeer >= outboxCallsPerPeerMax)
      throw createBusyError(`${toPeer} calls to peer ${peer} wait in the outbox already`)
    if (this.#waiting + staged.calls >= outboxCallsMax || this.#bytes + bytes > outboxBytesMax) {
      throw createBusyError(`the outbox is full: ${this.#waiting} calls to other peers wait in it`)
    }
  }

  /** Adds the calls that a command has queued to the command's batch. Once the batch is written, pass the result to `Outbox.markCommitted`. */
  add(sends: readonly OutboxCall[], layer: WriteLayer): readonly OutboxEntry[] {
    return sends.map(send => {
      const waiting = this.#append(send, layer)
      waiting.countsForHealth = true
      this.#ownCalls.recordQueued(waiting, layer)
      return waiting
    })
  }

  markCommitted(added: readonly OutboxEntry[]): void {
    for (const each of added) each.committed = true
    for (const each of added) this.#receivers.get(each.send.peer)?.startSending()
  }

  /**
   * Call this method for each running command. If the command comes from a call that this object has queued for itself, the method records
   * the run in the command's batch, so that a rollback can queue the call again.
   * @returns the calls that the command may send. If the command is being rerun after a rollback, this omits the calls that its first run
   *   has already sent.
   */
  recordCommandRun(
    { session, seq }: Pick<SessionRequestPermit, 'session' | 'seq'>,
    queued: readonly OutboxCall[],
    layer: WriteLayer
  ): readonly OutboxCall[] {
    const own = this.#receivers.get(this.#init.peer ?? '')?.first
    return own?.send.session === session && own.send.seq === seq ? this.#ownCalls.recordRun(own, queued, layer) : queued
  }

  #append(send: OutboxCall, layer: WriteLayer): OutboxEntry {
    const stored = { ...send, ...unassignedSessionFields, at: this.#init.now() }
    const value = encodeOutboxCall(stored)
    const waiting = createOutboxEntry(toOutboxKey(this.#nextOrder++), stored, value.byteLength, false)
    layer.entries.set(waiting.key, value)
    this.#enqueue(waiting)
    return waiting
  }

  /**
   * Queues a dead letter again. Returns `undefined` if the outbox is already half full. The other half is reserved for new commands, so
   * that they do not fail with `Busy`.
   */
  #requeue(send: StoredOutboxCall, id: string, layer: WriteLayer): (() => void) | undefined {
    if (this.#deliveryInit.isHalfFull(this.#receivers.get(send.peer)?.size ?? 0)) return undefined
    const waiting = this.#append(send, layer)
    this.#ownCalls.recordRetried(waiting, id, layer)
    return () => this.markCommitted([waiting])
  }

  #stalledCalls(): StalledOutboxCall[] | undefined {
    const oldest = [...this.#receivers.values()]
      .flatMap(({ stalled, size }) => (stalled === undefined ? [] : { stalled, size }))
      .sort((a, b) => a.stalled.send.at - b.stalled.send.at)
      .slice(0, stalledShownMax)
    if (oldest.length === 0) return undefined
    return oldest.map(({ stalled, size }) => {
      const { send, lastError = '', reason = '' } = stalled
      const { peer, method, at: queuedMs } = send
      return { id: computeQueuedCallId(stalled), peer, method, queuedMs, lastError, reason, waiting: size }
    })
  }

  /**
   * Returns how full the outbox is, from 0 to 1. The result is the highest usage among three limits: calls per receiver, total calls and
   * total bytes.
   * @param toPeer the number of calls that are queued for the receiver in question
   */
  #usedShare(toPeer: number): number {
    const { outboxCallsMax, outboxCallsPerPeerMax, outboxBytesMax } = this.#init.limits
    return Math.max(toPeer / outboxCallsPerPeerMax, this.#waiting / outboxCallsMax, this.#bytes / outboxBytesMax)
  }

  #loadStoredCall(key: ByteKey, value: Buffer, layer: WriteLayer): void {
    this.#nextOrder = toOutboxPosition(key) + 1
    const send = decodeOutboxCall(value)
    if (send === undefined) {
      this.#counts.givenUp++
      this.#init.log.warn({ key }, 'a call in the outbox cannot be read and is not sent')
      layer.entries.set(key, null)
      this.deadLetters.add(createDeadLetterForUnreadableCall(key, value.byteLength, this.#init.now()), value, layer)
      return
    }
    this.#enqueue(createOutboxEntry(key, send, value.byteLength, true))
  }

  #enqueue(waiting: OutboxEntry): void {
    const { peer } = waiting.send
    let delivery = this.#receivers.get(peer)
    if (delivery === undefined) {
      if (this.#receivers.size >= receiversMax) this.#evictIdleReceivers()
      delivery = new PerReceiverSendQueue(this.#deliveryInit)
      this.#receivers.set(peer, delivery)
    }
    delivery.add(waiting)
    this.#waiting++
    this.#bytes += waiting.bytes
  }

  /** Evicts the receivers that have no queued calls. The next call to such a receiver opens a new session. */
  #evictIdleReceivers(): void {
    for (const [peer, { isIdle }] of this.#receivers) if (isIdle) this.#receivers.delete(peer)
  }

  /** Stores a queued call durably. If the write fails, the outbox stops, and the next host process sends the remaining calls. */
  async #store({ key, send }: OutboxEntry): Promise<void> {
    const layer = new WriteLayer()
    layer.entries.set(key, encodeOutboxCall(send))
    await this.#init.store.commitDurably(layer).catch(() => this.stop())
  }

  async #remove(waiting: OutboxEntry, outcome: DeliveryOutcome): Promise<void> {
    this.#waiting--
    this.#bytes -= waiting.bytes
    this.#counts[counterByOutcome[outcome]]++
    const layer = new WriteLayer()
    layer.entries.set(waiting.key, null)
    if (outcome !== 'delivered') {
      this.deadLetters.add(toStoredDeadLetter(waiting, outcome), encodeOutboxCall(waiting.send), layer)
      this.#ownCalls.recordGivenUp(waiting, layer)
    }
    this.#ownCalls.recordRemoved(waiting, layer)
    // Sync an operator's removal to the disk. The operator may next do the call's work by hand, so a power loss must not restore the call.
    const { store } = this.#init
    if (!(await (outcome === 'removed' ? store.tryCommitDurably(layer) : store.tryCommit(layer)))) this.stop()
  }

  async #waitBeforeRetry(
    { attempts, wasDisallowed }: Pick<OutboxEntry, 'attempts' | 'wasDisallowed'>,
    error: unknown,
    cut?: AbortSignal
  ): Promise<void> {
    const { outboxRetryMsMin, outboxRetryMsMax, outboxDisallowedRetryMsMax } = this.#init.limits
    const askedMs = error instanceof CallError ? (error.detail.retryAfterMs ?? 0) : 0
    const longestMs = Math.min(
      outboxRetryMsMax * Math.max(1, this.#busyReceivers / backoffReceiversThreshold),
      wasDisallowed
        ? outboxDisallowedRetryMsMax * Math.max(1, this.#busyReceivers / disallowedReceiversThreshold)
        : Infinity
    )
    const ownMs = computeBackoffMs({ retryMinMs: outboxRetryMsMin, retryMaxMs: longestMs }, attempts)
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

import { CallError, messageOf } from '@instar/core'
import { openSession } from '../../codec/index.js'
import type { Deadlines } from '../call/deadlines.js'
import { busy } from '../call/failures.js'
import type { HostLog, HostRuntimeLimits, OutboxStats, OutgoingCall } from '../host-types.js'
import { Layer, type ByteKey } from '../state/layer.js'
import { storedEntries } from '../state/merged-entries.js'
import type { Store } from '../state/store.js'
import { decodeSend, encodeSend, orderOf, outboxSpace, sendKey, type Send, type StoredSend } from './send.js'
import { verdictOf } from './verdict-of.js'

export interface OutboxInit {
  readonly store: Store
  readonly outgoing: (call: OutgoingCall) => Promise<Uint8Array>
  readonly limits: HostRuntimeLimits
  readonly deadlines: Deadlines
  readonly now: () => number
  readonly random: () => number
  readonly log: HostLog
}

/** The maximum number of receivers for which the outbox remembers a session. A receiver with queued calls is never forgotten. */
const receiversMax = 1000

/** If more receivers have queued calls, the longest pause grows with their number. A caller may have invented thousands of receivers. */
const promptReceiversMax = 100

/**
 * Each start of a host gives its queued calls another day, because the peer may have been switched off. But calls must also expire at a
 * peer that restarts every day. So a call that is older than a week gets only another hour.
 */
const afterRestart = { fullUntilAgeMs: 7 * 86_400_000, laterMs: 3_600_000 }

const unnumbered = { session: '', seq: 0 } as const

export interface Waiting {
  readonly key: ByteKey
  send: StoredSend
  readonly bytes: number
  /** True once the command that made this call is stored. The call must not be sent until then. */
  committed: boolean
  attempts: number
  /** How many times the call has needed a new sequence number. */
  renumbered: number
  maybeRan: boolean
  /** True if the receiver has already failed once while handling this call. After a second failure, the call is not retried. */
  hasFailed: boolean
  /** True if the receiver may have started this call, under any sequence number. */
  wasTried?: true
}

interface Receiver {
  readonly queue: Waiting[]
  /** The session with the receiving peer. Each process opens a new session before sending its first call. */
  session: { readonly name: string; nextSeq: number } | undefined
  sending: boolean
  /** The call that was first in the queue when the outbox last synced its writes to the disk. */
  synced?: Waiting | undefined
  /** When the receiver last refused a call because it has banned this peer from the method. */
  bannedAt?: number
}

/**
 * Sends calls to other peers after the command that made them has committed (§9).
 *
 * Each call is stored in the same batch as its command, and retried until it gets a final answer. Its session sequence number is stored
 * just before the first attempt and reused for retries. So the receiver runs the call only once, even after crashes (§12). A call gets its
 * number no earlier, because a restarted sender must assume that a numbered call may have run.
 *
 * Calls to one receiver are sent one at a time, in commit order. Before each call, the outbox syncs the database. The sync makes the call's
 * command durable, and also the removal of the previous call. So even after a power loss, at most the first stored call has already been
 * sent.
 *
 * Each process opens new sessions, because a power loss can erase the latest sequence numbers. In an old session, a new call could reuse a
 * number and receive another call's answer.
 */
export class Outbox {
  readonly #init: OutboxInit
  readonly #receivers = new Map<string, Receiver>()
  readonly #stopping = new AbortController()
  readonly #startedAt: number
  #nextOrder = 1
  #waiting = 0
  #busyReceivers = 0
  #bytes = 0
  readonly #counts = { delivered: 0, refused: 0, givenUp: 0 }

  private constructor(init: OutboxInit) {
    this.#init = init
    this.#startedAt = init.now()
  }

  static async read(init: OutboxInit): Promise<Outbox> {
    const outbox = new Outbox(init)
    const stored = storedEntries(init.store.db, outboxSpace, { reverse: false, limit: -1 })
    try {
      for (let part = await stored.next(500); part.length > 0; part = await stored.next(500)) {
        for (const [key, value] of part) outbox.#found(key, value)
      }
    } finally {
      await stored.close()
    }
    return outbox
  }

  get stats(): OutboxStats {
    return { waiting: this.#waiting, ...this.#counts }
  }

  /** Starts to send the calls that an earlier process has left. */
  start(): void {
    for (const peer of this.#receivers.keys()) this.#pump(peer)
  }

  /** Stops sending. Answers that arrive later are ignored. */
  stop(): void {
    this.#stopping.abort()
  }

  /**
   * Throws if the outbox has no room for another call.
   *
   * @param staged calls that the same command has already made
   * @throws CallError Busy
   */
  assertRoom(peer: string, bytes: number, staged: { readonly calls: number; readonly toPeer: number }): void {
    const { outboxCallsMax, outboxCallsPerPeerMax, outboxBytesMax } = this.#init.limits
    const toPeer = (this.#receivers.get(peer)?.queue.length ?? 0) + staged.toPeer
    if (toPeer >= outboxCallsPerPeerMax) throw busy(`${toPeer} calls to peer ${peer} wait in the outbox already`)
    if (this.#waiting + staged.calls >= outboxCallsMax || this.#bytes + bytes > outboxBytesMax) {
      throw busy(`the outbox is full: ${this.#waiting} calls to other peers wait in it`)
    }
  }

  /** Adds a command's calls to its batch. When the batch is written, pass the result to `committed`. */
  add(sends: readonly Send[], layer: Layer): readonly Waiting[] {
    return sends.map(send => {
      const receiver = this.#receiver(send.peer)
      const stored = { ...send, ...unnumbered, at: this.#init.now() }
      const value = encodeSend(stored)
      const waiting: Waiting = {
        key: sendKey(this.#nextOrder++),
        send: stored,
        bytes: value.byteLength,
        committed: false,
        attempts: 0,
        renumbered: 0,
        maybeRan: false,
        hasFailed: false
      }
      layer.entries.set(waiting.key, value)
      this.#enqueue(receiver, waiting)
      return waiting
    })
  }

  committed(added: readonly Waiting[]): void {
    for (const each of added) each.committed = true
    for (const each of added) this.#pump(each.send.peer)
  }

  #found(key: ByteKey, value: Buffer): void {
    this.#nextOrder = orderOf(key) + 1
    const send = decodeSend(value)
    if (send === undefined) {
      this.#counts.givenUp++
      this.#init.log.warn({ key }, 'a call in the outbox cannot be read and is not sent')
      return
    }
    const receiver = this.#receiver(send.peer)
    const maybeRan = receiver.queue.length === 0 && send.session !== ''
    this.#enqueue(receiver, {
      key,
      send,
      bytes: value.byteLength,
      committed: true,
      attempts: 0,
      renumbered: 0,
      maybeRan,
      hasFailed: false
    })
  }

  #receiver(peer: string): Receiver {
    let receiver = this.#receivers.get(peer)
    if (receiver === undefined) {
      if (this.#receivers.size >= receiversMax) this.#forgetIdle()
      receiver = { queue: [], session: undefined, sending: false }
      this.#receivers.set(peer, receiver)
    }
    return receiver
  }

  /** Forgets receivers without waiting calls. The next call to such a receiver opens a new session. */
  #forgetIdle(): void {
    for (const [peer, { queue, sending }] of this.#receivers) {
      if (queue.length === 0 && !sending) this.#receivers.delete(peer)
    }
  }

  #enqueue(receiver: Receiver, waiting: Waiting): void {
    receiver.queue.push(waiting)
    this.#waiting++
    this.#bytes += waiting.bytes
  }

  #pump(peer: string): void {
    const receiver = this.#receivers.get(peer)
    if (receiver === undefined || receiver.sending) return
    void this.#sendAll(receiver)
  }

  async #sendAll(receiver: Receiver): Promise<void> {
    receiver.sending = true
    this.#busyReceivers++
    for (let next = this.#next(receiver); next !== undefined; next = this.#next(receiver)) {
      if (receiver.synced !== next && (next.send.session !== '' || receiver.session !== undefined)) {
        if (next.send.session === '') next.send = { ...next.send, ...nextNumber(receiver) }
        await this.#sync(receiver, next)
        continue
      }
      const ended = this.#isTooOld(receiver, next) ? 'givenUp' : await this.#attempt(receiver, next)
      if (ended === undefined) continue
      receiver.queue.shift()
      receiver.synced = undefined
      this.#waiting--
      this.#bytes -= next.bytes
      this.#counts[ended]++
      const layer = new Layer()
      layer.entries.set(next.key, null)
      await this.#write(layer)
    }
    receiver.sending = false
    this.#busyReceivers--
  }

  #next(receiver: Receiver): Waiting | undefined {
    const first = receiver.queue[0]
    return first?.committed === true && !this.#stopped ? first : undefined
  }

  get #stopped(): boolean {
    return this.#stopping.signal.aborted
  }

  /** Tries once to send a call, and pauses after a failure. Returns the final outcome, or `undefined` if the call needs another attempt. */
  async #attempt(receiver: Receiver, waiting: Waiting): Promise<'delivered' | 'refused' | 'givenUp' | undefined> {
    const { session, seq, method, args } = waiting.send
    const isNumbered = session !== ''
    waiting.attempts++
    let error: unknown
    try {
      if (!isNumbered) {
        await this.#openSession(receiver, waiting.send)
        // The receiver is reachable again, so forget the failed attempts, except those after which the call needed a new number.
        waiting.attempts = waiting.renumbered
        return undefined
      }
      const request = { session, seq, doneBelow: seq, isRepeat: waiting.maybeRan }
      await this.#outgoing(waiting.send, { method, args, kind: 'command', request })
      // If the outbox has stopped, the answer cannot be recorded. The next host repeats the call and gets the stored answer.
      return this.#stopped ? undefined : 'delivered'
    } catch (thrown) {
      error = thrown
    }
    if (this.#stopped) return undefined
    // Note this before the verdict. The receiver repeats a call when its host exits, so even a first attempt may have run before its error.
    if (isNumbered && (!(error instanceof CallError) || error.detail.executed === 'unknown')) waiting.maybeRan = true
    const code = error instanceof CallError ? error.code : undefined
    if (waiting.maybeRan || code === 'DeadlineExceeded') waiting.wasTried = true
    // A call that was tried may have caused the ban. It must expire, or it would block the calls behind it forever.
    if (code === 'MethodBanned' && waiting.wasTried !== true) receiver.bannedAt = this.#init.now()
    const answer = verdictOf(error, waiting.maybeRan)
    const verdict = answer === 'retryOnce' && waiting.hasFailed ? 'lost' : answer
    switch (verdict) {
      case 'delivered':
        return verdict
      case 'refused':
        this.#warn(waiting, error, `a call to another peer was refused: ${messageOf(error)}`)
        return verdict
      case 'lost':
        this.#warn(waiting, error, 'it is unknown whether a call to another peer has run; it is not sent again')
        return 'givenUp'
      case 'renumber':
        if (!isNumbered) break
        waiting.renumbered++
        await this.#dropNumber(receiver, waiting)
        break
      case 'retryOnce':
        waiting.hasFailed = true
        break
      case 'retry':
    }
    await this.#wait(waiting.attempts, error)
    return undefined
  }

  #outgoing(
    { peer, className, version, hops, trail }: Send,
    call: Pick<OutgoingCall, 'method' | 'args' | 'kind' | 'request'>
  ): Promise<Uint8Array> {
    const remainingMs = this.#init.limits.outboxAttemptMs
    return this.#init.outgoing({
      ...{ peer, className, version, hops, trail },
      ...call,
      remainingMs,
      signal: this.#stopping.signal
    })
  }

  async #openSession(receiver: Receiver, send: Send): Promise<void> {
    const name = await openSession((method, args) => this.#outgoing(send, { method, args, kind: 'query' }))
    receiver.session = { name, nextSeq: 1 }
    receiver.synced = undefined
  }

  /** Removes the number of a call that has certainly not run. The next attempt opens a new session. */
  async #dropNumber(receiver: Receiver, waiting: Waiting): Promise<void> {
    receiver.session = undefined
    waiting.send = { ...waiting.send, ...unnumbered }
    waiting.maybeRan = false
    await this.#sync(receiver, waiting)
  }

  /** Stores a call durably. Its number must be on disk before the call is sent, because a power loss could otherwise make it run twice. */
  async #sync(receiver: Receiver, waiting: Waiting): Promise<void> {
    const layer = new Layer()
    layer.entries.set(waiting.key, encodeSend(waiting.send))
    receiver.synced = waiting
    await this.#init.store.commitDurably(layer).catch(() => this.stop())
  }

  /**
   * Returns whether a call has expired: it is too old, and this process has retried it enough. Age alone is not enough, because the
   * system clock can jump, and the peer may have been switched off.
   *
   * The age counts from the last refusal due to a ban, if there was one. Otherwise a caller could make innocent calls expire, by making
   * this peer pass on a harmful input.
   */
  #isTooOld({ bannedAt = 0 }: Receiver, waiting: Waiting): boolean {
    const { outboxAgeMsMax, outboxAttemptsMin } = this.#init.limits
    const ageMs = this.#init.now() - Math.max(waiting.send.at, bannedAt)
    const retryMs = ageMs > afterRestart.fullUntilAgeMs ? afterRestart.laterMs : outboxAgeMsMax
    const wasRetried = waiting.attempts >= outboxAttemptsMin && this.#init.now() - this.#startedAt > retryMs
    const isTooOld = wasRetried && ageMs > outboxAgeMsMax
    if (isTooOld) this.#warn(waiting, undefined, 'a call to another peer was given up: it has waited too long')
    return isTooOld
  }

  async #wait(attempts: number, error: unknown): Promise<void> {
    const { outboxRetryMsMin, outboxRetryMsMax } = this.#init.limits
    const backOffMs = outboxRetryMsMin * 2 ** Math.min(attempts - 1, 20)
    const askedMs = error instanceof CallError ? (error.detail.retryAfterMs ?? 0) : 0
    const longestMs = outboxRetryMsMax * Math.max(1, this.#busyReceivers / promptReceiversMax)
    const waitMs = Math.min(Math.max(backOffMs, askedMs), longestMs) * (0.75 + 0.25 * this.#init.random())
    await new Promise<void>(resolve => {
      const { signal } = this.#stopping
      const done = (): void => {
        deadline.cancel()
        signal.removeEventListener('abort', done)
        resolve()
      }
      const deadline = this.#init.deadlines.add(waitMs, done)
      signal.addEventListener('abort', done)
      if (signal.aborted) done()
    })
  }

  /** Writes to the database. If the write fails, the outbox stops, and the next host process sends the remaining calls. */
  #write(layer: Layer): Promise<void> {
    return new Promise(resolve => {
      this.#init.store.commit(layer, resolve, () => {
        this.stop()
        resolve()
      })
    })
  }

  #warn({ send, attempts }: Waiting, error: unknown, message: string): void {
    const { peer, className, version, method } = send
    const code = error instanceof CallError ? error.code : undefined
    this.#init.log.warn({ peer, class: className, version, method, attempts, code }, message)
  }
}

function nextNumber({ session }: Receiver): Pick<StoredSend, 'session' | 'seq'> {
  return session === undefined ? unnumbered : { session: session.name, seq: session.nextSeq++ }
}

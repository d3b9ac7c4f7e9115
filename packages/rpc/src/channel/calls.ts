import { CallError, InFlightMap, messageOf, toCallError } from '@instar/formats'
import { type CallHeader, callHeaderBytesMax, writeCallHeader, decodeCallHeader } from '../call/call-header.js'
import { decodeCallError, encodeCallError } from '../call/call-error-codec.js'
import { frameHeadBytes, frameKind, writeFrameHead, type ProtocolFault, type RpcFrame } from '../frame/frame.js'
import type { ChannelLimits } from './limits.js'
import type { SendQueue, OutgoingFrame } from './send-queue.js'
import type { ChannelQuota } from './caller-quotas.js'

/**
 * Handles a call from the other end of a channel, and returns the encoded result. The channel owns the returned bytes.
 *
 * @throws CallError. Any other error reaches the caller as `Failed` with `executed: unknown`
 */
export type CallHandler = (header: CallHeader, body: Uint8Array, context: IncomingCall) => Promise<Uint8Array>

/** The subset of the `AbortSignal` interface that is needed to forward a call. */
export interface Cancellation {
  readonly aborted: boolean
  addEventListener(type: 'abort', listener: () => void, options?: { readonly once?: boolean }): void
  removeEventListener(type: 'abort', listener: () => void): void
}

export interface IncomingCall {
  /**
   * Aborted when the caller cancels, its deadline passes or the channel ends. Created on first use, because an `AbortSignal` costs as much time as
   * the rest of a short call.
   */
  readonly signal: AbortSignal
  /** A cheaper alternative to `signal`, for handlers that only forward the call. */
  readonly cancellation: Cancellation
  /** Time left until the caller's deadline. A handler that forwards the call passes this value on. */
  readonly remainingMs: number
}

interface PendingCall {
  readonly header: CallHeader
  readonly frame: OutgoingFrame
  readonly deadline: number
  readonly resolve: (result: Uint8Array) => void
  readonly reject: (error: CallError) => void
  readonly stopListening: (() => void) | undefined
}

export interface OutgoingCallsInit {
  readonly sendQueue: SendQueue
  readonly limits: ChannelLimits
  readonly now: () => number
  readonly onSettled: () => void
}

/** Sends outgoing calls and matches responses to calls by frame id. */
export class OutgoingCalls {
  readonly #init: OutgoingCallsInit
  readonly #pending = new InFlightMap<number, PendingCall>()
  readonly #deadlines: DeadlineTimer<PendingCall>
  #lastId = 0

  constructor(init: OutgoingCallsInit) {
    this.#init = init
    this.#deadlines = new DeadlineTimer(this.#pending, init.now, (id, call) =>
      this.#giveUp(id, call, `no answer to ${describeCall(call.header)} within ${call.header.remainingMs} ms`)
    )
  }

  get size(): number {
    return this.#pending.size
  }

  request(header: CallHeader, body: Uint8Array, signal: Cancellation | undefined): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const refusal = this.#refuse(header, body, signal)
      if (refusal !== undefined) throw refusal
      const id = this.#nextId()
      const deadline = this.#init.now() + header.remainingMs
      const onAbort = (): void => {
        const call = this.#pending.get(id)
        if (call !== undefined) this.#giveUp(id, call, `the caller of ${describeCall(header)} no longer waits`)
      }
      signal?.addEventListener('abort', onAbort, { once: true })
      this.#pending.set(id, {
        header,
        frame: this.#pushCall(id, header, body),
        deadline,
        resolve,
        reject,
        stopListening: signal && (() => signal.removeEventListener('abort', onAbort))
      })
      this.#deadlines.watch(deadline)
    })
  }

  // Ignore a reply with an unknown id: it is a late response to an abandoned call.
  onReply(id: number, payload: Uint8Array): void {
    this.#settle(id)?.resolve(payload)
  }

  onFailure(id: number, payload: Uint8Array): void {
    this.#settle(id)?.reject(decodeCallError(payload))
  }

  /** Fails all pending calls with `Unreachable`, because the channel has ended. */
  failAll(why: string): void {
    this.#deadlines.stop()
    for (const [id, call] of this.#pending) {
      const executed = this.#init.sendQueue.drop(call.frame) ? 'no' : 'unknown'
      this.#settle(id)
      call.reject(new CallError('Unreachable', { message: `${describeCall(call.header)}: ${why}`, executed }))
    }
  }

  #refuse(header: CallHeader, body: Uint8Array, signal: Cancellation | undefined): CallError | undefined {
    const { limits, sendQueue } = this.#init
    if (signal?.aborted === true || header.remainingMs <= 0) {
      return new CallError('DeadlineExceeded', {
        message: `the deadline of ${describeCall(header)} passed before it was sent`
      })
    }
    const bytesMax = limits.frameBytesMax - callHeaderBytesMax - 2
    if (body.byteLength > bytesMax) {
      return new CallError('InvalidInput', {
        message: `the arguments of ${describeCall(header)} are too large: ${body.byteLength} bytes, but the limit is ${bytesMax}`
      })
    }
    if (this.#pending.size >= limits.pendingMax || sendQueue.bytes > limits.queuedBytesMax) {
      return new CallError('Busy', {
        message: `too many calls wait to be sent before ${describeCall(header)}`,
        retryAfterMs: 50
      })
    }
    return undefined
  }

  #pushCall(id: number, header: CallHeader, body: Uint8Array): OutgoingFrame {
    const end = writeCallHeader(scratch, headerAt, header)
    const headerBytes = end - headerAt
    scratch.writeUInt16BE(headerBytes, frameHeadBytes)
    writeFrameHead(scratch, 0, frameKind.call, id, 2 + headerBytes + body.byteLength)
    return this.#init.sendQueue.push(Buffer.from(scratch.subarray(0, end)), body)
  }

  #nextId(): number {
    do this.#lastId = (this.#lastId % 0xffffffff) + 1
    while (this.#pending.get(this.#lastId) !== undefined)
    return this.#lastId
  }

  /** Stops waiting for the response and sends a cancel frame. The other end may still have run the call. */
  #giveUp(id: number, call: PendingCall, message: string): void {
    const neverSent = this.#init.sendQueue.drop(call.frame)
    if (!neverSent) this.#init.sendQueue.pushFrame(frameKind.cancel, id)
    this.#settle(id)
    call.reject(new CallError('DeadlineExceeded', { message, executed: neverSent ? 'no' : 'unknown' }))
  }

  #settle(id: number): PendingCall | undefined {
    const call = this.#pending.get(id)
    if (call === undefined) return undefined
    this.#pending.delete(id)
    call.stopListening?.()
    this.#init.onSettled()
    return call
  }
}

function describeCall(header: CallHeader): string {
  return `${header.className}.${header.method} at version ${header.version}`
}

const headerAt = frameHeadBytes + 2
/** All calls can safely share this scratch buffer, because the bytes are copied out right after they are written. */
const scratch = Buffer.alloc(headerAt + callHeaderBytesMax)

interface IncomingCallsInit extends OutgoingCallsInit {
  /** This channel's part of the caller's quota. Absent if the process sets no quotas. */
  readonly share: ChannelQuota | undefined
  readonly handler: CallHandler | undefined
  readonly isLocal: boolean
}

/** Runs incoming calls, at most `servingMax` concurrently. Each call has its own deadline and abort signal. */
export class IncomingCalls {
  readonly #init: IncomingCallsInit
  readonly #running = new InFlightMap<number, RunningCall>()
  readonly #deadlines: DeadlineTimer<RunningCall>
  /** The number of abandoned calls whose handlers are still running. They count towards `servingMax`. */
  #abandoned = 0
  #bytes = 0
  #rejectionReason: string | undefined

  constructor(init: IncomingCallsInit) {
    this.#init = init
    this.#deadlines = new DeadlineTimer(this.#running, init.now, (id, call) => this.#expire(id, call))
  }

  get size(): number {
    return this.#running.size
  }

  /** Bytes of the arguments of all running calls. */
  get bytes(): number {
    return this.#bytes
  }

  /** Starts a call, or refuses it. Returns a fault if the frame is malformed. */
  onCall(frame: RpcFrame): ProtocolFault | undefined {
    const { id, payload } = frame
    const headerBytes = ((payload[0] ?? 0) << 8) | (payload[1] ?? 0)
    if (payload.byteLength < 2 + headerBytes || headerBytes > callHeaderBytesMax) {
      return { code: 'BadCallHeader', detail: 'the header of a call is cut short or too long' }
    }
    const decoded = decodeCallHeader(payload.subarray(2, 2 + headerBytes), this.#init.isLocal)
    if (decoded.verdict !== 'accept') return decoded
    if (this.#running.get(id) !== undefined) return { code: 'DuplicateCall', detail: `call ${id} is running already` }
    const header = decoded.value
    const refused = this.#refuse(header)
    if (refused === undefined) this.#run(id, header, copyIfSmall(payload, 2 + headerBytes))
    else this.#sendFailure(id, refused)
    return undefined
  }

  onCancel(id: number): void {
    const call = this.#running.get(id)
    if (call !== undefined) this.#abandon(id, call, 'the caller has stopped waiting')
  }

  /** Refuses all further calls. Running calls continue. */
  refuseAll(why: string): void {
    this.#rejectionReason = why
  }

  /** Aborts all running calls, because the channel has ended. */
  abandonAll(): void {
    this.#deadlines.stop()
    for (const [id, call] of this.#running) this.#abandon(id, call, 'the connection to the caller has ended')
  }

  #refuse(header: CallHeader): CallError | undefined {
    const { handler, limits, share } = this.#init
    if (this.#rejectionReason !== undefined) return new CallError('Unreachable', { message: this.#rejectionReason })
    if (handler === undefined) {
      return new CallError('UnknownMethod', { message: 'this end of the connection answers no calls' })
    }
    if (header.remainingMs <= 0) {
      return new CallError('DeadlineExceeded', {
        message: `the deadline of ${describeCall(header)} passed before it arrived`
      })
    }
    if (this.#running.size + this.#abandoned >= limits.servingMax || share?.tryBeginCall() === false) {
      return new CallError('Busy', {
        message: `too many calls of this caller are running; the limit is ${limits.servingMax}`,
        retryAfterMs: 50
      })
    }
    return undefined
  }

  #run(id: number, header: CallHeader, body: Uint8Array): void {
    const { now, handler } = this.#init
    const call = new RunningCall(header, now() + header.remainingMs, now)
    this.#running.set(id, call)
    this.#bytes += body.byteLength
    this.#deadlines.watch(call.deadline)
    // The cast is safe, because `refuse` has checked that there is a handler.
    let result: Promise<Uint8Array>
    try {
      result = (handler as CallHandler)(header, body, call)
    } catch (thrown) {
      result = Promise.reject(thrown instanceof Error ? thrown : new Error(messageOf(thrown)))
    }
    result.then(
      value => this.#finish(id, call, body, value),
      (thrown: unknown) => this.#finish(id, call, body, toCallError(thrown, `${describeCall(header)} failed: `))
    )
  }

  #finish(id: number, call: RunningCall, body: Uint8Array, value: Uint8Array | CallError): void {
    const { share, limits, sendQueue, onSettled } = this.#init
    this.#bytes -= body.byteLength
    share?.endCall()
    if (this.#running.get(id) === call) {
      this.#running.delete(id)
      if (value instanceof CallError) this.#sendFailure(id, value)
      else if (value.byteLength > limits.frameBytesMax)
        this.#sendFailure(id, resultTooLargeError(call.header, value, limits))
      else sendQueue.pushFrame(frameKind.reply, id, value)
    } else {
      this.#abandoned--
    }
    onSettled()
  }

  #expire(id: number, call: RunningCall): void {
    const message = `${describeCall(call.header)} took longer than its deadline`
    this.#abandon(id, call, message)
    this.#sendFailure(id, new CallError('DeadlineExceeded', { message, executed: 'unknown' }))
  }

  #abandon(id: number, call: RunningCall, why: string): void {
    this.#running.delete(id)
    this.#abandoned++
    call.abort(why)
  }

  #sendFailure(id: number, error: CallError): void {
    this.#init.sendQueue.pushFrame(frameKind.failure, id, encodeCallError(error))
  }
}

class RunningCall implements IncomingCall, Cancellation {
  readonly header: CallHeader
  readonly deadline: number
  readonly #now: () => number
  #controller: AbortController | undefined
  #listeners: Array<() => void> | undefined
  #aborted: Error | undefined

  constructor(header: CallHeader, deadline: number, now: () => number) {
    this.header = header
    this.deadline = deadline
    this.#now = now
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController()
      if (this.#aborted !== undefined) this.#controller.abort(this.#aborted)
    }
    return this.#controller.signal
  }

  /** The call object doubles as its own `Cancellation`, which saves an allocation per forwarded call. */
  get cancellation(): Cancellation {
    return this
  }

  get aborted(): boolean {
    return this.#aborted !== undefined
  }

  addEventListener(_type: 'abort', listener: () => void): void {
    this.#listeners ??= []
    this.#listeners.push(listener)
  }

  removeEventListener(_type: 'abort', listener: () => void): void {
    const at = this.#listeners?.indexOf(listener) ?? -1
    if (at >= 0) this.#listeners?.splice(at, 1)
  }

  get remainingMs(): number {
    return Math.max(0, this.deadline - this.#now())
  }

  /** Aborts the call. This runs at most once per call, so listeners need no `once` flag. */
  abort(why: string): void {
    this.#aborted = new Error(why)
    this.#controller?.abort(this.#aborted)
    const listeners = this.#listeners ?? []
    this.#listeners = undefined
    for (const listener of listeners) listener()
  }
}

/**
 * Copies small arguments, because a view would keep the whole received chunk in memory until the call ends. `Buffer.from` uses Node's buffer pool,
 * which causes fewer garbage collections than one allocation per call.
 */
function copyIfSmall(payload: Uint8Array, from: number): Uint8Array {
  const body = payload.subarray(from)
  return body.byteLength <= copiedBytesMax ? Buffer.from(body) : body
}
const copiedBytesMax = 16 * 1024

function resultTooLargeError(header: CallHeader, value: Uint8Array, { frameBytesMax }: ChannelLimits): CallError {
  return new CallError('OutOfContract', {
    message: `the result of ${describeCall(header)} is too large to send: ${value.byteLength} bytes, but the limit is ${frameBytesMax}`,
    executed: 'unknown'
  })
}

/**
 * Tracks the deadlines of all entries of a map with a single timer. The timer is set to the earliest deadline, and the map is searched only
 * when the timer fires. One timer per call would be wasteful, because most calls complete long before their deadline.
 */
export class DeadlineTimer<T extends { readonly deadline: number }> {
  readonly #entries: Iterable<[number, T]>
  readonly #now: () => number
  readonly #onExpired: (id: number, entry: T) => void
  #next = Infinity
  #timer: NodeJS.Timeout | undefined

  constructor(entries: Iterable<[number, T]>, now: () => number, onExpired: (id: number, entry: T) => void) {
    this.#entries = entries
    this.#now = now
    this.#onExpired = onExpired
  }

  /** Call this after adding an entry that expires at `at`. */
  watch(at: number): void {
    if (at >= this.#next) return
    this.#next = at
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.#expire(), Math.min(Math.max(at - this.#now(), 0), timerMsMax))
    this.#timer.unref()
  }

  stop(): void {
    clearTimeout(this.#timer)
    this.#next = -Infinity
  }

  #expire(): void {
    const time = this.#now()
    this.#next = Infinity
    let earliest = Infinity
    for (const [id, entry] of this.#entries) {
      if (entry.deadline <= time) this.#onExpired(id, entry)
      else if (entry.deadline < earliest) earliest = entry.deadline
    }
    this.watch(earliest)
  }
}

/** The longest delay that Node's timers accept. For a later deadline, the timer fires early and is set again. */
const timerMsMax = 2 ** 31 - 1

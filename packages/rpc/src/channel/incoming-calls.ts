import { CallError, InFlightMap, messageOf, toCallError } from '@instar/core'
import { callHeaderBytesMax, decodeCallHeader, type CallHeader } from '../call/call-header.js'
import { encodeFailure } from '../call/failure.js'
import { frameKind, type Frame, type ProtocolFault } from '../frame/frame.js'
import type { CallHandler, Cancellation, IncomingCall } from './call-handler.js'
import { Deadlines } from './deadlines.js'
import type { CallerShare } from './caller-quotas.js'
import { nameOf, type OutgoingCallsInit } from './outgoing-calls.js'

interface IncomingCallsInit extends OutgoingCallsInit {
  /** This channel's part of the caller's quota. Absent if the process sets no quotas. */
  readonly share: CallerShare | undefined
  readonly handler: CallHandler | undefined
  readonly isLocal: boolean
}

/** Runs incoming calls, at most `servingMax` concurrently. Each call has its own deadline and abort signal. */
export class IncomingCalls {
  readonly #init: IncomingCallsInit
  readonly #running = new InFlightMap<number, RunningCall>()
  readonly #deadlines: Deadlines<RunningCall>
  /** The number of abandoned calls whose handlers are still running. They count towards `servingMax`. */
  #abandoned = 0
  #bytes = 0
  #refusal: string | undefined

  constructor(init: IncomingCallsInit) {
    this.#init = init
    this.#deadlines = new Deadlines(this.#running, init.now, (id, call) => this.#expire(id, call))
  }

  get size(): number {
    return this.#running.size
  }

  /** Bytes of the arguments of all running calls. */
  get bytes(): number {
    return this.#bytes
  }

  /** Starts a call, or refuses it. Returns a fault if the frame is malformed. */
  onCall(frame: Frame): ProtocolFault | undefined {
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
    if (refused === undefined) this.#run(id, header, ownBytes(payload, 2 + headerBytes))
    else this.#sendFailure(id, refused)
    return undefined
  }

  onCancel(id: number): void {
    const call = this.#running.get(id)
    if (call !== undefined) this.#abandon(id, call, 'the caller has stopped waiting')
  }

  /** Refuses all further calls. Running calls continue. */
  refuseAll(why: string): void {
    this.#refusal = why
  }

  /** Aborts all running calls, because the channel has ended. */
  abandonAll(): void {
    this.#deadlines.stop()
    for (const [id, call] of this.#running) this.#abandon(id, call, 'the connection to the caller has ended')
  }

  #refuse(header: CallHeader): CallError | undefined {
    const { handler, limits, share } = this.#init
    if (this.#refusal !== undefined) return new CallError('Unreachable', { message: this.#refusal })
    if (handler === undefined) {
      return new CallError('UnknownMethod', { message: 'this end of the connection answers no calls' })
    }
    if (header.remainingMs <= 0) {
      return new CallError('DeadlineExceeded', {
        message: `the deadline of ${nameOf(header)} passed before it arrived`
      })
    }
    if (this.#running.size + this.#abandoned >= limits.servingMax || share?.begin() === false) {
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
      value => this.#finish(id, call, body, value, undefined),
      (thrown: unknown) => this.#finish(id, call, body, undefined, toCallError(thrown, `${nameOf(header)} failed: `))
    )
  }

  #finish(
    id: number,
    call: RunningCall,
    body: Uint8Array,
    value: Uint8Array | undefined,
    error: CallError | undefined
  ): void {
    const { share, limits, sendQueue, onSettled } = this.#init
    this.#bytes -= body.byteLength
    share?.ended()
    if (this.#running.get(id) === call) {
      this.#running.delete(id)
      if (value === undefined) this.#sendFailure(id, error as CallError)
      else if (value.byteLength > limits.frameBytesMax) this.#sendFailure(id, tooLarge(call.header, value))
      else sendQueue.pushFrame(frameKind.reply, id, value)
    } else {
      this.#abandoned--
    }
    onSettled()
  }

  #expire(id: number, call: RunningCall): void {
    const message = `${nameOf(call.header)} took longer than its deadline`
    this.#abandon(id, call, message)
    this.#sendFailure(id, new CallError('DeadlineExceeded', { message, executed: 'unknown' }))
  }

  #abandon(id: number, call: RunningCall, why: string): void {
    this.#running.delete(id)
    this.#abandoned++
    call.abort(why)
  }

  #sendFailure(id: number, error: CallError): void {
    this.#init.sendQueue.pushFrame(frameKind.failure, id, encodeFailure(error))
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

  /** Called at most once per call, so that listeners need no `once` flag. */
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
function ownBytes(payload: Uint8Array, from: number): Uint8Array {
  const body = payload.subarray(from)
  return body.byteLength <= copiedBytesMax ? Buffer.from(body) : body
}
const copiedBytesMax = 16 * 1024

function tooLarge(header: CallHeader, value: Uint8Array): CallError {
  return new CallError('OutOfContract', {
    message: `the result of ${nameOf(header)} is too large to send: ${value.byteLength} bytes`,
    executed: 'unknown'
  })
}

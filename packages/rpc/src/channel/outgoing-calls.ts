import { CallError, InFlightMap } from '@instar/core'
import { callHeaderBytesMax, writeCallHeader, type CallHeader } from '../call/call-header.js'
import { decodeFailure } from '../call/failure.js'
import { frameHeadBytes, frameKind, writeFrameHead } from '../frame/frame.js'
import type { Cancellation } from './call-handler.js'
import { Deadlines } from './deadlines.js'
import type { ChannelLimits } from './limits.js'
import type { SendQueue, OutgoingFrame } from './send-queue.js'

interface Pending {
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

/** Sends outgoing calls and matches answers to calls by frame id. */
export class OutgoingCalls {
  readonly #init: OutgoingCallsInit
  readonly #pending = new InFlightMap<number, Pending>()
  readonly #deadlines: Deadlines<Pending>
  #lastId = 0

  constructor(init: OutgoingCallsInit) {
    this.#init = init
    this.#deadlines = new Deadlines(this.#pending, init.now, (id, call) =>
      this.#giveUp(id, call, `no answer to ${nameOf(call.header)} within ${call.header.remainingMs} ms`)
    )
  }

  get size(): number {
    return this.#pending.size
  }

  request(header: CallHeader, body: Uint8Array, signal: Cancellation | undefined): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const refusal = this.#refuse(header, body, signal)
      if (refusal !== undefined) {
        reject(refusal)
        return
      }
      const id = this.#nextId()
      const deadline = this.#init.now() + header.remainingMs
      const onAbort = (): void => {
        const call = this.#pending.get(id)
        if (call !== undefined) this.#giveUp(id, call, `the caller of ${nameOf(header)} no longer waits`)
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

  // Ignore a reply with an unknown id: it is a late answer to an abandoned call.
  onReply(id: number, payload: Uint8Array): void {
    const call = this.#pending.get(id)
    if (call === undefined) return
    this.#settle(id, call)
    call.resolve(payload)
  }

  onFailure(id: number, payload: Uint8Array): void {
    const call = this.#pending.get(id)
    if (call === undefined) return
    this.#settle(id, call)
    call.reject(decodeFailure(payload))
  }

  /** Fails all pending calls with `Unreachable`, because the channel has ended. */
  failAll(why: string): void {
    this.#deadlines.stop()
    for (const [id, call] of this.#pending) {
      const executed = this.#init.sendQueue.drop(call.frame) ? 'no' : 'unknown'
      this.#settle(id, call)
      call.reject(new CallError('Unreachable', { message: `${nameOf(call.header)}: ${why}`, executed }))
    }
  }

  #refuse(header: CallHeader, body: Uint8Array, signal: Cancellation | undefined): CallError | undefined {
    const { limits, sendQueue } = this.#init
    if (signal?.aborted === true || header.remainingMs <= 0) {
      return new CallError('DeadlineExceeded', {
        message: `the deadline of ${nameOf(header)} passed before it was sent`
      })
    }
    if (body.byteLength > limits.frameBytesMax - callHeaderBytesMax - 2) {
      return new CallError('InvalidInput', {
        message: `the arguments of ${nameOf(header)} are too large: ${body.byteLength} bytes`
      })
    }
    if (this.#pending.size >= limits.pendingMax || sendQueue.bytes > limits.queuedBytesMax) {
      return new CallError('Busy', {
        message: `too many calls wait to be sent before ${nameOf(header)}`,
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

  /** Stops waiting for the answer and sends a cancel frame. The other end may still have run the call. */
  #giveUp(id: number, call: Pending, message: string): void {
    const neverSent = this.#init.sendQueue.drop(call.frame)
    if (!neverSent) this.#init.sendQueue.pushFrame(frameKind.cancel, id)
    this.#settle(id, call)
    call.reject(new CallError('DeadlineExceeded', { message, executed: neverSent ? 'no' : 'unknown' }))
  }

  #settle(id: number, call: Pending): void {
    this.#pending.delete(id)
    call.stopListening?.()
    this.#init.onSettled()
  }
}

export function nameOf(header: CallHeader): string {
  return `${header.className}.${header.method} at version ${header.version}`
}

const headerAt = frameHeadBytes + 2
/** All calls can safely share this scratch buffer, because the bytes are copied out right after they are written. */
const scratch = Buffer.alloc(headerAt + callHeaderBytesMax)

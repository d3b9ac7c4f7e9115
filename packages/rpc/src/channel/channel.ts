import { CallError, InstarError, messageOf, TokenBucket, parseBoundedJson } from '@instar/formats'
import type { CallHeader } from '../call/call-header.js'
import {
  FrameDecoder,
  frameKind,
  type FrameKind,
  type ProtocolFault,
  type ReceivedChunk,
  type RpcFrame
} from '../frame/frame.js'
import type { FrameTransport } from '../transport/frame-transport.js'
import { type CallHandler, type Cancellation, IncomingCalls, OutgoingCalls } from './calls.js'
import type { CallerQuotas, ChannelQuota } from './caller-quotas.js'
import { defaultChannelLimits, type ChannelLimits } from './limits.js'
import { SendQueue } from './send-queue.js'
import { waitAtMost } from './with-timeout.js'

export interface ChannelInit {
  readonly transport: FrameTransport
  /** Handles calls from the other end. Without a handler, these calls fail with `UnknownMethod`. */
  readonly onCall?: CallHandler
  /** Receives the payload of each hello frame. If it throws, the channel ends with the error's message. */
  readonly onHello?: (payload: Uint8Array) => void
  readonly limits?: Partial<ChannelLimits>
  /** Limits shared by all channels of the same caller, identified by `name`. If absent, only this channel's own limits apply. */
  readonly quotas?: CallerQuotas
  /**
   * Whether the channel connects a peer to its own host process. Only such a channel allows `caller` or `peer` in a call header. Any other
   * channel ends if it receives these fields.
   */
  readonly isLocal?: boolean
  /** Name of the other end, for messages and quotas. */
  readonly name?: string
  /** Returns the current time in milliseconds, from a monotonic clock. */
  readonly now?: () => number
}

export interface RequestOptions {
  readonly signal?: Cancellation
}

type ChannelCloseCode = 'closed' | 'goodbye' | 'broken' | 'protocol' | 'silent' | 'stalled'

/** Why a channel ended. The codes `closed` and `goodbye` mean a normal end; all other codes mean a failure. */
export interface ChannelCloseReason {
  readonly code: ChannelCloseCode
  readonly message: string
  readonly goodbye?: GoodbyeFrame
}

/** One framed stream that carries calls in both directions at the same time. */
export class Channel {
  readonly #init: ChannelInit
  readonly #transport: FrameTransport
  readonly #now: () => number
  readonly #name: string
  readonly #limits: ChannelLimits
  readonly #ended = Promise.withResolvers<ChannelCloseReason>()
  /** Resolves when the channel has ended for any reason. Never rejects. */
  readonly closed = this.#ended.promise
  #end: ChannelCloseReason | undefined
  #closing: Promise<void> | undefined
  #receivedGoodbye: GoodbyeFrame | undefined
  #paused = false
  #lastSentFrames = 0
  #lastSentAt: number
  #lastReceivedAt: number
  #framesReceived = 0
  #onQuiet: (() => void) | undefined
  readonly #sendQueue: SendQueue
  readonly #outgoing: OutgoingCalls
  readonly #share: ChannelQuota | undefined
  readonly #incoming: IncomingCalls
  readonly #hellos: TokenBucket
  readonly #decoder: FrameDecoder
  readonly #heartbeat: NodeJS.Timeout | undefined

  /**
   * Creates a channel on a transport. The channel then owns the transport, and accepts calls immediately. For a channel between peers, use
   * `exchangeHellos`, which exchanges hellos first.
   */
  constructor(init: ChannelInit) {
    const { transport, now = () => performance.now(), name = 'the other end', isLocal = false } = init
    const limits = { ...defaultChannelLimits, ...init.limits }
    const onSettled = (): void => this.#onSettled()
    const sendQueue = new SendQueue({
      transport,
      sendBytes: limits.sendBytes,
      now,
      isBusy: () => this.#outgoing.size + this.#incoming.size > 1,
      onFlushed: () => this.#applyBackpressure()
    })
    const share = init.quotas?.open(name, reason => this.#finish({ code: 'stalled', message: reason }))
    this.#init = init
    this.#transport = transport
    this.#now = now
    this.#name = name
    this.#limits = limits
    this.#lastSentAt = this.#lastReceivedAt = now()
    this.#sendQueue = sendQueue
    this.#share = share
    this.#outgoing = new OutgoingCalls({ sendQueue, limits, now, onSettled })
    this.#incoming = new IncomingCalls({ sendQueue, limits, share, handler: init.onCall, isLocal, now, onSettled })
    this.#hellos = new TokenBucket(limits.hellosPerSecond, limits.hellosAtOnce, now())
    this.#decoder = new FrameDecoder(limits.frameBytesMax, frame => this.#onFrame(frame))
    this.#heartbeat = this.#startHeartbeat()
    transport.listen({
      data: chunk => this.#onData(chunk),
      drain: () => sendQueue.drained(),
      end: error => this.#onTransportEnd(error)
    })
  }

  /** Becomes false when the channel has ended, is closing or has received a goodbye frame. New requests then fail immediately. */
  get open(): boolean {
    return this.#end === undefined && this.#closing === undefined && this.#receivedGoodbye === undefined
  }

  /**
   * Sends a call and resolves with the encoded result. The call times out after `header.remainingMs`. Do not change `body` afterwards.
   *
   * @throws CallError with `executed: no` if the frame has not left this process
   */
  request(header: CallHeader, body: Uint8Array, options?: RequestOptions): Promise<Uint8Array> {
    if (!this.open) {
      const why = this.#end?.message ?? `the connection to ${this.#name} is closing`
      return Promise.reject(new CallError('Unreachable', { message: why }))
    }
    return this.#outgoing.request(header, body, options?.signal)
  }

  sendHello(payload: Uint8Array): void {
    this.#push(frameKind.hello, payload)
  }

  counters() {
    return {
      framesSent: this.#sendQueue.frames,
      framesReceived: this.#framesReceived,
      bytesSent: this.#sendQueue.bytesSent,
      /** The number of writes to the transport. If calls are frequent, one write contains several frames. */
      sends: this.#sendQueue.sends,
      pending: this.#outgoing.size,
      serving: this.#incoming.size,
      bytesQueued: this.#sendQueue.bytes
    }
  }

  /** Sends a goodbye frame, waits at most `limits.closeMs` for running calls in both directions, and closes. Idempotent. */
  close(goodbye: GoodbyeFrame = { code: 'Closing', message: 'the connection is no longer needed' }): Promise<void> {
    this.#closing ??= this.#closeNow(goodbye, this.#limits.closeMs)
    return this.#closing
  }

  /** Ends the channel immediately. Pending requests fail with `Unreachable`. */
  abort(reason: string): void {
    this.#finish({ code: 'broken', message: reason })
  }

  #onData(chunk: ReceivedChunk): void {
    this.#lastReceivedAt = this.#now()
    if (this.#end !== undefined) return
    const fault = this.#decoder.push(chunk)
    if (fault !== undefined) this.#failProtocol(fault)
    this.#applyBackpressure()
  }

  #onFrame(frame: RpcFrame): void {
    this.#framesReceived++
    if (this.#end !== undefined) return
    switch (frame.kind) {
      case frameKind.call: {
        const fault = this.#incoming.onCall(frame)
        if (fault !== undefined) this.#failProtocol(fault)
        return
      }
      case frameKind.reply:
        return this.#outgoing.onReply(frame.id, frame.payload)
      case frameKind.failure:
        return this.#outgoing.onFailure(frame.id, frame.payload)
      case frameKind.cancel:
        return this.#incoming.onCancel(frame.id)
      case frameKind.ping:
        return this.#push(frameKind.pong, frame.payload.subarray(0, pingBytesMax))
      case frameKind.pong:
        return
      case frameKind.hello:
        if (this.#hellos.take(1, this.#now())) return this.#onHello(frame.payload)
        return this.#failProtocol({
          code: 'TooManyHellos',
          detail: `more than ${this.#limits.hellosPerSecond} a second`
        })
      case frameKind.goodbye:
        this.#receivedGoodbye = parseGoodbye(frame.payload)
        return
    }
  }

  #onHello(payload: Uint8Array): void {
    try {
      this.#init.onHello?.(payload)
    } catch (thrown) {
      const code = thrown instanceof InstarError ? thrown.code : 'BadHello'
      this.#closing ??= this.#closeNow({ code, message: messageOf(thrown) }, 0)
    }
  }

  #push(kind: FrameKind, payload?: Uint8Array): void {
    if (this.#end === undefined) this.#sendQueue.pushFrame(kind, 0, payload)
  }

  #onSettled(): void {
    this.#applyBackpressure()
    if (this.#onQuiet !== undefined && this.#outgoing.size === 0 && this.#incoming.size === 0) this.#onQuiet()
  }

  /**
   * Applies backpressure: pauses reading if unsent responses, or the arguments of running calls, use too many bytes. Resumes when both are
   * at most half of their limits.
   */
  #applyBackpressure(): void {
    this.#share?.reportHeldBytes(this.#sendQueue.bytes + this.#incoming.bytes + this.#decoder.buffered)
    // Check whether the channel has ended, because `reportHeldBytes` closes the channel if the caller exceeds its quota.
    if (this.#end !== undefined) return
    const { queuedBytesMax, servingBytesMax } = this.#limits
    const part = this.#paused ? 0.5 : 1
    const full = this.#sendQueue.bytes > queuedBytesMax * part || this.#incoming.bytes > servingBytesMax * part
    if (full === this.#paused) return
    this.#paused = full
    if (full) {
      this.#transport.pause()
    } else {
      this.#lastReceivedAt = this.#now()
      this.#transport.resume()
    }
  }

  #startHeartbeat(): NodeJS.Timeout | undefined {
    const spans = [this.#limits.keepaliveMs, this.#limits.silenceMs, this.#limits.stallMs].filter(ms => ms > 0)
    if (spans.length === 0) return undefined
    return setInterval(() => this.#onHeartbeat(), Math.max(10, Math.min(...spans) / 3)).unref()
  }

  #onHeartbeat(): void {
    const { stallMs, silenceMs, keepaliveMs } = this.#limits
    const { frames, fullSince, bytes } = this.#sendQueue
    const time = this.#now()
    if (frames !== this.#lastSentFrames) {
      this.#lastSentFrames = frames
      this.#lastSentAt = time
    }
    if (stallMs > 0 && fullSince !== undefined && time - fullSince >= stallMs) {
      this.#finish({ code: 'stalled', message: `${this.#name} accepted no bytes for ${stallMs} ms` })
    } else if (silenceMs > 0 && !this.#paused && time - this.#lastReceivedAt >= silenceMs) {
      this.#finish({ code: 'silent', message: `${this.#name} was silent for ${silenceMs} ms` })
    } else if (keepaliveMs > 0 && time - this.#lastSentAt >= keepaliveMs && bytes === 0) {
      this.#push(frameKind.ping)
    }
  }

  #failProtocol(fault: ProtocolFault): void {
    this.#finish({ code: 'protocol', message: `${this.#name} broke the protocol: ${fault.code}, ${fault.detail}` })
  }

  /** Ends the channel. All shutdown paths go through this function. */
  #finish(reason: ChannelCloseReason): void {
    if (this.#end !== undefined) return
    this.#end = reason
    clearInterval(this.#heartbeat)
    this.#outgoing.failAll(reason.message)
    this.#incoming.abandonAll()
    this.#share?.close()
    this.#sendQueue.clear()
    this.#onQuiet?.()
    const orderly = reason.code === 'closed' || reason.code === 'goodbye'
    // Do not await the transport's `close`: a failure would only mean that the other end has already disconnected.
    if (orderly) this.#transport.close().catch(() => this.#transport.abort(new Error(reason.message)))
    else this.#transport.abort(new Error(reason.message))
    this.#ended.resolve(reason)
  }

  #onTransportEnd(error?: Error): void {
    if (this.#receivedGoodbye !== undefined) {
      this.#finish({
        code: 'goodbye',
        message: `${this.#name} closed the connection: ${this.#receivedGoodbye.message}`,
        goodbye: this.#receivedGoodbye
      })
    } else if (this.#closing !== undefined) {
      this.#finish({ code: 'closed', message: 'the connection was closed here' })
    } else {
      const why = error === undefined ? 'it ended without a goodbye' : messageOf(error)
      this.#finish({ code: 'broken', message: `the connection to ${this.#name} broke: ${why}` })
    }
  }

  async #closeNow(goodbye: GoodbyeFrame, waitMs: number): Promise<void> {
    this.#incoming.refuseAll('the connection is closing')
    this.#push(frameKind.goodbye, encodeGoodbye(goodbye))
    if (waitMs > 0 && (this.#outgoing.size > 0 || this.#incoming.size > 0))
      await waitAtMost(waitMs, new Promise<void>(quiet => (this.#onQuiet = quiet)))
    await waitAtMost(this.#limits.closeMs, this.#sendQueue.idle())
    this.#finish({ code: 'closed', message: `the connection was closed here: ${goodbye.message}` })
  }
}

const pingBytesMax = 64

/** The last frame that a sender writes to a channel. It gives the reason for closing. */
export interface GoodbyeFrame {
  readonly code: string
  readonly message: string
}

export function encodeGoodbye({ code, message }: GoodbyeFrame): Uint8Array {
  return Buffer.from(JSON.stringify({ code, message: message.slice(0, 500) }))
}

/** Parses the payload of a goodbye frame. Never throws. A malformed payload becomes a goodbye with the message "no reason given". */
export function parseGoodbye(payload: Uint8Array): GoodbyeFrame {
  const json = parseBoundedJson(payload, { bytesMax: 4096, depthMax: 2, itemsMax: 16 })
  const fields = (json.verdict === 'accept' ? json.value : null) as Partial<Record<string, unknown>> | null
  const { code, message } = typeof fields === 'object' && fields !== null ? fields : {}
  return {
    code: typeof code === 'string' ? code.slice(0, 40) : 'Closing',
    message: typeof message === 'string' ? message.slice(0, 500) : 'no reason given'
  }
}

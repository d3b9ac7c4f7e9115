import { CallError, InstarError, messageOf } from '@instar/core'
import type { CallHeader } from '../call/call-header.js'
import { createFrameDecoder } from '../frame/decoder.js'
import {
  frameHeadBytes,
  frameKind,
  writeFrameHead,
  type Frame,
  type FrameKind,
  type ProtocolFault
} from '../frame/frame.js'
import type { FrameTransport } from '../transport/frame-transport.js'
import { createRate } from '../connection/rate.js'
import type { CallHandler, Cancellation } from './call-handler.js'
import type { CallerQuotas } from './caller-quotas.js'
import { encodeGoodbye, parseGoodbye, type Goodbye } from './goodbye.js'
import { createIncomingCalls } from './incoming-calls.js'
import { defaultChannelLimits, type ChannelLimits } from './limits.js'
import { createOutbox } from './outbox.js'
import { createOutgoingCalls } from './outgoing-calls.js'

export interface ChannelInit {
  readonly transport: FrameTransport
  /** Answers calls from the other end. Without a handler they fail with `UnknownMethod`. */
  readonly onCall?: CallHandler
  /** Receives the payload of each hello frame. If it throws, the channel ends with the error's message. */
  readonly onHello?: (payload: Uint8Array) => void
  readonly limits?: Partial<ChannelLimits>
  /** Limits shared by all channels of the same caller, identified by `name`. If absent, only this channel's own limits apply. */
  readonly quotas?: CallerQuotas
  /**
   * Whether the channel connects a peer to its own host process. On any other channel, a call header with a `caller` or `peer` field ends
   * the channel.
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

export type ChannelEndCode = 'closed' | 'goodbye' | 'broken' | 'protocol' | 'silent' | 'stalled'

/** Why a channel ended. The codes `closed` and `goodbye` mean a normal end; all other codes mean a failure. */
export interface ChannelEnd {
  readonly code: ChannelEndCode
  readonly message: string
  readonly goodbye?: Goodbye
}

export interface ChannelCounters {
  readonly framesSent: number
  readonly framesReceived: number
  readonly bytesSent: number
  readonly bytesReceived: number
  /** The number of writes to the transport. If calls are frequent, one write contains several frames. */
  readonly sends: number
  readonly pending: number
  readonly serving: number
  readonly bytesQueued: number
}

/** One framed stream that carries calls in both directions at the same time. */
export interface Channel {
  /**
   * Sends a call and resolves with the encoded result. The call times out after `header.remainingMs`. Do not change `body` afterwards.
   *
   * @throws CallError with `executed: no` if the frame has not left this process
   */
  request(header: CallHeader, body: Uint8Array, options?: RequestOptions): Promise<Uint8Array>
  sendHello(payload: Uint8Array): void
  /** False once the channel has ended, is closing or has received a goodbye. While it is false, new requests fail immediately. */
  readonly open: boolean
  /** Resolves when the channel has ended for any reason. Never rejects. */
  readonly closed: Promise<ChannelEnd>
  counters(): ChannelCounters
  /** Sends a goodbye, waits at most `limits.closeMs` for running calls in both directions, and closes. Idempotent. */
  close(goodbye?: Goodbye): Promise<void>
  /** Ends the channel immediately. Pending requests fail with `Unreachable`. */
  abort(reason: string): void
}

/**
 * Creates a channel on a transport. The channel then owns the transport, and accepts calls immediately. Between peers use `greet`, which
 * exchanges hellos first.
 */
export function createChannel(init: ChannelInit): Channel {
  const { transport, now = () => performance.now(), name = 'the other end', isLocal = false } = init
  const limits: ChannelLimits = { ...defaultChannelLimits, ...init.limits }
  const ended = Promise.withResolvers<ChannelEnd>()
  let end: ChannelEnd | undefined
  let closing: Promise<void> | undefined
  let receivedGoodbye: Goodbye | undefined
  let paused = false
  let lastSentFrames = 0
  let lastSentAt = now()
  let lastReceivedAt = now()
  let framesReceived = 0
  let bytesReceived = 0
  let onQuiet: (() => void) | undefined

  const outbox = createOutbox({
    transport,
    sendBytes: limits.sendBytes,
    now,
    isBusy: () => outgoing.size + incoming.size > 1,
    onFlushed: adjustReading
  })
  const outgoing = createOutgoingCalls({ outbox, limits, now, onSettled })
  const share = init.quotas?.open(name, reason => finish({ code: 'stalled', message: reason }))
  const incoming = createIncomingCalls({ outbox, limits, share, handler: init.onCall, isLocal, now, onSettled })
  const mayAcceptHello = createRate({ perSecond: limits.hellosPerSecond, atOnce: limits.hellosAtOnce, now })
  const decoder = createFrameDecoder({ payloadBytesMax: limits.frameBytesMax, onFrame })
  const heartbeat = startHeartbeat()

  function onFrame(frame: Frame): void {
    framesReceived++
    if (end !== undefined) return
    switch (frame.kind) {
      case frameKind.call: {
        const wrong = incoming.onCall(frame)
        if (wrong !== undefined) breakOff(wrong)
        return
      }
      case frameKind.reply:
        return outgoing.onReply(frame.id, frame.payload)
      case frameKind.failure:
        return outgoing.onFailure(frame.id, frame.payload)
      case frameKind.cancel:
        return incoming.onCancel(frame.id)
      case frameKind.ping:
        return push(frameKind.pong, frame.payload.subarray(0, pingBytesMax))
      case frameKind.pong:
        return
      case frameKind.hello:
        if (mayAcceptHello()) return onHello(frame.payload)
        return breakOff({ code: 'TooManyHellos', detail: `more than ${limits.hellosPerSecond} a second` })
      case frameKind.goodbye:
        receivedGoodbye = parseGoodbye(frame.payload)
        return
    }
  }

  function onHello(payload: Uint8Array): void {
    try {
      init.onHello?.(payload)
    } catch (thrown) {
      const code = thrown instanceof InstarError ? thrown.code : 'BadHello'
      void refuse({ code, message: messageOf(thrown) })
    }
  }

  function push(kind: FrameKind, payload: Uint8Array = nothing): void {
    if (end !== undefined) return
    const head = new Uint8Array(frameHeadBytes)
    writeFrameHead(head, 0, kind, 0, payload.byteLength)
    outbox.push(head, payload)
  }

  function onSettled(): void {
    adjustReading()
    if (onQuiet !== undefined && outgoing.size === 0 && incoming.size === 0) onQuiet()
  }

  /** Pauses reading when unsent answers or the arguments of running calls exceed their byte limits. Resumes at half of each limit. */
  function adjustReading(): void {
    share?.holds(outbox.bytes + incoming.bytes + decoder.buffered)
    // The quota check in `holds` may have ended this channel.
    if (hasEnded()) return
    const part = paused ? 0.5 : 1
    const full = outbox.bytes > limits.queuedBytesMax * part || incoming.bytes > limits.servingBytesMax * part
    if (full === paused) return
    paused = full
    if (full) {
      transport.pause()
    } else {
      lastReceivedAt = now()
      transport.resume()
    }
  }

  /** This must be a function: TypeScript would otherwise assume that `end` has not changed since the last check. */
  function hasEnded(): boolean {
    return end !== undefined
  }

  function startHeartbeat(): NodeJS.Timeout | undefined {
    const spans = [limits.keepaliveMs, limits.silenceMs, limits.stallMs].filter(ms => ms > 0)
    if (spans.length === 0) return undefined
    return setInterval(beat, Math.max(10, Math.min(...spans) / 3)).unref()
  }

  function beat(): void {
    const time = now()
    if (outbox.frames !== lastSentFrames) {
      lastSentFrames = outbox.frames
      lastSentAt = time
    }
    if (limits.stallMs > 0 && outbox.fullSince !== undefined && time - outbox.fullSince >= limits.stallMs) {
      finish({ code: 'stalled', message: `${name} accepted no bytes for ${limits.stallMs} ms` })
    } else if (limits.silenceMs > 0 && !paused && time - lastReceivedAt >= limits.silenceMs) {
      finish({ code: 'silent', message: `${name} was silent for ${limits.silenceMs} ms` })
    } else if (limits.keepaliveMs > 0 && time - lastSentAt >= limits.keepaliveMs && outbox.bytes === 0) {
      push(frameKind.ping)
    }
  }

  function breakOff(wrong: ProtocolFault): void {
    finish({ code: 'protocol', message: `${name} broke the protocol: ${wrong.code}, ${wrong.detail}` })
  }

  /** Ends the channel. All shutdown paths go through this function. */
  function finish(reason: ChannelEnd): void {
    if (end !== undefined) return
    end = reason
    clearInterval(heartbeat)
    outgoing.failAll(reason.message)
    incoming.abandonAll()
    share?.close()
    outbox.clear()
    onQuiet?.()
    const orderly = reason.code === 'closed' || reason.code === 'goodbye'
    // Do not await the transport's `close`: a failure would only mean that the other end has already disconnected.
    if (orderly) transport.close().catch(() => transport.abort(new Error(reason.message)))
    else transport.abort(new Error(reason.message))
    ended.resolve(reason)
  }

  function onTransportEnd(error?: Error): void {
    if (receivedGoodbye !== undefined) {
      finish({
        code: 'goodbye',
        message: `${name} closed the connection: ${receivedGoodbye.message}`,
        goodbye: receivedGoodbye
      })
    } else if (closing !== undefined) {
      finish({ code: 'closed', message: 'the connection was closed here' })
    } else {
      const why = error === undefined ? 'it ended without a goodbye' : messageOf(error)
      finish({ code: 'broken', message: `the connection to ${name} broke: ${why}` })
    }
  }

  async function closeNow(goodbye: Goodbye, waitMs: number): Promise<void> {
    incoming.refuseAll('the connection is closing')
    push(frameKind.goodbye, encodeGoodbye(goodbye))
    if (waitMs > 0 && (outgoing.size > 0 || incoming.size > 0)) await atMost(waitMs, quiet => (onQuiet = quiet))
    await atMost(limits.closeMs, sent => void outbox.idle().then(sent))
    finish({ code: 'closed', message: `the connection was closed here: ${goodbye.message}` })
  }

  function refuse(goodbye: Goodbye): Promise<void> {
    closing ??= closeNow(goodbye, 0).then(() => undefined)
    return closing
  }

  transport.listen({
    data(chunk) {
      lastReceivedAt = now()
      bytesReceived += chunk.byteLength
      if (end !== undefined) return
      const wrong = decoder.push(chunk)
      if (wrong !== undefined) breakOff(wrong)
      adjustReading()
    },
    drain: () => outbox.drained(),
    end: onTransportEnd
  })

  return {
    request(header, body, options) {
      if (end !== undefined || closing !== undefined || receivedGoodbye !== undefined) {
        const why = end?.message ?? `the connection to ${name} is closing`
        return Promise.reject(new CallError('Unreachable', { message: why }))
      }
      return outgoing.request(header, body, options?.signal)
    },
    sendHello: payload => push(frameKind.hello, payload),
    get open() {
      return end === undefined && closing === undefined && receivedGoodbye === undefined
    },
    closed: ended.promise,
    counters: () => ({
      framesSent: outbox.frames,
      framesReceived,
      bytesSent: outbox.bytesSent,
      bytesReceived,
      sends: outbox.sends,
      pending: outgoing.size,
      serving: incoming.size,
      bytesQueued: outbox.bytes
    }),
    close(goodbye = { code: 'Closing', message: 'the connection is no longer needed' }) {
      closing ??= closeNow(goodbye, limits.closeMs)
      return closing
    },
    abort: reason => finish({ code: 'broken', message: reason })
  }
}

/** Resolves when `start` calls its callback, or after `ms`. */
function atMost(ms: number, start: (done: () => void) => void): Promise<void> {
  return new Promise(resolve => {
    const timer = setTimeout(resolve, ms)
    start(() => {
      clearTimeout(timer)
      resolve()
    })
  })
}

const nothing = new Uint8Array(0)
const pingBytesMax = 64

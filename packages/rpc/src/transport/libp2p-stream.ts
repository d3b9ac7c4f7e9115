import type { Stream } from '@libp2p/interface'
import { messageOf } from '@instar/core'
import { Uint8ArrayList } from 'uint8arraylist'
import { connectionLimits } from '../connection/limits.js'
import type { FrameTransport, TransportEvents } from './frame-transport.js'

/**
 * Uses a libp2p stream as a transport. For backpressure it calls `pause` and `resume`, which control the muxer's window updates. The
 * alternatives (`for await` and libp2p's byte-stream helpers) either lack backpressure or reset the stream if the reader is slow.
 */
export function fromLibp2pStream(stream: Stream): FrameTransport {
  let events: TransportEvents | undefined
  let ended = false

  function end(error?: Error): void {
    if (ended) return
    ended = true
    events?.end(error)
  }

  function onDrain(): void {
    // Defer the drain check. The stream has already queued a microtask that flushes its buffer, which may fill the stream again.
    queueMicrotask(() => {
      if (!ended && !stream.writableNeedsDrain) events?.drain()
    })
  }

  return {
    listen(listener) {
      events = listener
      // Enlarge the read buffer. A paused stream can still receive a full muxer window, and an overflow would reset the stream.
      stream.maxReadBufferLength = Math.max(stream.maxReadBufferLength, windowBytesMax)
      stream.addEventListener('message', event => events?.data(event.data))
      stream.addEventListener('drain', onDrain)
      // The other end has closed its direction. End the transport, because a channel needs both directions.
      stream.addEventListener('end', () => end())
      stream.addEventListener('close', event => end(event.error))
      if (stream.status !== 'open' || stream.readableEnded) queueMicrotask(() => end())
    },
    send(pieces) {
      try {
        return stream.send(new Uint8ArrayList(...pieces))
      } catch (thrown) {
        // The stream is already closed. Report the end here, because the close event may have fired before `listen` was called.
        queueMicrotask(() => end(thrown instanceof Error ? thrown : new Error(messageOf(thrown))))
        return false
      }
    },
    pause() {
      if (stream.readStatus === 'readable') stream.pause()
    },
    resume() {
      if (stream.readStatus === 'paused') stream.resume()
    },
    async close() {
      if (stream.status !== 'open') return
      const closed = new Promise<void>(resolve => {
        stream.addEventListener('close', () => resolve())
        // Closing needs a timeout, because the other end may stop reading or never close its side.
        setTimeout(() => {
          stream.abort(new Error('the other end did not close the stream'))
        }, closeTimeoutMs).unref()
      })
      await stream.close({ signal: AbortSignal.timeout(closeTimeoutMs) })
      await closed
    },
    abort(error) {
      stream.abort(error)
      queueMicrotask(() => end(error))
    }
  }
}

/** The size of a stream's read buffer: the largest flow-control window, plus room for one more frame. */
const windowBytesMax = connectionLimits.windowBytesMax + 64 * 1024

const closeTimeoutMs = 2_000

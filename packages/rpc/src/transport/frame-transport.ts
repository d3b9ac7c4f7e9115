import type { ReceivedChunk } from '../frame/frame.js'

export interface TransportEvents {
  data(chunk: ReceivedChunk): void
  /** Called when the transport accepts bytes again, after `send` returned false. */
  drain(): void
  /** The transport's last event, called when it ends. `error` is set if the connection failed. */
  end(error?: Error): void
}

/** An ordered, reliable byte stream in both directions, with backpressure. This folder contains the adapters. */
export interface FrameTransport {
  /** Registers the event handlers, which also receive any data that has already arrived. Call it once, before all other methods. */
  listen(events: TransportEvents): void
  /**
   * Sends the buffers in order. Do not change them afterwards. A result of false means that the buffers were accepted, but the caller
   * should wait for `drain` before sending more. Never throws: a broken transport reports `end`.
   */
  send(pieces: readonly Uint8Array[]): boolean
  /** Stops `data` events until `resume`. Flow control then stops the other end as well. */
  pause(): void
  resume(): void
  /** Delivers all sent bytes, then closes the transport. */
  close(): Promise<void>
  /** Closes both directions immediately. Unsent bytes are lost. */
  abort(error: Error): void
}

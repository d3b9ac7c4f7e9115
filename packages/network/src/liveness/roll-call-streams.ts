import { accept, ignore, messageOf, omitUndefined, TokenBuckets, type Verdict } from '@instar/formats'
import type { Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import type { Logger } from 'pino'
import * as z from 'zod'
import { decodeMessageContainer, encodeMessageContainer } from '../overlay/container.js'
import { rollCallLimits } from '../overlay/limits.js'
import type { Overlay } from '../overlay/overlay.js'
import { shortNameLength, type RollCallMessage } from './roll-call.js'

const protocol = '/instar/roll-call/1'

/** Unknown fields and further parts are ignored, because later releases can add some. */
const headerSchema = z.object({ asks: z.boolean().default(false), ageMs: z.int().min(0).optional() })

/** Encodes a roll call message as a container. Its single part holds the short names of the present members, without separators. */
export function encodeRollCall({ asks, present, ageMs }: RollCallMessage): Uint8Array {
  return encodeMessageContainer(omitUndefined({ asks: asks || undefined, ageMs }), [
    Buffer.from(present.join(''), 'latin1')
  ])
}

/** Decodes a message from another peer. Never throws. */
export function decodeRollCall(bytes: Uint8Array): Verdict<RollCallMessage> {
  const container = decodeMessageContainer(bytes)
  if (container.verdict !== 'accept') return container
  const header = headerSchema.safeParse(container.value.header)
  if (!header.success) return ignore('NotARollCall', 'its header has a field of the wrong type')
  const names = Buffer.from(container.value.parts[0] ?? []).toString('latin1')
  const present = Array.from({ length: Math.floor(names.length / shortNameLength) }, (_, i) =>
    names.slice(i * shortNameLength, (i + 1) * shortNameLength)
  )
  return accept({ ...header.data, present })
}

interface OutboundStream {
  readonly stream: Stream
  readonly frames: ReturnType<typeof lpStream>
}

/** Carries the messages of roll calls. Each direction has one stream, which stays open, because opening it costs more than a roll call. */
export class RollCallStreams {
  readonly #overlay: Overlay
  readonly #log: Logger
  readonly #outgoing = new Map<string, Promise<OutboundStream | undefined>>()
  readonly #rateLimiter = new TokenBuckets({
    perSecond: rollCallLimits.bytesPerSecond,
    atOnce: 2 * rollCallLimits.messageBytesMax,
    now: () => performance.now()
  })

  constructor(overlay: Overlay, log: Logger) {
    this.#overlay = overlay
    this.#log = log
  }

  /** Registers the handler for incoming roll call messages. Call it before the overlay starts. */
  async start(onMessage: (from: string, message: RollCallMessage) => void): Promise<void> {
    const { messageBytesMax, messageCostBytes } = rollCallLimits
    const read = async (stream: Stream, peer: string): Promise<void> => {
      const frames = lpStream(stream, { maxDataLength: messageBytesMax, maxBufferSize: 2 * messageBytesMax })
      // The loop ends only by throwing, and the overlay then resets the stream.
      for (;;) {
        const message = decodeRollCall((await frames.read()).subarray())
        if (message.verdict !== 'accept') throw new Error(message.detail)
        const bytes = messageCostBytes + shortNameLength * message.value.present.length
        if (this.#rateLimiter.spend(peer, bytes) > 0) throw new Error('the peer sends too much')
        onMessage(peer, message.value)
      }
    }
    this.#overlay.on('disconnected', peer => this.#outgoing.delete(peer))
    await this.#overlay.handle(protocol, read, { maxInboundStreams: 2 })
  }

  /**
   * Sends a message after all earlier ones to the same peer. Does nothing unless that peer is still a neighbour and is allowed to see the
   * member list. It never dials.
   */
  send(peer: string, message: RollCallMessage): void {
    if (!this.#overlay.neighbours().has(peer) || !this.#overlay.privacy.maySeeMembers(peer)) return
    const signal = AbortSignal.timeout(rollCallLimits.sendMs)
    const write = async (open: OutboundStream | undefined): Promise<OutboundStream | undefined> => {
      try {
        if (!this.#overlay.neighbours().has(peer)) return open
        signal.throwIfAborted()
        if (open?.stream.writeStatus !== 'writable') {
          const stream = await this.#overlay.openStream(peer, protocol, { signal })
          open = { stream, frames: lpStream(stream, { maxBufferSize: 1 }) }
        }
        await open.frames.write(encodeRollCall(message), { signal })
        return open
      } catch (thrown) {
        // A lost message is harmless: other neighbours deliver the same names, and a later sync corrects a wrong result.
        this.#log.debug({ peer, cause: messageOf(thrown) }, 'could not send a message of a roll call')
        open?.stream.abort(thrown as Error)
        return undefined
      }
    }
    this.#outgoing.set(peer, Promise.resolve(this.#outgoing.get(peer)).then(write))
  }
}

import { InstarError, messageOf } from '@instar/formats'
import type { Stream } from '@libp2p/interface'
import { lpStream, type LengthPrefixedStream } from '@libp2p/utils'
import { compress, decompress } from '../overlay/compression.js'
import { withStallTimeout } from '../overlay/bulk-transfer.js'
import { decodeSyncMessage, encodeSyncMessage, type SyncMessage, syncMessageBytesMax } from './messages.js'

/** The other peer sent data that a correct peer never sends. */
export class PeerLied extends Error {
  override readonly name = 'PeerLied'
}

/** The other peer runs a release of Instar whose messages this release cannot read. */
export class PeerIsNewer extends Error {
  override readonly name = 'PeerIsNewer'
}

/** The other peer did not respond before the timeout. */
export class PeerStalled extends Error {
  override readonly name = 'PeerStalled'
}

/** Sends and receives the messages of one sync exchange. Each message has a timeout and a size limit. All sizes count before compression. */
export class SyncMessageStream {
  readonly #stream: Stream
  readonly #messageTimeoutMs: number
  readonly #signal: AbortSignal
  readonly #onSent: (bytes: number) => void
  #receivedBytes = 0
  readonly #frames: LengthPrefixedStream

  /**
   * @param messageTimeoutMs - how long the other side may stall within one message
   * @param onSent - runs before each message is sent, with its size. If it throws, the message is not sent.
   */
  constructor(
    stream: Stream,
    messageTimeoutMs: number,
    signal: AbortSignal,
    onSent: (bytes: number) => void = () => undefined
  ) {
    this.#stream = stream
    this.#messageTimeoutMs = messageTimeoutMs
    this.#signal = signal
    this.#onSent = onSent
    this.#frames = lpStream(stream, { maxDataLength: syncMessageBytesMax, maxBufferSize: 2 * syncMessageBytesMax })
  }

  async send(message: SyncMessage): Promise<void> {
    const bytes = encodeSyncMessage(message)
    this.#onSent(bytes.length)
    await this.#runWithTimeout(limit => this.#frames.write(compress(bytes, syncMessageBytesMax), { signal: limit }))
  }

  /**
   * Returns the next message. @returns undefined if the other side has ended the exchange @throws PeerLied, PeerStalled,
   * PeerIsNewer, InstarError Unreachable
   */
  async receive(): Promise<SyncMessage | undefined> {
    const bytes = await this.#runWithTimeout(async limit => {
      try {
        return decompress((await this.#frames.read({ signal: limit })).subarray(), syncMessageBytesMax)
      } catch (thrown) {
        if ((thrown as Error).name === 'UnexpectedEOFError') return undefined
        throw thrown
      }
    })
    if (bytes === undefined) return undefined
    this.#receivedBytes += bytes.length
    const message = decodeSyncMessage(bytes)
    if (message.verdict === 'ignore') throw new PeerIsNewer(message.detail)
    if (message.verdict !== 'accept') throw new PeerLied(`${message.code}: ${message.detail}`)
    return message.value
  }

  /** The total size of all messages that were received in this exchange. */
  get receivedBytes(): number {
    return this.#receivedBytes
  }

  close(): void {
    this.#stream.close().catch((thrown: unknown) => this.#stream.abort(thrown as Error))
  }

  #runWithTimeout<T>(operation: (signal: AbortSignal) => Promise<T>): Promise<T> {
    return withStallTimeout(this.#stream, this.#messageTimeoutMs, async timeout => {
      try {
        return await operation(AbortSignal.any([this.#signal, timeout]))
      } catch (thrown) {
        if (timeout.aborted) throw new PeerStalled(`no message in ${this.#messageTimeoutMs} ms`)
        const { name } = thrown as Error
        if (name.startsWith('InvalidDataLength')) throw new PeerLied('a message is larger than agreed')
        // Requests and responses alternate, so the buffer overflows only if the other peer sends unsolicited messages.
        if (name === 'StreamBufferError') throw new PeerLied('it sent more than was asked for')
        throw new InstarError('Unreachable', `The exchange broke off: ${messageOf(thrown)}.`, { cause: thrown })
      }
    })
  }
}

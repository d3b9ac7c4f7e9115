// The application's end of its connection to the Instar peer; see docs/internals/protocol/topics.md.

import { connect, type Socket } from 'node:net'
import { createInterface } from 'node:readline'
import type { Envelope } from './envelope.js'
import { MessageRefusedError, type RefusalCode } from './refusal.js'

/** The value of the environment variable `INSTAR_TOPICS`, which the peer sets for its program. If `topics` is empty, it is the only field. */
export interface PeerSettings {
  readonly socket: string
  readonly key: string
  /** The version of the running release. */
  readonly version: number
  /** The version that has introduced that release's contract. */
  readonly contract: number
  /** The topics of that contract, by name. `first` is the version of the first contract with the topic. */
  readonly topics: Readonly<Record<string, { readonly first: number; readonly fingerprint: string }>>
}

interface ConversionResponse {
  readonly id: number
  /** The converted message in base64. */
  readonly message?: string
  readonly code: RefusalCode
  readonly reason: string
}

interface MessageCount {
  readonly topic: string
  readonly version: number
  readonly outcome: RefusalCode | 'ok'
  count: number
}

const reportDelayMs = 1000
/** Beyond this many waiting bytes, broadcasts are refused. Each request counts with a surcharge, which covers its promise. */
const waitingBytesMax = 32 * 1024 * 1024
const requestOverheadBytes = 1024

/** Asks the peer to convert messages, and reports counts to it. It connects on demand, and never keeps an idle process alive. */
export class PeerLink {
  readonly #settings: PeerSettings
  readonly #waiting = new Map<number, (response: ConversionResponse) => void>()
  readonly #counts = new Map<string, MessageCount>()
  #socket: Socket | undefined
  #reportTimer: NodeJS.Timeout | undefined
  #waitingBytes = 0
  #lastId = 0

  constructor(settings: PeerSettings) {
    this.#settings = settings
  }

  /** Returns a message in the encoding of this release. @throws MessageRefusedError */
  async convert(topic: string, { version, encoded }: Envelope, isBroadcast: boolean): Promise<Uint8Array> {
    if (isBroadcast && this.#waitingBytes > waitingBytesMax)
      throw new MessageRefusedError('Busy', 'too many messages wait for their conversion')
    const [id, size] = [++this.#lastId, encoded.length + requestOverheadBytes]
    const message = Buffer.from(encoded.buffer, encoded.byteOffset, encoded.length).toString('base64')
    this.#waitingBytes += size
    const response = await new Promise<ConversionResponse>(resolve => {
      this.#waiting.set(id, resolve)
      this.#send({ id, topic, version, message, isBroadcast })
    })
    this.#waitingBytes -= size
    if (response.message === undefined) throw new MessageRefusedError(response.code, response.reason)
    return new Uint8Array(Buffer.from(response.message, 'base64'))
  }

  /** Counts a received broadcast. The peer gets the sums within a second. */
  count(topic: string, claimed: number, outcome: MessageCount['outcome']): void {
    // A stranger can name any version. With these two outcomes, the peer has not confirmed that it exists.
    const version = outcome === 'NotYet' || outcome === 'Busy' ? 0 : claimed
    const key = `${topic} ${version} ${outcome}`
    const known = this.#counts.get(key)
    if (known === undefined) this.#counts.set(key, { topic, version, outcome, count: 1 })
    else known.count++
    this.#reportTimer ??= setTimeout(() => this.#report(), reportDelayMs).unref()
  }

  /** Reports the last counts, and closes the connection. A later request opens a new one. */
  close(): void {
    this.#report()
    this.#socket?.destroySoon()
  }

  #report(): void {
    clearTimeout(this.#reportTimer)
    this.#reportTimer = undefined
    if (this.#counts.size > 0) this.#send({ counts: [...this.#counts.values()] })
    this.#counts.clear()
  }

  #send(record: object): void {
    const socket = (this.#socket ??= this.#connect())
    // Send all requests of one turn of the event loop together.
    if (socket.writableCorked === 0) {
      socket.cork()
      setImmediate(() => socket.uncork())
    }
    socket.write(`${JSON.stringify(record)}\n`)
    if (this.#waiting.size > 0) socket.ref()
  }

  #connect(): Socket {
    const socket = connect(this.#settings.socket).unref()
    let reason = 'the connection to the Instar peer has closed'
    createInterface({ input: socket })
      .on('line', line => this.#receive(line))
      .on('error', (error: Error) => (reason = `the Instar peer cannot be reached: ${error.message}`))
    // Errors need no further handling, because a `close` event follows each of them.
    socket.on('error', () => undefined)
    socket.once('close', () => {
      this.#socket = undefined
      for (const id of this.#waiting.keys()) this.#settle({ id, code: 'Busy', reason })
    })
    socket.write(`${JSON.stringify({ key: this.#settings.key })}\n`)
    return socket
  }

  #receive(line: string): void {
    try {
      this.#settle(JSON.parse(line) as ConversionResponse)
    } catch {
      // The peer has ended in the middle of a line. The `close` event refuses the waiting messages.
    }
  }

  #settle(response: ConversionResponse): void {
    this.#waiting.get(response.id)?.(response)
    this.#waiting.delete(response.id)
    if (this.#waiting.size === 0) this.#socket?.unref()
  }
}

import { EventEmitter, once } from 'node:events'
import { get, type ClientRequest } from 'node:http'

const openBatchSize = 100
const eventsTimeoutMs = 60_000

/** Reads server-sent events, with one connection for each subscriber. A missing, wrong or additional event fails the benchmark. */
export class EventStreamSubscribers {
  readonly #signal: AbortSignal
  readonly #requests: ClientRequest[] = []
  readonly #events = new EventEmitter()
  /** The indexes of the subscribers whose event has not arrived yet. */
  #waiting = new Set<number>()
  #expectedText = ''
  #failure: string | undefined

  constructor(signal: AbortSignal) {
    this.#signal = signal
  }

  /** Subscribes to each URL, and waits for all first results. */
  async open(urls: readonly string[]): Promise<void> {
    for (let at = 0; at < urls.length; at += openBatchSize) {
      this.#waiting = new Set(urls.slice(at, at + openBatchSize).map(url => this.#subscribe(url)))
      await this.#waitForEvents()
    }
  }

  /** Runs `write`, and waits until each subscriber has got one event that contains the text. */
  async expectEvent(text: string, write: () => Promise<unknown>): Promise<void> {
    this.#expectedText = text
    this.#waiting = new Set(this.#requests.keys())
    await write()
    await this.#waitForEvents()
  }

  close(): void {
    for (const request of this.#requests) request.destroy()
  }

  #subscribe(url: string): number {
    const index = this.#requests.length
    const request = get(url, { agent: false, headers: { accept: 'text/event-stream' } }, response => {
      let rest = ''
      response.setEncoding('utf8').on('data', (part: string) => {
        const lines = (rest + part).split('\n')
        rest = lines.pop() ?? ''
        for (const line of lines) if (line.startsWith('data:')) this.#onEvent(index, line)
      })
      response.on('close', () => this.#fail(`the stream of ${url} has ended, with status ${response.statusCode}`))
    })
    this.#requests.push(request.on('error', error => this.#fail(`${url}: ${error.message}`)))
    return index
  }

  #onEvent(index: number, line: string): void {
    if (!this.#waiting.delete(index) || !line.includes(this.#expectedText))
      this.#fail(`subscriber ${index} got an unexpected event: ${line}`)
    else if (this.#waiting.size === 0) this.#events.emit('settled')
  }

  #fail(failure: string): void {
    this.#failure ??= failure
    this.#events.emit('settled')
  }

  async #waitForEvents(): Promise<void> {
    this.#signal.throwIfAborted()
    if (this.#waiting.size > 0 && this.#failure === undefined) {
      const timer = setTimeout(() => this.#fail(`${this.#waiting.size} subscribers got no event`), eventsTimeoutMs)
      await once(this.#events, 'settled', { signal: this.#signal }).finally(() => clearTimeout(timer))
    }
    if (this.#failure !== undefined) throw new Error(this.#failure)
  }
}

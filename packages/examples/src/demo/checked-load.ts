import { randomInt } from 'node:crypto'
import { setTimeout as pause } from 'node:timers/promises'
import { CallError, messageOf } from '@instar/formats'
import { ringIsChangingReason } from '../store/replica.js'

/** A client of the example store, such as one that calls version 1 or the gateway. Each call may go to a different peer. */
export interface StoreClient {
  readonly name: string
  /** Returns all values of a key. More than one value is a conflict. */
  read(key: string): Promise<readonly string[]>
  /** Writes a value. It replaces the values that the last `read` of this key returned. */
  write(key: string, value: string): Promise<void>
}

/** The numbers of successful and retried calls of one client. */
export interface ClientCallCounts {
  answered: number
  /** The number of retries, which happen while a peer is switching versions or is down, or while the ring is changing. */
  repeated: number
}

/** The pause between two edits of one client. It leaves processor time for the peers. */
const pauseMs = 60
const retryTimeoutMs = 90_000

/**
 * A workload that edits pages through several clients, and verifies every response. Calls for one key never overlap, so exactly one
 * response is correct.
 */
export class SelfCheckingWorkload {
  /** The last acknowledged value of each key. */
  readonly expected = new Map<string, string>()
  readonly counts = new Map<string, ClientCallCounts>()
  readonly #pages: ReadonlyMap<string, string>
  readonly #idleKeys: string[]
  readonly #onError: (error: Error) => void
  readonly #running = new Map<StoreClient, { readonly stop: AbortController; readonly ended: Promise<void> }>()
  #edits = 0

  /** Creates the workload without starting it. @param onError runs when a started client gets a wrong response or an error. That client then stops */
  constructor(pages: ReadonlyMap<string, string>, onError: (error: Error) => void) {
    this.#pages = pages
    this.#idleKeys = [...pages.keys()]
    this.#onError = onError
  }

  /** Stores every page. @throws Error if a call fails */
  async fill(client: StoreClient): Promise<void> {
    await Promise.all([...this.#pages].map(([key, text]) => this.#write(client, key, text)))
  }

  /** Reads and verifies every page. Stop all clients first. @throws Error if a response is wrong */
  async readAll(client: StoreClient): Promise<void> {
    await Promise.all([...this.#pages.keys()].map(key => this.#read(client, key)))
  }

  /** Lets each client read and edit random pages until `stop`. */
  start(...clients: readonly StoreClient[]): void {
    for (const client of clients) {
      const stop = new AbortController()
      this.#running.set(client, { stop, ended: this.#keepEditing(client, stop.signal).catch(this.#onError) })
    }
  }

  /** Stops all clients, and waits for their last responses. */
  async stop(): Promise<void> {
    const running = [...this.#running.values()]
    this.#running.clear()
    for (const { stop } of running) stop.abort()
    await Promise.all(running.map(({ ended }) => ended))
  }

  async #keepEditing(client: StoreClient, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const [key = ''] = this.#idleKeys.splice(randomInt(this.#idleKeys.length), 1)
      await this.#read(client, key)
      await this.#write(client, key, `<!-- edit ${++this.#edits} -->\n${this.#pages.get(key) ?? ''}`)
      await pause(pauseMs)
      this.#idleKeys.push(key)
    }
  }

  async #read(client: StoreClient, key: string): Promise<void> {
    const values = await this.#call(client, () => client.read(key))
    const expected = this.expected.get(key) ?? ''
    if (values.length === 1 && values[0] === expected) return
    throw new Error(`${client.name}: ${key} is ${firstLines(values)}, but should be ${firstLines([expected])}`)
  }

  async #write(client: StoreClient, key: string, value: string): Promise<void> {
    await this.#call(client, () => client.write(key, value))
    this.expected.set(key, value)
  }

  async #call<T>({ name }: StoreClient, call: () => Promise<T>): Promise<T> {
    const counts = this.counts.get(name) ?? { answered: 0, repeated: 0 }
    this.counts.set(name, counts)
    const endMs = performance.now() + retryTimeoutMs
    for (;;) {
      try {
        const result = await call()
        counts.answered++
        return result
      } catch (cause) {
        if (!isRetryable(cause) || performance.now() > endMs) throw new Error(`${name}: ${messageOf(cause)}`, { cause })
        counts.repeated++
        await pause(pauseMs)
      }
    }
  }
}

/**
 * Whether a failed call should be retried. Instar does not retry an interrupted flow. The methods of this store are idempotent, so its
 * clients retry them.
 */
function isRetryable(error: unknown): boolean {
  if (!(error instanceof CallError)) return false
  const interrupted = /^(AnswerTooOld|DeadlineExceeded|NotYet|Unreachable|Upgrading)$/
  // If a flow's own call to a store fails, the flow reports `Failed`. The original error code is then in the message.
  const code = /failed with (\w+)/.exec(error.message)?.[1] ?? error.code
  return interrupted.test(code) || error.message.includes(ringIsChangingReason)
}

function firstLines(values: readonly string[]): string {
  return JSON.stringify(values.map(value => value.split('\n', 1)[0]))
}

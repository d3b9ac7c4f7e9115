import { CallError, messageOf, setAndEvictOldest } from '@instar/formats'
import type { CallKind } from '../call/call-header.js'

/** Identifies one request. All attempts of the request have the same session and number (§12). */
export interface RequestId {
  readonly session: string
  readonly seq: number
  /** All requests with a lower sequence number are done: the caller has their responses. */
  readonly doneBelow: number
  /** Whether an earlier attempt of this request may have run. */
  readonly isRepeat: boolean
}

/** A request's sequence number in a session. The number stays reserved until `end` is called. */
export interface ReservedSequenceNumber {
  readonly session: string
  /** Returns the id for the next attempt. `doneBelow` can differ between attempts. */
  id(isRepeat: boolean): RequestId
  /** Releases the sequence number, once the request will not be sent again. Idempotent. */
  end(): void
}

/**
 * Requests a new session from the peer, without retries, and returns the session's name.
 * @throws CallError
 */
export type SessionOpener = () => Promise<string>

export const sessionRequestsInFlightMax = 256

/**
 * Assigns sequence numbers to one caller's commands to one peer, so that a retried command runs only once (§12). At most 256 commands are
 * in flight, and further commands wait.
 *
 * The caller must open the session explicitly, and the peer refuses requests from unknown sessions. A command therefore cannot run twice
 * even if the peer has forgotten the session.
 */
export class CallerSession {
  readonly #waitingMax: number
  /**
   * Callbacks that wake the queued requests. A callback receives a reserved sequence number, or undefined if its request must open the
   * session first.
   */
  readonly #waiting = new Set<(request?: ReservedSequenceNumber) => void>()
  #numbers: SequenceWindow | undefined
  #isOpening = false

  /** Creates a session. @param init.waitingMax maximum number of requests that can queue for a sequence number */
  constructor({ waitingMax = 4096 }: { readonly waitingMax?: number } = {}) {
    this.#waitingMax = waitingMax
  }

  /** True if no request is in flight or waiting. */
  get isIdle(): boolean {
    return !this.#isOpening && this.#waiting.size === 0 && (this.#numbers?.isIdle ?? true)
  }

  /** Reserves a sequence number without waiting. Returns undefined if the session is full or not open. */
  tryBegin(): ReservedSequenceNumber | undefined {
    return this.#waiting.size === 0 && this.#numbers?.hasRoom === true ? this.#reserve(this.#numbers) : undefined
  }

  /**
   * Reserves a sequence number, waiting if the session is full. If the session is not open yet, one waiting request opens it.
   *
   * @throws CallError with `executed: no`: the error of `open`, DeadlineExceeded if the signal aborts, or Busy if too many requests wait
   */
  async begin(
    open: SessionOpener,
    { signal }: { readonly signal?: AbortSignal } = {}
  ): Promise<ReservedSequenceNumber> {
    const request = this.tryBegin()
    if (request !== undefined) return request
    if (this.#numbers === undefined && !this.#isOpening) {
      this.#isOpening = true
      return this.#openBy(open)
    }
    return (await this.#waitInQueue(signal)) ?? this.#openBy(open)
  }

  /** Call this when the peer has forgotten the named session. The next request opens a new session. */
  markLost(name: string): void {
    if (this.#numbers?.name !== name) return
    this.#numbers = undefined
    this.#startWaiting()
  }

  #reserve(mine: SequenceWindow): ReservedSequenceNumber {
    const seq = mine.take()
    return {
      session: mine.name,
      id: isRepeat => ({ session: mine.name, seq, doneBelow: mine.doneBelow, isRepeat }),
      end: () => {
        if (mine.release(seq)) this.#startWaiting()
      }
    }
  }

  #startWaiting(): void {
    for (const next of this.#waiting) {
      if (this.#isOpening || this.#numbers?.hasRoom === false) return
      this.#waiting.delete(next)
      this.#isOpening = this.#numbers === undefined
      next(this.#numbers && this.#reserve(this.#numbers))
    }
  }

  async #openBy(open: SessionOpener): Promise<ReservedSequenceNumber> {
    try {
      this.#numbers = new SequenceWindow(await open())
      return this.#reserve(this.#numbers)
    } catch (thrown) {
      // Report `executed: no`: the peer may have opened a session, but the command itself was never sent.
      if (thrown instanceof CallError) throw new CallError(thrown.code, { ...thrown.detail, executed: 'no' })
      throw new CallError('Failed', { message: `no session could be opened: ${messageOf(thrown)}` })
    } finally {
      this.#isOpening = false
      this.#startWaiting()
    }
  }

  #waitInQueue(signal: AbortSignal | undefined): Promise<ReservedSequenceNumber | undefined> {
    if (this.#waiting.size >= this.#waitingMax) {
      return Promise.reject(new CallError('Busy', { message: `${this.#waitingMax} requests wait in this session` }))
    }
    return new Promise((resolve, reject) => {
      const start = (request?: ReservedSequenceNumber): void => {
        signal?.removeEventListener('abort', onAbort)
        resolve(request)
      }
      const onAbort = (): void => {
        this.#waiting.delete(start)
        const message = 'the deadline passed while earlier requests of the session were not answered'
        reject(new CallError('DeadlineExceeded', { message }))
      }
      if (signal?.aborted === true) {
        onAbort()
        return
      }
      signal?.addEventListener('abort', onAbort, { once: true })
      this.#waiting.add(start)
    })
  }
}

/** Hands out the request numbers of one session, starting at 1. */
class SequenceWindow {
  readonly name: string
  #next = 1
  #doneBelow = 1
  readonly #inFlight = new Set<number>()

  constructor(name: string) {
    this.name = name
  }

  /** The lowest sequence number in flight, or the next unused number if no request is in flight. */
  get doneBelow(): number {
    while (this.#doneBelow < this.#next && !this.#inFlight.has(this.#doneBelow)) this.#doneBelow++
    return this.#doneBelow
  }

  /**
   * Whether another request can start. Its sequence number must fit in a sliding window that begins at `doneBelow`. The window is limited
   * because the peer must store the response to every request in it.
   */
  get hasRoom(): boolean {
    return this.#next - this.doneBelow < sessionRequestsInFlightMax
  }

  get isIdle(): boolean {
    return this.#inFlight.size === 0
  }

  take(): number {
    this.#inFlight.add(this.#next)
    return this.#next++
  }

  /** Releases a sequence number. Returns false if it was already released. */
  release(seq: number): boolean {
    return this.#inFlight.delete(seq)
  }
}

/** Maximum number of cached sessions. The oldest session is evicted first, and replacing it later costs one extra request. */
const sessionsMax = 1024

/** Keeps the sessions of one caller, separately for each peer that it calls (§12). */
export class CallerSessionPool {
  readonly #sessions = new Map<string, CallerSession>()

  /**
   * Returns the session for a call. All commands to one peer share a session, regardless of version. Flows and calls of unknown kind do not
   * use that shared session, because a long call would stall it.
   *
   * @param kind the kind of method, if known
   */
  sessionFor(peer: string, kind: CallKind | undefined): CallerSession {
    return kind === 'command' ? this.#at(peer) : this.#idleAt(peer)
  }

  #at(key: string): CallerSession {
    const known = this.#sessions.get(key)
    if (known !== undefined) return known
    const session = new CallerSession()
    setAndEvictOldest(this.#sessions, key, session, sessionsMax)
    return session
  }

  #idleAt(peer: string): CallerSession {
    for (let i = 1; ; i++) {
      const session = this.#at(`${peer} #${i}`)
      if (session.isIdle) return session
    }
  }
}

/** The right to send one request straight to the running program. */
export interface ProgramLease {
  /** The program listens on this port of 127.0.0.1. */
  readonly port: number
  /** Marks the request as an open-ended stream. When the program is replaced, the peer aborts streams instead of waiting for them. */
  streaming(): void
  /** Tells the watchdog that the program has answered. */
  answered(): void
  /** Ends the lease. Further calls have no effect. */
  release(): void
}

/** The running program that receives requests, and the revision of its contract. */
interface Target {
  readonly revision: number
  readonly port: number
}

interface Request {
  readonly onCut: () => void
  readonly onDrain: (() => void) | undefined
  isStream: boolean
}

/** Lets HTTP requests and TCP connections through to the running program, and queues them while the program is being replaced or restarted. */
export class ProgramGate {
  readonly #running = new Set<Request>()
  readonly #waiting = new Set<() => void>()
  #state: Target | 'holding' | undefined
  #onIdle: (() => void) | undefined
  #answers = 0

  /** How often programs have answered callers. */
  get answers(): number {
    return this.#answers
  }

  /**
   * Returns a lease: permission to send one request directly to the running program. The program must implement the contract `revision`.
   * Returns undefined if the request must go to the host process instead. If the result is `wait`, await {@link opened} and route the
   * request again.
   *
   * @param onCut called if the program must stop before the lease is released
   * @param onDrain called when the peer begins to wait for the lease, because the program is about to stop
   */
  enter(revision: number | 'any', onCut: () => void, onDrain?: () => void): ProgramLease | 'wait' | undefined {
    const state = this.#state
    if (state === 'holding') return 'wait'
    if (state === undefined || (revision !== 'any' && revision !== state.revision)) return undefined
    const request = { onCut, onDrain, isStream: false }
    this.#running.add(request)
    return {
      port: state.port,
      streaming: () => {
        request.isStream = true
        if (this.#state === 'holding') this.#cut(request)
      },
      answered: () => this.#answers++,
      release: () => void this.#release(request)
    }
  }

  /**
   * Resolves when requests no longer have to wait, or when `signal` aborts. The caller must limit how many requests wait, and for how long.
   */
  opened(signal: AbortSignal): Promise<void> {
    if (this.#state !== 'holding' || signal.aborted) return Promise.resolve()
    return new Promise(resolve => {
      const wake = (): void => {
        this.#waiting.delete(wake)
        signal.removeEventListener('abort', wake)
        resolve()
      }
      this.#waiting.add(wake)
      signal.addEventListener('abort', wake)
    })
  }

  /** Lets the waiting requests continue. Without a target program, all requests go to the host process. */
  open(target?: Target): void {
    this.#state = target
    for (const wake of this.#waiting) wake()
  }

  hold(): void {
    this.#state = 'holding'
  }

  /** Queues new requests and aborts streams. Gives other running requests `drainMs` to finish, and then aborts them too. */
  async drain(drainMs: number): Promise<void> {
    this.hold()
    for (const request of this.#running) {
      if (request.isStream) this.#cut(request)
      else request.onDrain?.()
    }
    if (this.#running.size === 0) return
    const timer = setTimeout(() => {
      for (const request of this.#running) this.#cut(request)
    }, drainMs)
    await new Promise<void>(resolve => (this.#onIdle = resolve))
    clearTimeout(timer)
  }

  #cut(request: Request): void {
    if (this.#release(request)) request.onCut()
  }

  #release(request: Request): boolean {
    const wasRunning = this.#running.delete(request)
    if (this.#running.size === 0) this.#onIdle?.()
    return wasRunning
  }
}

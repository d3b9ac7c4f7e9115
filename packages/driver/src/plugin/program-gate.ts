import { InFlightMap, mainEndpointName } from '@instar/formats'

/** Permission to send one request directly to the running program. The gate counts the request as running until the lease is released. */
export interface ProgramLease {
  /** The program listens on this port of 127.0.0.1. */
  readonly port: number
  /** Marks the request as an open-ended stream. When the program is replaced, the peer aborts streams instead of waiting for them. */
  streaming(): void
  /** Reports that the program has responded, which the watchdog counts as a sign of life. */
  answered(): void
  /** Ends the lease. Further calls have no effect. */
  release(): void
}

/** The running program that receives requests. `revision` is the revision of the program's contract. */
interface GateTarget {
  readonly revision: number
  /** The ports of the endpoints to which the gate passes requests, by endpoint name. */
  readonly ports: ReadonlyMap<string, number>
}

/** Where a request goes, and how the gate treats it when the program must stop. */
interface RequestOptions {
  /** The endpoint that gets the request. Default: the main endpoint. */
  readonly endpoint?: string | undefined
  /** Marks a GET or HEAD. The peer can retry such a request, so a drain gives it only a short grace period. */
  readonly isRead?: boolean | undefined
  /** Marks a request that the program sends to itself. It passes even during a drain, because the running requests may be waiting for it. */
  readonly isOwn?: boolean | undefined
  /** Called when a drain begins, to close a long-lived connection that would never end by itself. */
  readonly onDrain?: (() => void) | undefined
  /** Returns how long the request's upload or download has been idle. Infinity if the request has neither. */
  readonly stillMs?: (() => number) | undefined
}

interface RunningRequest extends RequestOptions {
  readonly onCut: () => void
  isStream: boolean
  /** Whether the request is served by the old release of an overlap, which gets no new requests. */
  isLeaving: boolean
}

/** Selects all running requests, or only those that the old (leaving) release of an overlap serves. */
export type GateRequestScope = 'all' | 'leaving'

/** The grace period for a GET or HEAD during a drain. It is short, because the request may be a long poll while other callers wait. */
const readDrainMs = 500
/** An upload or download that ends within this time is treated as an ordinary request. */
const briefTransferMs = 500

/** Lets HTTP requests and TCP connections through to the running program, and queues them while the program is being replaced or restarted. */
export class ProgramGate {
  readonly #running = new InFlightMap<RunningRequest, true>()
  readonly #waiting = new Set<() => void>()
  #state: GateTarget | 'holding' | undefined
  /** The target of the last `open`. */
  #last: GateTarget | undefined
  #isDraining = false
  readonly #onChange = new Set<() => void>()
  readonly #responseCounts = new Map<string, number>()
  /** Counts the calls of `open` and `hold`, so that `holdDuring` can detect a change of the gate. */
  #changes = 0

  /** Returns how many responses the programs have sent to callers at an endpoint. */
  responseCountAt(endpoint: string): number {
    return this.#responseCounts.get(endpoint) ?? 0
  }

  /**
   * Returns a lease: permission to send one request directly to the running program. The program's contract must have the given `revision`.
   * Returns undefined if the request must go to the host process instead. If the result is `wait`, await {@link opened} and route the
   * request again.
   *
   * @param onCut called if the program must stop before the lease is released
   */
  enter(revision: number | 'any', onCut: () => void, entry?: RequestOptions): ProgramLease | 'wait' | undefined {
    const passes = this.#isDraining && entry?.isOwn === true && revision === this.#last?.revision
    const state = passes ? this.#last : this.#state
    if (state === 'holding') return 'wait'
    if (state === undefined || (revision !== 'any' && revision !== state.revision)) return undefined
    const endpoint = entry?.endpoint ?? mainEndpointName
    const port = state.ports.get(endpoint)
    if (port === undefined) return undefined
    const { isRead, onDrain, stillMs } = entry ?? {}
    const request: RunningRequest = { onCut, isRead, onDrain, stillMs, isStream: false, isLeaving: false }
    this.#running.set(request, true)
    return {
      port,
      streaming: () => {
        request.isStream = true
        if (this.#state === 'holding' && !request.isLeaving) this.#abort(request)
        else for (const recheck of this.#onChange) recheck()
      },
      answered: () => {
        if (!request.isLeaving) this.#responseCounts.set(endpoint, this.responseCountAt(endpoint) + 1)
      },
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

  /** Lets the waiting requests continue. If `target` is undefined, all requests go to the host process instead of directly to the program. */
  open(target?: GateTarget): void {
    this.#state = this.#last = target
    this.#changes++
    for (const wake of this.#waiting) wake()
  }

  hold(): void {
    this.#state = 'holding'
    this.#changes++
  }

  /** Queues new requests until the gate opens for the next release. Running requests continue at the old release, and are marked with `isLeaving`. */
  handOver(): void {
    this.hold()
    for (const [request] of this.#running) request.isLeaving = true
  }

  /** Waits until the old release of an overlap has no request, stream or connection left, for at most `timeoutMs`. */
  awaitLeavingRequests(timeoutMs: number, signal: AbortSignal): Promise<void> {
    const left = new Set(this.#listRequests('leaving'))
    const isDone = (): boolean => {
      for (const request of left) {
        if (this.#running.get(request) !== undefined) return false
        left.delete(request)
      }
      return true
    }
    return this.#until(isDone, timeoutMs, signal)
  }

  /** Drains the requests of the old release of an overlap, as {@link drain} does. New requests still pass. */
  async drainLeaving(drainMs: number): Promise<void> {
    const requests = this.#listRequests('leaving')
    this.#beginDrain(requests)
    const [reads, others] = [requests.filter(each => each.isRead), requests.filter(each => each.isRead !== true)]
    await Promise.all([this.#awaitOrAbort(others, drainMs), this.#awaitOrAbort(reads, Math.min(drainMs, readDrainMs))])
  }

  /**
   * Queues new requests while `findObstacle` runs. That function must not reject. If it returns a blocker, the gate opens again. Otherwise
   * the requests stay queued.
   */
  async holdDuring(findObstacle: () => Promise<string | undefined>): Promise<string | undefined> {
    const target = this.#state
    this.hold()
    const changes = this.#changes
    const blocker = await findObstacle()
    // Reopen only if no other call has opened or closed the gate meanwhile. Such a call can mean that the program has exited.
    if (blocker !== undefined && target !== 'holding' && this.#changes === changes) this.open(target)
    return blocker
  }

  /** Waits up to `drainMs` for the currently running requests to finish. New requests still pass, and no request is aborted. */
  async awaitRunningRequests(drainMs: number, signal: AbortSignal): Promise<void> {
    const requests = this.#listRequests().filter(each => each.onDrain === undefined)
    await this.#awaitEnded(requests, drainMs, signal)
  }

  /**
   * Waits until no upload or download is in progress, for at most `transfersMs`. New requests still pass, and their transfers count too. A
   * transfer that has been idle for `drainMs` is ignored.
   * @param onWait called once, when a transfer first outlasts `briefTransferMs`
   */
  async awaitTransfers(
    { transfersMs, drainMs }: { readonly transfersMs: number; readonly drainMs: number },
    signal: AbortSignal,
    onWait: () => void,
    which: GateRequestScope = 'all'
  ): Promise<void> {
    const untilMs = performance.now() + transfersMs
    let earlier: readonly RunningRequest[] = []
    while (!signal.aborted && performance.now() < untilMs) {
      const moving = this.#listRequests(which).filter(
        each => !each.isStream && (each.stillMs?.() ?? Infinity) < drainMs
      )
      await this.#awaitEnded(moving, Math.min(briefTransferMs, untilMs - performance.now()), signal)
      const left = moving.filter(each => this.#running.get(each) !== undefined)
      // A busy program always has some brief transfers, so waiting for all of them would never end. The loop therefore repeats only if it
      // has waited for a long transfer.
      if (left.length === 0 && !moving.some(each => earlier.includes(each))) return
      if (earlier.length === 0 && left.length > 0) onWait()
      if (left.length > 0) earlier = left
    }
  }

  /** Aborts the uploads and downloads that are still active after `briefTransferMs`. New requests still pass. */
  async abortTransfers(signal: AbortSignal, which: GateRequestScope = 'all'): Promise<void> {
    const isMoving = (each: RunningRequest): boolean =>
      !each.isStream && (each.stillMs?.() ?? Infinity) < briefTransferMs / 2
    const transfers = this.#listRequests(which).filter(isMoving)
    await this.#awaitEnded(transfers, briefTransferMs, signal)
    if (!signal.aborted) for (const request of transfers.filter(isMoving)) this.#abort(request)
  }

  /** Queues new requests and aborts streams. Reads get a short grace period and other requests get `drainMs`, after which they are aborted too. */
  async drain(drainMs: number): Promise<void> {
    this.hold()
    this.#beginDrain(this.#listRequests())
    const begun = performance.now()
    this.#isDraining = true
    // Wake the queued requests, because requests that the program sends to itself may now pass. All other requests are queued again.
    for (const wake of [...this.#waiting]) wake()
    await this.#awaitOrAbort(
      this.#listRequests().filter(each => each.isRead !== true),
      drainMs
    )
    this.#isDraining = false
    await this.#awaitOrAbort(
      this.#listRequests(),
      Math.max(0, Math.min(drainMs, readDrainMs) - (performance.now() - begun))
    )
  }

  #beginDrain(requests: readonly RunningRequest[]): void {
    for (const request of requests) {
      if (request.isStream) this.#abort(request)
      else request.onDrain?.()
    }
  }

  async #awaitOrAbort(requests: readonly RunningRequest[], timeoutMs: number): Promise<void> {
    await this.#awaitEnded(requests, timeoutMs)
    for (const request of requests) this.#abort(request)
  }

  /** Resolves when each of these requests has ended or has become a stream, or after the timeout. */
  #awaitEnded(requests: readonly RunningRequest[], timeoutMs: number, signal?: AbortSignal): Promise<void> {
    const isDone = (): boolean => requests.every(each => each.isStream || this.#running.get(each) === undefined)
    return this.#until(isDone, timeoutMs, signal)
  }

  #until(isDone: () => boolean, timeoutMs: number, signal?: AbortSignal): Promise<void> {
    return new Promise(resolve => {
      const finish = (): void => {
        clearTimeout(timer)
        this.#onChange.delete(recheck)
        signal?.removeEventListener('abort', finish)
        resolve()
      }
      const recheck = (): void => {
        if (signal?.aborted === true || isDone()) finish()
      }
      const timer = setTimeout(finish, timeoutMs)
      this.#onChange.add(recheck)
      signal?.addEventListener('abort', finish)
      recheck()
    })
  }

  #listRequests(which: GateRequestScope = 'all'): RunningRequest[] {
    return Array.from(this.#running, ([request]) => request).filter(each => which === 'all' || each.isLeaving)
  }

  #abort(request: RunningRequest): void {
    if (this.#release(request)) request.onCut()
  }

  #release(request: RunningRequest): boolean {
    const wasRunning = this.#running.delete(request)
    for (const recheck of this.#onChange) recheck()
    return wasRunning
  }
}

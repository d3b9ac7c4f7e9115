import { CallError, computeBackoffMs, isRetryable, toCallError, type CallErrorCode } from '@instar/formats'
import { signalWithTimeout } from '../channel/with-timeout.js'
import type { CallHeader, CallKind } from '../call/call-header.js'
import type { Channel } from '../channel/channel.js'
import {
  type CallerSession,
  CallerSessionPool,
  type RequestId,
  type ReservedSequenceNumber,
  type SessionOpener
} from './session.js'

/** A call to an object. The target peer is not part of the call, because a retry may go to a different peer. */
export interface RpcCall extends Pick<
  CallHeader,
  'className' | 'version' | 'method' | 'hops' | 'trail' | 'traceparent'
> {
  readonly args: Uint8Array
  /** Whether the method is a query, command or flow. Omit it if unknown. */
  readonly kind?: CallKind
  /** Time limit for the whole call, including retries. */
  readonly remainingMs: number
  readonly signal?: AbortSignal
  /**
   * Lets the caller choose the class and version for each attempt. This callback must call `send` with the chosen class and version.
   * Without the callback, every attempt uses the call's own class and version.
   */
  readonly address?: (send: (at: CallTarget) => Promise<Uint8Array>) => Promise<Uint8Array>
}

type CallTarget = Pick<CallHeader, 'className' | 'version'>

export interface RpcCallerInit {
  /**
   * Returns a channel to the peer, and opens one if necessary.
   * @throws CallError
   */
  readonly reach: (
    peer: string,
    options: { readonly signal?: AbortSignal | undefined; readonly withinMs: number }
  ) => Promise<{ readonly channel: Pick<Channel, 'request'> }>
  /** Returns the peer's chain id for this version, if known. The chain id identifies the version's history (§6). */
  readonly chainIdAt: (peer: string, version: number) => string | undefined
  /** Uses `send` to open a session at a peer, and returns the session's name. Sessions deduplicate retried commands (§12). */
  readonly openSession: (send: (method: string, args: Uint8Array) => Promise<Uint8Array>) => Promise<string>
}

/** Calls the objects of remote peers, handling sessions, call headers and retries. Both peers and clients use it. */
export class RpcCaller {
  readonly counters = createRetryCounters()
  readonly #init: RpcCallerInit
  readonly #sessions = new CallerSessionPool()

  constructor(init: RpcCallerInit) {
    this.#init = init
  }

  /**
   * Retries until the deadline. The object runs a command only once, even if it is sent several times.
   *
   * @param peers returns the peers to try, best first. Once a command may have run at one peer, all retries go to that peer
   * @throws CallError
   */
  call(peers: () => readonly string[], call: RpcCall): Promise<Uint8Array> {
    return callWithRetry(({ peer, request, remainingMs }) => this.#send(peer, call, remainingMs, request), {
      peers,
      numberingAt: call.kind === 'query' ? undefined : peer => this.#createSessionHandle(peer, call),
      deadlineMs: call.remainingMs,
      counters: this.counters,
      signal: call.signal
    })
  }

  /** Sends a call without retries. The optional `request` gives the call's session and sequence number. @throws CallError */
  send(peer: string, call: RpcCall, request?: RequestId): Promise<Uint8Array> {
    return this.#send(peer, call, call.remainingMs, request)
  }

  #send(peer: string, call: RpcCall, remainingMs: number, request?: RequestId): Promise<Uint8Array> {
    if (call.address === undefined) return this.#sendAt(call, peer, call, remainingMs, request)
    const endMs = performance.now() + remainingMs
    return call.address(at => this.#sendAt(at, peer, call, Math.max(1, endMs - performance.now()), request))
  }

  async #sendAt(
    { className, version }: CallTarget,
    peer: string,
    call: RpcCall,
    remainingMs: number,
    request?: RequestId
  ): Promise<Uint8Array> {
    const { method, signal, hops = 0, trail = '' } = call
    const { channel } = await this.#init.reach(peer, { signal, withinMs: remainingMs })
    // List every header field explicitly, because object spreads would cost 10 % of the caller's processor time.
    const header = {
      version,
      chainId: this.#init.chainIdAt(peer, version),
      className,
      method,
      session: request?.session,
      seq: request?.seq ?? 0,
      doneBelow: request?.doneBelow ?? 0,
      isRepeat: request?.isRepeat,
      remainingMs: Math.ceil(remainingMs),
      hops,
      trail,
      traceparent: call.traceparent
    }
    return channel.request(header, call.args, call)
  }

  #createSessionHandle(peer: string, call: RpcCall): SessionHandle {
    return {
      session: this.#sessions.sessionFor(peer, call.kind),
      // Open the session with the same version as the call. If the peer does not serve that version, opening fails with the error that the
      // call would have got.
      open: remainingMs =>
        this.#init.openSession((method, args) => this.#send(peer, { ...call, method, args }, Math.max(1, remainingMs)))
    }
  }
}

export interface CallAttempt {
  readonly peer: string
  /** The call's session and sequence number. Absent for a query. */
  readonly request?: RequestId
  readonly remainingMs: number
}

export interface RetryInit {
  /** Returns the peers to try, best first, at least one. Called before each round. @throws CallError if no peer is known */
  readonly peers: () => readonly string[]
  /** Returns the session that deduplicates retries of the call at a peer (§12). Absent for a query, which may safely run twice. */
  readonly numberingAt?: ((peer: string) => SessionHandle) | undefined
  readonly deadlineMs: number
  readonly signal?: AbortSignal | undefined
  readonly counters?: RetryCounters
  /** Returns a random number in [0, 1). */
  readonly random?: () => number
}

/** The session that assigns a call's sequence number, and a function that opens the session if necessary. */
export interface SessionHandle {
  readonly session: CallerSession
  readonly open: (remainingMs: number) => ReturnType<SessionOpener>
}

/** Statistics that `callWithRetry` updates. */
export interface RetryCounters {
  calls: number
  /** The number of requests sent. A call that tries three peers counts as three attempts. */
  attempts: number
  /** How many times a call backed off before another round of attempts. */
  retries: number
  answered: number
  failed: number
  /** How many times a new session was opened because a peer had forgotten the previous session. */
  sessionsRenewed: number
  /** The number of failed attempts by error code, including those that were retried. */
  byCode: Partial<Record<CallErrorCode, number>>
}

export function createRetryCounters(): RetryCounters {
  return { calls: 0, attempts: 0, retries: 0, answered: 0, failed: 0, sessionsRenewed: 0, byCode: {} }
}

/** Errors which mean that the call did not run and may succeed at another peer. */
export const failoverErrorCodes: ReadonlySet<CallErrorCode> = new Set([
  'NotYet',
  'Upgrading',
  'Busy',
  'Copied',
  'Unreachable',
  'Retired',
  'Superseded',
  'UnknownVersion',
  'Diverged',
  'UnknownClass',
  'NotAdmitted',
  'SessionLost'
])

/**
 * Retries a call until it succeeds, fails permanently, or reaches its deadline. Each round tries the peers in order. After a temporary
 * error (`NotYet`, `Upgrading`, `Busy`, `Copied`, `Unreachable`), the call waits and then starts another round.
 *
 * A command must not run twice. Once it may have run, all retries go to the same peer with the same sequence number. A command that has
 * definitely not run releases its sequence number between attempts, so that it does not delay other commands. Queries can always go to any
 * peer.
 *
 * @throws CallError the last error, with `executed: unknown` if any attempt may have run
 */
export function callWithRetry<T>(send: (attempt: CallAttempt) => Promise<T>, init: RetryInit): Promise<T> {
  return new RetriedCall(send, init).run()
}

class RetriedCall<T> {
  readonly #send: (attempt: CallAttempt) => Promise<T>
  readonly #init: RetryInit
  readonly #counters: RetryCounters
  readonly #deadline: number
  /** The peers that this round still has to try. The first one is being tried now. */
  #peers: readonly string[] = []
  /** Errors of the peers that were tried in this round. */
  #rejections: CallError[] = []
  #executed: 'no' | 'unknown' = 'no'
  #numbering: SessionHandle | undefined
  #request: ReservedSequenceNumber | undefined
  /** The error with which the last round failed. */
  #lastRoundError: CallError | undefined
  #renewals = 0
  #retries = 0

  constructor(send: (attempt: CallAttempt) => Promise<T>, init: RetryInit) {
    this.#send = send
    this.#init = init
    this.#counters = init.counters ?? createRetryCounters()
    this.#deadline = performance.now() + init.deadlineMs
  }

  async run(): Promise<T> {
    this.#counters.calls++
    for (;;) {
      try {
        const result = await this.#attempt()
        this.#request?.end()
        this.#counters.answered++
        return result
      } catch (thrown) {
        const outcome = this.#handleFailedAttempt(toCallError(thrown))
        if (outcome !== undefined) await this.#wait(outcome)
      }
    }
  }

  async #attempt(): Promise<T> {
    const { peers, numberingAt } = this.#init
    this.#counters.attempts++
    if (this.#peers.length === 0) this.#peers = peers()
    const peer = this.#peers[0] as string
    if (this.#request === undefined && numberingAt !== undefined) {
      this.#numbering = numberingAt(peer)
      this.#request = this.#numbering.session.tryBegin() ?? (await this.#begin(this.#numbering))
    }
    const remainingMs = Math.max(1, this.#leftMs)
    const request = this.#request?.id(this.#executed === 'unknown')
    return this.#send(request === undefined ? { peer, remainingMs } : { peer, remainingMs, request })
  }

  #begin({ session, open }: SessionHandle): Promise<ReservedSequenceNumber> {
    const signal = signalWithTimeout(this.#init.signal, this.#leftMs)
    return session.begin(() => open(Math.max(1, this.#leftMs)), { signal })
  }

  /** Returns the error that ends this round of attempts, or undefined if the round continues with another attempt. */
  #handleFailedAttempt(error: CallError): CallError | undefined {
    const { byCode } = this.#counters
    byCode[error.code] = (byCode[error.code] ?? 0) + 1
    if (error.detail.executed === 'unknown') this.#executed = 'unknown'
    const isRenewed = this.#tryRenewSession(error)
    if (this.#executed === 'no') {
      this.#request?.end()
      this.#request = undefined
    }
    if (isRenewed) return undefined
    if (this.#request !== undefined || !failoverErrorCodes.has(error.code)) return error
    this.#rejections.push(error)
    this.#peers = this.#peers.slice(1)
    if (this.#peers.length > 0 && !this.#isOver) return undefined
    const outcome = this.#rejections.find(each => isRetryable(each.code)) ?? this.#rejections[0]
    this.#rejections = []
    this.#peers = []
    return outcome
  }

  /**
   * Whether to send the call again in a new session. This is possible if the peer has forgotten the old session and the call has not run.
   */
  #tryRenewSession(error: CallError): boolean {
    if (error.code !== 'SessionLost' || this.#request === undefined) return false
    this.#numbering?.session.markLost(this.#request.session)
    if (this.#executed === 'unknown' || ++this.#renewals > renewalsMax || this.#isOver) return false
    this.#counters.sessionsRenewed++
    return true
  }

  /**
   * Waits for the backoff delay before the next round of attempts.
   * @throws CallError if the call is not retried
   */
  async #wait(outcome: CallError): Promise<void> {
    const { signal, random = Math.random } = this.#init
    const canHelp = isRetryable(outcome.code) && signal?.aborted !== true
    const delayMs = canHelp ? computeRetryDelayMs(this.#retries + 1, outcome, this.#leftMs, random) : undefined
    if (delayMs === undefined) throw this.#giveUp(outcome)
    this.#retries++
    this.#counters.retries++
    this.#lastRoundError = this.#selectErrorToReport(outcome)
    if (!(await sleep(delayMs, signal))) throw this.#giveUp(outcome)
  }

  #giveUp(last: CallError): CallError {
    const error = this.#selectErrorToReport(last)
    this.#request?.end()
    this.#counters.failed++
    const { executed } = error.detail
    if (executed === 'yes' || (this.#retries === 0 && executed === this.#executed)) return error
    const message =
      this.#retries === 0 ? error.message : `given up after ${this.#retries + 1} attempts: ${error.message}`
    return new CallError(error.code, { ...error.detail, message, executed: this.#executed })
  }

  /** Chooses the error to report. If the last attempt timed out before it was sent, the previous round's error is more informative. */
  #selectErrorToReport(error: CallError): CallError {
    return error.code === 'DeadlineExceeded' && error.detail.executed === 'no' ? (this.#lastRoundError ?? error) : error
  }

  get #leftMs(): number {
    return this.#deadline - performance.now()
  }

  get #isOver(): boolean {
    return this.#leftMs <= 0 || this.#init.signal?.aborted === true
  }
}

/** Returns the delay before the next round of attempts, in milliseconds. Returns undefined if no time is left for another attempt. */
function computeRetryDelayMs(
  retry: number,
  error: CallError,
  remainingMs: number,
  random: () => number
): number | undefined {
  const { retryAfterMs } = error.detail
  const wantedMs =
    retryAfterMs === undefined
      ? computeBackoffMs(retryBackoff, retry) * (0.5 + 0.5 * random())
      : Math.min(Math.max(retryAfterMs, 1), retryAfterMsMax) * (1 + 0.25 * random())
  if (wantedMs + attemptMsMin <= remainingMs) return wantedMs
  // The retry delay would end after the deadline. Make one last attempt just before the deadline, because that attempt is cheap and often succeeds.
  return remainingMs > 2 * attemptMsMin ? remainingMs - attemptMsMin : undefined
}

/** Waits for `ms`. Returns false if the signal aborted the wait early. */
export function sleep(ms: number, signal: AbortSignal | undefined): Promise<boolean> {
  return new Promise(resolve => {
    const onAbort = (): void => done(false)
    const timer = setTimeout(() => done(true), ms)
    signal?.addEventListener('abort', onAbort, { once: true })
    function done(slept: boolean): void {
      clearTimeout(timer)
      signal?.removeEventListener('abort', onAbort)
      resolve(slept)
    }
  })
}

const retryBackoff = { retryMinMs: 20, retryMaxMs: 1_000 }
/** Upper limit for the retry delay that a peer can request. */
const retryAfterMsMax = 10_000
/** The minimum time for an attempt. If less time is left, the call is not sent. */
const attemptMsMin = 25
const renewalsMax = 3

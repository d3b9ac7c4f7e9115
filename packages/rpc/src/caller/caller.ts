import type { CallHeader, CallKind } from '../call/call-header.js'
import type { Channel } from '../channel/channel.js'
import { callWithRetry, createRetryCounters, type Numbering } from '../retry/call-with-retry.js'
import { CallerSessions } from '../retry/caller-sessions.js'
import type { RequestId } from '../retry/session.js'

/** A call to an object. The target peer is not part of the call, because a retry may go to a different peer. */
export interface Call extends Pick<CallHeader, 'className' | 'version' | 'method' | 'hops' | 'trail'> {
  readonly args: Uint8Array
  /** Whether the method is a query, command or flow. Omit it if unknown. */
  readonly kind?: CallKind
  /** Time limit for the whole call, including retries. */
  readonly remainingMs: number
  readonly signal?: AbortSignal
}

export interface CallerInit {
  /** Returns a channel to the peer and opens one if necessary. @throws CallError */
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
export class Caller {
  readonly counters = createRetryCounters()
  readonly #init: CallerInit
  readonly #sessions = new CallerSessions()

  constructor(init: CallerInit) {
    this.#init = init
  }

  /**
   * Retries until the deadline. The object runs a command only once, even if it is sent several times.
   *
   * @param peers returns the peers to try, best first. Once a command may have run at one peer, all retries go to that peer
   * @throws CallError
   */
  call(peers: () => readonly string[], call: Call): Promise<Uint8Array> {
    return callWithRetry(({ peer, request, remainingMs }) => this.#send(peer, call, remainingMs, request), {
      peers,
      numberingAt: call.kind === 'query' ? undefined : peer => this.#numberingAt(peer, call),
      deadlineMs: call.remainingMs,
      counters: this.counters,
      signal: call.signal
    })
  }

  /** Sends a call without retries. The optional `request` gives the call's session and sequence number. @throws CallError */
  send(peer: string, call: Call, request?: RequestId): Promise<Uint8Array> {
    return this.#send(peer, call, call.remainingMs, request)
  }

  async #send(peer: string, call: Call, remainingMs: number, request?: RequestId): Promise<Uint8Array> {
    const { className, version, method, signal, hops = 0, trail = '' } = call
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
      trail
    }
    return channel.request(header, call.args, call)
  }

  #numberingAt(peer: string, call: Call): Numbering {
    return {
      session: this.#sessions.of(peer, call.kind),
      // Open the session with the same version as the call. If the peer does not serve that version, opening fails with the error that the
      // call would have got.
      open: remainingMs =>
        this.#init.openSession((method, args) => this.#send(peer, { ...call, method, args }, Math.max(1, remainingMs)))
    }
  }
}

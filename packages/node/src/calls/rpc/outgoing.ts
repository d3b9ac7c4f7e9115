import { CallError, type CalledClass, type Routes, type VersionLog } from '@instar/core'
import { Caller, type Call, type Channel, type ChannelPool, type RequestId, type RetryCounters } from '@instar/rpc'
import { committedMethod, openSession, openSessionMethod } from '@instar/simulator-runtime/codec'
import { addressOf, readdress, throwNotYetIfForked } from './readdress.js'
import type { Router } from './router.js'

export interface CallOut extends Call {
  readonly peer: string
  readonly hops: number
  readonly trail: string
  readonly signal: AbortSignal
  readonly request?: RequestId
  /** Present for a queued call. It identifies the called contract even after a fork. */
  readonly contractId?: string
}

export interface OutgoingInit {
  readonly self: string
  readonly pool: Pick<ChannelPool, 'get'>
  readonly router: Router
  readonly routes: () => Routes
  readonly versionLog: () => VersionLog
  /** Runs if the called peer has a different descriptor for the same version number (§6). */
  readonly onOtherHistory?: (peer: string) => void
}

const never = new AbortController().signal

export class Outgoing {
  readonly counters: Readonly<RetryCounters>
  readonly #init: OutgoingInit
  readonly #caller: Caller

  constructor(init: OutgoingInit) {
    this.#init = init
    const { self, pool, router, routes } = init
    const toSelf: Pick<Channel, 'request'> = {
      request: (header, args, { signal = never } = {}) =>
        router(self, header, args, { signal, remainingMs: header.remainingMs })
    }
    this.#caller = new Caller({
      reach: async (peer, options) => (peer === self ? { channel: toSelf } : pool.get(peer, options)),
      chainIdAt: (_, version) => routes().entries.find(each => each.version === version)?.chainId,
      openSession
    })
    this.counters = this.#caller.counters
  }

  /**
   * Makes a call, and retries until its deadline (§12). A call of the outbox is sent only once, because the outbox handles
   * retries. A call to this peer itself bypasses the network.
   *
   * @throws CallError
   */
  async call({ peer, request, ...call }: CallOut): Promise<Uint8Array> {
    // If this peer's service makes the call, add this peer to the call's trail of visited peers. An operator's call starts here and has no
    // trail.
    const onward = call.hops === 0 ? call : { ...call, trail: `${call.trail} at …${this.#init.self.slice(-8)}` }
    const isQueued = request !== undefined || call.method === openSessionMethod || call.method === committedMethod
    if (isQueued) return this.#sendQueued(peer, onward, request)
    return this.#notingFork(
      peer,
      this.#caller.call(() => [peer], onward)
    )
  }

  /**
   * Sends a call of the outbox. Such a call can outlive its version, for example after a rollback or a repair. If the receiver does not
   * serve that version, the call goes to a served version with the same contract (§9).
   */
  async #sendQueued(peer: string, queued: Omit<CallOut, 'peer'>, request: RequestId | undefined): Promise<Uint8Array> {
    const { versionLog } = this.#init
    const send = (at: CalledClass) => this.#notingFork(peer, this.#caller.send(peer, { ...queued, ...at }, request))
    const first = addressOf(versionLog(), queued)
    try {
      return await send(first)
    } catch (thrown) {
      return send(readdress(versionLog(), { ...queued, ...first }, thrown)).catch((again: unknown) => {
        throwNotYetIfForked(queued, again)
        throw again
      })
    }
  }

  /** Passes an answer through, and reports a peer that refuses the call because of a fork. */
  #notingFork(peer: string, answer: Promise<Uint8Array>): Promise<Uint8Array> {
    return answer.catch((thrown: unknown) => {
      if (thrown instanceof CallError && thrown.code === 'Diverged') this.#init.onOtherHistory?.(peer)
      throw thrown
    })
  }
}

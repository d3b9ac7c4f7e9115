import {
  CallError,
  type CalledClass,
  type Routes,
  type VersionLog,
  contractIdOf,
  findSameContract,
  shortPeer
} from '@instar/core'
import { Caller, type Call, type Channel, type ChannelPool, type RequestId, type RetryCounters } from '@instar/rpc'
import { committedMethod, openSession, openSessionMethod } from '@instar/simulator-runtime/codec'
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
  /** Returns the versions that a peer serves, according to its last announcement. */
  readonly servedBy?: (peer: string) => readonly [number, number] | undefined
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
        router(self, header, args, { from: 'member', signal, remainingMs: header.remainingMs })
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
    const onward = call.hops === 0 ? call : { ...call, trail: `${call.trail} at ${shortPeer(this.#init.self)}` }
    const isQueued = request !== undefined || call.method === openSessionMethod || call.method === committedMethod
    if (isQueued) return this.#sendQueued(peer, onward, request)
    // A patch does not wait for other peers, so its code calls a peer that is behind at an older version with the same contract (§1).
    const served = call.hops === 0 ? undefined : this.#init.servedBy?.(peer)
    const isBehind = served !== undefined && served[1] < call.version
    const addressed = isBehind ? { ...onward, ...findSameContract(this.#init.versionLog(), call, served) } : onward
    return this.#notingFork(
      peer,
      this.#caller.call(() => [peer], addressed)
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

/** The address of a queued call. The `contractId` is absent if the called class was unknown. */
type Queued = CalledClass & { readonly contractId?: string }

/**
 * Returns the version at which a queued call is sent first (§9). This is its own version, unless the root has rejected that version. The
 * number may then mean another contract, so the call goes to a remaining version with its contract.
 *
 * @throws CallError Diverged if no version has the contract
 */
export function addressOf(log: VersionLog, { className, version, contractId }: Queued): CalledClass {
  const hasContract = (at: CalledClass) => contractIdOf(log, at) === contractId
  if (contractId === undefined || hasContract({ className, version })) return { className, version }
  const other = log.map(each => ({ className, version: each.version })).find(hasContract)
  if (other !== undefined) return other
  const message = `the root has rejected the version ${version} that queued this call, and no other version has its contract of ${className}`
  throw new CallError('Diverged', { message })
}

/** Turns a refusal because of a fork into `NotYet`, so that the call waits for the root's decision. @throws CallError NotYet */
function throwNotYetIfForked({ contractId }: Queued, thrown: unknown): void {
  if (!(thrown instanceof CallError) || thrown.detail.executed !== 'no') return
  // Without a contract id, a waiting call could reach the contract of the other side.
  if (thrown.code === 'UnknownVersion' || (thrown.code === 'Diverged' && contractId !== undefined))
    throw new CallError('NotYet', thrown.detail)
}

/**
 * Returns the version to which a queued call goes after the receiver has refused the call's own version (§9).
 *
 * @throws `thrown` if no such version exists, or CallError NotYet if the receiver may serve one later
 */
export function readdress(log: VersionLog, called: Queued, thrown: unknown): CalledClass {
  if (!(thrown instanceof CallError) || thrown.detail.executed !== 'no') throw thrown
  throwNotYetIfForked(called, thrown)
  if (!['NotYet', 'Superseded', 'Retired', 'UnknownClass'].includes(thrown.code)) throw thrown
  const { served, newest = 0 } = thrown.detail
  const other = served && findSameContract(log, called, served)
  if (other !== undefined) return other
  // The receiver may be starting, may serve a version that is still unknown here, or may not have loaded a repair yet.
  const mayServeLater =
    served === undefined ||
    newest > log.length ||
    (thrown.code !== 'UnknownClass' && findSameContract(log, called, [served[1], log.length]) !== undefined)
  throw mayServeLater ? new CallError('NotYet', thrown.detail) : thrown
}

import type { RoutingTable } from '@instar/core'
import {
  CallError,
  chainIdPrefixOf,
  type ClassNameAndVersion,
  findSupersedingVersion,
  listVersionsAcceptingCalls,
  listVersionsWithContract,
  shortenPeerId,
  type VersionLog
} from '@instar/formats'
import {
  QueryWatcher,
  RpcCaller,
  type Channel,
  type ChannelPool,
  type RetryCounters,
  type RpcCall,
  type RpcCallerInit
} from '@instar/rpc'
import { commitStatusMethodName, openSession, openSessionMethodName } from '@instar/simulator-runtime/codec'
import { type OutgoingCall } from '@instar/simulator-runtime/peer'
import type { Subscribe } from './watch/subscription.js'
import { ChannelSubscriptions } from './channel-subscriptions.js'
import type { Router } from './router.js'

export interface OutgoingRpcCall extends Omit<OutgoingCall, 'kind'>, Pick<RpcCall, 'kind'> {
  /**
   * The id of the called contract, if the service makes the call. An operator's call has no contract id, and goes to the version in its
   * `version` field.
   */
  readonly contractId?: string
  /** Returns the class and version to call. It runs again for each attempt. @throws CallError */
  readonly at?: () => ClassNameAndVersion
}

export interface OutgoingRpcInit {
  readonly self: string
  readonly pool: Pick<ChannelPool, 'get'>
  readonly router: Router
  readonly subscribe: Subscribe
  readonly routes: () => RoutingTable
  readonly versionLog: () => VersionLog
  /** Returns the versions that a peer serves, according to its last announcement. */
  readonly servedBy?: (peer: string) => readonly [number, number] | undefined
  /** Runs if the called peer is on the other side of a fork (§6). */
  readonly onOtherHistory?: (peer: string) => void
}

const neverAborted = new AbortController().signal

/** Sends this peer's calls and subscriptions to other peers, or to its own service. */
export class OutgoingRpc {
  readonly counters: Readonly<RetryCounters>
  readonly watcher: QueryWatcher
  readonly #init: OutgoingRpcInit
  readonly #caller: RpcCaller

  constructor(init: OutgoingRpcInit) {
    this.#init = init
    const { self, pool, router, versionLog } = init
    const toSelf: Pick<Channel, 'request'> = {
      request: (header, args, { signal = neverAborted } = {}) =>
        router(self, header, args, { from: 'member', signal, remainingMs: header.remainingMs })
    }
    const chainIdAt: RpcCallerInit['chainIdAt'] = (_, version) => chainIdPrefixOf(versionLog(), version)
    this.#caller = new RpcCaller({
      reach: async (peer, options) => (peer === self ? { channel: toSelf } : pool.get(peer, options)),
      chainIdAt,
      openSession
    })
    this.counters = this.#caller.counters
    const channel = createOwnSubscriptions(init)
    this.watcher = new QueryWatcher({
      reach: async (peer, options) => (peer === self ? { channel } : pool.get(peer, options)),
      chainIdAt
    })
  }

  /**
   * Makes a call, and retries until its deadline (§12). A call of the outbox is sent only once, because the outbox handles
   * retries. A call to this peer itself bypasses the network.
   *
   * @throws CallError
   */
  async call({ peer, request, contractId, hasFallback = false, ...call }: OutgoingRpcCall): Promise<Uint8Array> {
    const isQueued =
      request !== undefined || call.method === openSessionMethodName || call.method === commitStatusMethodName
    // If this peer's service makes the call, add this peer to the call's trail of visited peers. An operator's call starts here and has no
    // trail.
    const trail = call.hops === 0 ? call.trail : `${call.trail} at ${shortenPeerId(this.#init.self)}`
    const address: RpcCall['address'] = send => {
      const noted: Send = at => this.#reportForkOnRejection(peer, send(at))
      if (contractId === undefined) return noted(call.at?.() ?? call)
      const { self, routes, servedBy, versionLog } = this.#init
      const served = peer === self ? routes().served : servedBy?.(peer)
      const to = { className: call.className, contractId, served, isQueued, hasFallback, routes }
      return sendToContract(versionLog(), to, noted)
    }
    const onward = { ...call, trail, address }
    return isQueued ? this.#caller.send(peer, onward, request) : this.#caller.call(() => [peer], onward)
  }

  /** Returns the response unchanged, and reports a peer that rejects the call because of a fork. */
  #reportForkOnRejection(peer: string, response: Promise<Uint8Array>): Promise<Uint8Array> {
    return response.catch((thrown: unknown) => {
      if (thrown instanceof CallError && thrown.code === 'Diverged') this.#init.onOtherHistory?.(peer)
      throw thrown
    })
  }
}

/** Creates an in-process substitute for a channel, through which this peer subscribes to its own service. */
function createOwnSubscriptions({ self, subscribe }: OutgoingRpcInit): Pick<Channel, 'request'> {
  const who = { caller: self, kind: 'member' } as const
  const subscriptions = new ChannelSubscriptions(subscribe, () => who)
  return { request: (header, body, { signal = neverAborted } = {}) => subscriptions.handle(who, header, body, signal) }
}

type Send = (at: ClassNameAndVersion) => Promise<Uint8Array>

interface ContractCall {
  readonly className: string
  readonly contractId: string
  /** The versions that the receiver has last announced. They may have changed since. */
  readonly served: RoutingTable['served']
  readonly isQueued: boolean
  readonly hasFallback: boolean
  /** Returns the routing table of the sending peer. */
  readonly routes: () => RoutingTable
}

/**
 * Makes one attempt of a call, at a version that has the called contract (R2). If the receiver rejects that version, its error lists the
 * served versions. The call then goes to the next served version that has the contract.
 *
 * @throws CallError NotYet if the receiver may serve the contract later, or Diverged if no version has the contract any more
 */
async function sendToContract(log: VersionLog, call: ContractCall, send: Send): Promise<Uint8Array> {
  const list = call.isQueued ? listVersionsAcceptingCalls : listVersionsWithContract
  const versions = list(log, call.className, call.contractId)
  let remaining = versions
  let at = findFirstServed(remaining, call.served) ?? remaining[0]
  if (at === undefined) {
    const message = `the root has rejected the version with the called contract of ${call.className}, and no other version has that contract`
    throw new CallError('Diverged', { message })
  }
  for (;;) {
    try {
      return await send(at)
    } catch (thrown) {
      if (!isVersionRejection(thrown)) throw thrown
      remaining = remaining.toSpliced(remaining.indexOf(at), 1)
      at = findFirstServed(remaining, thrown.detail.served)
      if (at !== undefined) continue
      // Use a code that is not retried, so that the host can try another contract. A receiver that serves nothing is still starting.
      if (call.hasFallback && !call.isQueued && thrown.detail.served !== undefined)
        throw new CallError('UnknownVersion', thrown.detail)
      // After an error that indicates a fork, retry only a call from the outbox. Other calls cannot wait until the holders of the root keys
      // have resolved the fork.
      const shouldWait = forkCodes.includes(thrown.code) ? call.isQueued : mayServeLater(log, versions, thrown)
      throw shouldWait || shouldAwaitOwnSwitch(call, versions, thrown) ? new CallError('NotYet', thrown.detail) : thrown
    }
  }
}

function findFirstServed(
  versions: readonly ClassNameAndVersion[],
  served: RoutingTable['served']
): ClassNameAndVersion | undefined {
  return served && versions.find(({ version }) => version >= served[0] && version <= served[1])
}

const forkCodes = ['Diverged', 'UnknownVersion']

function isVersionRejection(thrown: unknown): thrown is CallError {
  if (!(thrown instanceof CallError) || thrown.detail.executed !== 'no' || thrown.detail.isStored === true) return false
  return ['NotYet', 'Superseded', 'Retired', ...forkCodes].includes(thrown.code)
}

/**
 * Whether a queued call should wait after the receiver has rejected it with `Superseded`. Peers revert or repair a release at different
 * times, so this peer may soon switch too. It can then convert the call.
 */
function shouldAwaitOwnSwitch(
  { isQueued, routes }: ContractCall,
  versions: readonly ClassNameAndVersion[],
  { code }: CallError
): boolean {
  if (!isQueued || code !== 'Superseded') return false
  const provisional = routes().entries.filter(each => each.isProvisional)
  return versions.some(({ className, version }) =>
    provisional.some(each => each.version === version && each.className === className)
  )
}

/**
 * Whether the receiver may serve the called contract later. It may if it is still starting, if it knows a version that this peer does not
 * know yet, or if it has yet to load a version with the contract.
 */
function mayServeLater(
  log: VersionLog,
  versions: readonly ClassNameAndVersion[],
  { detail: { served, newest = 0 } }: CallError
): boolean {
  if (served === undefined || newest > log.length) return true
  return versions.some(({ version }) => version > served[1] && findSupersedingVersion(log, version) === undefined)
}

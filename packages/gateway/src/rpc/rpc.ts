import { CallError, InstarError, messageOf, omitUndefined } from '@instar/formats'
import type { Overlay, RejectionCounter } from '@instar/network'
import {
  type CallHeader,
  type Cancellation,
  type CallerLimits,
  CallerQuotas,
  type ChannelLimits,
  ChannelPool,
  createTransportPair,
  type EncodedWatchEvent,
  encodeHello,
  exchangeHellos,
  type FrameTransport,
  type HelloExchangeResult,
  Libp2pTransport,
  locateMemberMethod,
  type RetryCounters,
  type RpcHello,
  rpcProtocol,
  type WatchedCall
} from '@instar/rpc'
import type { Stream } from '@libp2p/interface'
import type { Logger } from 'pino'
import type { CallerAuthenticator } from '../access/access.js'
import type { Subscribe } from './watch/subscription.js'
import { SubscriptionManager, type SubscriptionManagerInit } from './watch/subscriptions.js'
import { CallStatistics, type CallStatisticsInit } from './call-statistics.js'
import { ChannelSubscriptions, isSubscriptionMethod } from './channel-subscriptions.js'
import { OutgoingRpc, type OutgoingRpcCall, type OutgoingRpcInit } from './outgoing.js'
import { createRouter, type Router, type RouterInit } from './router.js'
import { WaitingCallLog } from './waiting-calls.js'

/**
 * Returns the part of this peer's `Hello` message that another peer or a client may see, if any. `theirs` is the remote `Hello`, if it has
 * arrived.
 */
export type HelloFilter = (own: RpcHello, peer: string, theirs: RpcHello | undefined) => RpcHello | undefined

export interface PeerRpcServiceInit
  extends
    Omit<RouterInit & SubscriptionManagerInit, 'record'>,
    Omit<OutgoingRpcInit, 'self' | 'pool' | 'router' | 'subscribe'>,
    Pick<CallStatisticsInit, 'onUse'> {
  readonly overlay: Pick<Overlay, 'peerId' | 'openStream' | 'handle'>
  /** Returns this peer's current hello. The remote hello must have the same network id. */
  readonly hello: () => RpcHello
  /** Returns the filter for the hellos of a private network. Undefined means that every peer and client gets the complete hello. */
  readonly helloFilter?: () => HelloFilter | undefined
  /** Looks up the addresses of a member on behalf of a client. Default: no addresses. */
  readonly locate?: (peer: string) => Promise<readonly string[]>
  readonly access: Pick<CallerAuthenticator, 'createChannelGuard' | 'catchUp'>
  /** Runs when another peer or client sends its hello: once after connecting, and again after each change. */
  readonly onHello?: (peer: string, hello: RpcHello) => void
  readonly limits?: Partial<ChannelLimits>
  readonly callerLimits?: Partial<CallerLimits>
  readonly refusals?: RejectionCounter
  /** Returns monotonic milliseconds. */
  readonly now: () => number
  readonly log: Pick<Logger, 'debug' | 'info'>
}

/** Two peers need only one stream. There can be more if both connect at the same time, or if a broken connection is still undetected. */
const streamsPerConnectionMax = 8
const channelsMax = 4096
const helloDebounceMs = 100

/** Sends and receives calls. Two peers use one stream for the calls in both directions. */
export class PeerRpcService {
  readonly received: CallStatistics
  readonly waiting: WaitingCallLog
  /** Handles a call that did not arrive over a libp2p stream, such as an HTTP call. */
  readonly router: Router
  readonly subscriptions: SubscriptionManager
  readonly subscribe: Subscribe
  readonly counters: Readonly<RetryCounters>
  readonly #init: PeerRpcServiceInit
  readonly #quotas: CallerQuotas
  readonly #pool: ChannelPool
  readonly #outgoing: OutgoingRpc
  readonly #peerOf = new WeakMap<HelloExchangeResult, string>()
  readonly #subscriptionsOf = new WeakMap<HelloExchangeResult, ChannelSubscriptions>()
  #helloTimer: NodeJS.Timeout | undefined
  #sentHello = ''

  constructor(init: PeerRpcServiceInit) {
    this.#init = init
    const { overlay } = init
    this.#quotas = new CallerQuotas({
      ...omitUndefined({ limits: init.callerLimits }),
      onRefused: (caller, reason) => init.refusals?.count('call', reason, caller)
    })
    this.received = new CallStatistics({
      newest: () => init.routes().newest,
      onUse: version => init.onUse?.(init.routes().entries.find(each => each.version === version)?.servedAs ?? version),
      monoMs: init.now,
      wallMs: () => Date.now()
    })
    this.waiting = new WaitingCallLog(init.now)
    this.router = createRouter({ ...init, record: this.received, waiting: this.waiting })
    this.subscriptions = new SubscriptionManager({ ...init, record: this.received })
    this.subscribe = this.subscriptions.subscribe
    this.#pool = new ChannelPool({
      open: async (peer, signal) =>
        this.#handshake(new Libp2pTransport(await overlay.openStream(peer, rpcProtocol, { signal })), peer, { signal })
    })
    this.#outgoing = new OutgoingRpc({
      ...init,
      self: overlay.peerId,
      pool: this.#pool,
      router: this.router,
      subscribe: this.subscribe
    })
    this.counters = this.#outgoing.counters
  }

  /** Calls another peer, or this peer's own service. See `OutgoingRpc.call`. */
  call(call: OutgoingRpcCall): Promise<Uint8Array> {
    return this.#outgoing.call(call)
  }

  /** Watches a query at this peer or another one, as a member. See `QueryWatcher.watch`. The iteration ends when this peer stops. */
  watch(query: WatchedCall): AsyncIterable<EncodedWatchEvent> {
    return this.#outgoing.watcher.watch(query)
  }

  /** Registers the handler for incoming RPC streams. Call it before the overlay starts. */
  start(): Promise<void> {
    return this.#init.overlay.handle(rpcProtocol, (stream, peer) => this.#accept(stream, peer), {
      maxInboundStreams: streamsPerConnectionMax
    })
  }

  /** Closes all connections for calls. Running calls get a short time to finish. */
  async stop(): Promise<void> {
    clearTimeout(this.#helloTimer)
    this.subscriptions.stop()
    // Close the subscriptions first, because a waiting `$pull` call would delay the closing of its channel.
    this.#outgoing.watcher.close()
    for (const greeted of this.#pool.all()) this.#subscriptionsOf.get(greeted)?.close()
    await this.#pool.close()
  }

  /** Resends this peer's hello to all connected peers if the hello has changed. Calls in quick succession cause only one resend. */
  helloChanged(): void {
    this.#helloTimer ??= setTimeout(() => this.sendHello(), helloDebounceMs).unref()
  }

  /**
   * Resends this peer's hello to all connected peers. The hello lists addresses of other peers, so call this method when that list has a
   * new entry.
   */
  addressesChanged(): void {
    this.#sentHello = ''
    this.helloChanged()
  }

  /** Returns the hello of a peer. Connects to it first if needed. @throws CallError Unreachable */
  async fetchHello(peer: string, options?: { signal?: AbortSignal }): Promise<RpcHello> {
    if (peer === this.#init.overlay.peerId) return this.#init.hello()
    const greeted = await this.#pool.get(peer, options)
    if (!greeted.channel.open) throw new CallError('Unreachable', { message: `${peer} has just disconnected` })
    return greeted.hello
  }

  connectedPeers(): readonly string[] {
    return this.#pool.peers()
  }

  /** Connects an in-process client. It passes the same checks as a remote client that libp2p has authenticated with this id. */
  async connectClient(id: string, credential: Pick<RpcHello, 'token'>): Promise<HelloExchangeResult> {
    const [transport, accepted] = createTransportPair()
    const { format, network, instar } = this.#init.hello()
    const hello: RpcHello = { format, network, instar, role: 'client', versions: [], ...credential }
    return (
      await Promise.all([exchangeHellos({ transport, hello }), this.#handshake(accepted, id, { isAsked: true })])
    )[0]
  }

  #handshake(
    transport: FrameTransport,
    peer: string,
    { signal, isAsked }: { signal?: AbortSignal; isAsked?: true }
  ): Promise<HelloExchangeResult> {
    let hello = this.#buildHello(peer, undefined)
    // In a private network, the remote end's credential decides how much of this peer's hello it may see. The credential arrives in the
    // remote hello, so wait for that first.
    const waits = isAsked && this.#init.helloFilter?.() !== undefined
    const identify = this.#init.access.createChannelGuard(peer)
    let theirHello: RpcHello
    const subscriptions = new ChannelSubscriptions(this.subscribe, () => identify(theirHello))
    // `peer` is the connection's authenticated identity. The caller named in the header can be forged.
    const onCall = (
      header: CallHeader,
      body: Uint8Array,
      { cancellation, remainingMs }: { readonly cancellation: Cancellation; readonly remainingMs: number },
      theirs: RpcHello
    ): Promise<Uint8Array> => {
      theirHello = theirs
      const { catchUp } = this.#init.access
      if (catchUp !== undefined && theirs.token !== undefined) {
        const deadlineMs = this.#init.now() + remainingMs
        return catchUp.then(() => {
          if (cancellation.aborted) throw new CallError('DeadlineExceeded', { message: 'the caller stopped waiting' })
          return onCall(header, body, { cancellation, remainingMs: deadlineMs - this.#init.now() }, theirHello)
        })
      }
      const identity = identify(theirs)
      if (identity instanceof CallError) {
        this.#init.refusals?.count('call', identity.code, peer, identity.message)
        return Promise.reject(identity)
      }
      if (header.method === locateMemberMethod) return this.#locate(peer, theirs, body)
      if (isSubscriptionMethod(header.method)) return subscriptions.handle(identity, header, body, cancellation)
      return this.router(identity.caller, header, body, {
        from: identity.kind,
        signal: cancellation,
        remainingMs,
        token: identity.token
      })
    }
    return exchangeHellos({
      transport,
      name: peer,
      quotas: this.#quotas,
      hello,
      ...(waits && { answer: theirs => (hello = this.#buildHello(peer, theirs)) }),
      now: this.#init.now,
      onCall,
      onUpdate: theirs => {
        theirHello = theirs
        this.#init.onHello?.(peer, theirs)
      },
      ...omitUndefined({ limits: this.#init.limits, signal })
    }).then(greeted => {
      this.#countChannelFaults(peer, greeted)
      this.#subscriptionsOf.set(greeted, subscriptions)
      void greeted.channel.closed.then(() => subscriptions.close())
      // Resend the hello if it changed while the connection was being opened.
      this.#peerOf.set(greeted, peer)
      const newest = this.#buildHello(peer, greeted.hello)
      if (serializeWithoutAddresses(newest) !== serializeWithoutAddresses(hello))
        greeted.channel.sendHello(encodeHello(newest))
      this.#init.onHello?.(peer, greeted.hello)
      return greeted
    })
  }

  #buildHello(peer: string, theirs: RpcHello | undefined): RpcHello {
    const own = this.#init.hello()
    const filter = this.#init.helloFilter?.()
    if (filter === undefined) return own
    // Always send at least a minimal hello. Without one, the remote end could not make a call, and so would never receive the error that
    // explains its rejection.
    return (
      filter(own, peer, theirs) ?? { format: own.format, network: own.network, role: 'peer', versions: [], instar: '' }
    )
  }

  /**
   * Returns the addresses of the requested member. The result is empty if the caller may not see the addresses in this peer's hello either.
   */
  async #locate(caller: string, theirs: RpcHello, body: Uint8Array): Promise<Uint8Array> {
    const mayKnow = this.#buildHello(caller, theirs).addresses !== undefined
    const addresses = mayKnow ? await this.#init.locate?.(new TextDecoder().decode(body)) : undefined
    return Buffer.from(addresses?.join('\n') ?? '')
  }

  #countChannelFaults(peer: string, { channel }: HelloExchangeResult): void {
    void channel.closed.then(({ code, message }) => {
      if (code === 'protocol' || code === 'silent' || code === 'stalled')
        this.#init.refusals?.count('call', code, peer, message)
    })
  }

  async #accept(stream: Stream, peer: string): Promise<void> {
    if (this.#pool.all().length >= channelsMax) {
      this.#init.refusals?.count('call', 'TooManyChannels', peer)
      stream.abort(new Error('too many connections'))
      return
    }
    try {
      this.#pool.add(peer, await this.#handshake(new Libp2pTransport(stream), peer, { isAsked: true }))
    } catch (thrown) {
      // The remote end has already received the error. Log it at level `info`, which the operator sees, only if the remote peer belongs to
      // another network.
      const level = thrown instanceof InstarError && thrown.code === 'WrongNetwork' ? 'info' : 'debug'
      this.#init.log[level]({ peer, cause: messageOf(thrown) }, 'refused a connection for calls')
    }
  }

  /** Like `helloChanged`, but sends immediately, so that the receiver has the new hello before the next call arrives. */
  sendHello(): void {
    clearTimeout(this.#helloTimer)
    this.#helloTimer = undefined
    const hello = this.#init.hello()
    const content = serializeWithoutAddresses(hello)
    // Send nothing if only the addresses in the hello have changed, which happens often.
    if (content === this.#sentHello) return
    this.#sentHello = content
    const payload = encodeHello(hello)
    const filter = this.#init.helloFilter?.()
    for (const greeted of this.#pool.all()) {
      const filtered = filter?.(hello, this.#peerOf.get(greeted) ?? '', greeted.hello)
      if (filter === undefined) greeted.channel.sendHello(payload)
      else if (filtered !== undefined) greeted.channel.sendHello(encodeHello(filtered))
    }
  }
}

/** Serializes a hello for comparison. Leaves out the addresses, because every hello contains a new random selection of them. */
function serializeWithoutAddresses({ addresses: _, strangers: __, ...rest }: RpcHello): string {
  return JSON.stringify(rest)
}

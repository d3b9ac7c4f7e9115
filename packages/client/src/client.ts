import { assertNodeVersion, CallError, InstarError, instarVersion, messageOf, omitUndefined } from '@instar/formats'
import {
  buildRelayedAddress,
  ChannelPool,
  exchangeHellos,
  locateMemberMethod,
  QueryWatcher,
  relayAddressOf,
  RpcCaller,
  signalWithTimeout,
  type HelloExchangeResult,
  type RetryCounters,
  type RpcCall,
  type RpcCallerInit,
  type RpcHello
} from '@instar/rpc'
import type { AnyPeerOf, ClientOf, Contract, MethodKind, WatchEvent, WatchOptions } from '@instar/simulator-runtime'
import {
  callWithCodec,
  contractMethodName,
  createClientStub,
  openSession,
  parseServedContract,
  watchWithCodec,
  type ServedContract,
  type StubTransport
} from '@instar/simulator-runtime/codec'
import { createTokenProof } from '@instar/rpc/token'
import { ClientAddressBook } from './client-address-book.js'
import { defaultTimeouts, resolveTicket, type ClientTimeouts, type ConnectOptions } from './connect-options.js'
import { createDialler, type Dialler } from './dialler.js'

/** Options of a single call. */
export interface CallOptions {
  /** Time limit for the whole call, including retries. */
  readonly deadlineMs?: number
  readonly signal?: AbortSignal
}

/** Options for all calls to one object. */
export interface ObjectOptions {
  /** The version of the contract, which is sent with every call (R1). */
  readonly version: number
  /** Time limit of each call and of the first result of `watch`, including retries. Default: the client's `timeouts.callMs`. */
  readonly deadlineMs?: number
}

/** A call without a contract, for example from a command line. */
export interface UntypedCall extends DescribeOptions {
  readonly method: string
  readonly args: readonly unknown[]
  /** Whether the method is a query, command or flow. Omit it if unknown. */
  readonly kind?: MethodKind
  /** Whether to retry after temporary errors. Default true. */
  readonly retry?: boolean
}

/** A query to watch, for a caller that does not have the typed contract. */
export interface UntypedWatch extends ObjectOptions, WatchOptions {
  readonly className: string
  readonly method: string
  readonly args: readonly unknown[]
}

/** Selects a contract by class and version, either for `describe` or for an {@link UntypedCall}. */
export interface DescribeOptions extends CallOptions {
  /** The name of the class. Default: the class that the peer runs. */
  readonly className?: string
  /** The version of the contract. Default: the version that the peer runs. */
  readonly version?: number
}

/** A peer whose address the client knows. */
export interface KnownPeer {
  readonly peer: string
  readonly addresses: readonly string[]
  readonly connected: boolean
  /** Whether the ticket or a member lists the peer as a member, and the other members do not report it as revoked. */
  readonly isMember: boolean
  /** The peer's latest handshake message, if the client is connected to the peer. */
  readonly hello?: RpcHello
}

const connectionsMax = 32
const relayGuessesMax = 4
/** The timeout of an address lookup, and the delay before the next lookup of the same peer. */
const addressLookup = { timeoutMs: 8000, pauseMs: 1000 }

/**
 * Connects to a network and resolves when the first peer has responded. The client then connects to all known peers, up to 32.
 *
 * @throws InstarError BadTicket, BadInput, WrongNetwork, Unreachable, NodeTooOld
 */
export function connect(options: ConnectOptions): Promise<Client> {
  return Client.connect(options)
}

/** A client calls the objects of a network without being one of its peers. */
export class Client {
  /** The id of the network. */
  readonly network: string
  /** The client's own peer id. */
  readonly peerId: string
  /** Numbers of calls, retries and errors since the client was created. */
  readonly counters: Readonly<RetryCounters>
  readonly #dialler: Dialler
  readonly #options: ConnectOptions
  readonly #timeouts: ClientTimeouts
  readonly #book = new ClientAddressBook()
  readonly #pool = new ChannelPool({ open: (peer, signal) => this.#open(peer, signal) })
  readonly #callerInit: RpcCallerInit = {
    reach: (peer, wait) => this.#pool.get(peer, wait),
    chainIdAt: createChainIdCache(this.#pool),
    openSession
  }
  readonly #caller = new RpcCaller(this.#callerInit)
  /** Sends address lookups. It is separate from `#caller`, so that lookups do not appear in `counters`. */
  readonly #locator = new RpcCaller(this.#callerInit)
  readonly #watcher = new QueryWatcher(this.#callerInit)
  readonly #reconnectTimer: NodeJS.Timeout
  readonly #locating = new Set<string>()
  #hello: RpcHello
  #roundRobinIndex = 0

  private constructor(network: string, dialler: Dialler, options: ConnectOptions) {
    this.network = network
    this.peerId = dialler.peerId
    this.counters = this.#caller.counters
    this.#dialler = dialler
    this.#hello = { format: { min: 1, max: 1 }, network, role: 'client', versions: [], instar: instarVersion }
    this.#options = options
    this.#timeouts = { ...defaultTimeouts, ...options.timeouts }
    this.#reconnectTimer = setInterval(() => this.#reconnect(), this.#timeouts.reconnectMs).unref()
  }

  /** Internal: call the exported function `connect` instead. @hidden */
  static async connect(options: ConnectOptions): Promise<Client> {
    assertNodeVersion(process.versions.node)
    const { network, addresses, token } = { ...resolveTicket(options), ...omitUndefined({ token: options.token }) }
    const client = new Client(network, options.dialler ?? (await createDialler(options.identity)), options)
    try {
      if (token !== undefined)
        client.#hello = { ...client.#hello, token: createTokenProof(token, network, client.peerId) }
      await client.#connectToAny(addresses, options.signal)
      return client
    } catch (thrown) {
      await client.close()
      throw thrown
    }
  }

  /**
   * Returns a typed stub for the object of one peer. Calls are retried until their deadline. A command runs only once, even if it is sent several
   * times (§12).
   *
   * @param peer a peer id, or a multiaddr with `/p2p/<peer id>`
   */
  object<C extends Contract>(contract: C, peer: string, options: ObjectOptions): ClientOf<C> {
    const id = this.#resolvePeerId(peer)
    return createClientStub(
      contract,
      this.#createTransport(contract.name, options, () => [id])
    )
  }

  /**
   * Returns a typed stub that sends each call to any live member that serves the version. If that peer fails, the client tries another
   * peer, unless the call is a command that may already have run.
   *
   * The stub offers all queries. It offers a command or a flow only if the method is marked `anyPeer`, because each peer has its own state.
   * Calling any other method fails locally with `InvalidInput`.
   */
  any<C extends Contract>(contract: C, options: ObjectOptions): ClientOf<AnyPeerOf<C>> {
    return createAnyPeerStub(
      contract,
      this.#createTransport(contract.name, options, () => this.#selectCandidates(contract.name, options.version))
    )
  }

  /** Calls a method without a contract. @throws CallError */
  async call(peerOrAddress: string, call: UntypedCall): Promise<unknown> {
    const peer = this.#resolvePeerId(peerOrAddress)
    const known = call.className === undefined || call.version === undefined ? await this.hello(peer, call) : undefined
    const { className = known?.class ?? '', version = known?.running ?? 1, method, kind, signal, retry = true } = call
    return callWithCodec(`${className}.${method}`, call.args, args => {
      const target: RpcCall = {
        className,
        version,
        method,
        args,
        remainingMs: call.deadlineMs ?? this.#timeouts.callMs,
        ...omitUndefined({ kind, signal })
      }
      return retry ? this.#caller.call(() => [peer], target) : this.#caller.send(peer, target)
    })
  }

  /** Watches a query without a contract. The iteration throws `CallError`. */
  watch(peerOrAddress: string, query: UntypedWatch): AsyncIterableIterator<WatchEvent<unknown>> {
    const peer = this.#resolvePeerId(peerOrAddress)
    return this.#createTransport(query.className, query, () => [peer]).watch(query.method, query.args, query)
  }

  /**
   * Lists the methods of a version at one peer. If a simulation object disallows a method, the list gives the reason (R8). Fails if the
   * peer does not serve the version.
   *
   * @throws CallError
   */
  async describe(peer: string, options: DescribeOptions = {}): Promise<ServedContract> {
    const response = await this.call(peer, { ...options, method: contractMethodName, args: [], kind: 'query' })
    const contract = parseServedContract(response)
    if (contract !== undefined) return contract
    throw new CallError('OutOfContract', { message: `${peer} described its contract in a way that cannot be read` })
  }

  /** Returns all known peers: those in the ticket, and those whose addresses other peers reported. */
  peers(): readonly KnownPeer[] {
    return this.#book.peers.map(peer => {
      const live = this.#pool.peek(peer)
      return {
        peer,
        addresses: this.#book.addressesOf(peer),
        connected: live !== undefined,
        isMember: this.#book.isMember(peer),
        ...omitUndefined({ hello: live?.hello })
      }
    })
  }

  /** Connects to the peer and returns its handshake message. @throws CallError Unreachable */
  async hello(peer: string, options?: { signal?: AbortSignal }): Promise<RpcHello> {
    return (await this.#pool.get(this.#resolvePeerId(peer), options)).hello
  }

  /** Ends all running calls and subscriptions, and closes all connections. */
  async close(): Promise<void> {
    clearInterval(this.#reconnectTimer)
    this.#watcher.close()
    await this.#pool.close()
    await this.#dialler.stop()
  }

  async #open(peer: string, signal: AbortSignal): Promise<HelloExchangeResult> {
    if (this.#book.addressesOf(peer).length === 0) await this.#maybeLookUpAddresses(peer)
    const addresses = [...this.#book.addressesOf(peer), ...this.#guessRelayedAddresses(peer)]
    if (addresses.length === 0) throw new InstarError('Unreachable', `no address of ${peer} is known`)
    const { transport } = await this.#dialler.open(addresses, signal).catch((thrown: unknown) => {
      // The peer may have moved, so look up its addresses in the background. The next retry uses them.
      if (this.#book.isCallTarget(peer)) void this.#maybeLookUpAddresses(peer)
      throw thrown
    })
    const greeted = await exchangeHellos({
      transport,
      hello: this.#hello,
      name: peer,
      signal,
      onUpdate: hello => this.#recordHello(peer, hello),
      ...omitUndefined({ limits: this.#options.limits })
    })
    this.#recordHello(peer, greeted.hello)
    return greeted
  }

  /** Asks a random connected member for the addresses of a peer. Never rejects. */
  async #maybeLookUpAddresses(peer: string): Promise<void> {
    const members = this.#pool.peers().filter(each => this.#book.isMember(each))
    const asked = members[Math.floor(Math.random() * members.length)]
    if (asked === undefined || this.#locating.has(peer)) return
    this.#locating.add(peer)
    try {
      const call = { className: 'peer', version: 1, method: locateMemberMethod, args: Buffer.from(peer) }
      const result = await this.#locator.send(asked, { ...call, kind: 'query', remainingMs: addressLookup.timeoutMs })
      this.#book.addCallTarget(peer, new TextDecoder().decode(result).split('\n'))
    } catch (thrown) {
      this.#options.log?.debug({ peer, cause: messageOf(thrown) }, 'a peer cannot be looked up')
    }
    setTimeout(() => this.#locating.delete(peer), addressLookup.pauseMs).unref()
  }

  /**
   * Guesses a peer's addresses from the relays that other peers use. This is needed because a handshake message cannot list all peers, and
   * a peer can change its relays.
   */
  #guessRelayedAddresses(peer: string): string[] {
    const relays = this.#book.peers
      .flatMap(each => this.#book.addressesOf(each))
      .flatMap(each => relayAddressOf(each) ?? [])
    const others = [...new Set(relays)].filter(relay => !relay.endsWith(peer))
    return others.slice(0, relayGuessesMax).map(relay => buildRelayedAddress(relay, peer))
  }

  /**
   * Records what a handshake message reports about other peers. Only members are trusted for this, because any stranger can connect to a
   * peer and claim to serve a class.
   */
  #recordHello(from: string, { addresses = [], strangers = [], revoked = [] }: RpcHello): void {
    this.#book.recordRevocations(from, revoked, peer => this.#pool.peek(peer) !== undefined)
    if (!this.#book.isMember(from)) return
    for (const address of addresses) {
      const peer = this.#book.addAddress(address)
      if (peer !== undefined && !strangers.includes(peer)) this.#book.markAsMember(peer)
    }
  }

  #reconnect(): void {
    const missing = this.#book.peers.filter(peer => this.#pool.peek(peer) === undefined)
    for (const peer of missing.slice(0, Math.max(0, connectionsMax - this.#pool.peers().length))) {
      this.#pool.get(peer).catch((thrown: unknown) => {
        this.#options.log?.debug({ peer, cause: messageOf(thrown) }, 'a peer cannot be reached')
      })
    }
  }

  async #connectToAny(addresses: readonly string[], signal?: AbortSignal): Promise<void> {
    const peers = addresses.map(address => {
      const peer = this.#book.addAddress(address)
      if (peer === undefined) throw new InstarError('BadInput', `${address} does not end in /p2p/<peer id>.`)
      this.#book.markAsMember(peer)
      return peer
    })
    const limit = signalWithTimeout(signal, this.#timeouts.connectMs)
    try {
      await Promise.any([...new Set(peers)].map(peer => this.#pool.get(peer, { signal: limit })))
    } catch (thrown) {
      throw toConnectError(thrown as AggregateError)
    }
    this.#reconnect()
  }

  /** Accepts a peer id or an address, and returns the peer id. */
  #resolvePeerId(peerOrAddress: string): string {
    const peer = this.#book.addAddress(peerOrAddress) ?? peerOrAddress
    this.#book.addCallTarget(peer, [peerOrAddress])
    return peer
  }

  #createTransport(className: string, object: ObjectOptions, peers: () => readonly string[]): StubTransport {
    const { version, deadlineMs: remainingMs = this.#timeouts.callMs } = object
    const watched = { peers, at: () => ({ className, version }), remainingMs }
    return {
      call: (method, kind, args) =>
        callWithCodec(`${className}.${method}`, args, bytes =>
          this.#caller.call(peers, { className, version, method, kind, args: bytes, remainingMs })
        ),
      watch: (method, args, options) =>
        watchWithCodec(`${className}.${method}`, args, options, query =>
          this.#watcher.watch({ ...watched, ...query, method })
        )
    }
  }

  /**
   * Returns the peers to try for a call. Peers that serve the version come first, in round-robin order.
   *
   * @throws CallError Unreachable if no peer is known
   */
  #selectCandidates(className: string, version: number): readonly string[] {
    const all = this.#book.peers
      .filter(peer => this.#book.isMember(peer))
      .map(peer => ({ peer, hello: this.#pool.peek(peer)?.hello }))
    const fitting = all.filter(each => each.hello?.class === undefined || each.hello.class === className)
    const serving = fitting.filter(
      ({ hello }) => hello?.served !== undefined && hello.served[0] <= version && version <= hello.served[1]
    )
    const live = fitting.filter(each => each.hello !== undefined && !serving.includes(each))
    const first = serving.length === 0 ? 0 : this.#roundRobinIndex++ % serving.length
    const rest = live.length > 0 || serving.length > 0 ? live : fitting
    const best = [...serving.slice(first), ...serving.slice(0, first), ...rest].map(each => each.peer)
    if (best.length > 0) return best
    const message = `no peer is known that serves ${className} at version ${version}`
    throw new CallError('Unreachable', { message, retryAfterMs: 200 })
  }
}

/** Combines the connection errors of all peers into one. `WrongNetwork` takes priority, because retrying cannot fix it. */
function toConnectError({ errors }: AggregateError): InstarError {
  const causes = errors.map((each: unknown) => (each instanceof Error && each.cause !== undefined ? each.cause : each))
  const wrong = causes.find(cause => cause instanceof InstarError && cause.code === 'WrongNetwork')
  if (wrong instanceof InstarError) return wrong
  const reasons = causes.map(cause => messageOf(cause)).join('; ')
  return new InstarError('Unreachable', `No peer of the network responded: ${reasons.slice(0, 1000)}`, {
    cause: causes[0]
  })
}

/** Creates a stub for calls that may go to any peer. It rejects methods that require a specific peer. */
function createAnyPeerStub<C extends Contract>(contract: C, { call, watch }: StubTransport): ClientOf<AnyPeerOf<C>> {
  const callIfAllowed: StubTransport['call'] = async (method, kind, args) => {
    if (kind === 'query' || contract.methods[method]?.anyPeer === true) return call(method, kind, args)
    throw new CallError('InvalidInput', {
      message: `client.any does not send the ${kind} ${contract.name}.${method}, because each peer has its own state: choose a peer with client.object, or mark the ${kind} with { anyPeer: true } in the contract`
    })
  }
  return createClientStub(contract as unknown as AnyPeerOf<C>, { call: callIfAllowed, watch })
}

/** The cache is cleared when it has this many entries. */
const chainIdsMax = 1024

/**
 * Lets the client detect that a peer has switched to another fork of a version (R1, R20). The client caches the first chain id (§6) that
 * each peer reports, and sends it with later calls. A peer refuses calls whose chain id no longer matches its own.
 */
function createChainIdCache(pool: Pick<ChannelPool, 'peek'>): (peer: string, version: number) => string | undefined {
  const chainIds = new Map<string, Map<number, string>>()
  let count = 0
  return (peer, version) => {
    const known = chainIds.get(peer)?.get(version)
    if (known !== undefined) return known
    const named = pool.peek(peer)?.hello.versions.find(([each]) => each === version)?.[1]
    if (named === undefined) return undefined
    if (count++ % chainIdsMax === 0) chainIds.clear()
    chainIds.set(peer, (chainIds.get(peer) ?? new Map<number, string>()).set(version, named))
    return named
  }
}

import { assertNodeVersion, defined, CallError, InstarError, messageOf, parseTicket } from '@instar/core'
import { createCaller, ChannelPool, greet, type Call, type ChannelLimits, type Greeted, type Hello } from '@instar/rpc'
import type { Contract } from '@instar/simulator-runtime'
import {
  callWithValues,
  contractMethod,
  openSession,
  parseServedContract,
  type ServedContract
} from '@instar/simulator-runtime/codec'
import type { PrivateKey } from '@libp2p/interface'
import { AddressBook } from './address-book.js'
import { createChainIds } from './chain-ids.js'
import type { Client, DescribeOptions, ObjectOptions, UntypedCall } from './client.js'
import { createDialler, type Dialler } from './dialler.js'
import { createAnyPeerStub, createStub, type CallMethod } from './stub.js'

/** The network to connect to, and settings of the client. Give either `ticket`, or `network` and `addresses`. */
export interface ConnectOptions {
  /** A ticket that `instar ticket` printed. */
  readonly ticket?: string
  readonly network?: string
  /** Addresses of peers to connect to, as multiaddrs that end in `/p2p/<peer id>`. */
  readonly addresses?: readonly string[]
  /** The client's private key. Objects see the peer id of this key as `ctx.caller`. Default: a new key for each client. */
  readonly identity?: PrivateKey
  /** Cancels `connect`. It has no effect on a connected client. */
  readonly signal?: AbortSignal
  readonly log?: ClientLog
  readonly timeouts?: Partial<ClientTimeouts>
  readonly limits?: Partial<ChannelLimits>
  /** Replaces libp2p, for tests. */
  readonly dialler?: Dialler
}

/** The client's timeouts, in milliseconds. */
export interface ClientTimeouts {
  /** How long `connect` waits for the first peer to answer. Default 10 s. */
  readonly connectMs: number
  /** Default deadline of a call, including retries. Default 10 s. */
  readonly callMs: number
  /** Interval between attempts to connect to disconnected peers. Default 2 s. */
  readonly reconnectMs: number
}

/** The logger that the client uses, for example a pino logger. */
export interface ClientLog {
  /** Logs a debug message. */
  debug(detail: object, message: string): void
}

const defaultTimeouts: ClientTimeouts = { connectMs: 10_000, callMs: 10_000, reconnectMs: 2_000 }
const connectionsMax = 32

/**
 * Connects to a network and resolves when the first peer has answered. The client then connects to all known peers, up to 32.
 *
 * @throws InstarError BadTicket, BadInput, WrongNetwork, Unreachable, NodeTooOld
 */
export async function connect(options: ConnectOptions): Promise<Client> {
  assertNodeVersion(process.versions.node)
  const { network, addresses } = whereTo(options)
  const timeouts = { ...defaultTimeouts, ...options.timeouts }
  const dialler = options.dialler ?? (await createDialler(options.identity))
  const client = createClient({ network, dialler, timeouts, options })
  try {
    await client.reachAny(addresses, options.signal)
    return client.client
  } catch (thrown) {
    await client.client.close()
    throw thrown
  }
}

function whereTo({ ticket, network, addresses }: ConnectOptions): { network: string; addresses: readonly string[] } {
  if (ticket !== undefined) return parseTicket(ticket)
  if (network === undefined || addresses === undefined || addresses.length === 0) {
    throw new InstarError('BadInput', 'A client needs a ticket, or a network id and at least one address.')
  }
  return { network, addresses }
}

function createClient(init: { network: string; dialler: Dialler; timeouts: ClientTimeouts; options: ConnectOptions }): {
  client: Client
  reachAny(addresses: readonly string[], signal?: AbortSignal): Promise<void>
} {
  const { network, dialler, timeouts, options } = init
  const book = new AddressBook()
  const pool = new ChannelPool({ open })
  const caller = createCaller({
    reach: (peer, wait) => pool.get(peer, wait),
    chainIdAt: createChainIds(pool),
    openSession
  })
  const hello: Hello = { format: { min: 1, max: 1 }, network, role: 'client', versions: [], instar: '0.0.0' }
  let turn = 0
  const reconnecting = setInterval(reconnect, timeouts.reconnectMs).unref()

  async function open(peer: string, signal: AbortSignal): Promise<Greeted> {
    const addresses = book.of(peer)
    if (addresses.length === 0) throw new InstarError('Unreachable', `no address of ${peer} is known`)
    const { transport } = await dialler.open(addresses, signal)
    const greeted = await greet({
      transport,
      hello,
      name: peer,
      signal,
      onUpdate: learn,
      ...defined({ limits: options.limits })
    })
    learn(greeted.hello)
    return greeted
  }

  function learn({ addresses = [] }: Hello): void {
    for (const address of addresses) book.learn(address)
  }

  function reconnect(): void {
    const missing = book.peers.filter(peer => pool.peek(peer) === undefined)
    for (const peer of missing.slice(0, Math.max(0, connectionsMax - pool.peers().length))) {
      pool.get(peer).catch((thrown: unknown) => {
        options.log?.debug({ peer, cause: messageOf(thrown) }, 'a peer cannot be reached')
      })
    }
  }

  async function reachAny(addresses: readonly string[], signal?: AbortSignal): Promise<void> {
    const peers = addresses.map(address => {
      const peer = book.learn(address)
      if (peer === undefined) throw new InstarError('BadInput', `${address} does not end in /p2p/<peer id>.`)
      return peer
    })
    const timeout = AbortSignal.timeout(timeouts.connectMs)
    const limit = signal === undefined ? timeout : AbortSignal.any([signal, timeout])
    try {
      await Promise.any([...new Set(peers)].map(peer => pool.get(peer, { signal: limit })))
    } catch (thrown) {
      throw toConnectError(thrown as AggregateError)
    }
    reconnect()
  }

  /** Accepts a peer id or an address, and returns the peer id. */
  function peerOf(peerOrAddress: string): string {
    return book.learn(peerOrAddress) ?? peerOrAddress
  }

  function callerOf(contract: Contract, object: ObjectOptions, peers: () => readonly string[]): CallMethod {
    const { version, deadlineMs: remainingMs = timeouts.callMs } = object
    const className = contract.name
    return (method, kind, args) =>
      callWithValues(`${className}.${method}`, args, bytes =>
        caller.call(peers, { className, version, method, kind, args: bytes, remainingMs })
      )
  }

  /**
   * Returns the peers to try for a call. Peers that serve the version come first, in round-robin order.
   *
   * @throws CallError Unreachable if no peer is known
   */
  function candidates(className: string, version: number): readonly string[] {
    const all = book.peers.map(peer => ({ peer, hello: pool.peek(peer)?.hello }))
    const ofClass = all.filter(each => each.hello?.class === undefined || each.hello.class === className)
    const serving = ofClass.filter(
      ({ hello }) => hello?.served !== undefined && hello.served[0] <= version && version <= hello.served[1]
    )
    const live = ofClass.filter(each => each.hello !== undefined && !serving.includes(each))
    const first = serving.length === 0 ? 0 : turn++ % serving.length
    const rest = live.length > 0 || serving.length > 0 ? live : ofClass
    const best = [...serving.slice(first), ...serving.slice(0, first), ...rest].map(each => each.peer)
    if (best.length > 0) return best
    const message = `no peer is known that serves ${className} at version ${version}`
    throw new CallError('Unreachable', { message, retryAfterMs: 200 })
  }

  async function untyped(peerOrAddress: string, call: UntypedCall): Promise<unknown> {
    const peer = peerOf(peerOrAddress)
    const known =
      call.className === undefined || call.version === undefined ? await client.hello(peer, call) : undefined
    const { className = known?.class ?? '', version = known?.running ?? 1, method, kind, signal, retry = true } = call
    return callWithValues(`${className}.${method}`, call.args, args => {
      const target: Call = {
        ...{ className, version, method, args, remainingMs: call.deadlineMs ?? timeouts.callMs },
        ...defined({ kind, signal })
      }
      return retry ? caller.call(() => [peer], target) : caller.send(peer, target)
    })
  }

  async function describe(peer: string, options: DescribeOptions = {}): Promise<ServedContract> {
    const answer = await untyped(peer, { ...options, method: contractMethod, args: [], kind: 'query' })
    const contract = parseServedContract(answer)
    if (contract !== undefined) return contract
    throw new CallError('OutOfContract', { message: `${peer} described its contract in a way that cannot be read` })
  }

  const client: Client = {
    network,
    peerId: dialler.peerId,
    counters: caller.counters,
    object: (contract, peer, object) => {
      const id = peerOf(peer)
      return createStub(
        contract,
        callerOf(contract, object, () => [id])
      )
    },
    any: (contract, object) =>
      createAnyPeerStub(
        contract,
        callerOf(contract, object, () => candidates(contract.name, object.version))
      ),
    call: untyped,
    describe,
    hello: async (peer, wait) => (await pool.get(peerOf(peer), wait)).hello,
    peers: () =>
      book.peers.map(peer => {
        const live = pool.peek(peer)
        return { peer, addresses: book.of(peer), connected: live !== undefined, ...defined({ hello: live?.hello }) }
      }),
    async close() {
      clearInterval(reconnecting)
      await pool.close()
      await dialler.stop()
    }
  }
  return { client, reachAny }
}

/** Combines the connection errors of all peers into one. `WrongNetwork` takes priority, because retrying cannot fix it. */
function toConnectError({ errors }: AggregateError): InstarError {
  const causes = errors.map((each: unknown) => (each instanceof Error && each.cause !== undefined ? each.cause : each))
  const wrong = causes.find(cause => cause instanceof InstarError && cause.code === 'WrongNetwork')
  if (wrong instanceof InstarError) return wrong
  const reasons = causes.map(cause => messageOf(cause)).join('; ')
  return new InstarError('Unreachable', `No peer of the network answered: ${reasons.slice(0, 1000)}`, {
    cause: causes[0]
  })
}

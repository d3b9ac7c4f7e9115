// Finds a member whose address is unknown or outdated. A lookup sends requests, which are forwarded from neighbour to neighbour until a
// peer knows an address. The response returns along the same path. A request never branches, and opens no connection.
//
// Each peer records which neighbour delivered a member's newest announcement. These reverse paths (*trails*) lead back to the member, so
// two requests usually suffice. A trail can be broken, or end at a malicious peer. Further requests therefore do a random walk. They
// succeed because syncs spread a member's address to all peers within two hops of it.
//
// Addresses are not signed. Only a successful handshake confirms an address, and the peer stores none before that.

import { crc32 } from 'node:zlib'
import { computeBackoffMs, setAndEvictOldest, TokenBucket, TokenBuckets } from '@instar/formats'
import { waitAtMost } from '@instar/rpc'
import { lookupLimits } from '../overlay/limits.js'

/** A request for the addresses of `peer`. */
export interface LookupRequest {
  readonly peer: string
  /** How many more times the receiver and its successors may forward the request. */
  readonly hops: number
  readonly followsTrail: boolean
  /** The CRC-32 of each address that the peer that began the lookup has already dialled. */
  readonly tried: readonly number[]
}

export interface AddressLookupInit {
  /** Returns the admitted neighbours that accept requests. */
  readonly neighbours: () => readonly string[]
  /** Returns the neighbour that delivered a member's newest announcement, which is the next hop towards that member. */
  readonly trailTo: (peer: string) => string | undefined
  readonly addressesOf: (peer: string) => readonly string[]
  readonly memberCount: () => number
  /** Returns a neighbour's response, which is empty after an error. Never rejects. */
  readonly send: (neighbour: string, request: LookupRequest) => Promise<readonly string[]>
  /** Returns whether the peer is connected afterwards. Never rejects. */
  readonly dial: (peer: string, addresses: readonly string[]) => Promise<boolean>
  readonly monoMs: () => number
  readonly random: () => number
}

/**
 * The number of requests in each round of a lookup. Each of the last two rounds is skipped if its requests could together visit more peers
 * than the network has.
 */
const requestsPerRound = [2, 8, 32, 128]
/** The maximum number of requests per round that follow a trail. All trails to a member converge, so more such requests would find nothing new. */
const trailRequestsMax = 4
/** The next round begins after this time, even if responses or dials are pending. */
const roundTimeoutMs = 1500
const failuresMax = 1000

interface Search {
  readonly peer: string
  readonly tried: Set<string>
  readonly dials: Array<Promise<void>>
  readonly connected: PromiseWithResolvers<void>
  isConnected: boolean
}

/** Starts this peer's lookups, and serves or forwards the requests of others. */
export class AddressLookup {
  readonly #init: AddressLookupInit
  readonly #running = new Map<string, Promise<boolean>>()
  readonly #failures = new Map<string, { readonly epoch: number; readonly count: number; readonly untilMs: number }>()
  readonly #outboundLimiter: TokenBucket
  readonly #inboundLimiter: TokenBuckets
  readonly #randomSteps: TokenBuckets

  constructor(init: AddressLookupInit) {
    const { requestsPerSecond, requestsAtOnce, randomStepsPerSecond, randomStepsAtOnce } = lookupLimits
    const now = init.monoMs
    this.#init = init
    this.#outboundLimiter = new TokenBucket(requestsPerSecond, requestsAtOnce, now())
    this.#inboundLimiter = new TokenBuckets({ perSecond: requestsPerSecond, atOnce: requestsAtOnce, now })
    this.#randomSteps = new TokenBuckets({ perSecond: randomStepsPerSecond, atOnce: randomStepsAtOnce, now })
  }

  /**
   * Looks a peer up, and connects to it. Concurrent callers share one lookup. After a failure, further lookups fail immediately, until the
   * backoff ends or the peer's `epoch` changes, as it does at a restart.
   *
   * @returns whether the peer is connected
   */
  connect(peer: string, epoch: number): Promise<boolean> {
    const running = this.#running.get(peer) ?? this.#maybeSearch(peer, epoch).finally(() => this.#running.delete(peer))
    this.#running.set(peer, running)
    return running
  }

  /** Returns the response to a member's request. */
  async handleRequest(from: string, request: LookupRequest): Promise<readonly string[]> {
    const { addressesOf, neighbours, send } = this.#init
    if (!this.#inboundLimiter.take(from)) return []
    const untried = addressesOf(request.peer).filter(address => !request.tried.includes(crc32(address)))
    if (untried.length > 0 || request.hops === 0) return untried
    const others = neighbours().filter(each => each !== from && each !== request.peer)
    const onTrail = this.#findTrail(request, others)
    // Forwarding to a random neighbour is rate-limited per peer that is looked up. When a popular member dies, all its callers look it up
    // at the same time.
    const next = onTrail ?? (this.#randomSteps.take(request.peer) ? this.#pickRandom(others) : undefined)
    return next === undefined
      ? []
      : send(next, { ...request, hops: Math.min(request.hops, lookupLimits.hopsMax - 1) - 1 })
  }

  async #maybeSearch(peer: string, epoch: number): Promise<boolean> {
    const { monoMs, addressesOf, memberCount, neighbours } = this.#init
    if (this.#failures.get(peer)?.epoch !== epoch) this.#failures.delete(peer)
    const { count = 0, untilMs = -Infinity } = this.#failures.get(peer) ?? {}
    if (monoMs() < untilMs || neighbours().length === 0) return false
    const tried = new Set(addressesOf(peer))
    const search: Search = { peer, tried, dials: [], connected: Promise.withResolvers(), isConnected: false }
    const unlessConnected = (work: Promise<unknown>) => Promise.race([work, search.connected.promise])
    for (const [index, requestCount] of requestsPerRound.entries()) {
      if (search.isConnected || (index >= 2 && requestCount * lookupLimits.hopsMax > memberCount())) break
      if (this.#outboundLimiter.take(requestCount, monoMs()))
        await waitAtMost(roundTimeoutMs, unlessConnected(this.#runRound(search, requestCount)))
      // The rate limit has blocked even the first round. No request was sent, so return without starting a backoff.
      else if (index === 0) return false
    }
    await unlessConnected(Promise.all(search.dials))
    const failure = { epoch, count: count + 1, untilMs: monoMs() + computeBackoffMs(lookupLimits, count + 1) }
    if (!search.isConnected) setAndEvictOldest(this.#failures, peer, failure, failuresMax)
    return search.isConnected
  }

  async #runRound(search: Search, requestCount: number): Promise<void> {
    const { neighbours, memberCount, send } = this.#init
    const { peer } = search
    const candidates = neighbours()
    const hops = Math.min(lookupLimits.hopsMax - 1, memberCount())
    const tried = Array.from(search.tried, address => crc32(address)).slice(0, lookupLimits.triedMax)
    // In each round, dial the addresses from at most one response of each neighbour. So a malicious neighbour can neither cause many dials,
    // nor displace the responses of others.
    const dialledFor = new Set<string>()
    const sendRequest = async (index: number): Promise<void> => {
      const request = { peer, hops, followsTrail: index < trailRequestsMax, tried }
      const neighbour = (index === 0 ? this.#findTrail(request, candidates) : undefined) ?? this.#pickRandom(candidates)
      if (neighbour === undefined) return
      const untried = (await send(neighbour, request)).filter(address => !search.tried.has(address))
      if (untried.length === 0 || search.isConnected || dialledFor.has(neighbour)) return
      dialledFor.add(neighbour)
      const dial = this.#dial(search, untried)
      search.dials.push(dial)
      await dial
    }
    await Promise.all(Array.from({ length: requestCount }, (_, index) => sendRequest(index)))
  }

  async #dial(search: Search, addresses: readonly string[]): Promise<void> {
    for (const address of addresses) search.tried.add(address)
    if (!(await this.#init.dial(search.peer, addresses))) return
    this.#failures.delete(search.peer)
    search.isConnected = true
    search.connected.resolve()
  }

  #findTrail({ peer, followsTrail }: LookupRequest, candidates: readonly string[]): string | undefined {
    const next = followsTrail ? this.#init.trailTo(peer) : undefined
    return candidates.find(each => each === next)
  }

  #pickRandom(candidates: readonly string[]): string | undefined {
    return candidates[Math.floor(this.#init.random() * candidates.length)]
  }
}

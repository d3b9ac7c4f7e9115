import type { IncomingMessage } from 'node:http'
import { CallError } from '@instar/formats'
import { encodeCallArguments } from '@instar/simulator-runtime/codec'
import { signedQueryMediaType, type WatchedQuery } from '@instar/simulator-runtime/web'
import type { CallerAuthenticator } from '../access/access.js'
import type { WatchRequest } from '../rpc/watch/subscription.js'
import { findRequestedVersion, getServedContractId, resolveVersionServingSameContract } from './contract-version.js'
import { deliverWithRetries, resolveRequestTarget, type DispatcherInit } from './delivery.js'
import { SubscriptionStream } from './subscription-stream.js'
import type { AdmittedHttpExchange } from './exchange.js'
import { addFetchClientHeaders, parseWatchedQueries } from './fetch-protocol.js'
import {
  chooseFittingTarget,
  extractMethodArguments,
  headersDroppedFromQueries,
  mayFitExtension
} from './host-calls.js'
import { CallerQuota } from '../access/quota.js'
import { abortResponse } from './reply.js'
import { chooseServedVersion, createCallHeader, type ServedVersion } from './route-request.js'
import { QuerySigner } from './signed-queries.js'

type Init = DispatcherInit & { readonly access: Pick<CallerAuthenticator, 'findTokenByKey'> }

const acceptsEvents = /^text\/event-stream\s*($|[,;])/i
const tickMsMax = 1000

/** Turns the server-sent event requests of one listener into subscriptions, and manages their open streams. */
export class SubscriptionStreamManager {
  readonly #init: Init
  readonly #open = new Map<AdmittedHttpExchange, { readonly stream: SubscriptionStream; stalledBytes: number }>()
  /** Streams have a separate memory quota, so that they cannot starve commands. */
  readonly #memory: CallerQuota
  readonly #signer = new QuerySigner(() => performance.now())
  #tickTimer: NodeJS.Timeout | undefined
  #isStopped = false

  constructor(init: Init) {
    this.#init = init
    this.#memory = new CallerQuota('bytes in event streams', init.limits.streamBytesMax)
  }

  /** Whether the request is for server-sent events from a class. Always false for a program, which serves its own event streams. */
  isRequested({ method, headers: { accept = '' } }: IncomingMessage): boolean {
    const { isProgram, endpoint } = this.#init
    return acceptsEvents.test(accept) && method !== 'HEAD' && endpoint === undefined && !isProgram()
  }

  has(exchange: AdmittedHttpExchange): boolean {
    return this.#open.has(exchange)
  }

  /**
   * Starts the stream of a request, or signs its query for a shared stream. Returns false if the request is not for a query of a class.
   * @throws CallError, HttpRejection
   */
  async maybeStart(exchange: AdmittedHttpExchange): Promise<boolean> {
    const init = this.#init
    const { head } = exchange
    // `@instar/client/fetch` lists all its watched queries in one request. `subscribe` checks the token's scope for each of them.
    if (head.contract !== undefined && head.path === '/' && head.headers['instar-method'] === undefined) {
      const queries = parseWatchedQueries((await exchange.readAll(init.limits.jsonBytesMax)).toString())
      const served = init.served()
      const at = chooseServedVersion(served, findRequestedVersion(served, head))
      const verified = queries.map(each => this.#verify(exchange, at, each))
      this.#start(exchange, at, verified)
      return true
    }
    const target = await deliverWithRetries(init, exchange, {
      attempt: () => Promise.resolve(resolveRequestTarget(init, exchange, 'http')),
      isRepeatable: () => true
    })
    // Check again: a peer that has just joined may have learnt during the wait that its service is a program.
    if (init.isProgram() || exchange.isWebSocket) return false
    const { method } = target
    if (method?.kind !== 'query') return false
    const args = extractMethodArguments(head, method, await exchange.readAll(init.limits.jsonBytesMax))
    if (head.contract !== undefined && head.headers.accept?.includes(signedQueryMediaType) === true) {
      this.#sign(exchange, target, { method: method.name, args })
      return true
    }
    const id = head.headers['last-event-id']?.toString()
    const at = mayFitExtension(exchange, target)
      ? await deliverWithRetries(init, exchange, {
          attempt: () => chooseFittingTarget(init, exchange, target, args),
          isRepeatable: () => true
        })
      : target
    this.#start(exchange, at, [{ method: method.name, args, lastEventId: id === '' ? undefined : id }])
    return true
  }

  /** Ends all streams cleanly, and refuses new ones. */
  stop(): void {
    this.#isStopped = true
    clearInterval(this.#tickTimer)
    const error = createStoppingError()
    for (const { stream } of this.#open.values()) stream.end(error)
  }

  #sign(exchange: AdmittedHttpExchange, { revision, version }: ServedVersion, query: WatchedQuery): void {
    const body = Buffer.from(this.#signer.sign(query, revision))
    const headers = ['content-type', signedQueryMediaType, 'cache-control', 'no-store']
    exchange.reply(
      addFetchClientHeaders({ status: 200, headers, body }, getServedContractId(this.#init.served(), version))
    )
  }

  /** Returns the query that a shared stream may run for an entry of its list. @throws CallError UnknownMethod */
  #verify({ member }: AdmittedHttpExchange, at: ServedVersion, listed: WatchedQuery): WatchedQuery {
    const signed = listed.signed === undefined ? undefined : this.#signer.verify(listed.signed, at.revision)
    if (signed !== undefined) return { ...signed, lastEventId: listed.lastEventId }
    // The client of Instar 0.5.0 sends no signatures. Refusing it would cost a page one connection for each watch. So a class that 0.5.0
    // has built accepts unsigned queries, if it is made for browsers.
    const { facades } = this.#init.served()
    const isForBrowsers = this.#init.assets?.() !== undefined || facades.some(each => each.usesHeaders)
    if (isForBrowsers && member === undefined && facades.some(each => each.hasUnsignedWatches)) return listed
    throw new CallError('UnknownMethod', {
      message:
        'A shared stream needs a valid signature for each query: get one at the route of the query, or watch it there.'
    })
  }

  #start(exchange: AdmittedHttpExchange, at: ServedVersion, queries: readonly WatchedQuery[]): void {
    const { rpc, served, settings, limits } = this.#init
    const { account, head } = exchange
    if (exchange.aborted) return
    const rejection = this.#isStopped ? createStoppingError() : this.#memory.errorIfExceeded(account)
    if (rejection !== undefined) throw rejection
    const isPinned = head.contract === undefined && (head.version ?? settings.version) !== undefined
    const requests = this.#toRequests(exchange, at, queries)
    const stream = new SubscriptionStream({
      exchange,
      requests,
      version: at.version,
      contractId: head.contract && getServedContractId(served(), at.version),
      subscribe: (request, onReady) => rpc.subscribe(request, onReady),
      follow: version => (isPinned ? version : resolveVersionServingSameContract(served(), version))
    })
    const open = { stream, stalledBytes: 0 }
    const requestBytes = requests.reduce((sum, each) => sum + each.args.byteLength, exchange.body?.byteLength ?? 0)
    this.#open.set(exchange, open)
    this.#memory.add(account, requestBytes)
    exchange.response.on('close', () => {
      this.#open.delete(exchange)
      this.#memory.add(account, -requestBytes - open.stalledBytes)
    })
    const tickMs = Math.min(limits.heartbeatMs, tickMsMax)
    this.#tickTimer ??= setInterval(() => this.#tick(tickMs), tickMs).unref()
  }

  #toRequests(exchange: AdmittedHttpExchange, at: ServedVersion, queries: readonly WatchedQuery[]): WatchRequest[] {
    const { access, limits } = this.#init
    const { caller, account, token } = exchange
    const headers = exchange.buildForwardedHeaders(headersDroppedFromQueries)
    const authorize = () => token && access.findTokenByKey(token.key)
    return queries.map(({ method, args, lastEventId }) => ({
      caller,
      account,
      headers,
      authorize,
      lastEventId,
      header: createCallHeader(at, method, limits.callMs),
      // Copy the bytes, so that the encoder's large buffer can be garbage collected.
      args: new Uint8Array(encodeCallArguments(method, args))
    }))
  }

  #tick(elapsedMs: number): void {
    for (const [{ account, response }, open] of this.#open) {
      const { stalledBytes } = open.stream
      this.#memory.add(account, stalledBytes - open.stalledBytes)
      open.stalledBytes = stalledBytes
      if (stalledBytes > 0 && this.#memory.errorIfExceeded(account) !== undefined) abortResponse(response)
      else open.stream.tick(elapsedMs, this.#init.limits.heartbeatMs)
    }
  }
}

function createStoppingError(): CallError {
  return new CallError('Upgrading', { message: 'This peer is stopping.', retryAfterMs: 1000 })
}

import type { IncomingMessage } from 'node:http'
import { CallError } from '@instar/formats'
import { encodeCallArguments } from '@instar/simulator-runtime/codec'
import type { WatchedQuery } from '@instar/simulator-runtime/web'
import type { CallerAuthenticator } from '../access/access.js'
import type { WatchRequest } from '../rpc/watch/subscription.js'
import { findRequestedVersion, getServedContractId, resolveVersionServingSameContract } from './contract-version.js'
import { deliverWithRetries, resolveRequestTarget, type DispatcherInit } from './delivery.js'
import { SubscriptionStream } from './subscription-stream.js'
import type { AdmittedHttpExchange } from './exchange.js'
import { parseWatchedQueries } from './fetch-protocol.js'
import {
  chooseFittingTarget,
  extractMethodArguments,
  headersDroppedFromQueries,
  mayFitExtension
} from './host-calls.js'
import { CallerQuota } from '../access/quota.js'
import { abortResponse } from './reply.js'
import { chooseServedVersion, createCallHeader, type ServedVersion } from './route-request.js'

type Init = DispatcherInit & { readonly access: Pick<CallerAuthenticator, 'findTokenByKey'> }

const acceptsEvents = /^text\/event-stream\s*($|[,;])/i
const tickMsMax = 1000

/** Turns the server-sent event requests of one listener into subscriptions, and manages their open streams. */
export class SubscriptionStreamManager {
  readonly #init: Init
  readonly #open = new Map<AdmittedHttpExchange, { readonly stream: SubscriptionStream; stalledBytes: number }>()
  /** Streams have a separate memory quota, so that they cannot starve commands. */
  readonly #memory: CallerQuota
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

  /** Starts the stream of a request. Returns false if the request is not for a query of a class. @throws CallError, HttpRejection */
  async maybeStart(exchange: AdmittedHttpExchange): Promise<boolean> {
    const init = this.#init
    const { head } = exchange
    // `@instar/client/fetch` lists all its watched queries in one request. `subscribe` checks the token's scope for each of them.
    if (head.contract !== undefined && head.path === '/' && head.headers['instar-method'] === undefined) {
      const queries = parseWatchedQueries((await exchange.readAll(init.limits.jsonBytesMax)).toString())
      const served = init.served()
      const at = chooseServedVersion(served, findRequestedVersion(served, head))
      // This request goes to `/`, so it bypasses any rules that a reverse proxy applies to the paths of individual queries. For that
      // reason, accept it only if the class is made for browsers: it has assets, or reads HTTP headers.
      const isForBrowsers = init.assets?.() !== undefined || served.facades.some(each => each.usesHeaders)
      if (!isForBrowsers || exchange.member !== undefined)
        throw new CallError('UnknownMethod', {
          message: 'This class has no shared stream: watch each query at its own route.'
        })
      this.#start(exchange, at, queries)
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

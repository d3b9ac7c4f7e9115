import { once } from 'node:events'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { messageOf, omitUndefined } from '@instar/formats'
import { detectCrossSiteRequest, limitConnections } from '@instar/gateway'
import { isLoopback, startListening, type ListenAddress } from '@instar/gateway/control'
import type { Logger } from 'pino'

/** The HTTP content type of Prometheus's text format. */
export const metricsContentType = 'text/plain; version=0.0.4; charset=utf-8'

const connectionsMax = 64

export interface MetricsServerInit {
  readonly address: ListenAddress
  readonly metrics: () => Promise<string>
  /**
   * Whether a caller from another machine may read the metrics. `secret` is the caller's bearer token, and may be empty. By default, every
   * caller is allowed.
   */
  readonly admitsRemote?: (secret: string) => boolean
  /** Returns a promise while tokens cannot be checked yet. A request with a token waits for it. */
  readonly catchUp?: () => Promise<void> | undefined
  readonly log: Logger
}

/**
 * Serves only `GET /metrics`, over HTTP. A token is required only in a private network, where the number of members is secret and the
 * metrics would reveal it.
 *
 * On a loopback address, the server refuses cross-site browser requests, as the control API does. On other addresses this check is
 * impossible, because the peer does not know its machine's host names.
 */
export class MetricsServer {
  readonly #init: MetricsServerInit
  /** The metrics response in progress. Concurrent requests share it, so frequent requests stay cheap. */
  #pendingMetrics: Promise<string> | undefined
  readonly #server: Server

  constructor(init: MetricsServerInit) {
    this.#init = init
    const serve = (request: IncomingMessage, response: ServerResponse): void => {
      const waiting = request.headers.authorization === undefined ? undefined : init.catchUp?.()
      if (waiting !== undefined) return void waiting.then(() => serve(request, response))
      const rejection =
        validateRequest(request, isLoopback(this.#boundAddress()?.address)) ?? validateBearerToken(request, init)
      if (rejection !== undefined) return sendResponse(response, ...rejection)
      this.#pendingMetrics ??= init.metrics().finally(() => (this.#pendingMetrics = undefined))
      this.#pendingMetrics.then(
        text => sendResponse(response, 200, text, metricsContentType),
        (thrown: unknown) => {
          init.log.error({ err: thrown }, 'the metrics could not be read')
          sendResponse(response, 500, `The metrics could not be read: ${messageOf(thrown)}.\n`)
        }
      )
    }
    this.#server = createServer(serve)
    limitConnections(this.#server, connectionsMax)
  }

  /** The address for Prometheus. Undefined if the server is not running. */
  get url(): string | undefined {
    const bound = this.#boundAddress()
    if (bound === null) return undefined
    return `http://${bound.family === 'IPv6' ? `[${bound.address}]` : bound.address}:${bound.port}/metrics`
  }

  /** Starts listening at the configured address. @throws InstarError PortInUse, BadConfig */
  async start(): Promise<void> {
    await startListening(this.#server, this.#init.address, 'metrics')
  }

  async stop(): Promise<void> {
    if (!this.#server.listening) return
    const closed = once(this.#server, 'close')
    this.#server.close()
    this.#server.closeAllConnections()
    await closed
  }

  #boundAddress(): AddressInfo | null {
    return this.#server.address() as AddressInfo | null
  }
}

type Rejection = readonly [status: number, sentence: string]

function validateRequest(
  { method = '', url = '', headers }: IncomingMessage,
  onLoopback: boolean
): Rejection | undefined {
  const foreign = onLoopback ? detectCrossSiteRequest(headers) : undefined
  if (foreign !== undefined) return [403, `The metrics are refused: ${foreign}.\n`]
  const only = 'This address serves GET /metrics and nothing else.\n'
  if (url.split('?')[0] !== '/metrics') return [404, only]
  return method === 'GET' ? undefined : [405, only]
}

function validateBearerToken({ socket, headers }: IncomingMessage, init: MetricsServerInit): Rejection | undefined {
  const secret = /^Bearer (.+)$/i.exec(headers.authorization ?? '')?.[1] ?? ''
  if (isLoopback(socket.remoteAddress) || init.admitsRemote?.(secret) !== false) return undefined
  return [
    403,
    'The network is private: send "Authorization: Bearer <token>", with a token from `instar service token create`.\n'
  ]
}

function sendResponse(
  response: ServerResponse,
  status: number,
  text: string,
  type = 'text/plain; charset=utf-8'
): void {
  response
    .writeHead(status, { 'content-type': type, ...omitUndefined({ allow: status === 405 ? 'GET' : undefined }) })
    .end(text)
}

import type { IncomingHttpHeaders, ServerHttp2Session, ServerHttp2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import { CallError, InFlightMap } from '@instar/core'
import { grpcHealthPath, nodeHttp2 } from '@instar/simulator-runtime/codec'
import { sessionMegabytesMax } from '@instar/simulator-runtime/host'
import type { Access } from '../access/access.js'
import type { DispatcherInit } from '../http/delivery.js'
import type { Admission, Http2Connection } from '../http/listener.js'
import { parseRequestHead, type RequestHead } from '../http/request-head.js'
import { GrpcCall, respondOnly } from './grpc-call.js'
import { GrpcDispatcher } from './grpc-dispatcher.js'
import { outcomeOfError, trailersOf } from './status.js'

/**
 * How long a rejected connection stays open. A gRPC client reuses its connection, so its calls would otherwise keep failing after the
 * target member is reachable again.
 */
const refusedMs = 1000

/** The HTTP/2 connection of one gRPC caller. Its listener checks the tokens and enforces the limits, as it does for HTTP/1.1. */
export class GrpcConnection implements Http2Connection {
  readonly #admission: Admission
  readonly #dispatcher: GrpcDispatcher
  readonly #session: ServerHttp2Session
  readonly #calls = new InFlightMap<GrpcCall, true>()

  constructor(socket: Socket, admission: Admission, init: DispatcherInit) {
    this.#admission = admission
    this.#dispatcher = new GrpcDispatcher(init)
    this.#session = startSession(socket, init.limits.requestsMax, (...arrived) => void this.#answer(...arrived))
    this.#session.on('close', () => this.#dispatcher.close())
  }

  checkTokens(access: Pick<Access, 'tokenWithKey'>): void {
    for (const [call] of this.#calls) {
      const token = call.token && access.tokenWithKey(call.token.key)
      if (token instanceof CallError) call.finish(trailersOf(token))
    }
  }

  close(): void {
    this.#session.close()
  }

  async #answer(stream: ServerHttp2Stream, headers: IncomingHttpHeaders, rawHeaders: string[]): Promise<void> {
    const admission = this.#admission
    let call: GrpcCall | undefined
    try {
      const admitted = (call = new GrpcCall(admission.authorize(toHead(headers)), stream, rawHeaders))
      this.#calls.set(call, true)
      stream.on('close', () => {
        this.#calls.delete(admitted)
        admission.leave(admitted)
      })
      admission.enter(call)
      await this.#dispatcher.answer(call)
    } catch (thrown) {
      const error = admission.errorOf(thrown)
      call?.report(outcomeOfError(error))
      if (call === undefined) respondOnly(stream, trailersOf(error))
      else call.finish(trailersOf(error))
    }
  }
}

/** Responds to the first calls on a connection with an error, and then closes the connection. */
export function refuseGrpc(socket: Socket, error: CallError): void {
  const session = startSession(socket, 100, stream => {
    respondOnly(stream, trailersOf(error))
    setImmediate(() => session.close())
  })
  const timer = setTimeout(() => session.destroy(), refusedMs)
  session.on('close', () => clearTimeout(timer))
  socket.resume()
}

function startSession(
  socket: Socket,
  callsMax: number,
  onCall: (stream: ServerHttp2Stream, headers: IncomingHttpHeaders, rawHeaders: string[]) => void
): ServerHttp2Session {
  // HTTP/2 does not use half-open TCP connections.
  socket.allowHalfOpen = false
  const options = { settings: { maxConcurrentStreams: callsMax }, maxSessionMemory: sessionMegabytesMax }
  const session = nodeHttp2().performServerHandshake(socket, options)
  // Errors can be ignored: each error closes its connection or stream, and the `close` event is handled.
  const ignore = (): void => undefined
  session.on('error', ignore)
  session.on('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders, _flags: number, raw: string[]) => {
    if (!stream.on('error', ignore).destroyed) onCall(stream, headers, raw)
  })
  return session
}

/** Converts the HTTP/2 headers of a gRPC call to a request head. @throws CallError InvalidInput if the request is not a gRPC call */
function toHead(all: IncomingHttpHeaders): RequestHead {
  const { ':method': verb, ':path': url, ':authority': host = all.host, ':scheme': _, ...headers } = all
  if (
    verb !== 'POST' ||
    !/^application\/grpc($|[+;])/.test(headers['content-type'] ?? '') ||
    url?.includes('?') !== false
  )
    throw new CallError('InvalidInput', { message: 'Over HTTP/2, this listener takes only gRPC calls.' })
  // The gRPC health check changes nothing. So it counts as a GET, which a read-only token allows.
  return parseRequestHead({ method: url === grpcHealthPath ? 'GET' : verb, url, headers: { ...headers, host } })
}

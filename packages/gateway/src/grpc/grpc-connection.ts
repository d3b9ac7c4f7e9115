import type { IncomingHttpHeaders, ServerHttp2Session, ServerHttp2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import { CallError, InFlightMap } from '@instar/formats'
import { grpcHealthPath, loadHttp2Module } from '@instar/simulator-runtime/codec'
import { http2SessionMegabytesMax } from '@instar/simulator-runtime/peer'
import type { CallerAuthenticator } from '../access/access.js'
import type { DispatcherInit } from '../http/delivery.js'
import type { Http2Connection, RequestAdmitter } from '../http/listener.js'
import { parseRequestHead, type RequestHead } from '../http/request-head.js'
import { GrpcCall, respondTrailersOnly } from './grpc-call.js'
import { GrpcDispatcher } from './grpc-dispatcher.js'
import { classifyGrpcCallError, toErrorTrailers } from './status.js'

/**
 * How long a rejected connection stays open. A gRPC client reuses its connection, so its calls would otherwise keep failing after the
 * target member is reachable again.
 */
const rejectedConnectionTimeoutMs = 1000

/** The HTTP/2 connection of one gRPC caller. Its listener checks the tokens and enforces the limits, as it does for HTTP/1.1. */
export class GrpcConnection implements Http2Connection {
  readonly #admission: RequestAdmitter
  readonly #dispatcher: GrpcDispatcher
  readonly #session: ServerHttp2Session
  readonly #calls = new InFlightMap<GrpcCall, true>()

  constructor(socket: Socket, admission: RequestAdmitter, init: DispatcherInit) {
    this.#admission = admission
    this.#dispatcher = new GrpcDispatcher(init)
    this.#session = startSession(socket, init.limits.requestsMax, (...arrived) => void this.#handleCall(...arrived))
    this.#session.on('close', () => this.#dispatcher.close())
  }

  checkTokens(access: Pick<CallerAuthenticator, 'findTokenByKey'>): void {
    for (const [call] of this.#calls) {
      const token = call.token && access.findTokenByKey(call.token.key)
      if (token instanceof CallError) call.finish(toErrorTrailers(token))
    }
  }

  close(): void {
    this.#session.close()
  }

  async #handleCall(stream: ServerHttp2Stream, headers: IncomingHttpHeaders, rawHeaders: string[]): Promise<void> {
    const admission = this.#admission
    let call: GrpcCall | undefined
    try {
      const head = toRequestHead(headers)
      const waiting = admission.maybeWait(head)
      if (waiting !== undefined) await waiting
      if (stream.destroyed) return
      const admitted = (call = new GrpcCall(admission.authorize(head), stream, rawHeaders))
      this.#calls.set(call, true)
      stream.on('close', () => {
        this.#calls.delete(admitted)
        admission.leave(admitted)
      })
      admission.enter(call)
      await this.#dispatcher.dispatch(call)
    } catch (thrown) {
      const error = admission.toCallerError(thrown)
      call?.reportOutcome(classifyGrpcCallError(error))
      if (call === undefined) respondTrailersOnly(stream, toErrorTrailers(error))
      else call.finish(toErrorTrailers(error))
    }
  }
}

/** Responds with an error to the first calls that arrive on a connection, and then closes the connection. */
export function rejectGrpcConnection(socket: Socket, error: CallError): void {
  const session = startSession(socket, 100, stream => {
    respondTrailersOnly(stream, toErrorTrailers(error))
    setImmediate(() => session.close())
  })
  const timer = setTimeout(() => session.destroy(), rejectedConnectionTimeoutMs)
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
  const options = { settings: { maxConcurrentStreams: callsMax }, maxSessionMemory: http2SessionMegabytesMax }
  const session = loadHttp2Module().performServerHandshake(socket, options)
  // Errors can be ignored: each error closes its connection or stream, and the `close` event is handled.
  const ignore = (): void => undefined
  session.on('error', ignore)
  session.on('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders, _flags: number, raw: string[]) => {
    if (!stream.on('error', ignore).destroyed) onCall(stream, headers, raw)
  })
  return session
}

/** Converts the HTTP/2 headers of a gRPC call to a request head. @throws CallError InvalidInput if the request is not a gRPC call */
function toRequestHead(all: IncomingHttpHeaders): RequestHead {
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

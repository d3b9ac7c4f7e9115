import type { ClientHttp2Session, IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http2'
import type { Duplex } from 'node:stream'
import { callPayloadBytesMax } from './codec.js'
import {
  extractGrpcStatus,
  frameGrpcMessage,
  grpcFrameHeaderBytes,
  grpcHealthPath,
  loadHttp2Module,
  readGrpcMessage
} from './grpc-wire.js'
import type { GrpcStatus } from '../contract/grpc.js'

/** The response to a unary gRPC call. */
export interface GrpcUnaryResponse {
  readonly status: GrpcStatus
  readonly headers: IncomingHttpHeaders
  readonly trailers: IncomingHttpHeaders
  /** The response message. Undefined if the response has no message, several messages, or a message larger than 4 MiB. */
  readonly message: Buffer | undefined
}

/**
 * The memory limit of an HTTP/2 session. Above it, Node refuses new calls on the session. Node's default of 10 megabytes would hold only
 * about three large messages.
 */
export const http2SessionMegabytesMax = 128

/** Starts HTTP/2 without TLS on a connection, which may still be opening. Errors of the session are reported through the calls that use it. */
export function startGrpcSession(connection: Duplex): ClientHttp2Session {
  const options = { createConnection: () => connection, maxSessionMemory: http2SessionMegabytesMax }
  return loadHttp2Module()
    .connect('http://localhost', { ...options, settings: { enablePush: false } })
    .on('error', () => undefined)
}

/** Makes one unary gRPC call. Rejects if the call ends without a status, for example because the connection breaks or `signal` aborts. */
export function callGrpcUnary(
  session: ClientHttp2Session,
  headers: OutgoingHttpHeaders,
  message: Uint8Array,
  signal: AbortSignal
): Promise<GrpcUnaryResponse> {
  return new Promise((resolve, reject) => {
    const own = { ':method': 'POST', 'content-type': 'application/grpc', te: 'trailers' }
    const stream = session.request({ ...headers, ...own }, { signal })
    const parts: Buffer[] = []
    let bytes = 0
    let first: IncomingHttpHeaders = {}
    let last: IncomingHttpHeaders | undefined
    stream.on('response', received => (first = received))
    stream.on('trailers', (received: IncomingHttpHeaders) => (last = received))
    stream.on('data', (part: Buffer) => {
      bytes += part.byteLength
      if (bytes <= callPayloadBytesMax + grpcFrameHeaderBytes) parts.push(part)
    })
    let failure = new Error('it sent no gRPC status')
    stream.on('error', (error: Error) => (failure = error))
    stream.on('close', () => {
      // A call that fails immediately has no trailers, and its status is in the headers.
      const trailers = last ?? first
      if (trailers['grpc-status'] === undefined) return reject(failure)
      const answer = readGrpcMessage(Buffer.concat(parts), first['grpc-encoding']?.toString())
      resolve({
        status: extractGrpcStatus(trailers),
        headers: last === undefined ? {} : first,
        trailers,
        message: answer
      })
    })
    stream.end(frameGrpcMessage(message))
  })
}

/**
 * Queries gRPC's standard health service for the status of the whole server, and closes the connection. Rejects if the call ends without a
 * status.
 */
export async function requestGrpcHealth(
  connection: Duplex,
  headers: OutgoingHttpHeaders,
  signal: AbortSignal
): Promise<GrpcUnaryResponse> {
  const session = startGrpcSession(connection)
  try {
    return await callGrpcUnary(session, { ...headers, ':path': grpcHealthPath }, new Uint8Array(), signal)
  } finally {
    session.destroy()
    connection.destroy()
  }
}

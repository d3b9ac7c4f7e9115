// The parts of "gRPC over HTTP/2" that the peer, the host and the health check share. This module handles messages only as bytes, and never
// decodes protobuf.

import type { IncomingHttpHeaders } from 'node:http2'
import { httpStatusByGrpcStatus, type GrpcStatus } from '../contract/grpc.js'
import { callPayloadBytesMax } from './codec.js'

/** The size of the prefix before each gRPC message: one byte that says whether it is compressed, and four bytes for its length. */
export const grpcFrameHeaderBytes = 5
/** The path of gRPC's standard health check. */
export const grpcHealthPath = '/grpc.health.v1.Health/Check'
/**
 * The prefix that marks a response header as a gRPC trailer. It is needed because, when a simulation object translates a gRPC call,
 * trailers and headers are passed on together.
 */
export const grpcTrailerPrefix = 'instar-trailer-'

const statuses = Object.keys(httpStatusByGrpcStatus) as GrpcStatus[]
const unitsMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 }

/** Returns the status that the trailers of a call report. Returns `UNKNOWN` if the status is missing or not recognised. */
export function extractGrpcStatus({ 'grpc-status': number }: IncomingHttpHeaders): GrpcStatus {
  return (typeof number === 'string' && /^\d+$/.test(number) ? statuses[Number(number)] : undefined) ?? 'UNKNOWN'
}

/** Parses the header `grpc-timeout` into milliseconds. Returns `Infinity` if the header is missing or malformed. */
export function parseGrpcTimeout(text: string | undefined): number {
  const [, digits, unit = ''] = /^(\d{1,9})([HMSmun])$/.exec(text ?? '') ?? []
  return digits === undefined ? Infinity : Number(digits) * (unitsMs[unit] ?? 1)
}

/** Returns a value for the header `grpc-timeout`, which has at most eight digits. It rounds up. */
export function toGrpcTimeout(ms: number): string {
  if (ms < 99_999_999) return `${Math.max(1, Math.ceil(ms))}m`
  return `${Math.min(99_999_999, Math.ceil(ms / 1000))}S`
}

/** Returns the HTTP/2 body for one gRPC message: the length prefix, followed by the message. */
export function frameGrpcMessage(message: Uint8Array): Buffer {
  const body = Buffer.concat([Buffer.alloc(grpcFrameHeaderBytes), message])
  body.writeUInt32BE(message.byteLength, 1)
  return body
}

/**
 * Extracts the gRPC message from an HTTP/2 body. Returns undefined unless the body holds exactly one message of at most 4 MiB.
 *
 * @param encoding the header `grpc-encoding`. Only `gzip` and `deflate` are supported
 */
export function readGrpcMessage(body: Buffer, encoding: string | undefined): Buffer | undefined {
  const message = body.subarray(grpcFrameHeaderBytes)
  const isWhole = body.byteLength >= grpcFrameHeaderBytes && body.readUInt32BE(1) === message.byteLength
  if (!isWhole || message.byteLength > callPayloadBytesMax) return undefined
  if (body[0] === 0) return message
  if (body[0] !== 1 || (encoding !== 'gzip' && encoding !== 'deflate')) return undefined
  try {
    return process.getBuiltinModule('node:zlib').unzipSync(message, { maxOutputLength: callPayloadBytesMax })
  } catch {
    // The message is damaged or too large.
    return undefined
  }
}

/** Loads `node:http2` on first use, so that it does not slow the start of peers and hosts without gRPC. */
export function loadHttp2Module() {
  return process.getBuiltinModule('node:http2')
}

// The messages of libp2p's circuit relay v2: https://github.com/libp2p/specs/blob/master/relay/circuit-v2.md
// A peer or client sends `hop` messages to a relay. The relay sends `stop` messages to the target peer of a relayed connection.

import type { Connection, Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { reader, writer } from 'protons-runtime'

/** The numbers of the protobuf fields. */
export const relayFields = {
  hop: { type: 1, peer: 2, reservation: 3, status: 5 },
  stop: { type: 1, peer: 2, status: 4 },
  peer: { id: 1 },
  reservation: { expire: 1, addresses: 2 }
} as const

export const relayMessageTypes = { hop: { reserve: 0, status: 2 }, stop: { connect: 0 } } as const

export const relayStatuses = { ok: 100, refused: 200, full: 201, denied: 202, failed: 203, noReservation: 204 } as const

/** A protobuf message as a list of fields. */
export type RelayMessage = ReadonlyArray<readonly [field: number, value: number | Uint8Array]>

const wireTypes = { number: 0, bytes: 2 }
const relayMessageBytesMax = 4096
const responseTimeoutMs = 10_000

export function encodeRelayMessage(message: RelayMessage): Uint8Array {
  const out = writer()
  for (const [field, value] of message) {
    if (typeof value === 'number') out.uint32((field << 3) | wireTypes.number).uint32(value)
    else out.uint32((field << 3) | wireTypes.bytes).bytes(value)
  }
  return out.finish()
}

/** Decodes a circuit relay message. Without bytes, it returns an empty message. @throws Error if the bytes are not a message of this protocol */
export function decodeRelayMessage(bytes: Uint8Array = new Uint8Array()): RelayMessage {
  const message: Array<RelayMessage[number]> = []
  for (const input = reader(bytes); input.pos < input.len;) {
    const tag = input.uint32()
    if ((tag & 7) === wireTypes.number) message.push([tag >>> 3, input.uint32()])
    else if ((tag & 7) === wireTypes.bytes) message.push([tag >>> 3, input.bytes()])
    else throw new Error('a relay message has a field of an unknown type')
  }
  return message
}

/** Whether a field of the message has this number as its value. */
export function hasRelayFieldValue(message: RelayMessage, field: number, value: number): boolean {
  return message.some(each => each[0] === field && each[1] === value)
}

/** Returns all values of a field that holds bytes or messages. */
export function listBinaryFieldValues(message: RelayMessage, field: number): Uint8Array[] {
  return message.flatMap(([each, value]) => (each === field && typeof value !== 'number' ? [value] : []))
}

export function sendRelayMessage(stream: Stream, message: RelayMessage): void {
  stream.send(writer().bytes(encodeRelayMessage(message)).finish())
}

/** Reads one message. Further bytes stay in the stream. */
export async function receiveRelayMessage(stream: Stream): Promise<RelayMessage> {
  const frames = lpStream(stream, { maxDataLength: relayMessageBytesMax, maxBufferSize: 4 * relayMessageBytesMax })
  const bytes = await frames.read({ signal: AbortSignal.timeout(responseTimeoutMs) })
  frames.unwrap()
  return decodeRelayMessage(bytes.subarray())
}

/** Sends a message on a new stream, and waits for the response. The caller must close the stream. */
export async function sendRelayRequest(connection: Connection, protocol: string, message: RelayMessage) {
  const stream = await connection.newStream(protocol, { signal: AbortSignal.timeout(responseTimeoutMs) })
  try {
    sendRelayMessage(stream, message)
    return { stream, answer: await receiveRelayMessage(stream) }
  } catch (thrown) {
    stream.abort(thrown as Error)
    throw thrown
  }
}

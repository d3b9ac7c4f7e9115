import { frameHeadBytes, writeFrameHead, type FrameKind } from '../../src/frame/frame.js'

/** Encodes a whole frame. The channel writes the head and the payload separately. */
export function encodeFrame(kind: FrameKind, id: number, payload: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(frameHeadBytes + payload.byteLength)
  writeFrameHead(bytes, 0, kind, id, payload.byteLength)
  bytes.set(payload, frameHeadBytes)
  return bytes
}

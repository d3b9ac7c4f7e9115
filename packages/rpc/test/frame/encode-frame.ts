import { frameHeadBytes, writeFrameHead, type FrameKind } from '../../src/frame/frame.js'

/** Encodes a frame's head and payload into one buffer. Only tests need this, because the channel writes the two separately. */
export function encodeFrame(kind: FrameKind, id: number, payload: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(frameHeadBytes + payload.byteLength)
  writeFrameHead(bytes, 0, kind, id, payload.byteLength)
  bytes.set(payload, frameHeadBytes)
  return bytes
}

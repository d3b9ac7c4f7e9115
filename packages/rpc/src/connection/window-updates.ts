import type { MessageStream } from '@libp2p/interface'
import { Uint8ArrayList } from 'uint8arraylist'
import { readUint32, writeUint32 } from '../frame/frame.js'
import { wrapSend } from './private-fields.js'

/**
 * Delays Yamux window updates until the next outgoing frame. By default, Yamux sends an update after every read, which costs two extra
 * packets per short call.
 *
 * The delay never blocks the other end: an update is sent as soon as it reaches {@link delayedWindowBytesMax}, half of the smallest window.
 */
export function delayWindowUpdates(connection: MessageStream): MessageStream {
  /** The size in bytes of each stream's delayed window update, by stream id. */
  const held = new Map<number, number>()

  function hold(frame: Uint8Array): boolean {
    const stream = readUint32(frame, 4)
    const bytes = (held.get(stream) ?? 0) + readUint32(frame, 8)
    held.set(stream, bytes)
    return bytes < delayedWindowBytesMax && held.size <= streamsMax
  }

  function release(list: Uint8ArrayList): Uint8ArrayList {
    for (const [stream, bytes] of held) list.append(encodeWindowUpdate(stream, bytes))
    held.clear()
    return list
  }

  return wrapSend(connection, send => data => {
    if (data instanceof Uint8Array && isPlainWindowUpdate(data)) {
      return hold(data) ? !connection.writableNeedsDrain : send(release(new Uint8ArrayList()))
    }
    if (held.size === 0) return send(data)
    const list = release(new Uint8ArrayList())
    list.append(data)
    return send(list)
  })
}

/** A delayed window update is flushed at this size. It is half of Yamux's smallest window, so the other end can keep sending. */
export const delayedWindowBytesMax = 128 * 1024
const streamsMax = 64

const headerBytes = 12
const windowUpdateType = 1

/** True for a window update without flags. Flags would open, confirm or end a stream and must not be delayed. */
function isPlainWindowUpdate(frame: Uint8Array): boolean {
  return frame.byteLength === headerBytes && frame[1] === windowUpdateType && frame[2] === 0 && frame[3] === 0
}

function encodeWindowUpdate(stream: number, bytes: number): Uint8Array {
  const frame = new Uint8Array(headerBytes)
  frame[1] = windowUpdateType
  writeUint32(frame, 4, stream)
  writeUint32(frame, 8, bytes)
  return frame
}

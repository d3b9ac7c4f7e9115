// Node allocates a buffer for each read, encryption and decryption. V8 starts a major garbage collection after about 8 MB of such buffers,
// and a client must not change that with V8's flags. So the last reader of a large buffer frees it at once.
//
// To free a buffer is to detach it. All its views become empty, so a mistake cannot expose the bytes of another call.

/** A smaller buffer is cheaper to leave to the garbage collector. */
const freedBytesMin = 16 * 1024

const handedOver = new WeakSet<ArrayBufferLike>()

/** Whether a view is large and covers its whole buffer. A partial view may share the buffer with bytes that are still in use. */
export function isFreeable(view: Uint8Array): boolean {
  return view.byteLength >= freedBytesMin && view.byteLength === view.buffer.byteLength
}

/** Frees the whole buffer of a view. */
export function freeBuffer({ buffer }: Uint8Array): void {
  if (buffer instanceof ArrayBuffer) buffer.transfer(0)
}

/** Declares that only one view of these received bytes will reach a reader. That reader can then take the buffer over. */
export function handOverBuffer(received: Uint8Array): void {
  if (isFreeable(received)) handedOver.add(received.buffer)
}

/** Returns true if the caller now owns the buffer of a view, and may free it. Only the first caller can become the owner. */
export function takeOverBuffer(view: Uint8Array): boolean {
  return view.byteLength >= freedBytesMin && handedOver.delete(view.buffer)
}

// Node allocates a buffer for each read, encryption and decryption. V8 starts a major garbage collection after about 8 MB of such buffers.
// The client library must not raise that threshold through V8's flags. Instead, the last reader of a large buffer frees the buffer
// immediately.
//
// Freeing a buffer detaches its `ArrayBuffer`. All its views become empty, so a use after free cannot expose the bytes of another call.

/** Buffers below this size are not freed explicitly, because leaving them to the garbage collector is cheaper. */
const freedBytesMin = 16 * 1024

const handedOver = new WeakSet<ArrayBufferLike>()

/** Whether a view is large and covers its whole buffer. A partial view may share the buffer with bytes that are still in use. */
export function isFreeableBuffer(view: Uint8Array): boolean {
  return view.byteLength >= freedBytesMin && view.byteLength === view.buffer.byteLength
}

/** Frees the whole buffer of a view. */
export function freeBuffer({ buffer }: Uint8Array): void {
  if (buffer instanceof ArrayBuffer) buffer.transfer(0)
}

/** Declares that only one reader will get a view of these received bytes. That reader can then call {@link claimBufferOwnership} and free the buffer. */
export function offerBufferOwnership(received: Uint8Array): void {
  if (isFreeableBuffer(received)) handedOver.add(received.buffer)
}

/** Returns true if the caller now owns the buffer of a view, and may free it. Only the first caller can become the owner. */
export function claimBufferOwnership(view: Uint8Array): boolean {
  return view.byteLength >= freedBytesMin && handedOver.delete(view.buffer)
}

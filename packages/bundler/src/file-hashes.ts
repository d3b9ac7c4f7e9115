import { createHash, hash } from 'node:crypto'
import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import { setImmediate } from 'node:timers/promises'
import { bundleChunkBytes, type BundleManifest, type ManifestFile } from '@instar/formats'

/** Creates the manifest of a bundle with one file. It lists the size and the hash of the file, and the hash of every chunk. */
export function createSingleFileManifest(path: string, bytes: Uint8Array): BundleManifest {
  const chunks = []
  for (let from = 0; from < bytes.byteLength; from += bundleChunkBytes)
    chunks.push(computeNativeSha256(bytes.subarray(from, from + bundleChunkBytes)))
  return { format: 1, files: [{ path, bytes: bytes.byteLength, sha256: computeNativeSha256(bytes), chunks }] }
}

const yieldIntervalMs = 20
let lastYieldMs = 0
/** All calls share this buffer. That is safe, because no call awaits between reading a chunk and using its bytes. */
const buffer = Buffer.allocUnsafeSlow(bundleChunkBytes)

/**
 * Returns the size and the hashes of a file. Holds only one chunk in memory at a time. The chunk's buffer is reused, so `onChunk` must not
 * retain the buffer.
 */
export async function hashFile(
  path: string,
  onChunk?: (chunk: Buffer) => void,
  knownSize?: number
): Promise<Pick<ManifestFile, 'bytes' | 'sha256' | 'chunks'>> {
  // Synchronous calls are much faster for thousands of small files. Yielding to the event loop regularly lets the process react to Ctrl-C.
  const file = openSync(path, 'r')
  try {
    const size = knownSize ?? fstatSync(file).size
    const whole = size > bundleChunkBytes ? createHash('sha256') : undefined
    const chunks = []
    for (let from = 0; from < size; from += bundleChunkBytes) {
      const chunk = buffer.subarray(0, size - from)
      const bytesRead = readSync(file, chunk, 0, chunk.byteLength, from)
      if (bytesRead < chunk.byteLength) throw new Error(`${path} changed while it was read`)
      whole?.update(chunk)
      chunks.push(computeNativeSha256(chunk))
      onChunk?.(chunk)
      if (performance.now() - lastYieldMs < yieldIntervalMs) continue
      await setImmediate()
      lastYieldMs = performance.now()
    }
    return { bytes: size, sha256: whole?.digest('hex') ?? chunks[0] ?? computeNativeSha256(new Uint8Array()), chunks }
  } finally {
    closeSync(file)
  }
}

/** Returns the SHA-256 hash as hexadecimal text. For large files, this is twenty times faster than the function in the core package. */
export function computeNativeSha256(bytes: Uint8Array): string {
  return hash('sha256', bytes)
}
